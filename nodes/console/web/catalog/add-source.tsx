import { GreylagError } from "@greylag/client";
import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { applyResource, sealSecret } from "../data/client";
import { countThings } from "../data/format";
import { useTask } from "../data/hooks";
import { useNodeNames, useSources } from "../operations/health";
import { Card } from "../parts/card";
import { Field, Form, type ReadField, Select } from "../parts/form";
import { Badge, Busy, Failure, Message } from "../parts/notice";
import { linkTo } from "../shell/route";
import { RemoveSource } from "./sources";

const URL_HELP = "A URL, which is encrypted for the edges, or a reference: `file:/path`, `env:NAME`, `vault:..`.";
const PATH_HELP = "A path on the edge's machine, or an address such as `s3://bucket/folder`.";

/** The title of each connector, and its main option: name, label, example and help. */
const CONNECTORS = {
  postgres: ["PostgreSQL", "url", "Connection URL", "postgres://reader@db.example.com/orders", URL_HELP],
  mysql: ["MySQL or MariaDB", "url", "Connection URL", "mysql://reader@db.example.com/crm", URL_HELP],
  sqlite: ["SQLite", "path", "Path", "/srv/shop.sqlite", "The file on the edge's machine."],
  files: ["Files: Parquet, CSV, JSON, workbooks", "path", "Path", "/srv/lake", PATH_HELP],
  delta: ["Delta Lake", "path", "Path", "/srv/lake/orders", PATH_HELP],
  iceberg: ["Iceberg", "path", "Path", "/srv/lake/orders", PATH_HELP],
  rest: ["REST API", "endpoint", "Endpoint", "https://api.example.com/v1", "Each table needs an option `NAME.path`."],
  adbc: ["ADBC", "driver", "Driver", "duckdb", "Its name in the configuration of the edge's node."],
  flight_sql: ["Flight SQL", "endpoint", "Endpoint", "grpc+tls://mesh.example.com:50051", "Also another mesh."],
} as const;

const refuse = (message: string, hint: string): GreylagError => new GreylagError({ code: "GL6002", message, hint });

function parsePairs(text: string): Record<string, string> {
  const pairs = text
    .split("\n")
    .filter((line) => line.trim())
    .map((line) => {
      const [, name, value] = /^\s*([^=\s]+)\s*=\s*(.*?)\s*$/.exec(line) ?? [];
      if (name === undefined)
        throw refuse(`the line \`${line}\` has no value`, "write `name = value`, one on each line");
      return [name, value];
    });
  return Object.fromEntries(pairs);
}

/** Returns the values to seal, by option. A typed URL is sealed as a whole, with the password in it. */
function gatherSecrets(url: string, password: string): Record<string, string> {
  if (!/^(?!file:)\w+:\/\//.test(url)) return password ? { password } : {};
  if (!password) return { url };
  if (!/^\w+:\/\/[^:@/]+@/.test(url)) {
    throw refuse("the URL names no user, or has a password of its own", "write it like `postgres://USER@HOST/NAME`");
  }
  return { url: url.replace("@", `:${encodeURIComponent(password)}@`) };
}

export function AddSource(): JSX.Element {
  const [connector, setConnector] = useState("postgres");
  const [title, option, label, example, help] = CONNECTORS[connector as keyof typeof CONNECTORS];
  const [added, setAdded] = useState("");
  const task = useTask<string>();
  const add = async (read: ReadField): Promise<string> => {
    const options: Record<string, string> = {
      ...(read("main") ? { [option]: read("main") } : {}),
      ...parsePairs(read("options")),
    };
    const secrets = Object.entries(gatherSecrets(options.url ?? "", read("password")));
    for (const [name] of secrets) options[name] = "sealed";
    const source = {
      kind: "Source",
      name: read("name"),
      connector,
      options,
      labels: parsePairs(read("labels")),
      replicas: Number(read("replicas")),
    };
    // Only the source that this page has just added may be corrected here.
    if ((await applyResource(source, true)).changes[0]?.change !== "create" && source.name !== added) {
      throw refuse(`there is a source \`${source.name}\` already`, "choose another name, or remove that source first");
    }
    await applyResource(source);
    setAdded(source.name);
    for (const [name, value] of secrets) await sealSecret(source.name, name, value);
    return source.name;
  };
  return (
    <div class="split even">
      <Card title="Add a source">
        <div class="body">
          <Form onSubmit={(read) => task.run(() => add(read))}>
            <Select
              isLabelled
              label="Connector"
              bind={[connector, setConnector]}
              options={Object.entries(CONNECTORS).map(([name, [shown]]) => [name, shown])}
            />
            <Field
              label="Name"
              name="name"
              required
              placeholder="orders"
              help="The first part of `source.schema.table`."
            />
            <Field label={label} name="main" isCode placeholder={example} help={help} />
            {option === "url" && (
              <Field
                label="Password"
                name="password"
                type="password"
                autocomplete="new-password"
                help="It is encrypted for the edges. Leave it empty if the URL is a reference."
              />
            )}
            <Field
              label="Other options"
              name="options"
              isCode
              lines={2}
              help={`Options of ${title} sources, as \`name = value\` on a line each.`}
            />
            <Field
              label="Labels"
              name="labels"
              isCode
              lines={2}
              placeholder="site = a"
              help="Only nodes with these labels serve it. Any node, if there are none."
            />
            <Field
              label="Edges"
              name="replicas"
              type="number"
              initial="1"
              required
              help="With two or more, queries survive the loss of one."
            />
            <Failure error={task.error} />
            <div class="row">
              <button class="primary" disabled={task.isBusy}>
                Add and test
              </button>
              {task.isBusy && <Busy text="Adding" />}
            </div>
          </Form>
        </div>
      </Card>
      <Card title="Test">
        <div class="body stack" role="status">
          {task.value ? (
            <Outcome name={task.value} onRemoved={task.reset} />
          ) : (
            <p class="muted">An edge opens the source and reads its tables. What it finds appears here.</p>
          )}
        </div>
      </Card>
    </div>
  );
}

function Outcome({ name, onRemoved }: { name: string; onRemoved: () => void }): JSX.Element {
  const [source, nameNodes] = [useSources().rows?.find((row) => row.name === name), useNodeNames()];
  if (source?.status === "ready") {
    return (
      <>
        <p>
          <Badge word="ready" /> {name} has {countThings(source.tables ?? 0, "table")}, read at{" "}
          {nameNodes(source.edges).replaceAll(",", ", ")}.
        </p>
        <a href={linkTo("catalog/", { search: name })}>See its tables</a>
      </>
    );
  }
  return (
    <>
      {source?.error ? (
        <p class="failure">
          <Badge word={source.status} /> <Message text={source.error} />
        </p>
      ) : (
        <Busy
          text={source && !source.edges ? "Waiting for a node with these labels" : "Waiting for an edge to open it"}
        />
      )}
      <p>Correct the form and test again, or remove the source.</p>
      <p>
        <RemoveSource name={name} onRemoved={onRemoved} />
      </p>
    </>
  );
}
