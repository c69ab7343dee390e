/**
 * Objects whose stored version does not match the PG log (Ceph's pg_missing_t). If only omap
 * entries and attributes have changed, the keys are tracked so that recovery copies only those
 * (invariant O7).
 */

import { compareBytes } from "../../../cluster/base/bytes.ts";
import { objectVersion } from "../../../cluster/message/object-version.ts";
import { bool, bytes, list, optional, str, type TypeOf, u32 } from "../../../cluster/wire/codec.ts";
import { extendedRecord } from "../../../cluster/wire/versioned.ts";
import { createRangeFilter, type PositionRange } from "../../store/position.ts";
import { type LogEntry, MAX_LOGGED_OMAP_KEYS } from "../../types/log-entry.ts";

export const missingObject = extendedRecord(
  {
    object: str,
    hash: u32,
    /** The version to recover, or VERSION_ZERO until a vote has decided it (version-vote.ts). */
    need: objectVersion,
    /**
     * The locally stored version, which differs from `need` only in attributes and in the omap keys
     * listed in `omapKeys`. Undefined if a full copy is needed.
     * While `need` is undecided, this is the OSD's vote instead.
     */
    have: optional(objectVersion),
    omapKeys: list(bytes, { max: MAX_LOGGED_OMAP_KEYS }),
  },
  {
    /** This OSD missed the object's creation, as opposed to having lost its copy (invariant E4). */
    isUnwritten: optional(bool),
  },
);
export type MissingObject = TypeOf<typeof missingObject>;

export function isUndecided(missing: MissingObject | undefined): boolean {
  return missing?.need.number === 0;
}

export function objectsWithin(
  objects: Iterable<MissingObject>,
  range: PositionRange,
): MissingObject[] {
  const isInRange = createRangeFilter(range);
  return [...objects].filter(({ object, hash }) => isInRange(hash, object));
}

export class MissingSet {
  readonly #objects = new Map<string, MissingObject>();

  get size(): number {
    return this.#objects.size;
  }

  [Symbol.iterator](): IterableIterator<MissingObject> {
    return this.#objects.values();
  }

  get(object: string): MissingObject | undefined {
    return this.#objects.get(object);
  }

  has(object: string): boolean {
    return this.#objects.has(object);
  }

  within(range: PositionRange): MissingObject[] {
    return objectsWithin(this, range);
  }

  set(object: MissingObject): void {
    this.#objects.set(object.object, object);
  }

  delete(object: string): boolean {
    return this.#objects.delete(object);
  }

  /** Records a log entry that was not applied to its object. */
  addEntry({ object, hash, version, prior, omapKeys }: LogEntry): void {
    const known = this.#objects.get(object);
    const have = known === undefined ? prior : known.have;
    const changed = known === undefined ? omapKeys : mergeKeys(known.omapKeys, omapKeys);
    const isPartial =
      have !== undefined && have.number > 0 && changed !== undefined && !isUndecided(known);
    this.#objects.set(object, {
      object,
      hash,
      need: version,
      have: isPartial ? have : undefined,
      omapKeys: isPartial ? changed : [],
      ...(prior.number === 0 && { isUnwritten: true }),
    });
  }
}

/** Returns the union of two key lists, or undefined if one is unknown or the union is too large. */
function mergeKeys(
  left: readonly Uint8Array[],
  right: readonly Uint8Array[] | undefined,
): readonly Uint8Array[] | undefined {
  if (right === undefined) return undefined;
  const all = [...left, ...right].sort(compareBytes);
  const unique = all.filter((key, index) => {
    const before = all[index - 1];
    return before === undefined || compareBytes(before, key) !== 0;
  });
  return unique.length <= MAX_LOGGED_OMAP_KEYS ? unique : undefined;
}
