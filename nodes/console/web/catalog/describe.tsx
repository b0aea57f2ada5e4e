import type { JSX } from "preact";
import { applyResource, deleteResource } from "../data/client";
import { splitList } from "../data/format";
import { Action } from "../parts/dialog";
import { Field, type ReadField } from "../parts/form";
import { canManage } from "../shell/session";

interface Described {
  comment: string | null;
  owner: string | null;
  terms?: string | null;
}

/** Edits the `Description` of a source, a table or a column. */
export function Describe({ name, now }: { name: string; now: Described }): JSX.Element | null {
  const act = async (read: ReadField): Promise<void> => {
    const [text, owner, terms] = [read("text") || undefined, read("owner") || undefined, splitList(read("terms"))];
    if (text ?? owner ?? terms[0]) await applyResource({ kind: "Description", name, text, owner, terms });
    else await deleteResource("description", name);
  };
  if (!canManage()) return null;
  return (
    <Action label="Describe" title={`Describe ${name}`} verb="Save" act={act}>
      <Field label="Description" name="text" lines={3} initial={now.comment} />
      <Field label="Owner" name="owner" initial={now.owner} help="The person or team to ask about it." />
      <Field
        label="Glossary terms"
        name="terms"
        initial={now.terms}
        help="Terms of the glossary, separated by commas."
      />
    </Action>
  );
}
