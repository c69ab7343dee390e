/**
 * Flap dampening. Every up or down makes an OSD's PGs peer, so a flapping OSD does more harm than
 * one that stays down.
 *
 * After too many mark-downs within a period, its boots are delayed. The delay doubles with each
 * further mark-down until the OSD stays up for a full period. The delay is waived while PGs may be
 * unavailable without the OSD.
 */
import type { OsdId } from "../../cluster/base/ids.ts";
import type { OsdMap } from "../../cluster/map/osd-map.ts";
import { hostOf } from "../edit/crush-ancestry.ts";
import type { MembershipOptions } from "./membership-options.ts";

/** The first boot delay. */
const INITIAL_DELAY_MS = 20_000;
const MAX_DELAY_MS = 600_000;

interface FlapHistory {
  /** The times of the most recent mark-downs. */
  readonly downTimesMs: readonly number[];
  /** 0 if the OSD is not flapping. */
  readonly delayMs: number;
}

export type Flaps = Map<OsdId, FlapHistory>;

type FlapOptions = Pick<MembershipOptions, "markdownCountMax" | "markdownPeriod">;

const NOT_FLAPPING: FlapHistory = { downTimesMs: [], delayMs: 0 };

export function recordDown(
  flaps: Flaps,
  osd: OsdId,
  upForMs: number,
  options: FlapOptions,
  nowMs: number,
): void {
  const { markdownCountMax, markdownPeriod } = options;
  const { downTimesMs, delayMs } =
    upForMs >= markdownPeriod ? NOT_FLAPPING : (flaps.get(osd) ?? NOT_FLAPPING);
  const recent = [...downTimesMs, nowMs].filter((downMs) => nowMs - downMs < markdownPeriod);
  const isFlapping = delayMs > 0 || recent.length > markdownCountMax;
  const next = delayMs === 0 ? INITIAL_DELAY_MS : 2 * delayMs;
  flaps.set(osd, {
    downTimesMs: recent.slice(-markdownCountMax - 1),
    delayMs: isFlapping ? Math.min(next, MAX_DELAY_MS) : 0,
  });
}

/** The earliest time at which the OSD may boot, or undefined if it may boot now. */
export function bootDelayEnd(flaps: Flaps, osd: OsdId, nowMs: number): number | undefined {
  const { downTimesMs, delayMs } = flaps.get(osd) ?? NOT_FLAPPING;
  const endMs = (downTimesMs.at(-1) ?? 0) + delayMs;
  return delayMs > 0 && nowMs < endMs ? endMs : undefined;
}

/** Whether another host has an OSD that is down and in, so that a PG may lack two replicas. */
export function mayBeNeeded(map: OsdMap, osd: OsdId): boolean {
  const host = hostOf(map, osd);
  return [...map.osds].some(
    ([other, { up }]) =>
      !up && (map.reweights.get(other)?.weight ?? 0) > 0 && hostOf(map, other) !== host,
  );
}
