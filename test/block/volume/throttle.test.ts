/** Invariant B35: a rate limit delays requests for a bounded time, and changes apply at once. */
import { setMaxListeners } from "node:events";
import { setImmediate } from "node:timers/promises";
import { expect, test } from "vitest";
import type { RateLimit } from "../../../block/volume/record.ts";
import { MAX_DELAY_MS, Throttles } from "../../../block/volume/throttle.ts";
import { FakeClock } from "../../gateway/store/fake-cluster.ts";
import { MemoryCluster } from "./memory-cluster.ts";

const MIB = 1 << 20;

function setUp(rateLimit: RateLimit) {
  const clock = new FakeClock();
  const { signal } = new AbortController();
  setMaxListeners(0, signal);
  const throttle = new Throttles(clock).open({ id: "a", revision: 1, rateLimit }, signal);
  let doneCount = 0;
  return {
    throttle,
    send(count: number, byteCount = 0) {
      for (let sent = 0; sent < count; sent++)
        void throttle.wait(byteCount, signal).then(() => doneCount++);
    },
    /** Returns the number of requests that have passed so far. */
    async advance(durationMs: number) {
      await setImmediate();
      clock.advance(durationMs);
      await setImmediate();
      return doneCount;
    },
  };
}

test.each([
  { requestsPerSecond: 10 },
  { bytesPerSecond: 10 * MIB },
  { requestsPerSecond: 10, bytesPerSecond: 100 * MIB },
  { requestsPerSecond: 100, bytesPerSecond: 10 * MIB },
])("allows a burst of one second, and then the lower rate of %o", async (limit) => {
  const { send, advance } = setUp(limit);
  send(50, MIB);
  expect([await advance(0), await advance(1_000), await advance(2_500)]).toEqual([10, 20, 45]);
});

test("delays no request beyond the maximum, even across a change", async () => {
  const { throttle, send, advance } = setUp({ bytesPerSecond: 1_000 });
  send(128, 32 * MIB);
  expect(await advance(MAX_DELAY_MS - 1)).toBe(0);
  throttle.update({ id: "a", revision: 2, rateLimit: { bytesPerSecond: 2_000 } });
  expect(await advance(1)).toBe(128);
});

test("a queue that was too deep for the limit leaves a bounded debt", async () => {
  const { send, advance } = setUp({ requestsPerSecond: 1 });
  send(1_000);
  expect(await advance(MAX_DELAY_MS + 1_000)).toBe(1_000);
  send(1);
  expect(await advance(0)).toBe(1_001);
});

test("applies a new limit to waiting requests, and ignores other records", async () => {
  const { throttle, send, advance } = setUp({ requestsPerSecond: 1 });
  send(12);
  throttle.update({ id: "a", revision: 3, rateLimit: { requestsPerSecond: 1 } });
  throttle.update({ id: "a", revision: 2 });
  expect(await advance(0)).toBe(1);
  throttle.update({ id: "a", revision: 4, rateLimit: { requestsPerSecond: 5 } });
  expect(await advance(0)).toBe(6);
  throttle.update({ id: "a", revision: 5 });
  expect([await advance(0), throttle.isLimited]).toEqual([12, false]);
});

test("a volume keeps its limit, and shares it with its snapshots but not its clones", async () => {
  const volumes = new MemoryCluster().connect();
  await volumes.create("a", { size: MIB });
  await volumes.setRateLimit("a", { requestsPerSecond: 5, bytesPerSecond: 2 });
  await volumes.snapshot("a", "base");
  await volumes.setRateLimit("a", { bytesPerSecond: 1 });
  await volumes.resize("a", 2 * MIB);
  const { rateLimit } = await volumes.rollback("a", "base");
  expect(rateLimit).toEqual({ requestsPerSecond: 5, bytesPerSecond: 1 });
  await volumes.clone("a", "base", "b");
  const disk = await volumes.attach({ name: "a" });
  const snapshot = await volumes.attach({ name: "a", snapshot: "base" });
  const clone = await volumes.attach({ name: "b" });
  expect(snapshot.throttle).toBe(disk.throttle);
  expect([disk.throttle.isLimited, clone.throttle.isLimited]).toEqual([true, false]);
  // Kelp's own work uses these methods.
  await disk.write(0, Buffer.alloc(MIB, 1));
  await Promise.all([disk, snapshot, clone].map((each) => each.close()));
  const lifted = await volumes.setRateLimit("a", { requestsPerSecond: 0, bytesPerSecond: 0 });
  expect(lifted.rateLimit).toBeUndefined();
});
