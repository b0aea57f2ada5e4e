import type { JSX } from "preact";
import { client } from "../data/client";
import { formatBytes, splitList } from "../data/format";
import { useWatch } from "../data/watch";
import { Card } from "../parts/card";
import { Action } from "../parts/dialog";
import { Badge, Badges, Loaded } from "../parts/notice";
import { type Column, Table } from "../parts/table";
import { linkTo, route } from "../shell/route";
import { canManage } from "../shell/session";
import { NODES_SQL, type NodeRow, useNodes } from "./health";
import { Links } from "./links";
import { Supervision } from "./supervision";

interface Load {
  node: string;
  cpu_ms: number;
  interval_ms: number;
  memory_bytes: number;
}

const ROLES_SQL = "SELECT role, node FROM system.roles WHERE held ORDER BY role";
const LOAD_SQL = `SELECT node, cpu_ms, interval_ms, memory_bytes FROM system.load_history
  WHERE at > now() - interval '5 minutes' AND interval_ms > 0 ORDER BY at`;

export function Nodes(): JSX.Element {
  const nodes = useNodes().rows;
  const chosen = nodes?.find(({ id }) => id === route.value.query.get("id")) ?? nodes?.[0];
  return (
    <>
      <NodeTable />
      {nodes && chosen && (
        <div class="split even">
          <Supervision node={chosen} />
          <Links nodes={nodes} />
        </div>
      )}
    </>
  );
}

function Sparkline({ loads }: { loads: Load[] }): JSX.Element | null {
  const cores = loads.map(({ cpu_ms, interval_ms }) => cpu_ms / interval_ms);
  const top = Math.max(1, ...cores);
  const points = cores.map((value, at) => `${(60 * at) / Math.max(1, cores.length - 1)},${17 - (16 * value) / top}`);
  if (cores.length === 0) return null;
  return (
    <span class="row end">
      <svg class="sparkline" viewBox="0 0 60 18" aria-hidden="true">
        <polyline points={points.join(" ")} />
      </svg>
      {cores.at(-1)?.toFixed(2)}
    </span>
  );
}

function Drain({ node, roles }: { node: NodeRow; roles: string[] }): JSX.Element {
  const verb = node.status === "draining" ? "Undrain" : "Drain";
  const act = async (): Promise<void> => void (await client.call("POST", `/v1/nodes/${node.id}/${verb.toLowerCase()}`));
  return (
    <Action label={verb} title={`${verb} ${node.name}?`} isDangerous={verb === "Drain"} act={act}>
      {verb === "Undrain" ? (
        <p>The node can take roles again.</p>
      ) : (
        <p>These roles move to other nodes. A source that no other node can serve stops answering.</p>
      )}
      {verb === "Drain" && <Badges words={roles} />}
    </Action>
  );
}

export function NodeTable({ isBrief }: { isBrief?: boolean }): JSX.Element {
  const [roles, loads] = [
    useWatch<{ role: string; node: string }>(ROLES_SQL).rows ?? [],
    useWatch<Load>(LOAD_SQL).rows ?? [],
  ];
  const listRoles = ({ id }: NodeRow): string[] => roles.filter(({ node }) => node === id).map(({ role }) => role);
  const listLoads = ({ id, status }: NodeRow): Load[] => loads.filter(({ node }) => node === id && status !== "down");
  const columns: Column<NodeRow>[] = [
    ["Node", ({ id, name }) => [<a href={linkTo("operations/nodes", { id })}>{name}</a>, <small> {id}</small>]],
    [
      "State",
      ({ status, health }) =>
        status === "up" && health !== "ok" ? <Badge word={health} tone="bad" /> : <Badge word={status} />,
    ],
    ["Roles", (node) => <Badges words={listRoles(node)} />, "text"],
    ["Cores in use", (node) => <Sparkline loads={listLoads(node)} />, "number"],
    ["Memory", (node) => formatBytes(listLoads(node).at(-1)?.memory_bytes ?? null), "number"],
  ];
  const further: Column<NodeRow>[] = [
    ["Log", ({ leader, voter, allowed }) => (leader ? "leader" : voter ? "voter" : allowed ? "restricted" : "learner")],
    ["Release", ({ release }) => release],
    ["Address", ({ address }) => address],
    ["Labels", ({ labels }) => <Badges words={splitList(labels)} />],
    ["Actions", (node) => canManage() && <Drain node={node} roles={listRoles(node)} />, "action"],
  ];
  return (
    <Card title="Nodes" sql={NODES_SQL}>
      <Loaded from={useNodes()}>
        {(rows) => (
          <Table
            label="Nodes"
            rows={rows}
            findKey={({ id }) => id}
            columns={isBrief ? columns : [...columns, ...further]}
          />
        )}
      </Loaded>
    </Card>
  );
}
