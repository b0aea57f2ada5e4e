import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { formatCount } from "../data/format";
import { useDebounced } from "../data/hooks";
import { matchRecent, matchWords, quoteText } from "../data/sql";
import { useSnapshot } from "../data/watch";
import { Card, Code } from "../parts/card";
import { Dialog } from "../parts/dialog";
import { Filter, Period, Select, readHours } from "../parts/form";
import { Badge, Empty, Loaded, Time } from "../parts/notice";
import { Table } from "../parts/table";
import { bindParameter, linkToQuery } from "../shell/route";
import { AuditFacts, type AuditRow, DecisionFacts } from "./record";

const ROWS_MAX = 200;
const OUTCOMES: [string, string][] = [
  ["", "Any outcome"],
  ["done", "Done"],
  ["denied", "Denied"],
  ["failed", "Failed"],
  ["cancelled", "Cancelled"],
];
const SCOPES: [string, string][] = [
  ["", "Data and changes"],
  ["changes", "Changes only"],
  ["all", "Also system tables"],
];
/** The console itself reads system tables all the time. */
const CONDITIONS: Record<string, string> = {
  "": "(tables !~ '^(greylag[.]system[.][a-z_]+(, |$))+$' OR kind = 'change')",
  changes: "kind = 'change'",
};

export function AuditLog(): JSX.Element {
  const [who, what, outcome, scope] = [
    bindParameter("principal"),
    bindParameter("search"),
    bindParameter("outcome"),
    bindParameter("scope"),
  ];
  const period = bindParameter("hours", "24");
  const [opened, setOpened] = useState<AuditRow | null>(null);
  const [version, setVersion] = useState(0);
  const conditions = [
    matchRecent("at", readHours(period)),
    matchWords(useDebounced(who[0]), ["principal", "organisation", "acts_for"]),
    matchWords(useDebounced(what[0]), ["tables", "statement", "policies", "query"]),
    outcome[0] && `outcome = ${quoteText(outcome[0])}`,
    Object.hasOwn(CONDITIONS, scope[0]) && CONDITIONS[scope[0]],
  ];
  const sql = `SELECT * FROM system.audit_history
    WHERE ${conditions.filter((condition) => condition && condition !== "true").join(" AND ")} ORDER BY at DESC LIMIT ${ROWS_MAX}`;
  return (
    <Card title="Audit log of all nodes" sql={sql}>
      <div class="filters">
        <Filter label="Principal" bind={who} />
        <Filter label="Table, statement or policy" bind={what} />
        <Select label="Outcome" bind={outcome} options={OUTCOMES} />
        <Select label="Records" bind={scope} options={SCOPES} />
        <Period bind={period} />
        <button onClick={() => setVersion(version + 1)}>Refresh</button>
      </div>
      <Loaded
        from={useSnapshot<AuditRow>(sql, version)}
        empty={<Empty title="No such record">Choose a longer period, or search for less.</Empty>}
      >
        {(rows) => (
          <Table
            label="Audit records"
            rows={rows}
            limit={ROWS_MAX}
            columns={[
              ["Time", (row) => <Time at={row.at} />],
              ["Principal", (row) => row.principal],
              ["Outcome", (row) => <Badge word={row.outcome ?? row.kind} />],
              [
                "Statement",
                (row) => (
                  <button class="link mono" aria-haspopup="dialog" onClick={() => setOpened(row)}>
                    {`${row.kind === "change" ? `${row.action}: ` : ""}${row.statement.slice(0, 300)}` || row.action}
                  </button>
                ),
                "wide",
              ],
              [
                "Limits",
                (row) => [
                  row.row_filters && <Badge word="filtered" tone="warn" />,
                  " ",
                  row.masks && <Badge word="masked" />,
                ],
              ],
              ["Rows", (row) => row.kind !== "change" && formatCount(row.rows), "number"],
            ]}
          />
        )}
      </Loaded>
      {opened && (
        <Dialog title="Audit record" onClose={() => setOpened(null)}>
          <Code text={opened.statement} />
          <DecisionFacts record={opened} />
          <AuditFacts record={opened} />
          {opened.query && <a href={linkToQuery(opened.query)}>The query's page</a>}
        </Dialog>
      )}
    </Card>
  );
}
