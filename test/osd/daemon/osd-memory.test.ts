import { expect, test } from "vitest";
import { memoryShares, OSD_MEMORY_MIN } from "../../../osd/daemon/osd-memory.ts";

const MIB = 2 ** 20;

test("the parts of an OSD's memory grow and shrink together, and come with a floor", () => {
  const usual = memoryShares();
  expect(usual).toMatchObject({ heapBytes: 160 * MIB, cacheBytes: 32 * MIB });
  expect(memoryShares(720 * MIB).cacheBytes).toBe(2 * usual.cacheBytes);
  expect(memoryShares(0)).toEqual(memoryShares(OSD_MEMORY_MIN));
  // LevelDB takes no less than 64 KiB, and a store with little more is of no use.
  expect(memoryShares(0).metaBufferBytes).toBeGreaterThan(2 * MIB);
});
