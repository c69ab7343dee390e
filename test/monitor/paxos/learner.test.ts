import { describe, expect, test } from "vitest";
import { AssertionError } from "../../../cluster/base/assert.ts";
import { toHex, utf8 } from "../../../cluster/base/bytes.ts";
import {
  expireTransfers,
  firstPinnedSlot,
  installSnapshot,
  isTransferring,
  LOG_PIN_MS,
  onTransferEnded,
  startTransfer,
  trimLog,
} from "../../../monitor/paxos/learner.ts";
import type { ConsensusMessage, ConsensusState, Effects } from "../../../monitor/paxos/state.ts";
import { createMember, THREE } from "./builders.ts";
import { ScriptedEnsemble, withLeader } from "./scripted-ensemble.ts";

/** Slots 1 to 4 are chosen, but member 3 has only slot 1. */
function withLaggingMember(): ScriptedEnsemble {
  const cluster = withLeader();
  cluster.partition(3);
  for (const text of ["a", "b", "c"]) cluster.propose(1, text);
  cluster.deliverAll();
  cluster.lose({ to: 3 });
  cluster.lose({ from: 3 });
  return cluster;
}

function chosen(prevSlot: number, commit: number, texts: string[], round = 1) {
  const entries = texts.map((text) => ({ round, size: utf8(text).byteLength }));
  const message: ConsensusMessage = { type: "chosen", prevSlot, commit, entries };
  return { from: 2, to: 3, message, payload: new Uint8Array(Buffer.from(texts.join(""))) };
}

/** Makes member 3 accept one value per character, from slot 2 onwards. */
function deliverAccept(cluster: ScriptedEnsemble, values: string): void {
  const sizes = Array(values.length).fill(1);
  const sender = cluster.state(1).incarnation;
  const message = { type: "accept", round: 1, sender, prevSlot: 1, commit: 1, sizes } as const;
  cluster.deliverMessage({ from: 1, to: 3, message, payload: utf8(values) });
}

function fetch(cluster: ScriptedEnsemble, from: number, wantedSlot = 0): ConsensusMessage[] {
  const message: ConsensusMessage = { type: "fetch", from, wantedSlot };
  cluster.deliverMessage({ from: 3, to: 1, message });
  return cluster.lose({ from: 1, to: 3 }).map((envelope) => envelope.message);
}

describe("serving a fetch", () => {
  test("sends chosen entries and the commit index", () => {
    expect(fetch(withLaggingMember(), 2)).toEqual([
      { type: "chosen", prevSlot: 1, commit: 4, entries: Array(3).fill({ round: 1, size: 1 }) },
    ]);
  });

  test("sends nothing if the requester is up to date", () => {
    expect(fetch(withLaggingMember(), 5)).toEqual([]);
  });

  test("starts one snapshot transfer if the log is trimmed", () => {
    const cluster = withLaggingMember();
    cluster.checkpoint(1, 3);
    expect(fetch(cluster, 2)).toEqual([]);
    expect(fetch(cluster, 2)).toEqual([]);
    cluster.sync(1);
    expect(cluster.transfersOf(1)).toEqual([3]);
    expect(fetch(cluster, 4)).toMatchObject([{ type: "chosen", prevSlot: 3 }]);
  });

  test("records the highest wanted slot", () => {
    const cluster = withLaggingMember();
    fetch(cluster, 5, 9);
    fetch(cluster, 5, 7);
    expect(cluster.state(1).wantedSlot).toBe(9);
  });
});

describe("receiving chosen entries", () => {
  test("commits and persists them, and fetches the rest", () => {
    const cluster = withLaggingMember();
    cluster.deliverMessage(chosen(1, 4, ["a", "b"]));
    expect(cluster.state(3).commit).toBe(3);
    expect(cluster.pending({ type: "fetch", from: 3 }).map(({ message }) => message)).toEqual([
      { type: "fetch", from: 4, wantedSlot: 0 },
    ]);
    cluster.sync(3);
    cluster.restart(3);
    expect(cluster.logOf(3)).toEqual(["leader 1@1", "a@1", "b@1"]);
  });

  test("is idempotent", () => {
    const cluster = withLaggingMember();
    cluster.deliverMessage(chosen(1, 3, ["a", "b"]));
    cluster.deliverMessage(chosen(0, 4, ["leader 1", "a", "b", "c"]));
    cluster.deliverMessage(chosen(1, 3, ["a", "b"]));
    expect(cluster.state(3).commit).toBe(4);
    expect(cluster.logOf(3)).toEqual(["leader 1@1", "a@1", "b@1", "c@1"]);
  });

  test.each<[string, ReturnType<typeof chosen>]>([
    ["that leave a gap", chosen(2, 4, ["b", "c"])],
    ["whose sizes do not match the payload", { ...chosen(1, 4, ["a"]), payload: new Uint8Array() }],
  ])("ignores entries %s", (_what, envelope) => {
    const cluster = withLaggingMember();
    cluster.deliverMessage(envelope);
    expect(cluster.state(3).commit).toBe(1);
    expect(cluster.logOf(3)).toHaveLength(1);
  });

  test("overwrites a value accepted in a lower round", () => {
    const cluster = withLaggingMember();
    deliverAccept(cluster, "xy");
    cluster.deliverMessage(chosen(1, 2, ["a"], 2));
    expect(cluster.logOf(3)).toEqual(["leader 1@1", "a@2", "y@1"]);
    expect(cluster.state(3).commit).toBe(2);
  });

  test("fails an assertion on a different value from the same round", () => {
    const cluster = withLaggingMember();
    deliverAccept(cluster, "x");
    expect(() => cluster.deliverMessage(chosen(1, 2, ["a"]))).toThrow(AssertionError);
  });
});

describe("a delayed fetch", () => {
  /** Members 1 and 2 still hold "stale" in slot 2, where a later round has committed "leader 3". */
  function deposeLeader(): ScriptedEnsemble {
    const cluster = ScriptedEnsemble.formed([1, 2, 3, 4, 5]);
    cluster.elect(1);
    cluster.partition(1, 2);
    cluster.propose(1, "stale");
    cluster.deliver({ type: "accept", to: 2 });
    cluster.elect(3);
    return cluster;
  }

  test.each(["log entries", "a snapshot"])(
    "that returns %s does not make a deposed leader commit its own proposal",
    (response) => {
      const cluster = deposeLeader();
      if (response === "a snapshot") cluster.checkpoint(3);
      // Member 1 sent this request before it was elected.
      const message = { type: "fetch", from: 1, wantedSlot: 0 } as const;
      cluster.deliverMessage({ from: 1, to: 3, message });
      cluster.sync(3);
      if (response === "a snapshot") cluster.endTransfer(3, 2);
      else expect(cluster.deliver({ type: "chosen", to: 1 })).toBe(1);
      cluster.requestConfirmation(1);
      cluster.deliver({ from: 1, to: 2 });
      expect(cluster.violations).toEqual([]);
    },
  );

  test("makes a candidate restart its election", () => {
    const cluster = withLaggingMember();
    cluster.deliverMessage({
      from: 1,
      to: 3,
      message: { type: "takeOver", round: 1 },
    });
    cluster.deliverMessage(chosen(1, 4, ["a", "b"]));
    cluster.tick(3);
    expect(cluster.state(3)).toMatchObject({ role: { type: "preCandidate", round: 3 }, commit: 3 });
  });
});

describe("installing a snapshot", () => {
  test("drops the entries that it covers and keeps the rest", () => {
    const cluster = withLaggingMember();
    deliverAccept(cluster, "abc");
    const state = cluster.state(3);
    const deletes = installSnapshot(state, 3).map(({ key }) => toHex(key));
    expect(deletes).toEqual([1, 2, 3].map((slot) => `636c000000000000000${slot}`));
    expect([state.log.first, state.log.last, state.commit]).toEqual([4, 4, 3]);
    expect(state.accepting.upTo).toBe(4);
  });

  test("restarts the log if the snapshot is beyond its end", () => {
    const cluster = withLaggingMember();
    const state = cluster.state(3);
    installSnapshot(state, 9);
    expect([state.log.first, state.log.last, state.commit]).toEqual([10, 9, 9]);
    expect(state.accepting.upTo).toBe(9);
  });

  test("fails an assertion if the snapshot is not ahead", () => {
    expect(() => installSnapshot(withLaggingMember().state(3), 1)).toThrow(AssertionError);
  });
});

describe("trimming the log", () => {
  test("deletes each entry once", () => {
    const state = withLaggingMember().state(1);
    expect(state.log.first).toBe(1);
    expect(trimLog(state, 2)).toHaveLength(2);
    expect(trimLog(state, 2)).toEqual([]);
    expect([state.log.first, state.log.last]).toEqual([3, 4]);
  });

  test("fails an assertion beyond the commit index", () => {
    expect(() => trimLog(withLaggingMember().state(3), 2)).toThrow(AssertionError);
  });
});

const NOW_MS = 5_000;
const NOTHING_PINNED = Number.POSITIVE_INFINITY;

function start(state: ConsensusState, node: number): Parameters<Effects["push"]> {
  const out: Parameters<Effects["push"]> = [];
  startTransfer(state, node, out);
  return out;
}

function end(state: ConsensusState, node: number, slot: number | undefined): void {
  onTransferEnded(state, { type: "transferEnded", node, slot }, NOW_MS);
}

describe("a snapshot transfer", () => {
  test("starts once, after earlier writes are durable", () => {
    const state = createMember(THREE, { applied: 40 }, NOW_MS);
    const transfer = { type: "persist", writes: [], then: [{ type: "transfer", node: 2 }] };
    expect(start(state, 2)).toEqual([transfer]);
    expect(start(state, 2)).toEqual([]);
    expect([isTransferring(state, 2), isTransferring(state, 3)]).toEqual([true, false]);
  });

  test("pins the log until shortly after it ends", () => {
    const state = createMember(THREE, { applied: 40 }, NOW_MS);
    expect(firstPinnedSlot(state)).toBe(NOTHING_PINNED);
    start(state, 2);
    state.snapshotSlot = 90;
    start(state, 3);
    expect(firstPinnedSlot(state)).toBe(41);
    expireTransfers(state, NOW_MS + 10 * LOG_PIN_MS);
    expect(firstPinnedSlot(state)).toBe(41);
    end(state, 2, 70);
    expect(isTransferring(state, 2)).toBe(false);
    expireTransfers(state, NOW_MS + LOG_PIN_MS);
    expect(firstPinnedSlot(state)).toBe(41);
    expireTransfers(state, NOW_MS + LOG_PIN_MS + 1);
    expect(firstPinnedSlot(state)).toBe(91);
  });

  test("releases the log after a failure, and is retried at a later slot", () => {
    const state = createMember(THREE, { applied: 40 }, NOW_MS);
    start(state, 2);
    end(state, 2, undefined);
    expect(isTransferring(state, 2)).toBe(true);
    expireTransfers(state, NOW_MS + 499);
    expect(isTransferring(state, 2)).toBe(true);
    expireTransfers(state, NOW_MS + 500);
    expect([isTransferring(state, 2), firstPinnedSlot(state)]).toEqual([false, NOTHING_PINNED]);
    state.snapshotSlot = 60;
    start(state, 2);
    expect(firstPinnedSlot(state)).toBe(61);
  });

  test("can start while an earlier one still pins the log", () => {
    const state = createMember(THREE, { applied: 40 }, NOW_MS);
    start(state, 2);
    end(state, 2, 40);
    state.snapshotSlot = 60;
    expect(start(state, 2)).toHaveLength(1);
    expect([isTransferring(state, 2), firstPinnedSlot(state)]).toEqual([true, 61]);
  });
});
