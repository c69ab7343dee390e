/**
 * One member's replica of the state machine. It batches entries while leading, applies chosen
 * batches, and checkpoints the result.
 *
 * A batch is acknowledged once it is chosen in the log. The on-disk snapshot follows lazily: every
 * CHECKPOINT_INTERVAL_MS, one atomic write stores the dirty records and applied slot and trims the
 * log. After a crash the store holds a snapshot of exactly one slot and the log that follows it.
 */
import { assert } from "../../cluster/base/assert.ts";
import type { Persist, Tick } from "../../cluster/runtime/core.ts";
import { MAX_ENTRY_BYTES } from "../message/limits.ts";
import type { Membership } from "../message/paxos.ts";
import { endRound, renewRound } from "../paxos/election.ts";
import { canPropose, propose, proposeChange } from "../paxos/leader.ts";
import { firstPinnedSlot, trimLog } from "../paxos/learner.ts";
import type { Log } from "../paxos/log.ts";
import { decodeChange, setMembership } from "../paxos/membership.ts";
import { advanceLeader, stepConsensus } from "../paxos/paxos.ts";
import {
  type ConsensusEffect,
  type ConsensusEvent,
  type ConsensusState,
  logEffect,
} from "../paxos/state.ts";
import {
  receiveSnapshotChunk,
  type SnapshotChunkEvent,
  type SnapshotEffect,
  type SnapshotState,
} from "./snapshot-transfer.ts";
import type { StateMachine } from "./state-machine.ts";
import { snapshotWrite } from "./storage.ts";

const CHECKPOINT_INTERVAL_MS = 100;
/** Above this many dirty records, checkpoint immediately. */
const MAX_DIRTY_RECORDS = 20_000;
/**
 * Above this many bytes applied since the last checkpoint, checkpoint immediately. After a restart
 * these entries count as accepted but not committed, so they must fit into one promise message.
 */
export const MAX_BYTES_SINCE_CHECKPOINT = 4 << 20;
const MAX_SLOTS_SINCE_CHECKPOINT = 1_024;
/**
 * Maximum batches proposed but not yet chosen. Meanwhile, entries accumulate into larger batches.
 */
const MAX_BATCHES_IN_FLIGHT = 8;
export const MAX_BYTES_IN_FLIGHT = 3 << 20;
export const MAX_BATCH_BYTES = 512 << 10;
export const MAX_BATCH_ENTRIES = 4_096;
/** Maximum size of the entries waiting for a batch. Further entries are rejected. */
export const MAX_PENDING_BYTES = 32 << 20;

export interface PendingEntry<Entry> {
  readonly entry: Entry;
  readonly bytes: number;
  /**
   * Set for an entry that may change the membership. It is called once all earlier slots are
   * applied, and its result is proposed in a batch of its own.
   */
  readonly decide?: (() => Decision<Entry>) | undefined;
}

export interface Decision<Entry> {
  readonly entry: Entry;
  readonly change?: Omit<Membership, "slot">;
}

export interface ReplicaState<Entry> extends SnapshotState {
  readonly stateMachine: StateMachine<Entry>;
  readonly logSlotsKept: number;
  /** The slot after `applied` needs a newer version of Kelp. */
  isOutdated: boolean;
  /** Entries waiting for a batch. */
  pending: PendingEntry<Entry>[];
  pendingBytes: number;
  isFlushScheduled: boolean;
  /** The round that this member leads, or 0. `index` counts the batches proposed in it. */
  epoch: number;
  index: number;
  /** Wall clock minus monotonic clock. */
  wallOffsetMs: number;
  checkpointDueAtMs: number;
  /** Sizes of proposed batches in bytes, or -1 before the first. */
  readonly proposalSizes: { last: number; min: number; max: number };
}

export type ReplicaEvent =
  | ConsensusEvent
  /** The result of a `flushSoon` effect. */
  | { readonly type: "flush" }
  | SnapshotChunkEvent;

export type ReplicaEffect =
  | ConsensusEffect
  | SnapshotEffect
  /**
   * Queues a `flush` event behind the events already waiting, so that their entries share a batch.
   */
  | { readonly type: "flushSoon" };

export interface ReplicaEffects {
  push(...effects: (ReplicaEffect | Persist<ReplicaEffect>)[]): unknown;
}

export function createReplica<Entry>(options: {
  readonly consensus: ConsensusState;
  readonly stateMachine: StateMachine<Entry>;
  readonly generation: number;
  readonly nextGeneration: number;
  readonly wallOffsetMs: number;
  readonly nowMs: number;
  readonly logSlotsKept?: number;
}): ReplicaState<Entry> {
  const { consensus, stateMachine } = options;
  const applied = consensus.commit;
  consensus.applied = { slot: applied, digest: stateMachine.digest() };
  return {
    consensus,
    stateMachine,
    logSlotsKept: options.logSlotsKept ?? LOG_SLOTS_KEPT,
    applied,
    isOutdated: false,
    digests: new Map(),
    pending: [],
    pendingBytes: 0,
    isFlushScheduled: false,
    epoch: 0,
    index: 0,
    wallOffsetMs: options.wallOffsetMs,
    bytesSinceCheckpoint: 0,
    checkpointDueAtMs: options.nowMs + CHECKPOINT_INTERVAL_MS,
    generation: options.generation,
    nextGeneration: options.nextGeneration,
    receiving: undefined,
    proposalSizes: { last: -1, min: -1, max: -1 },
  };
}

export function stepReplica<Entry>(
  state: ReplicaState<Entry>,
  event: ReplicaEvent | Tick,
  nowMs: number,
): (ReplicaEffect | Persist<ReplicaEffect>)[] {
  const out: (ReplicaEffect | Persist<ReplicaEffect>)[] = [];
  switch (event.type) {
    case "flush":
      state.isFlushScheduled = false;
      proposePendingEntries(state, nowMs, out);
      advanceLeader(state.consensus, out);
      break;
    case "snapshotChunk":
      receiveSnapshotChunk(state, event, nowMs, out);
      break;
    default:
      out.push(...stepConsensus(state.consensus, event, nowMs));
      break;
  }
  applyAndPropose(state, nowMs, out);
  const hasUnsavedSlots = state.applied !== state.consensus.snapshotSlot;
  if (event.type === "tick" && hasUnsavedSlots && nowMs >= state.checkpointDueAtMs)
    checkpoint(state, nowMs, out);
  return out;
}

export function isLeader<Entry>({ consensus }: ReplicaState<Entry>): boolean {
  return consensus.role.type === "leader";
}

/** When the last checkpoint was taken, or the replica was started. */
export function lastCheckpointAtMs<Entry>({ checkpointDueAtMs }: ReplicaState<Entry>): number {
  return checkpointDueAtMs - CHECKPOINT_INTERVAL_MS;
}

/**
 * Queues an entry for the next batch. Returns false if not leading, the queue is full, or the entry
 * is too large.
 */
export function submitEntry<Entry>(
  state: ReplicaState<Entry>,
  pending: PendingEntry<Entry>,
  out: ReplicaEffects,
): boolean {
  const { bytes } = pending;
  if (!isLeader(state) || bytes > MAX_ENTRY_BYTES) return false;
  if (state.pendingBytes + bytes > MAX_PENDING_BYTES) return false;
  state.pending.push(pending);
  state.pendingBytes += bytes;
  if (!state.isFlushScheduled) {
    state.isFlushScheduled = true;
    out.push({ type: "flushSoon" });
  }
  return true;
}

/** Applies newly chosen batches and proposes more if the in-flight window allows. */
function applyAndPropose<Entry>(
  state: ReplicaState<Entry>,
  nowMs: number,
  out: ReplicaEffects,
): void {
  const { consensus } = state;
  syncWithRole(state, nowMs, out);
  // In a single-member ensemble, a batch can be chosen as soon as it is proposed.
  const appliedBefore = state.applied;
  applyChosen(state, nowMs, out);
  compareDigests(state, out);
  if (state.applied > appliedBefore) {
    if (!state.isFlushScheduled) proposePendingEntries(state, nowMs, out);
    if (isCheckpointUrgent(state)) checkpoint(state, nowMs, out);
  }
  const { log, commit, wantedSlot } = consensus;
  if (canPropose(consensus) && wantedSlot > log.last && commit === log.last) {
    propose(consensus, encodeBatch(state, [], nowMs), out);
  }
  advanceLeader(consensus, out);
}

/**
 * Resets the batch state after a role change. A new leader first proposes an empty batch. Once that
 * is chosen, so are all earlier slots (invariant M2). A leader that recovered a membership change
 * only completes it.
 */
function syncWithRole<Entry>(state: ReplicaState<Entry>, nowMs: number, out: ReplicaEffects): void {
  const { role } = state.consensus;
  if (role.type !== "leader") {
    state.epoch = 0;
    state.pending = [];
    state.pendingBytes = 0;
    return;
  }
  if (state.epoch === role.round) return;
  state.epoch = role.round;
  state.index = 0;
  if (canPropose(state.consensus)) propose(state.consensus, encodeBatch(state, [], nowMs), out);
}

function applyChosen<Entry>(state: ReplicaState<Entry>, nowMs: number, out: ReplicaEffects): void {
  const { consensus, stateMachine, digests } = state;
  if (state.applied === consensus.commit || state.isOutdated) return;
  let sawUndecodable = false;
  const oldMembership = consensus.membership;
  while (state.applied < consensus.commit) {
    const slot = state.applied + 1;
    const entry = consensus.log.entry(slot);
    assert(entry !== undefined, `chosen slot ${slot} is missing from the log`);
    const change = decodeChange(entry.value);
    const failure = stateMachine.apply(slot, change?.batch ?? entry.value);
    if (failure?.isNewer) {
      // Upgraded members apply this slot, so skipping it would make the states diverge.
      state.isOutdated = true;
      const reason = `a newer version of Kelp wrote slot ${slot}: ${failure.reason}`;
      out.push({ type: "fatal", code: "PROGRAM_OUTDATED", reason });
      break;
    }
    if (failure !== undefined) {
      sawUndecodable = true;
      const message = `cannot decode slot ${slot}; treating it as a no-op: ${failure.reason}`;
      out.push(logEffect("error", message, { ...entry }));
    }
    if (change !== undefined && slot > consensus.membership.slot)
      setMembership(consensus, change.membership, nowMs, out);
    state.applied = slot;
    state.bytesSinceCheckpoint += entry.value.byteLength;
    digests.set(slot, stateMachine.digest());
    digests.delete(slot - LOG_SLOTS_KEPT);
  }
  consensus.applied = { slot: state.applied, digest: stateMachine.digest() };
  if (consensus.membership !== oldMembership) {
    checkpoint(state, nowMs, out);
    if (consensus.role.type === "leader") endRound(consensus, nowMs, out);
  }
  // If this leader proposed the undecodable value, its batch index is missing, so its later batches
  // are rejected as out of sequence (invariant M2). Only a new round restarts the sequence.
  if (sawUndecodable && consensus.role.type === "leader") renewRound(consensus, nowMs, out);
}

/** Different digests for the same slot indicate a bug or memory corruption (invariant M5). */
function compareDigests<Entry>(
  { consensus, digests }: ReplicaState<Entry>,
  out: ReplicaEffects,
): void {
  const { slot, digest } = consensus.leaderApplied;
  const localDigest = digests.get(slot);
  if (localDigest === undefined || localDigest === digest || consensus.role.type === "leader")
    return;
  const reason = `the state digest at slot ${slot} differs from the leader's`;
  out.push({ type: "fatal", code: "STORE_CORRUPT", reason });
}

function proposePendingEntries<Entry>(
  state: ReplicaState<Entry>,
  nowMs: number,
  out: ReplicaEffects,
): void {
  const { consensus } = state;
  while (state.pending.length > 0 && canPropose(consensus)) {
    const [first] = state.pending;
    if (first?.decide !== undefined) {
      if (state.applied < consensus.log.last) return;
      state.pending.shift();
      state.pendingBytes -= first.bytes;
      const { entry, change } = first.decide();
      const batch = encodeBatch(state, [entry], nowMs);
      if (change === undefined) propose(consensus, batch, out);
      else proposeChange(consensus, { change, batch }, out);
      continue;
    }
    const inFlight = bytesInFlight(consensus);
    if (inFlight === undefined) return;
    const { count, bytes } = nextBatch(state);
    // A batch larger than the whole window is sent alone.
    if (inFlight > 0 && inFlight + bytes > MAX_BYTES_IN_FLIGHT) return;
    const entries = state.pending.slice(0, count).map(({ entry }) => entry);
    state.pending = state.pending.slice(count);
    state.pendingBytes -= bytes;
    propose(consensus, encodeBatch(state, entries, nowMs), out);
  }
}

/** Returns undefined if the in-flight window is full. */
function bytesInFlight({ log, commit }: ConsensusState): number | undefined {
  if (log.last - commit >= MAX_BATCHES_IN_FLIGHT) return undefined;
  let bytes = 0;
  for (let slot = commit + 1; slot <= log.last; slot++) {
    bytes += log.entry(slot)?.value.byteLength ?? 0;
  }
  return bytes < MAX_BYTES_IN_FLIGHT ? bytes : undefined;
}

function nextBatch<Entry>({ pending }: ReplicaState<Entry>): { count: number; bytes: number } {
  let count = 0;
  let bytes = 0;
  for (const { bytes: size, decide } of pending) {
    if (decide !== undefined) break;
    if (count >= MAX_BATCH_ENTRIES || (count > 0 && bytes + size > MAX_BATCH_BYTES)) break;
    bytes += size;
    count += 1;
  }
  return { count, bytes };
}

/** Encodes the next batch of this round, which the caller must propose. */
function encodeBatch<Entry>(
  state: ReplicaState<Entry>,
  entries: readonly Entry[],
  nowMs: number,
): Uint8Array {
  const { epoch, index } = state;
  const wallMs = Math.floor(nowMs + state.wallOffsetMs);
  const value = state.stateMachine.encode({ epoch, index, wallMs }, entries);
  state.index += 1;
  const sizes = state.proposalSizes;
  sizes.min = sizes.last < 0 ? value.byteLength : Math.min(sizes.min, value.byteLength);
  sizes.max = Math.max(sizes.max, value.byteLength);
  sizes.last = value.byteLength;
  return value;
}

function isCheckpointUrgent<Entry>(state: ReplicaState<Entry>): boolean {
  return (
    state.stateMachine.dirtyCount > MAX_DIRTY_RECORDS ||
    state.bytesSinceCheckpoint > MAX_BYTES_SINCE_CHECKPOINT ||
    state.applied - state.consensus.snapshotSlot > MAX_SLOTS_SINCE_CHECKPOINT
  );
}

function checkpoint<Entry>(state: ReplicaState<Entry>, nowMs: number, out: ReplicaEffects): void {
  const { consensus, stateMachine, applied, generation } = state;
  state.checkpointDueAtMs = nowMs + CHECKPOINT_INTERVAL_MS;
  const writes = stateMachine
    .takeCheckpoint(applied)
    .map((write) => snapshotWrite(generation, write));
  consensus.snapshotSlot = applied;
  state.bytesSinceCheckpoint = 0;
  const { log } = consensus;
  const pinnedFrom = firstPinnedSlot(consensus);
  const trimTo = findTrimPoint(log, { applied, slotsKept: state.logSlotsKept, pinnedFrom });
  const trimmed = trimTo >= log.first ? trimLog(consensus, trimTo) : [];
  out.push({ type: "persist", writes: [...writes, ...trimmed], then: [] });
}

// Log retention. A member that is slightly behind catches up from the log; one that is further
// behind needs a snapshot. A transfer in progress pins more of the log, because otherwise steady
// writes would force its receiver through one snapshot after another.

interface LogRetention {
  readonly slots: number;
  readonly bytes: number;
}

const LOG_SLOTS_KEPT = 2_000;
export const LOG_BYTES_KEPT = 16 << 20;
/**
 * Maximum log that snapshot transfers can pin. A receiver that falls further behind needs another
 * snapshot.
 */
export const MAX_PINNED_LOG: LogRetention = { slots: 100_000, bytes: 64 << 20 };
/** Maximum slots trimmed per checkpoint. A backlog left by a transfer is trimmed over several. */
export const MAX_TRIM_SLOTS = 8_192;

/**
 * Returns the last slot that can be trimmed, given a snapshot at `applied`. A result below
 * `log.first` means none.
 */
export function findTrimPoint(
  log: Log,
  options: {
    readonly applied: number;
    readonly slotsKept: number;
    /** First slot pinned by a transfer, or infinity. */
    readonly pinnedFrom: number;
  },
): number {
  const { applied, slotsKept, pinnedFrom } = options;
  const retention = { slots: slotsKept, bytes: LOG_BYTES_KEPT };
  const limit = Math.min(applied, log.first - 1 + MAX_TRIM_SLOTS);
  const unpinnedPoint = findRetentionPoint(log, retention, Math.min(limit, pinnedFrom - 1));
  return Math.max(unpinnedPoint, findRetentionPoint(log, MAX_PINNED_LOG, limit));
}

/** The lowest trim point that leaves the log within the retention limits, capped at `limit`. */
function findRetentionPoint(log: Log, { slots, bytes }: LogRetention, limit: number): number {
  let point = log.first - 1;
  let remainingBytes = log.bytes;
  while (point < limit && (log.last - point > slots || remainingBytes > bytes)) {
    point += 1;
    remainingBytes -= log.entry(point)?.value.byteLength ?? 0;
  }
  return point;
}
