import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import { compareBytes, utf8 } from "../../../../cluster/base/bytes.ts";
import { epoch, osdId, poolId } from "../../../../cluster/base/ids.ts";
import { MemoryStore } from "../../../../cluster/kv/memory-store.ts";
import type { Write } from "../../../../cluster/kv/store.ts";
import { VERSION_ZERO } from "../../../../cluster/message/object-version.ts";
import type { Duplicate } from "../../../../osd/pg/state/duplicates.ts";
import { LocalPg } from "../../../../osd/pg/state/local-pg.ts";
import { NOTHING_BACKFILLED } from "../../../../osd/pg/state/pg-info.ts";
import { ALL_PG_KEYS, PG_KEY_KINDS, PgKeys, parsePgKey } from "../../../../osd/pg/state/pg-keys.ts";
import { loadLocalPgs } from "../../../../osd/pg/state/pg-loader.ts";
import type { LogEntry, RequestId } from "../../../../osd/types/log-entry.ts";
import { entry, hashOf, v } from "../entries.ts";

const PG = { pool: poolId(1), seed: 2 };

const request = (sequence: number, oldestInFlight = 0): RequestId => ({
  client: "client.a",
  sequence,
  oldestInFlight,
});

function snapshotOf({ info, log, missing, duplicates }: LocalPg) {
  return {
    info,
    entries: log.after(log.tail),
    missing: [...missing].sort((left, right) => (left.object < right.object ? -1 : 1)),
    duplicates: [...duplicates]
      .map((response) => response.version.number)
      .sort((left, right) => left - right),
  };
}

type Step =
  | { readonly type: "append"; readonly count: number }
  | { readonly type: "trim" | "merge"; readonly count: number }
  | { readonly type: "addMissing" | "clearMissing" | "markMissing"; readonly object: string }
  | { readonly type: "reset" | "interval" };

const object = fc.constantFrom("a", "b", "c");
const count = fc.integer({ min: 1, max: 100 });
const step: fc.Arbitrary<Step> = fc.oneof(
  fc.record({ type: fc.constant("append" as const), count }),
  fc.record({ type: fc.constantFrom("trim" as const, "merge" as const), count }),
  fc.record({
    type: fc.constantFrom("addMissing" as const, "clearMissing" as const, "markMissing" as const),
    object,
  }),
  fc.record({ type: fc.constantFrom("reset" as const, "interval" as const) }),
);

/**
 * Builds a log entry that follows `base`. Its client has confirmed all but its last 20 responses.
 */
function nextEntry(
  { log }: LocalPg,
  epochNumber: number,
  number: number,
  base = log.head,
): LogEntry {
  const object = "abc"[number % 3] as string;
  const requestId = request(number, Math.max(0, number - 20));
  const before = log
    .after(log.tail)
    .filter((each) => each.object === object && each.version.number <= base.number);
  const prior = before.at(-1)?.version ?? log.tail;
  const fields = { object, prior, request: requestId, objectCountDelta: 1, sizeDelta: number };
  return entry(`${epochNumber}'${number}`, fields);
}

/** Objects beyond `lastBackfill` are never in the missing set. */
function isBackfilled(local: LocalPg, object: string): boolean {
  return local.isBackfilled({ object, hash: hashOf(object) });
}

/** Applies one step and yields its transactions. */
function* applyStep(local: LocalPg, each: Step, index: number): Generator<readonly Write[]> {
  const { head, tail } = local.log;
  switch (each.type) {
    case "append":
      for (let offset = 1; offset <= each.count; offset++) {
        yield [local.append(nextEntry(local, head.epoch, head.number + offset), index)];
      }
      return;
    case "trim":
      yield local.trimTo(Math.min(head.number, tail.number + each.count), index);
      return;
    case "merge": {
      const base = local.log.after(tail).at(-each.count)?.version ?? tail;
      const entries = [1, 2].map((offset) =>
        nextEntry(local, head.epoch + 1, base.number + offset, base),
      );
      const counts = { objects: 3, bytes: 4 };
      yield local.mergeLog({ base, entries, counts, duplicates: [] }, index).records;
      return;
    }
    case "addMissing": {
      if (!isBackfilled(local, each.object)) return;
      const { epoch: epochNumber, number } = local.log.latestVersionOf(each.object) ?? tail;

      const changes = { object: each.object, prior: v("1'0"), omapKeys: [utf8("r")] };
      yield [local.addMissing(entry(`${epochNumber}'${number}`, changes))];
      return;
    }
    case "clearMissing":
      yield local.clearMissing(each.object);
      return;
    case "markMissing": {
      const { object } = each;
      if (!isBackfilled(local, object)) return;
      const need = local.log.latestVersionOf(object) ?? tail;
      yield [local.markMissing({ object, hash: hashOf(object) }, need)];
      return;
    }
    case "reset": {
      const counts = { objects: 1, bytes: 2 };
      yield local.reset({ version: head, lastBackfill: NOTHING_BACKFILLED, counts });
      return;
    }
    case "interval":
      yield [local.updateInfo({ sameIntervalSince: epoch(index), lastBackfill: undefined })];
  }
}

test("a reloaded PG equals the in-memory PG after every transaction", async () => {
  await fc.assert(
    fc.property(fc.array(step, { maxLength: 12 }), async (steps) => {
      const [local, store] = [new LocalPg(PG), new MemoryStore()];
      await store.batch([local.infoWrite()]);
      for (const [index, each] of steps.entries()) {
        for (const records of applyStep(local, each, index)) await store.batch(records);
        const [loaded] = await loadIntactPgs(store, index);
        expect(snapshotOf(loaded as LocalPg)).toEqual(snapshotOf(local));
      }
    }),
  );
});

describe("a request's result is remembered", () => {
  const isKnown = ({ log, duplicates }: LocalPg, number: number): boolean =>
    (log.findByRequest(request(number)) ?? duplicates.get(request(number))) !== undefined;
  const pgWithEntries = (head: number): LocalPg => {
    const local = new LocalPg(PG);
    for (let number = 1; number <= head; number++) {
      local.append(entry(`1'${number}`, { request: request(number) }), 0);
    }
    return local;
  };
  const logOf = (local: LocalPg, base = local.log.tail) => ({
    base,
    entries: local.log.after(base),
    counts: local.info.counts,
    duplicates: [...local.duplicates] as Duplicate[],
  });

  test("by its newest result if a merged log has an older one with the same ID (O8)", () => {
    const local = pgWithEntries(200);
    local.trimTo(100, 0);
    const older = { request: request(50), version: v("1'7"), isRemoval: false, results: [] };
    local.mergeLog({ ...logOf(local), duplicates: [older] }, 0);
    expect(local.findResult(request(50))?.version).toEqual(v("1'50"));
  });

  test("after trimming, even by an OSD backfilled from scratch (O4)", () => {
    const primary = pgWithEntries(200);
    primary.trimTo(100, 0);
    const target = new LocalPg(PG);
    target.reset({
      version: primary.log.tail,
      lastBackfill: NOTHING_BACKFILLED,
      counts: primary.info.counts,
    });
    target.mergeLog(logOf(primary), 0);
    expect([1, 100, 101, 200].filter((number) => !isKnown(target, number))).toEqual([]);
  });

  test("when a replica merges a log that is trimmed less than its own", () => {
    const [primary, replica] = [pgWithEntries(200), pgWithEntries(199)];
    replica.trimTo(150, 0);
    replica.mergeLog(logOf(primary, v("1'199")), 0);
    expect([1, 149, 150, 200].filter((number) => !isKnown(replica, number))).toEqual([]);
  });

  test("only until the client confirms that it received the response", async () => {
    const [local, store] = [new LocalPg(PG), new MemoryStore()];
    await store.batch([local.infoWrite()]);
    for (let number = 1; number <= 200; number++) {
      const confirmedBelow = number === 200 ? 190 : 0;
      const logged = entry(`1'${number}`, { request: request(number, confirmedBelow) });
      await store.batch([local.append(logged, 0)]);
      if (number === 100) await store.batch(local.trimTo(90, 0));
    }
    expect(local.duplicates.size).toBe(90);
    await store.batch(local.trimTo(195, 0));
    expect(local.duplicates.size).toBe(6);
    const [loaded] = await loadIntactPgs(store, 0);
    expect(loaded?.duplicates.size).toBe(6);
  });
});

test("loads several PGs separately, including those with empty logs", async () => {
  const store = new MemoryStore();
  const copies = [1, 2, 256].map((seed) => new LocalPg({ ...PG, seed }));
  for (const local of copies) {
    local.updateInfo({
      pastIntervals: [{ first: epoch(1), last: epoch(2), acting: [osdId(1)], primary: osdId(1) }],
    });
    await store.batch([local.infoWrite()]);
  }
  await store.batch([(copies[1] as LocalPg).append(entry("1'1"), 0)]);
  const loaded = await loadIntactPgs(store, 0);
  expect(loaded.map(({ name, log }) => [name, log.size])).toEqual([
    ["1.1", 0],
    ["1.2", 1],
    ["1.100", 0],
  ]);
  expect(loaded.map(({ info }) => info.pastIntervals.length)).toEqual([1, 1, 1]);
  expect(loaded[0]?.log.head).toEqual(VERSION_ZERO);
});

const isWithin = (key: Uint8Array, { gte, lt }: PgKeys["range"]): boolean =>
  compareBytes(key, gte as Uint8Array) >= 0 && compareBytes(key, lt as Uint8Array) < 0;

test("a PG's keys parse back to its ID and lie only in its own range", async () => {
  const id = fc.record({
    pool: fc.integer({ min: 1, max: 2 ** 40 }).map(poolId),
    seed: fc.integer({ min: 0, max: 2 ** 32 - 1 }),
  });
  await fc.assert(
    fc.property(id, id, fc.string(), fc.nat(), (pg, other, name, number) => {
      const keys = new PgKeys(pg);
      const records = [
        [keys.info, PG_KEY_KINDS.info],
        [keys.entry(number), PG_KEY_KINDS.entry],
        [keys.missing(name), PG_KEY_KINDS.missing],
        [
          keys.duplicate({ client: name, sequence: number, oldestInFlight: 0 }),
          PG_KEY_KINDS.duplicate,
        ],
      ] as const;
      const isOther = other.pool !== pg.pool || other.seed !== pg.seed;
      for (const [key, kind] of records) {
        expect(parsePgKey(key)).toEqual({ pg, kind });
        expect(isWithin(key, keys.range) && isWithin(key, ALL_PG_KEYS)).toBe(true);
        if (isOther) expect(isWithin(key, new PgKeys(other).range)).toBe(false);
      }
    }),
  );
});

test("keys sort with the info first and the log entries in order", () => {
  const keys = new PgKeys({ pool: poolId(1), seed: 0 });
  const numbers = [1, 2, 255, 256, 65_536, 2 ** 40];
  const records = [keys.info, ...numbers.map((number) => keys.entry(number))];
  expect([...records].reverse().sort(compareBytes)).toEqual(records);
});

async function loadIntactPgs(store: MemoryStore, nowMs: number): Promise<readonly LocalPg[]> {
  const scanRecords = () => store.iterate(ALL_PG_KEYS);
  const commit = () => expect.unreachable("a PG was found damaged");
  return (await loadLocalPgs({ scanRecords, commit }, epoch(1), nowMs)).localPgs;
}
