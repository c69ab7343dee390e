import { expect, test, vi } from "vitest";
import { osdId } from "../../../cluster/base/ids.ts";
import { Failsafe } from "../../../osd/daemon/failsafe.ts";
import type { StoreSpace } from "../../../osd/store/object-store.ts";

const self = osdId(0);
const spaceOf = (usedBytes: number) => ({ totalBytes: 1_000, usedBytes });

function createFailsafe(space: () => Promise<StoreSpace>, nowMs = () => 0) {
  const [notifyPeers, fail] = [vi.fn(), vi.fn()];
  const mayRefuseRecovery = vi.fn(() => true);
  const options = {
    self,
    clock: { nowMs },
    store: { space },
    notifyPeers,
    mayRefuseRecovery,
    fail,
  };
  const failsafe = new Failsafe({ fullRatio: () => 0.9, ...options }, spaceOf(0));
  return { failsafe, notifyPeers, mayRefuseRecovery };
}

test("stops near the limit without a timer, even if writes take four times their size", async () => {
  let usedBytes = 0;
  const { failsafe, notifyPeers } = createFailsafe(async () => spaceOf(usedBytes));
  while (!failsafe.isFull(self)) {
    usedBytes += 4;
    failsafe.recordWrite(1);
    await Promise.resolve();
  }
  expect(usedBytes).toBe(952);
  expect(notifyPeers).toHaveBeenCalledOnce();
  usedBytes = 900;
  await failsafe.measure();
  expect(failsafe.isFull(self)).toBe(false);
});

test("counts writes against the limit while a measurement is slow", () => {
  const { failsafe } = createFailsafe(() => new Promise(() => {}));
  failsafe.recordWrite(950);
  expect(failsafe.isFull(self)).toBe(false);
  failsafe.recordWrite(1);
  expect(failsafe.isFull(self)).toBe(true);
});

test("counts recovery in flight against the limit, and admits none beyond the capacity", () => {
  const { failsafe, notifyPeers } = createFailsafe(async () => spaceOf(0));
  const store = vi.fn(() => new Promise(() => {}));
  for (let count = 0; count < 32; count++) void failsafe.admitRecovery(30, store);
  expect(failsafe.isFull(self)).toBe(true);
  expect(notifyPeers).toHaveBeenCalledOnce();
  for (let count = 0; count < 32; count++) void failsafe.admitRecovery(30, store);
  expect(store).toHaveBeenCalledTimes(34);
});

test("beyond the capacity, admits only removals and what an older primary may have sent", async () => {
  const { failsafe, mayRefuseRecovery } = createFailsafe(async () => spaceOf(1_001));
  await failsafe.measure();
  const admit = (bytes: number) => failsafe.admitRecovery(bytes, async () => "stored");
  expect([await admit(1), await admit(0)]).toEqual([undefined, "stored"]);
  mayRefuseRecovery.mockReturnValue(false);
  expect(await admit(1)).toBe("stored");
});

test("applies the limit to a metadata device too", async () => {
  const { failsafe } = createFailsafe(async () => ({ metadata: spaceOf(951), ...spaceOf(0) }));
  await failsafe.measure();
  expect(failsafe.isFull(self)).toBe(true);
});

test.each([
  ["idle and roomy", 2 ** 40, 0, 15],
  ["being written", 2 ** 40, 1, 60],
  ["idle and small", 2 ** 29, 0, 60],
])("limits the measurements of a disk that is %s", async (_, totalBytes, bytes, perMinute) => {
  let nowMs = 0;
  const space = vi.fn(async () => ({ totalBytes, usedBytes: 0 }));
  const { failsafe } = createFailsafe(space, () => nowMs);
  for (; nowMs < 60_000; nowMs += 1_000) {
    failsafe.recordWrite(bytes);
    await failsafe.measureIfStale();
  }
  expect(space).toHaveBeenCalledTimes(perMinute);
});
