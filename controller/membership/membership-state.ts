/**
 * The controller's in-memory state about OSD liveness. It starts empty after every election. An
 * incarnation is one period in which an OSD is up, identified by its up_from epoch. Each operation
 * first calls `observeMap` with the newest map, which drops the state of ended incarnations.
 *
 * All times (`stallAdjustedMs`) are on a clock that stops while the controller itself is stalled,
 * so a stall postpones every deadline (invariant R6).
 */
import type { Epoch, OsdId } from "../../cluster/base/ids.ts";
import type { RegisteredDaemon } from "../../cluster/coordination/registration.ts";
import type { OsdInfo } from "../../cluster/map/osd-info.ts";
import type { OsdMap } from "../../cluster/map/osd-map.ts";
import { dropReportsOf, type FailureReports } from "./failure-reports.ts";
import { type Flaps, recordDown } from "./flapping.ts";
import type { Graces } from "./grace.ts";
import type { MembershipOptions } from "./membership-options.ts";
import type { Probes } from "./probes.ts";
import { createSessions, detectBursts, type Sessions, updateAbsence } from "./sessions.ts";

/**
 * For this long after a message from any OSD, the controller assumes that it is not partitioned.
 */
const CONTACT_TIMEOUT_MS = 10_000;
/**
 * An OSD counts as responsive for this long after sending statistics, which it does every second.
 */
const RESPONSIVE_MS = 3_000;
/**
 * An unreachable OSD that sends no boot request for this long is treated as an ordinary down OSD.
 */
const UNREACHABLE_EXPIRY_MS = 30_000;

/** A running OSD that is kept down because of broken links. */
interface UnreachableOsd {
  readonly reason: string;
  /** The peers with which its connectivity check fails. Empty during the readmission backoff. */
  readonly peers: readonly OsdId[];
  /** When the first and the latest boot request were rejected because of these peers. */
  readonly firstRejectedAtMs: number;
  readonly lastRejectedAtMs: number;
  /** Whether the failure has lasted long enough to raise a health check. */
  readonly isConfirmed: boolean;
}

interface ReadmissionBackoff {
  /** Identifies the incarnation that was marked down. */
  readonly upFrom: Epoch;
  readonly delayMs: number;
  readonly untilMs: number;
}

/** An OSD's state in the last observed map, and when that state was first observed. */
interface Incarnation {
  readonly isUp: boolean;
  readonly upFrom: Epoch;
  readonly observedAtMs: number;
}

export interface Membership {
  /** The current settings, replaced when the configuration changes. */
  options: MembershipOptions;
  /** The total time that the controller has been stalled. */
  stallTotalMs: number;
  /** The OSD table of the last observed map. */
  observedOsds: OsdMap["osds"] | undefined;
  upCount: number;
  readonly incarnations: Map<OsdId, Incarnation>;
  /** The subset of `incarnations` that is down, so that a tick need not scan all OSDs. */
  readonly downIncarnations: Map<OsdId, Incarnation>;
  readonly sessions: Sessions;
  /** OSDs whose session state must be reevaluated. */
  readonly dirty: Set<OsdId>;
  readonly reports: FailureReports;
  readonly probes: Probes;
  readonly graces: Graces;
  readonly flaps: Flaps;
  /** The up_from of incarnations that shut down cleanly. They do not count as flapping. */
  readonly stoppedIncarnations: Map<OsdId, Epoch>;
  /** The up_from of incarnations that were marked down as failed, perhaps wrongly. */
  readonly failedIncarnations: Map<OsdId, Epoch>;
  /** When the subtree limit or host maintenance last blocked each OSD's mark-out. */
  readonly markOutBlockedAtMs: Map<OsdId, number>;
  /** When each OSD last sent statistics. */
  readonly lastStatsAtMs: Map<OsdId, number>;
  /** When each OSD last appeared to be stalled. */
  readonly lastStalledAtMs: Map<OsdId, number>;
  readonly unreachable: Map<OsdId, UnreachableOsd>;
  readonly backoffs: Map<OsdId, ReadmissionBackoff>;
  /** The registered gateways, block servers and active NFS servers. */
  servers: readonly Pick<RegisteredDaemon, "host" | "address" | "group">[];
  /** When the controller last received a message from any OSD. */
  lastContactAtMs: number | undefined;
}

export function createMembership(options: MembershipOptions): Membership {
  return {
    options,
    stallTotalMs: 0,
    observedOsds: undefined,
    upCount: 0,
    incarnations: new Map(),
    downIncarnations: new Map(),
    sessions: createSessions(),
    dirty: new Set(),
    reports: new Map(),
    probes: new Map(),
    graces: new Map(),
    flaps: new Map(),
    stoppedIncarnations: new Map(),
    failedIncarnations: new Map(),
    markOutBlockedAtMs: new Map(),
    lastStatsAtMs: new Map(),
    lastStalledAtMs: new Map(),
    unreachable: new Map(),
    backoffs: new Map(),
    servers: [],
    lastContactAtMs: undefined,
  };
}

/** The monotonic time, minus the time that the controller has been stalled. */
export function stallAdjustedTime({ stallTotalMs }: Membership, nowMs: number): number {
  return nowMs - stallTotalMs;
}

/** Synchronizes the state with `map`, which must be the newest published or in-flight map. */
export function observeMap(state: Membership, map: OsdMap, stallAdjustedMs: number): void {
  for (const [osd, { lastRejectedAtMs }] of state.unreachable) {
    if (stallAdjustedMs - lastRejectedAtMs > UNREACHABLE_EXPIRY_MS) state.unreachable.delete(osd);
  }
  if (state.observedOsds !== map.osds) {
    state.observedOsds = map.osds;
    state.upCount = 0;
    for (const [osd, info] of map.osds) {
      if (info.up) state.upCount += 1;
      observeOsd(state, osd, info, stallAdjustedMs);
    }
    if (state.incarnations.size > map.osds.size) dropPurged(state, map);
  }
  if (!state.sessions.isLoaded || state.dirty.size === 0) return;
  const upNonce = (osd: OsdId): number | undefined => {
    const info = map.osds.get(osd);
    return info?.up === true ? info.nonce : undefined;
  };
  for (const osd of state.dirty) updateAbsence(state.sessions, osd, upNonce(osd), stallAdjustedMs);
  state.dirty.clear();
  const isUp = (osd: OsdId): boolean => upNonce(osd) !== undefined;
  detectBursts(state.sessions, { upCount: state.upCount, isUp }, stallAdjustedMs);
}

export function recordContact(state: Membership, stallAdjustedMs: number): void {
  state.lastContactAtMs = stallAdjustedMs;
}

export function hasOsdContact({ lastContactAtMs }: Membership, stallAdjustedMs: number): boolean {
  return lastContactAtMs !== undefined && stallAdjustedMs - lastContactAtMs <= CONTACT_TIMEOUT_MS;
}

/** Whether the OSD is known to be running, whatever its peers report. */
export function isResponsive(
  { lastStatsAtMs, options }: Membership,
  osd: OsdId,
  stallAdjustedMs: number,
): boolean {
  const silentMs = stallAdjustedMs - (lastStatsAtMs.get(osd) ?? Number.NEGATIVE_INFINITY);
  return silentMs < Math.min(RESPONSIVE_MS, options.heartbeatGrace);
}

function observeOsd(state: Membership, osd: OsdId, info: OsdInfo, stallAdjustedMs: number): void {
  const previous = state.incarnations.get(osd);
  const { up: isUp, upFrom } = info;
  if (previous?.isUp === isUp && previous.upFrom === upFrom) return;
  if (previous?.isUp === true && state.stoppedIncarnations.get(osd) !== previous.upFrom) {
    recordDown(
      state.flaps,
      osd,
      stallAdjustedMs - previous.observedAtMs,
      state.options,
      stallAdjustedMs,
    );
  }
  if (previous !== undefined) dropIncarnation(state, osd);
  if (isUp) state.unreachable.delete(osd);
  const incarnation = { isUp, upFrom, observedAtMs: stallAdjustedMs };
  state.incarnations.set(osd, incarnation);
  if (!isUp) state.downIncarnations.set(osd, incarnation);
  state.dirty.add(osd);
}

/** Drops the state of an incarnation that has ended. */
function dropIncarnation(state: Membership, osd: OsdId): void {
  state.downIncarnations.delete(osd);
  dropReportsOf(state.reports, osd);
  state.probes.delete(osd);
  // The next incarnation gets its own session timer.
  state.sessions.absences.delete(osd);
  state.markOutBlockedAtMs.delete(osd);
  state.lastStatsAtMs.delete(osd);
  state.lastStalledAtMs.delete(osd);
}

function dropPurged(state: Membership, { osds }: OsdMap): void {
  for (const osd of [...state.incarnations.keys()]) {
    if (osds.has(osd)) continue;
    dropIncarnation(state, osd);
    for (const table of [state.incarnations, state.graces, state.flaps]) table.delete(osd);
    for (const table of [
      state.stoppedIncarnations,
      state.failedIncarnations,
      state.markOutBlockedAtMs,
    ])
      table.delete(osd);
    for (const table of [state.unreachable, state.backoffs]) table.delete(osd);
  }
}
