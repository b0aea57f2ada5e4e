// Which rows and columns of a grid are in sight.

import type { Result } from "@greylag/client";
import { useRef, useState } from "preact/hooks";
import { useSize } from "../data/hooks";

export const ROW_PX = 28;
/** Browsers cap the height of an element. Beyond this, a pixel of the scroll bar stands for more than one. */
const HEIGHT_PX_MAX = 8_000_000;
const [CHAR_PX, PADDING_PX, WIDTH_PX_MAX] = [7.9, 26, 420];
const CHARS_MAX = 200;

export interface Viewport {
  firstRow: number;
  firstColumn: number;
  pageRows: number;
  cells: (string | null)[][];
  /** Those of all columns. */
  widths: number[];
  gutterPx: number;
  /** The width of the columns to the left of the first. */
  skippedPx: number;
  size: { width: string; height: string };
  onScroll(): void;
  onWheel(event: WheelEvent): void;
  reveal(row: number, column: number): void;
}

const sum = (values: number[]): number => values.reduce((total, value) => total + value, 0);
const measureText = (text: string): number => Math.min(WIDTH_PX_MAX, Math.ceil(text.length * CHAR_PX) + PADDING_PX);

function findColumns(widths: number[], left: number, width: number): [first: number, count: number] {
  let [first, end, edge] = [0, 0, 0];
  for (; end < widths.length && edge < left + width; end += 1) {
    edge += widths[end] ?? 0;
    if (edge <= left) first = end + 1;
  }
  return [first, end - first];
}

export function useViewport(result: Result, scroller: { current: HTMLElement | null }): Viewport {
  const [width, height] = useSize(scroller);
  const [[wantedRow, left], setPosition] = useState([0, 0]);
  const widths = useRef(result.columns.map(({ name }) => measureText(`${name} ▲`))).current;
  const pageRows = Math.max(1, Math.floor(height / ROW_PX) - 1);
  const lastFirst = Math.max(0, result.rowCount - pageRows);
  const rangePx = Math.min(HEIGHT_PX_MAX, lastFirst * ROW_PX);
  const pxPerRow = lastFirst === 0 ? ROW_PX : rangePx / lastFirst;
  const firstRow = Math.min(wantedRow, lastFirst);
  const [firstColumn, columnCount] = findColumns(widths, left, width);
  const cells = result.readCells(firstRow, pageRows + 1, { firstColumn, columnCount, charsMax: CHARS_MAX });
  // Columns grow with what comes into sight, and never shrink.
  for (const row of cells) {
    row.forEach(
      (cell, at) => (widths[firstColumn + at] = Math.max(widths[firstColumn + at] ?? 0, measureText(cell ?? "NULL"))),
    );
  }
  const gutterPx = measureText(String(result.rowCount));
  const moveTo = (row: number, scrollLeft = left): void => {
    const first = Math.max(0, Math.min(lastFirst, row));
    scroller.current?.scrollTo(scrollLeft, first * pxPerRow);
    setPosition([first, scroller.current?.scrollLeft ?? 0]);
  };
  return {
    firstRow,
    firstColumn,
    pageRows,
    cells,
    widths,
    gutterPx,
    skippedPx: sum(widths.slice(0, firstColumn)),
    size: { width: `${gutterPx + sum(widths)}px`, height: rangePx === 0 ? "100%" : `${rangePx + height}px` },
    onScroll() {
      const { scrollTop = 0, scrollLeft = 0 } = scroller.current ?? {};
      // `moveTo` is more exact than the scroll bar.
      setPosition(([row = 0]) => [
        Math.abs(scrollTop - row * pxPerRow) < 1 ? row : Math.round(scrollTop / pxPerRow),
        scrollLeft,
      ]);
    },
    onWheel(event) {
      if (pxPerRow === ROW_PX || event.ctrlKey || Math.abs(event.deltaX) > Math.abs(event.deltaY)) return;
      event.preventDefault();
      moveTo(firstRow + Math.sign(event.deltaY) * Math.ceil(Math.abs(event.deltaY) / (event.deltaMode ? 1 : ROW_PX)));
    },
    reveal(row, column) {
      const start = sum(widths.slice(0, column));
      const leftMin = start + (widths[column] ?? 0) + gutterPx - width;
      moveTo(
        row < 0 ? firstRow : Math.max(Math.min(firstRow, row), row - pageRows + 1),
        Math.min(start, Math.max(left, leftMin)),
      );
    },
  };
}
