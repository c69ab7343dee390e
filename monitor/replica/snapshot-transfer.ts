/**
 * Snapshot transfer to a member that is behind the start of the log (invariant M6), like
 * InstallSnapshot in Raft.
 *
 * The sender reads the snapshot through one store iterator, so all chunks belong to the same slot.
 * It sends each chunk once the previous one is durable on the receiver.
 *
 * The receiver writes the chunks as a new generation beside the current snapshot and switches over
 * with the last chunk. An out-of-order chunk is rejected, and the sender starts again.
 */
import { type ClusterErrorCode, isClusterError } from "../../cluster/base/error.ts";
import type { PeerName } from "../../cluster/base/ids.ts";
import type { Log } from "../../cluster/base/log.ts";
import type { KeyRange, KeyValue, KvStore, Write } from "../../cluster/kv/store.ts";
import { MESSAGE_LIMITS, type Transport } from "../../cluster/net/transport.ts";
import type { Persist } from "../../cluster/runtime/core.ts";
import { CodecError } from "../../cluster/wire/codec-error.ts";
import type { Membership } from "../message/paxos.ts";
import { decodeSnapshotChunk, encodeSnapshotChunk } from "../message/registry.ts";
import { isInSameEnsemble } from "../paxos/bootstrap.ts";
import { canInstallSnapshot, installSnapshot } from "../paxos/learner.ts";
import { setMembership } from "../paxos/membership.ts";
import {
  type ConsensusEffect,
  type ConsensusState,
  type LogEffect,
  logEffect,
  type NodeId,
} from "../paxos/state.ts";
import { logInvalidMessage } from "../paxos/validation.ts";
import type { SnapshotLoader, StateMachine } from "./state-machine.ts";
import { generationWrite, parseSnapshotKey, snapshotWrite } from "./storage.ts";

/** The part of the replica's state that installing a snapshot replaces. */
export interface SnapshotState {
  readonly consensus: ConsensusState;
  readonly stateMachine: Pick<StateMachine<unknown>, "load" | "digest">;
  applied: number;
  /** Size of the batches applied since the last checkpoint. */
  bytesSinceCheckpoint: number;
  /** Recent digests by slot, to compare with the leader's. */
  readonly digests: Map<number, number>;
  generation: number;
  /** A generation number never used in this store. */
  nextGeneration: number;
  receiving: IncomingSnapshot | undefined;
}

interface IncomingSnapshot {
  readonly from: NodeId;
  readonly transfer: number;
  readonly generation: number;
  readonly loader: SnapshotLoader;
  nextIndex: number;
}

/** A snapshot chunk from another member. */
export interface SnapshotChunkEvent {
  readonly type: "snapshotChunk";
  readonly from: NodeId;
  readonly transfer: number;
  readonly index: number;
  /** The encoded records. */
  readonly payload: Uint8Array;
  readonly isLast: boolean;
  /** In the last chunk: the sender's membership when it sent the chunk. */
  readonly membership?: Membership | undefined;
  /** Identifies the request to respond to. */
  readonly callId: number;
}

export type SnapshotEffect =
  | LogEffect
  /** Respond to a chunk, which is now durable or was rejected. */
  | { readonly type: "ackSnapshotChunk"; readonly callId: number; readonly ok: boolean }
  /** Delete an obsolete snapshot generation. */
  | { readonly type: "deleteSnapshot"; readonly generation: number };

type Effect = SnapshotEffect | ConsensusEffect;

interface Effects {
  push(...effects: (Effect | Persist<Effect>)[]): unknown;
}

export function receiveSnapshotChunk(
  state: SnapshotState,
  event: SnapshotChunkEvent,
  nowMs: number,
  out: Effects,
): void {
  const { consensus } = state;
  const { callId, from, index } = event;
  const isMember = consensus.others.includes(from) && isInSameEnsemble(consensus, from);
  if (isMember && index === 0) startReceiving(state, event, out);
  const { receiving } = state;
  const isNext =
    receiving?.from === from &&
    receiving.transfer === event.transfer &&
    receiving.nextIndex === index;
  if (receiving === undefined || !isMember || !isNext) {
    out.push({ type: "ackSnapshotChunk", callId, ok: false });
    return;
  }
  receiving.nextIndex += 1;
  try {
    const writes = loadChunk(state, receiving, event, nowMs, out);
    out.push({ type: "persist", writes, then: [{ type: "ackSnapshotChunk", callId, ok: true }] });
  } catch (error) {
    // The bad data came from the sender; the local store is intact.
    if (!(error instanceof CodecError) && !isClusterError(error, "STORE_CORRUPT")) throw error;
    state.receiving = undefined;
    out.push({ type: "deleteSnapshot", generation: receiving.generation });
    out.push({ type: "ackSnapshotChunk", callId, ok: false });
    const problem = `corrupt snapshot chunk: ${error.message}`;
    logInvalidMessage(consensus, { node: from, problem }, nowMs, out);
  }
}

function loadChunk(
  state: SnapshotState,
  receiving: IncomingSnapshot,
  { payload, isLast, membership = state.consensus.membership }: SnapshotChunkEvent,
  nowMs: number,
  out: Effects,
): Write[] {
  const { loader, generation } = receiving;
  const writes: Write[] = [];
  for (const [key, value] of decodeSnapshotChunk(payload)) {
    loader.add([key, value]);
    writes.push(snapshotWrite(generation, { type: "put", key, value }));
  }
  if (isLast) writes.push(...finishReceiving(state, receiving, membership, nowMs, out));
  return writes;
}

function startReceiving(
  state: SnapshotState,
  { from, transfer }: SnapshotChunkEvent,
  out: Effects,
): void {
  if (state.receiving !== undefined) {
    out.push({ type: "deleteSnapshot", generation: state.receiving.generation });
  }
  const generation = state.nextGeneration;
  state.nextGeneration += 1;
  const loader = state.stateMachine.load();
  state.receiving = { from, transfer, generation, loader, nextIndex: 0 };
}

function finishReceiving(
  state: SnapshotState,
  { loader, generation }: IncomingSnapshot,
  membership: Membership,
  nowMs: number,
  out: Effects,
): Write[] {
  const { consensus } = state;
  state.receiving = undefined;
  const { slot } = loader;
  const hasNewMembership = membership.slot > consensus.membership.slot;
  if (!canInstallSnapshot(consensus, slot) || (hasNewMembership && membership.slot > slot)) {
    // This member already has the slot or became leader, or the membership changed during the
    // transfer. In the last case the membership at `slot` is unknown; wait for a later snapshot.
    out.push({ type: "deleteSnapshot", generation });
    return [];
  }
  loader.finish();
  const writes = [generationWrite(generation), ...installSnapshot(consensus, slot)];
  if (hasNewMembership) setMembership(consensus, membership, nowMs, out);
  const oldGeneration = state.generation;
  state.generation = generation;
  state.applied = slot;
  state.bytesSinceCheckpoint = 0;
  state.digests.clear();
  consensus.applied = { slot, digest: state.stateMachine.digest() };
  out.push(logEffect("info", `installed snapshot at slot ${slot}`));
  out.push({
    type: "persist",
    writes: [],
    then: [{ type: "deleteSnapshot", generation: oldGeneration }],
  });
  return writes;
}

// The sending side.

const CHUNK_BYTES = 256 << 10;
const MAX_CHUNK_RECORDS = 4_096;
const LOGGED_KEY_BYTES = 100;
const CHUNK_TIMEOUT_MS = 10_000;
/** Maximum size of one record. It leaves space for the records already in a partly filled chunk. */
const MAX_RECORD_BYTES = MESSAGE_LIMITS.maxPayloadSize - 2 * CHUNK_BYTES;

export interface SnapshotChunkMessage {
  readonly type: "snapshotChunk";
  readonly transfer: number;
  readonly index: number;
  readonly isLast: boolean;
}

/**
 * Returns true once the whole snapshot is durable on the peer, and false if the peer rejected it, a
 * record is too large, or the connection failed.
 */
export async function sendSnapshot<Message>(options: {
  readonly store: KvStore;
  readonly range: KeyRange;
  readonly transport: Transport<Message>;
  readonly peer: PeerName;
  readonly transfer: number;
  readonly message: (chunk: SnapshotChunkMessage) => Message;
  readonly isAccepted: (response: Message) => boolean;
  readonly log: Log;
}): Promise<boolean> {
  const { store, range, transport, peer, transfer } = options;
  let index = 0;
  let records: KeyValue[] = [];
  let bytes = 0;

  const sendChunk = async (isLast: boolean): Promise<boolean> => {
    const message = options.message({ type: "snapshotChunk", transfer, index, isLast });
    const chunk = { message, payload: encodeSnapshotChunk(records) };
    const response = await transport.request(peer, chunk, { timeoutMs: CHUNK_TIMEOUT_MS });
    index += 1;
    records = [];
    bytes = 0;
    return options.isAccepted(response.message);
  };

  try {
    for await (const [key, value] of store.iterate(range)) {
      const size = key.byteLength + value.byteLength;
      if (size > MAX_RECORD_BYTES) {
        const message = `cannot send a snapshot to ${peer}: a record of ${size} bytes exceeds the message size limit`;
        options.log.error(message, { key: key.subarray(0, LOGGED_KEY_BYTES) });
        return false;
      }
      records.push([parseSnapshotKey(key).key, value]);
      bytes += size;
      const isFull = bytes >= CHUNK_BYTES || records.length >= MAX_CHUNK_RECORDS;
      if (isFull && !(await sendChunk(false))) return false;
    }
    return await sendChunk(true);
  } catch (error) {
    if (isClusterError(error) && PEER_FAILURES.has(error.code)) return false;
    throw error;
  }
}

/** Peer and network errors, after which the transfer is retried. Local store errors are fatal. */
const PEER_FAILURES: ReadonlySet<ClusterErrorCode> = new Set([
  "CONNECTION_LOST",
  "UNREACHABLE",
  "TIMEOUT",
  "OVERLOADED",
  "REMOTE_FAILED",
  "INTERRUPTED",
  "CANCELLED",
]);
