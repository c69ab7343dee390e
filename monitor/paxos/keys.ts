/**
 * On-disk format of the Paxos state. All keys begin with "c".
 *
 *   c i                          identity: ensemble id, own id, member state, member ids
 *   c m                          membership, unless it is still the one in the identity
 *   c p                          promise: round, node
 *   c s                          store epochs and generations, unless all are 0
 *   c l slot (u64, big-endian)   accepted entry: round, then the value
 */

import type { Write } from "../../cluster/kv/store.ts";
import {
  decode,
  encode,
  oneOf,
  optional,
  record,
  type TypeOf,
  u32,
  u53,
} from "../../cluster/wire/codec.ts";
import { versioned } from "../../cluster/wire/versioned.ts";
import {
  type BallotPromise,
  type Membership,
  membersCodec,
  membershipCodec,
  promiseCodec,
  type StoreEpochs,
  storeEpochsCodec,
} from "../message/paxos.ts";
import type { LogEntry } from "./log.ts";

const PAXOS_PREFIX = 0x63; // "c"
const LOG_PREFIX = 0x6c; // "l"
const LOG_KEY_SIZE = 10;
const ROUND_SIZE = 8;

export const IDENTITY_KEY = Uint8Array.of(PAXOS_PREFIX, 0x69);
export const MEMBERSHIP_KEY = Uint8Array.of(PAXOS_PREFIX, 0x6d);
export const PROMISE_KEY = Uint8Array.of(PAXOS_PREFIX, 0x70);
export const STORE_EPOCHS_KEY = Uint8Array.of(PAXOS_PREFIX, 0x73);
/** Key range of the log entries. */
export const LOG_KEYS = {
  gte: Uint8Array.of(PAXOS_PREFIX, LOG_PREFIX),
  lt: Uint8Array.of(PAXOS_PREFIX, LOG_PREFIX + 1),
} as const;

const identityCodec = versioned(
  2,
  record({
    ensembleId: u53,
    node: u32,
    memberState: oneOf("forming", "rejoining", "acceptor"),
    members: optional(membersCodec),
  }),
);
/** A member's durable identity. An empty member has none. */
export type Identity = TypeOf<typeof identityCodec>;
const storedPromise = versioned(1, promiseCodec);
const storedEpochs = versioned(1, storeEpochsCodec);
const storedMembership = versioned(1, membershipCodec);

export function identityWrite(identity: Identity): Write {
  return { type: "put", key: IDENTITY_KEY, value: encode(identityCodec, identity) };
}

export function readIdentity(value: Uint8Array): Identity {
  return decode(identityCodec, value);
}

export function membershipWrite(membership: Membership): Write {
  return { type: "put", key: MEMBERSHIP_KEY, value: encode(storedMembership, membership) };
}

export function readMembership(value: Uint8Array): Membership {
  return decode(storedMembership, value);
}

export function promiseWrite(promise: BallotPromise): Write {
  return { type: "put", key: PROMISE_KEY, value: encode(storedPromise, promise) };
}

export function readPromise(value: Uint8Array): BallotPromise {
  return decode(storedPromise, value);
}

export function storeEpochsWrite(epochs: StoreEpochs): Write {
  return { type: "put", key: STORE_EPOCHS_KEY, value: encode(storedEpochs, epochs) };
}

export function readStoreEpochs(value: Uint8Array): StoreEpochs {
  return decode(storedEpochs, value);
}

export function entryWrite(slot: number, { round, value }: LogEntry): Write {
  const stored = new Uint8Array(ROUND_SIZE + value.byteLength);
  setU53(stored, 0, round);
  stored.set(value, ROUND_SIZE);
  return { type: "put", key: logKey(slot), value: stored };
}

export function entryDelete(slot: number): Write {
  return { type: "delete", key: logKey(slot) };
}

export function readEntry(key: Uint8Array, stored: Uint8Array): { slot: number; entry: LogEntry } {
  return {
    slot: getU53(key, 2),
    entry: { round: getU53(stored, 0), value: stored.subarray(ROUND_SIZE) },
  };
}

export function logKey(slot: number): Uint8Array {
  const key = new Uint8Array(LOG_KEY_SIZE);
  key[0] = PAXOS_PREFIX;
  key[1] = LOG_PREFIX;
  setU53(key, 2, slot);
  return key;
}

function setU53(bytes: Uint8Array, at: number, value: number): void {
  const view = new DataView(bytes.buffer, bytes.byteOffset + at, 8);
  view.setUint32(0, value / 2 ** 32);
  view.setUint32(4, value);
}

function getU53(bytes: Uint8Array, at: number): number {
  const view = new DataView(bytes.buffer, bytes.byteOffset + at, 8);
  return view.getUint32(0) * 2 ** 32 + view.getUint32(4);
}
