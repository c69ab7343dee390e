/**
 * No well-formed but invalid message may crash a member. The exceptions are the safety assertions:
 * two leaders in one round, and two values chosen in one slot.
 */
import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import type { ConsensusMessage } from "../../../monitor/paxos/state.ts";
import { initialMembership } from "./builders.ts";
import { ScriptedEnsemble } from "./scripted-ensemble.ts";

const RUNS = 2_000;
const SAFETY_VIOLATION = /has two leaders|was chosen with two values/;

const numbers = fc.oneof(
  fc.nat(8),
  fc.constantFrom(1_000, 1_002, 4_096, 70_001, 2 ** 21 - 1, 2 ** 21, 2 ** 52, 2 ** 53 - 1),
);
const times = fc.oneof(
  numbers,
  fc.constantFrom(Number.NaN, Number.NEGATIVE_INFINITY, Number.POSITIVE_INFINITY, -5, 0.5),
);
const sizes = fc.array(fc.nat(3), { maxLength: 4 });
const entries = fc.array(fc.record({ round: numbers, size: fc.nat(3) }), { maxLength: 4 });
const memberState = fc.constantFrom("empty", "forming", "rejoining", "acceptor");
const promise = fc.record({ round: numbers, node: fc.nat(4) });
const incarnations = fc.constantFrom(0, 1_001, 1_002, 1_003, 1_004, 2 ** 53 - 1);
const literal = <Type extends string>(type: Type) => fc.constant(type);

const messages = fc.oneof(
  fc.record({
    type: literal("hello"),
    membership: fc.constantFrom([1, 2, 3], [1, 2], []).map(initialMembership),
    storeEpochs: fc
      .array(fc.tuple(fc.nat(4), numbers), { maxLength: 2 })
      .map((each) => new Map(each)),
    address: fc.constant(""),
    incarnation: incarnations,
    replyTo: incarnations,
    helloSeq: numbers,
    peerIncarnation: incarnations,
    memberState,
    ensembleId: fc.option(numbers, { nil: undefined }),
    promise,
    last: numbers,
    commit: numbers,
    isLeader: fc.boolean(),
  }),
  fc.record({ type: literal("form"), ensembleId: numbers, incarnation: incarnations }),
  fc.record({ type: literal("preVote"), round: numbers, commit: numbers }),
  fc.record({
    type: literal("preVoteReply"),
    round: numbers,
    granted: fc.boolean(),
    promisedRound: numbers,
    commit: numbers,
  }),
  fc.record({
    type: literal("prepare"),
    round: numbers,
    sender: incarnations,
    commit: numbers,
  }),
  fc.record({
    type: literal("promise"),
    sender: incarnations,
    round: numbers,
    incarnation: incarnations,
    commit: numbers,
    accepted: entries,
  }),
  fc.record({ type: literal("nack"), round: numbers, promisedRound: numbers, commit: numbers }),
  fc.record({
    type: literal("accept"),
    sender: incarnations,
    round: numbers,
    prevSlot: numbers,
    commit: numbers,
    sizes,
  }),
  fc.record({
    type: literal("accepted"),
    round: numbers,
    incarnation: incarnations,
    upTo: numbers,
    hasGap: fc.boolean(),
  }),
  fc.record({
    type: literal("heartbeat"),
    sender: incarnations,
    round: numbers,
    sequence: numbers,
    incarnation: incarnations,
    commit: numbers,
    quorumAgeMs: times,
    lastAckAtMs: times,
    slot: numbers,
    digest: numbers,
  }),
  fc.record({
    type: literal("heartbeatAck"),
    round: numbers,
    incarnation: incarnations,
    sequence: numbers,
    sentAtMs: times,
  }),
  fc.record({ type: literal("fetch"), from: numbers, wantedSlot: numbers }),
  fc.record({ type: literal("chosen"), prevSlot: numbers, commit: numbers, entries }),
  fc.record({ type: literal("takeOver"), round: numbers }),
) satisfies fc.Arbitrary<ConsensusMessage>;

/** A payload of the size that the message declares, plus `extraBytes`. */
function payloadOf(message: ConsensusMessage, extraBytes: number): Uint8Array {
  const values =
    message.type === "accept"
      ? message.sizes
      : message.type === "promise"
        ? message.accepted.map(({ size }) => size)
        : message.type === "chosen"
          ? message.entries.map(({ size }) => size)
          : [];
  return new Uint8Array(Math.max(0, values.reduce((sum, size) => sum + size, 0) + extraBytes)).fill(
    120,
  );
}

const SETUPS: readonly [string, () => ScriptedEnsemble][] = [
  ["an empty member", () => new ScriptedEnsemble([1, 2, 3])],
  ["a follower", () => elected(2)],
  ["a leader", () => elected(1)],
  ["a rejoining member", rejoining],
];

function elected(leader: number): ScriptedEnsemble {
  const cluster = ScriptedEnsemble.formed([1, 2, 3]);
  cluster.elect(leader);
  cluster.propose(leader, "a");
  cluster.heartbeats(1);
  return cluster;
}

function rejoining(): ScriptedEnsemble {
  const cluster = elected(2);
  cluster.partition(3);
  cluster.wipe(1);
  cluster.tick(1);
  cluster.deliverAll();
  return cluster;
}

describe.each(SETUPS)("%s", (_what, createEnsemble) => {
  test("survives arbitrary messages", async () => {
    const delivery = fc.record({
      from: fc.constantFrom(2, 3, 4),
      message: messages,
      extraBytes: fc.constantFrom(0, 0, 0, 1, -1),
      ms: fc.constantFrom(0, 50, 700),
    });
    let cleanRuns = 0;
    await fc.assert(
      fc.property(fc.array(delivery, { minLength: 1, maxLength: 12 }), (values) => {
        const cluster = createEnsemble();
        try {
          for (const { from, message, extraBytes, ms } of values) {
            cluster.advanceClock(ms);
            cluster.deliverMessage({
              from,
              to: 1,
              message,
              payload: payloadOf(message, extraBytes),
            });
            cluster.tick(1);
            cluster.sync(1);
          }
          cleanRuns += 1;
        } catch (error) {
          if (!SAFETY_VIOLATION.test(String(error))) throw error;
        }
        expect(Number.isNaN(cluster.state(1).quorumConfirmedAtMs)).toBe(false);
        expect(cluster.inFlight.length).toBeLessThan(1_000);
      }),
      { numRuns: RUNS / SETUPS.length },
    );
    expect(cleanRuns).toBeGreaterThan(RUNS / SETUPS.length / 2);
  });
});
