// The packed client library in Node, and the tables behind the console as SQL sees them.
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { once } from "node:events";
import { cpSync, existsSync, readFileSync, readdirSync, writeFileSync } from "node:fs";
import { createServer } from "node:http";
import { join } from "node:path";
import { after, before, test } from "node:test";
import { launchBrowser, openPage, signIn } from "./browser.mjs";
import { Mesh, waitFor } from "./mesh.mjs";
import { ANALYST, closeGate, declareRest, declareShop, findGatedQuery, prepareShop } from "./scene.mjs";

const mesh = new Mesh();
let analyst;

/** Another site, which serves the library. */
const site = createServer(({ url }, response) => {
  const type = { js: "text/javascript", wasm: "application/wasm" }[/^\/\w+\.(\w+)$/.exec(url)?.[1]];
  response.setHeader("content-type", type ?? "text/html");
  response.end(type ? readFileSync(new URL(`../../nodes/browser/package${url}`, import.meta.url)) : "");
});
const locateSite = () => `http://127.0.0.1:${site.address().port}`;

const readManual = (name) => readFileSync(new URL(`../../docs/${name}`, import.meta.url), "utf8");
const listExamples = (name, language) =>
  [...readManual(name).matchAll(new RegExp(`^\`\`\`${language}\n(.*?)^\`\`\``, "gms"))].map((found) => found[1]);
const selectColumn = async (sql, client = mesh.admin) => (await client.query(sql)).readCells().map(([value]) => value);

before(async () => {
  await once(site.listen(0, "127.0.0.1"), "listening");
  await prepareShop(await mesh.start([locateSite()]));
  await declareShop(mesh);
  await declareRest(mesh);
  analyst = mesh.connect(await mesh.issueToken(ANALYST), "rack-2");
});
after(() => site.close() && mesh.stop());

test("the manual's program runs with the packed library", () => {
  const run = (program, ...words) =>
    execFileSync(program, words, {
      cwd: mesh.folder,
      encoding: "utf8",
      env: { ...process.env, GREYLAG_TOKEN: mesh.token },
    });
  const archive = run(new URL("../../nodes/browser/pack", import.meta.url).pathname, ".").trim();
  run("npm", "install", "--silent", "--no-audit", "--no-fund", "--prefix", ".", `./${archive}`);
  assert.match(
    readFileSync(join(mesh.folder, "node_modules/@greylag/client/types/index.d.ts"), "utf8"),
    /class Client/,
  );
  assert.ok(existsSync(join(mesh.folder, "node_modules/@greylag/client/licenses.txt")));
  const [program] = listExamples("console.md", "js");
  writeFileSync(
    join(mesh.folder, "example.mjs"),
    program.replaceAll(/https:\/\/(rack-\d).example:8000/g, (_, name) => mesh.urls[name]),
  );
  assert.match(run("node", "example.mjs"), /^2000 .*total.*true\n$/s);
});

test("the manual's resources and statements work", async () => {
  for (const name of ["console.md", "catalog.md", "history.md"]) {
    for (const body of listExamples(name, "yaml")) await mesh.admin.call("PUT", "/v1/resources", { body });
    for (const sql of listExamples(name, "sql").flatMap((block) => block.split(";\n").filter(Boolean)))
      await mesh.admin.query(sql);
  }
  const described = "SELECT concat_ws('|', comment, owner, terms) FROM system.tables WHERE name = 'customers'";
  assert.deepEqual(await selectColumn(described), ["One row for each account.|shop team|customer"]);
  await mesh.admin.query("COMMENT ON COLUMN shop.orders.total IS NULL");
  assert.deepEqual(
    await selectColumn("SELECT comment FROM system.columns WHERE \"table\" = 'orders' AND name = 'total'"),
    ["With tax, in euros"],
  );
  await assert.rejects(analyst.query("COMMENT ON TABLE shop.orders IS 'mine'"), { code: "GL2003" });
  await assert.rejects(mesh.admin.query("COMMENT ON TABLE shop.nowhere IS 'lost'"), { code: "GL1002" });
});

test("values keep every digit, and errors their code", async () => {
  const sql =
    "SELECT 9007199254740993, 12345678901234567890.123456789::numeric(38, 9), NULL, date '2026-02-28', $1::text, true";
  const result = await mesh.admin.query(sql, { parameters: ["it's"] });
  assert.deepEqual(result.readCells(), [
    ["9007199254740993", "12345678901234567890.123456789", null, "2026-02-28", "it's", "true"],
  ]);
  assert.equal((await mesh.admin.query("SELECT * FROM shop.returns")).columns.length, 3);
  await assert.rejects(mesh.admin.query("SELECT 1 / (300000 - id) FROM shop.gated"), {
    name: "GreylagError",
    code: /^GL(1008|3003)$/,
  });
  const truncated = await mesh.admin.startQuery("SELECT * FROM shop.readings", { bytesMax: 1000 }).ended;
  assert.ok(truncated.state === "truncated" && truncated.rowCount < 1_000_000);
});

test("relations join all kinds, and name only what the reader may know of", async () => {
  await analyst.query("SELECT count(*) FROM shop.orders");
  const sql = "SELECT concat_ws(' ', from_name, relation, to_name) FROM system.relations";
  const [all, own] = [await selectColumn(sql), await selectColumn(sql, analyst)];
  const shared = [
    "shop contains shop.public.orders",
    "shop.public.customers referenced by shop.public.orders",
    "revenue describes shop.public.orders",
    "shop.public.orders read by analyst",
  ];
  const secret = [
    "shop.public.orders referenced by shop.public.returns",
    "shop.public.returns shown in sales",
    "shop.public.readings read by admin",
  ];
  assert.deepEqual(
    [...shared, ...secret].filter((relation) => !all.includes(relation)),
    [],
  );
  assert.ok(all.some((relation) => /^plans.main.targets feeds .*daily_revenue$/.test(relation)));
  assert.deepEqual(
    shared.filter((relation) => !own.includes(relation)),
    [],
  );
  assert.deepEqual(
    own.filter((relation) => /returns|readings|admin/.test(relation)),
    [],
  );
  assert.deepEqual(
    await selectColumn(
      "SELECT panel FROM system.dashboards WHERE name = 'sales' AND chart = 'number' ORDER BY position",
      analyst,
    ),
    ["Orders", "Revenue"],
  );
});

test("a history table is governed as the table that it continues", async () => {
  assert.deepEqual(await selectColumn("SELECT DISTINCT principal FROM system.query_history", analyst), ["analyst"]);
  for (const table of ["audit_history", "event_history", "load_history", "access"]) {
    await assert.rejects(analyst.query(`SELECT * FROM system.${table}`), { code: "GL2003" }, table);
  }
  const text =
    '@tables("*.system.audit")\npermit (principal in Role::"analyst", action == Action::"select", resource is Row) when { resource has organisation && resource.organisation == "sales" };';
  await mesh.apply({ kind: "Policy", name: "analysts-audit-sales", text });
  const principals = await waitFor("the policy", () =>
    selectColumn("SELECT DISTINCT principal FROM system.audit_history", analyst),
  );
  assert.deepEqual(principals, ["analyst"]);
  await assert.rejects(analyst.call("GET", "/v1/audit?node=rack-1"), { code: "GL2003" });
  await assert.rejects(analyst.call("POST", "/v1/policies/try", { body: {} }), { code: "GL2003" });
});

test("a listed site calls with its own token, never with the viewer's cookie, and other sites not at all", async (t) => {
  const browser = await launchBrowser();
  t.after(() => browser.close());
  const page = await openPage(browser, mesh.urls["rack-1"]);
  await signIn(page, mesh.token);
  const ask = (url, options) =>
    page.evaluate(
      ([to, init]) =>
        fetch(to, init).then(
          ({ status }) => status,
          () => "blocked",
        ),
      [`${url}/v1/session`, options],
    );
  const headers = { authorization: `Bearer ${mesh.token}` };
  await page.goto(locateSite());
  assert.deepEqual(
    [await ask(mesh.urls["rack-1"], { headers }), await ask(mesh.urls["rack-1"], { credentials: "include" })],
    [200, "blocked"],
  );
  const cookie = (await page.context().cookies()).map(({ name, value }) => `${name}=${value}`).join("; ");
  const send = async (more) =>
    (await fetch(`${mesh.urls["rack-1"]}/v1/session`, { headers: { cookie, ...more } })).status;
  assert.deepEqual([await send({}), await send({ origin: locateSite() })], [200, 401]);
  assert.equal(await send({ origin: "http://127.0.0.1:1", "sec-fetch-site": "same-site", ...headers }), 403);
});

test("a browser's result goes on at another node when its own is killed, and history has both queries", async (t) => {
  const [openGate, browser] = [await closeGate(), await launchBrowser()];
  t.after(() => Promise.all([openGate(), browser.close()]));
  const page = await openPage(browser, locateSite());
  await page.goto("/");
  const options = { token: mesh.token, urls: [mesh.urls["rack-3"], mesh.urls["rack-2"]] };
  await page.evaluate(`import("/index.js").then(({ Client }) => {
    globalThis.result = new Client(${JSON.stringify(options)}).startQuery("SELECT id, gate, filling FROM shop.gated");
  })`);
  await Promise.all([findGatedQuery(mesh), page.waitForFunction("result.rowCount > 0")]);
  const lost = await page.evaluate("result.query");
  const isOnDisk = (name) =>
    name.startsWith("queries-") &&
    execFileSync("zstd", ["-dc", join(mesh.folder, "rack-3/history", name)]).includes("shop.gated");
  await waitFor("a record of the running query", () => readdirSync(join(mesh.folder, "rack-3/history")).some(isOnDisk));
  await mesh.killNode("rack-3");
  await openGate();
  const result = await page.evaluate(
    "result.ended.then(() => ({ ...result, ended: 0, isInOrder: result.readCells().every(([id], row) => id === String(row + 1)) }))",
  );
  assert.deepEqual(
    [result.state, result.error, result.rowCount, result.resumes > 0, result.isInOrder],
    ["complete", null, 300_000, true, true],
  );

  // The files of this format must stay readable.
  cpSync(new URL("../compat/history", import.meta.url), join(mesh.folder, "rack-3/history"), { recursive: true });
  writeFileSync(
    join(mesh.folder, "rack-3.toml"),
    readFileSync(join(mesh.folder, "rack-3.toml"), "utf8").replace("[history]", "[history]\nkeep_days = 36500"),
  );
  mesh.startNode("rack-3");
  await mesh.waitUntilWell();
  const sql = `SELECT state FROM system.query_history WHERE query IN ('${lost}', '${result.query}') ORDER BY started`;
  assert.deepEqual(await selectColumn(sql), ["failed", "done"]);
});

test("history files of format 1 are read whole", async () => {
  const recorded = JSON.parse(readFileSync(new URL("../compat/history/answers.json", import.meta.url), "utf8"));
  for (const [sql, rows] of Object.entries(recorded))
    assert.deepEqual((await mesh.admin.query(sql)).readCells(), rows, sql);
});

test("a watch reports each change, and a refused statement does not end the others", async () => {
  const [abort, seen] = [new AbortController(), [[], []]];
  const onResult = ({ statement, rows, error }) => seen[statement].push(error?.code ?? rows.length);
  const watching = analyst.watch(["SELECT name FROM system.terms WHERE name = 'churn'", "SELECT * FROM system.keys"], {
    signal: abort.signal,
    everyMs: 200,
    onResult,
  });
  await waitFor("the first results", () => seen.flat().length === 2);
  await mesh.apply({ kind: "Term", name: "churn", definition: "Customers who have left." });
  await waitFor("the change", () => seen[0].at(-1) === 1);
  abort.abort();
  await watching;
  assert.deepEqual([seen[0][0], seen[1][0]], [0, "GL2003"]);
});
