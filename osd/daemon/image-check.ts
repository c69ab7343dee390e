/**
 * Detection of a store that was restored from an older disk image (invariant O15).
 *
 * An OSD requests up_thru only for an epoch that it has stored. If it boots with an up_thru above
 * the epoch that it started from, its store has lost everything after that epoch.
 */
import { utf8 } from "../../cluster/base/bytes.ts";
import { type Epoch, epoch } from "../../cluster/base/ids.ts";
import { RECOVERY_AUTHOR } from "../../cluster/coordination/recoveries.ts";
import type { Write } from "../../cluster/kv/store.ts";
import type { EpochRecord } from "../../cluster/map/epoch-record.ts";
import { epochCodec, NEW_OSD } from "../../cluster/map/osd-info.ts";
import type { OsdMap } from "../../cluster/map/osd-map.ts";
import { formatPgId, type PgId } from "../../cluster/map/pg-id.ts";
import { decode, encode, optional, record } from "../../cluster/wire/codec.ts";
import { versioned } from "../../cluster/wire/versioned.ts";
import type { PgHost } from "../pg/backend/pg-host.ts";
import type { LocalPg } from "../pg/state/local-pg.ts";
import type { LostLog } from "../pg/state/pg-damage.ts";
import type { ObjectStore } from "../store/object-store.ts";

const KEY = utf8("image");
const checkCodec = versioned(
  1,
  record({ mapEpoch: epochCodec, startEpoch: optional(epochCodec), lostThru: epochCodec }),
);

interface MapChange {
  readonly before: OsdMap;
  readonly map: OsdMap;
  readonly record: EpochRecord | undefined;
  readonly isUp: boolean;
}

export class ImageCheck {
  /** The stored epoch before the OSD began to catch up with the map. Undefined once it has booted. */
  #startEpoch: Epoch | undefined;
  /** The store may lack writes of the intervals that had begun by this epoch. 0 if it lacks none. */
  #lostThru = epoch(0);
  /** The PGs without a local copy whose loss an operator has accepted. */
  readonly #accepted = new Set<string>();

  static async load(store: ObjectStore, mapEpoch: Epoch): Promise<ImageCheck> {
    const check = new ImageCheck();
    check.#startEpoch = mapEpoch;
    for await (const [, value] of store.scanRecords({ gte: KEY, lte: KEY })) {
      const stored = value && decode(checkCodec, value);
      check.#lostThru = stored?.lostThru ?? epoch(0);
      // A corrupt record may have held evidence. One from another epoch predates a downgrade.
      if (stored === undefined) check.#startEpoch = epoch(0);
      else if (stored.mapEpoch === mapEpoch) check.#startEpoch = stored.startEpoch ?? mapEpoch;
    }
    return check;
  }

  /** Returns the writes to commit with `map`, so that a crash while catching up loses no evidence. */
  advanceMap({ self, log }: PgHost, { before, map, record, isUp }: MapChange): Write[] {
    const start = this.#startEpoch;
    if (start === undefined) return [];
    const { upThru, born } = map.osds.get(self) ?? NEW_OSD;
    // A recovery raises up_thru without a request (invariant L10).
    if (record?.controller === RECOVERY_AUTHOR && (before.osds.get(self)?.upThru ?? 0) <= start)
      this.#startEpoch = epoch(Math.max(start, upThru));
    if (isUp) this.#startEpoch = undefined;
    if (isUp && upThru > Math.max(start, born)) {
      this.#lostThru = epoch(map.epoch - 1);
      log.warn(
        `the store is an older image: it ends at epoch ${start}, but osd.${self} was active in epoch ${upThru}; resynchronizing its PGs from their other OSDs`,
      );
    }
    if (isUp && this.#lostThru === 0) return [{ type: "delete", key: KEY }];
    const stored = { mapEpoch: map.epoch, startEpoch: this.#startEpoch, lostThru: this.#lostThru };
    return [{ type: "put", key: KEY, value: encode(checkCodec, stored) }];
  }

  /** Describes the loss for any PG, including one that reached this OSD after the image was taken. */
  lostLogOf(pg: PgId): LostLog | undefined {
    if (this.#lostThru === 0) return undefined;
    return { epoch: this.#lostThru, isAccepted: this.#accepted.has(formatPgId(pg)) };
  }

  acceptLostLog(pg: PgId): void {
    if (this.#lostThru > 0) this.#accepted.add(formatPgId(pg));
  }

  /** Records the loss in a PG that has not been clean since. Its log remains usable for recovery. */
  markPg(local: LocalPg): Write[] {
    const isMarked = (local.damage.lostLog?.epoch ?? 0) >= this.#lostThru;
    if (isMarked || local.info.history.lastIntervalClean > this.#lostThru) return [];
    return [local.updateDamage({ lostLog: this.lostLogOf(local.pg) })];
  }
}
