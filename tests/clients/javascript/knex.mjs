// Prints what knex finds in the tables of applications/desk.sql.
// Usage: node knex.mjs URL
import knex from "knex";

import { report } from "./probes.mjs";

// With one connection, a statement is answered only if the one before it has ended.
const db = knex({ client: "pg", connection: process.argv[2], searchPath: ["desk"], pool: { min: 0, max: 1 } });
const tickets = (...columns) => db("tickets").select("id", ...columns).orderBy("id");
// It takes little memory and no disk, so only the cancellation ends it.
const ENDLESS = "select max(a.n + b.n) from generate_series(1, 1000000) a (n), generate_series(1, 1000000) b (n)";

async function cancel() {
  const outcome = await db.raw(ENDLESS).timeout(1000, { cancel: true }).catch((error) => error);
  if (!outcome.message?.startsWith("Defined query timeout")) throw new Error(outcome.message ?? "no timeout");
  return [outcome.name, await db("tickets").count()];
}

await report({
  limit: () => tickets().limit(2),
  first: () => db("tickets").where({ id: 2 }).first("id", "code", "doc", "labels", "opened"),
  offset: () => tickets().offset(1),
  "limit and offset": () => tickets().limit(1).offset(2),
  conditions: () => tickets().whereIn("id", [1, 2]).whereBetween("cost", [2, 3.5]).where("opened", "<", new Date(2e12)),
  uuid: () => tickets().where({ code: "ABCDEF22-2222-4222-8222-222222222222" }),
  join: () => db("tickets as t").join("replies as r", "r.ticket_id", "t.id").whereILike("body", "re%").select("t.id"),
  groups: () => db("replies").select("ticket_id").sum("minutes").groupBy("ticket_id").havingRaw("count(*) > ?", [1]),
  "JSON superset": () => tickets().whereJsonSupersetOf("doc", { n: 12 }),
  "JSON path": () => tickets().whereJsonPath("doc", "$.by.name", "=", "Ada"),
  "JSON extract": () => tickets().jsonExtract("doc", "$.n", "n"),
  columnInfo: () => db("replies").columnInfo(),
  hasTable: () => db.schema.hasTable("tickets"),
  transaction: () => db.transaction((inner) => inner("tickets").max("id"), { isolationLevel: "repeatable read" }),
  "timeout with cancel": cancel,
});
