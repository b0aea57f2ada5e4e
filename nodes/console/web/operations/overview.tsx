import type { JSX } from "preact";
import { countThings } from "../data/format";
import { useWatch } from "../data/watch";
import { Card } from "../parts/card";
import { Icon } from "../parts/icon";
import { Empty, Loaded } from "../parts/notice";
import { linkTo } from "../shell/route";
import { type EventRow, EventList } from "./events";
import { ProblemLines, chooseTone, useNodes, useProblems, useSources } from "./health";
import { NodeTable } from "./nodes";
import { Running } from "./running";

const EVENTS_SQL = `SELECT at, event, subject, detail, seen_by FROM system.event_history
  WHERE at > now() - interval '1 hour' ORDER BY at DESC LIMIT 12`;

export function Overview(): JSX.Element {
  const events = useWatch<EventRow>(EVENTS_SQL);
  return (
    <>
      <Verdict />
      <div class="split">
        <div class="stack">
          <Running />
          <NodeTable isBrief />
        </div>
        <Card title="Events" tools={<a href={linkTo("operations/events")}>All</a>}>
          <Loaded
            from={events}
            empty={<Empty title="A quiet hour">Lost nodes, moved roles and failed attempts appear here.</Empty>}
          >
            {(rows) => <EventList rows={rows} />}
          </Loaded>
        </Card>
      </div>
    </>
  );
}

function Verdict(): JSX.Element | null {
  const problems = useProblems();
  const nodes = useNodes().rows ?? [];
  const sources = useSources().rows ?? [];
  if (!problems) return null;
  const { faults, notices } = problems;
  const isHealthy = faults.length === 0;
  const up = nodes.filter(({ status }) => status === "up").length;
  const ready = sources.filter(({ status }) => status === "ready").length;
  return (
    <section class={`banner verdict ${chooseTone(faults)}`} aria-label="Health">
      <Icon name={isHealthy ? "check" : "warning"} />
      <div>
        <h2>{isHealthy ? "Nothing is wrong" : `${countThings(faults.length, "problem")} now`}</h2>
        {isHealthy && (
          <p>
            {countThings(up, "node")} up, {countThings(ready, "source")} ready.
          </p>
        )}
        <ProblemLines problems={faults} />
        {notices.length > 0 && <h3>{countThings(notices.length, "notice")}</h3>}
        <ProblemLines problems={notices} />
      </div>
    </section>
  );
}
