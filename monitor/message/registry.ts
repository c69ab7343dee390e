/**
 * All messages between monitors: Paxos (defined in paxos.ts), snapshot transfer and client
 * sessions.
 */

import type { KeyValue } from "../../cluster/kv/store.ts";
import {
  bool,
  bytes,
  decode,
  encode,
  list,
  optional,
  record,
  tuple,
  u32,
  u53,
} from "../../cluster/wire/codec.ts";
import { createRegistry, type MessageOf } from "../../cluster/wire/registry.ts";
import { versioned } from "../../cluster/wire/versioned.ts";
import { CONSENSUS_MESSAGES, membershipCodec } from "./paxos.ts";

// Snapshot transfer. `snapshotAck` acknowledges a `snapshotChunk` once it is durable. Records
// travel in the payload because one record can exceed the message body limit.

const MAX_RECORDS = 16_384;
const chunkCodec = list(tuple(bytes, bytes), { max: MAX_RECORDS });

export function encodeSnapshotChunk(records: readonly KeyValue[]): Uint8Array {
  return encode(chunkCodec, records);
}

/** Throws CodecError if the payload is malformed. */
export function decodeSnapshotChunk(payload: Uint8Array): readonly KeyValue[] {
  return decode(chunkCodec, payload);
}

export const SNAPSHOT_MESSAGES = {
  /** The last chunk carries the sender's membership. */
  snapshotChunk: {
    id: 0x0240,
    body: versioned(
      2,
      record({ transfer: u53, index: u32, isLast: bool, membership: optional(membershipCodec) }),
    ),
  },
  snapshotAck: { id: 0x0241, body: versioned(1, record({ ok: bool })) },
} as const;

// Messages sent on behalf of client sessions.

/** Maximum sessions per `touchSessions` message. */
export const MAX_TOUCHED_SESSIONS = 65_536;

export const SESSION_MESSAGES = {
  /** To the leader: entries to append in order, encoded in the payload. */
  forward: { id: 0x0250, body: versioned(1, record({})) },
  /** The leader rejected some or all forwarded entries. The follower resends them after a delay. */
  forwardRejected: { id: 0x0251, body: versioned(1, record({})) },
  /** To the leader: these sessions were active. */
  touchSessions: {
    id: 0x0252,
    body: versioned(1, record({ sessions: list(u53, { max: MAX_TOUCHED_SESSIONS }) })),
  },
  /** Asks the leader to confirm its leadership and return its commit index in `syncResponse`. */
  syncRequest: { id: 0x0253, body: versioned(1, record({ syncId: u53 })) },
  syncResponse: { id: 0x0254, body: versioned(1, record({ syncId: u53, slot: u53 })) },
} as const;

export const monitorRegistry = createRegistry({
  ...CONSENSUS_MESSAGES,
  ...SNAPSHOT_MESSAGES,
  ...SESSION_MESSAGES,
});
export type MonitorMessage = MessageOf<typeof monitorRegistry>;
