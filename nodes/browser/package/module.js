import { GreylagError } from "./errors.js";

/**
 * @typedef {object} Exports The functions of `src/abi.rs`.
 * @property {WebAssembly.Memory} memory
 * @property {(length: number) => number} reserve_input
 * @property {(call: number) => number} run_call
 * @property {() => number} locate_reply
 */

const [RESPONSE, LOG, REQUEST] = [0, 1, 2];
const [encoder, decoder] = [new TextEncoder(), new TextDecoder()];

/**
 * @param {string | URL} address
 * @returns {Promise<WebAssembly.Module>}
 */
export async function compileModule(address) {
  if (address instanceof URL && address.protocol === "file:") {
    // Node's `fetch` reads no files.
    const files = /** @type {any} */ (globalThis).process.getBuiltinModule("node:fs/promises");
    return WebAssembly.compile(await files.readFile(address));
  }
  return WebAssembly.compileStreaming(fetch(address));
}

/** One instance of the module, with its own memory. */
export class Instance {
  #exports;

  /** @param {WebAssembly.Instance} instance */
  constructor(instance) {
    this.#exports = /** @type {Exports} */ (/** @type {unknown} */ (instance.exports));
  }

  /** @param {Uint8Array} piece */
  readResponse(piece) {
    return JSON.parse(decoder.decode(this.#runCall(RESPONSE, piece)));
  }

  /** @param {Uint8Array} piece */
  readLog(piece) {
    this.#runCall(LOG, piece);
  }

  /** @param {object} request A `Request` of `src/session.rs`. */
  askJson(request) {
    return JSON.parse(decoder.decode(this.askBytes(request)));
  }

  /** @param {object} request */
  askBytes(request) {
    return this.#runCall(REQUEST, encoder.encode(JSON.stringify(request)));
  }

  /**
   * @param {number} call
   * @param {Uint8Array} input
   */
  #runCall(call, input) {
    const { memory, reserve_input, run_call, locate_reply } = this.#exports;
    // Addresses above 2 GiB arrive negative, and every call may replace `memory.buffer`.
    const address = reserve_input(input.length) >>> 0;
    new Uint8Array(memory.buffer, address, input.length).set(input);
    const length = run_call(call);
    const reply = new Uint8Array(memory.buffer, locate_reply() >>> 0, Math.abs(length)).slice();
    if (length < 0) throw new GreylagError(JSON.parse(decoder.decode(reply)));
    return reply;
  }
}
