// Runs named functions in turn, prints their results as a JSON object, and ends the process with its connections.
import { inspect } from "node:util";

const MILLISECONDS_MAX = 30_000;
const LATE = new Error("no answer");

export async function report(probes) {
  const results = {};
  for (const [name, probe] of Object.entries(probes)) {
    const late = new Promise((_, reject) => setTimeout(reject, MILLISECONDS_MAX, LATE));
    try {
      const result = await Promise.race([probe(), late]);
      results[name] = [result].flat().map((row) => inspect(row, { depth: null, breakLength: Infinity })).join("\n");
    } catch (error) {
      results[name] = `ERROR ${error.message}`;
      if (error === LATE) break; // The connection is still waiting.
    }
  }
  process.stdout.write(JSON.stringify(results), () => process.exit());
}
