// Small parts that say what is the case.

import type { GreylagError } from "@greylag/client";
import type { ComponentChildren, JSX } from "preact";
import { isDenied } from "../data/client";
import { formatTime } from "../data/format";
import type { Rows } from "../data/watch";

export type Tone = "good" | "warn" | "bad" | "busy" | "plain";

const WORDS: Record<Exclude<Tone, "plain">, string[]> = {
  good: [
    "ok",
    "up",
    "ready",
    "done",
    "connected",
    "permitted",
    "valid",
    "kept",
    "permit",
    "node joined",
    "node is back",
    "source recovered",
  ],
  warn: [
    "draining",
    "degraded",
    "stale",
    "drifted",
    "backing off",
    "heard",
    "attempt failed",
    "worker left out",
    "node drains",
    "masked",
  ],
  bad: [
    "down",
    "failed",
    "lost",
    "breached",
    "denied",
    "forbid",
    "unreachable",
    "unavailable",
    "node lost",
    "source lost",
    "circuit opened",
  ],
  busy: ["running", "queued", "planning", "deciding", "pending", "starting"],
};

export const findTone = (word: string): Tone =>
  (Object.entries(WORDS).find(([, words]) => words.includes(word))?.[0] as Tone) ?? "plain";

export function Badge({ word, tone = findTone(word) }: { word: string; tone?: Tone }): JSX.Element {
  return <span class={`badge ${tone}`}>{word}</span>;
}

export function Badges({ words }: { words: string[] }): JSX.Element {
  return (
    <span class="badges">
      {words.map((word) => (
        <Badge word={word} tone="plain" />
      ))}
    </span>
  );
}

/** The mesh's messages have names and code in backticks. */
export function Message({ text }: { text: string }): JSX.Element {
  return <>{text.split("`").map((part, at) => (at % 2 ? <code>{part}</code> : part))}</>;
}

export function Failure({ error }: { error?: GreylagError | null }): JSX.Element | null {
  if (!error) return null;
  return (
    <div class="failure" role="alert">
      <p>
        <strong>{error.code}</strong> <Message text={error.message} />
      </p>
      {error.hint && (
        <p class="hint">
          <Message text={error.hint} />
        </p>
      )}
    </div>
  );
}

export function Empty({ title, children }: { title: string; children?: ComponentChildren }): JSX.Element {
  return (
    <div class="empty">
      <strong>{title}</strong>
      {children && <p>{children}</p>}
    </div>
  );
}

export function Busy({ text = "Loading", onStop }: { text?: string; onStop?: () => void }): JSX.Element {
  return (
    <div class="busy-line" role="status">
      <span class="spinner" />
      {text}
      {onStop && (
        <button type="button" onClick={onStop}>
          Stop
        </button>
      )}
    </div>
  );
}

interface LoadedProps<Row> {
  from: Rows<Row>;
  empty?: JSX.Element;
  children: (rows: Row[]) => ComponentChildren;
}

/** Shows rows once they are there, and otherwise why they are not. */
export function Loaded<Row>({ from: { rows, error, isRetried }, empty, children }: LoadedProps<Row>): JSX.Element {
  if (error && isDenied(error)) {
    return (
      <Empty title="Your policies do not show you this">
        <Message text={error.message} />. An administrator can permit it.
      </Empty>
    );
  }
  if (error?.code === "GL5001" && isRetried) return <Busy text="The node is busy" />;
  if (error) return <Failure error={error} />;
  if (!rows) return <Busy />;
  return rows.length === 0 && empty ? empty : <>{children(rows)}</>;
}

/** Names with their values. Those without one are left out. */
export function Facts({ of }: { of: Record<string, ComponentChildren> }): JSX.Element {
  const known = Object.entries(of).filter(([, value]) => value || value === 0);
  return (
    <dl class="facts">
      {known.map(([name, value]) => (
        <div key={name}>
          <dt>{name}</dt>
          <dd>{value}</dd>
        </div>
      ))}
    </dl>
  );
}

export function Time({ at }: { at: string | number | null }): JSX.Element | null {
  if (at === null) return null;
  const exact = new Date(at).toISOString();
  return (
    <time dateTime={exact} title={exact}>
      {formatTime(at)}
    </time>
  );
}

/** Without a share, the bar shows only that something goes on. */
export function Meter({
  share,
  label,
  tone = "busy",
}: {
  share: number | null;
  label: string;
  tone?: Tone;
}): JSX.Element {
  const percent = share === null ? undefined : Math.round(Math.min(1, share) * 100);
  return (
    <span
      class={`meter ${tone} ${share === null ? "endless" : ""}`}
      role="progressbar"
      aria-label={label}
      aria-valuenow={percent}
    >
      <span style={{ width: `${percent ?? 30}%` }} />
    </span>
  );
}
