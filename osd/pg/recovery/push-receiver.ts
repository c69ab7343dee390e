/**
 * Objects that come from other OSDs in pieces. One that fits into a piece takes the place of what was there at once; a larger
 * one gathers in a temporary object, which takes that place when it is whole. So no reader and no crash finds half of one.
 */

import type { Write } from "../../../cluster/kv/store.ts";
import type { ObjectVersion } from "../../../cluster/message/object-version.ts";
import { isSameVersion } from "../../../cluster/message/object-version.ts";
import type { ObjectKey, ObjectStore, OpenObject } from "../../store/object-store.ts";
import { type CopyWriter, REPLACED } from "../backend/pg-writer.ts";
import type { PgCopy } from "../state/local-pg.ts";
import { type SnapshotPiece, withoutOldAttributes } from "./push-builder.ts";

/** A piece that does not continue what came before: its sender begins again. */
export type Arrival = "arrived" | "more" | "unexpected";

interface Gathering {
  readonly temporary: OpenObject;
  readonly version: ObjectVersion;
}

export class Arrivals {
  readonly #store: ObjectStore;
  readonly #copy: PgCopy;
  readonly #writer: CopyWriter;
  readonly #gathering = new Map<string, Gathering>();

  constructor(store: ObjectStore, copy: PgCopy, writer: CopyWriter) {
    this.#store = store;
    this.#copy = copy;
    this.#writer = writer;
  }

  /**
   * Durable when it resolves. When it has arrived in the version that the log speaks of, the copy does not miss it any more.
   * Another version has to be asked for: nobody would take it back with the log.
   */
  async take(
    { piece, payload }: SnapshotPiece,
    need = this.#copy.missing.get(piece.object)?.need,
  ): Promise<Arrival> {
    const { object: name, hash, change, next, isPartial } = piece;
    const key: ObjectKey = { pool: this.#copy.pg.pool, hash, name };
    if (need !== undefined && !isSameVersion(need, change.version)) return "unexpected";
    const known = this.#gathering.get(name);
    if (known === undefined || change.isFresh || isPartial) {
      this.#drop(name);
      if (next === undefined) return this.#takeWhole(key, piece, payload);
      if (!change.isFresh) return "unexpected";
      const temporary = this.#store.openTemporary(key);
      this.#gathering.set(name, { temporary, version: change.version });
      await this.#commit({ object: temporary, change, payload });
      return "more";
    }
    if (!isSameVersion(known.version, change.version)) return "unexpected";
    // It came before, and would cut off what has come since.
    if (change.size < (known.temporary.head?.size ?? 0)) return "more";
    await this.#commit({ object: known.temporary, change, payload });
    // Meanwhile the interval may have ended, or the sender begun again: this is not what the log speaks of any more.
    if (this.#gathering.get(name) !== known) return "unexpected";
    if (next !== undefined) return "more";
    this.#gathering.delete(name);
    await this.#writer.apply(
      [key],
      ([to]) => ({
        moves: [{ from: known.temporary, to: to as OpenObject }],
        rows: this.#found(name, change.version),
      }),
      REPLACED,
    );
    known.temporary.close();
    return "arrived";
  }

  /** Nobody goes on with what is not whole. */
  clear(): void {
    for (const name of [...this.#gathering.keys()]) this.#drop(name);
  }

  async #takeWhole(
    key: ObjectKey,
    { change, isPartial }: SnapshotPiece["piece"],
    payload: Uint8Array,
  ): Promise<Arrival> {
    // Only rows, for the version that the log says this copy has; it may have turned out to be damaged since.
    const fits = isPartial ? this.#copy.missing.get(key.name)?.have !== undefined : change.isFresh;
    if (!fits) return "unexpected";
    let isDamaged = false;
    await this.#writer.apply(
      [key],
      ([object]) => {
        if (isDamaged) return {};
        const { head } = object as OpenObject;
        const whole = isPartial ? withoutOldAttributes(change, head) : change;
        return {
          changes: [{ object: object as OpenObject, change: whole, payload }],
          rows: this.#found(key.name, change.version),
        };
      },
      {
        ifDamaged: () => {
          isDamaged = isPartial;
        },
      },
    );
    return isDamaged ? "unexpected" : "arrived";
  }

  #found(name: string, version: ObjectVersion): Write[] {
    const missing = this.#copy.missing.get(name);
    return missing && isSameVersion(missing.need, version) ? this.#copy.found(name) : [];
  }

  #commit(change: {
    object: OpenObject;
    change: SnapshotPiece["piece"]["change"];
    payload: Uint8Array;
  }) {
    return this.#store.commit({ lane: `${this.#copy.name} arrivals`, changes: [change] });
  }

  #drop(name: string): void {
    this.#gathering.get(name)?.temporary.close();
    this.#gathering.delete(name);
  }
}
