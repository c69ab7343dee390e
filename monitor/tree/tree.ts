/**
 * The replicated state machine: the znode tree and its sessions, like ZooKeeper's DataTree.
 * Applying a batch reads only the state and the batch, so members that apply the same batches have
 * the same state and digest (invariant M5).
 *
 * A batch is applied only if it is the next one of the current epoch or the first one of a later
 * epoch. Any other batch is rejected. Paxos may keep an arbitrary subset of a deposed leader's
 * in-flight batches; this rule reduces them to a prefix, so a client never sees a later request
 * succeed and an earlier one lost (invariant M2).
 */
import { assert } from "../../cluster/base/assert.ts";
import { equalBytes } from "../../cluster/base/bytes.ts";
import { ERRORS } from "../../cluster/zookeeper/protocol/errors.ts";
import { OPCODES } from "../../cluster/zookeeper/protocol/records.ts";
import type { WriteContext } from "./access.ts";
import { aclBudget } from "./acl.ts";
import {
  type Batch,
  type BatchOutcome,
  type Entry,
  type EntryOf,
  MAX_EPOCH,
  NO_TRIGGERS,
  type Outcome,
  type Trigger,
} from "./batch.ts";
import { addHash, toDigest } from "./digest.ts";
import { endSession } from "./mutation.ts";
import { applyRequest, OK_REPLY, type Reply } from "./request.ts";
import { type ConnectionRef, MAX_SESSIONS, type Session, type SessionId } from "./session-table.ts";
import { createState, lastZxid, type Tree, zxidsLeft } from "./state.ts";
import { addSystemNodes, applySettings } from "./system-nodes.ts";
import { applyReap } from "./write.ts";

export function createTree(): Tree {
  const tree = createState();
  addSystemNodes(tree);
  return tree;
}

/** Called after each entry is applied and before the next one. */
export type EntryObserver = (entry: Entry, outcome: Outcome) => void;

/**
 * Applies all entries of a batch, or none if it is out of order or would exhaust the epoch's zxids.
 */
export function applyBatch(tree: Tree, batch: Batch, observe?: EntryObserver): BatchOutcome {
  assert(batch.epoch <= MAX_EPOCH, `epoch ${batch.epoch} exceeds the maximum of ${MAX_EPOCH}`);
  const isNewEpoch = batch.epoch > tree.epoch;
  if (!isInOrder(tree, batch)) return { isRejected: true };
  // A new epoch resets the counter, and no single batch can exhaust it.
  if (!isNewEpoch && batch.entries.length > zxidsLeft(tree)) return { isRejected: true };
  if (isNewEpoch) {
    tree.epoch = batch.epoch;
    tree.counter = 0;
  }
  tree.nextIndex = batch.index + 1;
  tree.countedInBatch = 0;
  const outcomes = batch.entries.map((entry) => {
    const outcome = applyEntry(tree, entry, batch);
    observe?.(entry, outcome);
    return outcome;
  });
  return { isRejected: false, outcomes };
}

function isInOrder({ epoch, nextIndex }: Tree, batch: Batch): boolean {
  if (batch.epoch > epoch) return batch.index === 0;
  return batch.epoch === epoch && batch.index === nextIndex;
}

/** A 64-bit hash of the whole replicated state, for detecting divergence between members. */
export function computeDigest({ sum, hasher, ...tree }: Tree): bigint {
  const { settings } = tree;
  hasher.reset();
  hasher.word(tree.rulesVersion);
  hasher.number(tree.epoch);
  hasher.number(tree.nextIndex);
  hasher.number(tree.counter);
  hasher.text(settings.superDigest);
  hasher.bytes(settings.config);
  hasher.word(packFlags([settings.skipAcl, settings.extendedTypes, settings.ipv6Acls]));
  if (settings.quota !== undefined) {
    hasher.number(settings.quota.maxBytes);
    hasher.text(settings.quota.clusterDigest);
  }
  if (settings.saslAcls !== undefined) hasher.word(packFlags([settings.saslAcls]));
  if (settings.pathQuotas !== undefined) hasher.word(packFlags([settings.pathQuotas.isEnforced]));
  if (settings.x509Acls !== undefined) hasher.word(packFlags([settings.x509Acls]));
  hasher.finish();
  const total = { ...sum };
  addHash(total, hasher);
  return toDigest(total);
}

function packFlags(flags: readonly boolean[]): number {
  return flags.reduce((word, flag) => word * 2 + (flag ? 1 : 0), 0);
}

// Applying one entry.
//
// As in ZooKeeper, every write consumes a zxid, even if it fails; moving a session or changing
// settings does not (invariant M3). A request is applied once, and only after all earlier requests
// of its connection, so forwarding it again after a leader change is safe (invariant M4).

export function applyEntry(tree: Tree, entry: Entry, { wallMs }: Batch): Outcome {
  switch (entry.type) {
    case "request":
      return applyRequestEntry(tree, entry, wallMs);
    case "createSession":
      return createSession(tree, entry, wallMs);
    case "attachSession":
      return attachSession(tree, entry);
    case "expireSession":
      return expireSession(tree, entry, wallMs);
    case "reap":
      return runTransaction(tree, { ...NO_CLIENT, wallMs }, (context) => ({
        error: applyReap(tree, context, entry),
      }));
    case "settings":
      return replaceSettings(tree, entry, wallMs);
  }
}

function applyRequestEntry(tree: Tree, entry: EntryOf<"request">, wallMs: number): Outcome {
  const session = tree.sessions.find(entry.session);
  const isAttached = session !== undefined && isAttachedTo(session, entry);
  const sequenceGap = isAttached ? entry.sequence - session.lastSequence : 1;
  if (sequenceGap < 1) return outcomeWithoutZxid(tree, entry, "duplicate");
  if (sequenceGap > 1) return outcomeWithoutZxid(tree, entry, "skipped");
  const { identities, body } = entry;
  const aclBytesLeft = aclBudget(body.byteLength);
  return runTransaction(
    tree,
    { wallMs, session: entry.session, identities, aclBytesLeft },
    (context) => {
      if (session === undefined) return { error: ERRORS.SESSIONEXPIRED };
      if (!isAttached) return { error: ERRORS.SESSIONMOVED };
      if (entry.op === OPCODES.closeSession) return closeSession(tree, context, session);
      tree.sessions.setLastSequence(session, entry.sequence);
      return applyRequest(tree, context, entry);
    },
  );
}

function createSession(tree: Tree, entry: EntryOf<"createSession">, wallMs: number): Outcome {
  const existing = tree.sessions.findByCreator(entry);
  if (existing !== undefined) return outcomeWithoutZxid(tree, { session: existing.id });
  const { serverId, connection, timeoutMs, password } = entry;
  const outcome = runTransaction(tree, { ...NO_CLIENT, wallMs }, ({ zxid }) => {
    if (tree.sessions.count >= MAX_SESSIONS) return { error: ERRORS.SYSTEMERROR };
    tree.sessions.add({
      id: zxid,
      password: Uint8Array.from(password),
      creator: { serverId, connection },
      timeoutMs,
      serverId,
      connection,
      lastSequence: 0,
      ephemeralsLog2: 0,
      ephemerals: new Set(),
    });
    return OK_REPLY;
  });
  return outcome.error === ERRORS.OK ? { ...outcome, session: outcome.zxid } : outcome;
}

function attachSession(tree: Tree, entry: EntryOf<"attachSession">): Outcome {
  const session = tree.sessions.find(entry.session);
  if (session === undefined)
    return { ...outcomeWithoutZxid(tree, entry), error: ERRORS.SESSIONEXPIRED };
  if (!equalBytes(session.password, entry.password)) {
    return { ...outcomeWithoutZxid(tree, entry), error: ERRORS.AUTHFAILED };
  }
  // A duplicate attach must not reset the session's request sequence.
  if (isAttachedTo(session, entry)) return outcomeWithoutZxid(tree, entry);
  // A session never moves back to an earlier connection, so a different `from` marks a stale
  // attach.
  if (!isAttachedTo(session, entry.from)) return outcomeWithoutZxid(tree, entry, "skipped");
  tree.sessions.move(session, entry, entry.timeoutMs);
  return outcomeWithoutZxid(tree, entry);
}

function expireSession(tree: Tree, entry: EntryOf<"expireSession">, wallMs: number): Outcome {
  return runTransaction(tree, { ...NO_CLIENT, wallMs, session: entry.session }, (context) => {
    const session = tree.sessions.find(entry.session);
    return session === undefined
      ? { error: ERRORS.SESSIONEXPIRED }
      : closeSession(tree, context, session);
  });
}

function replaceSettings(tree: Tree, { settings }: EntryOf<"settings">, wallMs: number): Outcome {
  const triggers: Trigger[] = [];
  applySettings(tree, { zxid: lastZxid(tree), wallMs, opIndex: 0, triggers }, settings);
  return { kind: "applied", zxid: lastZxid(tree), error: ERRORS.OK, triggers };
}

type WriteSource = Pick<WriteContext, "wallMs" | "session" | "identities" | "aclBytesLeft">;
const NO_CLIENT = { session: 0, identities: [], aclBytesLeft: 0 };

/** Allocates a zxid and runs `apply` under it. */
function runTransaction(
  tree: Tree,
  { wallMs, session, identities, aclBytesLeft }: WriteSource,
  apply: (context: WriteContext) => Reply,
): Outcome {
  tree.counter += 1;
  const triggers: Trigger[] = [];
  const context: WriteContext = {
    zxid: lastZxid(tree),
    wallMs,
    opIndex: 0,
    triggers,
    session,
    identities,
    aclBytesLeft,
    quotaWarning: undefined,
  };
  const { error, response } = apply(context);
  const sessionId = session === NO_CLIENT.session ? undefined : session;
  return {
    kind: "applied",
    zxid: lastZxid(tree),
    error,
    response,
    session: sessionId,
    triggers,
    quotaWarning: context.quotaWarning,
  };
}

/** The outcome of an entry that consumes no zxid. */
function outcomeWithoutZxid(
  tree: Tree,
  { session }: { readonly session: SessionId },
  kind: Outcome["kind"] = "applied",
): Outcome {
  return { kind, zxid: lastZxid(tree), error: ERRORS.OK, session, triggers: NO_TRIGGERS };
}

function closeSession(tree: Tree, context: WriteContext, session: Session): Reply {
  endSession(tree, context, session);
  return OK_REPLY;
}

function isAttachedTo(session: Session, { serverId, connection }: ConnectionRef): boolean {
  return session.serverId === serverId && session.connection === connection;
}
