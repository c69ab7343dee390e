import fc from "fast-check";
import { describe, expect, test } from "vitest";
import { epoch, type OsdId, osdId, poolId } from "../../../cluster/base/ids.ts";
import type { OsdInfo } from "../../../cluster/map/osd-info.ts";
import type { OsdMap } from "../../../cluster/map/osd-map.ts";
import type { PgId } from "../../../cluster/map/pg-id.ts";
import {
  isSameSituation,
  mayMovePgs,
  membersOf,
  type PgSituation,
  situationOf,
} from "../../../cluster/map/pg-interval.ts";
import { changedPgTable } from "../../../cluster/map/pg-table.ts";
import type { PoolSettings } from "../../../cluster/map/pool-info.ts";
import { NONE } from "../../../crush/map/types.ts";
import { osdMapWorld } from "./osd-map-world.ts";
import { EDIT_NAMES, edited, startMap } from "./random-edits.ts";
import { osdIds } from "./world.ts";

const PG: PgId = { pool: poolId(1), seed: 3 };
const WORLD = osdMapWorld({ racks: 1, hosts: 5, osds: 1 }, { pools: [{ pgNum: 8 }] });
const MEMBERS = membersOf((situationOf(WORLD, PG) as PgSituation).up);

function withOsd(map: OsdMap, osd: OsdId, given: Partial<OsdInfo>): OsdMap {
  const info = { ...(map.osds.get(osd) as OsdInfo), ...given };
  return { ...map, osds: new Map(map.osds).set(osd, info) };
}

describe("an interval", () => {
  const [primary = osdId(0), replica = osdId(0)] = MEMBERS;
  const stranger = [...WORLD.osds.keys()].find((osd) => !MEMBERS.includes(osd)) ?? osdId(0);
  const settings = WORLD.poolSettings.get(PG.pool) as PoolSettings;

  test.each<readonly [string, OsdMap, boolean]>([
    ["goes on while others come and go", withOsd(WORLD, stranger, { upFrom: epoch(9) }), true],
    [
      "goes on when a member is known to be alive",
      withOsd(WORLD, primary, { upThru: epoch(9) }),
      true,
    ],
    [
      "ends when a member restarted, though it is up again (C5)",
      withOsd(WORLD, replica, { upFrom: epoch(9) }),
      false,
    ],
    ["ends when a member is down", withOsd(WORLD, replica, { up: false }), false],
    [
      "ends when others serve meanwhile",
      { ...WORLD, pgTemp: changedPgTable(WORLD.pgTemp, [[PG, [replica, stranger]]]) },
      false,
    ],
    [
      "ends when another member leads",
      { ...WORLD, primaryTemp: changedPgTable(WORLD.primaryTemp, [[PG, replica]]) },
      false,
    ],
    [
      "ends when writes need another number of copies",
      { ...WORLD, poolSettings: new Map([[PG.pool, { ...settings, minSize: 1 }]]) },
      false,
    ],
  ])("%s", (_, after, isSame) => {
    expect(isSameSituation(situationOf(WORLD, PG), situationOf(after, PG))).toBe(isSame);
  });
});

test("a pool that is gone, or never had that PG, has no situation", () => {
  expect(situationOf(WORLD, { ...PG, seed: 8 })).toBeUndefined();
  expect(situationOf(WORLD, { ...PG, pool: poolId(2) })).toBeUndefined();
  expect(isSameSituation(undefined, undefined)).toBe(true);
  expect(isSameSituation(situationOf(WORLD, PG), undefined)).toBe(false);
});

test("members are without the holes of a set of shards", () => {
  expect(membersOf({ osds: [osdId(4), NONE as never, osdId(2)], primary: osdId(4) })).toEqual(
    osdIds([4, 2]),
  );
});

test("an epoch that is said to move no PG moves none", () => {
  const step = fc.record({ edit: fc.constantFrom(...EDIT_NAMES), seed: fc.nat() });
  let stillCount = 0;
  fc.assert(
    fc.property(fc.array(step, { minLength: 1, maxLength: 6 }), (steps) => {
      let map = startMap();
      for (const each of steps) {
        const after = edited(map, each);
        const isStill = !mayMovePgs(map, after);
        if (isStill) stillCount += 1;
        for (const [pool, { pgNum }] of isStill ? map.pools : []) {
          for (let pgSeed = 0; pgSeed < pgNum; pgSeed++) {
            const pg = { pool, seed: pgSeed };
            expect(isSameSituation(situationOf(map, pg), situationOf(after, pg))).toBe(true);
          }
        }
        map = after;
      }
    }),
  );
  expect(stillCount).toBeGreaterThan(10);
});
