import type { Proof } from "@greylag/client";
import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { client } from "../data/client";
import { countThings, formatBytes, formatCount } from "../data/format";
import { useTask } from "../data/hooks";
import { useNodeNames, useNodes } from "../operations/health";
import { Card } from "../parts/card";
import { Icon } from "../parts/icon";
import { Badge, Busy, Empty, Failure, Loaded, Message } from "../parts/notice";
import { Table } from "../parts/table";

export function AuditProof(): JSX.Element {
  const [nodes, task, nameNodes] = [useNodes(), useTask<Proof>(), useNodeNames()];
  const [progress, setProgress] = useState("");
  // A restricted edge decides nothing, and has no chain.
  const ids = nodes.rows?.filter(({ allowed }) => allowed === null).map(({ id }) => id);
  const prove = (): void => {
    setProgress("Copying");
    task.run((signal) =>
      client.verifyAudit(ids ?? [], {
        signal,
        onProgress: (node, bytes) => setProgress(`${nameNodes(node)}: ${formatBytes(bytes)}`),
      }),
    );
  };
  const button = (
    <button class="primary" disabled={!ids || task.isBusy} onClick={prove}>
      Prove the chains
    </button>
  );
  const idle = (
    <Empty title="Prove that no record was changed, dropped or forged">
      Your browser copies the audit log of each node, computes every hash again, and compares what the nodes have
      recorded of each other.
    </Empty>
  );
  return (
    <Card title="Proof" tools={[<span class="grow" />, button]}>
      <Failure error={task.error} />
      <Loaded from={nodes}>
        {() =>
          task.isBusy ? <Busy text={progress} onStop={task.reset} /> : task.value ? <Report proof={task.value} /> : idle
        }
      </Loaded>
    </Card>
  );
}

function Report({ proof: { chains, findings, unread, isClean } }: { proof: Proof }): JSX.Element {
  const nameNodes = useNodeNames();
  const records = chains.reduce((total, chain) => total + chain.records, 0);
  const isBroken = (folder: string): boolean => findings.some((finding) => finding.folder === folder);
  const verdict = isClean
    ? `${countThings(chains.length, "chain")} whole, with ${countThings(records, "record")}`
    : "The log could not be proven";
  return (
    <>
      <div class={`banner verdict ${isClean ? (unread.length > 0 ? "warn" : "good") : "bad"}`} role="status">
        <Icon name={isClean && unread.length === 0 ? "check" : "warning"} />
        <div>
          <h3>{findings.length > 0 ? `${countThings(findings.length, "fault")} in the log` : verdict}</h3>
          {findings.slice(0, 50).map(({ fault, folder, file, line, first, last, what }) => (
            <p>
              <strong>{`${nameNodes(folder)}, ${first === last ? `record ${first}` : `records ${first} to ${last}`}: ${fault}.`}</strong>{" "}
              <Message text={what} />
              {line > 0 && ` (line ${line} of the copy ${file})`}
            </p>
          ))}
          {unread.map(({ node, error }) => (
            <p>
              The log of {nameNodes(node)} was not checked: <Message text={error.message} />
            </p>
          ))}
        </div>
      </div>
      <Table
        label="Chains"
        rows={chains}
        columns={[
          ["Node", ({ folder }) => nameNodes(folder)],
          [
            "Chain",
            ({ folder, refused }) =>
              refused || isBroken(folder) ? (
                <Badge word={refused ?? "broken"} tone="bad" />
              ) : (
                <Badge word="whole" tone="good" />
              ),
          ],
          ["Records", (chain) => formatCount(chain.records), "number"],
          ["Crashes", ({ crashes }) => crashes, "number"],
          [
            "Confirmed by others",
            ({ vouched, last }) =>
              vouched ? `up to record ${vouched.upto} of ${last}, by ${nameNodes(vouched.by)}` : "not yet",
            "text",
          ],
        ]}
      />
    </>
  );
}
