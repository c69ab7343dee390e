/** The primary's view of a replica or backfill target during one interval. */
import type { OsdId } from "../../../cluster/base/ids.ts";
import type { Position } from "../../store/object-store.ts";
import { positionOf } from "../../store/position.ts";
import type { ObjectRef } from "../../types/log-entry.ts";
import { MissingSet } from "../state/missing-set.ts";
import { NO_DAMAGE, type PgDamage } from "../state/pg-damage.ts";

export class PgPeer {
  readonly osd: OsdId;
  /** Objects below `lastBackfill` that the peer has yet to recover. */
  readonly missing = new MissingSet();
  /** Backfill progress, or undefined if the peer is complete (invariant O6). */
  lastBackfill: Position | undefined;
  /** The peer's damage record, as far as the primary knows it. */
  damage: PgDamage = NO_DAMAGE;
  /** Whether the peer has refused backfill for lack of space (invariant O16). */
  isTooFull = false;
  /** The sequence number of the last `pushOmap` request. */
  omapPushCount = 0;

  constructor(osd: OsdId, lastBackfill: Position | undefined) {
    this.osd = osd;
    this.lastBackfill = lastBackfill;
  }

  get isComplete(): boolean {
    return this.lastBackfill === undefined;
  }

  /**
   * Whether backfill has passed the object. If not, the peer receives the log entries of writes to
   * the object, but not their data.
   */
  isBackfilled({ object, hash }: ObjectRef): boolean {
    if (this.lastBackfill === undefined) return true;
    return Buffer.compare(positionOf({ hash, name: object }), this.lastBackfill) < 0;
  }
}
