import type { GreylagError } from "@greylag/client";
import { type Signal, effect, signal } from "@preact/signals";
import { useEffect, useLayoutEffect, useRef, useState } from "preact/hooks";
import { toError } from "./client";

export interface Task<Value> {
  value?: Value;
  error?: GreylagError;
  isBusy: boolean;
  /** Stops the run before it. */
  run(work: (signal: AbortSignal) => Promise<Value>): void;
  reset(): void;
}

/** A call that the user starts, and can stop. Leaving the page stops it too. */
export function useTask<Value>(): Task<Value> {
  const [state, setState] = useState<Omit<Task<Value>, "run" | "reset">>({ isBusy: false });
  const running = useRef<AbortController | null>(null);
  useEffect(() => () => running.current?.abort(), []);
  const reset = (): void => {
    running.current?.abort();
    setState({ isBusy: false });
  };
  const run = (work: (signal: AbortSignal) => Promise<Value>): void => {
    running.current?.abort();
    running.current = new AbortController();
    const stopped = running.current.signal;
    setState({ isBusy: true });
    work(stopped).then(
      (value) => stopped.aborted || setState({ value, isBusy: false }),
      (thrown: unknown) => stopped.aborted || setState({ error: toError(thrown), isBusy: false }),
    );
  };
  return { ...state, run, reset };
}

export function useDebounced<Value>(value: Value, ms = 250): Value {
  const [settled, setSettled] = useState(value);
  useEffect(() => {
    const timer = setTimeout(() => setSettled(value), ms);
    return () => clearTimeout(timer);
  }, [value]);
  return settled;
}

/** The time, renewed every `ms` unless that is null. */
export function useNow(ms: number | null): number {
  const [, setNow] = useState(0);
  useEffect(() => {
    const timer = ms === null ? undefined : setInterval(() => setNow(Date.now()), ms);
    return () => clearInterval(timer);
  }, [ms]);
  return Date.now();
}

/** The element's size, without its scroll bars. */
export function useSize(element: { current: HTMLElement | null }): [width: number, height: number] {
  const [size, setSize] = useState<[number, number]>([0, 0]);
  useLayoutEffect(() => {
    const target = element.current;
    if (!target) return;
    const measure = (): void => setSize([target.clientWidth, target.clientHeight]);
    // The observer's first call would come too late for the first frame.
    measure();
    const observer = new ResizeObserver(measure);
    observer.observe(target);
    return () => observer.disconnect();
  }, []);
  return size;
}

/** A signal that survives a reload, and that other tabs share. */
export function persistSignal<Value>(key: string, initial: Value): Signal<Value> {
  const readStored = (): Value => {
    try {
      return JSON.parse(localStorage.getItem(key) ?? "");
    } catch {
      return initial;
    }
  };
  const stored = signal(readStored());
  addEventListener("storage", (event) => event.key === key && (stored.value = readStored()));
  effect(() => {
    const text = JSON.stringify(stored.value);
    try {
      localStorage.setItem(key, text);
    } catch {
      // The storage is full or forbidden: the value lasts as long as the tab.
    }
  });
  return stored;
}
