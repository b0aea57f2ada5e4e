import { GreylagError, reportUnreachable } from "./errors.js";
import { sleep } from "./result.js";

/**
 * @typedef {object} Watched A new result of one statement, or why it has none.
 * @property {number} statement Its position in the call.
 * @property {Record<string, any>[]} [rows]
 * @property {GreylagError} [error]
 */

/**
 * @typedef {object} WatchOptions
 * @property {AbortSignal} signal Ends the watch.
 * @property {(watched: Watched) => void} onResult
 * @property {(error: GreylagError | null) => void} [onConnection] Called when the node is lost, and when it is back.
 * @property {number} [everyMs]
 */

/** The server sends a line at least every 15 s. */
const SILENCE_MS_MAX = 40_000;
const PAUSE_MS = 1000;

/**
 * Connects again whenever the response ends, and rejects only for errors that would repeat.
 * @param {(body: object, signal: AbortSignal) => Promise<Response>} send
 * @param {string[]} statements
 * @param {WatchOptions} options
 */
export async function watchStatements(send, statements, { signal, onResult, onConnection, everyMs }) {
  /** @type {(string | null)[]} */
  const seen = statements.map(() => null);
  while (!signal.aborted) {
    const attempt = new AbortController();
    const abort = () => attempt.abort();
    let timer = setTimeout(abort, SILENCE_MS_MAX);
    try {
      const body = { statements, every_ms: everyMs, seen, independent: true };
      const response = await send(body, AbortSignal.any([signal, attempt.signal]));
      onConnection?.(null);
      for await (const line of readLines(response)) {
        clearTimeout(timer);
        timer = setTimeout(abort, SILENCE_MS_MAX);
        if (line === "") continue;
        const { statement, version, rows, error } = JSON.parse(line);
        seen[statement] = version ?? null;
        onResult(error ? { statement, error: new GreylagError(error) } : { statement, rows });
        // A statement's watch ends with its error, so one that may pass begins again.
        if (error?.retry) setTimeout(abort, PAUSE_MS);
      }
    } catch (thrown) {
      const error = thrown instanceof GreylagError ? thrown : reportUnreachable("the node does not answer");
      if (!error.retry) throw error;
      if (!signal.aborted && !attempt.signal.aborted) onConnection?.(error);
    } finally {
      clearTimeout(timer);
    }
    if (!signal.aborted) await sleep(PAUSE_MS);
  }
}

/** @param {Response} response */
async function* readLines(response) {
  const reader = /** @type {ReadableStream<BufferSource>} */ (response.body)
    .pipeThrough(new TextDecoderStream())
    .getReader();
  for (let rest = ""; ;) {
    const { value } = await reader.read();
    if (value === undefined) return;
    const lines = value.split("\n");
    lines[0] = rest + lines[0];
    rest = lines.pop() ?? "";
    yield* lines;
  }
}
