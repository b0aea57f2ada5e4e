// Places the nodes of a graph in layers. Loaded with the first graph.

import dagre from "@dagrejs/dagre";

export interface Relation {
  from_kind: string;
  from_name: string;
  relation: string;
  to_kind: string;
  to_name: string;
  detail: string | null;
}

export interface Layout {
  width: number;
  height: number;
  boxes: { kind: string; name: string; label: string; x: number; y: number; width: number; height: number }[];
  arrows: { relation: Relation; path: string }[];
}

const [BOX_HEIGHT, CHAR_PX, CHARS_MAX] = [42, 7.4, 34];

export function layOutGraph(relations: Relation[]): Layout {
  const graph = new dagre.graphlib.Graph({ multigraph: true });
  graph.setGraph({ rankdir: "LR", nodesep: 14, ranksep: 64, marginx: 16, marginy: 16 });
  const addBox = (kind: string, name: string): string => {
    const label = name.length > CHARS_MAX ? `…${name.slice(1 - CHARS_MAX)}` : name;
    graph.setNode(`${kind} ${name}`, {
      kind,
      name,
      label,
      width: Math.max(9, label.length) * CHAR_PX + 26,
      height: BOX_HEIGHT,
    });
    return `${kind} ${name}`;
  };
  relations.forEach((relation, at) => {
    graph.setEdge(
      addBox(relation.from_kind, relation.from_name),
      addBox(relation.to_kind, relation.to_name),
      { relation },
      String(at),
    );
  });
  dagre.layout(graph);
  const arrows = graph.edges().map((edge) => {
    const { relation, points } = graph.edge(edge) as { relation: Relation; points: { x: number; y: number }[] };
    const [from, to] = [graph.node(edge.v), graph.node(edge.w)];
    // An arrow leaves on the right and arrives on the left, unless it closes a cycle.
    if (from.x < to.x)
      points.splice(0, points.length, { x: from.x + from.width / 2, y: from.y }, ...points.slice(2, -2), {
        x: to.x - to.width / 2,
        y: to.y,
      });
    const curves = points.map(({ x, y }, at) => {
      const before = points[at - 1];
      return before ? `C${(before.x + x) / 2},${before.y} ${(before.x + x) / 2},${y} ${x},${y}` : `M${x},${y}`;
    });
    return { relation, path: curves.join("") };
  });
  const { width = 0, height = 0 } = graph.graph();
  return { width, height, boxes: graph.nodes().map((id) => graph.node(id)), arrows };
}
