import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { formatCount, formatMicros } from "../data/format";
import { useDebounced } from "../data/hooks";
import { matchRecent, matchWords, quoteText } from "../data/sql";
import { useSnapshot } from "../data/watch";
import { Card } from "../parts/card";
import { Filter, Period, Select, readHours } from "../parts/form";
import { Badge, Empty, Loaded, Time } from "../parts/notice";
import { Table } from "../parts/table";
import { bindParameter, linkToQuery } from "../shell/route";
import type { QueryRow } from "./running";

const ROWS_MAX = 200;
const STATES: [string, string][] = [
  ["", "Any state"],
  ["running", "Running"],
  ["done", "Done"],
  ["failed", "Failed"],
  ["cancelled", "Cancelled"],
];
const ORDERS: [string, string][] = [
  ["", "Latest first"],
  ["slow", "Slowest first"],
];

export const measureQuery = ({ started, ended }: QueryRow): number =>
  Math.max(0, (ended ? Date.parse(ended) : Date.now()) - Date.parse(started)) * 1000;

/** `ended` cannot tell, because readers behind a row filter or mask do not get it. */
export const hasEnded = ({ state }: QueryRow): boolean => ["done", "failed", "cancelled"].includes(state);

export const formatQueryTime = (query: QueryRow): string =>
  hasEnded(query) && !query.ended ? "" : formatMicros(measureQuery(query));

export function Queries(): JSX.Element {
  const [search, state, order, period] = [
    bindParameter("search"),
    bindParameter("state"),
    bindParameter("order"),
    bindParameter("hours", "24"),
  ];
  const [version, setVersion] = useState(0);
  const conditions = [
    matchRecent("started", readHours(period)),
    matchWords(useDebounced(search[0]), ["query", "principal", "sql", "error"]),
  ];
  const sql = `SELECT query, principal, state, left(sql, 300) AS sql, started, ended, rows FROM system.query_history
    WHERE ${[...conditions, ...(state[0] ? [`state = ${quoteText(state[0])}`] : [])].join(" AND ")}
    ORDER BY ${order[0] ? "coalesce(ended, now()) - started" : "started"} DESC LIMIT ${ROWS_MAX}`;
  const queries = useSnapshot<QueryRow>(sql, version);
  return (
    <Card title="Queries" sql={sql}>
      <div class="filters">
        <Filter label="Search statements, principals and errors" bind={search} />
        <Select label="State" bind={state} options={STATES} />
        <Select label="Order" bind={order} options={ORDERS} />
        <Period bind={period} />
        <button onClick={() => setVersion(version + 1)}>Refresh</button>
      </div>
      <Loaded from={queries} empty={<Empty title="No such query">Choose a longer period, or search for less.</Empty>}>
        {(rows) => (
          <Table
            label="Queries"
            rows={rows}
            limit={ROWS_MAX}
            columns={[
              ["Started", (row) => <Time at={row.started} />],
              ["State", (row) => <Badge word={row.state} />],
              [
                "Statement",
                (row) => (
                  <a class="mono" href={linkToQuery(row.query)}>
                    {row.sql}
                  </a>
                ),
                "wide",
              ],
              ["Principal", (row) => row.principal],
              ["Time", formatQueryTime, "number"],
              ["Rows", (row) => formatCount(row.rows), "number"],
            ]}
          />
        )}
      </Loaded>
    </Card>
  );
}
