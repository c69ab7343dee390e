import { expect, test } from "vitest";
import { SILENT_LOG } from "../../../cluster/base/log.ts";
import type { CleanOptions } from "../../../osd/blob/partitioned-blob-store.ts";
import { UsageTable } from "../../../osd/blob/usage-table.ts";
import { BURST_SHARE, Cleaner } from "../../../osd/store/cleaner.ts";
import { MAX_PARTITION_BYTES } from "../../../osd/store/disk-space.ts";

const MIB = 1 << 20;

/** Each unit has 100 MiB, of which the given percentage is garbage. */
function createCleaner(percentages: readonly number[], spareBytes = 2 ** 40) {
  const units = new UsageTable();
  for (const [unit, garbage] of percentages.entries()) {
    units.set(`${unit}`, { liveBytes: (100 - garbage) * MIB, garbageBytes: garbage * MIB });
  }
  const state = { cleaned: [] as number[], throttleCount: 0, afterBatch: async () => {} };
  const clean = async (unit: string, { onCopied }: CleanOptions = {}) => {
    const { liveBytes = 0 } = units.get(unit) ?? {};
    for (let copied = 0; copied < liveBytes; copied += MIB) {
      await onCopied?.(MIB);
      await state.afterBatch();
    }
    units.set(unit, { liveBytes, garbageBytes: 0 });
    state.cleaned.push(percentages[Number(unit)] ?? 0);
    return undefined;
  };
  const cleaner = new Cleaner(
    { units, clean },
    {
      spareBytes: async () => spareBytes,
      hasSpaceFor: async (bytes) => bytes <= spareBytes,
    },
  );
  const throttle = async () => {
    state.throttleCount += 1;
  };
  const run = (mode = "busy", nearfullBytes = 2 ** 40) =>
    cleaner.run({
      maxGarbageBytes: () => nearfullBytes - units.liveBytes,
      isUrgent: () => mode === "urgent",
      isIdle: () => mode === "idle",
      throttle,
      log: SILENT_LOG,
    });
  return { units, state, run, pacer: cleaner.pacer };
}

test.each([
  ["busy", [95]],
  ["idle", [95, 50]],
  ["urgent", [95, 50, 13, 5]],
])("when %s, cleans units with %j percent of garbage", async (mode, expected) => {
  const { state, run } = createCleaner([1, 50, 5, 95, 13]);
  await run(mode);
  expect(state.cleaned).toEqual(expected);
  expect(state.throttleCount).toBe(expected.reduce((sum, each) => sum + 100 - each, 0));
});

test.each([
  [1_000_000, 0.52],
  [4_000, 0.24],
  [1_000, 0.1],
])("under load with %d MiB free, leaves %d bytes of garbage per live byte", async (free, ratio) => {
  const { units, run } = createCleaner(Array(100).fill(50), free * MIB);
  await run();
  expect(units.garbageBytes / units.liveBytes).toBeCloseTo(ratio, 2);
});

test.each(["idle", "busy"])(
  "when %s, copies three bytes to free one only if space is short",
  async (mode) => {
    const { state, run } = createCleaner(Array(100).fill(25));
    await run(mode);
    expect(state.cleaned).toEqual([]);
    await run(mode, 12_000 * MIB);
    expect(state.cleaned.length).toBeGreaterThan(20);
  },
);

test("under load, keeps garbage from making the disk nearly full", async () => {
  const { units, run } = createCleaner(Array(100).fill(20));
  await run("busy", 9_000 * MIB);
  expect(units.liveBytes + units.garbageBytes).toBe(8_680 * MIB);
});

test("paces writers by its progress, and releases them when it fails", async () => {
  const { state, run, pacer } = createCleaner(Array(100).fill(50));
  const writes: Promise<unknown>[] = [];
  const admitted: number[] = [];
  let count = 0;
  state.afterBatch = async () => {
    while (writes.length < 100) writes.push(Promise.resolve(pacer.admit(MIB)).then(() => count++));
    await new Promise(setImmediate);
    if (admitted.push(count) > 10) throw new Error("disk failure");
  };
  await expect(run()).rejects.toThrow();
  // Each batch frees 1 MiB, and each write costs 1.25 MiB.
  expect(admitted).toEqual(
    admitted.map((_, batch) =>
      Math.ceil(((MAX_PARTITION_BYTES * BURST_SHARE) / MIB + batch) / 1.25),
    ),
  );
  expect(state.throttleCount).toBe(0);
  await Promise.all(writes);
});

test("the writers' credit shrinks with the size of a partition", () => {
  const store = { units: new UsageTable(), clean: async () => undefined };
  const space = { spareBytes: async () => 0, hasSpaceFor: async () => false };
  const { pacer } = new Cleaner(store, space, 4 * MIB);
  pacer.update(1, 0);
  expect([pacer.admit(MIB), pacer.admit(MIB)]).toEqual([undefined, expect.any(Promise)]);
});

test.each([
  [200, true],
  [1_000, false],
])("with %d MiB free, thinly spread garbage paces writers: %s", async (free, expected) => {
  const { state, run, pacer } = createCleaner(Array(100).fill(3), free * MIB);
  let isPaced = false;
  state.afterBatch = async () => {
    isPaced ||= pacer.admit(MIB) !== undefined;
  };
  await run("urgent", 0);
  expect(isPaced).toBe(expected);
});
