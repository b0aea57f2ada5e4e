import type { JSX } from "preact";
import { PolicyLinks } from "../catalog/table";
import { formatCount, formatCredits, formatMicros } from "../data/format";
import { useNodeNames } from "../operations/health";
import { Badge, Facts, Time } from "../parts/notice";

type Text =
  | "query"
  | "organisation"
  | "acts_for"
  | "agent"
  | "credential"
  | "client"
  | "columns"
  | "policies"
  | "row_filters"
  | "masks"
  | "hidden"
  | "outcome"
  | "code";

export type AuditRow = Record<
  "node" | "at" | "kind" | "principal" | "gateway" | "action" | "statement" | "tables",
  string
> &
  Record<Text, string | null> &
  Record<"sequence" | "rows", number> &
  Record<"epoch" | "cost" | "duration_us", number | null>;

export function DecisionFacts({ record }: { record: AuditRow }): JSX.Element {
  return (
    <Facts
      of={{
        Outcome: record.outcome && [<Badge word={record.outcome} />, " ", record.code],
        Action: record.action,
        Tables: record.tables,
        Columns: record.columns,
        Policies: record.policies && <PolicyLinks ids={record.policies} />,
        "Row filters": record.row_filters,
        Masks: record.masks,
        Hidden: record.hidden,
        Epoch: record.epoch,
      }}
    />
  );
}

export function AuditFacts({ record }: { record: AuditRow }): JSX.Element {
  const nameNodes = useNodeNames();
  return (
    <Facts
      of={{
        Record: `${record.sequence} in the chain of ${nameNodes(record.node)}`,
        Time: <Time at={record.at} />,
        Principal: record.principal,
        Organisation: record.organisation,
        "Acts for": record.acts_for,
        Credential: record.credential,
        From: [record.client, record.gateway].filter(Boolean).join(" over "),
        Rows: formatCount(record.rows),
        Duration: formatMicros(record.duration_us),
        Credits: formatCredits(record.cost),
      }}
    />
  );
}
