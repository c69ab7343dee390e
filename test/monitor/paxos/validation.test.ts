import { describe, expect, test } from "vitest";
import { type ConsensusMessage, type LogEffect, MAX_ROUND } from "../../../monitor/paxos/state.ts";
import { logInvalidMessage, validateMessage } from "../../../monitor/paxos/validation.ts";
import { MAX_EPOCH } from "../../../monitor/tree/batch.ts";
import { heartbeat, hello } from "./builders.ts";
import { withLeader } from "./scripted-ensemble.ts";

const HUGE = 2 ** 53 - 1;

const HELLO = hello({ promise: { round: 1, node: 2 }, last: 3, commit: 3 });
const HEARTBEAT = heartbeat(1, {
  commit: 1,
  quorumAgeMs: 5,
  lastAckAtMs: Number.NEGATIVE_INFINITY,
});
const ACCEPTED: ConsensusMessage = {
  type: "accepted",
  round: 1,
  incarnation: 5,
  upTo: 1,
  hasGap: false,
};
const CHOSEN: ConsensusMessage = { type: "chosen", prevSlot: 0, commit: 1, entries: [] };
const VALUES = new Uint8Array(3);

describe("validateMessage", () => {
  const ownIncarnation: Partial<ConsensusMessage> = { incarnation: -1 };

  test.each<[ConsensusMessage, Partial<ConsensusMessage>]>([
    [HELLO, {}],
    [HELLO, { memberState: "empty", ensembleId: undefined }],
    [{ type: "preVote", round: MAX_ROUND, commit: 0 }, {}],
    [{ type: "accept", round: 1, sender: 5, prevSlot: 7, commit: 9, sizes: [2, 0, 1] }, {}],
    [CHOSEN, { entries: [{ round: 1, size: 3 }] }],
    [ACCEPTED, { upTo: 1 }],
    [ACCEPTED, { round: 7, upTo: HUGE }],
    [HEARTBEAT, {}],
    [HEARTBEAT, { lastAckAtMs: Number.POSITIVE_INFINITY }],
    [HEARTBEAT, ownIncarnation],
    [HEARTBEAT, { ...ownIncarnation, lastAckAtMs: 0, quorumAgeMs: 0 }],
    [{ type: "heartbeatAck", round: 1, incarnation: 5, sequence: 1, sentAtMs: 7.5 }, {}],
    [{ type: "fetch", from: 1, wantedSlot: 1_000 }, {}],
  ])("accepts %j with %j", (message, changes) => {
    expect(validate(message, changes)).toBeUndefined();
  });

  test.each<[ConsensusMessage, Partial<ConsensusMessage>, string]>([
    [HELLO, { promise: { round: HUGE, node: 2 } }, "promised round"],
    [HELLO, { last: HUGE }, "last slot"],
    [HELLO, { commit: HUGE }, "commit index"],
    [HELLO, { ensembleId: undefined }, "acceptor contradicts ensemble id none"],
    [HELLO, { memberState: "empty" }, "empty contradicts ensemble id 9"],
    [{ type: "preVote", round: MAX_ROUND + 1, commit: 0 }, {}, "round 2097152"],
    [
      { type: "preVoteReply", round: 1, granted: true, promisedRound: HUGE, commit: 0 },
      {},
      "promised round",
    ],
    [{ type: "prepare", round: HUGE, sender: 5, commit: 0 }, {}, "round"],
    [{ type: "nack", round: 1, promisedRound: HUGE, commit: 0 }, {}, "promised round"],
    [{ type: "takeOver", round: HUGE }, {}, "round"],
    [
      {
        type: "promise",
        sender: 5,
        round: 1,
        incarnation: 5,
        commit: 0,
        accepted: [{ round: HUGE, size: 3 }],
      },
      {},
      "entry round",
    ],
    [
      { type: "accept", round: 1, sender: 5, prevSlot: HUGE, commit: 0, sizes: [3] },
      {},
      `slot ${HUGE} is out of range`,
    ],
    [
      { type: "accept", round: 1, sender: 5, prevSlot: 1, commit: 0, sizes: [4] },
      {},
      "sizes total 4 bytes, but the payload has 3",
    ],
    [CHOSEN, { entries: [{ round: 1, size: 2 }] }, "sizes total 2 bytes, but the payload has 3"],
    [CHOSEN, {}, "sizes total 0 bytes, but the payload has 3"],
    [ACCEPTED, { upTo: 2 }, "beyond the last slot 1"],
    [HEARTBEAT, { ...ownIncarnation, lastAckAtMs: HUGE }, "invalid timing"],
    [HEARTBEAT, { ...ownIncarnation, quorumAgeMs: -1 }, "invalid timing"],
    [HEARTBEAT, { ...ownIncarnation, quorumAgeMs: Number.NaN }, "invalid timing"],
    [HEARTBEAT, { ...ownIncarnation, lastAckAtMs: Number.NaN }, "invalid timing"],
    [
      { type: "heartbeatAck", round: 1, incarnation: 5, sequence: 1, sentAtMs: Number.NaN },
      {},
      "send time NaN",
    ],
    [{ type: "fetch", from: 0, wantedSlot: 0 }, {}, "slot 0"],
    [{ type: "fetch", from: 1, wantedSlot: HUGE }, {}, "wanted slot"],
  ])("rejects %j with %j", (message, changes, what) => {
    expect(validate(message, changes)).toContain(what);
  });

  /** Validates with a 3-byte payload. An incarnation of -1 means the receiver's own. */
  function validate(base: ConsensusMessage, changes: Partial<ConsensusMessage>) {
    const state = withLeader().state(1);
    const message = { ...base, ...changes } as ConsensusMessage;
    const isOwn = message.type === "heartbeat" && message.incarnation < 0;
    const delivered = isOwn ? { ...message, incarnation: state.incarnation } : message;
    return validateMessage(state, { message: delivered, payload: VALUES }, 2_000_000);
  }
});

test("every valid round is a valid epoch", () => {
  expect(MAX_ROUND).toBe(MAX_EPOCH);
});

test("invalid messages are logged at most once a second", () => {
  const state = withLeader().state(1);
  const out: LogEffect[] = [];
  for (const nowMs of [1_000, 1_999, 2_000, 2_500]) {
    logInvalidMessage(state, { node: 3, problem: `at ${nowMs}` }, nowMs, out);
  }
  expect(out.map(({ level, message }) => `${level}: ${message}`)).toEqual([
    expect.stringMatching(/^error: .*mon\.3: at 1000$/),
    expect.stringMatching(/^error: .*mon\.3: at 2000$/),
  ]);
});

test("an invalid message does not change the state", () => {
  const cluster = withLeader();
  const before = structuredClone({ ...cluster.state(1), log: undefined, errorLogDueAtMs: 0 });
  const message = {
    type: "accepted",
    round: 1,
    incarnation: cluster.state(2).incarnation,
    upTo: 99,
    hasGap: false,
  };
  cluster.deliverMessage({ from: 2, to: 1, message: message as ConsensusMessage, payload: VALUES });
  expect({ ...cluster.state(1), log: undefined, errorLogDueAtMs: 0 }).toEqual(before);
});
