import { describe, expect, test } from "vitest";
import { osdId } from "../../../cluster/base/ids.ts";
import type { OsdInfo, OsdReweight } from "../../../cluster/map/osd-info.ts";
import { decideOuts, type OutDecision } from "../../../controller/membership/mark-out.ts";
import { buildOsdMap } from "../../cluster/map/osd-map-fixture.ts";
import { MembershipHarness } from "./membership-harness.ts";

const OPTIONS = { downOutInterval: 600_000, minInRatio: 0.75, downOutSubtreeLimit: "rack" };
const TREE = { racks: 2, hosts: 2, osds: 2 };

interface Case {
  /** Seconds of downtime per OSD. */
  readonly downFor: Readonly<Record<number, number>>;
  readonly osd?: (osd: number) => Partial<OsdInfo & OsdReweight>;
  readonly options?: Partial<typeof OPTIONS>;
  readonly noout?: boolean;
  readonly unblockedForMs?: number;
  readonly out?: readonly number[];
  readonly blocked?: Partial<OutDecision["blocked"]>;
}

function decideFor(given: Case): OutDecision {
  const {
    downFor,
    osd = () => ({}),
    options,
    noout,
    unblockedForMs = Number.POSITIVE_INFINITY,
  } = given;
  const map = buildOsdMap(TREE, { osd: (id) => ({ up: downFor[id] === undefined, ...osd(id) }) });
  const flags: typeof map.flags = new Set(noout ? ["noout" as const] : []);
  const list = Object.entries(downFor).map(([id, seconds]) => {
    return { osd: osdId(Number(id)), downForMs: seconds * 1_000, unblockedForMs };
  });
  return decideOuts({ ...map, flags }, list, { ...OPTIONS, ...options });
}

const withWeights = (weights: Readonly<Record<number, number>>) => (osd: number) =>
  weights[osd] === undefined ? {} : { weight: weights[osd] };

const CASES: Readonly<Record<string, Case>> = {
  "no OSD before the interval": { downFor: { 0: 599 } },
  "an OSD after the interval": { downFor: { 0: 600 }, out: [0] },
  "no OSD if the interval is 0": {
    downFor: { 0: 9_999 },
    options: { downOutInterval: 0 },
    blocked: { noout: [osdId(0)] },
  },
  "no OSD under noout": { downFor: { 0: 600 }, noout: true, blocked: { noout: [osdId(0)] } },
  "no OSD that is already out": { downFor: { 0: 600 }, osd: withWeights({ 0: 0 }) },
  "no destroyed OSD": { downFor: { 0: 600 }, osd: (id) => (id === 0 ? { destroyed: true } : {}) },
  "no OSD that is up in the pending map": { downFor: { 0: 600 }, osd: () => ({ up: true }) },
  "up to two of eight OSDs": { downFor: { 0: 600, 4: 600 }, out: [0, 4] },
  "the longest-down OSDs first, up to the ratio": {
    downFor: { 0: 600, 2: 601, 4: 602 },
    out: [4, 2],
    blocked: { ratio: [osdId(0)] },
  },
  "no OSD if the ratio is already reached": {
    downFor: { 0: 600 },
    osd: withWeights({ 5: 0, 6: 0 }),
    blocked: { ratio: [osdId(0)] },
  },
  "fewer OSDs if some IDs are new or destroyed, since the ratio excludes those": {
    downFor: { 0: 600, 2: 600 },
    osd: (id) => ({
      ...(id === 6 ? { isNew: true } : {}),
      ...(id === 7 ? { destroyed: true } : {}),
    }),
    out: [0],
    blocked: { ratio: [osdId(2)] },
  },
  "every OSD of a down host": { downFor: { 0: 600, 1: 600 }, out: [0, 1] },
  "no OSD of a down rack": {
    downFor: { 0: 600, 1: 600, 2: 600, 3: 600 },
    options: { minInRatio: 0 },
    blocked: { subtree: [0, 1, 2, 3].map(osdId) },
  },
  "no part of a down rack": {
    downFor: { 0: 600, 1: 600, 2: 5, 3: 5 },
    options: { minInRatio: 0 },
    blocked: { subtree: [0, 1].map(osdId) },
  },
  "no OSD of a down host if the subtree limit is host": {
    downFor: { 0: 600, 1: 600, 2: 600 },
    options: { downOutSubtreeLimit: "host" },
    out: [2],
    blocked: { subtree: [0, 1].map(osdId) },
  },
  "every OSD of a down rack if there is no subtree limit": {
    downFor: { 0: 600, 1: 600, 2: 600, 3: 600 },
    options: { downOutSubtreeLimit: "none", minInRatio: 0 },
    out: [0, 1, 2, 3],
  },
  "no OSD whose rack was recently all down": { downFor: { 0: 900 }, unblockedForMs: 599_999 },
  "an OSD whose rack came back a full interval ago": {
    downFor: { 0: 900 },
    unblockedForMs: 600_000,
    out: [0],
  },
};

describe("the controller marks out", () => {
  for (const [name, given] of Object.entries(CASES)) {
    test(name, () => {
      const { edit, blocked } = decideFor(given);
      const { out = [] } = given;
      expect(blocked).toEqual({ noout: [], ratio: [], subtree: [], ...given.blocked });
      if (out.length === 0) expect(edit).toBe(undefined);
      else {
        const names = out.map((osd) => `osd.${osd}`).join(", ");
        expect(edit?.description).toBe(`${names} marked out: down for 10 min`);
      }
      for (const osd of out) expect(edit?.map.reweights.get(osdId(osd))?.weight).toBe(0);
    });
  }

  test("an OSD and saves its reweight for the next boot", () => {
    const { edit } = decideFor({ downFor: { 0: 600 }, osd: withWeights({ 0: 77 }) });
    expect(edit?.map.osds.get(osdId(0))).toMatchObject({ weightBeforeOut: 77, up: false });
    expect(edit?.map.osds.get(osdId(1))?.weightBeforeOut).toBe(undefined);
  });
});

describe("automatic mark-out", () => {
  test("a down OSD is marked out after ten minutes and back in when it boots", () => {
    const harness = new MembershipHarness();
    harness.markDown(0);
    harness.advanceClock(599_500);
    expect(harness.out).toEqual([]);
    expect(harness.advanceClock(500)).toEqual(["osd.0 marked out: down for 10 min"]);
    expect(harness.out).toEqual([0]);
    harness.boot(0);
    expect(harness.out).toEqual([]);
    expect(harness.info(0).weightBeforeOut).toBe(undefined);
  });

  test("when one OSD of a down rack returns, the down-out timer restarts for the OSDs that are still down", () => {
    const harness = new MembershipHarness();
    harness.markDown(0, 1, 2, 3);
    harness.advanceClock(700_000);
    expect(harness.out).toEqual([]);
    expect(harness.health.blockedMarkOuts.map(({ osd }) => osd)).toEqual([0, 1, 2, 3]);
    expect(harness.health.blockedMarkOuts[0]?.reason).toBe(
      "its entire rack, or a larger subtree, is down",
    );
    harness.boot(0);
    harness.advanceClock(599_000);
    expect(harness.out).toEqual([]);
    harness.advanceClock(2_000);
    expect(harness.out).toEqual([1, 2, 3]);
  });

  test("noout postpones the mark-out until it is unset", () => {
    const harness = new MembershipHarness();
    harness.setFlags("noout");
    harness.markDown(0);
    harness.advanceClock(700_000);
    expect(harness.out).toEqual([]);
    harness.setFlags();
    harness.decide();
    expect(harness.out).toEqual([0]);
  });
});
