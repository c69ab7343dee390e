/**
 * The progress of recovery and rebalancing. An episode begins with a map change that can move data,
 * and ends when all PGs are clean. Changes in between join it, because they share its disks and PGs.
 */
import type { OsdId, PoolId } from "../../cluster/base/ids.ts";
import type { OsdMap } from "../../cluster/map/osd-map.ts";
import { isInState } from "../../cluster/map/pg-state.ts";
import { fragmentShare } from "../../cluster/map/pool-info.ts";
import type { EpisodeReport } from "../../cluster/message/episode.ts";
import type { OsdStat } from "../../cluster/message/osd-report.ts";
import { poolMappings } from "./mapping-cache.ts";
import type { PgStatsTable } from "./pg-stats.ts";
import { findCauses } from "./progress-causes.ts";
import {
  createTracker,
  estimateTimeLeftMs,
  STALL_MS,
  sampleTracker,
  type Tracker,
} from "./progress-tracker.ts";
import {
  type Amount,
  addCopies,
  createWork,
  divideWork,
  samplePending,
  type Work,
} from "./progress-work.ts";

/** An episode stays open this long after all PGs are clean, because more work may be reported. */
export const FINISH_DELAY_MS = 5_000;
/** An episode is dropped if no PG reports work within this time. */
export const OPEN_TIMEOUT_MS = 60_000;
export const FINISHED_KEPT_MS = 3_600_000;
export const MAX_FINISHED_EPISODES = 32;
const MAX_CAUSES = 3;
/** The fixed cost of recovering an object, as the bytes that take as long to copy. */
const OBJECT_COST_BYTES = 64 << 10;

type Mappings = ReturnType<typeof poolMappings>;

/** The location of each PG when an episode began. */
interface Origin {
  readonly osds: OsdMap["osds"];
  readonly pools: Map<PoolId, Mappings>;
}

interface Episode {
  readonly id: number;
  readonly startedAtMs: number;
  readonly tracker: Tracker;
  causes: readonly string[];
  /** Undefined if the episode began unobserved, for example under another controller. */
  origin: Origin | undefined;
  readonly work: Work;
  minimumBytes: number | undefined;
  copyingMs: number;
  /** The time of the last cause or progress. */
  advancedAtMs: number;
  cleanAtMs: number | undefined;
}

export interface Progress {
  current: Episode | undefined;
  /** Newest first. */
  finished: Episode[];
  /** The finished episodes that `tickProgress` has yet to return. */
  readonly unlogged: Episode[];
  nextId: number;
}

export function createProgress(): Progress {
  return { current: undefined, finished: [], unlogged: [], nextId: 1 };
}

/** Must be called with every published map, before `stats` is synced to it. */
export function syncProgress(
  progress: Progress,
  stats: PgStatsTable,
  after: OsdMap,
  nowMs: number,
): void {
  const { map: before = after } = stats;
  const causes = findCauses(before, after);
  // Without pools, no data can move. Such a change must not appear in the title of a later episode.
  if (causes.length === 0 || before.pools.size === 0) return;
  const { current } = progress;
  if (current?.cleanAtMs !== undefined && isClean(stats)) {
    // The steps that move a split pool form one episode.
    const isRepeated = causes.every((cause) => cause === current.causes.at(-1));
    const isOver = hasWork(current) ? !isRepeated : nowMs - current.cleanAtMs >= FINISH_DELAY_MS;
    if (isOver) closeEpisode(progress, current);
  }
  const episode = progress.current ?? openEpisode(progress, recordOrigin(stats, before), nowMs);
  const earlier = episode.causes.filter((cause) => !causes.includes(cause));
  // The first cause stays, so that a few restarts do not hide why the data is moving.
  const all = [...earlier, ...causes];
  episode.causes = all.toSpliced(1, Math.max(0, all.length - MAX_CAUSES));
  episode.advancedAtMs = nowMs;
  episode.cleanAtMs = undefined;
}

export function recordCopies({ current }: Progress, stat: OsdStat, nowMs: number): void {
  if (current === undefined || stat.recoveredObjects + stat.recoveredBytes === 0) return;
  addCopies(current.work, { objects: stat.recoveredObjects, bytes: stat.recoveredBytes }, nowMs);
  current.advancedAtMs = nowMs;
}

/** Returns the episodes that have ended since the last call. */
export function tickProgress(
  progress: Progress,
  stats: PgStatsTable,
  map: OsdMap,
  nowMs: number,
): EpisodeReport[] {
  const episode =
    progress.current ?? (isClean(stats) ? undefined : openEpisode(progress, undefined, nowMs));
  if (episode !== undefined) {
    updateEpisode(episode, stats, map, nowMs);
    const delayMs = hasWork(episode) ? FINISH_DELAY_MS : OPEN_TIMEOUT_MS;
    if (nowMs - (episode.cleanAtMs ?? nowMs) >= delayMs) closeEpisode(progress, episode);
  }
  progress.finished = progress.finished.filter(
    ({ cleanAtMs = 0 }) => nowMs - cleanAtMs < FINISHED_KEPT_MS,
  );
  return progress.unlogged.splice(0).map((each) => reportEpisode(each, nowMs));
}

/** Newest first. Only the first can be unfinished. */
export function listEpisodes({ current, finished }: Progress, nowMs: number): EpisodeReport[] {
  const episodes = current !== undefined && hasWork(current) ? [current, ...finished] : finished;
  return episodes.map((episode) => reportEpisode(episode, nowMs));
}

function openEpisode(progress: Progress, origin: Origin | undefined, nowMs: number): Episode {
  progress.current = {
    id: progress.nextId++,
    startedAtMs: nowMs,
    tracker: createTracker(nowMs),
    causes: [],
    origin,
    work: createWork(),
    minimumBytes: undefined,
    copyingMs: 0,
    advancedAtMs: nowMs,
    cleanAtMs: undefined,
  };
  return progress.current;
}

function updateEpisode(episode: Episode, stats: PgStatsTable, map: OsdMap, nowMs: number): void {
  const { tracker, origin } = episode;
  const hasTransfers = [...stats.pools.values()].some(({ transfers }) => transfers.size > 0);
  if (hasTransfers) episode.copyingMs += nowMs - tracker.sampledAtMs;
  const pending = sumPending(stats, map);
  samplePending(episode.work, pending, nowMs);
  const cost = pending.bytes + pending.objects * OBJECT_COST_BYTES;
  // Until recovery starts, only clients change the amount of work.
  if (episode.copyingMs === 0) tracker.remaining = cost;
  if (cost < tracker.remaining) episode.advancedAtMs = nowMs;
  sampleTracker(tracker, cost, nowMs);
  if (!isClean(stats)) episode.cleanAtMs = undefined;
  else if (episode.cleanAtMs === undefined || episode.cleanAtMs < episode.advancedAtMs) {
    episode.cleanAtMs = nowMs;
    episode.minimumBytes = origin && computeMinimumBytes(origin, stats, map);
  }
}

function closeEpisode(progress: Progress, episode: Episode): void {
  progress.current = undefined;
  episode.origin = undefined;
  if (!hasWork(episode)) return;
  progress.finished = [episode, ...progress.finished].slice(0, MAX_FINISHED_EPISODES);
  progress.unlogged.push(episode);
}

function hasWork({ work, tracker }: Episode): boolean {
  return work.copied.objects + tracker.done + tracker.remaining > 0;
}

function isClean({ pools, cache }: PgStatsTable): boolean {
  const states = [...pools.values()].flatMap(({ counts }) => [...counts.keys()]);
  return (
    cache.dirtyCount === 0 &&
    states.every((state) => isInState(state, "clean") && !isInState(state, "stale"))
  );
}

/** Assumes that the missing objects of a PG have its average size. */
function sumPending({ pools }: PgStatsTable, map: OsdMap): Amount {
  const sum = { objects: 0, bytes: 0 };
  for (const { pool, pgNum, pendingCopies, columns } of pools.values()) {
    const share = fragmentShare(map, pool);
    for (let seed = 0; seed < pgNum; seed++) {
      const count = pendingCopies[seed] as number;
      sum.objects += count;
      sum.bytes += (count * share * (columns.bytes[seed] as number)) / (columns.objects[seed] || 1);
    }
  }
  return sum;
}

function recordOrigin(stats: PgStatsTable, { osds }: OsdMap): Origin | undefined {
  if (!isClean(stats)) return undefined;
  const pools: Origin["pools"] = new Map();
  for (const pool of stats.pools.keys()) {
    const { mapped, size } = poolMappings(stats.cache, pool);
    pools.set(pool, { mapped: mapped.slice(), size });
  }
  return { osds, pools };
}

/**
 * Sums each OSD's net gain in each pool, which any way of reaching the present distribution has to
 * copy. Undefined after a split, because the PGs are no longer comparable.
 */
function computeMinimumBytes(origin: Origin, stats: PgStatsTable, map: OsdMap): number | undefined {
  let minimum = 0;
  for (const { pool, pgNum, columns } of stats.pools.values()) {
    const before = origin.pools.get(pool);
    if (before === undefined) continue;
    if (before.mapped.length !== pgNum * before.size) return undefined;
    const held = sumByOsd(before, columns.bytes);
    for (const [osd, bytes] of sumByOsd(poolMappings(stats.cache, pool), columns.bytes)) {
      const isSameStore = origin.osds.get(osd)?.uuid === map.osds.get(osd)?.uuid;
      const gain = bytes - (isSameStore ? (held.get(osd) ?? 0) : 0);
      minimum += Math.max(0, gain) * fragmentShare(map, pool);
    }
  }
  return minimum;
}

function sumByOsd({ mapped, size }: Mappings, pgBytes: Float64Array) {
  const sums = new Map<OsdId, number>();
  for (let index = 0; index < mapped.length; index++) {
    const osd = mapped[index] as OsdId;
    sums.set(osd, (sums.get(osd) ?? 0) + (pgBytes[Math.floor(index / size)] as number));
  }
  return sums;
}

/** Returns the fraction of the bytes that is copied, or of the objects if all are empty. */
function computeFraction(copied: Amount, remaining: Amount): number {
  const unit = copied.bytes + remaining.bytes > 0 ? "bytes" : "objects";
  return copied[unit] / (copied[unit] + remaining[unit]);
}

function reportEpisode(episode: Episode, nowMs: number): EpisodeReport {
  const { work, copyingMs, cleanAtMs } = episode;
  const { done: copied, remaining } = divideWork(work, cleanAtMs !== undefined);
  const ago = (thenMs: number): number => Math.max(0, Math.round(nowMs - thenMs));
  return {
    event: {
      id: `${episode.id}`,
      title: episode.causes.join(", ") || "recovery already in progress",
      startedAgoMs: ago(episode.startedAtMs),
      finishedAgoMs: cleanAtMs === undefined ? undefined : ago(cleanAtMs),
      unit: "copies",
      done: copied.objects,
      total: copied.objects + remaining.objects,
      grown: 0,
      perSecond: copyingMs === 0 ? 0 : (1_000 * copied.objects) / copyingMs,
      ...(cleanAtMs === undefined
        ? {
            fraction: computeFraction(copied, remaining),
            etaMs: estimateTimeLeftMs(episode.tracker),
          }
        : { fraction: 1 }),
    },
    copiedBytes: copied.bytes,
    remainingBytes: remaining.bytes,
    minimumBytes: cleanAtMs === undefined ? undefined : episode.minimumBytes,
    copyingMs,
    isStalled: cleanAtMs === undefined && nowMs - episode.advancedAtMs >= STALL_MS,
  };
}
