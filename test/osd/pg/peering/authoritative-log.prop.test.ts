/**
 * Peering without its messages: copies of a PG live through random intervals, each of which ends at some point of its way, and
 * whoever is chosen must have every write that was acknowledged.
 */
import fc from "fast-check";
import { expect, test } from "vitest";
import { epoch, type OsdId, osdId } from "../../../../cluster/base/ids.ts";
import { NEW_OSD } from "../../../../cluster/map/osd-info.ts";
import type { OsdMap } from "../../../../cluster/map/osd-map.ts";
import { EMPTY_MAP } from "../../../../cluster/map/osd-map-delta.ts";
import { type ObjectVersion, VERSION_ZERO } from "../../../../cluster/message/object-version.ts";
import { chooseRoster, findAuthority } from "../../../../osd/pg/peering/authoritative-log.ts";
import { priorSet, withInterval } from "../../../../osd/pg/state/past-intervals.ts";
import {
  NEW_PG,
  NOTHING_BACKFILLED,
  newerHistory,
  type PgInfo,
} from "../../../../osd/pg/state/pg-info.ts";

const { KELP_LONG } = process.env;

const OSDS = 5;
const MIN_SIZE = 2;

interface Copy {
  info: PgInfo;
  log: readonly ObjectVersion[];
}

/** How far an interval comes before the next one begins. */
interface Interval {
  readonly up: readonly number[];
  /** How many members take over the log before the map says that the primary was alive. */
  readonly activatedCount: number;
  readonly isKnownAlive: boolean;
  /** Who hears that the interval was active, besides the primary. */
  readonly told: readonly boolean[];
  /** Who has which write on its disk. */
  readonly writes: readonly (readonly boolean[])[];
}

const flags = fc.array(fc.boolean(), { minLength: 3, maxLength: 3 });
const interval: fc.Arbitrary<Interval> = fc.record({
  up: fc.uniqueArray(fc.nat(OSDS - 1), { minLength: 1, maxLength: OSDS }),
  activatedCount: fc.oneof(fc.constant(3), fc.nat(3)),
  isKnownAlive: fc.boolean(),
  told: flags,
  writes: fc.array(fc.oneof(flags, fc.constant([true, true, true])), { maxLength: 3 }),
});

class Peering {
  readonly copies = new Map<OsdId, Copy>();
  readonly acknowledged: ObjectVersion[] = [];
  activeCount = 0;
  #epoch = 0;

  constructor() {
    for (let id = 0; id < OSDS; id++) this.copies.set(osdId(id), { info: NEW_PG, log: [] });
  }

  live(plan: Interval): void {
    this.#epoch += 1;
    const since = epoch(this.#epoch);
    const acting = plan.up.slice(0, 3).map(osdId);
    const isWritten = this.#serve(plan, acting);
    if (!isWritten) return;
    const [primary = osdId(0)] = acting;
    const over = { first: since, last: since, acting, primary };
    for (const copy of this.copies.values()) {
      const { pastIntervals, history } = copy.info;
      const written = withInterval(pastIntervals, history, over, { osds: new Map() });
      copy.info = { ...copy.info, pastIntervals: written };
    }
  }

  /** Whether the map shows that something may have been written. */
  #serve(plan: Interval, acting: readonly OsdId[]): boolean {
    const log = this.#agree(plan, acting);
    if (log === undefined) return false;
    const since = epoch(this.#epoch);
    const members = acting.map((osd) => this.copies.get(osd) as Copy);
    for (const member of members.slice(0, plan.activatedCount)) {
      const { pastIntervals } = (members[0] as Copy).info;
      member.log = log;
      member.info = { ...member.info, started: since, pastIntervals };
    }
    if (plan.activatedCount < members.length || !plan.isKnownAlive) return false;
    if (members.length < MIN_SIZE) return false;
    for (const [index, { info }] of members.entries()) {
      const isTold = index === 0 || plan.told[index] === true;
      if (isTold)
        (members[index] as Copy).info = { ...info, history: { ...info.history, started: since } };
    }
    this.activeCount += 1;
    this.#write(plan, members, log.length);
    return true;
  }

  #write({ writes }: Interval, members: readonly Copy[], headNumber: number): void {
    const isBehind = members.map(() => false);
    for (const [place, received] of writes.entries()) {
      const version = { epoch: epoch(this.#epoch), number: headNumber + place + 1 };
      for (const [index, member] of members.entries()) {
        // A log has no gap.
        isBehind[index] ||= received[index] !== true;
        if (!isBehind[index]) member.log = [...member.log, version];
      }
      if (!isBehind.includes(true)) this.acknowledged.push(version);
    }
  }

  /** The log that counts; undefined if the PG has to wait. */
  #agree({ up }: Interval, acting: readonly OsdId[]): readonly ObjectVersion[] | undefined {
    const self = acting[0] as OsdId;
    const own = this.copies.get(self) as Copy;
    const osds = Array.from(
      this.copies.keys(),
      (id) => [id, { ...NEW_OSD, up: up.includes(id) }] as const,
    );
    const map: OsdMap = { ...EMPTY_MAP, osds: new Map(osds) };
    for (;;) {
      const { history, pastIntervals } = own.info;
      const prior = priorSet({ map, history, intervals: pastIntervals });
      const heard = [...new Set([self, ...acting, ...prior.asked])];
      const infos = new Map(heard.map((osd) => [osd, this.#infoOf(osd)] as const));
      const merged = [...infos.values()].reduce(
        (all, info) => newerHistory(all, info.history),
        history,
      );
      const isNews = merged.started > history.started;
      own.info = { ...own.info, history: merged };
      if (isNews) continue;
      if (prior.awaited.size > 0) return undefined;
      const authority = findAuthority(infos, self);
      return authority === undefined ? undefined : (this.copies.get(authority) as Copy).log;
    }
  }

  #infoOf(osd: OsdId): PgInfo {
    const { info, log } = this.copies.get(osd) as Copy;
    return { ...info, lastUpdate: log.at(-1) ?? VERSION_ZERO };
  }
}

test("who is chosen has everything that was acknowledged, whatever ended the intervals before", () => {
  let activeCount = 0;
  fc.assert(
    fc.property(fc.array(interval, { maxLength: 12 }), (intervals) => {
      const peering = new Peering();
      for (const each of intervals) {
        const before = peering.activeCount;
        const acknowledged = [...peering.acknowledged];
        peering.live(each);
        if (peering.activeCount === before) continue;
        const { log } = peering.copies.get(osdId(each.up[0] ?? 0)) as Copy;
        expect(log).toEqual(expect.arrayContaining(acknowledged));
      }
      activeCount += peering.activeCount;
    }),
    { numRuns: KELP_LONG ? 100_000 : 1_000 },
  );
  expect(activeCount).toBeGreaterThan(500);
});

test("once all are up, a PG that was ever written to goes on", () => {
  fc.assert(
    fc.property(
      fc.array(interval, { maxLength: 12 }),
      fc.shuffledSubarray([0, 1, 2, 3, 4], { minLength: 5 }),
      (intervals, up) => {
        const peering = new Peering();
        for (const each of intervals) peering.live(each);
        const before = peering.activeCount;
        peering.live({ up, activatedCount: 3, isKnownAlive: true, told: [], writes: [] });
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
    isFilled: fc.nat(4).map(Boolean),
  })
  .map(({ tail, length, started, isFilled }) => ({
    ...NEW_PG,
    logTail: { epoch: epoch(1), number: tail },
    lastUpdate: { epoch: epoch(1), number: tail + length },
    started: epoch(started),
    backfilledTo: isFilled ? undefined : NOTHING_BACKFILLED,
  }));
const someOsds = fc.uniqueArray(fc.nat(OSDS - 1).map(osdId), { minLength: 1, maxLength: SIZE });

test("who is asked to serve a PG can, and then asks for nobody else", () => {
  let changedCount = 0;
  fc.assert(
    fc.property(
      fc.array(someInfo, { minLength: OSDS, maxLength: OSDS }),
      someOsds,
      someOsds,
      (copies, up, serving) => {
        const infos = new Map(copies.map((info, id) => [osdId(id), info]));
        const asked = (acting: readonly OsdId[]): readonly OsdId[] => {
          const authority = findAuthority(infos, acting[0] as OsdId);
          if (authority === undefined) return acting;
          const sets = {
            up: { osds: up, primary: up[0] },
            acting: { osds: acting, primary: acting[0] },
          };
          const where = { ...sets, size: SIZE, minSize: MIN_SIZE, pgNum: 1, upFrom: [] };
          return chooseRoster(infos, authority, where).acting;
        };
        const first = asked(serving);
        if (first !== serving) changedCount += 1;
        expect(first.length).toBeLessThanOrEqual(SIZE);
        // The next primary may know of a longer log, and choose once more.
        const second = asked(first);
        expect(new Set(asked(second))).toEqual(new Set(second));
      },
    ),
    { numRuns: KELP_LONG ? 100_000 : 2_000 },
  );
  expect(changedCount).toBeGreaterThan(500);
});
