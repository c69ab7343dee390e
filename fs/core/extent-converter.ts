/**
 * Converts one extent with its old versions (invariant F28).
 *
 * A conversion copies the data without a lock, so a slow pool delays no client. It then locks the
 * extent, and points every version at the copy in one transaction, unless the copy is outdated.
 */
import { assertDefined } from "../../cluster/base/assert.ts";
import { concatBytes } from "../../cluster/base/bytes.ts";
import type { PoolId } from "../../cluster/base/ids.ts";
import {
  countBaseBytes,
  type FileVersion,
  listBaseUsers,
  listInos,
  setBorrowers,
} from "../store/bases.ts";
import { type BlockSet, selectBlocks } from "../store/block-set.ts";
import { markConvertible } from "../store/conversion-marks.ts";
import { DamageError, FileError } from "../store/errors.ts";
import { findDataObject, findNonzeroBlocks, sliceBlocks } from "../store/layers.ts";
import type { MetadataStore } from "../store/metadata-store.ts";
import { isRefusal, isStall } from "../store/objects.ts";
import {
  type Base,
  type DataObject,
  type Extent,
  familyOf,
  GARBAGE_TABLE,
  measureItem,
  RESERVED_TABLE,
} from "../store/schema.ts";
import type { ExtentKey, MetadataTransaction } from "../store/transaction.ts";
import { addBaseGarbage, addGarbage, listAll, moveExtents } from "../store/versions.ts";
import type { BulkPool } from "./bulk-pool.ts";
import {
  type ConversionPlan,
  type ConversionTarget,
  choosePool,
  isFulfilledBy,
  planConversion,
} from "./conversion-plan.ts";
import type { DataObjects } from "./data-objects.ts";
import type { FileData, Watch } from "./file-data.ts";
import type { ObjectAllocator } from "./object-allocator.ts";
import type { FileSystemOptions } from "./types.ts";

/** The versions of a family must fit into one journal record. Otherwise it waits for some to expire. */
const MAX_FAMILY_BYTES = 768 << 10;

export interface ConverterOptions extends FileSystemOptions {
  readonly store: MetadataStore;
  readonly objects: DataObjects;
  readonly allocator: ObjectAllocator;
  readonly data: FileData;
  readonly bulkPool: BulkPool;
}

/**
 * - `settled`: nothing is left to do until the extent changes.
 * - `postponed`: the extent has changed meanwhile, or cannot be converted yet.
 * - `refused`: the erasure-coded pool does not accept writes, so other extents should wait too.
 */
export type ConversionResult = "settled" | "postponed" | "refused";

/** Selects the extents with this `familyOf`, in one file and in all others that share its base. */
interface FamilyKey extends ExtentKey {
  readonly family: number;
  readonly isHot: boolean;
}

interface Task extends FamilyKey {
  readonly plan: ConversionPlan;
  readonly target: ConversionTarget;
  /** The files that have members of the family. */
  readonly inos: readonly number[];
  readonly watch: Watch;
}

/** A reserved object with the data of a family. It is an ordinary data object unless `base` is set. */
interface Copy extends DataObject {
  readonly base?: Base | undefined;
}

export class ExtentConverter {
  readonly #options: ConverterOptions;
  readonly #store: MetadataStore;

  constructor(options: ConverterOptions) {
    this.#options = options;
    this.#store = options.store;
  }

  /** `isHot` means that the extent has just been written. Throws if it is unreadable. */
  async convert({ ino, index }: ExtentKey, isHot: boolean): Promise<ConversionResult> {
    const { data, conversionSlots } = this.#options;
    const keys = await this.#store.transact((transaction) => {
      const families = new Set(listAll(transaction, ino, index).map(familyOf));
      const all = Array.from(families, (family) => ({ ino, index, family, isHot }));
      return all.filter((key) => this.#plan(transaction, key).plan !== undefined);
    });
    const results: ConversionResult[] = [];
    for (const key of keys) {
      const convert = () => data.watch(key, (watch) => this.#convertFamily(key, watch));
      results.push(await conversionSlots.run(convert));
    }
    if (results.includes("refused")) return "refused";
    return results.includes("postponed") ? "postponed" : "settled";
  }

  #plan(transaction: MetadataTransaction, key: FamilyKey) {
    const { dataPool } = this.#options.layout;
    const target = { pool: transaction.counters.conversion?.pool ?? dataPool, dataPool };
    const members = listFamily(transaction, key);
    return { target, inos: listInos(members), plan: planConversion(members, target, key.isHot) };
  }

  async #convertFamily(key: FamilyKey, watch: Watch): Promise<ConversionResult> {
    const { describePool } = this.#options;
    const { plan, target, inos, metadataBytes } = await this.#store.transact((transaction) => {
      const planned = this.#plan(transaction, key);
      return { ...planned, metadataBytes: measureFamily(transaction, planned.inos, key.index) };
    });
    if (plan === undefined) return "settled";
    const task = { ...key, plan, target, inos, watch };
    if (metadataBytes > MAX_FAMILY_BYTES) return "postponed";
    const isNearlyFull = Boolean(describePool(target.pool)?.nearlyFullOsds.length);
    if (isNearlyFull && this.#measureSaving(task) < 0) return "postponed";
    if (plan.type === "merge" && (await this.#isSharedWithOtherFiles(plan.extent)))
      return "postponed";
    return await this.#copyAndCommit(task);
  }

  /** Returns the disk space that each byte of the family saves in the target pool. */
  #measureSaving(task: Task): number {
    const factorOf = (pool: PoolId) => this.#options.describePool(pool)?.rawFactor ?? 0;
    return factorOf(findSourcePool(task)) - factorOf(task.target.pool);
  }

  /** Whether the conversion frees space on each nearly full OSD that it writes to (invariant F31). */
  #makesRoom(task: Task): boolean {
    const osdsOf = (pool: PoolId) => this.#options.describePool(pool)?.nearlyFullOsds ?? [];
    const relieved = osdsOf(findSourcePool(task));
    const isRelieved = osdsOf(task.target.pool).every((osd) => relieved.includes(osd));
    return isRelieved && this.#measureSaving(task) > 0;
  }

  /** A restore by reference gives other files forks in the same object, which would keep its blocks. */
  async #isSharedWithOtherFiles(extent: Extent): Promise<boolean> {
    if (extent.layers?.base !== undefined || findDataObject(extent) === undefined) return false;
    const siblings = await this.#options.objects.listSiblings(extent);
    return await this.#store.transact((transaction) =>
      siblings.some((object) => transaction.get(GARBAGE_TABLE, object) === undefined),
    );
  }

  async #copyAndCommit(task: Task): Promise<ConversionResult> {
    const { allocator, data: fileData, bulkPool } = this.#options;
    const { plan, target } = task;
    const data = await this.#read(task);
    if (data === undefined) return "postponed";
    const blocks = plan.type === "merge" ? findNonzeroBlocks(data) : plan.blocks;
    const pool = choosePool(blocks, target);
    const isCoded = pool !== target.dataPool;
    // A sparse object can have too little data for its length.
    if (plan.type === "merge" && plan.extent.layers === undefined && !isCoded) return "settled";
    let copy: Copy | undefined;
    try {
      copy = await this.#write(task, data, blocks, pool);
    } catch (error) {
      // If this copy saves nothing, a full cluster may still accept others, which make room.
      const shouldPauseAll = error instanceof FileError ? this.#makesRoom(task) : isStall(error);
      if (!isCoded || !shouldPauseAll) throw error;
      bulkPool.reportFailure(error);
      return "refused";
    }
    let isCommitted = false;
    try {
      isCommitted = await fileData.withExtentLocks(task.inos, task.index, () =>
        this.#store.transact((transaction) => this.#commit(transaction, task, copy)),
      );
    } finally {
      if (!isCommitted && copy !== undefined) await allocator.discard([copy]);
    }
    return isCommitted ? "settled" : "postponed";
  }

  /** Returns undefined if a change has removed the data meanwhile. */
  async #read(task: Task): Promise<Uint8Array | undefined> {
    const { plan } = task;
    const source =
      plan.type === "merge"
        ? plan.extent
        : { object: plan.base.object, length: plan.length, layers: { base: plan.base, patch: "" } };
    try {
      const range = { offset: 0, length: source.length };
      return await this.#options.objects.readData(task.ino, source, range);
    } catch (error) {
      if (!(error instanceof FileError)) throw error;
      if (await this.#store.transact((transaction) => this.#isCurrent(transaction, task)))
        throw error;
      return undefined;
    }
  }

  /** Returns undefined if a base has no block left to copy. */
  async #write(task: Task, data: Uint8Array, blocks: BlockSet, pool: PoolId) {
    const { allocator, objects } = this.#options;
    const { plan, target } = task;
    if (plan.type === "move" && blocks === 0n) return undefined;
    const isCoded = pool !== target.dataPool;
    const isBase = isCoded || plan.type === "move";
    const slices = sliceBlocks(data, blocks);
    const reserved = await allocator.allocate(isBase ? pool : undefined);
    try {
      if (!isBase) {
        await objects.create(reserved, slices, data.length);
        return reserved;
      }
      const packed = concatBytes(...slices.map((slice) => slice.data));
      const base = {
        pool,
        object: reserved.object,
        size: packed.length,
        owner: plan.type === "move" ? plan.base.owner : task.ino,
        blocks: blocks === selectBlocks(0, packed.length) ? undefined : blocks,
      };
      await objects.createBase(base, packed, isCoded && this.#makesRoom(task));
      return { ...reserved, base };
    } catch (error) {
      // After a timeout the object may still appear, so it stays reserved until the next open.
      if (error instanceof FileError || isRefusal(error)) await allocator.discard([reserved]);
      throw error;
    }
  }

  /** Whether the data that was read for the task is still that of the family. */
  #isCurrent(transaction: MetadataTransaction, task: Task): boolean {
    const { plan, inos } = this.#plan(transaction, task);
    // A write changes no base, but can change a data object without changing its extent.
    if (task.plan.type === "merge" && task.watch.wasWritten) return false;
    return isFulfilledBy(plan, task.plan) && inos.every((ino) => task.inos.includes(ino));
  }

  /** Returns false, and changes nothing, if the copy is outdated. */
  #commit(transaction: MetadataTransaction, task: Task, copy: Copy | undefined): boolean {
    if (!this.#isCurrent(transaction, task)) return false;
    const { plan, index, family, inos } = task;
    const move = (extent: Extent): Extent =>
      familyOf(extent) === family ? pointAtCopy(extent, plan, copy) : extent;
    for (const ino of inos) {
      moveExtents(transaction, { ino, index }, move);
      markConvertible(transaction, { ino, index }, listAll(transaction, ino, index));
    }
    if (plan.type === "merge") addGarbage(transaction, task.ino, index, plan.extent);
    else addBaseGarbage(transaction, plan.base, index);
    if (copy !== undefined) transaction.delete(RESERVED_TABLE, copy.object);
    if (copy?.base !== undefined) {
      countBaseBytes(transaction.counters, copy.base.pool, copy.base.size);
      setBorrowers(transaction, copy.base, inos);
    }
    const replaced = transaction.changes.filter(({ table }) => table === GARBAGE_TABLE);
    for (const { key, item } of replaced)
      transaction.put(GARBAGE_TABLE, key, { ...item, isReplaced: true });
    transaction.onCommit = () => {
      this.#options.allocator.collectReplaced(replaced.map(({ key }) => key));
      if (plan.type === "merge") this.#options.bulkPool.countConverted(plan.extent.length);
    };
    return true;
  }
}

function findSourcePool({ plan, target }: Task): PoolId {
  const base = plan.type === "merge" ? plan.extent.layers?.base : plan.base;
  return base?.pool ?? target.dataPool;
}

function listFamily(transaction: MetadataTransaction, key: FamilyKey): FileVersion[] {
  const { ino, index, family } = key;
  const own = listAll(transaction, ino, index).filter((extent) => familyOf(extent) === family);
  const base = own[0]?.layers?.base;
  if (base === undefined) return own.map((extent) => ({ ino, extent }));
  const users = listBaseUsers(transaction, base, index);
  if (users.some((user) => user.ino === ino)) return users;
  throw new DamageError(`inode ${ino} is missing from the borrowers of object ${base.object}`);
}

function measureFamily(transaction: MetadataTransaction, inos: readonly number[], index: number) {
  const extents = inos.flatMap((ino) => listAll(transaction, ino, index));
  return extents.reduce((sum, item) => sum + measureItem({ versions: [{ item, end: 0 }] }), 0);
}

/** Returns a member of the family as it is after the conversion. */
function pointAtCopy(extent: Extent, plan: ConversionPlan, copy: Copy | undefined): Extent {
  const { length, stamp, layers } = extent;
  if (plan.type === "move")
    return { ...extent, layers: { ...assertDefined(layers, "the layers"), base: copy?.base } };
  const { object, base } = assertDefined(copy, "the copy of a merge");
  return { object, length, stamp, layers: base && { base, patch: "" } };
}
