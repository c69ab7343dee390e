/**
 * Submits a PG's transactions to the store in order.
 *
 * A transaction needs its objects open, which may require a disk read. Later transactions queue
 * behind it, so that the store stays consistent with the PG log. Queued transactions are submitted
 * even if the interval ends, because the in-memory log already contains their entries.
 */

import { assert } from "../../../cluster/base/assert.ts";
import { EMPTY_BYTES } from "../../../cluster/base/bytes.ts";
import { isClusterError } from "../../../cluster/base/error.ts";
import type { Write } from "../../../cluster/kv/store.ts";
import { type ObjectVersion, VERSION_ZERO } from "../../../cluster/message/object-version.ts";
import type { ObjectKey, ObjectStore, OpenObject, Transaction } from "../../store/object-store.ts";
import type { ObjectRef } from "../../types/log-entry.ts";
import { EMPTY_CHANGE, type ObjectChange } from "../../types/object-change.ts";
import type { LocalPg } from "../state/local-pg.ts";

type PgTransaction = Omit<Transaction, "sequencer">;

/**
 * Options for overwriting or removing an object, where corruption of the old version is harmless.
 */
export const IGNORE_CORRUPTION: ApplyOptions = { onCorrupt: () => {} };

export interface ApplyOptions {
  /**
   * Called for a corrupt object, which is then opened as nonexistent. If unset, corruption is
   * fatal.
   */
  readonly onCorrupt?: () => void;
  /** The objects are known not to exist, so opening them needs no read. */
  readonly isNew?: boolean;
}

export class PgWriter {
  readonly #store: ObjectStore;
  readonly #local: LocalPg;
  readonly #fail: (error: unknown) => void;
  /** Resolves when all earlier transactions have been submitted to the store. */
  #submitted: Promise<void> = Promise.resolve();
  #lastCommit: Promise<void> = Promise.resolve();
  #waitingCount = 0;

  constructor(store: ObjectStore, local: LocalPg, fail: (error: unknown) => void) {
    this.#store = store;
    this.#local = local;
    this.#fail = fail;
  }

  /** Whether a transaction has yet to reach the store. It may still change the PG's state. */
  get hasQueued(): boolean {
    return this.#waitingCount > 0;
  }

  /** Queues all later transactions until `earlier`, from another sequencer, is durable. */
  orderAfter(earlier: Promise<void>): void {
    this.#waitingCount += 1;
    this.#submitted = Promise.all([this.#submitted, earlier]).then(() => {
      this.#waitingCount -= 1;
    }, this.#fail);
  }

  /**
   * Resolves when the transaction is durable. `build` receives the open objects in the order of
   * `keys`.
   */
  apply(
    keys: readonly ObjectKey[],
    build: (objects: readonly OpenObject[]) => PgTransaction,
    options: ApplyOptions = {},
  ): Promise<void> {
    const objects = this.#waitingCount === 0 ? this.#openNow(keys, options) : undefined;
    return objects === undefined
      ? this.#applyLater(keys, build, options)
      : this.#submit(objects, build);
  }

  /**
   * Updates the PG info on the primary. The info is encoded only when the transaction is submitted.
   * Client writes bypass this queue, so an info encoded earlier could overwrite a newer one and
   * restore a log tail that has since been trimmed.
   */
  updateInfo(changes: Parameters<LocalPg["updateInfo"]>[0]): Promise<void> {
    return this.apply([], () => ({ records: [this.#local.updateInfo(changes)] }));
  }

  /** Writes PG metadata without touching any object. */
  write(records: readonly Write[]): Promise<void> {
    return this.apply([], () => ({ records }));
  }

  /** Removes `objects` and writes the PG metadata in `records`, in one transaction. */
  remove(objects: readonly ObjectRef[], records: readonly Write[]): Promise<void> {
    const { pool } = this.#local.pg;
    const keys = objects.map(({ object, hash }) => ({ pool, hash, name: object }));
    const removal = { change: removalChange(VERSION_ZERO), payload: EMPTY_BYTES };
    return this.apply(
      keys,
      (opened) => ({ changes: opened.map((object) => ({ object, ...removal })), records }),
      IGNORE_CORRUPTION,
    );
  }

  #submit(
    objects: readonly OpenObject[],
    build: (objects: readonly OpenObject[]) => PgTransaction,
  ): Promise<void> {
    const durable = this.#store.commit({ sequencer: this.#local.name, ...build(objects) });
    for (const object of objects) object.close();
    // Report the failure even if the caller's interval has ended.
    durable.catch(this.#fail);
    this.#lastCommit = durable;
    return durable;
  }

  async #applyLater(
    keys: readonly ObjectKey[],
    build: (objects: readonly OpenObject[]) => PgTransaction,
    { onCorrupt }: ApplyOptions,
  ): Promise<void> {
    this.#waitingCount += 1;
    const before = this.#submitted;
    const opened = Promise.all(keys.map((key) => this.#open(key, onCorrupt)));
    // Avoid an unhandled rejection: `opened` is awaited only after the earlier transactions.
    opened.catch(() => {});
    let durable: Promise<void> | undefined;
    const submit = async (): Promise<void> => {
      await before;
      const objects = await opened;
      assert(this.#waitingCount > 0, "a queued transaction must be counted as waiting");
      this.#waitingCount -= 1;
      durable = this.#submit(objects, build);
    };
    const submitted = submit();
    this.#submitted = submitted.catch(this.#fail);
    await submitted;
    await durable;
  }

  /** Opens the objects synchronously. Returns undefined if any of them needs a disk read. */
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

  #open(key: ObjectKey, onCorrupt: (() => void) | undefined): Promise<OpenObject> {
    const opened = this.#store.open(key);
    if (onCorrupt === undefined) return opened;
    return opened.catch((error: unknown) => {
      if (!isClusterError(error, "STORE_CORRUPT")) throw error;
      onCorrupt();
      return this.#store.openForReplace(key);
    });
  }

  /** Waits for the transactions that have reached the store. Unlike `flush`, it writes nothing. */
  untilSubmittedDurable(): Promise<void> {
    return this.#lastCommit;
  }

  /** Resolves when all queued transactions are durable. */
  flush(): Promise<void> {
    return this.write([]);
  }
}

export function removalChange(version: ObjectVersion): ObjectChange {
  return { version, ...EMPTY_CHANGE, exists: false };
}
