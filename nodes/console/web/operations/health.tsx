// Is anything wrong now?

import type { JSX } from "preact";
import { type Rows, connectionError, useWatch } from "../data/watch";
import { linkTo } from "../shell/route";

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
  text: string;
  detail: string | null;
  link: string;
  isSevere: boolean;
}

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

function findNodeProblems(nodes: NodeRow[]): Problem[] {
  const problems = nodes.flatMap(({ id, name, status, health, detail }) => {
    const state = status === "up" ? health : status;
    const link = linkTo("operations/nodes", { id });
    return state === "ok" ? [] : [{ text: `Node ${name}: ${state}`, detail, link, isSevere: state !== "draining" }];
  });
  const releases = [...new Set(nodes.flatMap(({ release }) => release ?? []))];
  const upgrade = {
    text: "Nodes run different releases",
    detail: releases.join(", "),
    link: linkTo("operations/nodes"),
    isSevere: false,
  };
  return releases.length > 1 ? [...problems, upgrade] : problems;
}

/** The severe ones first. Null if the reader may not know, or the mesh has not said yet. */
export function useProblems(): Problem[] | null {
  const [nodes, sources] = [useNodes(), useSources()];
  const failure = connectionError.value ?? (nodes.error?.retry ? nodes.error : null);
  if (failure)
    return [
      { text: "The mesh's state is unknown", detail: failure.message, link: linkTo("operations"), isSevere: true },
    ];
  if (!nodes.rows || !(sources.rows ?? sources.error)) return null;
  const ailing = (sources.rows ?? []).filter(({ status }) => !["ready", "pending"].includes(status));
  const ofSources = ailing.map(({ name, status, error }) => {
    return {
      text: `Source ${name}: ${status}`,
      detail: error,
      link: linkTo("catalog/sources"),
      isSevere: status.startsWith("un"),
    };
  });
  return [...findNodeProblems(nodes.rows), ...ofSources].toSorted((a, b) => Number(b.isSevere) - Number(a.isSevere));
}

export function HealthLink(): JSX.Element | null {
  const problems = useProblems();
  if (!problems) return null;
  const [first] = problems;
  return (
    <a
      class={`badge health ${first ? (first.isSevere ? "bad" : "warn") : "good"}`}
      href={linkTo("operations")}
      aria-live="polite"
    >
      <span class="clip">{problems.length > 1 ? `${problems.length} problems` : (first?.text ?? "Healthy")}</span>
    </a>
  );
}
