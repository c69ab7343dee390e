/**
 * The write operations: create, delete, setData, setACL and check. Checks run in ZooKeeper's order,
 * so that a request with several problems gets the same error code.
 */
import { type Acl, PERMS } from "../../cluster/zookeeper/protocol/acl.ts";
import { ERRORS, type ErrorCode } from "../../cluster/zookeeper/protocol/errors.ts";
import { sequentialPath } from "../../cluster/zookeeper/protocol/path.ts";
import { ANY_VERSION } from "../../cluster/zookeeper/protocol/records.ts";
import {
  findAccessible,
  findZnode,
  isValidPath,
  mayAccess,
  parentPathOf,
  resolveAcl,
  type WriteContext,
  type ZnodeResult,
} from "./access.ts";
import { aclCost } from "./acl.ts";
import type { EntryOf } from "./batch.ts";
import {
  changeAcl,
  changeData,
  createZnode,
  deleteZnode,
  type TreeTransaction,
} from "./mutation.ts";
import { exceedsPathQuota, validateQuotaZnode } from "./path-quota.ts";
import { allowedShare, exceedsQuota, ZNODE_OVERHEAD } from "./quota.ts";
import type { Tree } from "./state.ts";
import { isSystemPath } from "./system-nodes.ts";
import {
  ACL,
  AVERSION,
  CHILD_COUNT,
  CONTAINER_OWNER,
  CVERSION,
  isEphemeral,
  MAX_TTL,
  MAX_ZNODES,
  MTIME,
  NO_OWNER,
  NO_ZNODE,
  OWNER,
  ownerKind,
  PARENT,
  packedSize,
  ttlOf,
  ttlOwner,
  VERSION,
  type ZnodeId,
} from "./znode.ts";

interface CreateMode {
  readonly isEphemeral: boolean;
  readonly isSequential: boolean;
  readonly isContainer: boolean;
  readonly hasTtl: boolean;
}

const PLAIN = { isEphemeral: false, isSequential: false, isContainer: false, hasTtl: false };
/** Indexed by the request's `flags`. */
const MODES: readonly CreateMode[] = [
  PLAIN,
  { ...PLAIN, isEphemeral: true },
  { ...PLAIN, isSequential: true },
  { ...PLAIN, isEphemeral: true, isSequential: true },
  { ...PLAIN, isContainer: true },
  { ...PLAIN, hasTtl: true },
  { ...PLAIN, hasTtl: true, isSequential: true },
];

export function createMode(flags: number): CreateMode | undefined {
  return MODES[flags];
}

/** The `ttl` of a request without one. */
export const NO_TTL = -1;

export interface CreateCommand {
  readonly path: string;
  readonly data?: Uint8Array | undefined;
  readonly acl: readonly Acl[];
  readonly flags: number;
  readonly ttl: number;
  /**
   * The kind of znode to create. As in ZooKeeper, `flags` alone do not decide it: create with the
   * container flag makes an ordinary znode, and createContainer always makes a container.
   */
  readonly kind: "ordinary" | "container" | "ttl";
}

export function applyCreate(
  tree: Tree,
  context: WriteContext,
  command: CreateCommand,
): ZnodeResult {
  const mode = createMode(command.flags);
  if (mode === undefined) return { error: ERRORS.BADARGUMENTS };
  if (mode.hasTtl && !tree.settings.extendedTypes) return { error: ERRORS.UNIMPLEMENTED };
  if (!isValidTtl(command, mode)) return { error: ERRORS.BADARGUMENTS };
  const parentPath = parentPathOf(command.path);
  if (parentPath === undefined) return { error: ERRORS.BADARGUMENTS };
  const { identities } = context;
  const acl = resolveAcl(tree, context, command.acl);
  if (acl === undefined) return { error: ERRORS.INVALIDACL };
  const parent = findZnode(tree, parentPath);
  if (parent === undefined) return { error: ERRORS.NONODE };
  if (!mayAccess(tree, parent, { identities, perm: PERMS.CREATE })) return { error: ERRORS.NOAUTH };
  const path = mode.isSequential
    ? sequentialPath(command.path, tree.znodes.int(parent, CVERSION))
    : command.path;
  const error = validateNewPath(tree, path, parent);
  if (error !== undefined) return { error };
  const maxCount = MAX_ZNODES * allowedShare(tree.settings, identities);
  if (tree.znodes.count >= maxCount) return { error: ERRORS.SYSTEMERROR };
  const bytes = command.data?.byteLength ?? 0;
  if (exceedsPathQuota(tree, context, path, { count: 1, bytes })) {
    return { error: ERRORS.QUOTAEXCEEDED };
  }
  const growth = ZNODE_OVERHEAD + path.length + bytes + aclCost(acl);
  if (exceedsQuota(tree, identities, growth)) return { error: ERRORS.QUOTAEXCEEDED };
  const id = createZnode(tree, context, {
    path,
    parent,
    data: command.data,
    acl: tree.acls.acquire(acl),
    owner: ownerOf(command, mode, context),
  });
  return { error: ERRORS.OK, id };
}

function validateNewPath(
  tree: Tree,
  path: string,
  parent: ZnodeId,
): Exclude<ErrorCode, 0> | undefined {
  const { znodes, settings } = tree;
  if (!isValidPath(path)) return ERRORS.BADARGUMENTS;
  if (znodes.find(path) !== undefined) return ERRORS.NODEEXISTS;
  if (isEphemeral(znodes.double(parent, OWNER), settings)) return ERRORS.NOCHILDRENFOREPHEMERALS;
  return validateQuotaZnode(tree, path);
}

/** Rejects createTTL without a TTL, which ZooKeeper accepts and then crashes on. */
function isValidTtl({ ttl, kind }: CreateCommand, { hasTtl }: CreateMode): boolean {
  return hasTtl ? ttl > 0 && ttl <= MAX_TTL : ttl < 0 && kind !== "ttl";
}

function ownerOf(
  { kind, ttl }: CreateCommand,
  mode: CreateMode,
  { session }: WriteContext,
): number {
  if (kind === "container") return CONTAINER_OWNER;
  if (kind === "ttl") return ttlOwner(ttl);
  return mode.isEphemeral ? session : NO_OWNER;
}

// delete, and removal of empty containers and expired TTL znodes.

export interface VersionedCommand {
  readonly path: string;
  readonly version: number;
}

export function applyDelete(
  tree: Tree,
  context: WriteContext,
  { path, version }: VersionedCommand,
): ErrorCode {
  const { znodes } = tree;
  const parentPath = parentPathOf(path);
  if (parentPath === undefined || isSystemPath(path)) return ERRORS.BADARGUMENTS;
  const parent = findZnode(tree, parentPath);
  if (parent === undefined) return ERRORS.NONODE;
  const { identities } = context;
  if (!mayAccess(tree, parent, { identities, perm: PERMS.DELETE })) return ERRORS.NOAUTH;
  const id = znodes.find(path);
  if (id === undefined) return ERRORS.NONODE;
  if (!matchesVersion(znodes.int(id, VERSION), version)) return ERRORS.BADVERSION;
  if (znodes.int(id, CHILD_COUNT) > 0) return ERRORS.NOTEMPTY;
  deleteZnode(tree, context, id);
  return ERRORS.OK;
}

export function applyReap(
  tree: Tree,
  transaction: TreeTransaction,
  { path, kind }: EntryOf<"reap">,
): ErrorCode {
  const id = tree.znodes.find(path);
  if (id === undefined) return ERRORS.NONODE;
  const { znodes } = tree;
  if (znodes.int(id, CHILD_COUNT) > 0) return ERRORS.NOTEMPTY;
  if (ownerKind(znodes.double(id, OWNER)) !== kind) return ERRORS.BADVERSION;
  if (!canBeReaped(tree, id, transaction.wallMs)) return ERRORS.BADVERSION;
  deleteZnode(tree, transaction, id);
  return ERRORS.OK;
}

export interface ReapableZnode {
  readonly path: string;
  readonly kind: "container" | "ttl";
}

/** Returns up to `maxCount` znodes that can be reaped at `wallMs`, for the leader to propose. */
export function findReapable(
  tree: Tree,
  { wallMs, maxCount }: { wallMs: number; maxCount: number },
): ReapableZnode[] {
  const found: ReapableZnode[] = [];
  for (const [kind, ids] of [
    ["container", tree.containers] as const,
    ["ttl", tree.ttls] as const,
  ]) {
    for (const id of ids) {
      if (found.length >= maxCount) return found;
      if (!canBeReaped(tree, id, wallMs)) continue;
      found.push({ path: tree.znodes.pathOf(id), kind });
    }
  }
  return found;
}

/** A container is reaped only after it has had a child. */
function canBeReaped({ znodes }: Tree, id: ZnodeId, wallMs: number): boolean {
  if (znodes.int(id, CHILD_COUNT) > 0 || znodes.int(id, PARENT) === NO_ZNODE) return false;
  const owner = znodes.double(id, OWNER);
  if (ownerKind(owner) === "container") return znodes.int(id, CVERSION) > 0;
  return wallMs - znodes.double(id, MTIME) > ttlOf(owner);
}

// setData, setACL and check: versioned operations on an existing znode.

export interface SetDataCommand extends VersionedCommand {
  readonly data?: Uint8Array | undefined;
}

export function applySetData(
  tree: Tree,
  context: WriteContext,
  command: SetDataCommand,
): ZnodeResult {
  if (!isValidPath(command.path)) return { error: ERRORS.BADARGUMENTS };
  const found = findAccessible(tree, command.path, context.identities, PERMS.WRITE);
  if (found.error !== ERRORS.OK) return found;
  const growth = (command.data?.byteLength ?? 0) - packedSize(tree.znodes.data(found.id));
  if (exceedsPathQuota(tree, context, command.path, { count: 0, bytes: growth })) {
    return { error: ERRORS.QUOTAEXCEEDED };
  }
  const current = tree.znodes.int(found.id, VERSION);
  if (!matchesVersion(current, command.version)) return { error: ERRORS.BADVERSION };
  if (exceedsQuota(tree, context.identities, growth)) return { error: ERRORS.QUOTAEXCEEDED };
  changeData(tree, context, found.id, { data: command.data, version: nextVersion(current) });
  return found;
}

export interface SetAclCommand extends VersionedCommand {
  readonly acl: readonly Acl[];
}

export function applySetAcl(
  tree: Tree,
  context: WriteContext,
  command: SetAclCommand,
): ZnodeResult {
  if (!isValidPath(command.path)) return { error: ERRORS.BADARGUMENTS };
  const acl = resolveAcl(tree, context, command.acl);
  if (acl === undefined) return { error: ERRORS.INVALIDACL };
  const found = findAccessible(tree, command.path, context.identities, PERMS.ADMIN);
  if (found.error !== ERRORS.OK) return found;
  const current = tree.znodes.int(found.id, AVERSION);
  if (!matchesVersion(current, command.version)) return { error: ERRORS.BADVERSION };
  const growth = aclCost(acl) - aclCost(tree.acls.get(tree.znodes.int(found.id, ACL)).list);
  if (exceedsQuota(tree, context.identities, growth)) return { error: ERRORS.QUOTAEXCEEDED };
  changeAcl(tree, found.id, tree.acls.acquire(acl), nextVersion(current));
  return found;
}

export function applyCheck(
  tree: Tree,
  context: WriteContext,
  command: VersionedCommand,
): ZnodeResult {
  if (!isValidPath(command.path)) return { error: ERRORS.BADARGUMENTS };
  const found = findAccessible(tree, command.path, context.identities, PERMS.READ);
  if (found.error !== ERRORS.OK) return found;
  const current = tree.znodes.int(found.id, VERSION);
  return matchesVersion(current, command.version) ? found : { error: ERRORS.BADVERSION };
}

function matchesVersion(current: number, expected: number): boolean {
  return expected === ANY_VERSION || expected === current;
}

/** Versions are signed 32-bit integers and wrap around. */
function nextVersion(version: number): number {
  return (version + 1) | 0;
}
