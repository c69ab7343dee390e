/**
 * On-disk layout of the snapshot, and recovery of a replica from its store.
 *
 * A snapshot transfer writes a new generation beside the current one, and a single key selects the
 * current generation. A crash during the transfer leaves the old snapshot intact, and the partial
 * one is deleted at startup.
 *
 *   c g                                  the current generation
 *   r generation (u32, big-endian) key   a record of the state machine
 */

import { ClusterError } from "../../cluster/base/error.ts";
import type { KeyRange, KvStore, Write } from "../../cluster/kv/store.ts";
import { decode, encode, record, u32 } from "../../cluster/wire/codec.ts";
import { versioned } from "../../cluster/wire/versioned.ts";
import {
  IDENTITY_KEY,
  LOG_KEYS,
  MEMBERSHIP_KEY,
  PROMISE_KEY,
  readEntry,
  readIdentity,
  readMembership,
  readPromise,
  readStoreEpochs,
  STORE_EPOCHS_KEY,
} from "../paxos/keys.ts";
import type { RecoveredConsensus } from "../paxos/state.ts";
import type { StateMachine } from "./state-machine.ts";

const SNAPSHOT_PREFIX = 0x72; // "r"
const PREFIX_SIZE = 5;
const MAX_GENERATION = 0xffff_ffff;

export const GENERATION_KEY = Uint8Array.of(0x63, 0x67);
/** Key range covering all generations. */
export const ALL_SNAPSHOT_KEYS: KeyRange = {
  gte: Uint8Array.of(SNAPSHOT_PREFIX),
  lt: Uint8Array.of(SNAPSHOT_PREFIX + 1),
};
const generationCodec = versioned(1, record({ generation: u32 }));

export function generationWrite(generation: number): Write {
  return { type: "put", key: GENERATION_KEY, value: encode(generationCodec, { generation }) };
}

export function readGeneration(value: Uint8Array): number {
  return decode(generationCodec, value).generation;
}

/** Prefixes a write's key with the generation. */
export function snapshotWrite(generation: number, write: Write): Write {
  const key = snapshotKey(generation, write.key);
  return write.type === "put" ? { type: "put", key, value: write.value } : { type: "delete", key };
}

export function snapshotRange(generation: number): KeyRange {
  const gte = snapshotKey(generation, new Uint8Array(0));
  if (generation === MAX_GENERATION) return { gte, lt: Uint8Array.of(SNAPSHOT_PREFIX + 1) };
  return { gte, lt: snapshotKey(generation + 1, new Uint8Array(0)) };
}

export function parseSnapshotKey(key: Uint8Array): { generation: number; key: Uint8Array } {
  const view = new DataView(key.buffer, key.byteOffset, key.byteLength);
  return { generation: view.getUint32(1), key: key.subarray(PREFIX_SIZE) };
}

export function snapshotKey(generation: number, key: Uint8Array): Uint8Array {
  const full = new Uint8Array(PREFIX_SIZE + key.byteLength);
  full[0] = SNAPSHOT_PREFIX;
  new DataView(full.buffer).setUint32(1, generation);
  full.set(key, PREFIX_SIZE);
  return full;
}

// Recovery at startup.

/** The remedy for a corrupt store, appended to error messages. */
export const REJOIN_HINT =
  "run `kelp monitor rejoin` to reset this member's store and resync it from the others " +
  "(on a joined host: `kelp join` with a token from `kelp host replace`)";

export interface RecoveredReplica {
  readonly consensus: RecoveredConsensus;
  readonly generation: number;
  readonly nextGeneration: number;
  /** Generations left behind by interrupted transfers. */
  readonly staleGenerations: readonly number[];
}

export async function recoverReplica<Entry>(
  store: KvStore,
  stateMachine: StateMachine<Entry>,
): Promise<RecoveredReplica> {
  const stored = await store.get(GENERATION_KEY);
  const generation = stored === undefined ? 0 : readGeneration(stored);
  const generations = await findGenerations(store);
  const applied = await loadSnapshot(store, stateMachine, generation);
  const identity = await store.get(IDENTITY_KEY);
  const promise = await store.get(PROMISE_KEY);
  const membership = await store.get(MEMBERSHIP_KEY);
  const storeEpochs = await store.get(STORE_EPOCHS_KEY);
  return {
    consensus: {
      identity: identity && readIdentity(identity),
      promise: promise && readPromise(promise),
      membership: membership && readMembership(membership),
      storeEpochs: storeEpochs && readStoreEpochs(storeEpochs),
      entries: await readLog(store),
      applied,
    },
    generation,
    nextGeneration: Math.max(generation, ...generations) + 1,
    staleGenerations: generations.filter((found) => found !== generation),
  };
}

async function loadSnapshot<Entry>(
  store: KvStore,
  stateMachine: StateMachine<Entry>,
  generation: number,
): Promise<number> {
  const loader = stateMachine.load();
  for await (const [key, value] of store.iterate(snapshotRange(generation))) {
    loader.add([parseSnapshotKey(key).key, value]);
  }
  const { slot } = loader;
  if (slot > 0) loader.finish();
  return slot;
}

/** Seeks from one generation to the next, reading one key of each. */
async function findGenerations(store: KvStore): Promise<number[]> {
  const generations: number[] = [];
  let range = ALL_SNAPSHOT_KEYS;
  for (;;) {
    let found: number | undefined;
    for await (const [key] of store.iterate({ ...range, limit: 1 })) {
      found = parseSnapshotKey(key).generation;
    }
    if (found === undefined) return generations;
    generations.push(found);
    const { lt } = snapshotRange(found);
    if (lt === undefined || ALL_SNAPSHOT_KEYS.lt === undefined) return generations;
    range = { gte: lt, lt: ALL_SNAPSHOT_KEYS.lt };
  }
}

async function readLog(store: KvStore): Promise<RecoveredConsensus["entries"][number][]> {
  const entries: RecoveredConsensus["entries"][number][] = [];
  for await (const [key, value] of store.iterate(LOG_KEYS)) {
    const found = readEntry(key, value);
    const previous = entries.at(-1);
    if (previous !== undefined && found.slot !== previous.slot + 1) {
      throw new ClusterError(
        "STORE_CORRUPT",
        `the Paxos log has a gap: slot ${found.slot} after ${previous.slot}; ${REJOIN_HINT}`,
      );
    }
    entries.push(found);
  }
  return entries;
}
