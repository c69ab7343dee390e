/** Path lookup and permission checks shared by reads and writes. */

import { type Acl, OPEN_ACL } from "../../cluster/zookeeper/protocol/acl.ts";
import { ERRORS, type ErrorCode } from "../../cluster/zookeeper/protocol/errors.ts";
import { validatePath } from "../../cluster/zookeeper/protocol/path.ts";
import { aclSize, fixupAcl, isAllowed, OPEN_ACL_ID } from "./acl.ts";
import type { Identity } from "./batch.ts";
import type { TreeTransaction } from "./mutation.ts";
import type { SessionId } from "./session-table.ts";
import type { Tree } from "./state.ts";
import { ACL, type ZnodeId } from "./znode.ts";

export interface WriteContext extends TreeTransaction {
  readonly session: SessionId;
  readonly identities: readonly Identity[];
  /** Remaining budget, in bytes, for the ACLs that this request assigns (see `aclBudget`). */
  aclBytesLeft: number;
  /** Describes a quota that the request exceeded without being rejected. */
  quotaWarning: string | undefined;
}

/**
 * Validates and expands an ACL. Returns undefined if it is invalid or exceeds the request's ACL
 * budget.
 */
export function resolveAcl(
  { settings }: Tree,
  context: WriteContext,
  list: readonly Acl[],
): readonly Acl[] | undefined {
  const fixed = fixupAcl(list, context.identities, settings);
  if (fixed === undefined || fixed === OPEN_ACL) return fixed;
  context.aclBytesLeft -= aclSize(fixed);
  return context.aclBytesLeft < 0 ? undefined : fixed;
}

export function mayAccess(
  tree: Tree,
  id: ZnodeId,
  { identities, perm }: { identities: readonly Identity[]; perm: number },
): boolean {
  const { settings, acls, znodes } = tree;
  const acl = znodes.int(id, ACL);
  if (acl === OPEN_ACL_ID) return true; // Fast path: most znodes are open.
  return isAllowed(acls.get(acl).list, { perm, identities, settings });
}

export function isValidPath(path: string): boolean {
  return validatePath(path) === undefined;
}

/** As in ZooKeeper, the empty path also names the root. */
export function findZnode({ znodes }: Tree, path: string): ZnodeId | undefined {
  return znodes.find(path === "" ? "/" : path);
}

/**
 * Returns the part before the last slash, or undefined if there is no slash or the path contains
 * NUL.
 */
export function parentPathOf(path: string): string | undefined {
  const slash = path.lastIndexOf("/");
  return slash < 0 || path.includes("\0") ? undefined : path.slice(0, slash);
}

export type ZnodeResult =
  | { readonly error: typeof ERRORS.OK; readonly id: ZnodeId }
  | { readonly error: Exclude<ErrorCode, 0> };

/** Finds a znode and checks that the client has the permission `perm` on it. */
export function findAccessible(
  tree: Tree,
  path: string,
  identities: readonly Identity[],
  perm: number,
): ZnodeResult {
  const id = findZnode(tree, path);
  if (id === undefined) return { error: ERRORS.NONODE };
  if (!mayAccess(tree, id, { identities, perm })) return { error: ERRORS.NOAUTH };
  return { error: ERRORS.OK, id };
}
