/**
 * The items of a file system's backup, and their reader (invariant P25).
 *
 * Each inode is one item, with the key INO. Its blob includes the contents if they are small.
 * Otherwise each extent (the data of one object), or each page of directory entries, is a child
 * item with the key INO/INDEX. Small blobs are stored together in *packs*; see repository/tree.ts.
 */
import { isOperationError } from "../../../cluster/base/operation-error.ts";
import { isValidPeriod } from "../../../cluster/coordination/history-clock.ts";
import {
  bytes,
  type Codec,
  list,
  record,
  str,
  type TypeOf,
  tryDecode,
  u53,
} from "../../../cluster/wire/codec.ts";
import { versioned } from "../../../cluster/wire/versioned.ts";
import { fileSystemRecord } from "../../../fs/catalog/record.ts";
import { MAX_INO } from "../../../fs/check/repair.ts";
import { hashName, KEYS_PER_HASH } from "../../../fs/core/directories.ts";
import * as limits from "../../../fs/core/types.ts";
import { byteString, inodeCodec, measureXattr, OBJECT_SIZE } from "../../../fs/store/schema.ts";
import { damagedBackup, type TreeItem, type TreeReader } from "../../repository/tree.ts";

export const MAX_PAGE_ENTRIES = 1_024;
/** A reader prefetches once per this many inodes, up to PREFETCHED_PACKS or PREFETCHED_ITEMS. */
const PREFETCH_INTERVAL = 64;
const PREFETCHED_PACKS = 8;
const PREFETCHED_ITEMS = 1_024;

/** Describes the file system. The record's `secret`, which authenticates NFS handles, is empty. */
export const fileTreeHeader = versioned(
  1,
  record({ record: fileSystemRecord, pool: str, nextIno: u53, inodeCount: u53 }),
);

/** Entries are in the order of their hashes. */
export const entryPage = list(record({ name: byteString, ino: u53 }), { max: MAX_PAGE_ENTRIES });
const xattrs = list(record({ name: byteString, value: byteString }), { max: limits.MAX_XATTRS });
/** `contents` is the only extent or page of a small inode, and is otherwise empty. */
export const savedInode = versioned(1, record({ inode: inodeCodec, xattrs, contents: bytes }));
export type SavedInode = TypeOf<typeof savedInode>;

/** An extent or a page of entries. Small parts are packed with the inodes, and have no digest. */
export interface SavedPart {
  readonly index: number;
  readonly length: number;
  readonly digest?: string | undefined;
  /** Returns undefined if the part is damaged in the backup. */
  read(): Promise<Uint8Array | undefined>;
}

/** Keys sort by number, because they start with the number of digits. */
export function formatKey(number: number): string {
  const digits = number.toString(36);
  return digits.length.toString(36) + digits;
}

/** `index` is undefined for the item of an inode itself. */
export function parseKey(key: string) {
  const [ino = 0, index] = key.split("/").map((part) => Number.parseInt(part.slice(1), 36));
  return { ino, index };
}

/** Reads `isDirectory`, which is the first byte of `itemValue` in source.ts. */
export const isDirectoryItem = ({ value }: TreeItem) => value[0] === 1;

export function checkSaved(isValid: unknown, ino: number): asserts isValid {
  if (!isValid) throw damagedBackup(`inode ${ino} of the backup`);
}

const isText = (text = "", maxSize = limits.MAX_NAME_SIZE) =>
  text !== "" && text.length <= maxSize && !text.includes("\0");

const isEntryName = (name: string) =>
  isText(name) && name !== "." && name !== ".." && !name.includes("/");

/**
 * Reads and validates the items of a backup. A lost item is returned as undefined, so that a
 * restore can continue without it. An item that no file system could have is an error.
 */
export class FileTreeReader {
  readonly items: TreeReader;
  #inodeCount = 0;

  constructor(items: TreeReader) {
    this.items = items;
  }

  readHeader() {
    const header = tryDecode(fileTreeHeader, this.items.tree.header);
    const damageError = () => damagedBackup("the header of the backup");
    if (header === undefined || header.nextIno > MAX_INO) throw damageError();
    const { id, historyMs = 0 } = header.record;
    if (!/^\w{1,40}$/.test(id) || !isValidPeriod(historyMs)) throw damageError();
    return header;
  }

  async readInode(item: TreeItem): Promise<SavedInode | undefined> {
    const { ino } = parseKey(item.key);
    this.#inodeCount += 1;
    // Ignore a failed prefetch. The read that needs the chunk retries it, and reports the error.
    if (this.#inodeCount % PREFETCH_INTERVAL === 0) this.#prefetch(item.key).catch(() => {});
    const blob = await this.#readBlob(item);
    if (blob === undefined) return undefined;
    const saved = decodeSaved(savedInode, blob, ino);
    const { inode, xattrs } = saved;
    const { type, size, target, xattrBytes = 0 } = inode;
    const maxSize = type === "file" ? limits.MAX_FILE_SIZE : limits.MAX_DIRECTORY_ENTRIES;
    checkSaved(inode.ino === ino && inode.mode <= 0o7777 && size <= maxSize, ino);
    checkSaved((type === "directory") === isDirectoryItem(item), ino);
    checkSaved(type === "symlink" ? isText(target, limits.MAX_TARGET_SIZE) : !target, ino);
    const valid = xattrs.filter((x) => isText(x.name) && x.value.length <= limits.MAX_XATTR_SIZE);
    // The counts differ if an attribute is invalid, or if a name occurs twice.
    checkSaved(new Set(valid.map(({ name }) => name)).size === xattrs.length, ino);
    const total = xattrs.reduce((sum, each) => sum + measureXattr(each), 0);
    checkSaved(total === xattrBytes && total <= limits.MAX_XATTR_BYTES, ino);
    return saved;
  }

  /**
   * Yields the extents of a regular file. Yields undefined for each lost one, and once more at the
   * end if the lengths do not add up to the inode's total.
   */
  async *listExtents(saved: SavedInode) {
    const { ino, type, size, usedBytes, isTrimming } = saved.inode;
    if (type !== "file") return;
    let total = 0;
    for await (const part of this.#listParts(saved)) {
      const { index = 0, length = 0 } = part ?? {};
      checkSaved(length <= Math.min(OBJECT_SIZE, size - index * OBJECT_SIZE), ino);
      total += length;
      yield part;
    }
    if (total !== usedBytes && !isTrimming) yield undefined;
  }

  /**
   * Yields the readable pages of a directory, and skips lost ones silently. To detect a loss,
   * compare the number of entries with the inode's size. Each entry comes with its key in the
   * directory's table: the name's hash plus the number of earlier names with that hash.
   */
  async *listEntries(saved: SavedInode) {
    const { ino, size } = saved.inode;
    let count = 0;
    let lastHash = -1;
    /** The names so far that have `lastHash`. */
    let colliding: string[] = [];
    for await (const part of this.#listParts(saved)) {
      const blob = await part?.read();
      if (blob === undefined) continue;
      const page = [];
      for (const entry of decodeSaved(entryPage, blob, ino)) {
        const { name } = entry;
        const hash = hashName(name);
        count += 1;
        checkSaved(isEntryName(name) && count <= size && hash >= lastHash, ino);
        if (hash > lastHash) colliding = [];
        checkSaved(!colliding.includes(name) && colliding.length < KEYS_PER_HASH, ino);
        page.push({ key: hash + colliding.length, entry });
        colliding.push(name);
        lastHash = hash;
      }
      yield page;
    }
  }

  async *#listParts(saved: SavedInode): AsyncGenerator<SavedPart | undefined> {
    const { inode, contents } = saved;
    const { ino, size } = inode;
    if (size === 0) return;
    if (contents.length > 0) {
      yield { index: 0, length: contents.length, read: async () => contents };
      return;
    }
    const from = `${formatKey(ino)}/`;
    for await (const items of this.items.scan({ from, until: formatKey(ino + 1) }))
      for (const item of items) {
        const { index = -1 } = parseKey(item.key);
        const length = item.flaw ? 0 : item.blob?.length;
        if (!length) {
          yield undefined;
          continue;
        }
        checkSaved(index >= 0 && item.key === from + formatKey(index), ino);
        yield { index, length, digest: item.blob?.digest, read: () => this.#readBlob(item) };
      }
  }

  async #prefetch(from: string): Promise<void> {
    const packs = new Set<number>();
    let count = 0;
    for await (const items of this.items.scan({ from }))
      for (const item of items) {
        count += 1;
        if (count > PREFETCHED_ITEMS || packs.size === PREFETCHED_PACKS) return;
        // A blob with a digest has a chunk of its own, and is not in a pack.
        if (!item.blob || item.blob.digest || packs.has(item.blob.position)) continue;
        packs.add(item.blob.position);
        this.#readBlob(item).catch(() => {});
      }
  }

  /** Returns undefined if the item was damaged in the cluster, or is damaged on the remote. */
  async #readBlob(item: TreeItem): Promise<Uint8Array | undefined> {
    try {
      return item.flaw ? undefined : await this.items.readBlob(item);
    } catch (error) {
      if (isOperationError(error) && error.reason === "DamagedBackup") return undefined;
      throw error;
    }
  }
}

function decodeSaved<T>(codec: Codec<T>, blob: Uint8Array, ino: number): T {
  const value = tryDecode(codec, blob);
  checkSaved(value, ino);
  return value;
}
