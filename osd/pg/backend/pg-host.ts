/** What the PGs of an OSD have of the process that they are in. */
import type { Clock } from "../../../cluster/base/clock.ts";
import type { Epoch, OsdId } from "../../../cluster/base/ids.ts";
import type { Log } from "../../../cluster/base/log.ts";
import type { OsdMap } from "../../../cluster/map/osd-map.ts";
import type { PgId } from "../../../cluster/map/pg-id.ts";
import type { OsdSettings } from "../../daemon/osd-config.ts";
import type { OsdMessage, OsdMessageOf, Sender } from "../../message/peer-messages.ts";
import type { OperationPlanner } from "../../op/plan.ts";
import type { ObjectStore } from "../../store/object-store.ts";
import type { Interval } from "./interval.ts";

export interface Answer<Type extends OsdMessage["type"]> {
  readonly message: OsdMessageOf<Type>;
  readonly payload: Uint8Array;
}

export type Background = "recovery" | "backfill" | "scrub" | "trim";

export interface PlacesWanted {
  readonly kind: "backfill" | "scrub";
  readonly osds: readonly OsdId[];
  /** Comes before those that can wait. */
  readonly isUrgent?: boolean;
}

export interface PgHost {
  readonly self: OsdId;
  readonly clock: Clock;
  readonly log: Log;
  readonly store: ObjectStore;
  readonly settings: OsdSettings;
  readonly planner: OperationPlanner;
  /** The newest that this process has. */
  readonly map: OsdMap;
  /** This process, as it signs what it says. */
  readonly sender: Sender;

  /** When there is another map, or that time has passed. */
  nextMap(withinMs: number): Promise<void>;
  /**
   * Asks until there is an answer; undefined if the map says meanwhile that the peer is down, or that process is gone. Throws
   * IntervalOver.
   */
  ask<Type extends OsdMessage["type"]>(
    interval: Interval,
    osd: OsdId,
    question: OsdMessage,
    type: Type,
    payload?: Uint8Array,
  ): Promise<Answer<Type> | undefined>;
  /** Best effort. False: there is no room or no way. */
  send(osd: OsdId, message: OsdMessage, payload?: Uint8Array): boolean;

  /** Asks the controller to write down that this OSD was alive in that epoch; the map shows when it is done. */
  askUpThru(since: Epoch): void;
  /** Asks for who is to serve a PG; none: those who should have it. */
  askPgTemp(pg: PgId, osds: readonly OsdId[]): void;
  /** Says that a PG exists now. */
  tellCreated(pg: PgId): void;
  /** How long these members let this OSD read, on its own clock (O2). */
  leaseUntilMs(members: readonly OsdId[], since: Epoch): number;
  /** Until when another may read by what this OSD granted it. */
  grantedUntilMs(osd: OsdId): number;
  /** Asks them for a lease now. */
  renewLeases(members: readonly OsdId[]): void;
  /**
   * Resolves when background work of such a size may go on; rejects with the signal's reason. Never asked while it keeps clients
   * from an object, and by few at a time for one PG.
   */
  admit(kind: Background, bytes: number, signal: AbortSignal): Promise<void>;
  /** Background work of such a size went on without asking, so that nobody waits for it; the next one waits for longer. */
  spent(kind: Background, bytes: number): void;
  /** So many objects, or a piece of one, are where they belong: for people who watch. */
  recovered(objects: number, bytes: number): void;
  /** What a client wrote is on the disk here; background work makes room for clients. */
  committed(bytes: number, latencyMs: number): void;
  /** A place here and on these OSDs among the PGs that do so at once; the returned function gives it back. */
  reserve(interval: Interval, pg: PgId, wanted: PlacesWanted): Promise<() => void>;
  /** The PG is removed from this OSD. */
  forget(pg: PgId): void;
  /** A store that failed: the process ends. */
  fail(error: unknown): void;
}
