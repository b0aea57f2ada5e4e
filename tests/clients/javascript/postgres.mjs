// Prints what postgres.js finds in the tables of applications/desk.sql. It asks for the types of parameters, and writes
// their values accordingly.
// Usage: node postgres.mjs URL
import postgres from "postgres";

import { report } from "./probes.mjs";

const sql = postgres(process.argv[2], { max: 1, connection: { search_path: "desk" }, onnotice: () => {} });
const CODE = "abcdef22-2222-4222-8222-222222222222";

async function pages() {
  const found = [];
  for await (const rows of sql`select id from tickets order by id`.cursor(2)) found.push(rows.map((row) => row.id));
  return found;
}

await report({
  literals: () => sql`select 1 as one, 3000000000 as large, 1.5 as exact, 1.5::float8 as double, sum(21) / 19 as ratio`,
  arithmetic: () => sql`select id + 1 as next, id * 2.5 as scaled, length(region), cost from tickets order by id`,
  aggregates: () => sql`select count(*), count(*)::int as small, sum(id), max(id), max(id) - 1 as less from tickets`,
  "parameters alone": () => sql`select ${"a"} as text, ${1} as number, ${true} as truth, ${null} as nothing`,
  "parameters in arithmetic": () => sql`select id + ${1} as next from tickets where id in ${sql([1, 3])} order by id`,
  "limit and offset": () => sql`select id from tickets order by id limit ${1} offset ${1}`,
  "optional parameter": () => sql`select id from tickets where (${null}::int is null or id = ${null}) order by id`,
  moments: () => sql`select opened, spent from tickets where opened + ${"1 day"}::interval > ${new Date("2025-05-02")}
    order by id`,
  uuid: () => sql`select code from tickets where code = ${CODE}`,
  "jsonb values": () => sql`select doc, doc -> 'n' as n, doc ->> ${"n"} as text from tickets order by id`,
  "jsonb parameter": () => sql`select id from tickets where doc @> ${sql.json({ n: 12 })}`,
  "jsonb parameter of no type": () => sql`select id from tickets where doc = ${{ n: 12 }}`,
  "array values": () => sql`select labels, scores, array[id, 7] as built from tickets order by id`,
  "array parameter": () => sql`select id from tickets where id = any(${[1, 3]}) order by id`,
  "array of uuids": () => sql`select id from tickets where code = any(${[CODE]})`,
  "array overlap": () => sql`select id from tickets where labels && ${["b", "c"]} order by id`,
  "array as rows": () => sql`select * from unnest(${["x", "y"]}::text[]) with ordinality as given (name, place)`,
  cursor: pages,
  // With a parameter it sends Flush, not Sync, and waits for the statement's description or its error.
  "unknown column": () => sql`select nothing from tickets where id = ${1}`.catch((error) => error.code),
  transaction: () => sql.begin("read only", (inner) => inner`select max(id) from tickets`),
});
