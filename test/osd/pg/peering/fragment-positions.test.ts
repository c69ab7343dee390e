import * as fc from "fast-check";
import { expect, test } from "vitest";
import { osdId } from "../../../../cluster/base/ids.ts";
import { NONE } from "../../../../crush/map/types.ts";
import { chooseActing } from "../../../../osd/pg/peering/authoritative-log.ts";
import { assignPositions } from "../../../../osd/pg/peering/fragment-positions.ts";
import { EMPTY_PG_INFO, type PgInfo } from "../../../../osd/pg/state/pg-info.ts";
import { v } from "../entries.ts";

const copyAt = (fragmentPosition: number, head = 9): PgInfo => ({
  ...EMPTY_PG_INFO,
  logTail: v("1'2"),
  lastUpdate: v(`1'${head}`),
  fragmentPosition,
});
const CLEAN = [0, 1, 2, 3].map((position) => copyAt(position));

/** Peers a 2+2 PG whose copies are on OSDs 0 and up. The first one has the authoritative log. */
function peer(copies: readonly PgInfo[], upOsds: readonly number[]) {
  const osds = upOsds.map((osd) => (osd === NONE ? NONE : osdId(osd)));
  const up = { osds, primary: osdId(upOsds[0] ?? 0) };
  const mapping = {
    up,
    acting: up,
    size: 4,
    minSize: 3,
    pgNum: 1,
    hashBits: 0,
    upFrom: [],
    erasure: { k: 2, m: 2 },
  };
  const assignment = assignPositions(
    new Map(copies.map((info, osd) => [osdId(osd), info])),
    osdId(0),
    mapping,
  );
  const upPositions = osds.map((osd) => (osd === NONE ? undefined : assignment.positions.get(osd)));
  return { ...assignment, ...chooseActing(assignment.infos, osdId(0), mapping), upPositions };
}

test("a new PG takes its positions from the up set", () => {
  expect(peer([EMPTY_PG_INFO, EMPTY_PG_INFO, EMPTY_PG_INFO], [0, NONE, 2, 1])).toMatchObject({
    upPositions: [0, undefined, 2, 3],
    backfillTargets: [],
  });
});

test("positions follow the up set until the first write", () => {
  const unwritten = [0, 1, 2].map((fragmentPosition) => ({ ...EMPTY_PG_INFO, fragmentPosition }));
  expect(peer(unwritten, [7, 1, 8, 0])).toMatchObject({
    upPositions: [0, 1, 2, 3],
    acting: [0, 1, 2],
  });
});

test("reordering the up set moves nothing", () => {
  expect(peer(CLEAN, [3, 2, 1, 0])).toMatchObject({
    upPositions: [3, 2, 1, 0],
    backfillTargets: [],
  });
});

test("a new member takes over the position of the OSD that leaves, which serves it meanwhile", () => {
  expect(peer(CLEAN, [0, 3, 2, 7])).toMatchObject({
    upPositions: [0, 3, 2, 1],
    acting: [0, 3, 2, 1],
    backfillTargets: [7],
  });
});

test("a new member rebuilds a lost position rather than copy a stray's", () => {
  expect(peer(CLEAN.slice(0, 3), [0, 1, 7, NONE]).upPositions).toEqual([0, 1, 3, undefined]);
});

test("of two members with one position, the older is backfilled into another", () => {
  expect(peer([copyAt(0), copyAt(1), copyAt(2, 5), copyAt(2)], [0, 1, 2, 3])).toMatchObject({
    upPositions: [0, 1, 3, 2],
    backfillTargets: [2],
    displaced: new Set([2]),
  });
});

test("a backfill starts over if its target changes position", () => {
  const partial = { ...copyAt(2), lastBackfill: Uint8Array.of(9) };
  const { infos } = peer([...CLEAN.slice(0, 3), partial], [0, 1, 2, 3]);
  expect(infos.get(osdId(3))?.lastBackfill).toHaveLength(0);
});

test("E3: the acting set has every surviving position exactly once", async () => {
  const copy = fc.tuple(fc.nat(3), fc.integer({ min: 2, max: 9 })).map((args) => copyAt(...args));
  const upSet = fc.uniqueArray(fc.nat(8), { minLength: 1, maxLength: 4 });
  await fc.assert(
    fc.property(fc.array(copy, { maxLength: 7 }), upSet, (others, up) => {
      const copies = [copyAt(0), ...others];
      const { acting, positions, upPositions } = peer(copies, up);
      const stored = acting.map((osd) => copies[osd]?.fragmentPosition);
      expect(acting.map((osd) => positions.get(osd))).toEqual(stored);
      expect(stored.sort()).toEqual(
        [...new Set(copies.map((each) => each.fragmentPosition))].sort(),
      );
      expect(new Set(upPositions).size).toBe(up.length);
    }),
    { numRuns: 500 },
  );
});
