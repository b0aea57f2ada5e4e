// Edits a policy, and tries the change on recent statements before it is stored.

import { GreylagError } from "@greylag/client";
import type { JSX } from "preact";
import { applyResource, client, deleteResource } from "../data/client";
import { countThings } from "../data/format";
import { useTask } from "../data/hooks";
import { quoteText } from "../data/sql";
import { useSnapshot } from "../data/watch";
import { Card } from "../parts/card";
import { Action } from "../parts/dialog";
import { Field, Form, type ReadField } from "../parts/form";
import { Badge, Busy, Empty, Facts, Failure, Loaded, Time } from "../parts/notice";
import { linkTo, linkToQuery, route } from "../shell/route";
import { canManage } from "../shell/session";

interface Summary {
  denial: string | null;
  row_filters: string[];
  masks: string[];
  hidden: string[];
}

interface Trial {
  tried: number;
  changed: number;
  complete: boolean;
  changes: {
    query: string;
    at_unix_ms: number;
    principal: string;
    statement: string;
    before: Summary;
    after: Summary;
  }[];
}

const TEMPLATE = `@tables("source.schema.*")
permit (
  principal in Role::"analyst",
  action in [Action::"select", Action::"describe"],
  resource
);`;

export function PolicyPage(): JSX.Element {
  const name = route.value.query.get("name") ?? "";
  const policies = useSnapshot<{ text: string }>(`SELECT text FROM system.policies WHERE id = ${quoteText(name)}`);
  return <Loaded from={policies}>{([stored]) => <PolicyForm key={name} name={name} text={stored?.text} />}</Loaded>;
}

/** Whoever has gone to another page while the mesh stored the change stays there. */
function leave(): void {
  if (location.hash.split("?")[0] === linkTo("governance/policy")) location.hash = linkTo("governance/policies");
}

function PolicyForm({ name, text }: { name: string; text?: string }): JSX.Element {
  const [trial, saving] = [useTask<Trial>(), useTask<void>()];
  const save = async (policy: { name: string }): Promise<void> => {
    if (text === undefined && (await applyResource(policy, true)).changes[0]?.change === "replace") {
      throw new GreylagError({
        code: "GL6003",
        message: `there is a policy \`${policy.name}\` already`,
        hint: "choose another name, or edit that one",
      });
    }
    await applyResource(policy).then(leave);
  };
  const submit = (read: ReadField, button: string): void => {
    const policy = { kind: "Policy", name: read("name"), text: read("text") };
    const body = button === "without" ? { delete: [{ kind: "policy", name }] } : { put: [policy] };
    if (button === "save") saving.run(() => save(policy));
    else trial.run((signal) => client.call("POST", "/v1/policies/try", { body, signal }));
  };
  const remove = text !== undefined && canManage() && (
    <Action label="Delete" title={`Delete ${name}?`} isDangerous act={() => deleteResource("policy", name).then(leave)}>
      <p>Statements are decided without it from now on. Its history keeps the text.</p>
    </Action>
  );
  return (
    <div class="split even">
      <Card title={text === undefined ? "New policy" : name} tools={[<span class="grow" />, remove]}>
        <div class="body">
          <Form onSubmit={submit}>
            <Field label="Name" name="name" initial={name} readOnly={text !== undefined} required />
            <Field
              label="Policy in Cedar"
              name="text"
              initial={text ?? TEMPLATE}
              lines={14}
              isCode
              readOnly={!canManage()}
              required
            />
            <Failure error={saving.error} />
            {canManage() && (
              <div class="row wrap">
                <button class="primary" value="try">
                  Try
                </button>
                {text !== undefined && <button value="without">Try without it</button>}
                <button value="save" disabled={saving.isBusy}>
                  Save
                </button>
              </div>
            )}
          </Form>
        </div>
      </Card>
      <Card title="What would change">
        {trial.isBusy && <Busy text="Deciding last week's statements again" onStop={trial.reset} />}
        <Failure error={trial.error} />
        {trial.value && <TrialReport trial={trial.value} />}
        {!trial.isBusy && !trial.error && !trial.value && (
          <Empty title="Try before you save">
            Last week's statements are decided again with this text. Nothing runs, and nothing is stored.
          </Empty>
        )}
      </Card>
    </div>
  );
}

const listLimits = ({ row_filters, masks, hidden }: Summary): string[] => [
  ...row_filters.map((filter) => `rows of ${filter}`),
  ...masks.map((mask) => `masked ${mask}`),
  ...hidden.map((column) => `hidden ${column}`),
];

/** What differs from the other decision. */
function showSummary(summary: Summary, other: Summary): JSX.Element {
  const own = listLimits(summary).filter((limit) => !listLimits(other).includes(limit));
  return (
    <>
      <Badge word={summary.denial ? "denied" : "permitted"} /> <code>{own.join("\n")}</code>
    </>
  );
}

function TrialReport({ trial: { tried, changed, complete, changes } }: { trial: Trial }): JSX.Element {
  return (
    <>
      <p class={`banner ${changed > 0 ? "warn" : "good"}`} role="status">
        {changed} of {countThings(tried, "decision")} would change.{!complete && " There were too many to try all."}
      </p>
      <ul class="running">
        {changes.map(({ query, at_unix_ms, principal, statement, before, after }) => (
          <li>
            <p class="row">
              <strong>{principal}</strong>
              <a class="mono clip grow" href={linkToQuery(query)}>
                {statement}
              </a>
              <Time at={at_unix_ms} />
            </p>
            <Facts of={{ Before: showSummary(before, after), After: showSummary(after, before) }} />
          </li>
        ))}
      </ul>
    </>
  );
}
