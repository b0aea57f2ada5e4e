// A person signs in with a browser and reads data. Prints what the browser has got, as JSON.
// Usage: node sign_in.mjs CHROMIUM NODE_URL NAME STATEMENT
import { chromium } from "playwright-core";

const [executablePath, node, name, statement] = process.argv.slice(2);
const args = ["--disable-background-networking", "--disable-component-update", "--disable-sync", "--no-first-run"];
const browser = await chromium.launch({ executablePath, args });
try {
  // The provider has a certificate that only this test knows.
  const context = await browser.newContext({ ignoreHTTPSErrors: true });
  const page = await context.newPage();
  const call = (path, options) =>
    page.evaluate(async ([path, options]) => {
      const answer = await fetch(path, options);
      return { status: answer.status, body: await answer.json() };
    }, [path, options]);

  await page.goto(`${node}/#/catalog`);
  await page.getByRole("link", { name: /^Continue with / }).click();
  await page.fill("input[name=login]", name);
  await page.fill("input[name=password]", "any");
  await page.click("button[type=submit]");
  await page.click("button[type=submit]"); // the consent
  await page.waitForURL(`${node}/#/catalog`);
  await page.getByRole("button", { name: `Account of ${name}` }).waitFor();
  const { body: who } = await call("/v1/session", {});
  const cookies = (await context.cookies(node)).map(({ name, httpOnly, sameSite }) => ({ name, httpOnly, sameSite }));
  const script = await page.evaluate(() => document.cookie);
  const rows = await call("/v1/sql", { method: "POST", body: statement });
  const stolen = (await context.cookies(node)).map(({ name, value }) => `${name}=${value}`).join("; ");
  const out = await call("/v1/session", { method: "DELETE" });
  const after = await call("/v1/session", {});
  console.log(JSON.stringify({ who, cookies, script, rows, stolen, out, after }));
} finally {
  await browser.close();
}
