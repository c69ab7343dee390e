/**
 * Object versions (Ceph's eversion_t), which order the PG log.
 *
 * A version is the epoch in which the primary accepted a write, plus a per-PG counter. If two
 * versions have the same counter, the one with the earlier epoch is divergent.
 */
import { epoch } from "../base/ids.ts";
import { epochCodec } from "../map/osd-info.ts";
import { record, type TypeOf, u53 } from "../wire/codec.ts";

export const objectVersion = record({ epoch: epochCodec, number: u53 });
export type ObjectVersion = TypeOf<typeof objectVersion>;

/** Precedes every write. */
export const VERSION_ZERO: ObjectVersion = { epoch: epoch(0), number: 0 };

export function compareVersions(left: ObjectVersion, right: ObjectVersion): number {
  return left.epoch - right.epoch || left.number - right.number;
}

export function isSameVersion(left: ObjectVersion, right: ObjectVersion): boolean {
  return left.epoch === right.epoch && left.number === right.number;
}

/** Formats a version as Ceph does: 12'345. */
export function formatVersion({ epoch: versionEpoch, number }: ObjectVersion): string {
  return `${versionEpoch}'${number}`;
}
