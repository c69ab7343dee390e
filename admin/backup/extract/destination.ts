/**
 * The directory into which a backup is extracted (invariant P36).
 *
 * A file is written under a temporary name, verified, synced, and then linked to its final name,
 * which fails if that name exists. No existing file is ever opened for writing, and every directory
 * of a path is checked not to be a symbolic link. Node has no `openat`, so this does not protect
 * against another process that replaces directories during the run. The top-level directories are
 * private for that reason.
 *
 * Calls other than syncs are synchronous. That is faster, and no other entry can take a name
 * between its check and its use.
 */
import { execFileSync } from "node:child_process";
import { hash } from "node:crypto";
import * as fs from "node:fs";
import { assert } from "../../../cluster/base/assert.ts";
import {
  errorWithHint,
  isOperationError,
  isSystemError,
  OperationError,
} from "../../../cluster/base/operation-error.ts";
import { escapePath, toByteString } from "../../../fs/snapshots/files.ts";
import type { ByteString } from "../../../fs/store/schema.ts";
import type { Entry } from "./entry.ts";
import { hasContents, writeSparse } from "./file-data.ts";
import { FileSyncer } from "./file-sync.ts";
import { type Attributes, isDatabaseError, Journal } from "./journal.ts";
import { escapeName, isPlainName } from "./names.ts";

const STATE_DIRECTORY = ".kelp-extract";
const JOURNAL = "journal";
/** An interrupted file resumes at a multiple of about this much data. */
export const CHECKPOINT_BYTES = 64 << 20;
const MAX_CHECKED_DIRECTORIES = 4_096;
/** The errors of file systems without modes or hard links, such as FAT, and of too many links. */
const UNSUPPORTED = ["EPERM", "ENOTSUP", "ENOSYS", "EMLINK"];
/** Errors that concern one file. Any other, such as a full disk, ends the extraction. */
const FILE_ERRORS = /^E(?:ACCES|EXIST|FBIG|ILSEQ|INVAL|NAMETOOLONG|NOENT|NOSYS|NOTSUP|PERM)$/;
const DEVICE_TYPES = { block: "b", character: "c", fifo: "p" } as const;

const { O_NOFOLLOW, O_NONBLOCK, O_RDONLY, O_RDWR } = fs.constants;

export interface Placement {
  readonly outcome: "written" | "existing" | "skipped" | "failed";
  /** The path in the destination, if it is not the entry's own. */
  readonly file?: string | undefined;
  readonly note?: string | undefined;
}

export class Destination {
  readonly journal: Journal;
  readonly #root: ByteString;
  readonly #syncer: FileSyncer;
  readonly #isPrivileged: boolean;
  readonly #checkedDirectories = new Set<ByteString>();
  /** The files in progress that have several names, by `Entry.linkId`. */
  readonly #linkedFiles = new Map<string, Promise<unknown>>();

  /** `isPrivileged` restores owners, setuid and setgid bits, devices and FIFOs. */
  constructor(directory: string, isPrivileged: boolean) {
    fs.mkdirSync(directory, { recursive: true, mode: 0o700 });
    const root = fs.realpathSync(directory);
    this.#root = toByteString(root);
    this.#isPrivileged = isPrivileged;
    this.#ensureDirectory([STATE_DIRECTORY]);
    const state = `${root}/${STATE_DIRECTORY}`;
    this.#syncer = new FileSyncer(state);
    const names = fs.readdirSync(state);
    // SQLite follows links.
    for (const name of names.filter((each) => each.startsWith(JOURNAL)))
      if (!isSoleName(fs.lstatSync(`${state}/${name}`)))
        throw new OperationError("EXISTS", `${state}/${name} is a link; remove it`);
    this.journal = new Journal(`${state}/${JOURNAL}`);
    for (const name of names.filter((each) => /^[\da-f]{32}\.part$/.test(each)))
      if (this.journal.readCheckpoint(name) === 0) fs.rmSync(`${state}/${name}`, { force: true });
  }

  [Symbol.dispose](): void {
    this.journal.close();
  }

  /** `onLoss` receives each range that is missing from the file. */
  async add(entry: Entry, onLoss: (loss: string) => Promise<void>): Promise<Placement> {
    const { linkId } = entry;
    const add = () => this.#add(entry, onLoss).catch(describeFileError);
    if (linkId === undefined) return await add();
    // Add the names of one file in turn, so that the later ones can link to the first.
    const previous = this.#linkedFiles.get(linkId) ?? Promise.resolve();
    const adding = previous.then(add, add);
    this.#linkedFiles.set(linkId, adding);
    return await adding.finally(() => {
      if (this.#linkedFiles.get(linkId) === adding) this.#linkedFiles.delete(linkId);
    });
  }

  /** Sets the attributes of the created directories. Call it once they have their contents. */
  finishDirectories(): void {
    for (const [path, attributes] of this.journal.takeDirectories()) {
      // The owner keeps access, so that a later run can add what is missing.
      const mode = (attributes.mode ?? 0o755) | 0o700;
      try {
        this.#ensureDirectory(path.split("/"));
        this.#setAttributes(this.#locate(path), { ...attributes, mode });
      } catch (error) {
        // `add` has already reported a directory that cannot be created.
        describeFileError(error);
      }
    }
  }

  async #add(entry: Entry, onLoss: (loss: string) => Promise<void>): Promise<Placement> {
    const { names, type } = entry;
    assert(names.every(isPlainName), "the names of an entry are mapped");
    const skipReason = findSkipReason(entry, this.#isPrivileged);
    if (skipReason !== undefined) return { outcome: "skipped", note: skipReason };
    const parents = names.slice(0, -1);
    this.#ensureDirectory(parents);
    const path = names.join("/");
    if (type === "directory") {
      const isNew = this.#stat(path) === undefined;
      this.#ensureDirectory(names);
      this.journal.setAttributes(path, entry);
      return { outcome: isNew ? "written" : "existing" };
    }
    const placement = await this.#place(entry, path, onLoss);
    if (placement !== undefined) return placement;
    // The name belongs to a file of the user, or to another entry if the disk ignores case.
    const other = [...parents, escapeName(names.at(-1) as ByteString, "conflict")].join("/");
    const second = await this.#place(entry, other, onLoss);
    const file = second && (second.outcome === "failed" ? second.file : escapePath(other));
    return { outcome: "failed", file, note: "a different file has its name" };
  }

  /** Returns undefined if something else is at `path`. */
  async #place(
    entry: Entry,
    path: ByteString,
    onLoss: (loss: string) => Promise<void>,
  ): Promise<Placement | undefined> {
    const stats = this.#stat(path);
    if (stats !== undefined)
      return (await this.#isSame(entry, path, stats)) ? { outcome: "existing" } : undefined;
    if (entry.type === "symlink") {
      fs.symlinkSync(Buffer.from(entry.target ?? "", "latin1"), this.#locate(path));
      // `chmod` would follow the link.
      const { mode: _, ...attributes } = entry;
      this.#setAttributes(this.#locate(path), attributes);
      return { outcome: "written" };
    }
    if (!this.#linkToEarlierName(entry, path)) {
      const name = `${hash("sha256", path).slice(0, 32)}.part`;
      const temporary = this.#locate(`${STATE_DIRECTORY}/${name}`);
      if (entry.type === "file") {
        const state = await this.#writeFile(entry, name, temporary, onLoss);
        if (state !== "complete") return this.#setAside(entry, temporary, state === "damaged");
      } else this.#createDevice(entry, temporary);
      if (!this.#publish(temporary, path)) return undefined;
    }
    this.journal.addFile(path, fs.lstatSync(this.#locate(path)), entry.linkId);
    return { outcome: "written" };
  }

  async #isSame(entry: Entry, path: ByteString, stats: fs.Stats): Promise<boolean> {
    const { type, size, target } = entry;
    if (type === "symlink")
      return stats.isSymbolicLink() && fs.readlinkSync(this.#locate(path), "latin1") === target;
    if (type === "block") return stats.isBlockDevice();
    if (type === "character") return stats.isCharacterDevice();
    if (type === "fifo") return stats.isFIFO();
    if (!stats.isFile() || stats.size !== size) return false;
    if (this.journal.hasFile(path, stats)) return true;
    const file = fs.openSync(this.#locate(path), O_RDONLY | O_NOFOLLOW | O_NONBLOCK);
    const isSame = await hasContents(file, entry).finally(() => fs.closeSync(file));
    if (isSame) this.journal.addFile(path, stats, entry.linkId);
    return isSame;
  }

  /** Returns false if the entry needs its own copy of the data. */
  #linkToEarlierName({ linkId }: Entry, path: ByteString): boolean {
    const earlier = linkId === undefined ? undefined : this.journal.findLink(linkId);
    if (earlier === undefined) return false;
    this.#ensureDirectory(earlier.split("/").slice(0, -1));
    const stats = this.#stat(earlier);
    if (stats === undefined || !this.journal.hasFile(earlier, stats)) return false;
    return tryLink(this.#locate(earlier), this.#locate(path));
  }

  #createDevice(entry: Entry, temporary: Buffer): void {
    const { type, device } = entry;
    const numbers = type === "fifo" ? [] : [`${device?.major}`, `${device?.minor}`];
    const kind = DEVICE_TYPES[type as keyof typeof DEVICE_TYPES];
    try {
      execFileSync("mknod", ["-m", "600", `${temporary}`, kind, ...numbers], { stdio: "pipe" });
    } catch (cause) {
      const problem = `cannot create the device: ${(cause as Error).message.trim().split("\n").at(-1)}`;
      throw new OperationError("REJECTED", problem, { cause });
    }
    this.#setAttributes(temporary, entry);
  }

  /** A file is "lost" if it is damaged and has no data at all. */
  async #writeFile(
    entry: Entry,
    name: string,
    temporary: Buffer,
    onLoss: (loss: string) => Promise<void>,
  ): Promise<"complete" | "damaged" | "lost"> {
    const isLarge = entry.size >= CHECKPOINT_BYTES;
    const from = isLarge ? this.#findResumeOffset(name, temporary) : 0;
    const file = fs.openSync(temporary, from > 0 ? O_RDWR | O_NOFOLLOW : "wx+", 0o600);
    let [isDamaged, hasData, unsyncedBytes] = [false, from > 0, 0];
    try {
      if (from > 0) fs.ftruncateSync(file, from);
      for await (const piece of entry.read(from)) {
        if ("loss" in piece) {
          isDamaged = true;
          await onLoss(piece.loss);
          continue;
        }
        writeSparse(file, piece.offset, piece.data);
        hasData = true;
        unsyncedBytes += piece.data.byteLength;
        // A checkpoint after a loss would hide the loss from the next run.
        if (isDamaged || unsyncedBytes < CHECKPOINT_BYTES) continue;
        const end = piece.offset + piece.data.byteLength;
        fs.ftruncateSync(file, end);
        await this.#syncer.sync(file);
        this.journal.setCheckpoint(name, end);
        unsyncedBytes = 0;
      }
      if (isDamaged && !hasData) return "lost";
      fs.ftruncateSync(file, entry.size);
      if (isLarge) this.journal.setCheckpoint(name, 0);
      if (!isDamaged) this.#setAttributes(temporary, entry);
      await this.#syncer.sync(file);
      return isDamaged ? "damaged" : "complete";
    } finally {
      fs.closeSync(file);
    }
  }

  /**
   * Returns the checkpoint of a temporary file, or 0 if it has none. If the file is missing, too
   * short or a link, this discards both the file and the checkpoint, and returns 0.
   */
  #findResumeOffset(name: string, temporary: Buffer): number {
    const offset = this.journal.readCheckpoint(name);
    if (offset === 0) return 0;
    const stats = fs.lstatSync(temporary, { throwIfNoEntry: false });
    if (stats !== undefined && isSoleName(stats) && stats.size >= offset) return offset;
    this.journal.setCheckpoint(name, 0);
    fs.rmSync(temporary, { force: true });
    return 0;
  }

  /** Keeps the readable parts of a file in a separate directory. */
  #setAside({ names }: Entry, temporary: Buffer, hasData: boolean): Placement {
    if (!hasData) {
      fs.unlinkSync(temporary);
      return { outcome: "failed" };
    }
    const path = ["damaged", ...names];
    this.#ensureDirectory(path.slice(0, -1));
    const isNew = this.#publish(temporary, path.join("/"));
    const note = isNew ? "the missing parts are zeros" : "a damaged copy exists, and is unchanged";
    return { outcome: "failed", file: escapePath(path.join("/")), note };
  }

  /** Moves a temporary file to `path`. If that name is taken, deletes it and returns false. */
  #publish(temporary: Buffer, path: ByteString): boolean {
    const final = this.#locate(path);
    const isFree = this.#stat(path) === undefined;
    if (isFree && !tryLink(temporary, final)) fs.renameSync(temporary, final);
    else fs.unlinkSync(temporary);
    return isFree;
  }

  #setAttributes(path: Buffer, { mode, uid, gid, modifiedMs }: Attributes): void {
    // Change the owner first, because that clears the setuid and setgid bits.
    if (this.#isPrivileged && uid !== undefined && gid !== undefined) fs.lchownSync(path, uid, gid);
    if (mode !== undefined) tryChmod(path, mode & (this.#isPrivileged ? 0o7777 : 0o1777));
    // Node takes a negative number as the current time, but accepts it in a string.
    const seconds = `${modifiedMs / 1_000}`;
    fs.lutimesSync(path, seconds, seconds);
  }

  /** Creates the missing directories of a path. Throws if a component is anything else. */
  #ensureDirectory(names: readonly ByteString[]): void {
    const checked = this.#checkedDirectories;
    if (checked.has(names.join("/"))) return;
    if (checked.size >= MAX_CHECKED_DIRECTORIES) checked.clear();
    assert(names.every(isPlainName), "a directory is in the destination");
    for (let depth = 1; depth <= names.length; depth++) {
      const path = names.slice(0, depth).join("/");
      if (checked.has(path)) continue;
      const stats = this.#stat(path);
      if (stats === undefined) {
        // The top-level directories are not in the backup, and stay private.
        if (depth > 1) this.journal.addDirectory(path);
        fs.mkdirSync(this.#locate(path), depth === 1 ? 0o700 : 0o755);
      } else if (!stats.isDirectory())
        throw new OperationError("EXISTS", `${escapePath(path)} is not a directory; move it away`);
      checked.add(path);
    }
  }

  #stat(path: ByteString): fs.Stats | undefined {
    return fs.lstatSync(this.#locate(path), { throwIfNoEntry: false });
  }

  #locate(path: ByteString): Buffer {
    return Buffer.from(`${this.#root}/${path}`, "latin1");
  }
}

/** Adds advice to an error of the destination's disk or journal. Returns any other unchanged. */
export function explainDestinationError(error: unknown): unknown {
  // The journal may also fail to close after the first error.
  if (error instanceof SuppressedError) return explainDestinationError(error.suppressed);
  const isLocal = isSystemError(error) || isDatabaseError(error);
  if (!isLocal) return error;
  const hint =
    "Check that the destination is writable and has space. Repeat the command to resume.";
  return errorWithHint("IO", `cannot extract: ${error.message}`, hint, error);
}

/** Turns an error that concerns one file into a failed placement. Rethrows any other error. */
function describeFileError(error: unknown): Placement {
  const isRefused = isOperationError(error, "EXISTS") || isOperationError(error, "REJECTED");
  if (isRefused || (isSystemError(error) && FILE_ERRORS.test(error.code ?? "")))
    return { outcome: "failed", note: (error as Error).message };
  throw error;
}

function findSkipReason({ type, needsCustomerKey }: Entry, isPrivileged: boolean) {
  if (needsCustomerKey) return "it is encrypted with a customer key (SSE-C)";
  if (type === "socket") return "it is a socket";
  if (type in DEVICE_TYPES && !isPrivileged) return "devices and FIFOs need --privileged";
  return undefined;
}

/** Whether these are the stats of a regular file that has no other name. */
function isSoleName(stats: fs.Stats): boolean {
  return stats.isFile() && stats.nlink === 1;
}

function tryChmod(path: Buffer, mode: number): void {
  try {
    fs.chmodSync(path, mode);
  } catch (error) {
    if (!isUnsupported(error)) throw error;
  }
}

function isUnsupported(error: unknown): boolean {
  return isSystemError(error) && UNSUPPORTED.includes(error.code ?? "");
}

/** Returns false if the file system cannot create the link. */
function tryLink(existing: Buffer, path: Buffer): boolean {
  try {
    fs.linkSync(existing, path);
    return true;
  } catch (error) {
    if (isUnsupported(error)) return false;
    throw error;
  }
}
