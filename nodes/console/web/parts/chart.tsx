import type { Column, Result } from "@greylag/client";
import type { JSX } from "preact";
import { useEffect, useMemo, useRef } from "preact/hooks";
import { countThings } from "../data/format";
import { useSize } from "../data/hooks";
import { isDark } from "../shell/theme";
import { Empty } from "./notice";

/** Positions of columns. */
export interface Axes {
  x?: number;
  y: number[];
  by?: number;
}

const [BARS_MAX, BUCKETS, SERIES_MAX] = [120, 1000, 12];

/** The first column is the horizontal axis, the numbers after it are drawn, and a text after it splits the series. */
export function guessAxes(columns: Column[]): Axes {
  const findAfterFirst = (kind: string): number[] =>
    columns.flatMap((column, at) => (at > 0 && column.kind === kind ? [at] : []));
  const y = findAfterFirst("number").slice(0, SERIES_MAX);
  if (y.length > 0) return { x: 0, y, by: findAfterFirst("text")[0] };
  return { x: columns.length > 1 ? 1 : undefined, y: columns[0]?.kind === "number" ? [0] : [] };
}

export function Chart({ result, axes, kind }: { result: Result; axes: Axes; kind: "line" | "bar" }): JSX.Element {
  const frame = useRef<HTMLDivElement>(null);
  const [width, height] = useSize(frame);
  const x = result.columns[axes.x ?? -1];
  const buckets = kind === "bar" || x?.kind === "text" ? BARS_MAX : BUCKETS;
  const points = useMemo(
    () => (axes.y.length > 0 && result.rowCount > 0 ? result.plotRows({ ...axes, buckets }) : null),
    [result, result.state, JSON.stringify(axes), buckets],
  );
  useEffect(() => {
    const element = frame.current;
    if (!points || !element || width === 0) return;
    const drawing = import("./plot").then(({ drawPlot }) => drawPlot(element, points, { kind, x, width, height }));
    return () => void drawing.then((plot) => plot.destroy());
  }, [points, kind, width, height, isDark.value]);
  const names = points?.series.map(({ name }) => name).join(", ");
  const notes = [
    points?.isReduced &&
      (kind === "bar" ? "Each bar is the sum over a range." : "Each point is the minimum or maximum of a range."),
    points?.rowsLeftOut &&
      `${countThings(points.rowsLeftOut, "row")} beyond ${BARS_MAX} labels or ${SERIES_MAX} series left out.`,
  ];
  return (
    <figure class="chart">
      <div
        ref={frame}
        role={points ? "img" : undefined}
        aria-label={points ? `${kind} chart of ${names} by ${x?.name ?? "row"}` : undefined}
      >
        {!points && <Empty title={result.rowCount === 0 ? "No rows to draw" : "A chart needs a column of numbers"} />}
      </div>
      <figcaption class="muted">{notes.filter(Boolean).join(" ")}</figcaption>
    </figure>
  );
}
