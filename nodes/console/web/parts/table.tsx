// A table of up to some hundred rows. Results of any size go into a `Grid`.

import type { ComponentChildren, JSX } from "preact";
import { formatCount } from "../data/format";

/** `wide` takes the free room and cuts its text; `text` wraps. */
export type Column<Row> = [
  title: string,
  show: (row: Row) => ComponentChildren,
  layout?: "number" | "wide" | "text" | "action",
];

interface TableProps<Row> {
  label: string;
  rows: Row[];
  columns: Column<Row>[];
  /** Keeps the focus on a row while others come and go. */
  findKey?: (row: Row) => string;
  /** The statement's `LIMIT`. */
  limit?: number;
}

export function Table<Row>({ label, rows, columns, findKey, limit }: TableProps<Row>): JSX.Element {
  return (
    <div class="table" role="group" aria-label={label} tabIndex={0}>
      <table>
        <thead>
          <tr>
            {columns.map(([title, , layout]) => (
              <th scope="col" class={layout}>
                {layout === "action" ? <span class="unseen">{title}</span> : title}
              </th>
            ))}
          </tr>
        </thead>
        <tbody>
          {rows.map((row, at) => (
            <tr key={findKey?.(row) ?? at}>
              {columns.map(([, show, layout]) => (
                <td class={layout}>{show(row)}</td>
              ))}
            </tr>
          ))}
        </tbody>
      </table>
      {rows.length === limit && (
        <p class="muted more">These are the first {formatCount(limit)}. Narrow the search, or open the SQL.</p>
      )}
    </div>
  );
}
