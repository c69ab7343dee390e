import { expect, test } from "vitest";
import type { Clock } from "../../../cluster/base/clock.ts";
import { REPAIR_MEMORY_MS, RepairHistory } from "../../../osd/daemon/repair-history.ts";
import { createMemoryObjectStore } from "../store/memory-object-store.ts";

test("repairs accumulate across restarts until a long period passes without one", async () => {
  const store = await createMemoryObjectStore();
  const loadAt = (periods: number) =>
    RepairHistory.load(store, { wallMs: () => periods * REPAIR_MEMORY_MS } as Clock);
  for (const periods of [1, 1.9, 2.8]) await (await loadAt(periods)).add(1);
  expect([(await loadAt(3.7)).count, (await loadAt(3.9)).count]).toEqual([3, 0]);
});
