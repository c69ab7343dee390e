/**
 * Writes, truncates and deallocates the data of files (invariant F4).
 *
 * A write stores its data first, and then commits the extent, size and mtime. A crash in between
 * can leave bytes beyond the extent's length, which reads ignore and the next extension removes.
 *
 * Reads and writes share a lock per file, which a truncation or deallocation takes exclusively.
 * Writes that create or extend an object also exclude each other. Removing a file takes no lock.
 *
 * A write to an object that a snapshot uses goes to a copy (invariant F18). The copy first waits for
 * the object's running overwrites, which it would otherwise lose.
 */

import { type ByteRange, type ObjectRange, splitRange } from "../../client/striping.ts";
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
import { isShared } from "../store/versions.ts";
import { type DataObjects, ZEROS } from "./data-objects.ts";
import {
  findExtent,
  hasTruncatedExtents,
  listExtents,
  type PlacedExtent,
  releaseObject,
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
import type { OverwriteGate } from "./overwrite-gate.ts";
import { checkDataAccess, modeAfterWrite } from "./permissions.ts";
import type { Caller, FileSystemOptions, Outcome } from "./types.ts";

const MAX_CREATE_ATTEMPTS = 4;

export interface FileDataOptions extends Pick<FileSystemOptions, "quota"> {
  readonly store: MetadataStore;
  readonly objects: DataObjects;
  readonly overwrites: OverwriteGate;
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
    this.#objects = options.objects;
  }

  /** Runs a read while no truncation or deallocation of the file is running. */
  withReadLock<T>(ino: number, read: () => Promise<T>): Promise<T> {
    return this.#withLock(`${ino}`, "shared", read);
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
        const { isTrimming } = inode;
        const write = { caller, ino, data: part, writtenCount, isLast, isTrimming, ...range };
        try {
          outcome = await this.#options.overwrites.run((mayOverwrite) =>
            this.#writeObject(write, mayOverwrite),
          );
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
        const canShorten = hasShrunk && !isShared(transaction, ino, index);
        return { outcome, lastExtent: canShorten && transaction.get(extentTable(ino), index) };
      });
      if (lastExtent) await this.#objects.shorten(lastExtent);
      return outcome;
    });
  }

  /** Releases the lock between batches of extents, so that a large range does not stall the file. */
  async deallocate(caller: Caller, ino: number, { offset, length }: ByteRange): Promise<Outcome> {
    for (let from = offset; ; ) {
      const { outcome, next } = await this.#withLock(`${ino}`, "exclusive", () =>
        this.#options.overwrites.run((mayOverwrite) =>
          this.#deallocateBatch(caller, ino, { from, until: offset + length }, mayOverwrite),
        ),
      );
      if (next === undefined) return outcome;
      from = next;
    }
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
  async #deallocateBatch(
    caller: Caller,
    ino: number,
    { from, until }: { from: number; until: number },
    mayOverwrite: boolean,
  ) {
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
      const hole = { caller, ino, offset, length: end - offset };
      if (end < extent.length) await this.#zero(extent, hole, mayOverwrite);
      // Dropping the zeros before the hole too releases an object that is deallocated in pieces.
      else keptLengths.set(extent, await this.#objects.findDataEnd(ino, extent, offset));
    }
    const { outcome, unshared } = await this.#options.modify(caller, (context) => {
      const before = requireInode(context.transaction, ino);
      let { usedBytes } = before;
      const unshared: Extent[] = [];
      for (const [extent, length] of keptLengths) {
        usedBytes -= shortenExtent(context.transaction, ino, extent, length);
        if (length > 0 && !isShared(context.transaction, ino, extent.start / OBJECT_SIZE))
          unshared.push({ object: extent.object, length });
      }
      const changes = { usedBytes, mode: modeAfterWrite(caller, before), mtimeNs: context.nowNs };
      const outcome = { value: 0, file: updateInode(context, before, changes) };
      if (next === undefined) recordReply(context, outcome);
      return { outcome, unshared };
    });
    for (const extent of unshared) await this.#objects.shorten(extent);
    return { outcome, next };
  }

  /** Requires the file's exclusive lock. */
  async #zero(
    extent: PlacedExtent,
    hole: Pick<ObjectWrite, "caller" | "ino" | "offset" | "length">,
    mayOverwrite: boolean,
  ): Promise<void> {
    const { ino, offset, length } = hole;
    const index = extent.start / OBJECT_SIZE;
    const needsCopy = await this.#store.transact((transaction) => {
      // A snapshot can still use the object of a file that has been removed meanwhile.
      requireInode(transaction, ino);
      return !mayOverwrite || isShared(transaction, ino, index);
    });
    if (!needsCopy) return await this.#objects.zero(ino, extent, offset, offset + length);
    const data = ZEROS.subarray(0, length);
    const write = { index, data, writtenCount: 0, isLast: false, isTrimming: false, ...hole };
    await this.#createObject(write, extent);
  }

  /** New data is visible before its commit, and must never run with the file's old privileges. */
  async #clearPrivileges(caller: Caller, inode: Inode): Promise<void> {
    if (modeAfterWrite(caller, inode) === inode.mode) return;
    await this.#options.modify(caller, (context) => {
      const current = requireInode(context.transaction, inode.ino);
      updateInode(context, current, { mode: modeAfterWrite(caller, current) });
    });
  }

  async #writeObject(write: ObjectWrite, mayOverwrite: boolean): Promise<Outcome> {
    const { ino, index, offset, length } = write;
    const overwriteLock = `${ino}.${index}.data`;
    const result = await this.#withLock(`${ino}.${index}`, "exclusive", async () => {
      const { extent, needsCopy } = await this.#store.transact((transaction) => ({
        extent: findExtent(transaction, requireInode(transaction, ino), index, offset),
        needsCopy: !mayOverwrite || isShared(transaction, ino, index),
      }));
      if (extent === undefined || needsCopy)
        return await this.#withLock(overwriteLock, "exclusive", () =>
          this.#createObject(write, extent),
        );
      if (offset + length > extent.length)
        return await this.#writeExtent(write, extent, extent.object);
      await this.#locks.acquire(overwriteLock, false);
      return extent;
    });
    if ("value" in result) return result;
    // Overwrites leave the extent as it is, so they run concurrently.
    try {
      await this.#objects.write(write, result.object, [createWriteGuard(write, result)]);
    } finally {
      this.#locks.release(overwriteLock);
    }
    return await this.#options.modify(write.caller, (context) => commitWrite(context, write, 0));
  }

  /** Retries with another object number if the PG of the new object is unavailable. */
  async #createObject(write: ObjectWrite, previous: Extent | undefined): Promise<Outcome> {
    for (let attempt = 1; ; attempt++) {
      try {
        return await this.#writeExtent(write, previous, await this.#options.allocator.allocate());
      } catch (error) {
        if (!isRefusal(error) || attempt === MAX_CREATE_ATTEMPTS) throw error;
      }
    }
  }

  /** Creates, extends or copies an extent. `object` is its current object or a reserved one. */
  async #writeExtent(
    write: ObjectWrite,
    previous: Extent | undefined,
    object: number,
  ): Promise<Outcome> {
    const { allocator, modify, quota } = this.#options;
    const length = Math.max(write.offset + write.length, previous?.length ?? 0);
    const addedBytes = length - (previous?.length ?? 0);
    const isNew = object !== previous?.object;
    let isPending = true;
    const endPending = (): void => {
      if (isPending) this.#pendingBytes -= addedBytes;
      isPending = false;
    };
    this.#pendingBytes += addedBytes;
    try {
      const maxBytes = addedBytes > 0 ? quota().maxBytes : 0;
      let { isTrimming } = write;
      while (maxBytes > 0 && this.#store.counters.usedBytes + this.#pendingBytes > maxBytes) {
        if (!isTrimming) throw new FileError("DQUOT");
        // Truncated extents count against the quota until they are released.
        isTrimming = await this.#store.transact((each) => continueTrim(each, write.ino));
      }
      await this.#storeData(write, previous, object);
      return await modify(write.caller, (context) => {
        const { transaction } = context;
        if (isNew) transaction.delete(RESERVED_TABLE, object);
        if (isNew && previous) releaseObject(transaction, write.ino, write.index, previous.object);
        transaction.put(extentTable(write.ino), write.index, { object, length });
        transaction.onCommit = endPending;
        return commitWrite(context, write, addedBytes);
      });
    } catch (error) {
      endPending();
      // After a timeout the object may still appear, so it stays reserved until the next open.
      if (isNew && isFinal(error)) await allocator.discard([object]);
      throw error;
    }
  }

  #storeData(write: ObjectWrite, previous: Extent | undefined, object: number): Promise<void> {
    if (previous === undefined) return this.#objects.write(write, object, []);
    if (previous.object !== object) return this.#objects.copyAndWrite(write, previous, object);
    return this.#objects.write(write, object, [
      createWriteGuard(write, previous),
      { type: "truncate", size: previous.length },
    ]);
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
