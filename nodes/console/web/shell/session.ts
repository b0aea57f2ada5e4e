import type { GreylagError } from "@greylag/client";
import { effect, signal } from "@preact/signals";
import { client, isSignedOut, toError } from "../data/client";
import { connectionError } from "../data/watch";
import { replaceRoute, route } from "./route";

export interface Caller {
  principal: string;
  organisation: string | null;
  roles: string[];
  manages: boolean;
  mesh: string;
  /** Whether the node can answer questions. Absent at an older node. */
  has_model?: boolean;
}

const ADDRESS_KEY = "greylag:address";

/** Undefined until the node has said, and null if nobody is signed in. */
export const caller = signal<Caller | null | undefined>(undefined);
export const signInError = signal<GreylagError | null>(null);

export const canManage = (): boolean => caller.value?.manages ?? false;

export async function signIn(body: { credential: string; name?: string } | { code: string }): Promise<void> {
  await client.call("POST", "/v1/session", { body });
  caller.value = await client.call("GET", "/v1/session");
  signInError.value = null;
}

/** The address may hold a statement, so it stays in the browser while the person is at an issuer. */
export const keepAddress = (): void => sessionStorage.setItem(ADDRESS_KEY, location.hash);

export async function restoreSession(): Promise<void> {
  const kept = sessionStorage.getItem(ADDRESS_KEY);
  sessionStorage.removeItem(ADDRESS_KEY);
  if (kept && !location.hash) replaceRoute(kept);
  const code = route.value.section === "sign-in" && route.value.query.get("code");
  if (route.value.section === "sign-in") replaceRoute("#/workbench");
  try {
    if (code) await signIn({ code });
    else caller.value = await client.call("GET", "/v1/session");
  } catch (thrown) {
    const error = toError(thrown);
    signInError.value = code || error.code !== "GL2001" ? error : null;
    caller.value = null;
  }
}

/** The reload drops all rows that the page still holds. */
export async function signOut(): Promise<void> {
  await client.call("DELETE", "/v1/session");
  location.reload();
}

effect(() => {
  const error = connectionError.value;
  if (!error || !isSignedOut(error)) return;
  [caller.value, signInError.value, connectionError.value] = [null, error, null];
});

// A link of `greylag console` may be opened in a tab that shows the console already.
addEventListener("hashchange", () => route.value.section === "sign-in" && location.reload());
