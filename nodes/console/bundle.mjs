// Usage: node bundle.mjs CRATE SITE. Bundles CRATE/web with the packages in ./node_modules into the folder SITE.
import { readFileSync, readdirSync, writeFileSync } from "node:fs";
import { basename, join, resolve } from "node:path";
import { brotliCompressSync, constants, gzipSync } from "node:zlib";
import { build } from "esbuild";

const [crate, site] = /** @type {[string, string]} */ (process.argv.slice(2).map((path) => resolve(path)));
const library = join(crate, "../browser/package");
/** Smaller files are served as they are. */
const COMPRESSED_BYTES_MIN = 1024;

const { outputFiles, metafile } = await build({
  entryPoints: [join(crate, "web/main.tsx")],
  outdir: site,
  publicPath: "/console",
  entryNames: "[name]-[hash]",
  chunkNames: "[name]-[hash]",
  assetNames: "[name]-[hash]",
  loader: { ".wasm": "file", ".svg": "file" },
  alias: {
    "@greylag/client/greylag.wasm": join(library, "greylag.wasm"),
    "@greylag/client": join(library, "index.js"),
  },
  nodePaths: [resolve("node_modules")],
  tsconfigRaw: { compilerOptions: { jsx: "react-jsx", jsxImportSource: "preact" } },
  target: ["chrome123", "firefox124", "safari17.5"],
  format: "esm",
  legalComments: "none",
  bundle: true,
  splitting: true,
  minify: true,
  metafile: true,
  write: false,
});

/**
 * @param {string} name
 * @param {Uint8Array | string} content
 */
function writeFile(name, content) {
  if (content.length < COMPRESSED_BYTES_MIN) return writeFileSync(join(site, name), content);
  writeFileSync(join(site, `${name}.gz`), gzipSync(content, { level: 9 }));
  const params = { [constants.BROTLI_PARAM_QUALITY]: 10 };
  writeFileSync(join(site, `${name}.br`), brotliCompressSync(content, { params }));
}

/** The licence of every package of which code is in the bundle, and those of the module's crates. */
function collectLicenses() {
  const folders = Object.keys(metafile.inputs).map((path) => /^.*node_modules\/(@[^/]+\/)?[^/]+/.exec(path)?.[0]);
  const sections = [...new Set(folders)].sort().flatMap((folder) => {
    if (!folder) return [];
    const { name, version, license } = JSON.parse(readFileSync(join(folder, "package.json"), "utf8"));
    const file = readdirSync(folder).find((entry) => /^licen[cs]e/i.test(entry));
    if (!file) throw new Error(`${name} has no licence file`);
    return `== ${name} ${version} (${license})\n\n${readFileSync(join(folder, file), "utf8").trim()}\n`;
  });
  return [...sections, readFileSync(join(library, "licenses.txt"), "utf8")].join("\n");
}

const names = outputFiles.map((file) => basename(file.path));
for (const file of outputFiles) writeFile(basename(file.path), file.contents);
// The page names `main.js`; the file is `main-HASH.js`.
const page = readFileSync(join(crate, "web/index.html"), "utf8").replaceAll(
  /\/console\/(\w+)(\.\w+)/g,
  (_, stem, end) => {
    return `/console/${names.find((name) => name.startsWith(`${stem}-`) && name.endsWith(end))}`;
  },
);
writeFile("index.html", page);
writeFile("licenses.txt", collectLicenses());
