import type { JSX } from "preact";
import { countThings } from "../data/format";
import { quoteText } from "../data/sql";
import { useWatch } from "../data/watch";
import { Card } from "../parts/card";
import { Badge, Empty, Loaded } from "../parts/notice";
import type { NodeRow } from "./health";

interface Actor {
  name: string;
  supervisor: string;
  state: string;
  restarts: number;
  last_failure: string | null;
}

export function Supervision({ node }: { node: NodeRow }): JSX.Element {
  const sql = `SELECT name, supervisor, state, restarts, last_failure FROM system.actors WHERE node = ${quoteText(node.id)} ORDER BY name`;
  const showTree = (actors: Actor[]): JSX.Element => {
    const roots = actors.filter(
      ({ name, supervisor }) => name === supervisor || !actors.some((other) => other.name === supervisor),
    );
    return (
      <div class="plan">
        <Actors level={roots} all={actors.filter((actor) => !roots.includes(actor))} />
      </div>
    );
  };
  return (
    <Card title={`Supervision tree of ${node.name}`} sql={sql}>
      <Loaded
        from={useWatch<Actor>(sql)}
        empty={<Empty title="This node does not report its actors">{node.detail}</Empty>}
      >
        {showTree}
      </Loaded>
    </Card>
  );
}

function Actors({ level, all }: { level: Actor[]; all: Actor[] }): JSX.Element | null {
  if (level.length === 0) return null;
  const deeper = all.filter((actor) => !level.includes(actor));
  return (
    <ul class="branches">
      {level.map(({ name, state, restarts, last_failure }) => (
        <li key={name}>
          <p class="row">
            {name}
            {state !== "running" && <Badge word={state} />}
            {restarts > 0 && <Badge word={countThings(restarts, "restart")} tone="warn" />}
          </p>
          {last_failure && <small>{last_failure}</small>}
          <Actors level={deeper.filter(({ supervisor }) => supervisor === name)} all={deeper} />
        </li>
      ))}
    </ul>
  );
}
