/**
 * Objects of which a copy of a PG has not what its log says. Where only rows and attributes changed since the version that it
 * has, it knows which, and gets no more than those (O7).
 */
import { compareBytes } from "../../../cluster/base/bytes.ts";
import { objectVersion } from "../../../cluster/message/object-version.ts";
import {
  bytes,
  list,
  optional,
  record,
  str,
  type TypeOf,
  u32,
} from "../../../cluster/wire/codec.ts";
import { isWithin, type PositionRange, positionOf } from "../../store/position.ts";
import { type LogEntry, NAMED_ROWS_MAX } from "./log-entry.ts";

export const missingObject = record({
  object: str,
  hash: u32,
  /** The version that it must get. */
  need: objectVersion,
  /** The version that it has, and the rows that differ from it; undefined: whatever it has, it gets the whole object. */
  have: optional(objectVersion),
  rows: list(bytes, { max: NAMED_ROWS_MAX }),
});
export type MissingObject = TypeOf<typeof missingObject>;

export class MissingSet {
  readonly #objects = new Map<string, MissingObject>();

  constructor(objects: Iterable<MissingObject> = []) {
    for (const object of objects) this.#objects.set(object.object, object);
  }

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
    return [...this].filter(({ object: name, hash }) =>
      isWithin(positionOf({ hash, name }), range),
    );
  }

  set(object: MissingObject): void {
    this.#objects.set(object.object, object);
  }

  delete(object: string): boolean {
    return this.#objects.delete(object);
  }

  /** The log has an entry that was not carried out here. */
  missed({ object, hash, version, prior, rows }: LogEntry): void {
    const known = this.#objects.get(object);
    const have = known === undefined ? prior : known.have;
    const changed = known === undefined ? rows : together(known.rows, rows);
    const isPartial = have !== undefined && have.number > 0 && changed !== undefined;
    this.#objects.set(object, {
      object,
      hash,
      need: version,
      have: isPartial ? have : undefined,
      rows: isPartial ? changed : [],
    });
  }
}

/** Undefined if they are not known, or too many. */
function together(
  left: readonly Uint8Array[],
  right: readonly Uint8Array[] | undefined,
): readonly Uint8Array[] | undefined {
  if (right === undefined) return undefined;
  const all = [...left, ...right].sort(compareBytes);
  const once = all.filter((key, index) => {
    const before = all[index - 1];
    return before === undefined || compareBytes(before, key) !== 0;
  });
  return once.length <= NAMED_ROWS_MAX ? once : undefined;
}
