import type { JSX } from "preact";
import { useSnapshot } from "../data/watch";
import { Card } from "../parts/card";
import { Badge, Empty, Loaded, Message, Time } from "../parts/notice";
import { Table } from "../parts/table";
import { linkTo } from "../shell/route";
import { canManage } from "../shell/session";

interface PolicyRow {
  id: string;
  effect: string | null;
  mode: string | null;
  mask: string | null;
  tables: string | null;
  changed_by: string;
  changed: string;
  problem: string | null;
}

const POLICIES_SQL =
  "SELECT id, effect, mode, mask, tables, changed_by, changed, problem FROM system.policies ORDER BY problem IS NULL, id";

export function Policies(): JSX.Element {
  const write = canManage() && (
    <a class="button primary" href={linkTo("governance/policy")}>
      Write a policy
    </a>
  );
  return (
    <Card title="Policies" sql={POLICIES_SQL} tools={[<span class="grow" />, write]}>
      <Loaded
        from={useSnapshot<PolicyRow>(POLICIES_SQL)}
        empty={<Empty title="No policy yet">Without one, every statement is denied.</Empty>}
      >
        {(rows) => (
          <Table
            label="Policies"
            rows={rows}
            columns={[
              ["Policy", ({ id }) => <a href={linkTo("governance/policy", { name: id })}>{id}</a>],
              [
                "Effect",
                ({ effect, mask }) =>
                  mask ? <Badge word={`mask ${mask}`} tone="warn" /> : effect && <Badge word={effect} />,
              ],
              ["Mode", ({ mode }) => mode],
              [
                "Tables",
                ({ tables, problem }) =>
                  problem ? (
                    <span class="failure">
                      <Message text={problem} />
                    </span>
                  ) : (
                    (tables ?? "all")
                  ),
                "text",
              ],
              [
                "Changed",
                ({ changed, changed_by }) =>
                  Date.parse(changed) === 0 ? (
                    <span class="muted">came with the mesh</span>
                  ) : (
                    [<Time at={changed} />, ` by ${changed_by}`]
                  ),
              ],
            ]}
          />
        )}
      </Loaded>
    </Card>
  );
}
