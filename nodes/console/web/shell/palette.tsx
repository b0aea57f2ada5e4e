// Finds pages, actions, tables, nodes and queries from the keyboard.

import type { JSX } from "preact";
import { useEffect, useState } from "preact/hooks";
import { useDebounced } from "../data/hooks";
import { type TableName, matchWords, nameTable } from "../data/sql";
import { useSnapshot } from "../data/watch";
import { Dialog } from "../parts/dialog";
import { SECTIONS } from "./pages";
import { linkTo, linkToQuery, linkToTable } from "./route";
import { canManage, signOut } from "./session";
import { toggleTheme } from "./theme";

interface Choice {
  kind: string;
  title: string;
  /** A link, or an action. */
  target: string | (() => void);
}

function listCommands(): Choice[] {
  const pages = SECTIONS.flatMap((section) => {
    const tabs = section.pages.filter(({ under }) => under === undefined);
    return tabs.map(({ path, title }) => ({ kind: section.title, title, target: linkTo(`${section.path}/${path}`) }));
  });
  const managing = { "Add a source": linkTo("catalog/source"), "Write a policy": linkTo("governance/policy") };
  const actions = { ...(canManage() ? managing : {}), "Switch dark and light": toggleTheme, "Sign out": signOut };
  return [...pages, ...Object.entries(actions).map(([title, target]) => ({ kind: "Action", title, target }))];
}

function useFound(search: string): Choice[] {
  const select = (columns: string, table: string, searched: string[], order: string): string | null =>
    search
      ? `SELECT ${columns} FROM system.${table} WHERE ${matchWords(search, searched)} ORDER BY ${order} LIMIT 6`
      : null;
  const tables = useSnapshot<TableName>(
    select("source, schema, name", "tables", ["source || '.' || schema || '.' || name"], "length(name)"),
  );
  const nodes = useSnapshot<{ id: string; name: string }>(
    canManage() ? select("id, name", "nodes", ["id", "name"], "name") : null,
  );
  const queries = useSnapshot<{ query: string; sql: string }>(
    select("query, sql", "queries", ["query", "sql"], "started DESC"),
  );
  return [
    ...(tables.rows ?? []).map((table) => ({ kind: "Table", title: nameTable(table), target: linkToTable(table) })),
    ...(nodes.rows ?? []).map(({ id, name }) => ({
      kind: "Node",
      title: name,
      target: linkTo("operations/nodes", { id }),
    })),
    ...(queries.rows ?? []).map(({ query, sql }) => ({ kind: "Query", title: sql, target: linkToQuery(query) })),
  ];
}

export function Palette({ onClose }: { onClose: () => void }): JSX.Element {
  const [search, setSearch] = useState("");
  const [active, setActive] = useState(0);
  const words = search.toLowerCase().split(/\s+/);
  const commands = listCommands().filter(({ kind, title }) =>
    words.every((word) => `${kind} ${title}`.toLowerCase().includes(word)),
  );
  const choices = [...commands, ...useFound(useDebounced(search.trim()))];
  useEffect(() => document.getElementById(`choice-${active}`)?.scrollIntoView({ block: "nearest" }), [active]);
  const choose = (choice?: Choice): void => {
    if (!choice) return;
    onClose();
    if (typeof choice.target === "string") location.hash = choice.target;
    else choice.target();
  };
  const onKeyDown = (event: KeyboardEvent): void => {
    const step = { ArrowDown: 1, ArrowUp: -1, Enter: 0 }[event.key];
    if (step === undefined) return;
    event.preventDefault();
    if (step === 0) choose(choices[active]);
    else setActive((active + step + choices.length) % choices.length || 0);
  };
  return (
    <Dialog title="Search" onClose={onClose}>
      <input
        role="combobox"
        aria-label="Pages, tables, nodes and queries"
        aria-controls="choices"
        aria-expanded="true"
        aria-activedescendant={choices[active] && `choice-${active}`}
        placeholder="Pages, tables, nodes and queries"
        autofocus
        onKeyDown={onKeyDown}
        onInput={(event) => [setSearch(event.currentTarget.value), setActive(0)]}
      />
      <ul id="choices" class="choices" role="listbox" aria-label="Found" tabIndex={0}>
        {choices.map((choice, at) => (
          <li id={`choice-${at}`} role="option" aria-selected={at === active} onClick={() => choose(choice)}>
            <span class="clip">{choice.title}</span>
            <small>{choice.kind}</small>
          </li>
        ))}
      </ul>
    </Dialog>
  );
}
