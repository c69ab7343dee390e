import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import { AssertionError } from "../../../cluster/base/assert.ts";
import { decodeUtf8, toHex, utf8 } from "../../../cluster/base/bytes.ts";
import { isClusterError } from "../../../cluster/base/error.ts";
import { MemoryStore } from "../../../cluster/kv/memory-store.ts";
import type { KvStore, Write } from "../../../cluster/kv/store.ts";
import { kvStoreSuite, put } from "../../harness/conformance/kv-store-suite.ts";
import { type DiskFaults, NO_DISK_FAULTS } from "./disk.ts";
import { DiskFixture } from "./disk-fixture.ts";
import { prefixedStore } from "./prefixed-store.ts";
import { seedsUpTo } from "./seeds.ts";

const DURABLE = { durable: true };
const UNSYNCED = { durable: false };
/** Enough seeds for an unsynced batch to be kept, lost and torn at least once each. */
const SEEDS = seedsUpTo(60);

class Fixture extends DiskFixture {
  constructor(faults: Partial<DiskFaults> = {}, seed = 1) {
    super(seed, faults);
  }

  open(): Promise<KvStore> {
    return this.waitFor(this.disk.open());
  }

  /** Returns the error code if the promise rejects, otherwise "done". */
  async outcome(promise: Promise<unknown>): Promise<string> {
    try {
      await this.waitFor(promise);
      return "done";
    } catch (error) {
      if (isClusterError(error)) return error.code;
      throw error;
    }
  }

  /** Crashes the disk and returns the entries that survive. */
  async contentsAfterCrash(): Promise<Record<string, string>> {
    this.disk.crash();
    return this.contents(await this.open());
  }

  async contents(store: KvStore): Promise<Record<string, string>> {
    const found: Record<string, string> = {};
    const collect = async (): Promise<void> => {
      for await (const [key, value] of store.iterate({}))
        found[decodeUtf8(key)] = decodeUtf8(value);
    };
    await this.waitFor(collect());
    return found;
  }
}

async function openFixture(faults?: Partial<DiskFaults>, seed?: number) {
  const fixture = new Fixture(faults, seed);
  return { fixture, store: await fixture.open() };
}

kvStoreSuite("simulated disk", async () => {
  const fixture = new Fixture();
  return { persistent: true, open: () => fixture.disk.open(), dispose: fixture.runInBackground() };
});

describe("disk replacement", () => {
  test("discards both logged and checkpointed data", async () => {
    const { fixture, store } = await openFixture();
    for (let batch = 0; batch < 600; batch++) {
      await fixture.waitFor(store.batch([put(`key ${batch}`, "1")], DURABLE));
    }
    expect(() => fixture.disk.wipe()).toThrow(AssertionError);
    fixture.disk.crash();
    fixture.disk.wipe();
    const reopened = await fixture.open();
    expect(await fixture.contents(reopened)).toEqual({});
    await fixture.waitFor(reopened.batch([put("new", "2")], DURABLE));
    expect(await fixture.contentsAfterCrash()).toEqual({ new: "2" });
  });
});

describe("crashes", () => {
  test("an acknowledged durable batch survives even if its neighbors are lost", async () => {
    const survivors = new Set<string>();
    for (const seed of SEEDS) {
      const { fixture, store } = await openFixture({}, seed);
      void store.batch([put("before", "1")], UNSYNCED);
      await fixture.waitFor(store.batch([put("durable", "2")], DURABLE));
      await fixture.waitFor(store.batch([put("after", "3")], UNSYNCED));
      const found = await fixture.contentsAfterCrash();
      expect(found).toMatchObject({ durable: "2" });
      survivors.add(Object.keys(found).join(" "));
    }
    expect([...survivors].toSorted()).toEqual([
      "after before durable",
      "after durable",
      "before durable",
      "durable",
    ]);
  });

  test("an in-flight batch is atomic, even if it spans sectors", async () => {
    const counts = new Set<number>();
    for (const seed of SEEDS) {
      const { fixture, store } = await openFixture({}, seed);
      const writes = Array.from({ length: 100 }, (_, index) => put(`${index}`, "x".repeat(50)));
      void store.batch(writes, DURABLE);
      counts.add(Object.keys(await fixture.contentsAfterCrash()).length);
    }
    expect([...counts].toSorted()).toEqual([0, 100]);
  });

  test("an unsynced record can be kept, lost or torn", async () => {
    const outcomes = new Set<string>();
    for (const seed of SEEDS) {
      const { fixture, store } = await openFixture({}, seed);
      await fixture.waitFor(store.batch([put("a", "1")], UNSYNCED));
      fixture.disk.crash();
      await fixture.open();
      outcomes.add(
        fixture.records
          .slice(-2)
          .join(" / ")
          .replaceAll(/\d+\.\d+ /g, ""),
      );
    }
    expect([...outcomes].toSorted()).toEqual([
      "osd.0 fault unsynced batches: kept / osd.0 open 1 keys, 0 corrupt records skipped",
      "osd.0 fault unsynced batches: lost / osd.0 open 0 keys, 0 corrupt records skipped",
      "osd.0 fault unsynced batches: torn / osd.0 open 0 keys, 1 corrupt records skipped",
    ]);
  });

  test("operations on a crashed store never settle", async () => {
    const { fixture, store } = await openFixture();
    const startOperations = (): Promise<unknown>[] => [
      store.get(utf8("a")),
      store.getMany([utf8("a")]),
      store.iterate({}).next(),
      store.batch([put("a", "1")], DURABLE),
      store.close(),
    ];
    let settledCount = 0;
    const count = (): void => {
      settledCount += 1;
    };
    await fixture.waitFor(store.batch([put("x", "1")], DURABLE));
    const before = startOperations();
    fixture.disk.crash();
    for (const promise of [...before, ...startOperations()]) promise.then(count, count);
    await fixture.contents(await fixture.open());
    await fixture.scheduler.run(() => false, Number.POSITIVE_INFINITY);
    expect(settledCount).toBe(0);
  });

  test("an open interrupted by a crash never settles and does not hold the lock", async () => {
    const fixture = new Fixture();
    let hasOpened = false;
    void fixture.disk.open().then(() => {
      hasOpened = true;
    });
    fixture.disk.crash();
    const store = await fixture.open();
    await fixture.waitFor(store.batch([put("a", "1")], DURABLE));
    expect(hasOpened).toBe(false);
  });

  test("only one store can be open at a time", async () => {
    const fixture = new Fixture();
    const opening = fixture.disk.open();
    expect(await fixture.outcome(fixture.disk.open())).toBe("STORE_LOCKED");
    const store = await fixture.waitFor(opening);
    expect(await fixture.outcome(fixture.disk.open())).toBe("STORE_LOCKED");
    await fixture.waitFor(store.close());
    expect(await fixture.outcome(fixture.disk.open())).toBe("done");
  });

  test("a clean close preserves unsynced writes", async () => {
    const { fixture, store } = await openFixture();
    void store.batch([put("a", "1")], UNSYNCED);
    await fixture.waitFor(store.close());
    expect(await fixture.contents(await fixture.open())).toEqual({ a: "1" });
  });

  test("recovers across checkpoints", async () => {
    const { fixture, store } = await openFixture();
    const batches = Array.from({ length: 3_000 }, (_, index) =>
      store.batch([put(`${index % 700}`, `${index}`)], DURABLE),
    );
    await fixture.waitFor(Promise.all(batches));
    const found = await fixture.contentsAfterCrash();
    expect(Object.keys(found)).toHaveLength(700);
    expect([found["0"], found["199"], found["200"]]).toEqual(["2800", "2999", "2300"]);
  });
});

describe("a full disk", () => {
  test("fails all writes until the store is reopened", async () => {
    const { fixture, store } = await openFixture();
    await fixture.waitFor(store.batch([put("a", "1")], DURABLE));
    fixture.disk.setFull(true);
    expect(await fixture.outcome(store.batch([put("b", "2")], DURABLE))).toBe("STORE_FULL");
    fixture.disk.setFull(false);
    expect(await fixture.outcome(store.batch([put("c", "3")], UNSYNCED))).toBe("STORE_FAILED");
    expect(await fixture.contents(store)).toEqual({ a: "1" });
    await fixture.waitFor(store.close());
    const reopened = await fixture.open();
    expect(await fixture.outcome(reopened.batch([put("d", "4")], DURABLE))).toBe("done");
    expect(await fixture.contents(reopened)).toEqual({ a: "1", d: "4" });
  });

  test("enforces its capacity and reclaims space on delete", async () => {
    const { fixture, store } = await openFixture();
    fixture.disk.capacityBytes = 1_000;
    const large = put("large", "x".repeat(800));
    expect(await fixture.outcome(store.batch([large], DURABLE))).toBe("done");
    expect(await fixture.outcome(store.batch([put("more", "x".repeat(300))], DURABLE))).toBe(
      "STORE_FULL",
    );
    await fixture.waitFor(store.close());
    const reopened = await fixture.open();
    const remove: Write = { type: "delete", key: utf8("large") };
    expect(await fixture.outcome(reopened.batch([remove], DURABLE))).toBe("done");
    expect(await fixture.outcome(reopened.batch([large], DURABLE))).toBe("done");
  });
});

describe("failed writes and syncs", () => {
  const failures = [
    ["write", { writeErrorChance: 1 }, UNSYNCED],
    ["sync", { syncErrorChance: 1 }, DURABLE],
  ] as const;

  test.each(failures)(
    "a batch that fails with a %s error may or may not be persisted",
    async (_n, faults, options) => {
      const found = new Set<string>();
      for (const seed of SEEDS) {
        const { fixture, store } = await openFixture({}, seed);
        await fixture.waitFor(store.batch([put("durable", "1")], DURABLE));
        fixture.disk.setFaults({ ...NO_DISK_FAULTS, ...faults });
        const failing = store.batch([put("failed", "2")], options);
        const later = store.batch([put("later", "3")], DURABLE);
        expect(await fixture.outcome(failing)).toBe("STORE_FAILED");
        expect(await fixture.outcome(later)).toBe("STORE_FAILED");
        expect(await fixture.contents(store)).toEqual({ durable: "1" });
        await fixture.waitFor(store.close());
        found.add(Object.keys(await fixture.contents(await fixture.open())).join(" "));
      }
      expect([...found].toSorted()).toEqual(["durable", "durable failed"]);
    },
  );

  test("sync errors do not affect non-durable batches", async () => {
    const { fixture, store } = await openFixture({ syncErrorChance: 1 });
    expect(await fixture.outcome(store.batch([put("a", "1")], UNSYNCED))).toBe("done");
  });
});

describe("read errors and corruption", () => {
  test("a read error is transient", async () => {
    const { fixture, store } = await openFixture({ readErrorChance: 1 });
    expect(await fixture.outcome(store.get(utf8("a")))).toBe("STORE_FAILED");
    fixture.disk.setFaults(NO_DISK_FAULTS);
    expect(await fixture.outcome(store.get(utf8("a")))).toBe("done");
    expect(await fixture.outcome(store.batch([put("a", "1")], DURABLE))).toBe("done");
  });

  test("a bit flip on read leaves the stored value intact", async () => {
    const { fixture, store } = await openFixture({ bitFlipChance: 1 });
    await fixture.waitFor(store.batch([put("a", "value")], DURABLE));
    const flipped = await fixture.waitFor(store.get(utf8("a")));
    expect(differingBits(flipped, utf8("value"))).toBe(1);
    fixture.disk.setFaults(NO_DISK_FAULTS);
    expect(await fixture.waitFor(store.get(utf8("a")))).toEqual(utf8("value"));
  });

  test("bit rot persists across a crash, before and after a checkpoint", async () => {
    for (const reopensFirst of [false, true]) {
      const fixture = new Fixture();
      let store = await fixture.open();
      await fixture.waitFor(store.batch([put("a", "value")], DURABLE));
      if (reopensFirst) {
        fixture.disk.crash();
        store = await fixture.open();
      }
      expect(fixture.disk.rotValue(utf8("a"))).toBe(true);
      const corrupted = await fixture.waitFor(store.get(utf8("a")));
      expect(differingBits(corrupted, utf8("value"))).toBe(1);
      fixture.disk.crash();
      expect(await fixture.waitFor((await fixture.open()).get(utf8("a")))).toEqual(corrupted);
    }
  });

  test("bit rot triggered by a read is persistent", async () => {
    const { fixture, store } = await openFixture({ bitRotChance: 1 });
    await fixture.waitFor(store.batch([put("a", "value")], DURABLE));
    const corrupted = await fixture.waitFor(store.get(utf8("a")));
    fixture.disk.setFaults(NO_DISK_FAULTS);
    expect(differingBits(corrupted, utf8("value"))).toBe(1);
    expect(await fixture.waitFor(store.get(utf8("a")))).toEqual(corrupted);
  });

  test("rotValue returns false for an empty store or an empty value", async () => {
    const fixture = new Fixture();
    expect(fixture.disk.rotValue()).toBe(false);
    const store = await fixture.open();
    expect(fixture.disk.rotValue()).toBe(false);
    await fixture.waitFor(store.batch([put("a", "")], DURABLE));
    expect(fixture.disk.rotValue()).toBe(false);
    await fixture.waitFor(store.batch([put("a", "1")], DURABLE));
    expect(fixture.disk.rotValue()).toBe(true);
  });

  test("recovery drops only the batch whose log record is corrupt", async () => {
    const { fixture, store } = await openFixture();
    expect(fixture.disk.corruptRecord()).toBe(false);
    for (const name of ["a", "b", "c"]) {
      await fixture.waitFor(store.batch([put(`${name}1`, "x"), put(`${name}2`, "x")], DURABLE));
    }
    expect(fixture.disk.corruptRecord()).toBe(true);
    expect(Object.keys(await fixture.contents(store))).toHaveLength(6);
    const actual = Object.keys(await fixture.contentsAfterCrash());
    expect(["a1 a2 b1 b2", "a1 a2 c1 c2", "b1 b2 c1 c2"]).toContain(actual.join(" "));
  });
});

describe("latency", () => {
  const elapsed = async (
    faults: Partial<DiskFaults>,
    options: { durable: boolean },
  ): Promise<number> => {
    const { fixture, store } = await openFixture({
      readMsMean: 0,
      writeMsMean: 0,
      syncMsMean: 0,
      ...faults,
    });
    await fixture.waitFor(store.batch([put("a", "1")], options));
    await fixture.waitFor(store.get(utf8("a")));
    return fixture.scheduler.nowMs;
  };

  test.each([
    ["a read", { readMsMean: 5 }, UNSYNCED, true],
    ["a write", { writeMsMean: 5 }, UNSYNCED, true],
    ["a sync, if the batch is not durable", { syncMsMean: 5 }, UNSYNCED, false],
    ["a sync", { syncMsMean: 5 }, DURABLE, true],
    ["a slow sync", { slowSyncChance: 1, slowSyncMsMean: 5 }, DURABLE, true],
    ["a stall", { stallChance: 1, stallMsMean: 5 }, UNSYNCED, true],
    ["a disk without delays", {}, DURABLE, false],
  ])(
    "elapsed time reflects the configured latency: %s",
    async (_name, faults, options, takesTime) => {
      expect((await elapsed(faults, options)) > 0).toBe(takesTime);
    },
  );

  test("a non-durable batch completes after earlier syncs", async () => {
    const { fixture, store } = await openFixture({ readMsMean: 0, writeMsMean: 0, syncMsMean: 5 });
    const completedAtMs: number[] = [];
    const recordCompletion = (): void => void completedAtMs.push(fixture.scheduler.nowMs);
    const synced = store.batch([put("a", "1")], DURABLE).then(recordCompletion);
    await fixture.waitFor(
      Promise.all([synced, store.batch([put("a", "2")], UNSYNCED).then(recordCompletion)]),
    );
    expect(completedAtMs[0]).toBeGreaterThan(0);
    expect(completedAtMs[1]).toBe(completedAtMs[0]);
  });

  test("a stall delays all batches and preserves their order", async () => {
    const { fixture, store } = await openFixture();
    const completions: string[] = [];
    const startMs = fixture.scheduler.nowMs;
    const recordCompletion = (name: string, promise: Promise<unknown>): Promise<unknown> =>
      promise.then(() => completions.push(`${name} ${fixture.scheduler.nowMs - startMs >= 1_000}`));
    const first = recordCompletion("first", store.batch([put("a", "1")], DURABLE));
    fixture.disk.stall(1_000);
    await fixture.waitFor(
      Promise.all([
        first,
        recordCompletion("second", store.batch([put("a", "2")], UNSYNCED)),
        recordCompletion("third", store.batch([put("a", "3")], DURABLE)),
      ]),
    );
    expect(completions).toEqual(["first true", "second true", "third true"]);
    expect(await fixture.contents(store)).toEqual({ a: "3" });
  });
});

describe("random batches, crashes and reopens", () => {
  /** Each batch writes its number to the shared key "n", plus two keys of its own. */
  const batchOf = (batchId: number): Write[] => [
    put("n", `${batchId}`),
    put(`${batchId}/a`, "x"),
    put(`${batchId}/b`, "x"),
  ];
  const step = fc.oneof(
    {
      weight: 5,
      arbitrary: fc.record({ type: fc.constant("batch" as const), durable: fc.boolean() }),
    },
    { weight: 3, arbitrary: fc.record({ type: fc.constant("wait" as const) }) },
    { weight: 1, arbitrary: fc.record({ type: fc.constant("crash" as const) }) },
    { weight: 1, arbitrary: fc.record({ type: fc.constant("close" as const) }) },
  );

  /** Checks durability and atomicity, and that "n" holds the newest surviving batch. */
  const check = (
    found: Record<string, string>,
    mustSurvive: Set<number>,
    maySurvive: Set<number>,
  ): Set<number> => {
    const { n, ...rest } = found;
    const present = new Set(Object.keys(rest).map((key) => Number(key.split("/")[0])));
    for (const batchId of present) {
      expect(rest).toHaveProperty([`${batchId}/a`]);
      expect(rest).toHaveProperty([`${batchId}/b`]);
      expect(mustSurvive.has(batchId) || maySurvive.has(batchId)).toBe(true);
    }
    for (const batchId of mustSurvive) expect(present).toContain(batchId);
    expect(n).toBe(present.size === 0 ? undefined : `${Math.max(...present)}`);
    return present;
  };

  test("batches are atomic and ordered, and durable ones survive", async () => {
    await fc.assert(
      fc.property(fc.integer(), fc.array(step, { maxLength: 40 }), async (seed, steps) => {
        const fixture = new Fixture({}, seed);
        let store = await fixture.open();
        let mustSurvive = new Set<number>();
        let maySurvive = new Set<number>();
        const restart = async (): Promise<void> => {
          store = await fixture.open();
          mustSurvive = check(await fixture.contents(store), mustSurvive, maySurvive);
          maySurvive = new Set();
        };
        for (const [batchId, { type, ...rest }] of steps.entries()) {
          if (type === "batch") {
            const durable = "durable" in rest && rest.durable;
            maySurvive.add(batchId);
            void store.batch(batchOf(batchId), { durable }).then(() => {
              if (durable) mustSurvive.add(batchId);
            });
          } else if (type === "wait") {
            const untilMs = fixture.scheduler.nowMs + 0.5;
            await fixture.scheduler.run(() => fixture.scheduler.nowMs >= untilMs, untilMs);
          } else if (type === "crash") {
            fixture.disk.crash();
            await restart();
          } else {
            await fixture.waitFor(store.close());
            mustSurvive = new Set([...mustSurvive, ...maySurvive]);
            await restart();
          }
        }
        fixture.disk.crash();
        await restart();
      }),
      { numRuns: 200 },
    );
  });
});

test("the trace is determined by the seed", async () => {
  const run = async (seed: number): Promise<string[]> => {
    const fixture = new Fixture({ stallChance: 0.1, stallMsMean: 5, bitFlipChance: 0.3 }, seed);
    for (let incarnation = 0; incarnation < 5; incarnation++) {
      const store = await fixture.open();
      for (let index = 0; index < 20; index++) {
        void store.batch([put(`${index}`, `${incarnation}`)], { durable: index % 3 === 0 });
        await fixture.waitFor(store.get(utf8(`${index - 1}`)));
      }
      fixture.disk.crash();
    }
    return fixture.records;
  };
  const first = await run(7);
  expect(first.length).toBeGreaterThan(50);
  expect(await run(7)).toEqual(first);
  expect(await run(8)).not.toEqual(first);
});

function differingBits(actual: Uint8Array | undefined, expected: Uint8Array): number {
  expect(actual?.byteLength).toBe(expected.byteLength);
  let count = 0;
  for (const [index, byte] of expected.entries()) {
    for (let rest = byte ^ (actual?.[index] ?? 0); rest !== 0; rest &= rest - 1) count += 1;
  }
  return count;
}

describe.each(["a", "\u007f", "ab"])("a store with prefix %j", (prefix) => {
  kvStoreSuite("KvStore contract", async () => {
    const backing = new MemoryStore();
    const others = ["", "A", "a ", "aa", "b", "\u0080"].filter((key) => !key.startsWith(prefix));
    await backing.batch(others.map((key) => ({ type: "put", key: utf8(key), value: utf8(key) })));
    return {
      persistent: true,
      open: async () => prefixedStore(backing, utf8(prefix)),
      dispose: () => backing.close(),
    };
  });
});

test("stores with different prefixes are isolated", async () => {
  const backing = new MemoryStore();
  const keysOf = async (store: KvStore): Promise<string[]> => {
    const keys: string[] = [];
    for await (const [key] of store.iterate({})) keys.push(toHex(key));
    return keys;
  };
  const left = prefixedStore(backing, Uint8Array.of(1));
  const right = prefixedStore(backing, Uint8Array.of(0xff));
  await left.batch([{ type: "put", key: Uint8Array.of(5), value: utf8("left") }], DURABLE);
  await right.batch([{ type: "put", key: Uint8Array.of(6), value: utf8("right") }], DURABLE);
  expect([await keysOf(left), await keysOf(right), await keysOf(backing)]).toEqual([
    ["05"],
    ["06"],
    ["0105", "ff06"],
  ]);
  await left.close();
  expect(await right.get(Uint8Array.of(6))).toEqual(utf8("right"));
});
