import { expect, test } from "vitest";
import { poolId } from "../../../cluster/base/ids.ts";
import { findPoolProblem } from "../../../gateway/store/pool-problem.ts";
import { buildOsdMap } from "../../cluster/map/osd-map-fixture.ts";

test.each([
  [1, { fullness: "nearfull" }, false],
  [1, { fullness: "backfillfull" }, true],
  [1, { up: false }, false],
  [2, { up: false }, true],
] as const)("%i of three OSDs with %o stop background writes: %s", (count, change, expected) => {
  const map = buildOsdMap({ racks: 1, hosts: 3, osds: 1 }, { pools: [{ pgNum: 4 }] });
  const osds = new Map(
    Array.from(map.osds, ([id, info]) => [id, id < count ? { ...info, ...change } : info]),
  );
  expect(findPoolProblem({ ...map, osds }, poolId(1)) !== undefined).toBe(expected);
});
