/**
 * How a primary stores an object on its PG's members: as replicas or as erasure-coded fragments
 * (Ceph's PGBackend). The log, peering, backfill, scrub and splitting are the same for both.
 */

import type { OsdId, PeerName } from "../../../cluster/base/ids.ts";
import type { ObjectVersion } from "../../../cluster/message/object-version.ts";
import type { Failure, ObjectStep, Operate } from "../../../cluster/message/osd-op.ts";
import type { Plan } from "../../op/plan.ts";
import type { ListedObject, OpenObject, ReadMode } from "../../store/object-store.ts";
import type { ObjectRef } from "../../types/log-entry.ts";
import type { ScrubbedObject } from "../message/peer-messages.ts";
import type { MissingObject } from "../state/missing-set.ts";
import type { PgPeer } from "./pg-peer.ts";
import type { PlannedWrite } from "./replication.ts";

export interface ClientRequest {
  readonly client: PeerName;
  readonly operation: Operate;
  /** Hash of the object name. */
  readonly hash: number;
  readonly payload: Uint8Array;
  readonly readMode?: ReadMode;
}

/** `change` and `payload` are what the primary stores, and by default also what its peers store. */
export type BackendPlan = Plan & Pick<PlannedWrite, "changeFor">;

/** "full" means that a member has refused the object for lack of space, and still lacks it. */
export type RecoveryOutcome = "recovered" | "unfound" | "full";

export interface RecoveryOptions {
  /** Skips full OSDs, and objects that are known to stay unfound. */
  readonly isBackground?: boolean;
  /** A retry of the request that wrote the object, which carries its data once more. */
  readonly retry?: ClientRequest | undefined;
}

export interface RestoreOptions extends RecoveryOptions {
  /** The peers to push to. The list grows if a source turns out to be damaged. */
  readonly listTargets: () => readonly PgPeer[];
}

/**
 * The state of an unfound object whose creation was never acknowledged. It is "retained" while an
 * OSD that may have further fragments is down, and then "abandoned" (invariant E4).
 */
export type InterruptedCreate = "retained" | "abandoned";

/** Each member's copy of one object; undefined if the member does not have it. */
export type ObjectCopies = ReadonlyMap<OsdId, ScrubbedObject | undefined>;

export interface PgBackend {
  /** False if an object keeps its first version until it is deleted (invariant E1). */
  readonly allowsOverwrites: boolean;
  /** Returns a failure if the pool does not support the operation. */
  checkSteps(steps: readonly ObjectStep[]): Failure | undefined;
  plan(object: OpenObject, request: ClientRequest): Promise<BackendPlan>;
  /** Whether enough members have the object to serve a read without recovering it first. */
  isReadable(object: string): boolean;
  /** Replaces the stored sizes in a listing with those that clients see. */
  withObjectSizes(listed: readonly ListedObject[]): Promise<readonly ListedObject[]>;

  /**
   * Restores an object whose version has been decided, on the primary and on the targets. An
   * unfound object is in the primary's missing set afterwards. Returns undefined to start over.
   */
  restore(object: ObjectRef, options: RestoreOptions): Promise<RecoveryOutcome | undefined>;
  /** Pushes an object to a backfill target. Returns false if it needs recovery first. */
  backfill(target: PgPeer, object: ObjectRef, version: ObjectVersion): Promise<boolean>;
  /** Puts the newest readable version on the primary. Returns "unfound" if there is none. */
  restoreOlderVersion(missing: MissingObject): Promise<RecoveryOutcome>;
  /** Returns a predicate for the objects that another search would not find at present. */
  createUnfoundFilter?(): (object: string) => boolean;
  /** Returns undefined if the unfound object may have been acknowledged. */
  findInterruptedCreate(object: string): InterruptedCreate | undefined;
  /** The bytes that the PG's counts include for an unfound object, if they are known. */
  findUnfoundBytes(object: string): number | undefined;

  /** Converts a scrub's summaries so that those of correct copies are equal. */
  toComparable(copies: ObjectCopies): ObjectCopies;
}
