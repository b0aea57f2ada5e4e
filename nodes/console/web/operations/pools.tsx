// Pools with their limits, and how much of each they use.

import type { JSX } from "preact";
import { formatBytes, formatCount, formatMicros } from "../data/format";
import { useWatch } from "../data/watch";
import { Card } from "../parts/card";
import { Badge, Empty, Loaded, Meter } from "../parts/notice";
import { Table } from "../parts/table";

type Figure =
  | "running"
  | "running_statements_max"
  | "queued"
  | "queue_statements_max"
  | "memory_bytes"
  | "memory_bytes_max"
  | "recent_cpu_ms"
  | "cpu_ms_max"
  | "cpu_period_ms"
  | "cpu_ms"
  | "rejected";

type Pool = { name: string; labels: string; workers: number; rules: string } & Record<Figure, number | null>;

const POOLS_SQL = "SELECT * FROM system.pools ORDER BY name";

const formatMillis = (millis: number | null): string => formatMicros(millis === null ? null : millis * 1000);

/** Shows a figure, with a bar if it has a limit. A reader who may not see the figure gets only the limit. */
function showUse(
  label: string,
  used: number | null,
  limit: number | null,
  format: (figure: number | null) => string,
): JSX.Element | string {
  if (limit === null) return format(used);
  if (used === null) return `at most ${format(limit)}`;
  const share = limit > 0 ? used / limit : 1;
  return (
    <span class="row">
      <Meter label={label} share={share} tone={share >= 1 ? "warn" : "good"} />
      {format(used)} of {format(limit)}
    </span>
  );
}

function showRunning(pool: Pool): JSX.Element | string {
  if (pool.running_statements_max === 0) return <Badge word="paused" tone="warn" />;
  return showUse(`Running in ${pool.name}`, pool.running, pool.running_statements_max, formatCount);
}

function showAllowance(pool: Pool): JSX.Element | string {
  if (pool.cpu_ms_max === null) return "no limit";
  return (
    <>
      {showUse(`Processor time of ${pool.name}`, pool.recent_cpu_ms, pool.cpu_ms_max, formatMillis)}
      <small>in each {formatMillis(pool.cpu_period_ms)}</small>
    </>
  );
}

function showRules({ rules }: Pool): JSX.Element[] {
  const describe = (rule: Record<string, unknown>): string =>
    Object.entries(rule)
      .filter(([name]) => name !== "order")
      .map(([name, value]) => `${name} ${value}`)
      .join(", ") || "all statements";
  return (JSON.parse(rules) as Record<string, unknown>[]).map((rule) => <div>{describe(rule)}</div>);
}

export function Pools(): JSX.Element {
  const none = <Empty title="No pool">A pool gives some statements workers and limits of their own.</Empty>;
  return (
    <Card title="Pools" sql={POOLS_SQL}>
      <Loaded from={useWatch<Pool>(POOLS_SQL)} empty={none}>
        {(rows) => (
          <Table
            label="Pools"
            rows={rows}
            columns={[
              ["Pool", (pool) => pool.name],
              ["Rules", showRules],
              ["Workers", (pool) => [formatCount(pool.workers), <small> {pool.labels}</small>]],
              ["Running", showRunning],
              [
                "Waiting",
                (pool) => showUse(`Waiting in ${pool.name}`, pool.queued, pool.queue_statements_max, formatCount),
              ],
              [
                "Memory on a node",
                (pool) => showUse(`Memory of ${pool.name}`, pool.memory_bytes, pool.memory_bytes_max, formatBytes),
              ],
              ["Processor allowance", showAllowance],
              ["All processor time", (pool) => formatMillis(pool.cpu_ms)],
              ["Rejected", (pool) => formatCount(pool.rejected)],
            ]}
          />
        )}
      </Loaded>
    </Card>
  );
}
