// API keys and bearer tokens.

import type { JSX } from "preact";
import { client } from "../data/client";
import { splitList } from "../data/format";
import { useWatch } from "../data/watch";
import { Card, Code } from "../parts/card";
import { Action } from "../parts/dialog";
import { Field, type ReadField } from "../parts/form";
import { Badge, Badges, Empty, Loaded, Time } from "../parts/notice";
import { Table } from "../parts/table";
import { canManage } from "../shell/session";

interface Credential {
  id: string;
  principal: string;
  organisation: string | null;
  roles: string;
  scopes?: string;
  expires: string | null;
  revoked: string | null;
  last_used: string | null;
}

const ROWS_MAX = 500;

async function createKey(read: ReadField): Promise<JSX.Element> {
  const principal = {
    id: read("id"),
    kind: read("kind"),
    roles: splitList(read("roles")),
    organisation: read("organisation") || undefined,
  };
  const body = {
    principal,
    scopes: splitList(read("scopes")),
    ttl_secs: read("days") ? Number(read("days")) * 86_400 : undefined,
  };
  const { key } = await client.call("POST", "/v1/keys", { body });
  return (
    <>
      <p role="status">Copy the key now. The mesh keeps only its hash, and cannot show it again.</p>
      <Code text={key} />
    </>
  );
}

export function Keys(): JSX.Element {
  const create = canManage() && (
    <Action label="Create a key" title="Create an API key" verb="Create" act={createKey}>
      <Field label="Principal" name="id" placeholder="reports" required />
      <Field label="Kind" name="kind" initial="service" help="`person`, `service` or `agent`." required />
      <Field label="Roles" name="roles" help="Separated by commas." />
      <Field label="Organisation" name="organisation" help="Whose quota is charged." />
      <Field
        label="Scopes"
        name="scopes"
        initial="query, describe"
        help="Of `query`, `describe`, `manage` and `metrics`."
        required
      />
      <Field label="Days until it expires" name="days" type="number" initial="90" help="Empty for never." />
    </Action>
  );
  return (
    <>
      <Credentials title="API keys" table="keys" tools={create} hint="Programs and agents sign in with a key." />
      <Credentials title="Tokens and sessions" table="tokens" hint="People get one when they sign in at an issuer." />
    </>
  );
}

function findState({ revoked, expires }: Credential): string {
  return revoked ? "revoked" : expires && Date.parse(expires) < Date.now() ? "expired" : "valid";
}

function Credentials({
  title,
  table,
  tools,
  hint,
}: {
  title: string;
  table: string;
  tools?: JSX.Element | false;
  hint: string;
}): JSX.Element {
  const sql = `SELECT * FROM system.${table} ORDER BY revoked IS NOT NULL, created DESC LIMIT ${ROWS_MAX}`;
  const showRevoke = ({ id, principal }: Credential): JSX.Element => (
    <Action
      label="Revoke"
      title={`Revoke ${id}?`}
      isDangerous
      act={async () => void (await client.call("DELETE", `/v1/${table}/${encodeURIComponent(id)}`))}
    >
      <p>Calls that {principal} makes with it are refused from now on. This cannot be undone.</p>
    </Action>
  );
  return (
    <Card title={title} sql={sql} tools={[<span class="grow" />, tools]}>
      <Loaded from={useWatch<Credential>(sql)} empty={<Empty title="There are none">{hint}</Empty>}>
        {(rows) => (
          <Table
            label={title}
            rows={rows}
            limit={ROWS_MAX}
            findKey={({ id }) => id}
            columns={[
              ["Principal", (row) => [<strong>{row.principal}</strong>, <small> {row.organisation}</small>]],
              ["Id", (row) => <span class="mono">{row.id}</span>],
              ["State", (row) => <Badge word={findState(row)} />],
              [
                "Rights",
                (row) => [
                  <Badges words={splitList(row.roles)} />,
                  <small> {splitList(row.scopes ?? null).join(", ")}</small>,
                ],
                "text",
              ],
              ["Last used", (row) => <Time at={row.last_used} />],
              ["Expires", (row) => (row.expires ? <Time at={row.expires} /> : "never")],
              ["Actions", (row) => canManage() && findState(row) === "valid" && showRevoke(row), "action"],
            ]}
          />
        )}
      </Loaded>
    </Card>
  );
}
