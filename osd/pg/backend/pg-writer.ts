/**
 * Transactions on a copy of a PG, in the order in which they were decided. A change needs its object open, which may take a
 * read; those behind it wait, so that store and log stay in step. What was decided is carried out, also when the interval has
 * ended since: the log in memory has it already.
 */

import { EMPTY_BYTES } from "../../../cluster/base/bytes.ts";
import { isClusterError } from "../../../cluster/base/error.ts";
import type { Write } from "../../../cluster/kv/store.ts";
import type { ObjectVersion } from "../../../cluster/message/object-version.ts";
import { VERSION_ZERO } from "../../../cluster/message/object-version.ts";
import type { ObjectChange } from "../../message/object-change.ts";
import type { ObjectKey, ObjectStore, OpenObject, Transaction } from "../../store/object-store.ts";
import type { NamedObject } from "../peering/merge-log.ts";
import type { PgCopy } from "../state/local-pg.ts";

type Decided = Omit<Transaction, "lane">;

/** For objects that are replaced as a whole, whatever is there. */
export const REPLACED: ApplyOptions = { ifDamaged: () => {} };

export interface ApplyOptions {
  /** Called if an object is damaged, which is then given as if it were not there. Without it, damage ends the process. */
  readonly ifDamaged?: () => void;
  /** There are no such objects yet. */
  readonly isNew?: boolean;
}

export class CopyWriter {
  readonly #store: ObjectStore;
  readonly #copy: PgCopy;
  readonly #fail: (error: unknown) => void;
  /** Resolves when everything so far was handed over. */
  #handedOver: Promise<void> = Promise.resolve();
  #waitingCount = 0;

  constructor(store: ObjectStore, copy: PgCopy, fail: (error: unknown) => void) {
    this.#store = store;
    this.#copy = copy;
    this.#fail = fail;
  }

  /** Resolves when it is durable. `decide` gets the objects in the order of their keys. */
  apply(
    keys: readonly ObjectKey[],
    decide: (objects: readonly OpenObject[]) => Decided,
    options: ApplyOptions = {},
  ): Promise<void> {
    const objects = this.#waitingCount === 0 ? this.#openNow(keys, options) : undefined;
    return objects === undefined
      ? this.#applyLater(keys, decide, options)
      : this.#handOver(objects, decide);
  }

  /**
   * What a primary's copy says of itself besides its log. It is written down as it is when its turn comes: clients' writes do not
   * wait here, and an older row behind theirs would speak of a log that is not there any more.
   */
  set(changes: Parameters<PgCopy["set"]>[0]): Promise<void> {
    return this.apply([], () => ({ rows: [this.#copy.set(changes)] }));
  }

  /** Rows alone. */
  write(rows: readonly Write[]): Promise<void> {
    return this.apply([], () => ({ rows }));
  }

  /** Removes objects together with those rows. */
  remove(objects: readonly NamedObject[], rows: readonly Write[]): Promise<void> {
    const { pool } = this.#copy.pg;
    const keys = objects.map(({ object, hash }) => ({ pool, hash, name: object }));
    return this.apply(
      keys,
      (opened) => ({
        changes: opened.map((object) => ({
          object,
          change: removalAt(VERSION_ZERO),
          payload: EMPTY_BYTES,
        })),
        rows,
      }),
      REPLACED,
    );
  }

  #handOver(
    objects: readonly OpenObject[],
    decide: (objects: readonly OpenObject[]) => Decided,
  ): Promise<void> {
    const durable = this.#store.commit({ lane: this.#copy.name, ...decide(objects) });
    for (const object of objects) object.close();
    // The host is told of a failure, also when the interval of who waits is over.
    durable.catch(this.#fail);
    return durable;
  }

  async #applyLater(
    keys: readonly ObjectKey[],
    decide: (objects: readonly OpenObject[]) => Decided,
    { ifDamaged }: ApplyOptions,
  ): Promise<void> {
    this.#waitingCount += 1;
    const before = this.#handedOver;
    const opened = Promise.all(keys.map((key) => this.#open(key, ifDamaged)));
    // Whoever waits for them may come to it late, and hears of a failure then.
    opened.catch(() => {});
    let durable: Promise<void> | undefined;
    const handOver = async (): Promise<void> => {
      await before;
      const objects = await opened;
      this.#waitingCount -= 1;
      durable = this.#handOver(objects, decide);
    };
    const handedOver = handOver();
    this.#handedOver = handedOver.catch(this.#fail);
    await handedOver;
    await durable;
  }

  /** Undefined if one of them has to be waited for. */
  #openNow(keys: readonly ObjectKey[], { isNew }: ApplyOptions): OpenObject[] | undefined {
    const objects: OpenObject[] = [];
    for (const key of keys) {
      const object = this.#store.openNow(key, isNew);
      if (object === undefined) {
        for (const open of objects) open.close();
        return undefined;
      }
      objects.push(object);
    }
    return objects;
  }

  #open(key: ObjectKey, ifDamaged: (() => void) | undefined): Promise<OpenObject> {
    const opened = this.#store.open(key);
    if (ifDamaged === undefined) return opened;
    return opened.catch((error: unknown) => {
      if (!isClusterError(error, "STORE_CORRUPT")) throw error;
      ifDamaged();
      return this.#store.openAnew(key);
    });
  }

  /** Resolves when everything that was decided is durable. */
  settled(): Promise<void> {
    return this.write([]);
  }
}

export function removalAt(version: ObjectVersion): ObjectChange {
  return {
    version,
    exists: false,
    isFresh: false,
    keeps: 0,
    size: 0,
    writes: [],
    attributes: [],
    removedRanges: [],
    rows: [],
  };
}
