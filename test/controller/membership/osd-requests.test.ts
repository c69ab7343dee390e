import { describe, expect, test } from "vitest";
import { epoch, type OsdId, osdId, poolId } from "../../../cluster/base/ids.ts";
import type { Fullness } from "../../../cluster/map/osd-info.ts";
import type { OsdMap } from "../../../cluster/map/osd-map.ts";
import { placementOf } from "../../../cluster/map/osd-map-placement.ts";
import { pgEntry, pgTable } from "../../../cluster/map/pg-table.ts";
import type { EditResult } from "../../../controller/edit/edit.ts";
import { type PendingView, withOsds } from "../../../controller/edit/osd-edits.ts";
import {
  fullnessAt,
  handleFullness,
  handleStopping,
  RoutineBatch,
  type RoutineMessage,
} from "../../../controller/membership/osd-requests.ts";
import { NONE } from "../../../crush/map/types.ts";
import { osdIds } from "../../cluster/map/placement-fixture.ts";
import { MembershipHarness } from "./membership-harness.ts";

const POOLS = [
  { id: 1, pgNum: 8 },
  { id: 2, pgNum: 8, type: "erasure" },
] as const;
const SENDER = { osd: osdId(0), nonce: 1000 };
const PG = { pool: poolId(1), seed: 3 };
const ERASURE_PG = { pool: poolId(2), seed: 3 };

function harnessWithPools(): MembershipHarness {
  return new MembershipHarness({ mapOptions: { pools: POOLS } });
}

function viewOf(map: OsdMap): PendingView {
  return { base: map, pending: map };
}

/** Applies the requests as one batch. Returns the first rejection, if there is one. */
function apply(view: PendingView, ...messages: RoutineMessage[]): EditResult {
  const batch = new RoutineBatch(view);
  return messages.map((message) => batch.add(message)).find(Boolean) ?? batch.toEdit();
}

function mapOf(result: EditResult): OsdMap {
  if (result.type === "edit") return result.map;
  throw new Error(result.message);
}

describe("requests must come from the incarnation that is up (invariant C5)", () => {
  const senders: readonly (readonly [string, typeof SENDER, boolean])[] = [
    ["another process", { ...SENDER, nonce: 1 }, true],
    ["a down OSD", SENDER, false],
    ["a nonexistent OSD", { ...SENDER, osd: osdId(99) }, true],
  ];
  for (const [name, sender, isUp] of senders) {
    test(`rejects ${name}`, () => {
      const harness = harnessWithPools();
      const base = isUp ? harness.map : withOsds(harness.map, [[osdId(0), { up: false }]]);
      const view = { base, pending: base };
      const stat = { totalBytes: 100, usedBytes: 99 };
      const results = [
        apply(viewOf(base), { type: "upThru", ...sender, epoch: epoch(1) }),
        apply(view, { type: "pgTemp", ...sender, entries: [] }),
        apply(viewOf(base), { type: "pgsCreated", ...sender, pgs: [] }),
        handleFullness(base, { ...sender, stat }),
      ];
      for (const rejection of results) expect(rejection).toMatchObject({ code: "MISMATCH" });
      const stopResult = handleStopping(harness.state, view, sender);
      expect(stopResult).toMatchObject(isUp ? { code: "MISMATCH" } : { type: "edit", map: base });
    });
  }
});

describe("up_thru", () => {
  test.each([0, 1, 2])(
    "never falls below its current value of 1 when %i is requested",
    (requested) => {
      const harness = harnessWithPools();
      harness.setFlags("noscrub");
      const map = mapOf(
        apply(viewOf(harness.map), { type: "upThru", ...SENDER, epoch: epoch(requested) }),
      );
      expect(map.osds.get(osdId(0))?.upThru).toBe(Math.max(1, requested));
      if (requested < 2) expect(map).toBe(harness.map);
    },
  );

  test("is rejected for a future epoch", () => {
    const { map } = harnessWithPools();
    expect(apply(viewOf(map), { type: "upThru", ...SENDER, epoch: epoch(2) })).toMatchObject({
      code: "INVALID",
    });
  });
});

describe("pg_temp", () => {
  const pgTempAfter = (pg: typeof PG, osds: readonly OsdId[], before?: readonly OsdId[]) => {
    const { map } = harnessWithPools();
    const base = before === undefined ? map : { ...map, pgTemp: pgTable([[pg, before]]) };
    const entries = [{ pg, osds }];
    const edited = mapOf(apply({ base, pending: base }, { type: "pgTemp", ...SENDER, entries }));
    const entry = pgEntry(edited.pgTemp, pg);
    return edited === base ? "unchanged" : entry;
  };
  const other = osdIds([5, 7, 9]);
  const up = placementOf(harnessWithPools().map).pgToUp(PG).osds as OsdId[];
  const hole = NONE as OsdId;

  test("is set", () => expect(pgTempAfter(PG, other)).toEqual(other));
  test("may be shorter than the pool size", () =>
    expect(pgTempAfter(PG, osdIds([5]))).toEqual([5]));
  test("may have holes in an erasure-coded pool", () => {
    expect(pgTempAfter(ERASURE_PG, [hole, ...osdIds([5]), hole])).toEqual([NONE, 5, NONE]);
  });
  test("is removed by an empty list", () => expect(pgTempAfter(PG, [], other)).toBe(undefined));
  test("is removed if it equals the up set", () =>
    expect(pgTempAfter(PG, up, other)).toBe(undefined));

  const unchanged: readonly (readonly [
    string,
    typeof PG,
    readonly OsdId[],
    (OsdId[] | undefined)?,
  ])[] = [
    ["the current value", PG, other, other],
    ["a removal if there is no entry", PG, []],
    ["the up set if there is no entry", PG, up],
    ["a deleted pool", { pool: poolId(7), seed: 0 }, other],
    ["a nonexistent PG", { pool: poolId(1), seed: 8 }, other],
    ["a list longer than the pool size", PG, osdIds([5, 7, 9, 11])],
    ["a nonexistent OSD", PG, osdIds([5, 99])],
    ["a duplicate OSD", PG, osdIds([5, 5])],
    ["a hole in a replicated pool", PG, [hole, ...osdIds([5])]],
  ];
  for (const [name, pg, osds, before] of unchanged) {
    test(`is unchanged for ${name}`, () => expect(pgTempAfter(pg, osds, before)).toBe("unchanged"));
  }

  test("is set for valid entries even if others are skipped", () => {
    const { map } = harnessWithPools();
    const entries = [
      { pg: { pool: poolId(7), seed: 0 }, osds: other },
      { pg: PG, osds: other },
    ];
    const result = apply({ base: map, pending: map }, { type: "pgTemp", ...SENDER, entries });
    expect(result).toMatchObject({ description: expect.stringMatching(/pg_temp .*\b1 PG$/) });
    expect(pgEntry(mapOf(result).pgTemp, PG)).toEqual(other);
  });
});

test("created PGs are removed from creating, and unknown PGs are ignored", () => {
  const { map } = harnessWithPools();
  const creating = pgTable([
    [PG, epoch(1)],
    [ERASURE_PG, epoch(1)],
  ]);
  const pending = { ...map, creating };
  const unknownPg = { pool: poolId(7), seed: 0 };
  const edited = mapOf(
    apply(viewOf(pending), { type: "pgsCreated", ...SENDER, pgs: [PG, unknownPg] }),
  );
  expect(edited.creating).toEqual(pgTable([[ERASURE_PG, epoch(1)]]));
  expect(
    mapOf(apply(viewOf(edited), { type: "pgsCreated", ...SENDER, pgs: [PG, unknownPg] })),
  ).toBe(edited);
});

describe("in one batch", () => {
  test("up_thru does not decrease", () => {
    const harness = harnessWithPools();
    harness.setFlags("noscrub");
    harness.setFlags();
    const requests = [3, 2].map((at) => ({ type: "upThru", ...SENDER, epoch: epoch(at) }) as const);
    expect(mapOf(apply(viewOf(harness.map), ...requests)).osds.get(osdId(0))?.upThru).toBe(3);
  });

  test("the last pg_temp request for a PG wins", () => {
    const { map } = harnessWithPools();
    const request = (...osds: number[]) =>
      ({ type: "pgTemp", ...SENDER, entries: [{ pg: PG, osds: osdIds(osds) }] }) as const;
    const { pgTemp } = mapOf(apply(viewOf(map), request(5), request(7)));
    expect(pgEntry(pgTemp, PG)).toEqual([7]);
    expect(mapOf(apply(viewOf(map), request(5), request()))).toBe(map);
  });
});

describe("a clean shutdown", () => {
  test("marks the OSD down immediately and does not count as flapping", () => {
    const harness = new MembershipHarness();
    for (let time = 0; time < 9; time += 1) {
      const { nonce } = harness.info(0);
      const view = { base: harness.map, pending: harness.map };
      const result = handleStopping(harness.state, view, { osd: osdId(0), nonce });
      expect(result).toMatchObject({
        type: "edit",
        description: "osd.0 marked down: clean shutdown",
      });
      if (result.type === "edit") harness.publish(result.map);
      expect(harness.info(0)).toMatchObject({ up: false, downAt: harness.map.epoch });
      harness.decide();
      expect(harness.boot(0, { nonce: 50 + time }).type).toBe("edit");
    }
  });

  test("is rejected under nodown", () => {
    const harness = new MembershipHarness();
    harness.setFlags("nodown");
    const result = handleStopping(
      harness.state,
      { base: harness.map, pending: harness.map },
      SENDER,
    );
    expect(result).toMatchObject({ type: "rejected", code: "FORBIDDEN" });
  });

  test("is deferred if the OSD boots in the pending epoch (invariant C5)", () => {
    const harness = new MembershipHarness();
    const base = withOsds(harness.map, [[osdId(0), { up: false }]]);
    const result = handleStopping(harness.state, { base, pending: harness.map }, SENDER);
    expect(result).toMatchObject({ type: "deferred", prerequisite: undefined });
  });
});

describe("fullness", () => {
  const full = (usedBytes: number, totalBytes = 100) => {
    const { map } = harnessWithPools();
    return mapOf(handleFullness(map, { ...SENDER, stat: { totalBytes, usedBytes } }));
  };
  test("is updated in the map when it changes", () => {
    expect(full(96).osds.get(osdId(0))?.fullness).toBe("full");
  });
  test("leaves the map unchanged otherwise", () => {
    expect(full(10).digest).toBe(harnessWithPools().map.digest);
    expect(full(10).osds.get(osdId(0))?.fullness).toBe("ok");
  });
  test("is unchanged if the disk size is unknown", () => {
    expect(full(10, 0).osds.get(osdId(0))?.fullness).toBe("ok");
  });
});

const RATIOS = { nearfull: 0.85, backfillfull: 0.9, full: 0.95 };

const CASES: readonly (readonly [Fullness, number, Fullness])[] = [
  ["ok", 0, "ok"],
  ["ok", 0.8499, "ok"],
  ["ok", 0.85, "nearfull"],
  ["ok", 0.9, "backfillfull"],
  ["ok", 0.95, "full"],
  ["ok", 1.2, "full"],
  ["nearfull", 0.8401, "nearfull"],
  ["nearfull", 0.8399, "ok"],
  ["nearfull", 0.8999, "nearfull"],
  ["full", 0.9401, "full"],
  ["full", 0.9399, "backfillfull"],
  ["full", 0.8901, "backfillfull"],
  ["full", 0.885, "nearfull"],
  ["full", 0.1, "ok"],
];
for (const [before, used, after] of CASES) {
  test(`at ${used} utilization, ${before} becomes ${after}`, () => {
    expect(fullnessAt(used, RATIOS, before)).toBe(after);
  });
}
