// Running queries, the oldest first, with the progress of each edge and worker.

import type { JSX } from "preact";
import { client } from "../data/client";
import { countThings, formatMicros, formatShort } from "../data/format";
import { useNow } from "../data/hooks";
import { useWatch } from "../data/watch";
import { Card, Code } from "../parts/card";
import { Action } from "../parts/dialog";
import { Badge, Empty, Loaded, Meter } from "../parts/notice";
import { linkTo, linkToQuery } from "../shell/route";
import { useNodeNames } from "./health";
import { listRepeatedTasks } from "./tasks";

export interface QueryRow {
  query: string;
  principal: string;
  state: string;
  sql: string;
  started: string;
  ended: string | null;
  queue_position: number | null;
  rows: number | null;
  restarts: number;
  workers: string | null;
  repeated_tasks: string | null;
  pool: string | null;
}

export interface AttemptRow {
  query: string;
  ordinal: number;
  attempt: number;
  source: string;
  edge: string;
  rule: string;
  state: string;
  sql: string;
  started: string | null;
  rows: number | null;
  rows_expected: number | null;
  bytes: number | null;
  elapsed_us: number | null;
  error: string | null;
}

const QUERIES_MAX = 50;
const QUERIES_SQL = `SELECT query, principal, state, left(sql, 400) AS sql, started, queue_position, rows, restarts, workers,
  repeated_tasks, pool FROM system.queries WHERE state NOT IN ('done', 'failed', 'cancelled') ORDER BY started LIMIT ${QUERIES_MAX}`;
const ATTEMPTS_SQL = `SELECT query, ordinal, attempt, source, edge, state, rows, rows_expected FROM system.subqueries
  WHERE query IN (SELECT query FROM system.queries WHERE state NOT IN ('done', 'failed', 'cancelled')) ORDER BY ordinal, attempt LIMIT 2000`;

export function Kill({ query, sql }: Pick<QueryRow, "query" | "sql">): JSX.Element {
  const kill = async (): Promise<void> =>
    void (await client.call("DELETE", `/v1/queries/${encodeURIComponent(query)}`));
  return (
    <Action label="Kill" title="Kill this query?" isDangerous act={kill}>
      <Code text={sql} />
      <p>Its client gets the error GL5003, and its sources stop working on it.</p>
    </Action>
  );
}

export function Running(): JSX.Element {
  const [queries, attempts] = [useWatch<QueryRow>(QUERIES_SQL), useWatch<AttemptRow>(ATTEMPTS_SQL).rows ?? []];
  const now = useNow(queries.rows?.length ? 1000 : null);
  const idle = (
    <Empty title="No query is running">
      Run one in the <a href={linkTo("workbench")}>workbench</a>, or look at{" "}
      <a href={linkTo("operations/queries")}>past ones</a>.
    </Empty>
  );
  return (
    <Card title="Running queries" sql={QUERIES_SQL}>
      <Loaded from={queries} empty={idle}>
        {(rows) => (
          <ul class="running">
            {rows.map((row) => (
              <li key={row.query}>
                <div class="row">
                  <Badge word={row.state} />
                  <a class="mono clip grow" href={linkToQuery(row.query)}>
                    {row.sql}
                  </a>
                  <Kill query={row.query} sql={row.sql} />
                </div>
                <p class="muted">
                  {row.principal} · {formatMicros(Math.max(0, now - Date.parse(row.started)) * 1000)}
                  {row.pool && ` · pool ${row.pool}`}
                  {row.queue_position !== null && ` · number ${row.queue_position} in the queue`}
                  {row.restarts > 0 && ` · ${countThings(row.restarts, "repeated run")}`}
                  {row.repeated_tasks && ` · ${countThings(listRepeatedTasks(row).length, "repeated task")}`}
                </p>
                <Progress attempts={attempts.filter(({ query }) => query === row.query)} workers={row.workers} />
              </li>
            ))}
            {rows.length === QUERIES_MAX && <li class="muted">These are the oldest {QUERIES_MAX}.</li>}
          </ul>
        )}
      </Loaded>
    </Card>
  );
}

/** A bar for each edge of each source, and one for each worker's share of the processor time. */
export function Progress({ attempts, workers }: { attempts: AttemptRow[]; workers: string | null }): JSX.Element {
  const nameNodes = useNodeNames();
  const latest = new Map(attempts.map((attempt) => [attempt.ordinal, attempt]));
  const edges = Map.groupBy(latest.values(), ({ source, edge }) => `${source} at ${nameNodes(edge)}`);
  const crew: { node: string; tasks: number; cpu_ms: number }[] = JSON.parse(workers || "[]");
  const busyMs = crew.reduce((total, { cpu_ms }) => total + cpu_ms, 0);
  return (
    <div class="progress">
      {[...edges].map(([name, parts]) => {
        const sum = (key: "rows" | "rows_expected"): number =>
          parts.reduce((total, part) => total + (part[key] ?? 0), 0);
        const isDone = parts.every(({ state }) => state === "done");
        const expected =
          parts.every((part) => part.rows_expected !== null) && sum("rows") <= sum("rows_expected")
            ? sum("rows_expected")
            : 0;
        return [
          <span class="clip">
            {name} {parts.some(({ attempt }) => attempt > 1) && <Badge word="restarted" tone="warn" />}
          </span>,
          <Meter
            label={name}
            share={isDone ? 1 : expected ? sum("rows") / expected : null}
            tone={isDone ? "good" : "busy"}
          />,
          <small>{`${formatShort(sum("rows"))}${expected && !isDone ? ` of about ${formatShort(expected)}` : ""} rows`}</small>,
        ];
      })}
      {crew.map(({ node, tasks, cpu_ms }) => [
        <span class="clip">worker {nameNodes(node)}</span>,
        <Meter label={`Share of worker ${nameNodes(node)}`} share={busyMs ? cpu_ms / busyMs : 0} tone="plain" />,
        <small>{`${countThings(tasks, "task")}, ${formatMicros(cpu_ms * 1000)}`}</small>,
      ])}
    </div>
  );
}
