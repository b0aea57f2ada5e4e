import type { JSX } from "preact";
import { client } from "../data/client";
import { quoteName } from "../data/sql";
import { useWatch } from "../data/watch";
import { Card } from "../parts/card";
import { Action } from "../parts/dialog";
import { Badge, Empty, Loaded, Message, Time } from "../parts/notice";
import { Table } from "../parts/table";
import { canManage } from "../shell/session";

interface ViewRow {
  name: string;
  state: string;
  refresh_every: string | null;
  published: string | null;
  rows: number | null;
  error: string | null;
}

interface PromiseRow {
  name: string;
  owner: string | null;
  promise: string;
  status: string;
  checked: string | null;
  detail: string | null;
}

const VIEWS_SQL = `SELECT name, state, refresh_every, published, "rows", error
  FROM system.materialized_views ORDER BY name`;
const PROMISES_SQL = `SELECT name, owner, concat_ws(' ', kind, check_name) AS promise, status, checked, detail
  FROM system.contracts ORDER BY status = 'kept', name, promise`;

export function Pipelines(): JSX.Element {
  return (
    <>
      <Views />
      <Promises />
    </>
  );
}

function Refresh({ name }: { name: string }): JSX.Element {
  const refreshView = async (): Promise<void> => {
    await client.query(`REFRESH MATERIALIZED VIEW ${quoteName(name)}`);
  };
  return (
    <Action label="Refresh" title={`Refresh ${name} now?`} act={refreshView}>
      <p>Its query runs at its sources. The refresh goes on if you close this.</p>
    </Action>
  );
}

function Views(): JSX.Element {
  const empty = <Empty title="No materialized view yet">It stores the rows of a query, and refreshes them.</Empty>;
  return (
    <Card title="Materialized views" sql={VIEWS_SQL}>
      <Loaded from={useWatch<ViewRow>(VIEWS_SQL)} empty={empty}>
        {(views) => (
          <Table
            label="Materialized views"
            rows={views}
            findKey={({ name }) => name}
            columns={[
              ["Name", ({ name }) => name],
              ["State", ({ state }) => <Badge word={state} />],
              ["Every", (view) => view.refresh_every],
              ["Published", ({ published }) => <Time at={published} />],
              ["Rows", ({ rows }) => rows, "number"],
              ["Error", ({ error }) => error && <Message text={error} />, "text"],
              ["Actions", ({ name }) => canManage() && <Refresh name={name} />, "action"],
            ]}
          />
        )}
      </Loaded>
    </Card>
  );
}

function Promises(): JSX.Element {
  const empty = <Empty title="No contract yet">It promises the columns, checks and freshness of a table or view.</Empty>;
  return (
    <Card title="Contracts" sql={PROMISES_SQL}>
      <Loaded from={useWatch<PromiseRow>(PROMISES_SQL)} empty={empty}>
        {(promises) => (
          <Table
            label="Contracts"
            rows={promises}
            findKey={({ name, promise }) => `${name} ${promise}`}
            columns={[
              ["Table", ({ name }) => name],
              ["Promise", ({ promise }) => promise],
              ["Status", ({ status }) => <Badge word={status} />],
              ["Owner", ({ owner }) => owner],
              ["Checked", ({ checked }) => <Time at={checked} />],
              ["Finding", ({ detail }) => detail && <Message text={detail} />, "text"],
            ]}
          />
        )}
      </Loaded>
    </Card>
  );
}
