// The tables that the reader may know of, by source.

import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { formatShort } from "../data/format";
import { useDebounced } from "../data/hooks";
import { type TableName, matchTable, matchWords, nameTable, quoteName, quoteTable } from "../data/sql";
import { useSnapshot } from "../data/watch";
import { Filter } from "../parts/form";
import { Icon } from "../parts/icon";
import { Empty, Loaded } from "../parts/notice";
import { linkTo, linkToTable } from "../shell/route";
import { canManage } from "../shell/session";

interface TreeProps {
  onInsert: (text: string) => void;
  onOpen: (sql: string) => void;
}

type Listed = TableName & { kind: string; rows: number | null };

const TABLES_MAX = 2000;
/** With more tables, sources start closed. */
const OPEN_TABLES_MAX = 60;

export const selectSample = (table: TableName): string => `SELECT * FROM ${quoteTable(table)} LIMIT 100`;

export function NoTables(): JSX.Element {
  return (
    <Empty title="No tables yet">
      {canManage() ? (
        <a href={linkTo("catalog/source")}>Add a source</a>
      ) : (
        "Ask an administrator for a policy that lets you see some."
      )}
    </Empty>
  );
}

export function Tree(props: TreeProps): JSX.Element {
  const [search, setSearch] = useState("");
  const words = matchWords(useDebounced(search), ["source", "schema", "name"]);
  const tables = useSnapshot<Listed>(
    `SELECT source, schema, name, kind, rows FROM system.tables WHERE ${words} ORDER BY kind = 'system', kind, 1, 2, 3 LIMIT ${TABLES_MAX}`,
  );
  const showGroups = (rows: Listed[]): JSX.Element[] => {
    const groups = Map.groupBy(rows, (table) => `${table.source}.${table.schema}`);
    const own = rows.filter(({ kind }) => kind !== "system").length;
    return [
      ...(own === 0 && !search ? [<NoTables />] : []),
      ...[...groups].map(([name, group]) => (
        <details key={name} open={search !== "" || (own <= OPEN_TABLES_MAX && group[0]?.kind !== "system")}>
          <summary>
            <strong class="clip">{name}</strong>
            <small>{group.length}</small>
          </summary>
          {group.map((table) => (
            <Branch key={table.name} table={table} {...props} />
          ))}
        </details>
      )),
      ...(rows.length === TABLES_MAX ? [<p class="muted more">There are more. Search for them.</p>] : []),
    ];
  };
  return (
    <aside class="tree" aria-label="Tables">
      <Filter label="Find a table" bind={[search, setSearch]} />
      <div>
        <Loaded from={tables} empty={search ? <Empty title="No such table" /> : <NoTables />}>
          {showGroups}
        </Loaded>
      </div>
    </aside>
  );
}

function Branch({ table, onInsert, onOpen }: TreeProps & { table: Listed }): JSX.Element {
  const [isOpen, setOpen] = useState(false);
  const sql = `SELECT name, coalesce(source_type, type) AS type, masked_by FROM system.columns WHERE ${matchTable(table, '"table"')} ORDER BY position`;
  const columns = useSnapshot<{ name: string; type: string; masked_by: string | null }>(isOpen ? sql : null);
  return (
    <details onToggle={(event) => setOpen(event.currentTarget.open)}>
      <summary>
        <span class="clip">{table.name}</span>
        <small>{table.rows === null ? "" : formatShort(table.rows)}</small>
      </summary>
      {isOpen && (
        <div class="columns">
          <p class="row">
            <button
              class="link"
              aria-label={`Select from ${nameTable(table)}`}
              onClick={() => onOpen(selectSample(table))}
            >
              Select
            </button>
            <a href={linkToTable(table)}>About</a>
          </p>
          <Loaded from={columns}>
            {(rows) =>
              rows.map(({ name, type, masked_by }) => (
                <button class="quiet" onClick={() => onInsert(quoteName(name))}>
                  <span class="clip">{name}</span>
                  {masked_by && <Icon name="mask" label={`masked by ${masked_by}`} />}
                  <small class="clip">{type}</small>
                </button>
              ))
            }
          </Loaded>
        </div>
      )}
    </details>
  );
}
