import type { JSX } from "preact";
import { deleteResource, sealSecret } from "../data/client";
import { splitList } from "../data/format";
import { SOURCES_SQL, useNodeNames, useSources } from "../operations/health";
import { Card } from "../parts/card";
import { Action } from "../parts/dialog";
import { Field } from "../parts/form";
import { Badge, Empty, Loaded, Message } from "../parts/notice";
import { Table } from "../parts/table";
import { linkTo } from "../shell/route";
import { canManage } from "../shell/session";
import { Describe } from "./describe";

export function RemoveSource({ name, onRemoved }: { name: string; onRemoved?: () => void }): JSX.Element {
  return (
    <Action
      label="Remove"
      title={`Remove the source ${name}?`}
      isDangerous
      act={() => deleteResource("source", name).then(() => onRemoved?.())}
    >
      <p>Statements on its tables fail from now on. Its data stays where it is.</p>
    </Action>
  );
}

function SealSecret({ source, option }: { source: string; option: string }): JSX.Element {
  return (
    <Action
      label={`Set ${option}`}
      title={`Set the ${option} of ${source}`}
      verb="Seal"
      act={async (read) => {
        await sealSecret(source, option, read("password"));
      }}
    >
      <Field
        label="Value"
        name="password"
        type="password"
        autocomplete="new-password"
        required
        help="It is encrypted for the edges of this source, and cannot be shown again."
      />
    </Action>
  );
}

export function Sources(): JSX.Element {
  const nameNodes = useNodeNames();
  const add = canManage() && (
    <a class="button primary" href={linkTo("catalog/source")}>
      Add a source
    </a>
  );
  return (
    <Card title="Sources" sql={SOURCES_SQL} tools={[<span class="grow" />, add]}>
      <Loaded
        from={useSources()}
        empty={
          <Empty title="No source yet">Add a database, a folder of files or a lake. Its data stays where it is.</Empty>
        }
      >
        {(rows) => (
          <Table
            label="Sources"
            rows={rows}
            findKey={({ name }) => name}
            columns={[
              ["Name", ({ name }) => <a href={linkTo("catalog/", { search: name })}>{name}</a>],
              ["Connector", ({ kind }) => kind],
              ["Status", ({ status }) => <Badge word={status} />],
              ["Edges", ({ edges }) => nameNodes(edges).replaceAll(",", ", ")],
              ["Tables", ({ tables }) => tables, "number"],
              ["Owner", ({ owner }) => owner],
              ["Note", ({ error, comment }) => (error ? <Message text={error} /> : comment), "text"],
              [
                "Actions",
                (row) =>
                  canManage() && [
                    splitList(row.sealed_options).map((option) => [
                      <SealSecret source={row.name} option={option} />,
                      " ",
                    ]),
                    <Describe name={row.name} now={row} />,
                    " ",
                    <RemoveSource name={row.name} />,
                  ],
                "action",
              ],
            ]}
          />
        )}
      </Loaded>
    </Card>
  );
}
