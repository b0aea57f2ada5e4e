// Completes the names that the reader may know of. Columns are fetched only for the tables that a statement names.

import type { Completion, CompletionContext, CompletionResult } from "@codemirror/autocomplete";
import { type TableName, matchTable, nameTable, quoteName, quoteTable } from "../data/sql";
import { fetchRows } from "../data/watch";

const [FRESH_MS, TABLES_MAX, NAMED_TABLES_MAX] = [60_000, 20_000, 8];
const NAME = String.raw`(?:"(?:[^"]|"")+"|[\p{L}_][\p{L}\p{N}_$]*)`;
const PATH = String.raw`${NAME}(?:\.${NAME})*`;
const cache = new Map<string, { until: number; rows: Promise<unknown[]> }>();

function fetchCached<Row>(sql: string): Promise<Row[]> {
  if ((cache.get(sql)?.until ?? 0) < Date.now())
    cache.set(sql, { until: Date.now() + FRESH_MS, rows: fetchRows(sql).catch(() => []) });
  return cache.get(sql)?.rows as Promise<Row[]>;
}

const splitPath = (path: string): string[] =>
  (path.match(new RegExp(NAME, "gu")) ?? []).map((part) =>
    part.startsWith('"') ? part.slice(1, -1).replaceAll('""', '"') : part.toLowerCase(),
  );

/** `table`, `source.table`, `schema.table` or all three. */
function isNamed({ source, schema, name }: TableName, path: string[]): boolean {
  const isWithin =
    path.length === 3
      ? path[0] === source && path[1] === schema
      : path.length === 1 || [source, schema].includes(path[0] ?? "");
  return path.at(-1) === name && isWithin;
}

async function listColumns(table: TableName): Promise<Completion[]> {
  const sql = `SELECT name, type, masked FROM system.columns WHERE ${matchTable(table, '"table"')} ORDER BY position`;
  const columns = await fetchCached<{ name: string; type: string; masked: boolean }>(sql);
  return columns.map(({ name, type, masked }) => ({
    label: name,
    apply: quoteName(name),
    detail: masked ? `${type}, masked` : type,
    type: "property",
    boost: 2,
  }));
}

export async function completeName(context: CompletionContext): Promise<CompletionResult | null> {
  const before = context.state.sliceDoc(Math.max(0, context.pos - 400), context.pos);
  const [typed = "", qualifier = "", word = ""] =
    new RegExp(String.raw`((?:${NAME}\.)*)([\p{L}\p{N}_$]*)$`, "u").exec(before) ?? [];
  if ((typed === "" && !context.explicit) || /^\d/.test(word)) return null;
  const tables = await fetchCached<TableName>(`SELECT source, schema, name FROM system.tables LIMIT ${TABLES_MAX}`);
  const uses = context.state.doc
    .toString()
    .matchAll(new RegExp(String.raw`(?:\bfrom|\bjoin|,)\s*(${PATH})(?=(?:\s+(?:as\s+)?(${NAME}))?)`, "giu"));
  const named = [...uses].flatMap(([, path = "", alias = ""]) => {
    const table = tables.find((known) => isNamed(known, splitPath(path)));
    return table ? [{ table, names: [table.name, ...splitPath(alias)] }] : [];
  });
  const path = splitPath(qualifier);
  const owners = named
    .filter(({ names }) => path.length === 0 || names.includes(path.at(-1) ?? ""))
    .slice(0, NAMED_TABLES_MAX);
  const options = (await Promise.all(owners.map(({ table }) => listColumns(table)))).flat();
  for (const table of tables) {
    const [label, detail] = [table.name, nameTable(table)];
    if (path.length === 0) options.push({ label, detail, apply: quoteTable(table), type: "class", boost: 1 });
    else if (isNamed(table, [...path, label])) {
      const apply =
        path.length === 1 && path[0] !== table.schema
          ? `${quoteName(table.schema)}.${quoteName(label)}`
          : quoteName(label);
      options.push({ label, detail, apply, type: "class" });
    }
  }
  if (path.length === 0) {
    for (const label of new Set(tables.map(({ source }) => source)))
      options.push({ label, apply: quoteName(label), detail: "source", type: "namespace" });
  }
  return { from: context.pos - word.length, options, validFor: /^[\p{L}\p{N}_$]*$/u };
}
