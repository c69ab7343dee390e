import { expect, test } from "vitest";
import { describePool } from "../../../admin/history/pool-space.ts";
import { poolId } from "../../../cluster/base/ids.ts";
import { placementOf } from "../../../cluster/map/osd-map-placement.ts";
import type { LeaderState } from "../../../controller/core/controller-state.ts";
import { fullnessAt } from "../../../controller/membership/osd-requests.ts";
import { buildOsdMap } from "../../cluster/map/osd-map-fixture.ts";

const MAP = buildOsdMap({ racks: 1, hosts: 9, osds: 4 }, { pools: [{ pgNum: 1 }, { pgNum: 1 }] });
const DISK_BYTES = 1_000;

/** Describes both pools, while one OSD of only the first is filled to `ratio`. */
function describePools(ratio: number) {
  const osdsOf = (id: number) => placementOf(MAP).pgToUp({ pool: poolId(id), seed: 0 }).osds;
  const filled = osdsOf(1).find((osd) => !osdsOf(2).includes(osd));
  const [osds, entries] = [new Map(), new Map()];
  for (const [osd, info] of MAP.osds) {
    const used = osd === filled ? ratio : 0;
    osds.set(osd, { ...info, fullness: fullnessAt(used, MAP.ratios, "ok") });
    entries.set(osd, { stat: { totalBytes: DISK_BYTES, usedBytes: used * DISK_BYTES } });
  }
  const leader = { pipeline: { published: { ...MAP, osds } }, osds: { entries } };
  return [1, 2].map((id) => describePool(leader as unknown as LeaderState, poolId(id)));
}

test.each([0.86, 0.9, 0.905])(
  "a rebuild that stops at %d keeps the interval and budget",
  (ratio) => {
    expect(describePools(ratio)[0]).toEqual({ isNearlyFull: false, bytes: 12 * DISK_BYTES });
  },
);

test.each([0.92, 0.95])("an OSD at %d slows only its own pools", (ratio) => {
  expect(describePools(ratio)).toMatchObject([{ isNearlyFull: true }, { isNearlyFull: false }]);
});
