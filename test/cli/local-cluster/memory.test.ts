import { expect, test } from "vitest";
import { daemonsOf } from "../../../cli/local-cluster/daemons.ts";
import { newLayout } from "../../../cli/local-cluster/layout.ts";
import { leastMemory, osdMemory } from "../../../cli/local-cluster/memory.ts";
import { OSD_MEMORY_MIN } from "../../../osd/daemon/osd-memory.ts";

const GIB = 2 ** 30;
const layout = newLayout("x", {});

test("OSDs share what the others leave, and none gets less than it needs", () => {
  expect(osdMemory(leastMemory(layout), layout)).toBe(OSD_MEMORY_MIN);
  expect(osdMemory(leastMemory(layout) + 4 * GIB, layout)).toBe(OSD_MEMORY_MIN + GIB);
  expect(osdMemory(0, layout)).toBe(OSD_MEMORY_MIN);
});

test("only OSDs of a cluster with a budget are told one", () => {
  const toldIn = (memory?: number): number =>
    daemonsOf(newLayout("x", { memory }), "/d").filter(({ words }) => words.includes("--memory"))
      .length;
  expect([toldIn(), toldIn(2 * GIB)]).toEqual([0, 4]);
});
