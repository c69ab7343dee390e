import { expect, test } from "vitest";
import { buildOsdTree, formatOsdTree } from "../../../../cli/commands/osd/osd-tree.ts";
import { buildOsdMap } from "../../../cluster/map/osd-map-fixture.ts";

test("osd tree scales roughly linearly from 1,000 to 10,000 OSDs", () => {
  const createCase = (racks: number) => {
    const map = buildOsdMap({ racks, hosts: 25, osds: 20 });
    return { map, lineCount: 0, bestMs: Number.POSITIVE_INFINITY };
  };
  const [small, large] = [createCase(2), createCase(20)];
  for (let round = 0; round < 3; round++) {
    for (const size of [small, large]) {
      const startMs = performance.now();
      size.lineCount = formatOsdTree(buildOsdTree(size.map)).length;
      size.bestMs = Math.min(size.bestMs, performance.now() - startMs);
    }
  }
  expect([small.lineCount, large.lineCount]).toEqual([1_000 + 50 + 4, 10_000 + 500 + 22]);
  expect(large.bestMs / small.bestMs).toBeLessThan(40);
});
