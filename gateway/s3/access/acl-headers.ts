/** The headers that request an ACL, which are also condition keys. */
import type { HttpRequest } from "../protocol/request.ts";
import { type Acl, GROUP_URIS, isGranted, type Permission } from "./acl.ts";

export const GRANT_HEADERS: readonly (readonly [name: string, permission: Permission])[] = [
  ["x-amz-grant-read", "READ"],
  ["x-amz-grant-write", "WRITE"],
  ["x-amz-grant-read-acp", "READ_ACP"],
  ["x-amz-grant-write-acp", "WRITE_ACP"],
  ["x-amz-grant-full-control", "FULL_CONTROL"],
];

export const ACL_HEADERS = ["x-amz-acl", ...GRANT_HEADERS.map(([name]) => name)];

/** The values of a request's ACL_HEADERS. */
export type AclHeaders = ReadonlyMap<string, string>;

export function selectAclHeaders(headers: HttpRequest["headers"]): AclHeaders | undefined {
  const names = ACL_HEADERS.filter((name) => headers[name] !== undefined);
  return names.length === 0 ? undefined : new Map(names.map((name) => [name, headers[name] ?? ""]));
}

/**
 * Adds to the headers that were sent those that express the same ACL: its grants, and the widest
 * public canned ACL that it includes.
 */
export function toAclHeaders(acl: Acl, sent: AclHeaders = new Map()): AclHeaders {
  if (sent.has("x-amz-acl")) return sent;
  const headers = new Map<string, string>();
  for (const [name, wanted] of GRANT_HEADERS) {
    const grantees = acl.grants.flatMap(({ grantee, permission }) => {
      if (permission !== wanted) return [];
      if (grantee.type === "group") return `uri=${GROUP_URIS[grantee.group]}`;
      return grantee.id === acl.owner ? [] : `id=${grantee.id}`;
    });
    if (grantees.length > 0) headers.set(name, grantees.join(", "));
  }
  const allows = (permission: Permission, requesterId?: string) =>
    isGranted(acl, { permission, requesterId, ignoresPublic: false });
  if (allows("READ"))
    headers.set("x-amz-acl", allows("WRITE") ? "public-read-write" : "public-read");
  else if (allows("READ", "")) headers.set("x-amz-acl", "authenticated-read");
  return new Map([...headers, ...sent]);
}
