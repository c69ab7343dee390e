import { describe, expect, test } from "vitest";
import { toHex, utf8 } from "../../../cluster/base/bytes.ts";
import { MESSAGE_LIMITS } from "../../../cluster/net/transport.ts";
import { decode, encode } from "../../../cluster/wire/codec.ts";
import { CodecError } from "../../../cluster/wire/codec-error.ts";
import { createRegistry } from "../../../cluster/wire/registry.ts";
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
import {
  MAX_BATCH_BYTES,
  MAX_BYTES_IN_FLIGHT,
  MAX_BYTES_SINCE_CHECKPOINT,
} from "../../../monitor/replica/replica.ts";

function u53(value: number): string {
  return value.toString(16).padStart(2, "0").padEnd(16, "0");
}

const M = CONSENSUS_MESSAGES;
const promise = { round: 3, node: 2 };
const hello = {
  members: [3],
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

/** Golden encodings. They must stay stable for rolling upgrades. */
const GOLDEN: readonly [string, string, string][] = [
  [
    "hello",
    toHex(encode(M.hello.body, hello)),
    `02${[1, 2, 9, 8].map(u53).join("")}0301${u53(4)}${u53(3)}02000000${u53(5)}${u53(6)}010100000003000000`,
  ],
  [
    "hello of an empty member",
    toHex(
      encode(M.hello.body, {
        ...hello,
        memberState: "empty",
        ensembleId: undefined,
        isLeader: false,
      }),
    ),
    `02${[1, 2, 9, 8].map(u53).join("")}0000${u53(3)}02000000${u53(5)}${u53(6)}000100000003000000`,
  ],
  ["form", toHex(encode(M.form.body, { ensembleId: 1, incarnation: 2 })), `01${u53(1)}${u53(2)}`],
  ["preVote", toHex(encode(M.preVote.body, { round: 1, commit: 2 })), `01${u53(1)}${u53(2)}`],
  [
    "preVoted",
    toHex(encode(M.preVoted.body, { round: 1, granted: true, promised: 2, commit: 3 })),
    `01${u53(1)}01${u53(2)}${u53(3)}`,
  ],
  [
    "prepare",
    toHex(encode(M.prepare.body, { round: 1, incarnation: 2, commit: 3 })),
    `01${u53(1)}${u53(2)}${u53(3)}`,
  ],
  [
    "promised",
    toHex(
      encode(M.promised.body, {
        round: 1,
        incarnation: 2,
        commit: 3,
        accepted: [{ round: 4, size: 5 }],
      }),
    ),
    `01${u53(1)}${u53(2)}${u53(3)}01000000${u53(4)}05000000`,
  ],
  [
    "refused",
    toHex(encode(M.refused.body, { round: 1, promised: 2, commit: 3 })),
    `01${u53(1)}${u53(2)}${u53(3)}`,
  ],
  [
    "accept",
    toHex(encode(M.accept.body, { round: 1, prev: 2, commit: 3, sizes: [4, 5] })),
    `01${u53(1)}${u53(2)}${u53(3)}020000000400000005000000`,
  ],
  [
    "accepted",
    toHex(encode(M.accepted.body, { round: 1, incarnation: 2, to: 3, gap: true })),
    `01${u53(1)}${u53(2)}${u53(3)}01`,
  ],
  [
    "heartbeat",
    toHex(
      encode(M.heartbeat.body, {
        round: 1,
        sequence: 2,
        incarnation: 3,
        commit: 4,
        quorumAgeMs: 0.5,
        echoMs: Number.NEGATIVE_INFINITY,
        slot: 5,
        digest: 6,
      }),
    ),
    `01${[1, 2, 3, 4].map(u53).join("")}000000000000e03f000000000000f0ff${u53(5)}${u53(6)}`,
  ],
  [
    "heartbeatAck",
    toHex(encode(M.heartbeatAck.body, { round: 1, incarnation: 2, sequence: 3, sentMs: 1 })),
    `01${u53(1)}${u53(2)}${u53(3)}000000000000f03f`,
  ],
  ["fetch", toHex(encode(M.fetch.body, { from: 1, want: 2 })), `01${u53(1)}${u53(2)}`],
  [
    "chosen",
    toHex(encode(M.chosen.body, { prev: 1, commit: 2, entries: [{ round: 3, size: 4 }] })),
    `01${u53(1)}${u53(2)}01000000${u53(3)}04000000`,
  ],
  ["takeOver", toHex(encode(M.takeOver.body, { round: 1 })), `01${u53(1)}`],
];

describe("Paxos messages", () => {
  test.each(GOLDEN)("golden encoding of %s", (_what, bytes, golden) => {
    expect(bytes).toBe(golden);
  });

  test("all have a golden encoding", () => {
    const named = new Set(GOLDEN.map(([name]) => name.split(" ")[0]));
    expect([...named].sort()).toEqual(Object.keys(CONSENSUS_MESSAGES).sort());
  });

  test("have unique ids", () => {
    expect(() => createRegistry({ ...CONSENSUS_MESSAGES, ...SNAPSHOT_MESSAGES })).not.toThrow();
  });

  test("round-trip", () => {
    expect(decode(M.hello.body, encode(M.hello.body, hello))).toEqual(hello);
    const heartbeat = {
      round: 1,
      sequence: 2,
      incarnation: 3,
      commit: 4,
      quorumAgeMs: 12.25,
      echoMs: Number.NEGATIVE_INFINITY,
      slot: 5,
      digest: 2 ** 53 - 1,
    };
    expect(decode(M.heartbeat.body, encode(M.heartbeat.body, heartbeat))).toEqual(heartbeat);
  });

  test("reject an oversized count before allocating", () => {
    const bytes = encode(M.accept.body, { round: 1, prev: 2, commit: 3, sizes: [] });
    bytes.fill(0xff, 25, 29);
    expect(() => decode(M.accept.body, bytes)).toThrow(CodecError);
  });
});

const { rows, snapshotAck } = SNAPSHOT_MESSAGES;

test("golden encoding of a snapshot chunk", () => {
  const part = {
    transfer: 1,
    index: 2,
    isLast: true,
  };
  const bytes = encode(rows.body, part);
  expect(toHex(bytes)).toBe("01010000000000000002000000" + "01");
  expect(decode(rows.body, bytes)).toEqual(part);
  const pairs = [[utf8("k"), utf8("v")] as const];
  expect(toHex(encodeSnapshotChunk(pairs))).toBe("0100000001000000" + "6b0100000076");
  expect(decodeSnapshotChunk(encodeSnapshotChunk(pairs))).toEqual(pairs);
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

test("an entry can hold a maximum request and its identities", () => {
  expect(MAX_ENTRY_BYTES).toBeGreaterThan(MAX_REQUEST_BYTES + MAX_IDENTITY_BYTES);
});
