import type { JSX } from "preact";
import { countThings } from "../data/format";
import { useWatch } from "../data/watch";
import { Card } from "../parts/card";
import { Icon } from "../parts/icon";
import { Empty, Loaded, Message } from "../parts/notice";
import { linkTo } from "../shell/route";
import { type EventRow, EventList } from "./events";
import { useNodes, useProblems, useSources } from "./health";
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
  const [problems, nodes, sources] = [useProblems(), useNodes().rows ?? [], useSources().rows ?? []];
  if (!problems) return null;
  const [first] = problems;
  const ready = sources.filter(({ status }) => status === "ready").length;
  return (
    <section class={`banner verdict ${first ? (first.isSevere ? "bad" : "warn") : "good"}`} aria-label="Health">
      <Icon name={first ? "warning" : "check"} />
      <div>
        <h2>{first ? `${countThings(problems.length, "problem")} now` : "Nothing is wrong"}</h2>
        {!first && (
          <p>
            {countThings(nodes.length, "node")} up, {countThings(ready, "source")} ready.
          </p>
        )}
        {problems.map(({ text, detail, link }) => (
          <p key={text}>
            <a href={link}>{text}</a>
            {detail && <Message text={` · ${detail}`} />}
          </p>
        ))}
      </div>
    </section>
  );
}
