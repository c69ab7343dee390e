import { describe, expect, test } from "vitest";
import { toHex, utf8 } from "../../../cluster/base/bytes.ts";
import { MESSAGE_LIMITS } from "../../../cluster/net/transport.ts";
import { type Codec, decode, encode } from "../../../cluster/wire/codec.ts";
import { CodecError } from "../../../cluster/wire/codec-error.ts";
import {
  MAX_ENTRY_BYTES,
  MAX_IDENTITY_BYTES,
  MAX_REQUEST_BYTES,
} from "../../../monitor/message/limits.ts";
import { CONSENSUS_MESSAGES } from "../../../monitor/message/paxos.ts";
import {
  decodeSnapshotChunk,
  encodeSnapshotChunk,
  SNAPSHOT_MESSAGES,
} from "../../../monitor/message/registry.ts";
import type { ConsensusMessage } from "../../../monitor/paxos/state.ts";
import {
  MAX_BATCH_BYTES,
  MAX_BYTES_IN_FLIGHT,
  MAX_BYTES_SINCE_CHECKPOINT,
} from "../../../monitor/replica/replica.ts";

/** Encodes values below 256 as little-endian 64-bit integers. */
function u53(...values: number[]): string {
  return values.map((value) => value.toString(16).padStart(2, "0").padEnd(16, "0")).join("");
}

const promise = { round: 3, node: 2 };
const membership = { slot: 1, version: 2, voters: [3], observers: [], config: "c" };
const MEMBERSHIP_HEX = `${u53(1, 2)}0100000003000000000000000100000063`;
const hello = {
  membership,
  address: "a",
  storeEpochs: new Map([[3, 7]]),
  incarnation: 1,
  replyTo: 2,
  helloSeq: 9,
  peerIncarnation: 8,
  memberState: "acceptor",
  ensembleId: 4,
  promise,
  last: 5,
  commit: 6,
  isLeader: true,
} as const;

const heartbeat = {
  round: 1,
  sender: 9,
  sequence: 2,
  incarnation: 3,
  commit: 4,
  quorumAgeMs: 0.5,
  lastAckAtMs: Number.NEGATIVE_INFINITY,
  slot: 5,
  digest: 6,
};

/** Golden encodings. They must stay stable for rolling upgrades. */
const GOLDEN: readonly [ConsensusMessage, string][] = [
  [
    { type: "hello", ...hello },
    `04${u53(1, 2, 9, 8)}0301${u53(4, 3)}02000000${u53(5, 6)}01${MEMBERSHIP_HEX}01000000610100000003000000${u53(7)}`,
  ],
  [
    { type: "hello", ...hello, memberState: "empty", ensembleId: undefined, isLeader: false },
    `04${u53(1, 2, 9, 8)}0000${u53(3)}02000000${u53(5, 6)}00${MEMBERSHIP_HEX}01000000610100000003000000${u53(7)}`,
  ],
  [{ type: "form", ensembleId: 1, incarnation: 2 }, `01${u53(1, 2)}`],
  [{ type: "preVote", round: 1, commit: 2 }, `01${u53(1, 2)}`],
  [
    { type: "preVoteReply", round: 1, granted: true, promisedRound: 2, commit: 3 },
    `01${u53(1)}01${u53(2, 3)}`,
  ],
  [{ type: "prepare", round: 1, sender: 2, commit: 3 }, `01${u53(1, 2, 3)}`],
  [
    {
      type: "promise",
      round: 1,
      sender: 9,
      incarnation: 2,
      commit: 3,
      accepted: [{ round: 4, size: 5 }],
    },
    `02${u53(1, 9, 2, 3)}01000000${u53(4)}05000000`,
  ],
  [{ type: "nack", round: 1, promisedRound: 2, commit: 3 }, `01${u53(1, 2, 3)}`],
  [
    { type: "accept", round: 1, sender: 9, prevSlot: 2, commit: 3, sizes: [4, 5] },
    `02${u53(1, 9, 2, 3)}020000000400000005000000`,
  ],
  [{ type: "accepted", round: 1, incarnation: 2, upTo: 3, hasGap: true }, `01${u53(1, 2, 3)}01`],
  [
    { type: "heartbeat", ...heartbeat },
    `02${u53(1, 9, 2, 3, 4)}000000000000e03f000000000000f0ff${u53(5, 6)}`,
  ],
  [
    { type: "heartbeatAck", round: 1, incarnation: 2, sequence: 3, sentAtMs: 1 },
    `01${u53(1, 2, 3)}000000000000f03f`,
  ],
  [{ type: "fetch", from: 1, wantedSlot: 2 }, `01${u53(1, 2)}`],
  [
    { type: "chosen", prevSlot: 1, commit: 2, entries: [{ round: 3, size: 4 }] },
    `01${u53(1, 2)}01000000${u53(3)}04000000`,
  ],
  [{ type: "takeOver", round: 1 }, `01${u53(1)}`],
];

describe("Paxos messages", () => {
  test.each(GOLDEN)("golden encoding of %j", (message, hex) => {
    expect(toHex(encode(CONSENSUS_MESSAGES[message.type].body as Codec<unknown>, message))).toBe(
      hex,
    );
  });

  test("all have a golden encoding", () => {
    const types = new Set(GOLDEN.map(([{ type }]) => type));
    expect([...types].sort()).toEqual(Object.keys(CONSENSUS_MESSAGES).sort());
  });

  test("round-trip", () => {
    expect(
      decode(CONSENSUS_MESSAGES.hello.body, encode(CONSENSUS_MESSAGES.hello.body, hello)),
    ).toEqual(hello);
    const extreme = { ...heartbeat, quorumAgeMs: 12.25, digest: 2 ** 53 - 1 };
    expect(
      decode(CONSENSUS_MESSAGES.heartbeat.body, encode(CONSENSUS_MESSAGES.heartbeat.body, extreme)),
    ).toEqual(extreme);
  });

  test("reject an oversized count before allocating", () => {
    const bytes = encode(CONSENSUS_MESSAGES.accept.body, {
      round: 1,
      sender: 9,
      prevSlot: 2,
      commit: 3,
      sizes: [],
    });
    bytes.fill(0xff, 33, 37);
    expect(() => decode(CONSENSUS_MESSAGES.accept.body, bytes)).toThrow(CodecError);
  });
});

const { snapshotChunk, snapshotAck } = SNAPSHOT_MESSAGES;

test("golden encoding of a snapshot chunk", () => {
  const chunk = { transfer: 1, index: 2, isLast: true, membership };
  const bytes = encode(snapshotChunk.body, chunk);
  expect(toHex(bytes)).toBe(`020100000000000000020000000101${MEMBERSHIP_HEX}`);
  expect(decode(snapshotChunk.body, bytes)).toEqual(chunk);
  const records = [[utf8("k"), utf8("v")] as const];
  expect(toHex(encodeSnapshotChunk(records))).toBe("0100000001000000" + "6b0100000076");
  expect(decodeSnapshotChunk(encodeSnapshotChunk(records))).toEqual(records);
  expect(() => decodeSnapshotChunk(Uint8Array.of(1, 0, 0, 0, 9))).toThrow(CodecError);
});

test("golden encoding of a chunk acknowledgement", () => {
  expect(toHex(encode(snapshotAck.body, { ok: true }))).toBe("0101");
});

const { maxPayloadSize } = MESSAGE_LIMITS;
/** Upper bound on a batch's size excluding its entries. */
const HEADER_BYTES = 100;

test("a promise message can hold every entry accepted after the snapshot", () => {
  const value = Math.max(MAX_BATCH_BYTES, MAX_ENTRY_BYTES) + HEADER_BYTES;
  const inFlight = Math.max(MAX_BYTES_IN_FLIGHT, value);
  expect(MAX_BYTES_SINCE_CHECKPOINT + 2 * inFlight).toBeLessThan(maxPayloadSize);
});

test("a record built from three maximum requests fits into a message", () => {
  expect(3 * MAX_REQUEST_BYTES + 2 * MAX_IDENTITY_BYTES).toBeLessThan(maxPayloadSize - (1 << 20));
});
