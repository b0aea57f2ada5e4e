// A plan as nested lists, from the result down to the SQL that each source gets.

import type { ComponentChildren, JSX } from "preact";
import { Code } from "./card";

export interface Subquery {
  source: string;
  sql: string;
  /** Where it runs, and what it has returned. */
  notes: ComponentChildren;
}

interface Operator {
  name: string;
  detail: string;
  inputs: Operator[];
}

/** Each line is an operator, and its inputs are indented below it. */
function parseOutline(outline: string): Operator[] {
  const roots: Operator[] = [];
  const open: [depth: number, operator: Operator][] = [];
  for (const line of outline.split("\n").filter((text) => text.trim())) {
    const [, indent = "", name = "", detail = ""] = /^(\s*)([^:,]*)[:,]?\s*(.*)$/s.exec(line) ?? [];
    while ((open.at(-1)?.[0] ?? -1) >= indent.length) open.pop();
    const operator = { name, detail, inputs: [] };
    (open.at(-1)?.[1].inputs ?? roots).push(operator);
    open.push([indent.length, operator]);
  }
  return roots;
}

export function Plan({ outline, subqueries }: { outline: string; subqueries: Map<number, Subquery> }): JSX.Element {
  return (
    <div class="plan" role="group" aria-label="Operators" tabIndex={0}>
      <Operators operators={parseOutline(outline)} subqueries={subqueries} />
    </div>
  );
}

function Operators({
  operators,
  subqueries,
}: {
  operators: Operator[];
  subqueries: Map<number, Subquery>;
}): JSX.Element {
  return (
    <ul class={operators.length > 1 ? "branches" : "chain"}>
      {operators.map(({ name, detail, inputs }) => {
        const subquery =
          name === "EdgeScanExec" ? subqueries.get(Number(/^subquery=(\d+)/.exec(detail)?.[1])) : undefined;
        const rows = /output_rows=([^,\]]+)/.exec(detail)?.[1];
        return (
          <li>
            {subquery ? (
              <div class="leaf">
                <p class="row">
                  <strong>{subquery.source}</strong>
                  <span class="muted">{subquery.notes}</span>
                  {rows && <span class="badge plain">{rows} rows</span>}
                </p>
                <Code text={subquery.sql} />
              </div>
            ) : (
              <details class="operator">
                <summary>
                  <strong>{name.replace(/Exec$/, "")}</strong>
                  {rows && <span class="badge plain">{rows} rows</span>}
                  <span class="clip">{detail}</span>
                </summary>
                <p class="mono">{detail || "No details."}</p>
              </details>
            )}
            {inputs.length > 0 && <Operators operators={inputs} subqueries={subqueries} />}
          </li>
        );
      })}
    </ul>
  );
}
