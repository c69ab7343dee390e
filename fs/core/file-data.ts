/**
 * Reads, writes, truncates and deallocates the data of files (invariant F4).
 *
 * A write stores its data first, and then commits the extent, size and mtime. A crash in between
 * can leave bytes beyond the extent's length, which reads ignore and the next extension removes.
 *
 * Reads and writes share a lock per file, which a truncation or deallocation takes exclusively.
 * Writes that create or extend an object also exclude each other. Removing a file takes no lock.
 */

import { type ByteRange, type ObjectRange, splitRange } from "../../client/striping.ts";
import { waitForAll } from "../../cluster/base/concurrency.ts";
import { ObjectLocks } from "../../cluster/base/object-locks.ts";
import type { ObjectStep } from "../../cluster/message/osd-op.ts";
import { DamageError, FileError } from "../store/errors.ts";
import type { MetadataStore } from "../store/metadata-store.ts";
import { isRefusal } from "../store/objects.ts";
import {
  type Extent,
  extentTable,
  type Inode,
  OBJECT_SIZE,
  RESERVED_TABLE,
} from "../store/schema.ts";
import { type DataObjectOptions, DataObjects } from "./data-objects.ts";
import {
  findExtent,
  hasTruncatedExtents,
  listExtents,
  type PlacedExtent,
  seekExtents,
  shortenExtent,
} from "./extents.ts";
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
import type {
  Caller,
  FileSystemOptions,
  Outcome,
  ReadResult,
  SeekResult,
  SeekTarget,
} from "./types.ts";

const MAX_CREATE_ATTEMPTS = 4;

export interface FileDataOptions extends DataObjectOptions, Pick<FileSystemOptions, "quota"> {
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
  readonly #objects: DataObjects;
  readonly #locks = new ObjectLocks();
  /** The bytes that writes in flight will add. They count against the quota. */
  #pendingBytes = 0;

  constructor(options: FileDataOptions) {
    this.#options = options;
    this.#store = options.store;
    this.#objects = new DataObjects(options);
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
        this.#objects.read(ino, extents[position], range),
      );
      if (length > 0 && length < inode.size) this.#objects.readAhead(ino, { offset, length });
      const parts = (await waitForAll(reads)).flat();
      return { inode, parts, length, isEnd: offset + length >= inode.size };
    });
  }

  /** If a write spans objects and a later one fails, the outcome is a short write. */
  write(caller: Caller, ino: number, offset: number, data: Uint8Array): Promise<Outcome> {
    return this.#withLock(`${ino}`, "shared", async () => {
      const inode = await this.#prepareChange(caller, ino, offset + data.byteLength);
      checkFileSize(offset + data.byteLength);
      if (data.byteLength > 0) await this.#clearPrivileges(caller, inode);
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
      if (lastExtent) await this.#objects.shorten(lastExtent);
      return outcome;
    });
  }

  async seek(
    caller: Caller,
    ino: number,
    start: number,
    target: SeekTarget,
  ): Promise<SeekResult | undefined> {
    for (let from = start; ; ) {
      const { size, offset, isFinal } = await this.#store.transact((transaction) => {
        const inode = requireInode(transaction, ino);
        const { size } = inode;
        checkDataAccess(caller, inode, "read");
        if (from >= size) return { size, offset: size, isFinal: true };
        return { size, ...seekExtents(transaction, inode, from, target) };
      });
      if ((target === "data" ? offset : start) >= size) return undefined;
      if (isFinal) return { offset, isEnd: offset === size };
      from = offset;
    }
  }

  /** Releases the lock between batches of extents, so that a large range does not stall the file. */
  async deallocate(caller: Caller, ino: number, { offset, length }: ByteRange): Promise<Outcome> {
    for (let from = offset; ; ) {
      const { outcome, next } = await this.#withLock(`${ino}`, "exclusive", () =>
        this.#deallocateBatch(caller, ino, from, offset + length),
      );
      if (next === undefined) return outcome;
      from = next;
    }
  }

  dropPrefetched(): void {
    this.#objects.dropPrefetched();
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

  /** Returns the offset at which to continue, if the range has more extents. */
  async #deallocateBatch(caller: Caller, ino: number, from: number, until: number) {
    const { inode, extents, next } = await this.#store.transact((transaction) => {
      const inode = requireInode(transaction, ino);
      checkDataAccess(caller, inode, "write");
      // A new hole would be unreadable, like those that the lost extents have left (invariant F8).
      if (inode.hasLostExtents) throw new DamageError(`inode ${ino} has lost extents`);
      return { inode, ...listExtents(transaction, inode, from, until) };
    });
    await this.#clearPrivileges(caller, inode);
    const keptLengths = new Map<PlacedExtent, number>();
    for (const extent of extents) {
      const offset = Math.max(0, from - extent.start);
      const end = until - extent.start;
      if (end < extent.length) await this.#objects.zero(ino, extent, offset, end);
      // Dropping the zeros before the hole too releases an object that is deallocated in pieces.
      else keptLengths.set(extent, await this.#objects.findDataEnd(ino, extent, offset));
    }
    const outcome = await this.#options.modify(caller, (context) => {
      const before = requireInode(context.transaction, ino);
      let { usedBytes } = before;
      for (const [extent, length] of keptLengths)
        usedBytes -= shortenExtent(context.transaction, ino, extent, length);
      const changes = { usedBytes, mode: modeAfterWrite(caller, before), mtimeNs: context.nowNs };
      const outcome = { value: 0, file: updateInode(context, before, changes) };
      return next === undefined ? recordReply(context, outcome) : outcome;
    });
    for (const [{ object }, length] of keptLengths)
      if (length > 0) await this.#objects.shorten({ object, length });
    return { outcome, next };
  }

  /** New data is visible before its commit, and must never run with the file's old privileges. */
  async #clearPrivileges(caller: Caller, inode: Inode): Promise<void> {
    if (modeAfterWrite(caller, inode) === inode.mode) return;
    await this.#options.modify(caller, (context) => {
      const current = requireInode(context.transaction, inode.ino);
      updateInode(context, current, { mode: modeAfterWrite(caller, current) });
    });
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
    await this.#objects.write(write, result.object, [createWriteGuard(write, result)]);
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
      await this.#objects.write(write, object, firstSteps);
      return await modify(write.caller, (context) => {
        const { transaction } = context;
        if (previous === undefined) transaction.delete(RESERVED_TABLE, object);
        transaction.put(extentTable(write.ino), write.index, { object, length });
        transaction.onCommit = endPending;
        return commitWrite(context, write, addedBytes);
      });
    } catch (error) {
      endPending();
      // After a timeout the object may still appear, so it stays reserved until the next open.
      if (previous === undefined && isFinal(error)) await allocator.discard([object]);
      throw error;
    }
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

/** A write must neither recreate a removed file's object, nor replace lost data with zeros. */
function createWriteGuard({ offset }: ObjectWrite, { length }: Extent): ObjectStep {
  return { type: "assertMinSize", size: Math.min(offset, length) };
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
