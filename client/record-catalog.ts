/**
 * A catalog is one object with an omap entry per volume or file system. Changes are
 * compare-and-swap transactions, each of which can cover several records.
 *
 * The catalog is created before its pool gets the service's application tag. The tag therefore
 * records that the catalog must exist (invariant B8).
 */
import { assertDefined } from "../cluster/base/assert.ts";
import { successorOf, utf8 } from "../cluster/base/bytes.ts";
import type { PoolId } from "../cluster/base/ids.ts";
import { OperationError } from "../cluster/base/operation-error.ts";
import { type ObjectStep, objectStep } from "../cluster/message/osd-op.ts";
import { xxh64OfChunks } from "../cluster/wire/checksum.ts";
import { type Codec, decode, encode, tryDecode, u64 } from "../cluster/wire/codec.ts";
import { ALLOW_WHEN_FULL } from "./class/space.ts";
import type { ObjectAddress } from "./cluster-client.ts";
import type { CheckContext, Subject } from "./damage.ts";
import type { FencingEnvironment, ObjectClient } from "./fencing.ts";
import type { OperationResult } from "./pg-queue.ts";
import { isMissing, REQUIRE_OBJECT, RESTORING, restoreObject } from "./required-object.ts";
import { createChecks, type Entries, type Service } from "./service.ts";

export const CATALOG_OBJECT = "catalog";
/** An xattr that identifies the last change other than a probe. Backups watch it if it exists. */
export const LAST_CHANGE_ATTRIBUTE = "last-change";
const LIST_PAGE_SIZE = 500;
/** Exceeds the number of changes that a record can have had since its backup. */
const RESTORED_REVISION_GAP = 2 ** 32;

export interface CatalogRecord {
  readonly name: string;
  /** A new record never reuses an ID. */
  readonly id: string;
  /** Incremented by every change except a probe, so that a delayed compare-and-swap fails. */
  readonly revision: number;
}

export type CatalogAccess = Pick<FencingEnvironment, "client" | "findPool" | "reportDamage">;

/** A record is identified by its name, or also by its ID to rule out a successor of that name. */
type Target = Pick<CatalogRecord, "name"> & Partial<Pick<CatalogRecord, "id">>;

interface ChangeOptions {
  /** The change only advances liveness counters, so it gets neither a revision nor a backup. */
  readonly isProbe?: boolean;
}

export interface CatalogTransaction<Entry> {
  read(name: string): Promise<Entry | undefined>;
  require(target: Target): Promise<Entry>;
  /** Counts the records. The transaction then conflicts with any change to the catalog. */
  count(): Promise<number>;
  /** Returns the new record. Read a record in this transaction before you put or delete it. */
  put(record: Entry): Entry;
  delete(name: string): void;
}

/** Creates an empty catalog in a pool that is not tagged yet. Keeps an existing one. */
export function createCatalog(client: Pick<ObjectClient, "operate">, pool: PoolId) {
  return client.operate({ pool, object: CATALOG_OBJECT }, [{ type: "create", isExclusive: false }]);
}

export class RecordCatalog<Entry extends CatalogRecord> {
  readonly subject: Subject;
  readonly #service: Service;
  readonly #checks: ReturnType<typeof createChecks>;
  readonly #codec: Codec<Entry>;
  readonly #access: CatalogAccess;

  constructor(service: Service, codec: Codec<Entry>, access: CatalogAccess) {
    this.subject = { kind: "catalog", name: `${service.noun.replace(" ", "-")}s` };
    this.#service = service;
    this.#checks = createChecks();
    this.#codec = codec;
    this.#access = access;
  }

  get address(): ObjectAddress {
    return { pool: this.requirePool(), object: CATALOG_OBJECT };
  }

  /** Omits corrupt records of the backup, which a restore then rebuilds from the surviving objects. */
  async readBackup({ readBackup }: CheckContext): Promise<Entry[]> {
    const backup = await readBackup(this.address);
    return backup?.entries.flatMap(({ value }) => tryDecode(this.#codec, value) ?? []) ?? [];
  }

  async read(name: string): Promise<Entry | undefined> {
    const bytes = await this.#readBytes(name);
    return bytes && decode(this.#codec, bytes);
  }

  async require(target: Target): Promise<Entry> {
    return this.#checkTarget(await this.read(target.name), target);
  }

  /** Yields the records in name order, starting after the name `after`. */
  list(after = ""): AsyncGenerator<Entry> {
    return this.#list(after, (step) => this.#query(step));
  }

  async *#list(
    after: string,
    query: (step: ObjectStep) => Promise<Entries>,
  ): AsyncGenerator<Entry> {
    for (let last = utf8(after); ; ) {
      const range = { from: successorOf(last), until: undefined, limit: LIST_PAGE_SIZE };
      const { entries, isComplete } = await query({ type: "getRange", ...range });
      for (const { key, value } of entries) {
        yield decode(this.#codec, value);
        last = key;
      }
      if (isComplete) return;
    }
  }

  /** Applies `change`, which may run several times. It returns its argument to change nothing. */
  update(
    target: Target,
    change: (record: Entry) => Entry,
    options?: ChangeOptions,
  ): Promise<Entry> {
    return this.transact(async (transaction) => {
      const record = await transaction.require(target);
      const changed = change(record);
      return changed === record ? record : transaction.put(changed);
    }, options);
  }

  /** Runs `body` until its changes commit without any record that it read having changed. */
  async transact<T>(
    body: (transaction: CatalogTransaction<Entry>) => Promise<T>,
    { isProbe = false }: ChangeOptions = {},
  ): Promise<T> {
    for (;;) {
      const guards: ObjectStep[] = [];
      const changes: ObjectStep[] = [];
      // A removal starts with catalog changes, so a full cluster refuses only new records.
      let isCreating = false;
      const read = async (name: string) => {
        const value = await this.#readBytes(name);
        guards.push({ type: "compareOmapValue", key: utf8(name), value });
        isCreating ||= value === undefined;
        return value && decode(this.#codec, value);
      };
      const result = await body({
        read,
        require: async (target) => this.#checkTarget(await read(target.name), target),
        count: async () => {
          const { version } = this.#checks.checkResult(await this.#operate([{ type: "stat" }]));
          guards.push({ type: "assertVersion", version: assertDefined(version, "the version") });
          let count = 0;
          for await (const _ of this.list()) count += 1;
          return count;
        },
        put: (record) => {
          const next = isProbe ? record : { ...record, revision: record.revision + 1 };
          const value = encode(this.#codec, next);
          changes.push({ type: "setOmapValues", entries: [{ key: utf8(record.name), value }] });
          return next;
        },
        delete: (name) => changes.push({ type: "removeOmapKeys", keys: [utf8(name)] }),
      });
      if (changes.length === 0) return result;
      if (!isProbe) changes.push(markChange([...guards, ...changes]));
      const steps = [...guards, ...changes, ...(isCreating ? [] : [ALLOW_WHEN_FULL])];
      if (this.#checks.checkResult(await this.#operate(steps), "MISMATCH")) return result;
    }
  }

  /** Whether the catalog is lost, or its restore is incomplete. */
  async isMissing(): Promise<boolean> {
    if (this.#access.findPool() === undefined) return false;
    const result = await this.#send([...REQUIRE_OBJECT, { type: "stat" }]);
    if (isMissing(result)) return true;
    this.#checks.checkResult(result);
    return false;
  }

  /**
   * Makes the catalog count as missing until `restore`, and returns its records. They stay in the
   * object, so an interrupted restore finds them again.
   */
  async suspend(): Promise<Entry[]> {
    const attributes = new Map([[RESTORING.name, RESTORING.value]]);
    const result = await this.#send([
      { type: "assertExists" },
      { type: "setAttributes", attributes },
      { type: "removeAttributes", names: [LAST_CHANGE_ATTRIBUTE] },
      ALLOW_WHEN_FULL,
    ]);
    if (!this.#checks.checkResult(result, "NOT_FOUND")) return [];
    const query = async (step: ObjectStep) => this.#checks.omapEntriesOf(await this.#send([step]));
    const records: Entry[] = [];
    for await (const record of this.#list("", query)) records.push(record);
    return records;
  }

  /**
   * Recreates a missing catalog from records that may be stale, in place of those that `suspend`
   * returned. Throws if it is not missing.
   */
  async restore(records: readonly Entry[], suspended: readonly Entry[] = []): Promise<void> {
    const names = new Set(records.map(({ name }) => name));
    for (const { name } of suspended.filter((each) => !names.has(each.name))) {
      const remove: ObjectStep = { type: "removeOmapKeys", keys: [utf8(name)] };
      this.#checks.checkResult(
        await this.#send([{ type: "compareAttribute", ...RESTORING }, remove, ALLOW_WHEN_FULL]),
      );
    }
    const entries = records.map((record) => ({
      key: utf8(record.name),
      value: encode(this.#codec, { ...record, revision: record.revision + RESTORED_REVISION_GAP }),
    }));
    const result = await restoreObject((steps) => this.#send(steps), entries);
    if (this.#checks.checkResult(result, "MISMATCH")) return;
    throw new OperationError("EXISTS", `the ${this.#service.noun} catalog already exists`);
  }

  requirePool(): PoolId {
    const pool = this.#access.findPool();
    if (pool !== undefined) return pool;
    throw new OperationError("NOT_FOUND", `the pool for ${this.#service.noun}s does not exist`);
  }

  #send(steps: readonly ObjectStep[]): Promise<OperationResult> {
    return this.#access.client.operate(this.address, steps);
  }

  async #operate(steps: readonly ObjectStep[]): Promise<OperationResult> {
    const result = await this.#send([...REQUIRE_OBJECT, ...steps]);
    if (!isMissing(result)) return result;
    const { noun, poolName } = this.#service;
    const problem = `the ${noun} catalog is missing from pool ${poolName}`;
    this.#access.reportDamage?.(this.subject, problem);
    throw new OperationError("IO", `${problem}; run kelp check --repair`);
  }

  async #readBytes(name: string): Promise<Uint8Array | undefined> {
    return (await this.#query({ type: "getOmapValues", keys: [utf8(name)] })).entries[0]?.value;
  }

  async #query(step: ObjectStep): Promise<Entries> {
    if (this.#access.findPool() === undefined) return { entries: [], isComplete: true };
    return this.#checks.omapEntriesOf(await this.#operate([step]));
  }

  #checkTarget(record: Entry | undefined, { name, id }: Target): Entry {
    if (record !== undefined && (id === undefined || id === record.id)) return record;
    throw new OperationError("NOT_FOUND", `${this.#service.noun} ${name} does not exist`);
  }
}

/** The steps contain IDs and revisions, so no two transactions have the same digest. */
function markChange(steps: readonly ObjectStep[]): ObjectStep {
  const digest = encode(u64, xxh64OfChunks(steps.map((step) => encode(objectStep, step))));
  return { type: "setAttributes", attributes: new Map([[LAST_CHANGE_ATTRIBUTE, digest]]) };
}
