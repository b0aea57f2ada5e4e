import { GreylagError, UNREACHABLE, reportUnreachable } from "./errors.js";

/** @import { Instance } from "./module.js" */

/** @typedef {{ name: string, type: string, kind: "number" | "time" | "text" }} Column */

/**
 * @typedef {object} Points What a chart draws.
 * @property {number[]} x Where each bucket starts; times are seconds since 1970.
 * @property {string[]} labels The text of each bucket, if `x` is a column of texts.
 * @property {{ name: string, values: ([min: number, max: number, sum: number] | null)[] }[]} series
 * @property {boolean} isReduced Whether a bucket stands for a range.
 * @property {number} rowsLeftOut Rows beyond the last bucket or the twelfth series.
 */

/**
 * @typedef {object} Transport
 * @property {(resume: string | null, signal: AbortSignal) => Promise<Response>} send
 * @property {() => void} changeNode
 * @property {() => Promise<Instance>} instantiate
 */

/** Errors that are about one node, not about the statement. */
export const NODE_FAILURES = new Set([UNREACHABLE, "GL2004", "GL5005", "GL5008"]);
/** The pause before each further attempt without a new row, in milliseconds. */
const PAUSES_MS = [0, 250, 500, 1000, 2000, 2000, 2000];
const CSV_ROWS = 20_000;
/** Reading lets the page draw after this long. */
const SLICE_MS = 12;

/** @param {number} ms */
export const sleep = (ms) => new Promise((resolve) => setTimeout(resolve, ms));

/** The rows of a statement. They stay in WebAssembly memory, and can be read while more arrive. */
export class Result {
  /** `stopped` by `stop()`, `truncated` by `bytesMax`.
   * @type {"running" | "complete" | "failed" | "stopped" | "truncated"} */
  state = "running";
  /** @type {Column[]} */
  columns = [];
  rowCount = 0;
  /** Memory that the rows take. */
  bytes = 0;
  /** The id in `system.queries`. It changes when the result is resumed.
   * @type {string | null} */
  query = null;
  /** The tables whose rows policies filter, separated by commas. */
  filteredTables = "";
  /** The masked columns that the result may depend on, separated by commas. */
  maskedColumns = "";
  /** How often the connection was lost and the result resumed. */
  resumes = 0;
  /** @type {GreylagError | null} */
  error = null;
  /** Resolves when `state` is no longer `running`. It never rejects.
   * @type {Promise<Result>} */
  ended;

  /** @type {Instance | null} */
  #instance = null;
  /** @type {string | null} */
  #resume = null;
  #abort = new AbortController();
  #onProgress;
  #bytesMax;

  /**
   * @param {Transport} transport
   * @param {(result: Result) => void} onProgress
   * @param {number} bytesMax
   */
  constructor(transport, onProgress, bytesMax) {
    this.#onProgress = onProgress;
    this.#bytesMax = bytesMax;
    this.ended = this.#run(transport);
  }

  /** Cancels the statement, and keeps the rows that have arrived. */
  stop() {
    this.#end("stopped");
  }

  /**
   * Values as PostgreSQL spells them, so that no digit is lost; `null` for NULL.
   * @param {number} [first]
   * @param {number} [count]
   * @param {{ firstColumn?: number, columnCount?: number, charsMax?: number }} [window] Longer texts end with `…`.
   * @returns {(string | null)[][]}
   */
  readCells(first = 0, count = this.rowCount, window = {}) {
    const { firstColumn = 0, columnCount = this.columns.length, charsMax = 2 ** 30 } = window;
    return this.#instance?.askJson({ cells: { first, count, firstColumn, columnCount, charsMax } }) ?? [];
  }

  /** @returns {Record<string, string | null>[]} */
  readObjects() {
    const names = this.columns.map((column) => column.name);
    return this.readCells().map((row) => Object.fromEntries(names.map((name, at) => [name, row[at] ?? null])));
  }

  /**
   * NULL is last in both directions. Rows that arrive later follow unsorted.
   * @param {number | null} column `null` restores the order of arrival.
   */
  sortRows(column, descending = false) {
    this.#instance?.askJson({ sort: { column, descending } });
  }

  /**
   * @param {{ x?: number, y: number[], by?: number, buckets: number }} plot Positions of columns; `by` splits series.
   * @returns {Points}
   */
  plotRows(plot) {
    return this.#instance?.askJson({ plot }) ?? { x: [], labels: [], series: [], isReduced: false, rowsLeftOut: 0 };
  }

  /**
   * CSV in the current order, in which a spreadsheet takes no text for a formula.
   * @param {{ signal?: AbortSignal, onProgress?: (rows: number) => void }} [options]
   */
  async writeCsv({ signal, onProgress } = {}) {
    // Without the byte order mark, Excel takes UTF-8 for a local code page.
    /** @type {BlobPart[]} */
    const parts = ["\uFEFF"];
    for (let first = 0; this.#instance && (first === 0 || first < this.rowCount); first += CSV_ROWS) {
      signal?.throwIfAborted();
      onProgress?.(first);
      parts.push(this.#instance.askBytes({ csv: { first, count: CSV_ROWS } }));
      await sleep(0);
    }
    return new Blob(parts, { type: "text/csv" });
  }

  /** @param {Transport} transport */
  async #run(transport) {
    for (let failures = 0; this.state === "running"; failures += 1) {
      const rowsBefore = this.rowCount;
      try {
        await this.#readResponse(transport);
      } catch (thrown) {
        const error = thrown instanceof GreylagError ? thrown : reportUnreachable(`the result broke off: ${thrown}`);
        if (this.rowCount > rowsBefore) failures = 0;
        const pause = PAUSES_MS[failures];
        const canResume = NODE_FAILURES.has(error.code) && (this.rowCount === 0 || this.#resume !== null);
        if (!canResume || pause === undefined) this.#end("failed", error);
        if (this.state !== "running") break;
        transport.changeNode();
        await sleep(pause ?? 0);
      }
    }
    return this;
  }

  /** @param {Transport} transport */
  async #readResponse(transport) {
    const [response, instance] = await Promise.all([
      transport.send(this.#resume, this.#abort.signal),
      this.#instance ?? transport.instantiate(),
    ]);
    this.#instance = instance;
    instance.askJson({ reconnect: {} });
    this.resumes += this.query === null ? 0 : 1;
    this.query = response.headers.get("greylag-query");
    this.filteredTables = decodeURIComponent(response.headers.get("greylag-filtered-tables") ?? "");
    this.maskedColumns = decodeURIComponent(response.headers.get("greylag-masked-columns") ?? "");
    const reader = /** @type {ReadableStream<Uint8Array>} */ (response.body).getReader();
    for (let drawn = performance.now(); this.state === "running";) {
      const { value } = await reader.read();
      if (!value) throw reportUnreachable("the connection was closed before the result's end");
      const progress = instance.readResponse(value);
      if (progress.hasColumns && this.rowCount === 0) this.columns = instance.askJson({ columns: {} });
      [this.rowCount, this.bytes, this.#resume] = [progress.rows, progress.bytes, progress.resume];
      if (progress.error) throw new GreylagError(progress.error);
      if (progress.isComplete) {
        // Aborting a response before its last byte would close a connection that can be used again.
        await reader.read().catch(() => {});
        this.#end("complete");
      } else if (this.bytes > this.#bytesMax) this.#end("truncated");
      else this.#onProgress(this);
      if (performance.now() - drawn > SLICE_MS) {
        await sleep(0);
        drawn = performance.now();
      }
    }
  }

  /**
   * @param {Result["state"]} state
   * @param {GreylagError | null} [error]
   */
  #end(state, error = null) {
    if (this.state !== "running") return;
    [this.state, this.error] = [state, error];
    this.#abort.abort();
    this.#onProgress(this);
  }
}
