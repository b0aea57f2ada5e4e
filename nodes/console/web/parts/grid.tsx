// Shows a result of any size. Only the cells in sight are in the page.

import type { Result } from "@greylag/client";
import type { JSX } from "preact";
import { useId, useRef, useState } from "preact/hooks";
import { Code } from "./card";
import { Dialog } from "./dialog";
import { type Viewport, useViewport } from "./viewport";

/** Row -1 is the header. */
type Place = [row: number, column: number];
type Order = { column: number; isDescending: boolean };

/** A result keeps its order while another tab is shown. */
const orders = new WeakMap<Result, Order | null>();

function moveCursor([row, column]: Place, event: KeyboardEvent, result: Result, pageRows: number): Place | undefined {
  const [lastRow, lastColumn, isFar] = [result.rowCount - 1, result.columns.length - 1, event.ctrlKey || event.metaKey];
  const moves: Record<string, Place> = {
    ArrowDown: [isFar ? lastRow : row + 1, column],
    ArrowUp: [isFar ? 0 : row - 1, column],
    ArrowRight: [row, column + 1],
    ArrowLeft: [row, column - 1],
    PageDown: [row + pageRows, column],
    PageUp: [Math.max(0, row - pageRows), column],
    Home: isFar ? [0, column] : [row, 0],
    End: isFar ? [lastRow, column] : [row, lastColumn],
  };
  const move = moves[event.key];
  return move && [Math.max(-1, Math.min(lastRow, move[0])), Math.max(0, Math.min(lastColumn, move[1]))];
}

/** `rows` makes it draw again while the result grows. */
export function Grid({ result, label }: { result: Result; rows: number; label: string }): JSX.Element {
  const [scroller, id] = [useRef<HTMLDivElement>(null), useId()];
  const view = useViewport(result, scroller);
  const [cursor, setCursor] = useState<Place>([0, 0]);
  const [opened, setOpened] = useState<Place | null>(null);
  const [isSorting, setSorting] = useState(false);
  const readCell = ([row, firstColumn]: Place): string | null =>
    result.readCells(row, 1, { firstColumn, columnCount: 1 })[0]?.[0] ?? null;
  const activate = ([row, column]: Place): void => {
    if (row >= 0) return setOpened([row, column]);
    if (result.state === "running") return;
    const before = orders.get(result);
    const order =
      before?.column !== column
        ? { column, isDescending: false }
        : before.isDescending
          ? null
          : { column, isDescending: true };
    setSorting(true);
    // The page shows that it sorts before the sort holds it.
    setTimeout(() => {
      result.sortRows(order?.column ?? null, order?.isDescending);
      orders.set(result, order);
      view.reveal(0, column);
      setSorting(false);
    }, 30);
  };
  const onKeyDown = (event: KeyboardEvent): void => {
    const moved = moveCursor(cursor, event, result, view.pageRows);
    if (moved) {
      setCursor(moved);
      view.reveal(...moved);
    } else if (event.key === "Enter" && !event.ctrlKey && !event.metaKey) activate(cursor);
    else if (event.key === "c" && (event.ctrlKey || event.metaKey) && cursor[0] >= 0)
      void navigator.clipboard?.writeText(readCell(cursor) ?? "");
    else return;
    event.preventDefault();
  };
  const isInSight =
    (cursor[0] < 0 ? view.cells[0] : view.cells[cursor[0] - view.firstRow])?.[cursor[1] - view.firstColumn] !==
    undefined;
  const shared = { view, result, cursor, id, onPoint: setCursor, onActivate: activate };
  return (
    <div class="grid-frame">
      <div
        ref={scroller}
        class="grid"
        role="grid"
        tabIndex={0}
        aria-label={label}
        aria-rowcount={result.rowCount + 1}
        aria-colcount={result.columns.length + 1}
        aria-activedescendant={isInSight ? id : undefined}
        onScroll={view.onScroll}
        onWheel={view.onWheel}
        onKeyDown={onKeyDown}
      >
        <div style={view.size}>
          <div class="sheet">
            <GridRow
              {...shared}
              row={-1}
              cells={result.columns
                .slice(view.firstColumn, view.firstColumn + (view.cells[0]?.length ?? 50))
                .map(({ name }) => name)}
            />
            {view.cells.map((cells, at) => (
              <GridRow {...shared} row={view.firstRow + at} cells={cells} />
            ))}
          </div>
        </div>
      </div>
      <span class={isSorting ? "toast" : "unseen"} role="status">
        {isSorting && "Sorting"}
      </span>
      {opened && (
        <Dialog title={`${result.columns[opened[1]]?.name}, row ${opened[0] + 1}`} onClose={() => setOpened(null)}>
          <Code text={readCell(opened) ?? "NULL"} />
        </Dialog>
      )}
    </div>
  );
}

interface RowProps {
  view: Viewport;
  result: Result;
  row: number;
  cells: (string | null)[];
  cursor: Place;
  /** The id of the cell at the cursor. */
  id: string;
  onPoint: (place: Place) => void;
  onActivate: (place: Place) => void;
}

function GridRow({ view, result, row, cells, cursor, id, onPoint, onActivate }: RowProps): JSX.Element {
  const [isHeader, order] = [row < 0, orders.get(result)];
  return (
    <div role="row" aria-rowindex={row + 2}>
      <div
        role={isHeader ? "columnheader" : "rowheader"}
        class="gutter"
        style={{ width: `${view.gutterPx}px`, marginRight: `${view.skippedPx}px` }}
      >
        {isHeader ? "#" : row + 1}
      </div>
      {cells.map((cell, at) => {
        const column = view.firstColumn + at;
        const isCursor = cursor[0] === row && cursor[1] === column;
        return (
          <div
            id={isCursor ? id : undefined}
            role={isHeader ? "columnheader" : "gridcell"}
            aria-colindex={column + 2}
            aria-sort={
              isHeader && order?.column === column ? (order.isDescending ? "descending" : "ascending") : undefined
            }
            title={isHeader ? result.columns[column]?.type : undefined}
            class={`${result.columns[column]?.kind} ${cell === null ? "null" : ""} ${isCursor ? "cursor" : ""}`}
            style={{ width: `${view.widths[column]}px` }}
            onClick={() => [onPoint([row, column]), isHeader && onActivate([row, column])]}
            onDblClick={() => isHeader || onActivate([row, column])}
          >
            {cell ?? "NULL"}
          </div>
        );
      })}
    </div>
  );
}
