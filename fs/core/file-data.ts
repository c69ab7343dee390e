/**
 * Reads, writes and truncates the data of files (invariant F4).
 *
 * A write stores its data first, and then commits the extent, size and mtime. A crash in between
 * can leave bytes beyond the extent's length, which reads ignore and the next extension removes.
 *
 * Reads and writes share a lock per file, which a truncation takes exclusively. Writes that create
 * or extend an object also exclude each other. Removing a file takes no lock.
 */

import { type ByteRange, type ObjectRange, splitRange } from "../../client/striping.ts";
import { waitForAll } from "../../cluster/base/concurrency.ts";
import { ObjectLocks } from "../../cluster/base/object-locks.ts";
import type { ObjectStep } from "../../cluster/message/osd-op.ts";
import { DamageError, FileError } from "../store/errors.ts";
import type { MetadataStore } from "../store/metadata-store.ts";
import { checkResult, isRefusal, isStall } from "../store/objects.ts";
import {
  dataAddress,
  type Extent,
  extentTable,
  type Inode,
  OBJECT_SIZE,
  RESERVED_TABLE,
} from "../store/schema.ts";
import type { MetadataTransaction } from "../store/transaction.ts";
import {
  type CallContext,
  checkFileSize,
  continueTrim,
  recordReply,
  requireInode,
  updateInode,
} from "./inodes.ts";
import type { ObjectAllocator } from "./object-allocator.ts";
import { checkDataAccess, modeAfterWrite } from "./permissions.ts";
import type { Caller, FileSystemOptions, Outcome, ReadResult } from "./types.ts";

const MAX_CREATE_ATTEMPTS = 4;
const ZEROS = new Uint8Array(OBJECT_SIZE);

export interface FileDataOptions extends Pick<FileSystemOptions, "layout" | "quota"> {
  readonly store: MetadataStore;
  readonly allocator: ObjectAllocator;
  readonly modify: <T>(caller: Caller, body: (context: CallContext) => T) => Promise<T>;
}

/** The part of a write that falls into one object. */
interface ObjectWrite extends ObjectRange {
  readonly caller: Caller;
  readonly ino: number;
  readonly data: Uint8Array;
  /** The bytes that the call has written once this part is done. */
  readonly writtenCount: number;
  readonly isLast: boolean;
  readonly isTrimming: boolean;
}

export class FileData {
  readonly #options: FileDataOptions;
  readonly #store: MetadataStore;
  readonly #locks = new ObjectLocks();
  /** The bytes that writes in flight will add. They count against the quota. */
  #pendingBytes = 0;

  constructor(options: FileDataOptions) {
    this.#options = options;
    this.#store = options.store;
  }

  read(caller: Caller, ino: number, { offset, length: maxLength }: ByteRange): Promise<ReadResult> {
    return this.#withLock(`${ino}`, "shared", async () => {
      const { inode, length, ranges, extents } = await this.#store.transact((transaction) => {
        const inode = requireInode(transaction, ino);
        checkDataAccess(caller, inode, "read");
        const length = Math.max(0, Math.min(maxLength, inode.size - offset));
        const ranges = [...splitRange({ offset, length }, OBJECT_SIZE)];
        const extents = ranges.map(({ index, offset, length }) =>
          findExtent(transaction, inode, index, offset + length),
        );
        return { inode, length, ranges, extents };
      });
      const reads = ranges.map((range, position) =>
        this.#readObject(ino, extents[position], range),
      );
      const parts = (await waitForAll(reads)).flat();
      return { inode, parts, length, isEnd: offset + length >= inode.size };
    });
  }

  /** If a write spans objects and a later one fails, the outcome is a short write. */
  write(caller: Caller, ino: number, offset: number, data: Uint8Array): Promise<Outcome> {
    return this.#withLock(`${ino}`, "shared", async () => {
      const inode = await this.#prepareChange(caller, ino, offset + data.byteLength);
      checkFileSize(offset + data.byteLength);
      // New data is visible before its commit, and must never run with the file's old privileges.
      if (data.byteLength > 0 && modeAfterWrite(caller, inode) !== inode.mode)
        await this.#options.modify(caller, (context) => clearPrivileges(context, ino));
      let outcome: Outcome = { value: 0, file: { before: inode, after: inode } };
      for (const range of splitRange({ offset, length: data.byteLength }, OBJECT_SIZE)) {
        const writtenCount = outcome.value + range.length;
        const part = data.subarray(outcome.value, writtenCount);
        const isLast = writtenCount === data.byteLength;
        try {
          outcome = await this.#writeObject({
            caller,
            ino,
            data: part,
            writtenCount,
            isLast,
            isTrimming: inode.isTrimming,
            ...range,
          });
        } catch (error) {
          if (outcome.value === 0 || !isFinal(error)) throw error;
          break;
        }
      }
      return outcome;
    });
  }

  /** Runs a transaction that changes the size of a file, while no read or write of it is running. */
  resize(
    caller: Caller,
    ino: number,
    size: number,
    body: (context: CallContext) => Outcome,
  ): Promise<Outcome> {
    return this.#withLock(`${ino}`, "exclusive", async () => {
      await this.#prepareChange(caller, ino, size);
      const { outcome, lastExtent } = await this.#options.modify(caller, (context) => {
        const { transaction } = context;
        const { usedBytes } = requireInode(transaction, ino);
        const outcome = recordReply(context, body(context));
        const after = requireInode(transaction, ino);
        const index = Math.floor(after.size / OBJECT_SIZE);
        const hasShrunk = after.usedBytes < usedBytes;
        return { outcome, lastExtent: hasShrunk && transaction.get(extentTable(ino), index) };
      });
      // Shortening the object only frees space, so the result does not matter.
      if (lastExtent)
        await this.#store.fence
          .write(this.#addressOf(lastExtent.object), [
            { type: "assertMinSize", size: lastExtent.length },
            { type: "truncate", size: lastExtent.length },
          ])
          .catch((error: unknown) => {
            if (!isStall(error)) throw error;
          });
      return outcome;
    });
  }

  /** Checks write access, and releases the truncated extents that a size of `end` would expose. */
  async #prepareChange(caller: Caller, ino: number, end: number): Promise<Inode> {
    for (;;) {
      const inode = await this.#store.transact((transaction) => {
        const inode = requireInode(transaction, ino);
        checkDataAccess(caller, inode, "write");
        if (!hasTruncatedExtents(transaction, inode, end)) return inode;
        continueTrim(transaction, ino);
        return undefined;
      });
      if (inode !== undefined) return inode;
    }
  }

  async #readObject(ino: number, extent: Extent | undefined, range: ByteRange) {
    const { offset } = range;
    const length = Math.min(range.length, (extent?.length ?? 0) - offset);
    if (extent === undefined || length <= 0) return [ZEROS.subarray(0, range.length)];
    const address = this.#addressOf(extent.object);
    await this.#store.fence.settle(address);
    const result = await this.#store.client.operate(address, [{ type: "read", offset, length }]);
    const data = checkResult(result, "NOT_FOUND")?.data;
    if (data?.byteLength !== length) return await this.#throwMissing(ino, extent.object);
    return length === range.length ? [data] : [data, ZEROS.subarray(length, range.length)];
  }

  async #writeObject(write: ObjectWrite): Promise<Outcome> {
    const { ino, index, offset, length } = write;
    const result = await this.#withLock(`${ino}.${index}`, "exclusive", async () => {
      const extent = await this.#store.transact((transaction) =>
        findExtent(transaction, requireInode(transaction, ino), index, offset),
      );
      const isOverwrite = extent !== undefined && offset + length <= extent.length;
      if (isOverwrite) return extent;
      return await (extent ? this.#extend(write, extent) : this.#createExtent(write));
    });
    if ("value" in result) return result;
    // Overwrites leave the extent as it is, so they run concurrently.
    await this.#writeData(write, result.object, [createWriteGuard(write, result)]);
    return await this.#options.modify(write.caller, (context) => commitWrite(context, write, 0));
  }

  /** Retries with another object number if the PG of the new object is unavailable. */
  async #createExtent(write: ObjectWrite): Promise<Outcome> {
    for (let attempt = 1; ; attempt++) {
      try {
        return await this.#extend(write, undefined);
      } catch (error) {
        if (!isRefusal(error) || attempt === MAX_CREATE_ATTEMPTS) throw error;
      }
    }
  }

  async #extend(write: ObjectWrite, previous: Extent | undefined): Promise<Outcome> {
    const { allocator, modify, quota } = this.#options;
    const length = write.offset + write.length;
    const addedBytes = length - (previous?.length ?? 0);
    const object = previous?.object ?? (await allocator.allocate());
    let isPending = true;
    const endPending = (): void => {
      if (isPending) this.#pendingBytes -= addedBytes;
      isPending = false;
    };
    this.#pendingBytes += addedBytes;
    try {
      const { maxBytes } = quota();
      let { isTrimming } = write;
      while (maxBytes > 0 && this.#store.counters.usedBytes + this.#pendingBytes > maxBytes) {
        if (!isTrimming) throw new FileError("DQUOT");
        // Truncated extents count against the quota until they are released.
        isTrimming = await this.#store.transact((each) => continueTrim(each, write.ino));
      }
      const firstSteps: ObjectStep[] = previous
        ? [createWriteGuard(write, previous), { type: "truncate", size: previous.length }]
        : [];
      await this.#writeData(write, object, firstSteps);
      return await modify(write.caller, (context) => {
        const { transaction } = context;
        if (previous === undefined) transaction.delete(RESERVED_TABLE, object);
        transaction.put(extentTable(write.ino), write.index, { object, length });
        transaction.onCommit = endPending;
        return commitWrite(context, write, addedBytes);
      });
    } catch (error) {
      endPending();
      // After a timeout the object may still appear, so it stays reserved until the next tenure.
      if (previous === undefined && isFinal(error)) await allocator.discard([object]);
      throw error;
    }
  }

  /** Creates the object if there are no `firstSteps`. */
  async #writeData(write: ObjectWrite, object: number, firstSteps: readonly ObjectStep[]) {
    const { ino, offset, length, data } = write;
    const step = { type: "write", offset, length } as const;
    const { fence } = this.#store;
    const address = this.#addressOf(object);
    const result = await (firstSteps.length === 0
      ? fence.create(address, [step], data)
      : fence.write(address, [...firstSteps, step], data));
    const isTooShort = result.type === "failed" && result.failure.code === "MISMATCH";
    if (isTooShort || checkResult(result, "NOT_FOUND") === undefined)
      await this.#throwMissing(ino, object);
  }

  /** Throws STALE if the file has been removed meanwhile, and otherwise reports lost data. */
  async #throwMissing(ino: number, object: number): Promise<never> {
    await this.#store.transact((transaction) => requireInode(transaction, ino));
    const name = this.#addressOf(object).object;
    throw new DamageError(`object ${name} of inode ${ino} is missing or too short`);
  }

  #addressOf(object: number) {
    return dataAddress(this.#options.layout, object);
  }

  async #withLock<T>(name: string, mode: "shared" | "exclusive", body: () => Promise<T>) {
    await this.#locks.acquire(name, mode === "exclusive");
    try {
      return await body();
    } finally {
      this.#locks.release(name);
    }
  }
}

/** Whether a failed write has left no operation in flight. */
function isFinal(error: unknown): boolean {
  return error instanceof FileError || isRefusal(error);
}

function hasTruncatedExtents(transaction: MetadataTransaction, inode: Inode, end: number): boolean {
  if (!inode.isTrimming) return false;
  const range = { from: Math.ceil(inode.size / OBJECT_SIZE), until: Math.ceil(end / OBJECT_SIZE) };
  return transaction.scan(extentTable(inode.ino), { limit: 1, ...range }).length > 0;
}

/** Throws if the first `length` bytes at this index include a hole that may have held data. */
function findExtent(transaction: MetadataTransaction, inode: Inode, index: number, length: number) {
  const { ino, usedBytes, hasLostExtents } = inode;
  const table = extentTable(ino);
  if (usedBytes === 0) transaction.assumeEmpty(table);
  const extent = transaction.get(table, index);
  if (hasLostExtents && length > (extent?.length ?? 0))
    throw new DamageError(`extent ${index} of inode ${ino} was lost`);
  // A file that has lost its extents must not look like one large hole.
  if (extent === undefined && usedBytes > 0 && transaction.scan(table, { limit: 1 }).length === 0)
    throw new DamageError(`the extents of inode ${ino} are missing`);
  return extent;
}

/** A write must neither recreate a removed file's object, nor replace lost data with zeros. */
function createWriteGuard({ offset }: ObjectWrite, { length }: Extent): ObjectStep {
  return { type: "assertMinSize", size: Math.min(offset, length) };
}

function clearPrivileges(context: CallContext, ino: number): void {
  const inode = requireInode(context.transaction, ino);
  updateInode(context, inode, { mode: modeAfterWrite(context.caller, inode) });
}

function commitWrite(context: CallContext, write: ObjectWrite, addedBytes: number): Outcome {
  const { transaction, caller, nowNs } = context;
  const inode = requireInode(transaction, write.ino);
  transaction.counters.usedBytes += addedBytes;
  const file = updateInode(context, inode, {
    size: Math.max(inode.size, write.index * OBJECT_SIZE + write.offset + write.length),
    usedBytes: inode.usedBytes + addedBytes,
    mode: modeAfterWrite(caller, inode),
    mtimeNs: nowNs,
  });
  const outcome = { value: write.writtenCount, file };
  return write.isLast ? recordReply(context, outcome) : outcome;
}
