// One query's page. It reads the history tables, which include what is running, so it is the same now and later.

import type { JSX } from "preact";
import { type AuditRow, AuditFacts, DecisionFacts } from "../audit/record";
import { countThings, formatBytes, formatCacheHit, formatCount, formatCredits } from "../data/format";
import { useNow } from "../data/hooks";
import { quoteText } from "../data/sql";
import { useWatch } from "../data/watch";
import { Card, Code } from "../parts/card";
import { Badge, Empty, Facts, Loaded, Message, Time } from "../parts/notice";
import { Plan, type Subquery } from "../parts/plan";
import { linkToSql, route } from "../shell/route";
import { useNodeNames } from "./health";
import { formatQueryTime, hasEnded } from "./queries";
import { type AttemptRow, Kill, Progress, type QueryRow } from "./running";
import { listRepeatedTasks, RepeatedTasks } from "./tasks";
import { Timeline } from "./timeline";

export type FullQueryRow = QueryRow & {
  coordinator: string;
  organisation: string | null;
  gateway: string;
  bytes: number | null;
  cost: number | null;
  error: string | null;
  plan: string | null;
  cache: string | null;
  cache_age_ms: number | null;
  [step: `${string}_us`]: number | null;
};

export function QueryPage(): JSX.Element {
  const id = quoteText(route.value.query.get("id") ?? "");
  const queries = useWatch<FullQueryRow>(`SELECT * FROM system.query_history WHERE query = ${id}`, ([row]) =>
    Boolean(row && hasEnded(row)),
  );
  const unknown = (
    <Empty title="This query is not known">
      It is older than the history, it is somebody else's, or its coordinator does not answer.
    </Empty>
  );
  return (
    <Loaded from={queries} empty={unknown}>
      {([query]) => query && <QueryDetails key={query.query} query={query} />}
    </Loaded>
  );
}

function QueryDetails({ query }: { query: FullQueryRow }): JSX.Element {
  const [id, nameNodes] = [quoteText(query.query), useNodeNames()];
  const attemptsSql = `SELECT * FROM system.subquery_history WHERE query = ${id} ORDER BY ordinal, attempt LIMIT 500`;
  const haveEnded = (rows: AttemptRow[]): boolean =>
    hasEnded(query) && rows.every(({ state }) => state !== "running");
  const attempts = useWatch<AttemptRow>(attemptsSql, haveEnded, Number(hasEnded(query))).rows ?? [];
  const auditSql = `SELECT * FROM system.audit_history WHERE query = ${id} ORDER BY sequence DESC`;
  const records = useWatch<AuditRow>(auditSql, ([row]) => row?.kind === "statement");
  useNow(hasEnded(query) ? null : 500);
  const subqueries = new Map<number, Subquery>();
  for (const { ordinal, source, sql, edge, rows } of attempts) {
    subqueries.set(ordinal, {
      source,
      sql,
      notes: `at ${nameNodes(edge)}${rows === null ? "" : `, ${countThings(rows, "row")}`}`,
    });
  }
  const pending = <Empty title="Not recorded yet">The record is written when the statement ends.</Empty>;
  const tools = [
    <Badge word={query.state} />,
    <span class="grow" />,
    <a href={linkToSql(query.sql)}>Open in the workbench</a>,
  ];
  return (
    <>
      <Card
        title={`Query ${query.query}`}
        tools={[tools, !hasEnded(query) && <Kill query={query.query} sql={query.sql} />]}
      >
        <div class="body stack">
          <Code text={query.sql} />
          {query.error && (
            <p class="failure">
              <Message text={query.error} />
            </p>
          )}
          <Summary query={query} attempts={attempts} coordinator={nameNodes(query.coordinator)} />
          {(!hasEnded(query) || query.workers) && <Progress attempts={attempts} workers={query.workers} />}
        </div>
      </Card>
      <Card title="Steps and attempts" sql={attemptsSql}>
        <Timeline query={query} attempts={attempts} />
      </Card>
      {query.repeated_tasks && <RepeatedTasks tasks={listRepeatedTasks(query)} />}
      {query.plan && (
        <Card title="Plan">
          <Plan outline={query.plan} subqueries={subqueries} />
        </Card>
      )}
      <div class="split even">
        <Card title="Decision">
          <Loaded from={records} empty={pending}>
            {([record]) => record && <DecisionFacts record={record} />}
          </Loaded>
        </Card>
        <Card title="Audit record" sql={auditSql}>
          <Loaded from={records} empty={pending}>
            {([record]) => record && <AuditFacts record={record} />}
          </Loaded>
        </Card>
      </div>
    </>
  );
}

function Summary({
  query,
  attempts,
  coordinator,
}: {
  query: FullQueryRow;
  attempts: AttemptRow[];
  coordinator: string;
}): JSX.Element {
  return (
    <div class="figures">
      <Facts
        of={{
          Principal: query.principal,
          Started: <Time at={query.started} />,
          Time: formatQueryTime(query),
          Rows: formatCount(query.rows),
          Size: formatBytes(query.bytes),
          Credits: formatCredits(query.cost),
          "From the cache": formatCacheHit(query.cache, query.cache_age_ms),
          "Failed attempts": attempts.filter(({ state }) => state === "failed").length || null,
          "Repeated runs": query.restarts || null,
          Pool: query.pool,
          Coordinator: coordinator,
          Gateway: query.gateway,
        }}
      />
    </div>
  );
}
