// Draws on a canvas. Loaded with the first chart.

import type { Column, Points } from "@greylag/client";
import uPlot from "uplot";
import { formatCount, formatShort } from "../data/format";

interface Look {
  kind: "line" | "bar";
  x?: Column;
  width: number;
  height: number;
}

const COLORS = 8;
const LEGEND_PX = 30;

/** A canvas knows no CSS variables. */
function resolveColor(element: HTMLElement, name: string): string {
  element.style.outlineColor = `var(--${name})`;
  return getComputedStyle(element).outlineColor;
}

const findStep = (x: number[]): number =>
  x.length < 2 ? 1 : Math.min(...x.slice(1).map((next, at) => next - (x[at] ?? 0)));

/** Bars show sums. A line goes through the minimum and the maximum of each bucket. */
function arrangeData({ x, series, labels }: Points, kind: Look["kind"]): uPlot.AlignedData {
  const hasRanges =
    labels.length === 0 && series.some(({ values }) => values.some((value) => value && value[0] !== value[1]));
  if (kind === "bar" || !hasRanges)
    return [x, ...series.map(({ values }) => values.map((value) => value?.[2] ?? null))];
  const half = findStep(x) / 2;
  const lines = series.map(({ values }) => values.flatMap((value) => [value?.[0] ?? null, value?.[1] ?? null]));
  return [x.flatMap((start) => [start, start + half]), ...lines];
}

function placeBars({ x, series }: Points, nth: number): uPlot.Series.PathBuilder | undefined {
  const group = findStep(x) * 0.72;
  const size = group / series.length;
  const starts = x.map((middle) => middle - group / 2 + nth * size);
  return uPlot.paths.bars?.({
    disp: { x0: { unit: 1, values: () => starts }, size: { unit: 1, values: () => [size] } },
  });
}

function labelAxis(points: Points, look: Look): uPlot.Axis {
  if (look.x?.kind === "time") {
    const day = "\n{YYYY}-{MM}-{DD}";
    const formats: [number, string][] = [
      [31_536_000, "{YYYY}"],
      [2_419_200, "{YYYY}-{MM}"],
      [86_400, "{YYYY}-{MM}-{DD}"],
    ];
    const times: [number, string][] = [
      [60, "{HH}:{mm}"],
      [1, "{HH}:{mm}:{ss}"],
      [0.001, "{mm}:{ss}.{fff}"],
    ];
    return {
      space: 84,
      size: look.x.type === "Date32" ? 32 : 48,
      values: [
        ...formats.map((format) => [...format, null, null, null, null, null, null, 1]),
        ...times.map((time) => [...time, day, null, day, null, null, null, 1]),
      ],
    };
  }
  if (points.labels.length === 0)
    return {
      size: 32,
      values: (_, ticks) => ticks.map((tick) => (Math.abs(tick) < 1e5 ? String(tick) : formatShort(tick))),
    };
  const stride = Math.ceil((points.labels.length * 56) / look.width);
  const chars = Math.floor((look.width * stride) / points.labels.length / 8);
  const cutLabel = (label = ""): string => (label.length > chars ? `${label.slice(0, chars - 1)}…` : label);
  const splits = points.x.filter((at) => at % stride === 0);
  return { size: 32, splits: () => splits, values: () => splits.map((at) => cutLabel(points.labels[at])) };
}

export function drawPlot(element: HTMLElement, points: Points, look: Look): uPlot {
  const { kind, x, width, height } = look;
  const axis = { stroke: resolveColor(element, "muted"), font: "12px system-ui", ticks: { show: false } };
  const series = points.series.map(({ name }, nth): uPlot.Series => {
    const stroke = resolveColor(element, `series-${nth % COLORS}`);
    const line = {
      width: points.isReduced ? 1 : 2,
      spanGaps: true,
      dash: nth < COLORS ? [] : [6, 4],
      points: { show: points.x.length < 30, fill: stroke },
    };
    return {
      label: name,
      stroke,
      value: (_, value) => formatCount(value ?? null),
      ...(kind === "bar" ? { fill: stroke, width: 0, paths: placeBars(points, nth), points: { show: false } } : line),
    };
  });
  const margin = kind === "bar" || points.x.length < 2 ? findStep(points.x) * (points.x.length < 3 ? 2 : 0.6) : 0;
  const spellX = (_: uPlot, at: number | null): string =>
    at === null
      ? ""
      : (points.labels[at] ??
        (x?.kind === "time" ? new Date(at * 1000).toLocaleString("sv") : at.toLocaleString("en")));
  const options: uPlot.Options = {
    width,
    height: Math.max(80, height - LEGEND_PX),
    padding: [10, 24, 0, 0],
    // Dates have no time zone.
    tzDate: x?.type === "Date32" ? (seconds) => uPlot.tzDate(new Date(seconds * 1000), "Etc/UTC") : undefined,
    cursor: { y: false, drag: { x: false } },
    scales: {
      x: {
        time: x?.kind === "time",
        range: (_, low, high) => [
          (points.x[0] ?? low) - margin,
          Math.max(points.x.at(-1) ?? 0, points.x.length < 2 ? -Infinity : high) + margin,
        ],
      },
      y: {
        range: (_, low, high) => uPlot.rangeNum(Math.min(0, low), Math.max(high, 0) || Number(low === 0), 0.1, true),
      },
    },
    axes: [
      { ...axis, grid: { show: false }, ...labelAxis(points, look) },
      {
        ...axis,
        grid: { stroke: resolveColor(element, "line"), width: 1 },
        values: (_, ticks) => ticks.map(formatShort),
      },
    ],
    series: [{ label: x?.name ?? "row", value: spellX }, ...series],
  };
  return new uPlot(options, arrangeData(points, kind), element);
}
