/**
 * Property tests of peering on a model without messages. A PG goes through random intervals, each
 * cut short at a random stage, and the authoritative log must always contain every acknowledged
 * write.
 */
import * as fc from "fast-check";
import { expect, test } from "vitest";
import { epoch, type OsdId, osdId } from "../../../../cluster/base/ids.ts";
import { EMPTY_MAP } from "../../../../cluster/map/incremental.ts";
import { NEW_OSD } from "../../../../cluster/map/osd-info.ts";
import type { OsdMap } from "../../../../cluster/map/osd-map.ts";
import { type ObjectVersion, VERSION_ZERO } from "../../../../cluster/message/object-version.ts";
import {
  chooseActing,
  findAuthoritativeOsd,
} from "../../../../osd/pg/peering/authoritative-log.ts";
import { addPastInterval, buildPriorSet } from "../../../../osd/pg/state/past-intervals.ts";
import {
  EMPTY_PG_INFO,
  mergeHistory,
  NOTHING_BACKFILLED,
  type PgInfo,
} from "../../../../osd/pg/state/pg-info.ts";

const { KELP_LONG } = process.env;

const OSDS = 5;
const MIN_SIZE = 2;

interface ModelPg {
  info: PgInfo;
  log: readonly ObjectVersion[];
}

/** How far an interval gets before it ends. */
interface IntervalPlan {
  readonly up: readonly number[];
  /** Number of members that merge the log before up_thru is recorded. */
  readonly activatedCount: number;
  readonly hasUpThru: boolean;
  /** Which replicas receive the history update after activation. */
  readonly getsHistory: readonly boolean[];
  /** For each write, which members persist it. */
  readonly writes: readonly (readonly boolean[])[];
}

const flags = fc.array(fc.boolean(), { minLength: 3, maxLength: 3 });
const interval: fc.Arbitrary<IntervalPlan> = fc.record({
  up: fc.uniqueArray(fc.nat(OSDS - 1), { minLength: 1, maxLength: OSDS }),
  activatedCount: fc.oneof(fc.constant(3), fc.nat(3)),
  hasUpThru: fc.boolean(),
  getsHistory: flags,
  writes: fc.array(fc.oneof(flags, fc.constant([true, true, true])), { maxLength: 3 }),
});

class PeeringModel {
  readonly pgs = new Map<OsdId, ModelPg>();
  readonly acknowledged: ObjectVersion[] = [];
  activeCount = 0;
  #epoch = 0;

  constructor() {
    for (let id = 0; id < OSDS; id++) this.pgs.set(osdId(id), { info: EMPTY_PG_INFO, log: [] });
  }

  runInterval(plan: IntervalPlan): void {
    this.#epoch += 1;
    const since = epoch(this.#epoch);
    const acting = plan.up.slice(0, 3).map(osdId);
    const mayHaveWrites = this.#serve(plan, acting);
    if (!mayHaveWrites) return;
    const [primary = osdId(0)] = acting;
    const ended = { first: since, last: since, acting, primary };
    for (const pg of this.pgs.values()) {
      const { pastIntervals, history } = pg.info;
      const written = addPastInterval(pastIntervals, history, ended, { osds: new Map() });
      pg.info = { ...pg.info, pastIntervals: written };
    }
  }

  /** Returns whether the interval may have accepted writes according to the map. */
  #serve(plan: IntervalPlan, acting: readonly OsdId[]): boolean {
    const log = this.#peer(plan, acting);
    if (log === undefined) return false;
    const since = epoch(this.#epoch);
    const members = acting.map((osd) => this.pgs.get(osd) as ModelPg);
    for (const member of members.slice(0, plan.activatedCount)) {
      const { pastIntervals } = (members[0] as ModelPg).info;
      member.log = log;
      member.info = { ...member.info, lastIntervalStarted: since, pastIntervals };
    }
    if (plan.activatedCount < members.length || !plan.hasUpThru) return false;
    if (members.length < MIN_SIZE) return false;
    for (const [index, member] of members.entries()) {
      if (index > 0 && plan.getsHistory[index] !== true) continue;
      const history = { ...member.info.history, lastIntervalStarted: since };
      member.info = { ...member.info, history };
    }
    this.activeCount += 1;
    this.#write(plan, members, log.length);
    return true;
  }

  #write({ writes }: IntervalPlan, members: readonly ModelPg[], headNumber: number): void {
    const isBehind = members.map(() => false);
    for (const [offset, received] of writes.entries()) {
      const version = { epoch: epoch(this.#epoch), number: headNumber + offset + 1 };
      for (const [index, member] of members.entries()) {
        // A member that misses a write cannot log later ones.
        isBehind[index] ||= received[index] !== true;
        if (!isBehind[index]) member.log = [...member.log, version];
      }
      if (!isBehind.includes(true)) this.acknowledged.push(version);
    }
  }

  /** Returns the authoritative log, or undefined if peering is blocked. */
  #peer({ up }: IntervalPlan, acting: readonly OsdId[]): readonly ObjectVersion[] | undefined {
    const self = acting[0] as OsdId;
    const own = this.pgs.get(self) as ModelPg;
    const osds = Array.from(
      this.pgs.keys(),
      (id) => [id, { ...NEW_OSD, up: up.includes(id) }] as const,
    );
    const map: OsdMap = { ...EMPTY_MAP, osds: new Map(osds) };
    for (;;) {
      const { history, pastIntervals } = own.info;
      const prior = buildPriorSet({ map, history, intervals: pastIntervals });
      const probed = [...new Set([self, ...acting, ...prior.probe])];
      const infos = new Map(probed.map((osd) => [osd, this.#infoOf(osd)] as const));
      const merged = [...infos.values()].reduce(
        (all, info) => mergeHistory(all, info.history),
        history,
      );
      const hasNewerHistory = merged.lastIntervalStarted > history.lastIntervalStarted;
      own.info = { ...own.info, history: merged };
      if (hasNewerHistory) continue;
      if (prior.blockedBy.size > 0) return undefined;
      const authoritativeOsd = findAuthoritativeOsd(infos, self);
      return authoritativeOsd === undefined
        ? undefined
        : (this.pgs.get(authoritativeOsd) as ModelPg).log;
    }
  }

  #infoOf(osd: OsdId): PgInfo {
    const { info, log } = this.pgs.get(osd) as ModelPg;
    return { ...info, lastUpdate: log.at(-1) ?? VERSION_ZERO };
  }
}

test("the authoritative log has every acknowledged write, however earlier intervals ended", async () => {
  let activeCount = 0;
  await fc.assert(
    fc.property(fc.array(interval, { maxLength: 12 }), (intervals) => {
      const peering = new PeeringModel();
      for (const each of intervals) {
        const before = peering.activeCount;
        const acknowledged = [...peering.acknowledged];
        peering.runInterval(each);
        if (peering.activeCount === before) continue;
        const { log } = peering.pgs.get(osdId(each.up[0] ?? 0)) as ModelPg;
        expect(log).toEqual(expect.arrayContaining(acknowledged));
      }
      activeCount += peering.activeCount;
    }),
    { numRuns: KELP_LONG ? 100_000 : 1_000 },
  );
  expect(activeCount).toBeGreaterThan(500);
});

test("a PG goes active once all OSDs are up", async () => {
  await fc.assert(
    fc.property(
      fc.array(interval, { maxLength: 12 }),
      fc.shuffledSubarray([0, 1, 2, 3, 4], { minLength: 5 }),
      (intervals, up) => {
        const peering = new PeeringModel();
        for (const each of intervals) peering.runInterval(each);
        const before = peering.activeCount;
        peering.runInterval({
          up,
          activatedCount: 3,
          hasUpThru: true,
          getsHistory: [],
          writes: [],
        });
        expect(peering.activeCount).toBe(before + 1);
      },
    ),
    { numRuns: KELP_LONG ? 100_000 : 500 },
  );
});

const SIZE = 3;
const someInfo: fc.Arbitrary<PgInfo> = fc
  .record({
    tail: fc.nat(3),
    length: fc.nat(3),
    started: fc.nat(1),
    isComplete: fc.nat(4).map(Boolean),
  })
  .map(({ tail, length, started, isComplete }) => ({
    ...EMPTY_PG_INFO,
    logTail: { epoch: epoch(1), number: tail },
    lastUpdate: { epoch: epoch(1), number: tail + length },
    started: epoch(started),
    lastBackfill: isComplete ? undefined : NOTHING_BACKFILLED,
  }));
const someOsds = fc.uniqueArray(fc.nat(OSDS - 1).map(osdId), { minLength: 1, maxLength: SIZE });

test("the choice of acting set converges", async () => {
  let changedCount = 0;
  await fc.assert(
    fc.property(
      fc.array(someInfo, { minLength: OSDS, maxLength: OSDS }),
      someOsds,
      someOsds,
      (copies, up, current) => {
        const infos = new Map(copies.map((info, id) => [osdId(id), info]));
        const choose = (acting: readonly OsdId[]): readonly OsdId[] => {
          const authoritativeOsd = findAuthoritativeOsd(infos, acting[0] as OsdId);
          if (authoritativeOsd === undefined) return acting;
          const sets = {
            up: { osds: up, primary: up[0] },
            acting: { osds: acting, primary: acting[0] },
          };
          const mapping = {
            ...sets,
            size: SIZE,
            minSize: MIN_SIZE,
            pgNum: 1,
            hashBits: 0,
            upFrom: [],
          };
          return chooseActing(infos, authoritativeOsd, mapping).acting;
        };
        const first = choose(current);
        if (first !== current) changedCount += 1;
        expect(first.length).toBeLessThanOrEqual(SIZE);
        // The new primary may have a longer log and choose once more.
        const second = choose(first);
        expect(new Set(choose(second))).toEqual(new Set(second));
      },
    ),
    { numRuns: KELP_LONG ? 100_000 : 2_000 },
  );
  expect(changedCount).toBeGreaterThan(500);
});
