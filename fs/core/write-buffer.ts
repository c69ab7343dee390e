/**
 * Holds the writes that are answered before they are durable, and flushes them object by object
 * (invariant F26).
 *
 * An object is flushed once it is complete, after FLUSH_DELAY_MS, or when a call needs its data. It
 * has one flush at a time, which joins all the pieces that it has received until then.
 *
 * A write gets its times when it is buffered. Attribute reads add them and the pending size to the
 * stored inode, so they never wait for data. The next change of the inode stores the times.
 */
import type { ByteRange } from "../../client/striping.ts";
import type { Timer } from "../../cluster/base/clock.ts";
import { waitForAll } from "../../cluster/base/concurrency.ts";
import { Waiters } from "../../cluster/base/waiters.ts";
import { HostBudget } from "../state/collections.ts";
import { FileError } from "../store/errors.ts";
import { isStall } from "../store/objects.ts";
import { CLIENT_ID_SIZE } from "../store/reply-cache.ts";
import { type ByteString, type Inode, OBJECT_SIZE } from "../store/schema.ts";
import type { MetadataTransaction } from "../store/transaction.ts";
import type { FileData, FileDataOptions } from "./file-data.ts";
import {
  type CallContext,
  changeOf,
  findInode,
  requireInode,
  touchInode,
  updateInode,
} from "./inodes.ts";
import { checkDataAccess, modeAfterWrite } from "./permissions.ts";
import { type Caller, type FileSystemOptions, MAX_FILE_SIZE, SUPERUSER } from "./types.ts";
import { findRuns, joinRun, type Piece, type Run, splitWrite } from "./write-runs.ts";

/** An incomplete object waits this long for more data, and a stalled one for its next attempt. */
export const FLUSH_DELAY_MS = 2_000;
/** Nothing is buffered for this long after a loss, so that resent writes get the real error. */
export const LOSS_PAUSE_MS = 60_000;
export const WRITE_MEMORY = { max: 64 << 20, maxPerHost: 32 << 20, reservePerHost: 4 << 20 };
/** Charged in addition to a piece's buffer. It also bounds the operations that flushes send. */
const PIECE_COST = 16 << 10;
/** Stands for all files. No inode has this number. */
export const ALL_FILES = 0;
const WHOLE_FILE: ByteRange = { offset: 0, length: MAX_FILE_SIZE };

/** Bounds the buffered writes of all file systems that a server has open. */
export const createWriteBudget = () => new HostBudget(WRITE_MEMORY);

export interface WriteBufferOptions
  extends FileSystemOptions,
    Pick<FileDataOptions, "store" | "modify"> {
  readonly data: FileData;
  readonly report: (error: unknown) => void;
}

export interface WriteRequest {
  readonly offset: number;
  readonly data: Uint8Array;
  /** Declines a write that starts within the stored data. */
  readonly onlyAppends: boolean;
}

interface BufferedWrite {
  readonly callId: ByteString | undefined;
  readonly host: string;
  readonly length: number;
  /** The pieces that are not in the journal yet. */
  uncommittedCount: number;
}

interface BufferedPiece extends Piece {
  readonly write: BufferedWrite;
}

interface BufferedObject {
  readonly file: BufferedFile;
  readonly index: number;
  /** Oldest first. A piece stays until it is durable or lost. */
  pieces: BufferedPiece[];
  /** The end of the furthest piece. The flushes add at most this much to the file's usage. */
  end: number;
  /** The bytes that have arrived since the latest flush started. */
  newBytes: number;
  flush: Promise<void> | undefined;
  timer: Timer | undefined;
}

interface BufferedFile {
  readonly ino: number;
  readonly objects: Map<number, BufferedObject>;
  readonly flushEnded: Waiters;
  /** The size and times after the latest write. */
  latest: Pick<Inode, "size" | "mtimeNs" | "ctimeNs" | "change">;
  /** The last journal record that may have changed the inode, other than by a flush. */
  sequence: number;
  /** The sum of the objects' `end`. */
  reservedBytes: number;
  isStalled: boolean;
}

export class WriteBuffer {
  readonly #options: WriteBufferOptions;
  readonly #files = new Map<number, BufferedFile>();
  /** The running calls of `suspend`, counted by inode. */
  readonly #suspensions = new Map<number, number>();
  #reservedBytes = 0;
  #verifier: bigint | undefined;
  #lastLoss: { readonly error: unknown; readonly atMs: number } | undefined;
  #isClosed = false;

  constructor(options: WriteBufferOptions) {
    this.#options = options;
  }

  get isEmpty(): boolean {
    return this.#files.size === 0;
  }

  /** The most that the buffered writes can add to the file system's usage. */
  get reservedBytes(): number {
    return this.#reservedBytes;
  }

  /** Random for each open of the file system, and again after each loss. */
  get verifier(): bigint {
    this.#verifier ??= Buffer.from(this.#options.randomBytes(8)).readBigUInt64BE();
    return this.#verifier;
  }

  get lastLoss(): { readonly error: unknown } | undefined {
    return this.#lastLoss;
  }

  /** Adds the times of buffered writes to a stored inode, unless it has them or later ones. */
  withTimes(inode: Inode): Inode {
    const latest = this.#files.get(inode.ino)?.latest;
    if (latest === undefined || changeOf(inode) >= changeOf(latest)) return inode;
    return { ...inode, mtimeNs: latest.mtimeNs, ctimeNs: latest.ctimeNs, change: latest.change };
  }

  /** Returns a stored inode as clients see it. The result must never be stored. */
  present(inode: Inode): Inode {
    const file = this.#files.get(inode.ino);
    if (file === undefined) return inode;
    const size = Math.max(inode.size, file.latest.size);
    // Programs such as tar take a file without blocks for one large hole.
    const estimate = Math.min(size, inode.usedBytes + file.reservedBytes);
    return { ...this.withTimes(inode), size, usedBytes: Math.max(inode.usedBytes, estimate) };
  }

  hasFile(ino: number): boolean {
    return this.#files.has(ino);
  }

  /** Whether the call is a retransmission of a write that is still buffered. */
  hasCall({ callId }: Caller, ino: number, range: ByteRange): boolean {
    if (callId === undefined) return false;
    return this.#listObjects(ino, range).some(({ pieces }) =>
      pieces.some(({ write }) => write.callId === callId),
    );
  }

  /** Returns undefined if the caller has to store the write itself. */
  async add(caller: Caller, ino: number, { offset, data, onlyAppends }: WriteRequest) {
    const { writeBudget, modify } = this.#options;
    const range = { offset, length: data.length };
    const host = caller.callId?.slice(0, CLIENT_ID_SIZE) ?? "";
    const pieces = splitWrite(offset, data);
    const cost = pieces.reduce((sum, piece) => sum + costOf(piece), 0);
    const hasRoom = () => writeBudget.findShortage(host, cost) === undefined;
    // A writer that outruns the OSDs waits until its own flushes free memory, at most once for each
    // buffered object. Unbuffered writes would be slower.
    for (let turns = this.#files.get(ino)?.objects.size ?? 0; turns > 0 && !hasRoom(); turns--)
      await this.#waitForFlush(ino);
    return await modify(caller, (context) => {
      const inode = requireInode(context.transaction, ino);
      checkDataAccess(caller, inode, "write");
      const isWanted = !onlyAppends || offset >= inode.size;
      if (!isWanted || !hasRoom() || !this.#mayBuffer(caller, inode, range)) {
        // The caller reads the inode again, and waits for the journal then.
        context.transaction.dependOnlyOn(0);
        return undefined;
      }
      const { callId } = caller;
      const write = { callId, host, length: data.length, uncommittedCount: pieces.length };
      const before = this.present(inode);
      const file = this.#touchFile(context, inode, offset + data.length);
      for (const piece of pieces) this.#addPiece(file, { write, ...piece });
      const after = this.present(inode);
      return { value: data.length, file: { before, after }, verifier: this.verifier };
    });
  }

  /**
   * Waits until the writes that the objects of this range have now are durable or lost. Rejects if a
   * PG has stalled, and then keeps its writes.
   */
  async flush(ino: number, range = WHOLE_FILE): Promise<void> {
    await waitForAll(this.#listObjects(ino, range).map((object) => this.#flushObject(object)));
  }

  /** Flushes a file or ALL_FILES, and buffers no write to it until `body` has ended. */
  async suspend<T>(ino: number, body: () => Promise<T>): Promise<T> {
    const suspensions = this.#suspensions;
    suspensions.set(ino, (suspensions.get(ino) ?? 0) + 1);
    try {
      if (!this.isEmpty) await this.flush(ino);
      return await body();
    } finally {
      const count = (suspensions.get(ino) ?? 0) - 1;
      if (count > 0) suspensions.set(ino, count);
      else suspensions.delete(ino);
    }
  }

  /** Makes a last attempt to flush each write, and drops those that fail. Never rejects. */
  close(): Promise<void> {
    this.#isClosed = true;
    // A flush that was already running may have stalled, and kept its writes.
    return this.flush(ALL_FILES).catch(() => this.flush(ALL_FILES));
  }

  /** A write that is likely to fail, or that changes the mode, has to be stored before its reply. */
  #mayBuffer(caller: Caller, inode: Inode, range: ByteRange): boolean {
    const { clock, isDataPoolFull } = this.#options;
    if (range.length === 0 || range.offset + range.length > MAX_FILE_SIZE) return false;
    if (this.#isClosed || this.#suspensions.has(ALL_FILES) || this.#suspensions.has(inode.ino))
      return false;
    if (this.#lastLoss && clock.nowMs() < this.#lastLoss.atMs + LOSS_PAUSE_MS) return false;
    if (this.#files.get(inode.ino)?.isStalled || inode.hasLostExtents) return false;
    if (modeAfterWrite(caller, inode) !== inode.mode) return false;
    return !isDataPoolFull() && this.#fitsQuota(range);
  }

  /** Whether the quota has room for a write, whatever it and the buffered ones will add. */
  #fitsQuota({ offset, length }: ByteRange): boolean {
    const { store, data, quota } = this.#options;
    const { maxBytes } = quota();
    const growth = (offset % OBJECT_SIZE) + length;
    return maxBytes === 0 || store.counters.usedBytes + data.pendingBytes + growth <= maxBytes;
  }

  #touchFile({ transaction, nowNs }: CallContext, inode: Inode, end: number): BufferedFile {
    const file = this.#files.get(inode.ino) ?? {
      ino: inode.ino,
      objects: new Map(),
      flushEnded: new Waiters(),
      latest: inode,
      sequence: transaction.readSequence,
      reservedBytes: 0,
      isStalled: false,
    };
    // The reply waits for the inode's last change (invariant F1), unless that was a flush. A flush
    // stores only what earlier replies have already shown.
    const hasOtherChange = changeOf(inode) > changeOf(file.latest);
    if (hasOtherChange) file.sequence = transaction.readSequence;
    transaction.dependOnlyOn(file.sequence);
    const size = Math.max(file.latest.size, end);
    file.latest = touchInode(this.withTimes(inode), { size, mtimeNs: nowNs }, nowNs);
    this.#files.set(inode.ino, file);
    return file;
  }

  #addPiece(file: BufferedFile, piece: BufferedPiece): void {
    const { index, offset, length } = piece;
    const object: BufferedObject = file.objects.get(index) ?? {
      file,
      index,
      pieces: [],
      end: 0,
      newBytes: 0,
      flush: undefined,
      timer: undefined,
    };
    file.objects.set(index, object);
    this.#options.writeBudget.charge(piece.write.host, costOf(piece));
    this.#reserve(object, Math.max(object.end, offset + length));
    object.pieces.push(piece);
    object.newBytes += length;
    this.#schedule(object, object.newBytes >= OBJECT_SIZE ? 0 : FLUSH_DELAY_MS);
  }

  #reserve(object: BufferedObject, end: number): void {
    object.file.reservedBytes += end - object.end;
    this.#reservedBytes += end - object.end;
    object.end = end;
  }

  /** A stalled flush schedules its own retry, so its error needs no handling. */
  #schedule(object: BufferedObject, delayMs: number): void {
    const start = () => void this.#flushObject(object).catch(() => {});
    if (delayMs === 0) start();
    else object.timer ??= this.#options.clock.after(delayMs, start);
  }

  #listObjects(ino: number, { offset, length }: ByteRange): BufferedObject[] {
    if (ino === ALL_FILES)
      return [...this.#files.values()].flatMap(({ objects }) => [...objects.values()]);
    const objects = [...(this.#files.get(ino)?.objects.values() ?? [])];
    return objects.filter(
      ({ index }) => index * OBJECT_SIZE < offset + length && (index + 1) * OBJECT_SIZE > offset,
    );
  }

  /** Waits for the end of any flush of the file. If none is running, this starts them all. */
  async #waitForFlush(ino: number): Promise<void> {
    const file = this.#files.get(ino);
    if (file === undefined || file.isStalled) return;
    const objects = [...file.objects.values()];
    if (objects.every(({ flush }) => flush === undefined))
      for (const object of objects) this.#schedule(object, 0);
    await file.flushEnded.wait();
  }

  /** Takes at most two flushes: one that is running, and one that has all the current pieces. */
  async #flushObject(object: BufferedObject): Promise<void> {
    const newest = object.pieces.at(-1);
    do {
      object.flush ??= this.#storePieces(object).finally(() => this.#endFlush(object));
      await object.flush;
    } while (newest !== undefined && object.pieces.includes(newest));
  }

  async #storePieces(object: BufferedObject): Promise<void> {
    object.timer?.cancel();
    object.timer = undefined;
    object.newBytes = 0;
    await waitForAll(findRuns(object.pieces).map((run) => this.#storeRun(object, run)));
  }

  async #storeRun(object: BufferedObject, run: Run<BufferedPiece>): Promise<void> {
    const { data, writeBudget } = this.#options;
    const { file, index } = object;
    const { offset, length, pieces } = run;
    try {
      await data.flush(file.ino, { index, offset, length, data: joinRun(run) }, (transaction) =>
        recordReplies(transaction, pieces),
      );
    } catch (error) {
      if (isStall(error) && !this.#isClosed) {
        file.isStalled = true;
        throw error;
      }
      await this.#recordLoss(file.ino, pieces, error);
    }
    const ended = new Set(pieces);
    object.pieces = object.pieces.filter((piece) => !ended.has(piece));
    for (const piece of pieces) writeBudget.charge(piece.write.host, -costOf(piece));
  }

  #endFlush(object: BufferedObject): void {
    const { file } = object;
    object.flush = undefined;
    object.timer?.cancel();
    object.timer = undefined;
    if (object.pieces.length > 0) this.#schedule(object, FLUSH_DELAY_MS);
    else {
      this.#reserve(object, 0);
      file.objects.delete(object.index);
      if (file.objects.size === 0) this.#files.delete(file.ino);
    }
    file.flushEnded.wakeAll();
  }

  async #recordLoss(ino: number, pieces: readonly BufferedPiece[], error: unknown): Promise<void> {
    const { clock, log, name, store, modify, report } = this.#options;
    const code = error instanceof FileError ? error.code : undefined;
    // The data of a removed file is not lost.
    if (code === "STALE") return;
    if (this.#lastLoss === undefined || clock.nowMs() >= this.#lastLoss.atMs + LOSS_PAUSE_MS)
      log.warn(`cannot store buffered writes in file system ${name}; clients will resend them`, {
        error,
      });
    this.#verifier = undefined;
    this.#lastLoss = { error, atMs: clock.nowMs() };
    report(error);
    if (code === undefined) return;
    // A late copy of a lost write must not execute (invariant F3), and times must not go back.
    await modify(SUPERUSER, (context) => {
      const { transaction } = context;
      for (const { callId } of new Set(pieces.map(({ write }) => write)))
        if (callId !== undefined && store.findReply(callId) === undefined)
          transaction.replies.push({ callId, error: code, value: 0 });
      const inode = findInode(transaction, ino);
      if (inode !== undefined) updateInode(context, inode, {});
    }).catch(report);
  }
}

function costOf({ data }: Piece): number {
  return PIECE_COST + data.buffer.byteLength;
}

/** Journals the reply to a write together with its last piece (invariant F3). */
function recordReplies(transaction: MetadataTransaction, pieces: readonly BufferedPiece[]): void {
  for (const { write } of pieces)
    if (write.callId !== undefined && write.uncommittedCount === 1)
      transaction.replies.push({ callId: write.callId, error: undefined, value: write.length });
  const { onCommit } = transaction;
  transaction.onCommit = () => {
    onCommit?.();
    for (const { write } of pieces) write.uncommittedCount -= 1;
  };
}
