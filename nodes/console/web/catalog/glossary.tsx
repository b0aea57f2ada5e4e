import type { JSX } from "preact";
import { applyResource, deleteResource } from "../data/client";
import { useWatch } from "../data/watch";
import { Card } from "../parts/card";
import { Action } from "../parts/dialog";
import { Field, type ReadField } from "../parts/form";
import { Empty, Loaded } from "../parts/notice";
import { Table } from "../parts/table";
import { linkTo } from "../shell/route";
import { canManage } from "../shell/session";

interface Term {
  name: string;
  definition: string;
  owner: string | null;
}

const TERMS_SQL = "SELECT name, definition, owner FROM system.terms ORDER BY lower(name)";

async function saveTerm(read: ReadField): Promise<void> {
  await applyResource({
    kind: "Term",
    name: read("name"),
    definition: read("definition"),
    owner: read("owner") || undefined,
  });
}

function EditTerm({ term }: { term?: Term }): JSX.Element {
  return (
    <Action
      label={term ? "Edit" : "Add a term"}
      title={term ? `Edit ${term.name}` : "Add a term"}
      verb="Save"
      act={saveTerm}
    >
      <Field label="Term" name="name" initial={term?.name} readOnly={Boolean(term)} required />
      <Field label="Definition" name="definition" initial={term?.definition} lines={3} required />
      <Field label="Owner" name="owner" initial={term?.owner} />
    </Action>
  );
}

function DeleteTerm({ name }: { name: string }): JSX.Element {
  return (
    <Action
      label="Delete"
      title={`Delete ${name}?`}
      isDangerous
      act={async () => void (await deleteResource("term", name))}
    >
      <p>Its history keeps the definition.</p>
    </Action>
  );
}

export function Glossary(): JSX.Element {
  const none = (
    <Empty title="The glossary is empty">
      Define the words of your business once, and attach them to tables and columns.
    </Empty>
  );
  return (
    <Card title="Glossary" sql={TERMS_SQL} tools={[<span class="grow" />, canManage() && <EditTerm />]}>
      <Loaded from={useWatch<Term>(TERMS_SQL)} empty={none}>
        {(rows) => (
          <Table
            label="Terms"
            rows={rows}
            findKey={({ name }) => name}
            columns={[
              ["Term", ({ name }) => <a href={linkTo("catalog/", { search: name })}>{name}</a>],
              ["Definition", ({ definition }) => definition, "text"],
              ["Owner", ({ owner }) => owner],
              [
                "Actions",
                (term) => canManage() && [<EditTerm term={term} />, " ", <DeleteTerm name={term.name} />],
                "action",
              ],
            ]}
          />
        )}
      </Loaded>
    </Card>
  );
}
