// Who reaches whom, and how fast.

import type { JSX } from "preact";
import { formatMicros } from "../data/format";
import { useWatch } from "../data/watch";
import { Card } from "../parts/card";
import { Badge, Empty, Loaded } from "../parts/notice";
import { type Column, Table } from "../parts/table";
import type { NodeRow } from "./health";

interface Link {
  node: string;
  peer: string;
  state: string;
  round_trip_us: number | null;
  relayed_by: string | null;
}

const LINKS_SQL = "SELECT node, peer, state, round_trip_us, relayed_by FROM system.links";

export function Links({ nodes }: { nodes: NodeRow[] }): JSX.Element {
  const showMatrix = (rows: Link[]): JSX.Element => {
    const links = new Map(rows.map((link) => [`${link.node} ${link.peer}`, link]));
    const showLink = (link?: Link): JSX.Element | string => {
      if (!link) return "";
      if (link.relayed_by !== null) return <Badge word={`through ${link.relayed_by}`} tone="plain" />;
      return link.state === "connected" && link.round_trip_us !== null ? (
        formatMicros(link.round_trip_us)
      ) : (
        <Badge word={link.state} />
      );
    };
    const peers = nodes.map((peer): Column<NodeRow> => [
      peer.name,
      ({ id }) => showLink(links.get(`${id} ${peer.id}`)),
      "number",
    ]);
    return <Table label="Round trips" rows={nodes} columns={[["From", ({ name }) => name], ...peers]} />;
  };
  return (
    <Card title="Links and their round trips" sql={LINKS_SQL}>
      <Loaded
        from={useWatch<Link>(LINKS_SQL)}
        empty={
          <Empty title="This node is alone">
            <code>greylag token create</code> prints the token with which another one joins.
          </Empty>
        }
      >
        {showMatrix}
      </Loaded>
    </Card>
  );
}
