// Drafts and the statements that were run, kept in this browser for each principal.

import type { Signal } from "@preact/signals";
import { persistSignal } from "../data/hooks";
import { caller } from "../shell/session";

export interface Draft {
  id: string;
  sql: string;
}

export interface Past {
  sql: string;
  at: number;
  outcome: string;
}

export interface Workspace {
  drafts: Signal<Draft[]>;
  past: Signal<Past[]>;
}

export const DRAFTS_MAX = 30;
const [PAST_MAX, PAST_CHARS_MAX] = [100, 20_000];
const workspaces = new Map<string, Workspace>();

const makeDraft = (sql: string): Draft => ({ id: `${Date.now()}-${Math.random()}`, sql });

export function openWorkspace(): Workspace {
  const key = `greylag:${caller.value?.mesh}:${caller.value?.principal}`;
  const workspace = workspaces.get(key) ?? {
    drafts: persistSignal(`${key}:drafts`, [makeDraft("")]),
    past: persistSignal<Past[]>(`${key}:past`, []),
  };
  workspaces.set(key, workspace);
  return workspace;
}

export function editDraft({ drafts }: Workspace, id: string, sql: string): void {
  drafts.value = drafts.value.map((draft) => (draft.id === id ? { id, sql } : draft));
}

/** Takes a draft that has this text already, and returns its id. */
export function addDraft(workspace: Workspace, sql: string): string {
  const { drafts } = workspace;
  const draft = drafts.value.find((other) => other.sql === sql) ?? makeDraft(sql);
  if (!drafts.value.includes(draft)) drafts.value = [...drafts.value.filter((other) => other.sql.trim() !== ""), draft];
  for (const { id } of drafts.value.slice(0, -DRAFTS_MAX)) closeDraft(workspace, id);
  return draft.id;
}

export function closeDraft(workspace: Workspace, id: string): void {
  const closed = workspace.drafts.value.find((draft) => draft.id === id);
  // A closed draft can be found in the history.
  if (closed?.sql.trim() && !workspace.past.value.some(({ sql }) => sql === closed.sql))
    remember(workspace, closed.sql, "closed draft");
  const rest = workspace.drafts.value.filter((draft) => draft !== closed);
  workspace.drafts.value = rest.length > 0 ? rest : [makeDraft("")];
}

export function remember({ past }: Workspace, sql: string, outcome: string): void {
  if (sql.length > PAST_CHARS_MAX) return;
  past.value = [{ sql, at: Date.now(), outcome }, ...past.value.filter((other) => other.sql !== sql)].slice(
    0,
    PAST_MAX,
  );
}

/** A draft's first comment, or else its first words. */
export function nameDraft({ sql }: Draft): string {
  const text = (/^\s*--\s*(.+)/.exec(sql)?.[1] ?? sql.slice(0, 200)).trim().replaceAll(/\s+/g, " ");
  return text.length > 24 ? `${text.slice(0, 23)}…` : text || "New statement";
}
