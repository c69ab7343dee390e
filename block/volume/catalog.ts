/**
 * The catalog is one object with an omap entry per volume. Changes are compare-and-swap
 * transactions, and one of them can cover several volumes, such as a clone and its parent.
 */
import { successorOf, utf8 } from "../../cluster/base/bytes.ts";
import { ALLOW_WHEN_FULL } from "../../cluster/client/class/space.ts";
import type { ObjectStep } from "../../cluster/message/osd-op.ts";
import { decode, encode } from "../../cluster/wire/codec.ts";
import {
  type BlockEnvironment,
  checkResult,
  type ObjectClient,
  type Rows,
  rowsOf,
} from "./environment.ts";
import { VolumeError } from "./errors.ts";
import { type VolumeRecord, type VolumeRef, volumeRecord } from "./record.ts";

export const CATALOG_OBJECT = "catalog";
const LIST_PAGE_SIZE = 500;

/** A volume is identified by its name, or also by its ID to rule out a successor of that name. */
type Target = Pick<VolumeRef, "name"> & Partial<VolumeRef>;

export interface Transaction {
  read(name: string): Promise<VolumeRecord | undefined>;
  require(target: Target): Promise<VolumeRecord>;
  /** Returns the new record. Read a volume in this transaction before you put or delete it. */
  put(volume: VolumeRecord): VolumeRecord;
  delete(name: string): void;
}

export class Catalog {
  readonly #client: ObjectClient;
  readonly #findPool: BlockEnvironment["findPool"];

  constructor({ client, findPool }: Pick<BlockEnvironment, "client" | "findPool">) {
    this.#client = client;
    this.#findPool = findPool;
  }

  async read(name: string): Promise<VolumeRecord | undefined> {
    const bytes = await this.#readBytes(name);
    return bytes && decode(volumeRecord, bytes);
  }

  async require(target: Target): Promise<VolumeRecord> {
    return checkTarget(await this.read(target.name), target);
  }

  /** Yields the volumes in name order, starting after the name `after`. */
  async *list(after = ""): AsyncGenerator<VolumeRecord> {
    for (let last = utf8(after); ; ) {
      const range = { from: successorOf(last), until: undefined, limit: LIST_PAGE_SIZE };
      const { rows, isComplete } = await this.#query({ type: "getRange", ...range });
      for (const { key, value } of rows) {
        yield decode(volumeRecord, value);
        last = key;
      }
      if (isComplete) return;
    }
  }

  /** Applies `change`, which may run several times. It returns its argument to change nothing. */
  update(target: Target, change: (volume: VolumeRecord) => VolumeRecord): Promise<VolumeRecord> {
    return this.transact(async (transaction) => {
      const volume = await transaction.require(target);
      const changed = change(volume);
      return changed === volume ? volume : transaction.put(changed);
    });
  }

  /** Runs `body` until its changes commit without any volume that it read having changed. */
  async transact<T>(body: (transaction: Transaction) => Promise<T>): Promise<T> {
    for (;;) {
      const guards: ObjectStep[] = [];
      const changes: ObjectStep[] = [];
      // Removing a volume starts with catalog changes, so a full cluster refuses only new volumes.
      let isCreating = false;
      const read = async (name: string) => {
        const value = await this.#readBytes(name);
        guards.push({ type: "compareRow", key: utf8(name), value });
        isCreating ||= value === undefined;
        return value && decode(volumeRecord, value);
      };
      const result = await body({
        read,
        require: async (target) => checkTarget(await read(target.name), target),
        put(volume) {
          const next = { ...volume, revision: volume.revision + 1 };
          const value = encode(volumeRecord, next);
          changes.push({ type: "setRows", rows: [{ key: utf8(volume.name), value }] });
          return next;
        },
        delete: (name) => changes.push({ type: "removeRows", keys: [utf8(name)] }),
      });
      if (changes.length === 0) return result;
      const address = { pool: this.requirePool(), object: CATALOG_OBJECT };
      const steps = [...guards, ...changes, ...(isCreating ? [] : [ALLOW_WHEN_FULL])];
      if (checkResult(await this.#client.operate(address, steps), "MISMATCH")) return result;
    }
  }

  requirePool(): VolumeRecord["pool"] {
    const pool = this.#findPool();
    if (pool !== undefined) return pool;
    throw new VolumeError("NOT_FOUND", "the pool for volumes does not exist");
  }

  async #readBytes(name: string): Promise<Uint8Array | undefined> {
    return (await this.#query({ type: "getRows", keys: [utf8(name)] })).rows[0]?.value;
  }

  async #query(step: ObjectStep): Promise<Rows> {
    const pool = this.#findPool();
    if (pool === undefined) return { rows: [], isComplete: true };
    return rowsOf(await this.#client.operate({ pool, object: CATALOG_OBJECT }, [step]));
  }
}

function checkTarget(volume: VolumeRecord | undefined, { name, id }: Target): VolumeRecord {
  if (volume !== undefined && (id === undefined || id === volume.id)) return volume;
  throw new VolumeError("NOT_FOUND", `volume ${name} does not exist`);
}
