/**
 * The primitive tree mutations. Callers validate first. These functions maintain the derived state:
 * the digest, the dirty set, the owner indexes, quota usage, the undo log of a multi and the watch
 * triggers.
 */

import { assertDefined } from "../../cluster/base/assert.ts";
import type { AclId } from "./acl.ts";
import type { Trigger } from "./batch.ts";
import { addHash, subtractHash } from "./digest.ts";
import {
  cloneCapacityLog2,
  grownCapacityLog2,
  iterationOrder,
  javaHash,
  MIN_CHILDREN_LOG2,
} from "./java-order.ts";
import {
  encodeUsage,
  findPathQuota,
  measureSubtree,
  parseStatsPath,
  readUsage,
  type Usage,
} from "./path-quota.ts";
import type { Session } from "./session-table.ts";
import type { Tree } from "./state.ts";
import {
  ACL,
  AVERSION,
  CHILD_COUNT,
  CHILDREN_LOG2,
  CTIME,
  CVERSION,
  CZXID,
  DATA_HASH_A,
  DATA_HASH_B,
  LAST_CHILD,
  MTIME,
  MZXID,
  NEXT,
  NO_ZNODE,
  OP_INDEX,
  OWNER,
  ownerKind,
  PARENT,
  PATH_HASH_A,
  PATH_HASH_B,
  PREVIOUS,
  PZXID,
  packBytes,
  packedSize,
  VERSION,
  type ZnodeId,
} from "./znode.ts";

/** State shared by all changes made under one zxid. */
export interface TreeTransaction {
  readonly zxid: number;
  readonly wallMs: number;
  /** Index of the current operation within a multi. */
  opIndex: number;
  readonly triggers: Trigger[];
}

export interface NewZnode {
  readonly path: string;
  readonly parent: ZnodeId;
  readonly data: Uint8Array | undefined;
  /** A reference already acquired for this znode. */
  readonly acl: AclId;
  readonly owner: number;
}

export function createZnode(tree: Tree, transaction: TreeTransaction, node: NewZnode): ZnodeId {
  const { znodes } = tree;
  const { zxid, wallMs, opIndex, triggers } = transaction;
  const { parent } = node;
  beforeChange(tree, parent);
  saveForUndo(tree, znodes.int(parent, LAST_CHILD));
  const id = addZnode(tree, node);
  znodes.setDouble(id, CZXID, zxid);
  znodes.setDouble(id, MZXID, zxid);
  znodes.setDouble(id, PZXID, zxid);
  znodes.setDouble(id, CTIME, wallMs);
  znodes.setDouble(id, MTIME, wallMs);
  znodes.setInt(id, OP_INDEX, opIndex);
  tree.undo?.changes.push({ id, isCreation: true });
  indexOwner(tree, id);
  afterChange(tree, id);
  countCreation(tree, parent, zxid);
  afterChange(tree, parent);
  addUsage(tree, node.path, { count: 1, bytes: node.data?.byteLength ?? 0 });
  recountUsage(tree, id);
  triggers.push(buildTrigger(tree, id, { type: "nodeCreated", zxid }));
  triggers.push(buildTrigger(tree, parent, { type: "nodeChildrenChanged", zxid }));
  return id;
}

/** Allocates and links a znode. The caller sets its Stat fields and then calls `afterChange`. */
export function addZnode(tree: Tree, { path, parent, data, acl, owner }: NewZnode): ZnodeId {
  const { znodes, hasher } = tree;
  const id = znodes.allocate(path);
  if (parent !== NO_ZNODE) {
    znodes.link(id, parent);
    const capacityLog2 = znodes.int(parent, CHILDREN_LOG2);
    const count = znodes.int(parent, CHILD_COUNT);
    znodes.setInt(parent, CHILDREN_LOG2, grownCapacityLog2(capacityLog2, count, MIN_CHILDREN_LOG2));
  }
  hasher.reset();
  hasher.text(path);
  znodes.setInt(id, PATH_HASH_A, hasher.a);
  znodes.setInt(id, PATH_HASH_B, hasher.b);
  setData(tree, id, data);
  znodes.setInt(id, ACL, acl);
  znodes.setDouble(id, OWNER, owner);
  tree.dataSize += path.length;
  return id;
}

export function deleteZnode(tree: Tree, { zxid, triggers }: TreeTransaction, id: ZnodeId): void {
  const { znodes, undo } = tree;
  const path = znodes.pathOf(id);
  const parent = znodes.int(id, PARENT);
  beforeChange(tree, parent);
  saveForUndo(tree, znodes.int(id, PREVIOUS));
  saveForUndo(tree, znodes.int(id, NEXT));
  beforeChange(tree, id);
  triggers.push(buildTrigger(tree, id, { type: "nodeDeleted", zxid }));
  triggers.push(buildTrigger(tree, parent, { type: "nodeChildrenChanged", zxid }));
  unindexOwner(tree, id);
  znodes.unlink(id);
  znodes.unindex(id);
  tree.dataSize -= path.length + packedSize(znodes.data(id));
  tree.removedPaths.add(path);
  znodes.setDouble(parent, PZXID, Math.max(zxid, znodes.double(parent, PZXID)));
  afterChange(tree, parent);
  addUsage(tree, path, { count: -1, bytes: -packedSize(znodes.data(id)) });
  if (undo === undefined) {
    tree.acls.release(znodes.int(id, ACL));
    znodes.free(id);
  } else {
    undo.changes.push({ id, isCreation: false });
  }
}

export interface DataChange {
  readonly data: Uint8Array | undefined;
  readonly version: number;
}

export function changeData(
  tree: Tree,
  { zxid, wallMs, triggers }: TreeTransaction,
  id: ZnodeId,
  { data, version }: DataChange,
): void {
  const { znodes } = tree;
  const growth = (data?.byteLength ?? 0) - packedSize(znodes.data(id));
  if (growth !== 0) addUsage(tree, znodes.pathOf(id), { count: 0, bytes: growth });
  beforeChange(tree, id);
  setData(tree, id, data);
  znodes.setInt(id, VERSION, version);
  znodes.setDouble(id, MZXID, zxid);
  znodes.setDouble(id, MTIME, wallMs);
  afterChange(tree, id);
  triggers.push(buildTrigger(tree, id, { type: "nodeDataChanged", zxid }));
}

/**
 * Takes ownership of the caller's reference to `acl`. Not undoable, since a multi cannot contain
 * setACL.
 */
export function changeAcl(tree: Tree, id: ZnodeId, acl: AclId, aversion: number): void {
  const { znodes } = tree;
  beforeChange(tree, id);
  tree.acls.release(znodes.int(id, ACL));
  znodes.setInt(id, ACL, acl);
  znodes.setInt(id, AVERSION, aversion);
  afterChange(tree, id);
}

function buildTrigger(
  { znodes, acls }: Tree,
  id: ZnodeId,
  { type, zxid }: Pick<Trigger, "type" | "zxid">,
): Trigger {
  return { type, path: znodes.pathOf(id), zxid, acl: acls.get(znodes.int(id, ACL)).list };
}

/** Saves the znode for rollback and removes it from the digest. */
function beforeChange(tree: Tree, id: ZnodeId): void {
  saveForUndo(tree, id);
  hashZnode(tree, id);
  subtractHash(tree.sum, tree.hasher);
}

/** Adds the znode to the digest and marks it dirty. */
export function afterChange(tree: Tree, id: ZnodeId): void {
  hashZnode(tree, id);
  addHash(tree.sum, tree.hasher);
  tree.znodes.markDirty(id);
}

/**
 * Increments the parent's child creation count. As in ZooKeeper, it saturates at 2^31 - 1, after
 * which pzxid also stops changing.
 */
function countCreation({ znodes }: Tree, parent: ZnodeId, zxid: number): void {
  const cversion = znodes.int(parent, CVERSION);
  const next = (cversion + 1) | 0;
  if (next <= cversion) return;
  znodes.setInt(parent, CVERSION, next);
  znodes.setDouble(parent, PZXID, zxid);
}

function saveForUndo({ undo, znodes }: Tree, id: ZnodeId): void {
  if (undo === undefined || id === NO_ZNODE || undo.images.has(id)) return;
  undo.images.set(id, znodes.saveImage(id));
}

function setData(tree: Tree, id: ZnodeId, data: Uint8Array | undefined): void {
  const { znodes, hasher } = tree;
  tree.dataSize += (data?.byteLength ?? 0) - packedSize(znodes.data(id));
  znodes.setData(id, packBytes(data));
  hasher.reset();
  if (data !== undefined) hasher.bytes(data);
  znodes.setInt(id, DATA_HASH_A, hasher.a);
  znodes.setInt(id, DATA_HASH_B, hasher.b);
}

function hashZnode({ znodes, acls, hasher }: Tree, id: ZnodeId): void {
  const { hashA, hashB } = acls.get(znodes.int(id, ACL));
  hasher.reset();
  hasher.word(znodes.int(id, PATH_HASH_A));
  hasher.word(znodes.int(id, PATH_HASH_B));
  hasher.word(znodes.int(id, DATA_HASH_A));
  hasher.word(znodes.int(id, DATA_HASH_B));
  hasher.word(hashA);
  hasher.word(hashB);
  for (let field = CZXID; field <= OWNER; field++) hasher.number(znodes.double(id, field));
  for (let field = VERSION; field <= AVERSION; field++) hasher.word(znodes.int(id, field));
  hasher.word(znodes.int(id, OP_INDEX));
  hasher.word(znodes.int(id, CHILDREN_LOG2));
  hasher.finish();
}

// Quota usage (see path-quota.ts).

function addUsage(tree: Tree, path: string, change: Usage): void {
  const quota = findPathQuota(tree, path);
  if (quota === undefined) return;
  const { count, bytes } = readUsage(tree, quota.stats);
  writeUsage(tree, quota.stats, { count: count + change.count, bytes: bytes + change.bytes });
}

/** If the znode is the stats znode of a quota, sets it to the current usage. */
export function recountUsage(tree: Tree, id: ZnodeId): void {
  const path = parseStatsPath(tree, tree.znodes.pathOf(id));
  if (path === undefined) return;
  const usage = measureSubtree(tree, path);
  tree.countedInBatch += usage.count;
  writeUsage(tree, id, usage);
}

/** As in ZooKeeper, this changes neither the version nor the mzxid, and fires no watch. */
function writeUsage(tree: Tree, stats: ZnodeId, usage: Usage): void {
  beforeChange(tree, stats);
  setData(tree, stats, encodeUsage(usage));
  afterChange(tree, stats);
}

// Ephemeral znodes of a session.

/**
 * Returns a session's ephemeral znodes in ZooKeeper's order. ZooKeeper iterates over a clone of its
 * HashSet, which has a minimal table and is filled in the original's iteration order.
 */
export function listEphemerals({ znodes }: Tree, session: Session): ZnodeId[] {
  const inCreationOrder = [...session.ephemerals].sort((left, right) =>
    znodes.compareAge(left, right),
  );
  const inHashSetOrder = sortByHashSetOrder(inCreationOrder, session.ephemeralsLog2);
  return sortByHashSetOrder(inHashSetOrder, cloneCapacityLog2(inHashSetOrder.length));

  function sortByHashSetOrder(ids: readonly ZnodeId[], capacityLog2: number): ZnodeId[] {
    const hashes = Int32Array.from(ids, (id) => javaHash(znodes.pathOf(id)));
    return Array.from(iterationOrder(hashes, capacityLog2), (at) => ids[at] as ZnodeId);
  }
}

/** Deletes a session and its ephemeral znodes, which never have children. */
export function endSession(tree: Tree, transaction: TreeTransaction, session: Session): void {
  for (const id of listEphemerals(tree, session)) deleteZnode(tree, transaction, id);
  tree.sessions.remove(session);
}

// Rollback. The operations of a multi are applied one at a time. If one fails, the undo log
// restores the tree exactly, including sibling order.

export function beginMulti(tree: Tree): void {
  tree.undo = {
    sum: { ...tree.sum },
    dataSize: tree.dataSize,
    images: new Map(),
    changes: [],
    ephemeralsCapacities: new Map(),
  };
}

/** Frees the deleted znodes, which were kept in case of a rollback. */
export function commitMulti(tree: Tree): void {
  const { changes } = assertDefined(tree.undo, "the undo log");
  tree.undo = undefined;
  for (const { id, isCreation } of changes) {
    if (isCreation) continue;
    tree.acls.release(tree.znodes.int(id, ACL));
    tree.znodes.free(id);
  }
}

export function rollBackMulti(tree: Tree): void {
  const { changes, images, ephemeralsCapacities, sum, dataSize } = assertDefined(
    tree.undo,
    "the undo log",
  );
  const { znodes, acls, sessions } = tree;
  tree.undo = undefined;
  for (const { id, isCreation } of changes.toReversed()) {
    if (isCreation) {
      unindexOwner(tree, id);
      znodes.unindex(id);
    } else {
      znodes.reindex(id);
      indexOwner(tree, id);
    }
  }
  for (const image of images.values()) znodes.restore(image);
  for (const [session, capacityLog2] of ephemeralsCapacities)
    sessions.setEphemeralsLog2(session, capacityLog2);
  // Ids of deleted znodes are not reused during a multi, so freeing the created ones cannot affect
  // a restored one.
  for (const { id, isCreation } of changes) {
    if (!isCreation) continue;
    acls.release(znodes.int(id, ACL));
    znodes.free(id);
  }
  tree.dataSize = dataSize;
  tree.sum.a = sum.a;
  tree.sum.b = sum.b;
}

// Indexes of ephemeral, container and TTL znodes, so that removing them needs no tree scan.

export function indexOwner(tree: Tree, id: ZnodeId): void {
  const owner = tree.znodes.double(id, OWNER);
  const kind = ownerKind(owner);
  if (kind === "container") tree.containers.add(id);
  else if (kind === "ttl") tree.ttls.add(id);
  else if (kind === "session") {
    const session = assertDefined(tree.sessions.find(owner), "the session of an ephemeral node");
    saveEphemeralsCapacity(tree, session);
    tree.sessions.addEphemeral(session, id);
    tree.ephemeralCount += 1;
  }
}

export function unindexOwner(tree: Tree, id: ZnodeId): void {
  const owner = tree.znodes.double(id, OWNER);
  const kind = ownerKind(owner);
  if (kind === "container") tree.containers.delete(id);
  else if (kind === "ttl") tree.ttls.delete(id);
  else if (kind === "session") {
    assertDefined(tree.sessions.find(owner), "the session of an ephemeral node").ephemerals.delete(
      id,
    );
    tree.ephemeralCount -= 1;
  }
}

function saveEphemeralsCapacity({ undo }: Tree, session: Session): void {
  if (undo === undefined || undo.ephemeralsCapacities.has(session)) return;
  undo.ephemeralsCapacities.set(session, session.ephemeralsLog2);
}
