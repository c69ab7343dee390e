/**
 * Heartbeat grace periods for laggy OSDs.
 *
 * Each time an OSD is wrongly marked down, its grace period doubles, up to a limit. The extra time
 * decays linearly. This is a simpler form of Ceph's laggy_probability and laggy_interval.
 */
import type { OsdId } from "../../cluster/base/ids.ts";
import type { MembershipOptions } from "./membership-options.ts";

/** The extra time decays at a rate of one base grace period per DECAY_MS. */
const DECAY_MS = 3_600_000;

/** The time added to the base grace period, as of `atMs`. */
interface ExtraGrace {
  readonly extraMs: number;
  readonly atMs: number;
}

export type Graces = Map<OsdId, ExtraGrace>;

type GraceOptions = Pick<MembershipOptions, "heartbeatGrace" | "heartbeatGraceMax">;

export function graceOf(graces: Graces, osd: OsdId, options: GraceOptions, nowMs: number): number {
  const { heartbeatGrace, heartbeatGraceMax } = options;
  const { extraMs, atMs } = graces.get(osd) ?? { extraMs: 0, atMs: nowMs };
  const decayedMs = ((nowMs - atMs) / DECAY_MS) * heartbeatGrace;
  // The settings may have changed since the extra time was added.
  const longer = heartbeatGrace + Math.max(0, extraMs - decayedMs);
  return Math.max(heartbeatGrace, Math.min(longer, heartbeatGraceMax));
}

export function lengthenGrace(
  graces: Graces,
  osd: OsdId,
  options: GraceOptions,
  nowMs: number,
): void {
  const { heartbeatGrace, heartbeatGraceMax } = options;
  const longer = Math.min(2 * graceOf(graces, osd, options, nowMs), heartbeatGraceMax);
  graces.set(osd, { extraMs: Math.max(0, longer - heartbeatGrace), atMs: nowMs });
}
