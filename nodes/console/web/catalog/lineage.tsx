// Draws `system.relations`.

import type { JSX } from "preact";
import { useEffect, useState } from "preact/hooks";
import { useDebounced } from "../data/hooks";
import { matchWords, quoteText } from "../data/sql";
import { useSnapshot } from "../data/watch";
import { Card } from "../parts/card";
import { Filter } from "../parts/form";
import { Busy, Empty, Loaded } from "../parts/notice";
import { Table } from "../parts/table";
import { bindParameter, linkTo } from "../shell/route";
import type { Layout, Relation } from "./layout";

const RELATIONS_MAX = 150;
const COLUMNS = "from_kind, from_name, relation, to_kind, to_name, detail";

function linkToEnd(kind: string, name: string): string {
  if (["table", "view", "system"].includes(kind)) return linkTo("catalog/table", { name });
  if (kind === "dashboard") return linkTo("dashboards", { name });
  return linkTo(kind === "principal" ? "operations/queries" : "catalog/", { search: name });
}

/** Two steps upstream and two downstream. */
function selectAround(table: string): string {
  const name = quoteText(table);
  return `WITH r AS (SELECT ${COLUMNS} FROM system.relations)
    SELECT * FROM r WHERE from_name = ${name} OR to_name = ${name}
    UNION SELECT b.* FROM r a JOIN r b ON b.to_kind = a.from_kind AND b.to_name = a.from_name WHERE a.to_name = ${name} AND a.relation = 'feeds'
    UNION SELECT b.* FROM r a JOIN r b ON b.from_kind = a.to_kind AND b.from_name = a.to_name WHERE a.from_name = ${name} AND a.relation = 'feeds'
    ORDER BY relation, from_name, to_name LIMIT ${RELATIONS_MAX}`;
}

export function Lineage(): JSX.Element {
  const search = bindParameter("search");
  const sql = `SELECT ${COLUMNS} FROM system.relations WHERE ${matchWords(useDebounced(search[0]), ["from_name", "relation", "to_name"])}
    AND from_kind NOT IN ('system', 'column') ORDER BY relation = 'read by', from_name, to_name LIMIT ${RELATIONS_MAX}`;
  return (
    <Card title="Lineage" sql={sql}>
      <div class="filters">
        <Filter label="Only relations with these words" bind={search} />
      </div>
      <Relations sql={sql} />
    </Card>
  );
}

export function LineageCard({ focus }: { focus: string }): JSX.Element {
  return (
    <Card title="Lineage" sql={selectAround(focus)}>
      <Relations sql={selectAround(focus)} focus={focus} />
    </Card>
  );
}

function Relations({ sql, focus }: { sql: string; focus?: string }): JSX.Element {
  const none = (
    <Empty title="Nothing to draw">
      Sources, tables, foreign keys, views, terms, dashboards and readers appear here.
    </Empty>
  );
  return (
    <Loaded from={useSnapshot<Relation>(sql)} empty={none}>
      {(rows) => (
        <>
          <Graph relations={rows} focus={focus} />
          {rows.length === RELATIONS_MAX && (
            <p class="muted more">These are the first {RELATIONS_MAX} relations. Search for fewer.</p>
          )}
          <details class="more">
            <summary>As a list</summary>
            <Table
              label="Relations"
              rows={rows}
              columns={[
                ["From", (row) => `${row.from_kind} ${row.from_name}`],
                ["Relation", (row) => row.relation],
                ["To", (row) => `${row.to_kind} ${row.to_name}`],
                ["Detail", (row) => row.detail, "text"],
              ]}
            />
          </details>
        </>
      )}
    </Loaded>
  );
}

function Graph({ relations, focus }: { relations: Relation[]; focus?: string }): JSX.Element {
  const [layout, setLayout] = useState<Layout | null>(null);
  useEffect(() => void import("./layout").then(({ layOutGraph }) => setLayout(layOutGraph(relations))), [relations]);
  if (!layout) return <Busy text="Drawing" />;
  return (
    <div class="graph" role="group" aria-label="Graph" tabIndex={0}>
      <svg width={layout.width} height={layout.height}>
        <marker id="arrow" viewBox="0 0 8 8" refX="8" refY="4" markerWidth="6" markerHeight="6" orient="auto">
          <path d="M0 0 8 4 0 8z" />
        </marker>
        {layout.arrows.map(({ relation: { relation, detail }, path }) => (
          <path class={`arrow ${relation.replace(" ", "-")}`} d={path} marker-end="url(#arrow)">
            <title>{[relation, detail].filter(Boolean).join(": ")}</title>
          </path>
        ))}
        {layout.boxes.map(({ kind, name, label, x, y, width, height }) => (
          <a href={linkToEnd(kind, name)} class={`box ${kind} ${name === focus ? "focus" : ""}`}>
            <g transform={`translate(${x - width / 2} ${y - height / 2})`}>
              <title>{`${kind} ${name}`}</title>
              <rect width={width} height={height} rx={7} />
              <text x={12} y={16} class="kind">
                {kind}
              </text>
              <text x={12} y={32}>
                {label}
              </text>
            </g>
          </a>
        ))}
      </svg>
    </div>
  );
}
