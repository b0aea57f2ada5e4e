// Who can see what, and by which policy.

import type { JSX } from "preact";
import { useEffect, useState } from "preact/hooks";
import { PolicyLinks } from "../catalog/table";
import { client } from "../data/client";
import { splitList } from "../data/format";
import { useDebounced, useTask } from "../data/hooks";
import { matchWords, nameTable, quoteTable } from "../data/sql";
import { useSnapshot } from "../data/watch";
import { Card } from "../parts/card";
import { Dialog } from "../parts/dialog";
import { Filter } from "../parts/form";
import { Badge, Empty, Loaded, Message, type Tone } from "../parts/notice";
import { Table } from "../parts/table";
import { bindParameter, linkToTable } from "../shell/route";
import { canManage } from "../shell/session";

interface AccessRow {
  principal: string;
  kind: string;
  roles: string;
  attributes: string;
  source: string;
  schema: string;
  name: string;
  permitted: boolean;
  reason: string | null;
  row_filter: string | null;
  masks: string;
  hidden: string;
  policies: string;
}

/** What one policy says about one table: a `PolicyWord` of the API. */
interface Word {
  policy: string;
  mode: string;
  deed: string;
  about: string;
  outcome: string | { Depends: { residual: string } } | { Unusable: string };
}

const ROWS_MAX = 300;

export function Access(): JSX.Element {
  const [who, what] = [bindParameter("principal"), bindParameter("table")];
  const [asked, setAsked] = useState<AccessRow | null>(null);
  const conditions = [
    matchWords(useDebounced(who[0]), ["principal", "roles", "organisation"]),
    matchWords(useDebounced(what[0]), [`source || '.' || schema || '.' || "table"`]),
  ];
  const sql = `SELECT principal, kind, roles, attributes, source, schema, "table" AS name, permitted, reason, row_filter, masks, hidden, policies
    FROM system.access WHERE ${conditions.join(" AND ")} ORDER BY principal, source, schema, name LIMIT ${ROWS_MAX}`;
  const showRows = ({ permitted, row_filter }: AccessRow): JSX.Element =>
    permitted ? (
      row_filter ? (
        <code>{row_filter}</code>
      ) : (
        <Badge word="all" tone="good" />
      )
    ) : (
      <Badge word="none" tone="bad" />
    );
  const none = (
    <Empty title="Nobody to show">
      This lists everybody who has a key or a token, or has run a statement, for each table of the sources.
    </Empty>
  );
  return (
    <Card title="Who sees what" sql={sql}>
      <div class="filters">
        <Filter label="Principal, role or organisation" bind={who} />
        <Filter label="Table" bind={what} />
      </div>
      <Loaded from={useSnapshot<AccessRow>(sql)} empty={none}>
        {(rows) => (
          <Table
            label="Access"
            rows={rows}
            limit={ROWS_MAX}
            columns={[
              ["Principal", (row) => [row.principal, <small> {row.roles}</small>]],
              ["Table", (row) => <a href={linkToTable(row)}>{nameTable(row)}</a>],
              ["Rows", showRows],
              ["Masked", (row) => row.masks, "text"],
              ["Hidden", (row) => row.hidden],
              ["Policies", (row) => <PolicyLinks ids={row.policies} />, "text"],
              [
                "Actions",
                (row) =>
                  canManage() && (
                    <button aria-haspopup="dialog" onClick={() => setAsked(row)}>
                      Why
                    </button>
                  ),
                "action",
              ],
            ]}
          />
        )}
      </Loaded>
      {asked && <Why row={asked} onClose={() => setAsked(null)} />}
    </Card>
  );
}

function showOutcome({ outcome }: Word): JSX.Element {
  const words: Record<string, [string, Tone]> = {
    Holds: ["applies", "busy"],
    Fails: ["does not apply", "plain"],
    Errs: ["fails with an error", "bad"],
  };
  if (typeof outcome === "string")
    return <Badge word={words[outcome]?.[0] ?? "is for others"} tone={words[outcome]?.[1]} />;
  return "Depends" in outcome ? (
    <>
      where <code>{outcome.Depends.residual}</code>
    </>
  ) : (
    <Message text={outcome.Unusable} />
  );
}

function Why({ row, onClose }: { row: AccessRow; onClose: () => void }): JSX.Element {
  const task = useTask<Word[]>();
  useEffect(() => {
    const principal = {
      id: row.principal,
      kind: row.kind,
      roles: splitList(row.roles),
      attributes: JSON.parse(row.attributes),
    };
    const body = { principal, sql: `SELECT * FROM ${quoteTable(row)}` };
    task.run(async (signal) =>
      (await client.call("POST", "/v1/policies/why", { body, signal })).tables.flatMap(
        ({ words }: { words: Word[] }) => words,
      ),
    );
  }, []);
  const isOfOthers = ({ outcome }: Word): number => Number(outcome === "OfOthers");
  return (
    <Dialog title={`${row.principal} and ${nameTable(row)}`} onClose={onClose}>
      <p>
        <Badge word={row.permitted ? "permitted" : "denied"} /> <Message text={row.reason ?? ""} />
      </p>
      <Loaded from={{ rows: task.value, error: task.error }} empty={<Empty title="No policy concerns this table" />}>
        {(words) => (
          <Table
            label="Policies"
            rows={words.toSorted((a, b) => isOfOthers(a) - isOfOthers(b))}
            columns={[
              ["Policy", ({ policy }) => <PolicyLinks ids={policy} />],
              [
                "Effect",
                ({ deed, about, mode }) => `${deed} ${about}${mode === "enforce" ? "" : ` (${mode} only)`}`,
                "text",
              ],
              ["Here", showOutcome, "text"],
            ]}
          />
        )}
      </Loaded>
    </Dialog>
  );
}
