import { GreylagError, reportUnreachable } from "./errors.js";
import { sleep } from "./result.js";

/** @import { Instance } from "./module.js" */

/**
 * @typedef {object} Chain What was found in the log of one node.
 * @property {string} folder The name under which it was given.
 * @property {number} records
 * @property {number} last The number of the last record.
 * @property {{ upto: number, by: string } | null} vouched Up to which record other nodes confirm it.
 * @property {number} crashes
 * @property {string | null} refused Why it could not be verified.
 */

/**
 * @typedef {object} Finding
 * @property {"changed" | "dropped" | "reordered" | "forged"} fault
 * @property {string} folder
 * @property {string} file
 * @property {number} line
 * @property {number} first The first record that it concerns.
 * @property {number} last
 * @property {string} what
 */

/**
 * @typedef {object} Proof
 * @property {Chain[]} chains
 * @property {Finding[]} findings At most 1,000 for each node.
 * @property {number[]} absent Nodes that others confirm, and whose log was not given.
 * @property {{ node: string, error: GreylagError }[]} unread Nodes whose log could not be copied.
 * @property {boolean} isClean Whether there are logs, and nothing is wrong in them.
 */

/** @typedef {{ signal?: AbortSignal, onProgress?: (node: string, bytes: number) => void }} ProofOptions */

/**
 * @param {Instance} instance
 * @param {(node: string) => Promise<Response>} fetchLog
 * @param {string[]} nodes
 * @param {ProofOptions} options
 * @returns {Promise<Proof>}
 */
export async function verifyLogs(instance, fetchLog, nodes, { signal, onProgress }) {
  const unread = [];
  /** The mesh's time, because the browser's clock may be wrong. @type {number | undefined} */
  let copiedUnixMs;
  let bytes = 0;
  for (const node of nodes) {
    const response = await fetchLog(node).catch((/** @type {unknown} */ error) => error);
    if (!(response instanceof Response)) {
      if (!(response instanceof GreylagError)) throw response;
      unread.push({ node, error: response });
      continue;
    }
    copiedUnixMs ??= Date.parse(response.headers.get("date") ?? "") || undefined;
    const file = /filename="(.*)"/.exec(response.headers.get("content-disposition") ?? "")?.[1] ?? "";
    instance.askJson({ beginLog: { node, file } });
    const reader = /** @type {ReadableStream<Uint8Array>} */ (response.body).getReader();
    for (;;) {
      const { value } = await reader.read().catch(() => {
        signal?.throwIfAborted();
        throw reportUnreachable(`the copy of the log of ${node} broke off`);
      });
      if (!value) break;
      instance.readLog(value);
      onProgress?.(node, (bytes += value.length));
    }
  }
  // Lets the page show that the copies are complete.
  await sleep(0);
  const report = instance.askJson({ verify: { copiedUnixMs } });
  const isWhole = report.chains.every((/** @type {Chain} */ chain) => chain.refused === null);
  return { ...report, unread, isClean: report.chains.length > 0 && report.findings.length === 0 && isWhole };
}
