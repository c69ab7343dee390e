import { describe, expect, test } from "vitest";
import { MAX_ENTRY_BYTES } from "../../../monitor/message/limits.ts";
import { Log } from "../../../monitor/paxos/log.ts";
import {
  findTrimPoint,
  isLeader,
  LOG_BYTES_KEPT,
  MAX_BATCH_ENTRIES,
  MAX_BYTES_IN_FLIGHT,
  MAX_PENDING_BYTES,
  MAX_PINNED_LOG,
  MAX_TRIM_SLOTS,
} from "../../../monitor/replica/replica.ts";
import { heartbeat } from "../paxos/builders.ts";
import { ReplicaFixture } from "./replica-fixture.ts";

describe("a leader", () => {
  test("starts with an empty batch and numbers its batches", () => {
    const fixture = ReplicaFixture.leading();
    expect(fixture.replica).toMatchObject({ applied: 1, index: 1 });
    fixture.submit(1);
    fixture.flushAndSync();
    expect(fixture.replica).toMatchObject({ applied: 2, index: 2 });
    expect(fixture.ledger.entries).toEqual([{ session: 1, request: 1 }]);
  });

  test("schedules one flush and batches all entries submitted before it", () => {
    const fixture = ReplicaFixture.leading();
    for (let request = 1; request <= 5; request++) expect(fixture.submit(request)).toBe(true);
    expect(fixture.count("flushSoon")).toBe(1);
    fixture.flushAndSync();
    expect(fixture.replica.applied).toBe(2);
    expect(fixture.ledger.entries).toHaveLength(5);
  });

  test("limits the batches in flight and accumulates the rest", () => {
    const fixture = ReplicaFixture.leading();
    let request = 0;
    const flushOne = (): void => {
      request += 1;
      fixture.submit(request);
      fixture.step({ type: "flush" });
    };
    for (let batch = 0; batch < 12; batch++) flushOne();
    const { log, commit } = fixture.replica.consensus;
    expect(log.last - commit).toBe(8);
    fixture.syncAll();
    expect(fixture.ledger.entries).toHaveLength(12);
    // Eight batches, plus one with the four entries that waited.
    expect(fixture.replica.applied).toBe(1 + 8 + 1);
  });

  test("splits a batch at the entry limit", () => {
    const fixture = ReplicaFixture.leading();
    for (let request = 1; request <= MAX_BATCH_ENTRIES + 1; request++) fixture.submit(request, 1);
    fixture.flushAndSync();
    expect(fixture.replica.applied).toBe(3);
  });

  test("rejects entries while the pending queue is full", () => {
    const fixture = ReplicaFixture.leading();
    const eighth = MAX_PENDING_BYTES / 8;
    for (let request = 1; request <= 8; request++)
      expect(fixture.submit(request, eighth)).toBe(true);
    expect(fixture.submit(9, 1)).toBe(false);
    fixture.flushAndSync();
    expect(fixture.ledger.entries).toHaveLength(8);
    expect(fixture.submit(9, 1)).toBe(true);
  });

  test("rejects an oversized entry", () => {
    const fixture = ReplicaFixture.leading();
    expect(fixture.submit(1, MAX_ENTRY_BYTES + 1)).toBe(false);
    expect(fixture.submit(1, MAX_ENTRY_BYTES)).toBe(true);
  });

  test.each([
    ["largest", MAX_ENTRY_BYTES],
    ["large", 300_000],
  ])(
    "keeps the bytes in flight small enough for one promise message, with %s entries",
    (_what, bytes) => {
      const fixture = ReplicaFixture.leading();
      fixture.ledger.paddingBytes = bytes;
      for (let request = 1; request <= 6; request++) fixture.submit(request, bytes);
      fixture.step({ type: "flush" });
      const { log, commit } = fixture.replica.consensus;
      let inFlight = 0;
      for (let slot = commit + 1; slot <= log.last; slot++) {
        inFlight += log.entry(slot)?.value.byteLength ?? 0;
      }
      expect(inFlight).toBeGreaterThanOrEqual(bytes);
      expect(inFlight).toBeLessThanOrEqual(Math.max(MAX_BYTES_IN_FLIGHT, bytes + 100));
      fixture.syncAll();
      expect(fixture.ledger.lastRequests.get(1)).toBe(6);
    },
  );

  test("is the only member that accepts submitted entries", () => {
    const fixture = ReplicaFixture.following();
    expect(fixture.submit(1)).toBe(false);
    expect(fixture.count("flushSoon")).toBe(0);
  });
});

describe("applied state", () => {
  test("is checkpointed with its slot after a delay", () => {
    const fixture = ReplicaFixture.leading();
    fixture.submit(1);
    fixture.flushAndSync();
    expect(fixture.replica.consensus.snapshotSlot).toBe(0);
    fixture.tick(150);
    expect(fixture.replica.consensus.snapshotSlot).toBe(2);
    expect(fixture.keysOf(fixture.persists.find(({ writes }) => writes.length > 0))).toEqual([
      "put 720000000074",
      "put 72000000007a00000001",
    ]);
    fixture.syncAll();
    const before = fixture.persists.length;
    fixture.tick(150);
    expect(fixture.persists.length).toBe(before);
  });

  test("is checkpointed at once when the log would no longer fit into a promise message", () => {
    const fixture = ReplicaFixture.following();
    fixture.ledger.paddingBytes = 108_000;
    const count = Math.ceil((4 << 20) / fixture.batch(1, 0, 1).byteLength);
    for (let slot = 1; slot <= count; slot++) {
      fixture.accept(slot - 1, slot - 1, [fixture.batch(1, slot - 1, slot)]);
      expect(fixture.replica.bytesSinceCheckpoint).toBeLessThanOrEqual(4 << 20);
    }
    fixture.accept(count, count, []);
    expect(fixture.replica.consensus.snapshotSlot).toBe(count);
    expect(fixture.replica.bytesSinceCheckpoint).toBe(0);
  });

  test("is checkpointed after 1,024 slots, however small", () => {
    const fixture = ReplicaFixture.following();
    const values = Array.from({ length: 1_100 }, (_, index) => fixture.batch(1, index));
    fixture.accept(0, 0, values.slice(0, 600));
    fixture.accept(600, 600, values.slice(600));
    expect(fixture.replica.consensus.snapshotSlot).toBe(0);
    fixture.accept(1_100, 1_100, []);
    expect(fixture.replica.consensus.snapshotSlot).toBe(1_100);
  });

  test("is fatal if its digest differs from the leader's for the same slot", () => {
    const fixture = ReplicaFixture.following();
    const accept = (slot: number) =>
      fixture.accept(slot - 1, slot, [fixture.batch(1, slot - 1, slot)]);
    const sendDigest = (slot: number, digest: number) =>
      fixture.receive(heartbeat(1, { sequence: slot, incarnation: 7, commit: slot, slot, digest }));
    accept(1);
    sendDigest(1, fixture.ledger.digest());
    accept(2);
    expect(fixture.count("fatal")).toBe(0);
    // The mismatch is detected even if no further slot is applied.
    sendDigest(2, fixture.ledger.digest() + 1);
    expect(fixture.count("fatal")).toBe(1);
  });
});

describe("a chosen value that cannot be decoded", () => {
  test("is logged and skipped", () => {
    const fixture = ReplicaFixture.following();
    fixture.ledger.decodeFailures.set(2, { isNewer: false, reason: "rubbish" });
    fixture.accept(0, 3, [fixture.batch(1, 0, 1), Uint8Array.of(9), fixture.batch(1, 1, 2)]);
    expect(fixture.replica).toMatchObject({ applied: 3 });
    expect(fixture.ledger.entries).toHaveLength(2);
    const message = expect.stringMatching(/slot 2\b.*rubbish$/);
    expect(fixture.effects).toContainEqual(
      expect.objectContaining({ type: "log", level: "error", message }),
    );
    expect(fixture.count("fatal")).toBe(0);
  });

  test("makes the leader start a new round", () => {
    const fixture = ReplicaFixture.leading();
    const { epoch } = fixture.replica;
    fixture.ledger.decodeFailures.set(2, { isNewer: false, reason: "rubbish" });
    fixture.submit(1);
    fixture.flushAndSync();
    expect(isLeader(fixture.replica)).toBe(true);
    expect(fixture.replica.epoch).toBeGreaterThan(epoch);
    fixture.submit(2);
    fixture.flushAndSync();
    expect(fixture.ledger.entries).toEqual([{ session: 1, request: 2 }]);
  });

  test("stops the member, once, if a newer version wrote it", () => {
    const fixture = ReplicaFixture.following();
    fixture.ledger.decodeFailures.set(2, { isNewer: true, reason: "version 2" });
    fixture.accept(0, 3, [fixture.batch(1, 0, 1), Uint8Array.of(2), fixture.batch(1, 1, 2)]);
    fixture.accept(3, 4, [fixture.batch(1, 2, 3)]);
    fixture.tick(200);
    expect(fixture.replica.applied).toBe(1);
    expect(fixture.replica.consensus.snapshotSlot).toBe(1);
    const reason = expect.stringMatching(/slot 2: version 2$/);
    const fatal = { type: "fatal", code: "PROGRAM_OUTDATED", reason };
    expect(fixture.effects.filter(({ type }) => type === "fatal")).toEqual([fatal]);
  });
});

describe("log retention", () => {
  /** Applies `count` batches of about 120 KB each, then checkpoints. */
  function write(fixture: ReplicaFixture, from: number, count: number): void {
    fixture.ledger.paddingBytes = 120_000;
    for (let slot = from; slot < from + count; slot++) {
      fixture.accept(slot - 1, slot - 1, [fixture.batch(1, slot - 1, slot)]);
    }
    fixture.accept(from + count - 1, from + count - 1, []);
    fixture.tick(150);
    fixture.syncAll();
  }

  test("keeps the newest entries within the byte limit", () => {
    const fixture = ReplicaFixture.following();
    write(fixture, 1, 200);
    const { log, snapshotSlot } = fixture.replica.consensus;
    expect(snapshotSlot).toBe(200);
    expect(log.first).toBeGreaterThan(1);
    expect(log.first).toBeLessThan(100);
    expect(log.bytes).toBeLessThanOrEqual(16 << 20);
  });

  test("pins the log during a snapshot transfer and shortly afterwards", () => {
    const fixture = ReplicaFixture.following();
    write(fixture, 1, 200);
    const { log } = fixture.replica.consensus;
    fixture.receive({ type: "fetch", from: 1, wantedSlot: 0 });
    expect(fixture.count("transfer")).toBe(0);
    fixture.syncAll();
    expect(fixture.count("transfer")).toBe(1);
    write(fixture, 201, 200);
    expect(log.first).toBe(201);
    fixture.step({ type: "transferEnded", node: 2, slot: 200 });
    write(fixture, 401, 1);
    expect(log.first).toBe(201);
    fixture.tick(11_000);
    write(fixture, 402, 1);
    expect(log.first).toBeGreaterThan(201);
    expect(log.bytes).toBeLessThanOrEqual(16 << 20);
  });
});

const MIB = 1 << 20;
const UNPINNED = Number.POSITIVE_INFINITY;

function logOf(first: number, count: number, bytes: number): Log {
  const log = new Log(first);
  const value = new Uint8Array(bytes);
  for (let slot = first; slot < first + count; slot++) log.put(slot, { round: 1, value });
  return log;
}

describe("findTrimPoint", () => {
  // Columns: title, first slot, count, bytes each, applied, slots kept, pinned from, expected.
  test.each<[string, number, number, number, number, number, number, number]>([
    ["trims nothing from a short log", 1, 10, 100, 10, 20, UNPINNED, 0],
    ["keeps the configured number of slots", 1, 30, 100, 30, 20, UNPINNED, 10],
    ["never trims beyond the snapshot", 1, 30, 100, 5, 20, UNPINNED, 5],
    ["keeps the configured number of bytes", 5, 20, MIB, 24, 2_000, UNPINNED, 8],
    ["stops at the snapshot even over the byte limit", 5, 20, MIB, 6, 2_000, UNPINNED, 6],
    ["trims all entries if each is too large", 1, 3, 17 * MIB, 3, 2_000, UNPINNED, 3],
    ["stops at the slot pinned by a transfer", 1, 30, MIB, 30, 5, 8, 7],
    ["trims nothing if the whole log is pinned", 4, 30, MIB, 30, 5, 4, 3],
    ["trims pinned entries over the pin limit", 1, 70, MIB, 70, 5, 1, 6],
  ])("%s", (_what, first, count, bytes, applied, slotsKept, pinnedFrom, point) => {
    const log = logOf(first, count, bytes);
    expect(findTrimPoint(log, { applied, slotsKept, pinnedFrom })).toBe(point);
  });

  test("trims a limited number of slots at a time", () => {
    const log = logOf(11, MAX_TRIM_SLOTS + 100, 0);
    const options = { applied: log.last, slotsKept: 0, pinnedFrom: UNPINNED };
    expect(findTrimPoint(log, options)).toBe(10 + MAX_TRIM_SLOTS);
  });

  test("also limits the number of pinned slots", () => {
    const log = logOf(1, MAX_PINNED_LOG.slots + 50, 0);
    expect(findTrimPoint(log, { applied: log.last, slotsKept: 10, pinnedFrom: 1 })).toBe(50);
    expect(MAX_PINNED_LOG.bytes).toBeGreaterThan(LOG_BYTES_KEPT);
  });
});
