// All live tables of a page share one connection: a browser has six for all its tabs together.

import type { GreylagError } from "@greylag/client";
import { signal } from "@preact/signals";
import { useEffect, useState } from "preact/hooks";
import { client, isSignedOut, toError } from "./client";

export interface Rows<Row> {
  /** Absent until the first result. */
  rows?: Row[];
  error?: GreylagError;
  /** Whether the rows are asked for again after the error. */
  isRetried?: boolean;
}

interface Subscription {
  state: Rows<never>;
  listeners: Set<() => void>;
}

/** The most that one call can watch. */
const STATEMENTS_MAX = 16;

/** Why the page's data is not current, if it is not. */
export const connectionError = signal<GreylagError | null>(null);

const subscriptions = new Map<string, Subscription>();
let connection = new AbortController();
let connected = new Set<string>();
let timer: ReturnType<typeof setTimeout> | undefined;

function publish(sql: string | undefined, state: Rows<never>): void {
  const subscription = subscriptions.get(sql ?? "");
  if (!subscription) return;
  subscription.state = state;
  for (const listener of subscription.listeners) listener();
}

function reconnect(): void {
  // Each refusal is audited, so a refused statement is not sent again.
  const wanted = [...subscriptions].filter(([, { state }]) => !document.hidden && (state.error?.retry ?? true));
  const isCurrent = wanted.every(([sql, { state }]) => connected.has(sql) && (state.rows ?? state.error));
  if (isCurrent && wanted.length === connected.size) return;
  connection.abort();
  connection = new AbortController();
  connected = new Set(wanted.map(([sql]) => sql));
  for (let first = 0; first < wanted.length; first += STATEMENTS_MAX) {
    const statements = [...connected].slice(first, first + STATEMENTS_MAX);
    const watch = client.watch(statements, {
      signal: connection.signal,
      onResult: ({ statement, rows, error }) =>
        publish(statements[statement], { rows: rows as never[], error, isRetried: error?.retry }),
      onConnection: (error) => (connectionError.value = error),
    });
    watch.catch((thrown: unknown) => {
      connectionError.value = toError(thrown);
      for (const sql of statements) publish(sql, { error: toError(thrown) });
    });
  }
}

/** Waits for the other components of the same render. */
function scheduleReconnect(): void {
  clearTimeout(timer);
  timer = setTimeout(reconnect, 20);
}

document.addEventListener("visibilitychange", scheduleReconnect);

function subscribe(sql: string, onChange: (state: Rows<never>) => void): () => void {
  const subscription = subscriptions.get(sql) ?? { state: {}, listeners: new Set() };
  const listener = (): void => onChange(subscription.state);
  subscriptions.set(sql, subscription);
  subscription.listeners.add(listener);
  if (subscription.state.rows ?? subscription.state.error) listener();
  else scheduleReconnect();
  return () => {
    subscription.listeners.delete(listener);
    if (subscription.listeners.size > 0) return;
    subscriptions.delete(sql);
    scheduleReconnect();
  };
}

/**
 * The rows of a query over system tables, kept current until `isFinal` accepts them. A change of `version` reads them
 * again.
 */
export function useWatch<Row>(sql: string | null, isFinal?: (rows: Row[]) => boolean, version = 0): Rows<Row> {
  const [latest, setLatest] = useState<{ sql?: string; state: Rows<Row> }>({ state: {} });
  useEffect(() => {
    if (sql === null) return;
    let isSubscribed = true;
    const stop = (): void => {
      if (isSubscribed) unsubscribe();
      isSubscribed = false;
    };
    const unsubscribe = subscribe(sql, (state) => {
      setLatest({ sql, state });
      if (state.rows && isFinal?.(state.rows)) queueMicrotask(stop);
    });
    return stop;
  }, [sql, version]);
  return latest.sql === sql ? latest.state : {};
}

/** A watched statement may take ten seconds. A search through a long history can need more. */
const TOO_SLOW = "GL5001";

/** Watches on a connection of its own, until `onRows` or `stopped` ends it. What is too slow runs as a statement. */
function watchBriefly<Row>(sql: string, stopped: AbortController, onRows: (state: Rows<Row>) => boolean): void {
  const givenUp = new AbortController();
  const report = (state: Rows<Row>): void => void (stopped.signal.aborted || (onRows(state) && stopped.abort()));
  const reportThrown = (thrown: unknown): void => {
    if (isSignedOut(toError(thrown))) connectionError.value = toError(thrown);
    report({ error: toError(thrown) });
  };
  const runStatement = (): void => {
    givenUp.abort();
    client
      .call("POST", "/v1/sql", { body: { sql }, signal: stopped.signal })
      .then(({ rows }) => report({ rows }), reportThrown);
  };
  const watch = client.watch([sql], {
    signal: AbortSignal.any([stopped.signal, givenUp.signal]),
    onResult: ({ rows, error }) => (error?.code === TOO_SLOW ? runStatement() : report({ rows: rows as Row[], error })),
    onConnection: (error) => error && report({ error }),
  });
  watch.catch(reportThrown);
}

/**
 * Reads once, or until `isFinal` accepts the rows. Unlike a statement, that is neither charged nor listed among the
 * queries. A change of `version` reads again.
 */
export function useSnapshot<Row>(sql: string | null, version = 0, isFinal?: (rows: Row[]) => boolean): Rows<Row> {
  const [latest, setLatest] = useState<{ key?: string; state: Rows<Row> }>({ state: {} });
  const key = `${version} ${sql}`;
  useEffect(() => {
    if (sql === null) return;
    const stopped = new AbortController();
    watchBriefly<Row>(sql, stopped, (state) => {
      setLatest({ key, state });
      return state.rows ? (isFinal?.(state.rows) ?? true) : !state.error?.retry;
    });
    return () => stopped.abort();
  }, [key]);
  return latest.key === key ? latest.state : {};
}

export function fetchRows<Row>(sql: string): Promise<Row[]> {
  return new Promise((resolve, reject) => {
    watchBriefly<Row>(sql, new AbortController(), ({ rows, error }) => {
      if (rows) resolve(rows);
      else reject(error);
      return true;
    });
  });
}
