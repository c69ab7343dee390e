/** The services that an OSD provides to its PGs (Ceph's OSDService). */
import type { Clock } from "../../../cluster/base/clock.ts";
import type { Epoch, OsdId } from "../../../cluster/base/ids.ts";
import type { Log } from "../../../cluster/base/log.ts";
import type { OsdMap } from "../../../cluster/map/osd-map.ts";
import type { PgId } from "../../../cluster/map/pg-id.ts";
import type { PgMapping } from "../../../cluster/map/pg-interval.ts";
import { MAX_POOL_SIZE } from "../../../cluster/map/validate.ts";
import type { OsdSettings } from "../../config/osd-config.ts";
import type { OperationPlanner } from "../../op/plan.ts";
import type { BackgroundKind, Turn } from "../../scheduler/scheduler.ts";
import type { ObjectStore } from "../../store/object-store.ts";
import type { OsdMessage, OsdMessageOf, Sender } from "../message/peer-messages.ts";
import type { Interval } from "./interval.ts";

export interface PeerResponse<Type extends OsdMessage["type"]> {
  readonly message: OsdMessageOf<Type>;
  readonly payload: Uint8Array;
}

export interface ReservationRequest {
  readonly kind: "backfill" | "scrub";
  readonly osds: readonly OsdId[];
  /** From 0 to 255; the highest is granted first. It can change while the request waits. */
  readonly priority: () => number;
  /** Called after each denial by one of `osds`. */
  readonly shouldRetry?: () => Promise<boolean>;
}

/**
 * A PG that is only misplaced has priority 0. A degraded one ranks higher the fewer failures it can
 * still survive. `completeCount` counts its complete replicas, or distinct fragment positions.
 */
export function backfillPriority(
  { size, erasure }: Pick<PgMapping, "size" | "erasure">,
  completeCount: number,
): number {
  const spareCount = completeCount - (erasure?.k ?? 1);
  return completeCount >= size ? 0 : MAX_POOL_SIZE - Math.max(0, spareCount);
}

/** The scheduler's class for copying the data of a PG with this `backfillPriority`. */
export function kindOfPriority(priority: number): BackgroundKind {
  if (priority === 0) return "backfill";
  return priority === MAX_POOL_SIZE ? "critical" : "recovery";
}

export interface PgHost {
  readonly self: OsdId;
  readonly clock: Clock;
  readonly log: Log;
  readonly store: ObjectStore;
  readonly settings: OsdSettings;
  readonly planner: OperationPlanner;
  /** The newest map that this OSD has. */
  readonly map: OsdMap;
  /** The last epoch since this OSD started that may have removed an entry from the blocklist. */
  readonly unblockedEpoch: Epoch;
  /** Identifies this incarnation and its map epoch in outgoing messages. */
  readonly sender: Sender;

  /** Resolves on the next map or after `withinMs`, whichever comes first. */
  waitForMap(withinMs: number): Promise<void>;
  /**
   * Sends a request and retries until a response of `type` arrives. Returns undefined if the map
   * shows that the peer is down or has restarted. Throws IntervalEnded.
   */
  call<Type extends OsdMessage["type"]>(
    interval: Interval,
    osd: OsdId,
    request: OsdMessage,
    type: Type,
    payload?: readonly Uint8Array[],
  ): Promise<PeerResponse<Type> | undefined>;
  /** Sends a one-way message, best effort. Returns false if the transport cannot accept it. */
  send(osd: OsdId, message: OsdMessage, payload?: Uint8Array): boolean;

  /** Asks the controller to raise this OSD's up_thru to `since`. The result appears in the map. */
  requestUpThru(since: Epoch): void;
  /** Asks the controller for a temporary acting set. An empty list clears pg_temp. */
  requestPgTemp(pg: PgId, osds: readonly OsdId[]): void;
  /** Tells the controller that a PG has been created. */
  reportCreated(pg: PgId): void;
  reportClean(): void;
  /** Local time until which all of `members` have granted this OSD a read lease (invariant O2). */
  leaseUntilMs(members: readonly OsdId[], since: Epoch): number;
  /** Local time until which this OSD has granted `osd` a read lease. */
  grantedUntilMs(osd: OsdId): number;
  /** Resolves when every member has responded or timed out. Never rejects. */
  renewLeases(members: readonly OsdId[]): Promise<void>;
  /** Waits for a turn of background work, or rejects with the signal's reason. See `runInTurn`. */
  admit(kind: BackgroundKind, signal?: AbortSignal): Promise<Turn>;
  /** Counts bytes against `scrub-bandwidth-max`. */
  recordScrub(bytes: number): void;
  /** Disk verification has covered the extents below this number, and ended within `maxAgeMs`. */
  findVerifiedEnd(maxAgeMs: number): number;
  /** Returns the progress in percent of the disk verification that a scrub must wait for, if any. */
  requestVerification(maxAgeMs: number): Promise<number | undefined>;
  /** Whether this OSD or a peer is at its own full limit, whatever the map says (invariant D10). */
  isFailsafeFull(osd: OsdId): boolean;
  /** Runs `store` for a recovery chunk, or returns undefined if this OSD has no room (invariant D10). */
  admitRecovery<T>(bytes: number, store: () => Promise<T>): Promise<T | undefined>;
  /** Whether the logs of this OSD's PGs have yet to use up `pg-log-extra-entries`. */
  canExtendLogs(): boolean;
  /** Updates the recovery statistics. */
  recordRecovery(objects: number, bytes: number): void;
  /** Counts a damaged object on this OSD towards the OSD_TOO_MANY_REPAIRS health check. */
  recordRepair(): void;
  /**
   * Records that a client write is durable on this OSD. The scheduler derives client load from it.
   */
  recordCommit(bytes: number, latencyMs: number): void;
  /** Acquires a local reservation and one on each listed OSD. See `acquireReservations`. */
  reserve(
    interval: Interval,
    pg: PgId,
    request: ReservationRequest,
  ): Promise<(() => void) | undefined>;
  /** Unregisters a PG whose data has been removed. */
  unregisterPg(pg: PgId): void;
  /** Reports a fatal error, such as a store failure, and terminates the OSD. */
  fail(error: unknown): void;
}
