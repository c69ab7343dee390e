/**
 * Tracks OSD sessions. An up OSD is absent unless its znode under /kelp/osd has the nonce that the
 * map records.
 *
 * Sessions also expire when the coordinator fails. If many are lost at once (a burst), the
 * controller suspects a coordinator failure. Until the burst is over, a lost session alone does not
 * mark an OSD down (invariant C4).
 */
import type { OsdId } from "../../cluster/base/ids.ts";

/** Minimum number of lost sessions in a burst. */
const MIN_BURST_SIZE = 3;
const BURST_WINDOW_MS = 10_000;
/** A burst must exceed this fraction of the up OSDs. */
const BURST_FRACTION = 1 / 4;

/** A period in which an OSD is up in the map but has no session. */
export interface Absence {
  readonly startedAtMs: number;
  readonly isInBurst: boolean;
}

export interface Sessions {
  /** Whether the registrations have been read since the election. Until then no OSD is absent. */
  isLoaded: boolean;
  /** The nonce in each OSD's registration znode. */
  readonly registered: Map<OsdId, number>;
  /** Contains only OSDs that are up. */
  readonly absences: Map<OsdId, Absence>;
  /** The times of the session losses within the burst window. */
  readonly losses: Map<OsdId, number>;
}

export function createSessions(): Sessions {
  return { isLoaded: false, registered: new Map(), absences: new Map(), losses: new Map() };
}

/** Updates an OSD's absence. `upNonce` is its nonce in the map, or undefined if it is down. */
export function updateAbsence(
  sessions: Sessions,
  osd: OsdId,
  upNonce: number | undefined,
  nowMs: number,
): void {
  const { isLoaded, registered, absences, losses } = sessions;
  if (!isLoaded || upNonce === undefined || registered.get(osd) === upNonce) {
    absences.delete(osd);
  } else if (!absences.has(osd)) {
    absences.set(osd, { startedAtMs: nowMs, isInBurst: false });
    losses.set(osd, nowMs);
  }
}

export interface BurstOptions {
  readonly upCount: number;
  readonly isUp: (osd: OsdId) => boolean;
}

/** Flags the absences that form a burst. The flag stays until the absence ends. */
export function detectBursts(sessions: Sessions, options: BurstOptions, nowMs: number): void {
  const { absences, losses } = sessions;
  let lostAndDown = 0;
  for (const [osd, lostAtMs] of losses) {
    if (nowMs - lostAtMs > BURST_WINDOW_MS) losses.delete(osd);
    else if (!options.isUp(osd)) lostAndDown += 1;
  }
  const wereUp = options.upCount + lostAndDown;
  if (losses.size < MIN_BURST_SIZE || losses.size <= wereUp * BURST_FRACTION) return;
  for (const osd of losses.keys()) {
    const absence = absences.get(osd);
    if (absence !== undefined) absences.set(osd, { ...absence, isInBurst: true });
  }
}

export function countBurstAbsences({ absences }: Sessions): number {
  let count = 0;
  for (const { isInBurst } of absences.values()) if (isInBurst) count += 1;
  return count;
}
