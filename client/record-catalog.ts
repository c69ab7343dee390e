/**
 * A catalog is one object with an omap entry per volume or file system. Changes are
 * compare-and-swap transactions, each of which can cover several records.
 *
 * The catalog is created before its pool gets the service's application tag. The tag therefore
 * records that the catalog must exist (invariant B8).
 */
import { assert } from "../cluster/base/assert.ts";
import { decodeUtf8Lossy, EMPTY_BYTES, successorOf, utf8 } from "../cluster/base/bytes.ts";
import type { PoolId } from "../cluster/base/ids.ts";
import { OperationError, usageError } from "../cluster/base/operation-error.ts";
import { type ObjectStep, type OmapEntry, objectStep } from "../cluster/message/osd-op.ts";
import { xxh64OfChunks } from "../cluster/wire/checksum.ts";
import { type Codec, encode, tryDecode, u53, u64 } from "../cluster/wire/codec.ts";
import { journalClass, LAST_CHANGE_ATTRIBUTE, RECORDS_END } from "./class/catalog-journal.ts";
import { call, decodeOutput } from "./class/class-method.ts";
import { ALLOW_WHEN_FULL, spaceClass } from "./class/space.ts";
import type { ObjectAddress, OperateOptions } from "./cluster-client.ts";
import type { CheckContext, Subject } from "./damage.ts";
import type { FencingEnvironment, ObjectClient } from "./fencing.ts";
import type { OperationResult } from "./pg-queue.ts";
import { isMissing, REQUIRE_OBJECT, RESTORING, restoreObject } from "./required-object.ts";
import { createChecks, type Entries, type Service } from "./service.ts";

export { LAST_CHANGE_ATTRIBUTE, RECORDS_END };
export const CATALOG_OBJECT = "catalog";
const ALL_RECORDS = { from: EMPTY_BYTES, until: RECORDS_END };
/** An xattr with an upper bound on the number of records. Deletions do not lower it. */
const COUNT_ATTRIBUTE = "count";
const LIST_PAGE_SIZE = 500;
/** Maximum records that `listPage` examines, including those of other owners. */
export const MAX_SCANNED_RECORDS = 2_000;
/** Exceeds the number of changes that a record can have had since its backup. */
const RESTORED_REVISION_GAP = 2 ** 32;

export interface CatalogRecord {
  readonly name: string;
  /** A new record never reuses an ID. */
  readonly id: string;
  /** Incremented by every change except a probe, so that a delayed compare-and-swap fails. */
  readonly revision: number;
}

export interface CatalogAccess
  extends Pick<FencingEnvironment, "client" | "findPool" | "reportDamage"> {
  /** Set by checks and repairs. A change that bypasses the journal makes the next backup a full one. */
  readonly bypassesJournal?: boolean;
}

/**
 * Restricts a catalog to the records of one provisioner (invariant A8). Other records appear not to
 * exist, except that their names are taken. New records get this owner.
 */
export interface CatalogScope<Entry> {
  /** The provisioner's user ID. Undefined means no restriction. */
  readonly owner: string | undefined;
  /** The field in which records store it. */
  readonly field: keyof Entry;
  /** The provisioner cannot add to a catalog that has this many records. */
  readonly maxRecords?: number;
}

/** A record is identified by its name, or also by its ID to rule out a successor of that name. */
export type Target = Pick<CatalogRecord, "name"> & Partial<Pick<CatalogRecord, "id">>;

interface ChangeOptions {
  /** The change only advances liveness counters, so it gets neither a revision nor a backup. */
  readonly isProbe?: boolean;
}

export interface CatalogTransaction<Entry> {
  /** Throws EXISTS if the record is outside the catalog's scope. */
  read(name: string): Promise<Entry | undefined>;
  find(target: Target): Promise<Entry | undefined>;
  require(target: Target): Promise<Entry>;
  /** Returns whether a new record fits within `limit`. A limited catalog needs it for every new one. */
  reserve(limit: number): Promise<boolean>;
  /** Returns the new record. Read a record in this transaction before you put or delete it. */
  put(record: Entry, options?: { allowsFull?: boolean | undefined }): Entry;
  delete(name: string): void;
}

export interface CatalogCommit {
  readonly steps: readonly ObjectStep[];
  /** The records that the steps change. */
  readonly names: readonly string[];
  /** The new value of LAST_CHANGE_ATTRIBUTE. */
  readonly digest: Uint8Array;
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
  readonly #scope: CatalogScope<Entry> | undefined;

  constructor(
    service: Service,
    codec: Codec<Entry>,
    access: CatalogAccess,
    scope?: CatalogScope<Entry>,
  ) {
    this.subject = { kind: "catalog", name: `${service.noun.replace(" ", "-")}s` };
    this.#service = service;
    this.#checks = createChecks();
    this.#codec = codec;
    this.#access = access;
    this.#scope = scope?.owner === undefined ? undefined : scope;
  }

  /** The user ID of the provisioner to which this catalog is restricted. */
  get owner(): string | undefined {
    return this.#scope?.owner;
  }

  get address(): ObjectAddress {
    return { pool: this.requirePool(), object: CATALOG_OBJECT };
  }

  /** Omits corrupt records of the backup, which a restore then rebuilds from the surviving objects. */
  async readBackup({ readBackup }: CheckContext): Promise<Entry[]> {
    const backup = await readBackup(this.address);
    return backup?.entries.flatMap(({ value }) => tryDecode(this.#codec, value) ?? []) ?? [];
  }

  #decode(entry: OmapEntry): Entry {
    const record = tryDecode(this.#codec, entry.value);
    if (record !== undefined) return record;
    throw new OperationError("IO", `${this.#reportCorrupt(entry)}; run kelp check --repair`);
  }

  #reportCorrupt({ key }: OmapEntry): string {
    const problem = `cannot decode the record of ${this.#service.noun} ${decodeUtf8Lossy(key)}`;
    this.#access.reportDamage?.(this.subject, problem);
    return problem;
  }

  /** Separates the intact records from the corrupt entries, which are keyed by name. Ignores the scope. */
  async survey(entries: AsyncIterable<OmapEntry> | Iterable<OmapEntry> = this.scan(ALL_RECORDS)) {
    const records: Entry[] = [];
    const corrupt = new Map<string, OmapEntry>();
    for await (const entry of entries) {
      const record = tryDecode(this.#codec, entry.value);
      if (record === undefined) corrupt.set(decodeUtf8Lossy(entry.key), entry);
      else records.push(record);
    }
    for (const entry of corrupt.values()) this.#reportCorrupt(entry);
    return { records, corrupt };
  }

  /** Replaces a corrupt entry with a record that may be stale, or deletes it if there is none. */
  async replaceCorrupt(entry: OmapEntry, record: Entry | undefined): Promise<void> {
    const steps: ObjectStep[] = [
      { type: "compareOmapValue", ...entry },
      { type: "removeOmapKeys", keys: [entry.key] },
      { type: "setOmapValues", entries: record ? [this.#encodeRestored(record)] : [] },
    ];
    const digest = digestSteps(steps);
    steps.push(setAttribute(LAST_CHANGE_ATTRIBUTE, digest), ALLOW_WHEN_FULL);
    const names = [decodeUtf8Lossy(entry.key)];
    this.#checks.checkResult(await this.commit({ steps, names, digest }));
  }

  #encodeRestored(record: Entry): OmapEntry {
    const revision = record.revision + RESTORED_REVISION_GAP;
    return { key: utf8(record.name), value: encode(this.#codec, { ...record, revision }) };
  }

  async read(name: string): Promise<Entry | undefined> {
    const bytes = await this.#readBytes(name);
    const record = bytes && this.#decode({ key: utf8(name), value: bytes });
    return record && this.#isInScope(record) ? record : undefined;
  }

  /** Returns the target's record. `read` replaces the lookup of a single name. */
  async find(
    { name, id }: Target,
    read = (key: string) => this.read(key),
  ): Promise<Entry | undefined> {
    const record = await read(name);
    return record && (id ?? record.id) === record.id && this.#isInScope(record)
      ? record
      : undefined;
  }

  async require(target: Target): Promise<Entry> {
    return this.#checkFound(await this.find(target), target);
  }

  /** Yields the records in name order, starting after the name `after`. */
  async *list(after = ""): AsyncGenerator<Entry> {
    for await (const record of this.#listAll(after)) if (this.#isInScope(record)) yield record;
  }

  async *#listAll(after: string): AsyncGenerator<Entry> {
    for await (const entry of this.scan({ from: successorOf(utf8(after)), until: RECORDS_END }))
      yield this.#decode(entry);
  }

  /**
   * Returns up to `limit` records whose names start with `prefix`. `next` is the next `after`. With
   * a scope, even an empty page can have a successor.
   */
  async listPage(
    prefix: string,
    after: string,
    limit: number,
  ): Promise<{ records: Entry[]; next?: string | undefined }> {
    const isFirstPage = after < prefix;
    // `list` starts after a name, so it would miss a record whose name is the prefix itself.
    const exact = isFirstPage ? await this.read(prefix) : undefined;
    const records: Entry[] = exact === undefined ? [] : [exact];
    let scannedCount = 0;
    for await (const record of this.#listAll(isFirstPage ? prefix : after)) {
      if (!record.name.startsWith(prefix)) break;
      if (records.length === limit) return { records, next: records.at(-1)?.name };
      if (this.#isInScope(record)) records.push(record);
      if (++scannedCount === MAX_SCANNED_RECORDS) return { records, next: record.name };
    }
    return { records };
  }

  /** Yields the omap entries in a range. */
  async *scan(
    { from, until }: { readonly from: Uint8Array; readonly until: Uint8Array },
    query = (step: ObjectStep) => this.#query(step),
  ): AsyncGenerator<OmapEntry> {
    for (let next = from; ;) {
      const page = await query({ type: "getRange", from: next, until, limit: LIST_PAGE_SIZE });
      for (const entry of page.entries) {
        yield entry;
        next = successorOf(entry.key);
      }
      if (page.isComplete) return;
    }
  }

  /**
   * Applies `change`, which may run several times. It returns its argument to change nothing. It may
   * rename the record, but only to a name that no other record can have.
   */
  update(
    target: Target,
    change: (record: Entry) => Entry,
    options?: ChangeOptions,
  ): Promise<Entry> {
    return this.transact(async (transaction) => {
      const record = await transaction.require(target);
      const changed = change(record);
      if (changed.name !== record.name) transaction.delete(record.name);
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
      const names: string[] = [];
      const read = async (name: string) => {
        const value = await this.#readBytes(name);
        guards.push({ type: "compareOmapValue", key: utf8(name), value });
        return value && this.#decode({ key: utf8(name), value });
      };
      let hasNewRecord = false;
      let needsSpace = false;
      const transaction: CatalogTransaction<Entry> = {
        read: async (name) => {
          const record = await read(name);
          if (record === undefined || this.#isInScope(record)) return record;
          throw new OperationError("EXISTS", `${this.#service.noun} ${name} already exists`);
        },
        find: (target) => this.find(target, read),
        require: async (target) => this.#checkFound(await this.find(target, read), target),
        reserve: async (limit) => {
          const { count, guard } = await this.#readCount(limit);
          guards.push(guard);
          changes.push(setAttribute(COUNT_ATTRIBUTE, encode(u53, count + 1)));
          return count < limit;
        },
        put: (record, options) => {
          hasNewRecord ||= record.revision === 0;
          needsSpace ||= record.revision === 0 && !options?.allowsFull;
          const ownership = this.#scope && { [this.#scope.field]: this.#scope.owner };
          const next = isProbe
            ? record
            : { ...record, ...ownership, revision: record.revision + 1 };
          const value = encode(this.#codec, next);
          changes.push({ type: "setOmapValues", entries: [{ key: utf8(record.name), value }] });
          names.push(record.name);
          return next;
        },
        delete: (name) => {
          changes.push({ type: "removeOmapKeys", keys: [utf8(name)] });
          names.push(name);
        },
      };
      const result = await body(transaction);
      if (names.length === 0) return result;
      if (hasNewRecord) await this.#reserveInScope(transaction);
      const digest = digestSteps([...guards, ...changes]);
      if (!isProbe && !this.#access.bypassesJournal)
        changes.push(call(journalClass.append, { names, digest }));
      if (!isProbe) changes.push(setAttribute(LAST_CHANGE_ATTRIBUTE, digest));
      // A removal starts with catalog changes, so a full cluster refuses only new records.
      const steps = [...guards, ...changes, ...(needsSpace ? [] : [ALLOW_WHEN_FULL])];
      if (this.#checks.checkResult(await this.commit({ steps, names, digest }), "MISMATCH"))
        return result;
    }
  }

  protected commit({ steps }: CatalogCommit): Promise<OperationResult> {
    return this.operate(steps);
  }

  #isInScope(record: Entry): boolean {
    return this.#scope === undefined || record[this.#scope.field] === this.#scope.owner;
  }

  async #reserveInScope(transaction: CatalogTransaction<Entry>): Promise<void> {
    const limit = this.#scope?.maxRecords;
    if (limit === undefined || (await transaction.reserve(limit))) return;
    throw usageError(`the cluster already has ${limit} ${this.#service.noun}s; remove one first`);
  }

  /** Counts the records only if their upper bound is unknown or has reached `limit`. */
  async #readCount(limit: number): Promise<{ count: number; guard: ObjectStep }> {
    const result = this.#checks.checkResult(await this.operate([{ type: "getAttributes" }]));
    const xattrs = result.results.at(-1);
    assert(xattrs?.type === "attributes", "the last step must read the attributes");
    const guardOf = (name: string) =>
      ({ type: "compareAttribute", name, value: xattrs.attributes.get(name) }) as const;
    const guard = guardOf(COUNT_ATTRIBUTE);
    const bound = guard.value && tryDecode(u53, guard.value);
    if (bound !== undefined && bound < limit) return { count: bound, guard };
    let count = 0;
    for await (const _ of this.scan(ALL_RECORDS)) count += 1;
    return { count, guard: guardOf(LAST_CHANGE_ATTRIBUTE) };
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
   * object, so an interrupted restore finds them again. Corrupt records are deleted.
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
    const { records, corrupt } = await this.survey(this.scan(ALL_RECORDS, query));
    for (const { key } of corrupt.values()) await this.#removeSuspended(key);
    return records;
  }

  async #removeSuspended(key: Uint8Array): Promise<void> {
    const guard: ObjectStep = { type: "compareAttribute", ...RESTORING };
    const remove: ObjectStep = { type: "removeOmapKeys", keys: [key] };
    this.#checks.checkResult(await this.#send([guard, remove, ALLOW_WHEN_FULL]));
  }

  /**
   * Recreates a missing catalog from records that may be stale, in place of those that `suspend`
   * returned. Throws if it is not missing.
   */
  async restore(records: readonly Entry[], suspended: readonly Entry[] = []): Promise<void> {
    const names = new Set(records.map(({ name }) => name));
    for (const { name } of suspended) if (!names.has(name)) await this.#removeSuspended(utf8(name));
    const entries = records.map((record) => this.#encodeRestored(record));
    const result = await restoreObject((steps) => this.#send(steps), entries);
    if (this.#checks.checkResult(result, "MISMATCH")) return;
    throw new OperationError("EXISTS", `the ${this.#service.noun} catalog already exists`);
  }

  /** Returns the OSDs' time (invariant G20). */
  async readTime() {
    const result = await this.operate([call(spaceClass.readTime, {})]);
    return decodeOutput(spaceClass.readTime, this.#checks.checkResult(result).results.at(-1));
  }

  requirePool(): PoolId {
    const pool = this.#access.findPool();
    if (pool !== undefined) return pool;
    throw new OperationError("NOT_FOUND", `the pool for ${this.#service.noun}s does not exist`);
  }

  #send(steps: readonly ObjectStep[], options?: OperateOptions): Promise<OperationResult> {
    return this.#access.client.operate(this.address, steps, options);
  }

  /** Executes steps on the catalog object. Throws if it is missing. */
  async operate(steps: readonly ObjectStep[], options?: OperateOptions): Promise<OperationResult> {
    const result = await this.#send([...REQUIRE_OBJECT, ...steps], options);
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
    return this.#checks.omapEntriesOf(await this.operate([step]));
  }

  #checkFound(record: Entry | undefined, { name }: Target): Entry {
    if (record !== undefined) return record;
    throw new OperationError("NOT_FOUND", `${this.#service.noun} ${name} does not exist`);
  }
}

/** The steps contain IDs and revisions, so no two transactions have the same digest. */
function digestSteps(steps: readonly ObjectStep[]): Uint8Array {
  return encode(u64, xxh64OfChunks(steps.map((step) => encode(objectStep, step))));
}

function setAttribute(name: string, value: Uint8Array): ObjectStep {
  return { type: "setAttributes", attributes: new Map([[name, value]]) };
}
