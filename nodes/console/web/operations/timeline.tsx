// The steps of a query and the attempts of its sub-queries on one time axis.

import type { JSX } from "preact";
import { countThings, formatMicros } from "../data/format";
import { Message, type Tone, findTone } from "../parts/notice";
import { useNodeNames } from "./health";
import { measureQuery } from "./queries";
import type { FullQueryRow } from "./query";
import type { AttemptRow } from "./running";

interface Span {
  name: string;
  startUs: number;
  lengthUs: number;
  tone: Tone;
  note?: string;
}

/** In the order in which a statement passes them. */
const STEPS =
  "admission tables decision cost quota row_filters dialect snapshot execution repair masks metering audit".split(" ");

function listSteps(query: FullQueryRow): Span[] {
  const spans: Span[] = [];
  let startUs = 0;
  for (const step of STEPS) {
    const isCurrent = step === "execution" && query.state === "running";
    const lengthUs = isCurrent ? measureQuery(query) - startUs : (query[`${step}_us`] ?? 0);
    if (lengthUs > 0)
      spans.push({ name: step.replace("_", " "), startUs, lengthUs, tone: isCurrent ? "busy" : "plain" });
    startUs += lengthUs;
  }
  return spans;
}

export function Timeline({ query, attempts }: { query: FullQueryRow; attempts: AttemptRow[] }): JSX.Element {
  const nameNodes = useNodeNames();
  const tries = attempts.map(
    ({ ordinal, attempt, source, edge, rule, state, started, elapsed_us, rows, error }): Span => {
      const startUs = Math.max(0, Date.parse(started ?? query.started) - Date.parse(query.started)) * 1000;
      const isRestart = attempts.some((other) => other.ordinal === ordinal && other.attempt < attempt);
      const note = [
        state,
        rows !== null && countThings(rows, "row"),
        isRestart && `restarted by rule ${rule}`,
        nameNodes(error),
      ]
        .filter(Boolean)
        .join(", ");
      const lengthUs = state === "running" ? measureQuery(query) - startUs : (elapsed_us ?? 0);
      return { name: `${source} #${ordinal} at ${nameNodes(edge)}`, startUs, lengthUs, tone: findTone(state), note };
    },
  );
  const spans = [...listSteps(query), ...tries];
  const totalUs = Math.max(1, ...spans.map(({ startUs, lengthUs }) => startUs + lengthUs));
  const toPercent = (us: number): string => `${(100 * us) / totalUs}%`;
  return (
    <ol class="timeline">
      <li aria-hidden="true">
        <span />
        <span class="axis">
          {[0, 0.5, 1].map((share) => (
            <small>{share ? formatMicros(totalUs * share) : "0"}</small>
          ))}
        </span>
      </li>
      {spans.map(({ name, startUs, lengthUs, tone, note }) => (
        <li class={note ? "attempt" : ""}>
          <span class="clip">{name}</span>
          <span class="track">
            <span class={tone} style={{ left: toPercent(startUs), width: toPercent(lengthUs) }} />
          </span>
          <small>{formatMicros(lengthUs)}</small>
          {note && (
            <small class="note">
              <Message text={note} />
            </small>
          )}
        </li>
      ))}
    </ol>
  );
}
