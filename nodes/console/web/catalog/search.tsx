import type { JSX } from "preact";
import { formatShort, splitList } from "../data/format";
import { useDebounced } from "../data/hooks";
import { type TableName, matchWords, nameTable } from "../data/sql";
import { useSnapshot } from "../data/watch";
import { Card } from "../parts/card";
import { Filter } from "../parts/form";
import { Badge, Badges, Empty, Loaded } from "../parts/notice";
import { Table } from "../parts/table";
import { bindParameter, linkToTable } from "../shell/route";
import { NoTables } from "../workbench/tree";

export interface TableRow extends TableName {
  kind: string;
  rows: number | null;
  bytes: number | null;
  columns: number;
  error: string | null;
  comment: string | null;
  owner: string | null;
  terms: string | null;
  readable: boolean | null;
  filtered_by: string | null;
}

type ColumnMatch = TableName & {
  column: string;
  tags: string;
  terms: string | null;
  comment: string | null;
  masked: boolean;
};

const ROWS_MAX = 200;
/** The descriptions of system columns are not searched, because common words would match hundreds of them. */
const SEARCHED_COMMENT = "CASE WHEN source <> 'greylag' OR schema <> 'system' THEN comment END";

export function RowAccess({ table: { readable, filtered_by } }: { table: TableRow }): JSX.Element {
  if (readable === false) return <Badge word="no rows" tone="bad" />;
  return filtered_by ? <Badge word="some rows" tone="warn" /> : <Badge word="all rows" tone="good" />;
}

export function Search(): JSX.Element {
  const search = bindParameter("search");
  const words = useDebounced(search[0].trim());
  const condition = words
    ? matchWords(words, ["source", "schema", "name", "comment", "owner", "terms"])
    : "kind <> 'system'";
  const sql = `SELECT * FROM system.tables WHERE ${condition} ORDER BY kind = 'system', source, schema, name LIMIT ${ROWS_MAX}`;
  return (
    <>
      <Card title="Tables and views" sql={sql}>
        <div class="filters">
          <Filter label="Search names, columns, tags, terms, owners and descriptions" bind={search} />
        </div>
        <Loaded
          from={useSnapshot<TableRow>(sql)}
          empty={words ? <Empty title="No table has these words" /> : <NoTables />}
        >
          {(rows) => (
            <Table
              label="Tables"
              rows={rows}
              limit={ROWS_MAX}
              columns={[
                ["Name", (row) => <a href={linkToTable(row)}>{nameTable(row)}</a>],
                ["Kind", (row) => row.kind],
                ["Description", (row) => row.error ?? row.comment, "wide"],
                ["Owner", (row) => row.owner],
                ["You see", (row) => <RowAccess table={row} />],
                ["Columns", (row) => row.columns, "number"],
                ["Rows, about", (row) => (row.rows === null ? "" : formatShort(row.rows)), "number"],
              ]}
            />
          )}
        </Loaded>
      </Card>
      {words && <Columns words={words} />}
    </>
  );
}

function Columns({ words }: { words: string }): JSX.Element {
  const sql = `SELECT source, schema, "table" AS name, name AS "column", tags, terms, comment, masked FROM system.columns c
    WHERE ${matchWords(words, ["c.name", "tags", "terms", SEARCHED_COMMENT, "owner"])} ORDER BY schema = 'system', 1, 2, 3, 4 LIMIT ${ROWS_MAX}`;
  return (
    <Card title="Columns" sql={sql}>
      <Loaded from={useSnapshot<ColumnMatch>(sql)} empty={<Empty title="No column has these words" />}>
        {(rows) => (
          <Table
            label="Columns"
            rows={rows}
            limit={ROWS_MAX}
            columns={[
              ["Column", (row) => [row.column, " ", row.masked && <Badge word="masked" />]],
              ["Table", (row) => <a href={linkToTable(row)}>{nameTable(row)}</a>],
              ["Description", (row) => row.comment, "wide"],
              ["Tags and terms", (row) => <Badges words={[...splitList(row.tags), ...splitList(row.terms)]} />],
            ]}
          />
        )}
      </Loaded>
    </Card>
  );
}
