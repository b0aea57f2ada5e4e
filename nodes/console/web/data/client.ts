import { Client, GreylagError } from "@greylag/client";
import moduleUrl from "@greylag/client/greylag.wasm";

export const client = new Client({ moduleUrl });

export const isDenied = (error: GreylagError): boolean => ["GL2003", "GL2007"].includes(error.code);
export const isSignedOut = (error: GreylagError): boolean => ["GL2001", "GL2002"].includes(error.code);

export function toError(thrown: unknown): GreylagError {
  if (thrown instanceof GreylagError) return thrown;
  return new GreylagError({ code: "GL9001", message: String(thrown), hint: "reload the page" });
}

/** What `PUT /v1/resources` reports. */
export interface Applied {
  changes: { resource: string; change: "create" | "replace" | "none" }[];
}

/** JSON is YAML too, so no value needs escaping of ours. */
export function applyResource(document: object, isDryRun = false): Promise<Applied> {
  return client.call("PUT", `/v1/resources?dry_run=${isDryRun}`, { body: JSON.stringify(document) });
}

export function deleteResource(kind: string, name: string): Promise<unknown> {
  return client.call("DELETE", `/v1/resources/${kind}/${encodeURIComponent(name)}`);
}

export function sealSecret(source: string, option: string, value: string): Promise<unknown> {
  const path = `/v1/sources/${encodeURIComponent(source)}/secrets/${encodeURIComponent(option)}`;
  return client.call("PUT", path, { body: { value } });
}

export function saveFile(name: string, content: Blob): void {
  const link = Object.assign(document.createElement("a"), { href: URL.createObjectURL(content), download: name });
  link.click();
  setTimeout(() => URL.revokeObjectURL(link.href), 60_000);
}
