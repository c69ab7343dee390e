/**
 * Builds a monitor's store from a snapshot (invariant L9).
 *
 * The store has the znodes, but no sessions, settings, membership or Paxos log. Its monitors
 * bootstrap like empty ones, so they take their members from zoo.cfg and pick a new ensemble ID.
 */
import { assertDefined } from "../../cluster/base/assert.ts";
import { compareBytes } from "../../cluster/base/bytes.ts";
import { ClusterError } from "../../cluster/base/error.ts";
import { type KeyValue, type KvStore, type Write, writeSize } from "../../cluster/kv/store.ts";
import { promiseWrite } from "../paxos/keys.ts";
import { snapshotWrite } from "../replica/storage.ts";
import { MAX_EPOCH } from "../tree/batch.ts";
import { addZnode, afterChange, endSession, indexOwner } from "../tree/mutation.ts";
import { takeDirtyRecords } from "../tree/snapshot.ts";
import { createState, lastZxid, type Tree } from "../tree/state.ts";
import { SYSTEM_PATHS } from "../tree/system-nodes.ts";
import { createTree } from "../tree/tree.ts";
import {
  ACL,
  AVERSION,
  CHILDREN_LOG2,
  CTIME,
  CVERSION,
  CZXID,
  MTIME,
  MZXID,
  NO_ZNODE,
  OP_INDEX,
  OWNER,
  PARENT,
  PZXID,
  ROOT,
  unpackBytes,
  VERSION,
  type ZnodeId,
} from "../tree/znode.ts";
import type { TreeSnapshot } from "./snapshot-file.ts";

/** Leader elections assumed to have happened after the snapshot. Each one begins a zxid epoch. */
export const ZXID_EPOCH_MARGIN = 10_000;
/** Children assumed to have been created under each parent after the snapshot. */
export const SEQUENCE_MARGIN = 1_000_000;
/** The margin never takes a sequence counter beyond half of its range. */
const MAX_RAISED_SEQUENCE = 2 ** 30;
const RESTORED_SLOT = 1;
const BATCH_BYTES = 4 << 20;

/** The contents of a restored store, which are the same for every member. */
export interface RestoredTree {
  readonly records: readonly KeyValue[];
  readonly zxid: number;
  readonly znodeCount: number;
  readonly droppedSessions: number;
  readonly droppedEphemerals: number;
}

/**
 * Raises the zxid above the snapshot's and above `knownZxid`, unless the snapshot is the result of
 * a recovery, which has already done so. Modifies the snapshot's tree.
 */
export function restoreTree({ tree, isRecovered }: TreeSnapshot, knownZxid = 0): RestoredTree {
  if (isRecovered) return extractZnodes(tree);
  const epoch = Math.max(tree.epoch, zxidEpoch(knownZxid)) + ZXID_EPOCH_MARGIN;
  if (epoch + ZXID_EPOCH_MARGIN > MAX_EPOCH) {
    const message = `cannot restore at zxid epoch ${epoch}: the limit of ${MAX_EPOCH} is too close`;
    throw new ClusterError("SNAPSHOT_INVALID", message);
  }
  return extractZnodes(tree, { epoch, counter: 0 }, SEQUENCE_MARGIN);
}

/** Ends all sessions of `tree` and returns the records of a new tree with the remaining znodes. */
export function extractZnodes(
  tree: Tree,
  { epoch, counter }: Pick<Tree, "epoch" | "counter"> = tree,
  sequenceMargin = 0,
): RestoredTree {
  const dropped = { droppedSessions: tree.sessions.count, droppedEphemerals: tree.ephemeralCount };
  for (const session of [...tree.sessions.all()]) {
    endSession(tree, { zxid: lastZxid(tree), wallMs: 0, opIndex: 0, triggers: [] }, session);
  }
  const copy = Object.assign(createState(), { epoch, counter });
  const pending = [ROOT];
  for (let id = pending.pop(); id !== undefined; id = pending.pop()) {
    if (tree.znodes.pathOf(id) === SYSTEM_PATHS.config) {
      const empty = createTree();
      const config = assertDefined(empty.znodes.find(SYSTEM_PATHS.config), "the config znode");
      copyZnode(empty, config, copy, 0);
      continue;
    }
    copyZnode(tree, id, copy, sequenceMargin);
    for (const child of tree.znodes.children(id)) pending.push(child);
  }
  const records = takeDirtyRecords(copy, RESTORED_SLOT)
    .flatMap((write): KeyValue[] => (write.type === "put" ? [[write.key, write.value]] : []))
    .sort(([left], [right]) => compareBytes(left, right));
  return { ...dropped, records, zxid: lastZxid(copy), znodeCount: copy.znodes.count };
}

function copyZnode({ znodes, acls }: Tree, id: ZnodeId, to: Tree, sequenceMargin: number): void {
  const parent = id === ROOT ? NO_ZNODE : to.znodes.find(znodes.pathOf(znodes.int(id, PARENT)));
  const copy = addZnode(to, {
    path: znodes.pathOf(id),
    parent: assertDefined(parent, "the copy of the parent"),
    data: unpackBytes(znodes.data(id)),
    acl: to.acls.acquire(acls.get(znodes.int(id, ACL)).list),
    owner: znodes.double(id, OWNER),
  });
  for (const field of [CZXID, MZXID, PZXID, CTIME, MTIME]) {
    to.znodes.setDouble(copy, field, znodes.double(id, field));
  }
  for (const field of [VERSION, AVERSION, OP_INDEX, CHILDREN_LOG2]) {
    to.znodes.setInt(copy, field, znodes.int(id, field));
  }
  // Do not raise a count of 0: an empty container is deleted once its count is positive.
  const created = znodes.int(id, CVERSION);
  const raised = created === 0 ? 0 : Math.min(created + sequenceMargin, MAX_RAISED_SEQUENCE);
  to.znodes.setInt(copy, CVERSION, Math.max(created, raised));
  indexOwner(to, copy);
  afterChange(to, copy);
}

/** Writes the tree to an empty store. The store is unusable if this is interrupted. */
export async function writeRestoredTree(store: KvStore, tree: RestoredTree): Promise<void> {
  // The first leader's round becomes its zxid epoch, which must be above the tree's.
  let writes: Write[] = [promiseWrite({ round: zxidEpoch(tree.zxid), node: 0 })];
  let size = 0;
  for (const [key, value] of tree.records) {
    if (size >= BATCH_BYTES) {
      await store.batch(writes, { durable: true });
      writes = [];
      size = 0;
    }
    const write = snapshotWrite(0, { type: "put", key, value });
    writes.push(write);
    size += writeSize(write);
  }
  await store.batch(writes, { durable: true });
}

function zxidEpoch(zxid: number): number {
  return Math.floor(zxid / 2 ** 32);
}
