/**
 * Account, container and object names.
 *
 * An account is the set of buckets of one owner. Its name alone determines the owner, so that
 * Keystone projects and Kelp users cannot be confused, whatever a gateway's configuration is:
 *
 *   AUTH_<32 hex digits>    a Keystone project, whose owner ID is <project>$<project>
 *   AUTH_$<32 hex digits>   a Kelp user whose ID looks like a project ID
 *   AUTH_<user ID>          any other Kelp user
 */

import { decodeUri } from "../../client/s3/protocol/uri.ts";
import { utf8Size } from "../../cluster/base/bytes.ts";
import { checkKey } from "../s3/protocol/names.ts";
import { tenantOf } from "../users/user.ts";
import { SwiftError } from "./swift-error.ts";

const ACCOUNT_PREFIX = "AUTH_";
export const MAX_CONTAINER_NAME_BYTES = 256;

export function isProjectId(text: string): boolean {
  return /^[0-9a-f]{32}$/.test(text);
}

/** Whether a part of a `project:user` ACL entry is "*" or an ID that Keystone generates. */
export function isIdOrWildcard(text: string): boolean {
  return /^(?:\*|[0-9a-f]{32}|[0-9a-f]{64})$/.test(text);
}

/** Splits `project:user` or `user:accessKey`. */
export function splitPair(entry: string): readonly [string, string] | undefined {
  const colon = entry.indexOf(":");
  return colon < 0 ? undefined : [entry.slice(0, colon), entry.slice(colon + 1)];
}

export function ownerOfProject(project: string): string {
  return `${project}$${project}`;
}

export function isProjectOwner(owner: string): boolean {
  const tenant = tenantOf(owner);
  return isProjectId(tenant) && owner === ownerOfProject(tenant);
}

export function accountOfOwner(owner: string): string {
  if (isProjectOwner(owner)) return ACCOUNT_PREFIX + tenantOf(owner);
  return ACCOUNT_PREFIX + (isProjectId(owner) ? `$${owner}` : owner);
}

/** Returns the ID of the account's owner, or undefined if the name is malformed. */
export function parseAccount(account: string): string | undefined {
  const id = account.startsWith(ACCOUNT_PREFIX) ? account.slice(ACCOUNT_PREFIX.length) : "";
  if (isProjectId(id)) return ownerOfProject(id);
  if (id.startsWith("$") && isProjectId(id.slice(1))) return id.slice(1);
  return /^\w[\w.@+=,$-]{0,127}$/.test(id) ? id : undefined;
}

export function ownerOfAccount(account: string): string {
  const owner = parseAccount(account);
  if (owner !== undefined) return owner;
  throw new SwiftError(404, "The account name must be AUTH_ followed by a user or project ID.");
}

export function rejectNul(name: string): void {
  if (name.includes("\0")) throw new SwiftError(412, "Invalid UTF8 or contains NULL");
}

/** Swift allows many names that S3 does not. Such a container is reachable only through Swift. */
export function checkContainerName(name: string): void {
  rejectNul(name);
  const size = utf8Size(name);
  if (size > MAX_CONTAINER_NAME_BYTES) {
    const message = `Container name length of ${size} longer than ${MAX_CONTAINER_NAME_BYTES}`;
    throw new SwiftError(400, message);
  }
  if (name === "" || name === "." || name === ".." || /[/\p{Cc}\p{Cs}]/u.test(name)) {
    throw new SwiftError(400, `Invalid container name ${JSON.stringify(name)}.`);
  }
}

/** An object, a prefix or, if `key` is empty, a container. */
export interface ObjectPath {
  readonly container: string;
  readonly key: string;
}

/** Parses `[/]container[/key]`. */
export function parsePath(path: string): ObjectPath {
  const start = path.startsWith("/") ? 1 : 0;
  const slash = path.indexOf("/", start);
  const container = slash < 0 ? path.slice(start) : path.slice(start, slash);
  const key = slash < 0 ? "" : path.slice(slash + 1);
  checkContainerName(container);
  if (key !== "") checkKey(key);
  return { container, key };
}

/** Parses a header whose value is the URL-encoded path of an object. */
export function readObjectHeader(name: string, value = ""): ObjectPath {
  if (/^\/?[^/]+\/./s.test(decodeUri(value))) return parsePath(decodeUri(value));
  throw new SwiftError(412, `${name} must be of the form <container>/<object>.`);
}
