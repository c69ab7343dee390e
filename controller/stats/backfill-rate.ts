/**
 * Measures how fast one OSD receives backfill, to estimate the duration of a previewed change. The
 * cluster's total rate would not do: it depends on how many OSDs receive data at once.
 */
import type { OsdMap } from "../../cluster/map/osd-map.ts";
import { isOsd, type OsdOrNone } from "../../cluster/map/placement.ts";
import type { Impact } from "../../cluster/message/command.ts";
import { DISK_BYTES_PER_SECOND } from "../../cluster/plan/movement.ts";
import { type MappingCache, poolMappings } from "./mapping-cache.ts";

/** A shorter backfill mostly measures peering. */
const MIN_OBSERVED_MS = 5_000;
/** A sample loses half of its weight in about ten minutes of backfill. */
const DECAY = 0.999;

export class BackfillRate {
  #unsampledBytes = 0;
  #sampledAtMs: number | undefined;
  #observedMs = 0;
  #bytes = 0;
  /** The duration of each sample, multiplied by its number of backfill targets. */
  #targetMs = 0;

  add(recoveredBytes: number): void {
    this.#unsampledBytes += recoveredBytes;
  }

  /** Call about once a second. Time in which nothing was copied does not count. */
  sample(map: OsdMap, cache: MappingCache, nowMs: number): void {
    const [bytes, elapsedMs] = [this.#unsampledBytes, nowMs - (this.#sampledAtMs ?? nowMs)];
    this.#unsampledBytes = 0;
    this.#sampledAtMs = nowMs;
    const targetMs = bytes > 0 ? elapsedMs * countTargets(map, cache) : 0;
    if (targetMs === 0) return;
    this.#observedMs += elapsedMs;
    this.#bytes = this.#bytes * DECAY + bytes;
    this.#targetMs = this.#targetMs * DECAY + targetMs;
  }

  /** The time that one OSD takes to receive this much. */
  estimate(bytes: number): Impact["duration"] {
    const isMeasured = this.#observedMs >= MIN_OBSERVED_MS;
    const rate = isMeasured ? (1_000 * this.#bytes) / this.#targetMs : DISK_BYTES_PER_SECOND;
    return { seconds: Math.ceil(bytes / rate), bytesPerSecond: rate, isMeasured };
  }
}

function countTargets({ pgTemp, osds }: OsdMap, cache: MappingCache): number {
  const targets = new Set<number>();
  for (const pool of cache.pools.keys()) {
    const { mapped, size } = poolMappings(cache, pool);
    for (const [seed, acting] of pgTemp.get(pool) ?? []) {
      for (const osd of mapped.subarray(seed * size, (seed + 1) * size) as Iterable<OsdOrNone>)
        if (isOsd(osd) && osds.get(osd)?.up && !acting.includes(osd)) targets.add(osd);
    }
  }
  return targets.size;
}
