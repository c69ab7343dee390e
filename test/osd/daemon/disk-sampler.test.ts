/** The measurement of a disk's service time (invariant C27). */
import { existsSync } from "node:fs";
import { join } from "node:path";
import { setImmediate as nextTurn } from "node:timers/promises";
import { expect, test, vi } from "vitest";
import type { Clock } from "../../../cluster/base/clock.ts";
import { realClock } from "../../../cluster/runtime/real-clock.ts";
import { DiskSampler } from "../../../osd/daemon/disk-sampler.ts";
import { measureServiceMs } from "../../../osd/store/disk-probe.ts";
import { openLevelObjectStore } from "../../../osd/store/level-object-store.ts";
import { linkMetadata } from "../../../osd/store/metadata-device.ts";
import { temporaryDirectory } from "../../harness/temporary-directory.ts";

test.each([
  { what: "a slow disk", writeMs: 200, expectedMs: 200 },
  { what: "a slow disk with a queue", queueMs: 900, writeMs: 200, expectedMs: 200 },
  { what: "a hot object", queueMs: 900, writeMs: 8, expectedMs: 8 },
  { what: "a backfill target", writeMs: 200, bytes: 19e6, expectedMs: 10 },
  { what: "a host without free CPUs", writeMs: 200, lateMs: 120, expectedMs: 0 },
])("a probe measures the service time of $what", async (given) => {
  const { queueMs = 0, writeMs, bytes = 0, lateMs = 0, expectedMs } = given;
  let [nowMs, transferred] = [0, 1e9];
  const clock: Clock = {
    ...realClock,
    nowMs: () => nowMs,
    after(delayMs, callback) {
      nowMs += delayMs + lateMs;
      return realClock.after(0, callback);
    },
  };
  const target = {
    passQueue: () => nextTurn().then(() => (nowMs += queueMs)),
    async write() {
      await nextTurn();
      nowMs += writeMs;
      transferred += bytes;
    },
    transferredBytes: () => transferred,
  };
  expect(await measureServiceMs(target, clock)).toBe(expectedMs);
});

test("a store probes both of its devices", async () => {
  const [directory, metadata] = [temporaryDirectory(), temporaryDirectory()];
  await linkMetadata(directory, metadata, true);
  const store = await openLevelObjectStore({ directory, create: true });
  expect(await store.probeDisk?.().finally(() => store.close())).toBeGreaterThanOrEqual(0);
  for (const each of [directory, metadata]) expect(existsSync(join(each, "probe"))).toBe(true);
});

function createSampler({ hasMetadataDevice = false, queueMs = 0 } = {}) {
  let nowMs = 0;
  const probeDisk = vi.fn(async () => {
    nowMs += queueMs;
    return 200;
  });
  const clock = { ...realClock, nowMs: () => nowMs };
  const sampler = new DiskSampler({ commit: async () => {}, probeDisk }, clock, hasMetadataDevice);
  /** Spreads the commits over one interval. */
  const sample = async (...latenciesMs: number[]) => {
    for (const latencyMs of latenciesMs) {
      nowMs += 10_000 / latenciesMs.length;
      sampler.recordCommit(latencyMs);
    }
    await nextTurn();
    return sampler.takeSampleUs();
  };
  return { probeDisk, sample };
}

test("one fast commit yields one sample, without a probe", async () => {
  const { probeDisk, sample } = createSampler();
  expect(await sample(900, 8, 900, 900)).toBe(8_000);
  expect(await sample()).toBeUndefined();
  expect(probeDisk).not.toHaveBeenCalled();
  expect(await sample(900)).toBe(200_000);
});

test("the fastest probe counts, and a failed one yields no sample", async () => {
  const { probeDisk, sample } = createSampler();
  probeDisk.mockResolvedValueOnce(300).mockResolvedValueOnce(30);
  expect(await sample(900)).toBe(30_000);
  probeDisk.mockRejectedValueOnce(new Error("ENOSPC"));
  expect(await sample(900)).toBeUndefined();
  expect(await sample(900)).toBe(200_000);
});

test("a long queue delays a sample by only one probe", async () => {
  const { probeDisk, sample } = createSampler({ queueMs: 25_000 });
  expect(await sample(9_000)).toBe(200_000);
  expect(probeDisk).toHaveBeenCalledOnce();
});

test("a fast metadata device does not hide a slow data disk", async () => {
  expect(await createSampler({ hasMetadataDevice: true }).sample(1)).toBe(200_000);
});
