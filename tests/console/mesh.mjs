// A private mesh of real processes on loopback: three nodes with gateways, and restricted edges.
import { execFileSync, spawn } from "node:child_process";
import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { mkdtempSync, openSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { createServer } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { Client } from "../../nodes/browser/package/index.js";

export const PATIENCE_MS = 90_000;
const BINARY = process.env.GREYLAG_TEST_BINARY;
// A busy machine must not look like a lost node.
const TIMING =
  "[timing]\nidle_timeout_ms = 4000\nelection_ms_min = 1500\nelection_ms_max = 2500\ncall_timeout_ms = 30000\n";

export async function waitFor(what, ask) {
  let last;
  for (const end = Date.now() + PATIENCE_MS; Date.now() < end; await sleep(100)) {
    try {
      last = await ask();
      if (last) return last;
    } catch (error) {
      last = error;
    }
  }
  throw new Error(`${what}: not within ${PATIENCE_MS} ms (${last})`);
}

/** All are held at once, so that they differ. */
async function findFreePorts(count) {
  const servers = Array.from({ length: count }, () => createServer().listen(0, "127.0.0.1"));
  await Promise.all(servers.map((server) => once(server, "listening")));
  const addresses = servers.map((server) => `127.0.0.1:${server.address().port}`);
  await Promise.all(servers.map((server) => once(server.close(), "close")));
  return addresses;
}

export class Mesh {
  folder = mkdtempSync(join(tmpdir(), "greylag-console-"));
  /** The HTTP gateway of each node, by name. */
  urls = {};
  #processes = new Map();
  #seeds = [];

  /** Pages of `origins` may call the nodes. */
  async start(origins = []) {
    process.once("exit", () => this.#processes.forEach((child) => child.kill("SIGKILL")));
    const ports = await findFreePorts(9);
    const token = `gl1.-.rack.${randomBytes(16).toString("hex")}`;
    this.#seeds = ports.slice(0, 3);
    for (const at of [0, 1, 2]) {
      const name = `rack-${at + 1}`;
      this.urls[name] = `http://${ports[3 + at]}`;
      const gateways = `flight = "${ports[6 + at]}"\n[http]\nlisten = "${ports[3 + at]}"\norigins = ${JSON.stringify(origins)}\n`;
      this.#configure(
        name,
        this.#seeds[at],
        "rack",
        `expect = 3\nsources.allow_writes = true\njoin_token = "${token}"\n${gateways}[history]\nsample_ms = 1000\n`,
      );
    }
    this.token = await waitFor("the admin token", () =>
      readFileSync(join(this.folder, "rack-1/admin.token"), "utf8").trim(),
    );
    this.admin = this.connect(this.token);
    await this.waitUntilWell();
    return this;
  }

  async addEdges(site, ...names) {
    const ports = await findFreePorts(names.length);
    for (const name of names) {
      const token = this.run("token", "create", "--role", "edge").split(/\s/)[0];
      this.#configure(name, ports.pop(), site, `join_token = "${token}"\noutbound_only = true\n`);
    }
    await this.waitUntilWell();
  }

  #configure(name, listen, site, settings) {
    const own = `name = "${name}"\ndata_dir = "${name}"\nlisten = "${listen}"\nseeds = ${JSON.stringify(this.#seeds)}\n`;
    writeFileSync(join(this.folder, `${name}.toml`), `${own}${settings}${TIMING}[labels]\nsite = "${site}"\n`);
    this.startNode(name);
  }

  startNode(name) {
    const log = openSync(join(this.folder, `${name}.log`), "a");
    const options = { cwd: this.folder, env: {}, stdio: ["ignore", log, log] };
    this.#processes.set(name, spawn(BINARY, ["node", "--config", `${name}.toml`], options));
  }

  async killNode(name) {
    const child = this.#processes.get(name);
    this.#processes.delete(name);
    if (child.kill("SIGKILL")) await once(child, "exit");
  }

  /** Until every gateway sees all running nodes up and all sources ready. */
  async waitUntilWell() {
    const sql = `SELECT (SELECT count(*) FROM system.nodes WHERE status = 'up' AND health NOT IN ('unreachable', 'one-way')) AS up,
      (SELECT count(*) FROM system.sources WHERE status <> 'ready') AS ailing`;
    for (const name of Object.keys(this.urls).filter((node) => this.#processes.has(node))) {
      await waitFor(`a healthy mesh at ${name}`, async () => {
        const [{ up, ailing }] = await this.select(sql, this.connect(this.token, name));
        return Number(up) === this.#processes.size && ailing === "0";
      });
    }
  }

  connect(token, ...names) {
    return new Client({ token, urls: (names.length > 0 ? names : ["rack-1"]).map((name) => this.urls[name]) });
  }

  async select(sql, client = this.admin) {
    return (await client.query(sql)).readObjects();
  }

  apply(...documents) {
    return this.admin.call("PUT", "/v1/resources", {
      body: documents.map((document) => JSON.stringify(document)).join("\n---\n"),
    });
  }

  async issueToken(principal) {
    return (await this.admin.call("POST", "/v1/tokens", { body: { principal, ttl_secs: 86_400 } })).token;
  }

  /** Runs a `greylag` command as the operator of `rack-1`. */
  run(...words) {
    return execFileSync(BINARY, words, {
      cwd: this.folder,
      env: { GREYLAG_CONFIG: "rack-1.toml" },
      encoding: "utf8",
      stdio: "pipe",
    });
  }

  async stop() {
    await Promise.all([...this.#processes.keys()].map((name) => this.killNode(name)));
    rmSync(this.folder, { recursive: true });
  }
}
