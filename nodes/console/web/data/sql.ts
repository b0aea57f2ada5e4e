// Puts users' texts and names into statements. Watched statements take no parameters.

export interface TableName {
  source: string;
  schema: string;
  name: string;
}

const RESERVED = new Set(
  `all and any array as asc between both case cast check column constraint create cross current_date current_time
  current_timestamp current_user default desc distinct do else end except false fetch for foreign from full grant group
  having in inner intersect interval into is join lateral leading left like limit natural not null offset on only or
  order outer primary references right select session_user some table then to top trailing true union unique user using
  values when where window with`.split(/\s+/),
);

export const quoteText = (text: string): string => `'${text.replaceAll("'", "''")}'`;
const addQuotes = (name: string): string => `"${name.replaceAll('"', '""')}"`;
export const quoteName = (name: string): string =>
  /^[a-z_][a-z0-9_]*$/.test(name) && !RESERVED.has(name) ? name : addQuotes(name);
export const quoteTable = ({ source, schema, name }: TableName): string =>
  [source, schema, name].map(quoteName).join(".");

/** A name as resources and `system.relations` spell it, where case does not fold. */
export const joinName = (...parts: string[]): string =>
  parts.map((part) => (/^\s|\s$|[.,*"]|^$/.test(part) ? addQuotes(part) : part)).join(".");
export const nameTable = (table: TableName): string => joinName(table.source, table.schema, table.name);

export function splitTable(text: string): TableName {
  const parts = [...text.matchAll(/"((?:[^"]|"")*)"|[^.]+/g)].map((part) => part[1]?.replaceAll('""', '"') ?? part[0]);
  return { source: parts[0] ?? "", schema: parts[1] ?? "", name: parts[2] ?? "" };
}

/** A condition that holds if each word of `search` occurs in one of these columns. */
export function matchWords(search: string, columns: string[]): string {
  const text = `lower(concat_ws(' ', ${columns.join(", ")}))`;
  const words = search.split(/\s+/).filter(Boolean).slice(0, 8);
  return words.map((word) => `strpos(${text}, lower(${quoteText(word)})) > 0`).join(" AND ") || "true";
}

export const matchTable = (table: TableName, column: string): string =>
  `source = ${quoteText(table.source)} AND schema = ${quoteText(table.schema)} AND ${column} = ${quoteText(table.name)}`;

export const matchRecent = (column: string, hours: number): string => `${column} > now() - interval '${hours} hours'`;
