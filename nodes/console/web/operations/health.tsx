// Is anything wrong now?

import type { JSX } from "preact";
import { countThings } from "../data/format";
import { type Rows, connectionError, useWatch } from "../data/watch";
import { Message } from "../parts/notice";
import { linkTo, linkToSql } from "../shell/route";

export interface NodeRow {
  id: string;
  name: string;
  address: string;
  status: string;
  status_since: string;
  voter: boolean;
  leader: boolean;
  labels: string;
  allowed: string | null;
  health: string;
  detail: string | null;
  release: string | null;
  mesh_level: number;
}

export interface SourceRow {
  name: string;
  kind: string;
  status: string;
  edges: string;
  tables: number | null;
  error: string | null;
  comment: string | null;
  owner: string | null;
  sealed_options: string | null;
}

export interface Problem {
  kind: string;
  severity: "critical" | "warning" | "notice";
  subject: string;
  message: string;
  detail: string | null;
  remedy: string;
}

export interface Problems {
  /** The critical ones come first. */
  faults: Problem[];
  /** These leave the mesh healthy. */
  notices: Problem[];
}

const PROBLEMS_SQL = "SELECT kind, severity, subject, message, detail, remedy FROM system.problems";
export const NODES_SQL = `SELECT id, name, address, status, status_since, voter, leader, labels, allowed, health, detail, release, mesh_level
  FROM system.nodes ORDER BY name`;
export const SOURCES_SQL =
  "SELECT name, kind, status, edges, tables, error, comment, owner, sealed_options FROM system.sources ORDER BY name";

export const useNodes = (): Rows<NodeRow> => useWatch(NODES_SQL);
export const useSources = (): Rows<SourceRow> => useWatch(SOURCES_SQL);

/** Puts the names of nodes in the place of their ids. */
export function useNodeNames(): (text: string | null) => string {
  const names = new Map(useNodes().rows?.map(({ id, name }) => [id, name]));
  return (text) => (text ?? "").replaceAll(/\bn\d+\b/g, (id) => names.get(id) ?? id);
}

/** The page that shows more about a problem. */
function linkToProblem({ kind, subject }: Problem): string {
  if (kind.startsWith("source_")) return linkTo("catalog/sources");
  if (kind.startsWith("contract_") || kind.startsWith("view_")) return linkTo("catalog/pipelines");
  if (kind.startsWith("governance_")) return linkTo("governance/policies");
  if (kind === "trigger_failed") return linkToSql("SELECT * FROM system.triggers");
  return /^n\d+$/.test(subject) ? linkTo("operations/nodes", { id: subject }) : linkTo("operations/nodes");
}

/** The mesh's own list. It is null if the reader may not know, or the mesh has not said yet. */
export function useProblems(): Problems | null {
  const { rows, error } = useWatch<Problem>(PROBLEMS_SQL);
  const failure = connectionError.value ?? (error?.retry ? error : null);
  if (failure) {
    const unknown: Problem = {
      kind: "unknown",
      severity: "critical",
      subject: "mesh",
      message: "the mesh's state is unknown",
      detail: failure.message,
      remedy: "Run `greylag status` at this node: it needs neither a leader nor a statement.",
    };
    return { faults: [unknown], notices: [] };
  }
  if (!rows) return null;
  const select = (severity: Problem["severity"]): Problem[] => rows.filter((row) => row.severity === severity);
  return { faults: [...select("critical"), ...select("warning")], notices: select("notice") };
}

export function chooseTone([gravest]: Problem[]): string {
  if (!gravest) return "good";
  return gravest.severity === "critical" ? "bad" : "warn";
}

const writeHeadline = ({ message }: Problem): string => message.charAt(0).toUpperCase() + message.slice(1);

export function ProblemLines({ problems }: { problems: Problem[] }): JSX.Element {
  return (
    <>
      {problems.map((problem) => (
        <p key={problem.message}>
          <a href={linkToProblem(problem)}>{writeHeadline(problem)}</a>
          {problem.detail && <Message text={` · ${problem.detail}`} />}
          <Message text={` · ${problem.remedy}`} />
        </p>
      ))}
    </>
  );
}

function summarize({ faults, notices }: Problems): string {
  const [first] = faults;
  if (!first) return notices.length > 0 ? `Healthy, ${countThings(notices.length, "notice")}` : "Healthy";
  return faults.length > 1 ? `${faults.length} problems` : writeHeadline(first);
}

export function HealthLink(): JSX.Element | null {
  const problems = useProblems();
  if (!problems) return null;
  return (
    <a class={`badge health ${chooseTone(problems.faults)}`} href={linkTo("operations")} aria-live="polite">
      <span class="clip">{summarize(problems)}</span>
    </a>
  );
}
