/** Checks placement through random sequences of failures, returns and additions (invariant C35). */
import { expect, test } from "vitest";
import { cleanUpmaps, withUpmapChanges } from "../../../cluster/balancer/upmap-changes.ts";
import type { OsdId } from "../../../cluster/base/ids.ts";
import { createPrng, randomPick } from "../../../cluster/base/prng.ts";
import type { OsdMap } from "../../../cluster/map/osd-map.ts";
import { placementOf } from "../../../cluster/map/osd-map-placement.ts";
import { pgEntries } from "../../../cluster/map/pg-table.ts";
import { isOsd } from "../../../cluster/map/placement.ts";
import { withOsds, withReweights } from "../../../controller/edit/osd-edits.ts";
import { WEIGHT_ONE } from "../../../crush/map/weight.ts";
import { buildOsdMap } from "../map/osd-map-fixture.ts";
import { addOsd, balanced, copiesOf, countMoved, POOL, planned, rebuilt } from "./change-series.ts";

const PG_COUNT = 32;
const STEP_COUNT = 30;
/** With three OSDs per host and a spare host, every rule can still be satisfied. */
const MAX_FAILED = 2;
const LAYOUTS = [
  { type: "replicated", size: 3, perHost: 1, rule: ["chooseleaf firstn 0 type host"] },
  { type: "erasure", size: 4, perHost: 1, rule: ["chooseleaf indep 0 type host"] },
  {
    type: "erasure",
    size: 6,
    perHost: 2,
    rule: ["choose indep 3 type host", "choose indep 2 type osd"],
  },
] as const;
type Layout = (typeof LAYOUTS)[number];

function buildMap({ type, size, perHost, rule }: Layout): OsdMap {
  const map = buildOsdMap(
    { racks: 1, hosts: size / perHost + 1, osds: 3 },
    { steps: ["take default", ...rule, "emit"], pools: [{ pgNum: PG_COUNT, size, type }] },
  );
  const profile = { k: size - 2, m: 2 };
  return balanced({
    ...map,
    erasureProfiles: new Map(type === "erasure" ? [[POOL, profile]] : []),
  });
}

const cleaned = (map: OsdMap) => withUpmapChanges(map, cleanUpmaps(placementOf(map)));
const returned = (map: OsdMap, osd: OsdId) =>
  withReweights(withOsds(map, [[osd, { up: true }]]), [[osd, WEIGHT_ONE]]);

function checkPlacement(map: OsdMap, { size, perHost }: Layout): void {
  for (let seed = 0; seed < PG_COUNT; seed++) {
    const osds = placementOf(map).pgToUp({ pool: POOL, seed }).osds.filter(isOsd);
    const hosts = osds.map((osd) => map.osds.get(osd)?.host);
    const counts = hosts.map((host) => hosts.filter((each) => each === host).length);
    expect([new Set(osds).size, Math.max(...counts)]).toEqual([size, perHost]);
  }
  for (const [, items] of pgEntries(map.pgUpmapItems)) expect(items.length).toBeLessThan(3 * size);
  expect(copiesOf(cleaned(map)), "cleanup moves nothing").toEqual(copiesOf(map));
}

test.each(LAYOUTS)("a pool of type $type and size $size moves only its lost copies", (layout) => {
  const prng = createPrng(1);
  let map = buildMap(layout);
  for (let step = 0; step < STEP_COUNT; step++) {
    const before = copiesOf(map);
    const failed = [...map.osds.keys()].filter((osd) => !map.osds.get(osd)?.up);
    const [osd, { host }] = randomPick(
      prng,
      [...map.osds].filter(([, { up }]) => up),
    );
    const action = randomPick(prng, [
      "fail",
      "fail",
      "return",
      "return",
      "return",
      "add",
      "balance",
    ]);
    if (action === "fail" && failed.length < MAX_FAILED) {
      map = cleaned(rebuilt(map, [osd]));
      const lostCount = before.filter((each) => each === osd).length;
      expect(countMoved(before, copiesOf(map), layout.size)).toBe(lostCount);
      if (failed.length === 0) expect(copiesOf(returned(map, osd)), "a return").toEqual(before);
    }
    if (action === "return" && failed.length > 0) map = returned(map, randomPick(prng, failed));
    if (action === "add") map = planned(map, addOsd(map, host));
    if (action === "balance") map = balanced(map);
    checkPlacement(map, layout);
  }
  const idle = balanced(balanced(map));
  expect(balanced(idle).pgUpmapItems).toEqual(idle.pgUpmapItems);
});
