// Prints the licences of the crates that `cargo tree` lists on standard input. Equal texts are printed once.
import { execFileSync } from "node:child_process";
import { readFileSync, readdirSync } from "node:fs";
import { dirname, join } from "node:path";

/** @typedef {{ name: string, version: string, license: string, source: string | null, manifest_path: string }} Crate */

const used = new Set(
  readFileSync(0, "utf8")
    .split("\n")
    .map((line) => line.split(" ", 2).join(" ")),
);
const command = ["metadata", "--locked", "--format-version=1", "--filter-platform=wasm32-unknown-unknown"];
/** @type {Crate[]} */
const crates = JSON.parse(execFileSync("cargo", command, { encoding: "utf8", maxBuffer: 2 ** 28 })).packages;

/** @type {Map<string, string[]>} */
const texts = new Map();
for (const crate of crates.filter(({ name, version, source }) => source && used.has(`${name} v${version}`))) {
  const folder = dirname(crate.manifest_path);
  const files = readdirSync(folder).filter((name) => /^(licen[cs]e|copying|notice)/i.test(name));
  // Of two licences to choose from, the short one will do.
  const chosen =
    / OR |\//.test(crate.license) && !/ AND /.test(crate.license) && files.find((name) => /mit/i.test(name));
  const found = (chosen ? [chosen] : files).map((name) => readFileSync(join(folder, name), "utf8").trim());
  for (const text of found.length > 0 ? found : [crate.license]) {
    texts.set(text, [...(texts.get(text) ?? []), `${crate.name} ${crate.version} (${crate.license})`]);
  }
}
for (const [text, users] of texts) console.log(`== ${users.join("\n== ")}\n\n${text}\n`);
