/**
 * Catch-up from any member that is ahead, leader or not. That member sends committed log entries,
 * or a snapshot if its log has been trimmed (invariant M6).
 */
import { assert } from "../../cluster/base/assert.ts";
import { equalBytes } from "../../cluster/base/bytes.ts";
import type { Write } from "../../cluster/kv/store.ts";
import { entryDelete, entryWrite } from "./keys.ts";
import {
  type ConsensusEvent,
  type ConsensusState,
  type Effects,
  MAX_MESSAGE_BYTES,
  MAX_MESSAGE_SLOTS,
  type MessageOf,
  type NodeId,
  send,
  splitPayload,
} from "./state.ts";

const FETCH_INTERVAL_MS = 100;

/**
 * A leader must ignore a delayed fetch response, which may hold values chosen in a later round. Its
 * commit index tells followers that its own proposals were chosen, so adopting a later round's
 * index would make them commit values that have been superseded.
 */
function canLearn({ role }: ConsensusState): boolean {
  return role.type !== "leader";
}

/** Whether a snapshot taken at `slot` may replace this member's state. */
export function canInstallSnapshot(state: ConsensusState, slot: number): boolean {
  return canLearn(state) && slot > state.commit;
}

export function fetchFrom(
  state: ConsensusState,
  node: NodeId,
  nowMs: number,
  out: Effects,
  wantedSlot = 0,
): void {
  if (nowMs < state.fetchDueAtMs) return;
  state.fetchDueAtMs = nowMs + FETCH_INTERVAL_MS;
  send(out, node, { type: "fetch", from: state.commit + 1, wantedSlot });
}

export function onFetch(
  state: ConsensusState,
  from: NodeId,
  message: MessageOf<"fetch">,
  out: Effects,
): void {
  const { log, commit } = state;
  state.wantedSlot = Math.max(state.wantedSlot, message.wantedSlot);
  if (message.from > commit) return;
  if (message.from < log.first) {
    startTransfer(state, from, out);
    return;
  }
  const to = Math.min(commit, message.from + MAX_MESSAGE_SLOTS - 1);
  const entries = log.slice(message.from, to, MAX_MESSAGE_BYTES);
  const headers = entries.map(({ round, value }) => ({ round, size: value.byteLength }));
  const values = entries.map(({ value }) => value);
  send(out, from, { type: "chosen", prevSlot: message.from - 1, commit, entries: headers }, values);
}

export function onChosen(
  state: ConsensusState,
  from: NodeId,
  { message, payload }: { message: MessageOf<"chosen">; payload: Uint8Array },
  nowMs: number,
  out: Effects,
): void {
  if (!canLearn(state)) return;
  const { prevSlot, entries } = message;
  const sizes = entries.map(({ size }) => size);
  const values = splitPayload(sizes, payload);
  if (values === undefined || prevSlot > state.commit) return;
  const writes: Write[] = [];
  for (const [index, value] of values.entries()) {
    const slot = prevSlot + 1 + index;
    if (slot > state.commit)
      learn(state, slot, { round: entries[index]?.round ?? 0, value }, writes);
  }
  state.accepting.upTo = Math.max(state.accepting.upTo, state.commit);
  if (writes.length > 0) out.push({ type: "persist", writes, then: [] });
  if (message.commit > state.commit) {
    // Fetch again at once only after progress, to avoid a busy loop.
    if (writes.length > 0) state.fetchDueAtMs = nowMs;
    fetchFrom(state, from, nowMs, out);
  }
}

/**
 * Drops the log entries covered by a snapshot at `slot`. The returned deletes must be written in
 * the same batch that switches to the snapshot.
 */
export function installSnapshot(state: ConsensusState, slot: number): Write[] {
  const { log } = state;
  assert(
    slot > state.commit,
    `snapshot at slot ${slot} is not ahead of commit index ${state.commit}`,
  );
  const deletes: Write[] = [];
  for (let oldSlot = log.first; oldSlot <= Math.min(slot, log.last); oldSlot++)
    deletes.push(entryDelete(oldSlot));
  if (log.last > slot) log.trimTo(slot);
  else log.restart(slot + 1);
  advanceCommit(state, slot);
  state.snapshotSlot = slot;
  state.accepting.upTo = Math.max(state.accepting.upTo, slot);
  return deletes;
}

/** Drops the log up to `slot`, which the on-disk snapshot covers. Returns the deletes. */
export function trimLog(state: ConsensusState, slot: number): Write[] {
  const { log } = state;
  assert(slot <= state.commit, "cannot trim the log beyond the commit index");
  const deletes: Write[] = [];
  for (let oldSlot = log.first; oldSlot <= slot; oldSlot++) deletes.push(entryDelete(oldSlot));
  if (deletes.length > 0) log.trimTo(slot);
  return deletes;
}

/**
 * A candidate that learns a slot restarts its election on the next tick. The value may be from a
 * round above the candidate's, and must not be replicated again under the lower round.
 */
function advanceCommit(state: ConsensusState, slot: number): void {
  state.commit = slot;
  if (state.role.type !== "candidate") return;
  state.electionDueAtMs = state.role.preparedAtMs;
  state.role = { type: "follower" };
}

function learn(
  state: ConsensusState,
  slot: number,
  chosen: { readonly round: number; readonly value: Uint8Array },
  writes: Write[],
): void {
  const localEntry = state.log.entry(slot);
  if (localEntry !== undefined && localEntry.round >= chosen.round) {
    assert(equalBytes(localEntry.value, chosen.value), `slot ${slot} was chosen with two values`);
  }
  state.log.put(slot, chosen);
  writes.push(entryWrite(slot, chosen));
  advanceCommit(state, slot);
}

// Snapshot transfers. The receiver also needs the entries chosen while the transfer runs, so a
// transfer pins the log after its snapshot slot until shortly after it ends. The replica limits how
// much log can be pinned.

/** How long the log stays pinned after a transfer, so that the receiver can fetch the remainder. */
export const LOG_PIN_MS = 10_000;

const TRANSFER_RETRY_MS = 500;

export function startTransfer(state: ConsensusState, node: NodeId, out: Effects): void {
  if (isTransferring(state, node)) return;
  state.transfers.set(node, { pinnedFrom: state.snapshotSlot + 1, pinnedUntilMs: undefined });
  // The snapshot is read from disk, so wait for pending checkpoints. An older snapshot would leave
  // a gap before the start of the log.
  out.push({ type: "persist", writes: [], then: [{ type: "transfer", node }] });
}

export function isTransferring({ transfers }: ConsensusState, node: NodeId): boolean {
  const transfer = transfers.get(node);
  return transfer !== undefined && transfer.pinnedUntilMs === undefined;
}

export function onTransferEnded(
  state: ConsensusState,
  { node, slot }: ConsensusEvent & { type: "transferEnded" },
  nowMs: number,
): void {
  if (slot === undefined) {
    // Back off: the connection, or an oversized record, may fail every time.
    state.failedTransfers.set(node, nowMs + TRANSFER_RETRY_MS);
    return;
  }
  const transfer = state.transfers.get(node);
  if (transfer !== undefined) transfer.pinnedUntilMs = nowMs + LOG_PIN_MS;
  const { role } = state;
  const progress = role.type === "leader" ? role.followers.get(node) : undefined;
  if (progress !== undefined) progress.next = Math.max(progress.next, slot + 1);
}

/** Cancels the backoff of a failed transfer when the member reconnects. */
export function retryTransfer({ transfers, failedTransfers }: ConsensusState, node: NodeId): void {
  if (failedTransfers.delete(node)) transfers.delete(node);
}

/** Removes failed transfers after their backoff, and finished ones once their pin expires. */
export function expireTransfers(state: ConsensusState, nowMs: number): void {
  const { transfers, failedTransfers } = state;
  for (const [node, retryAtMs] of failedTransfers) {
    if (nowMs < retryAtMs) continue;
    failedTransfers.delete(node);
    transfers.delete(node);
  }
  for (const [node, { pinnedUntilMs }] of transfers) {
    if (pinnedUntilMs !== undefined && nowMs > pinnedUntilMs) transfers.delete(node);
  }
}

/** The first log slot pinned by any transfer, or infinity. */
export function firstPinnedSlot({ transfers }: ConsensusState): number {
  let from = Number.POSITIVE_INFINITY;
  for (const { pinnedFrom } of transfers.values()) from = Math.min(from, pinnedFrom);
  return from;
}
