/**
 * Predicts the effect of a map change from the PG statistics.
 *
 * A PG copies its objects to each running OSD that it is newly mapped to. Backfill that is already
 * scheduled is not part of the change, but it does count toward the resulting utilization.
 */
import type { OsdId } from "../../cluster/base/ids.ts";
import type { OsdMap } from "../../cluster/map/osd-map.ts";
import type { PgId } from "../../cluster/map/pg-id.ts";
import { pgEntry } from "../../cluster/map/pg-table.ts";
import { isOsd } from "../../cluster/map/placement.ts";
import { hashBitsOf, stableMod } from "../../cluster/map/pool.ts";
import { fragmentShare } from "../../cluster/map/pool-info.ts";
import { type Impact, MAX_LISTED_UNAVAILABLE_PGS } from "../../cluster/message/command.ts";
import type { OsdStat } from "../../cluster/message/osd-report.ts";
import { hasSameMappings, mappedOsdsIn } from "./mapping-cache.ts";
import { ratio } from "./osd-df.ts";
import { type Capacity, groupByDisk, isOsdIn, type OsdStatsTable } from "./osd-stats.ts";
import type { PgStatsTable } from "./pg-stats.ts";

/** Mappings computed between two yields. Each takes about 10 us. */
export const MAPPINGS_PER_SLICE = 1_000;

export interface MapChange {
  readonly before: OsdMap;
  /** The maps after the change, in order. Data movement finishes before the next one applies. */
  readonly stages: readonly OsdMap[];
  /** An OSD that the change adds, and an existing OSD whose disk it will be on. */
  readonly added?: { readonly osd: OsdId; readonly beside: OsdId } | undefined;
  /** An OSD that gets an empty disk, and the size of that disk. */
  readonly newDisk?: { readonly osd: OsdId; readonly bytes: number } | undefined;
}

export interface Statistics {
  readonly pgs: PgStatsTable;
  readonly osds: OsdStatsTable;
}

export interface Prediction extends Omit<Impact, "text" | "mayRebalance"> {
  readonly isRemapped: boolean;
  /** The most that one OSD receives, which determines the duration. */
  readonly maxReceivedBytes: number;
}

/** A PG's OSDs in one map, including those that are down. */
interface PgPlacement {
  readonly map: OsdMap;
  readonly mapped: readonly OsdId[];
  /** The OSDs that have the PG's data. They differ from `mapped` until backfill finishes. */
  readonly holders: readonly OsdId[];
}

/** Yields regularly, so that the caller can let other events run. */
export function* predictImpact(change: MapChange, stats: Statistics): Generator<void, Prediction> {
  const { before, stages } = change;
  const tally = new ImpactTally(change, stats);
  const pools = new Map([before, ...stages].flatMap((map) => [...map.pools]));
  let budget = MAPPINGS_PER_SLICE;
  for (const [pool, { pgNum }] of pools) {
    for (let seed = 0; seed < pgNum; seed++) {
      tally.addPg({ pool, seed });
      budget -= stages.length;
      if (budget > 0) continue;
      yield;
      budget = MAPPINGS_PER_SLICE;
    }
  }
  return tally.finish();
}

class ImpactTally {
  readonly #change: MapChange;
  readonly #stats: Statistics;
  readonly #counts = {
    pgs: 0,
    objects: 0,
    bytes: 0,
    undersizedCount: 0,
    belowMinSizeCount: 0,
    unreportedCount: 0,
  };
  readonly #belowMinSize: PgId[] = [];
  readonly #bytesBefore = new Map<OsdId, number>();
  readonly #bytesAfter = new Map<OsdId, number>();
  readonly #bytesReceived = new Map<OsdId, number>();
  #isRemapped = false;

  constructor(change: MapChange, stats: Statistics) {
    this.#change = change;
    this.#stats = stats;
  }

  addPg(pg: PgId): void {
    const { before, stages, newDisk } = this.#change;
    const { cache, pools } = this.#stats.pgs;
    const current = mappedOsdsIn(cache, before, pg);
    const holders = pgEntry(before.pgTemp, pg)?.filter(isOsd) ?? current;
    const first: PgPlacement = { map: before, mapped: current, holders };
    let last = first;
    const destinations: OsdId[] = [];
    let isBlocked = false;
    for (const map of stages) {
      const mapped = hasSameMappings(last.map, map) ? last.mapped : mappedOsdsIn(cache, map, pg);
      const isNewPg = !last.map.pools.has(pg.pool);
      const targets = mapped.filter((osd) => !isNewPg && !last.mapped.includes(osd));
      this.#isRemapped ||= targets.length > 0;
      const receivers = mapped.filter(
        (osd) => osd === newDisk?.osd || (targets.includes(osd) && !last.holders.includes(osd)),
      );
      destinations.push(...receivers.filter((osd) => isUp(map, osd)));
      isBlocked ||= isBelowMinSize({ map, mapped, holders: isNewPg ? mapped : last.holders }, pg);
      last = { map, mapped, holders: mapped };
    }
    const poolStats = pools.get(pg.pool);
    // If the change splits PGs, each gets a part of its parent's statistics.
    const { pgNum: reportedPgNum = 0 } = poolStats ?? {};
    const seed = stableMod(pg.seed, reportedPgNum);
    const pgNum = before.pools.get(pg.pool)?.pgNum ?? reportedPgNum;
    const share = 2 ** (hashBitsOf(seed, reportedPgNum) - hashBitsOf(pg.seed, pgNum));
    const bytes = share * fragmentShare(before, pg.pool) * (poolStats?.columns.bytes[seed] ?? 0);
    const [counts, copies] = [this.#counts, destinations.length];
    counts.pgs += Number(copies > 0);
    counts.objects += copies * Math.round(share * (poolStats?.columns.objects[seed] ?? 0));
    counts.bytes += copies * bytes;
    counts.unreportedCount += Number(copies > 0 && poolStats?.isReported[seed] !== 1);
    counts.undersizedCount += Number(isUndersized(last, pg) && !isUndersized(first, pg));
    if (isBlocked && !isBelowMinSize(first, pg)) {
      counts.belowMinSizeCount += 1;
      if (this.#belowMinSize.length < MAX_LISTED_UNAVAILABLE_PGS) this.#belowMinSize.push(pg);
    }
    addBytes(this.#bytesReceived, destinations, bytes);
    addBytes(this.#bytesBefore, first.holders, bytes);
    addBytes(this.#bytesAfter, last.holders, bytes);
  }

  finish(): Prediction {
    return {
      ...this.#counts,
      belowMinSize: this.#belowMinSize,
      fullest: this.#findFullest(),
      isRemapped: this.#isRemapped,
      maxReceivedBytes: Math.max(0, ...this.#bytesReceived.values()),
    };
  }

  /** OSDs that share a disk have the same utilization, so the one with the most data is chosen. */
  #findFullest(): Impact["fullest"] {
    const { before, stages, added, newDisk } = this.#change;
    const after = stages.at(-1) ?? before;
    const bytesAfter = (osd: OsdId): number => this.#bytesAfter.get(osd) ?? 0;
    const kept = [...before.osds.keys()].filter((osd) => osd !== newDisk?.osd);
    const disks: { osds: OsdId[]; stat: Capacity & Pick<OsdStat, "diskId"> }[] = [];
    for (const { osds, newest } of groupByDisk(this.#stats.osds, kept))
      disks.push({ osds, stat: newest.stat });
    const addEmptyDisk = (osd: OsdId, totalBytes: number): void => {
      this.#bytesBefore.delete(osd);
      disks.push({ osds: [osd], stat: { totalBytes, usedBytes: 0 } });
    };
    if (newDisk !== undefined) addEmptyDisk(newDisk.osd, newDisk.bytes);
    const beside = added && disks.find(({ osds }) => osds.includes(added.beside));
    if (added !== undefined && beside !== undefined) {
      if (beside.stat.diskId !== undefined) beside.osds.push(added.osd);
      else addEmptyDisk(added.osd, beside.stat.totalBytes);
    }
    const candidates = disks.flatMap(({ osds, stat }) => {
      // A down OSD neither receives nor deletes data.
      const running = osds.filter((osd) => isUp(after, osd));
      let usedBytes = stat.usedBytes;
      for (const osd of running) usedBytes += bytesAfter(osd) - (this.#bytesBefore.get(osd) ?? 0);
      const utilization = ratio(Math.max(0, usedBytes), stat.totalBytes);
      const isNearfull = utilization >= after.ratios.nearfull;
      return running
        .filter((osd) => stat.totalBytes > 0 && isOsdIn(after, osd))
        .map((osd) => ({ osd, dataBytes: bytesAfter(osd), utilization, isNearfull }));
    });
    return candidates.sort(
      (left, right) => right.utilization - left.utilization || right.dataBytes - left.dataBytes,
    )[0];
  }
}

function isUndersized({ map, mapped }: PgPlacement, { pool }: PgId): boolean {
  return countUp(map, mapped) < (map.poolSettings.get(pool)?.size ?? 0);
}

/** A PG must be mapped to min_size running OSDs, and min_size running OSDs must hold its data. */
function isBelowMinSize({ map, mapped, holders }: PgPlacement, { pool }: PgId): boolean {
  const available = Math.min(countUp(map, mapped), countUp(map, holders));
  return available < (map.poolSettings.get(pool)?.minSize ?? 0);
}

function isUp({ osds }: OsdMap, osd: OsdId): boolean {
  return osds.get(osd)?.up === true;
}

function countUp(map: OsdMap, osds: readonly OsdId[]): number {
  return osds.reduce((count, osd) => count + Number(isUp(map, osd)), 0);
}

function addBytes(sums: Map<OsdId, number>, osds: readonly OsdId[], bytes: number): void {
  for (const osd of osds) sums.set(osd, (sums.get(osd) ?? 0) + bytes);
}
