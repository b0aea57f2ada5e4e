// Chromium, and what every test checks of a page.
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { createRequire } from "node:module";
import { PATIENCE_MS } from "./mesh.mjs";

const load = createRequire(`${process.env.GREYLAG_TEST_PACKAGES}/`);

export const WIDE = { width: 1360, height: 820 };
export const NARROW = { width: 390, height: 800 };

/** Every page that needs no id. */
export const SCREENS = [
  ["workbench", "graphql", "operations", "operations/queries", "operations/nodes", "operations/events"],
  ["operations/pools"],
  ["catalog", "catalog/sources", "catalog/source", "catalog/pipelines", "catalog/lineage", "catalog/glossary"],
  ["governance", "governance/policies", "governance/policy", "governance/keys", "governance/usage"],
  ["audit", "audit/proof", "dashboards"],
].flat();

export function launchBrowser() {
  const executablePath = execFileSync("which", ["chromium"], { encoding: "utf8" }).trim();
  const quiet = ["--disable-background-networking", "--disable-component-update", "--disable-sync", "--no-first-run"];
  return load("playwright-core").chromium.launch({
    executablePath,
    args: [...quiet, "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1"],
  });
}

/** `page.faults` collects violations of the page's policy, uncaught errors, alerts and requests to other servers. */
export async function openPage(browser, url, options = {}) {
  const context = await browser.newContext({
    baseURL: url,
    viewport: WIDE,
    permissions: ["clipboard-read", "clipboard-write"],
    ...options,
  });
  const page = Object.assign(await context.newPage(), { faults: [] });
  page.setDefaultTimeout(PATIENCE_MS);
  page.on("pageerror", (error) => page.faults.push(error.stack));
  page.on("dialog", (dialog) => page.faults.push(`alert: ${dialog.message()}`));
  page.on(
    "request",
    (request) => request.url().replace("blob:", "").startsWith(url) || page.faults.push(request.url()),
  );
  await page.exposeFunction("reportFault", (fault) => page.faults.push(fault));
  await page.addInitScript(() => {
    addEventListener("securitypolicyviolation", (event) =>
      globalThis.reportFault(`${event.violatedDirective}: ${event.blockedURI} ${event.sample}`),
    );
  });
  return page;
}

export async function signIn(page, token) {
  await page.goto("/");
  await page.getByLabel("Token or API key").fill(token);
  await page.keyboard.press("Enter");
  await page.getByRole("navigation", { name: "Sections" }).waitFor();
}

/** Waits until nothing in the page is loading. */
export async function settle(page) {
  await page.evaluate(() => new Promise((resolve) => setTimeout(resolve, 50)));
  await page.waitForFunction(
    () =>
      !document.querySelector(".busy-line, .chart [role=img]:empty") &&
      [...document.querySelectorAll(".editor")].every((editor) => editor.shadowRoot),
  );
}

export async function visit(page, path) {
  await page.goto(`/#/${path}`);
  await settle(page);
}

export async function openSql(page, sql) {
  await visit(page, `workbench?${new URLSearchParams({ sql })}`);
  await page.getByRole("textbox", { name: "SQL" }).getByText(sql.split("\n").at(-1)).waitFor();
}

export async function runSql(page, sql, state = "done") {
  await openSql(page, sql);
  await page.getByRole("button", { name: "Run", exact: true }).click();
  await page.locator(".foot .badge", { hasText: state }).waitFor();
}

export async function checkAccessibility(page, name) {
  // The page's policy would refuse a script element; the debugger is not subject to it.
  await page.evaluate(load("axe-core").source);
  const { violations } = await page.evaluate(() => globalThis.axe.run({ preload: false }));
  const serious = violations.filter(({ impact }) => ["serious", "critical"].includes(impact));
  assert.deepEqual(
    serious.flatMap(({ id, nodes }) =>
      nodes.map((node) => `${name}: ${id}: ${node.html.slice(0, 200)} ${node.failureSummary}`),
    ),
    [],
  );
}
