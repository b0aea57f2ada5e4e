import type { GreylagError, Result } from "@greylag/client";
import type { JSX } from "preact";
import { useEffect, useState } from "preact/hooks";
import { client, isDenied, toError } from "../data/client";
import { useWatch } from "../data/watch";
import { Card } from "../parts/card";
import { Chart, guessAxes } from "../parts/chart";
import { Select } from "../parts/form";
import { Grid } from "../parts/grid";
import { Busy, Empty, Failure, Loaded, Time } from "../parts/notice";
import { bindParameter } from "../shell/route";

interface Panel {
  name: string;
  title: string;
  description: string | null;
  panel: string;
  chart: "table" | "number" | "line" | "bar";
  width: number;
  sql: string;
}

type Outcome = { result?: Result; error?: GreylagError };

/** Panels that run at once. */
const LANES = 2;
const PANEL_BYTES_MAX = 64 << 20;
const REFRESHES: [string, string][] = [
  ["", "No refresh"],
  ["10", "Every 10 s"],
  ["60", "Every minute"],
  ["600", "Every 10 minutes"],
];

export function Dashboards(): JSX.Element {
  const panels = useWatch<Panel>(
    "SELECT name, title, description, panel, chart, width, sql FROM system.dashboards ORDER BY name <> 'mesh', name, position",
  );
  const [name, setName] = bindParameter("name");
  const none = (
    <Empty title="No dashboard that you may see">
      An administrator declares one with <code>kind: Dashboard</code> and <code>greylag apply</code>.
    </Empty>
  );
  const showChosen = (rows: Panel[]): JSX.Element => {
    const all = Map.groupBy(rows, (row) => row.name);
    const chosen = all.has(name) ? name : (rows[0]?.name ?? "");
    const choice = (
      <Select
        label="Dashboard"
        bind={[chosen, setName]}
        options={[...all].map(([key, [first]]) => [key, first?.title ?? key])}
      />
    );
    return <Dashboard key={JSON.stringify(all.get(chosen))} panels={all.get(chosen) ?? []} choice={choice} />;
  };
  return (
    <Loaded from={panels} empty={none}>
      {showChosen}
    </Loaded>
  );
}

/** Each panel is a statement of the reader: decided, charged and audited. */
async function runPanels(
  panels: Panel[],
  signal: AbortSignal,
  report: (at: number, outcome: Outcome) => void,
): Promise<void> {
  const queue = panels.entries();
  const runLane = async (): Promise<void> => {
    for (const [at, { sql }] of queue) {
      const outcome = await client.query(sql, { signal, bytesMax: PANEL_BYTES_MAX }).then(
        (result) => ({ result }),
        (thrown) => ({ error: toError(thrown) }),
      );
      if (signal.aborted) return;
      report(at, outcome);
    }
  };
  await Promise.all(Array.from({ length: LANES }, runLane));
}

function Dashboard({ panels, choice }: { panels: Panel[]; choice: JSX.Element }): JSX.Element {
  const refresh = bindParameter("refresh");
  const [outcomes, setOutcomes] = useState<Record<number, Outcome>>({});
  const [running, setRunning] = useState<AbortController | null>(() => new AbortController());
  const [endedAt, setEndedAt] = useState<number | null>(null);
  useEffect(() => {
    if (!running) return;
    void runPanels(panels, running.signal, (at, outcome) =>
      setOutcomes((before) => ({ ...before, [at]: outcome })),
    ).then(() => {
      if (running.signal.aborted) return;
      setEndedAt(Date.now());
      setRunning(null);
    });
    return () => running.abort();
  }, [running]);
  useEffect(() => {
    if (running || !refresh[0] || !REFRESHES.some(([seconds]) => seconds === refresh[0])) return;
    const timer = setInterval(() => document.hidden || setRunning(new AbortController()), Number(refresh[0]) * 1000);
    return () => clearInterval(timer);
  }, [running, refresh[0]]);
  return (
    <>
      <div class="row wrap">
        {choice}
        <span class="muted grow description">{panels[0]?.description}</span>
        {endedAt && (
          <small>
            as of <Time at={endedAt} />
          </small>
        )}
        <Select label="Refresh" bind={refresh} options={REFRESHES} />
        <button onClick={() => setRunning(running ? null : new AbortController())}>
          {running ? "Stop" : "Refresh"}
        </button>
      </div>
      <div class="dashboard">
        {panels.map((panel, at) => (
          <div class={panel.chart === "number" ? "number" : ""} style={{ "--span": panel.width }}>
            <Card title={panel.panel} sql={panel.sql}>
              <div class="panel-body">
                {outcomes[at] ? (
                  <PanelBody panel={panel} {...outcomes[at]} />
                ) : running ? (
                  <Busy />
                ) : (
                  <Empty title="Stopped" />
                )}
              </div>
            </Card>
          </div>
        ))}
      </div>
    </>
  );
}

function PanelBody({ panel, result, error }: Outcome & { panel: Panel }): JSX.Element {
  if (!result)
    return error && isDenied(error) ? <Empty title="Your policies do not show you this" /> : <Failure error={error} />;
  if (result.rowCount === 0) return <Empty title="No rows" />;
  if (panel.chart === "table")
    return <Grid key={result.query} result={result} rows={result.rowCount} label={panel.panel} />;
  if (panel.chart !== "number") return <Chart result={result} axes={guessAxes(result.columns)} kind={panel.chart} />;
  const value = result.readCells(0, 1, { columnCount: 1, charsMax: 40 })[0]?.[0] ?? "NULL";
  const grouped = value.replace(/^-?\d+/, (whole) => BigInt(whole).toLocaleString("en"));
  return <p class="figure">{result.columns[0]?.kind === "number" && !value.startsWith("-0") ? grouped : value}</p>;
}
