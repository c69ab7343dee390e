/**
 * Lists a snapshot's inodes as the items of a backup (see format.ts), and compares a backup with them.
 *
 * A *segment* is a range of inodes. The tree writer skips a range whose segments have the same
 * *versions* as in the last backup (invariant P32). Listing a range changes what `readVersion` and
 * `census.findLoss` return, so the writer must record a version only after it has listed the range,
 * and call `findLoss` last. `TreeSource` and `Census` in tree-writer.ts require that order.
 *
 * Damage in the file system does not fail the backup. An item whose `read` returns undefined is
 * recorded as lost.
 */
import { hash } from "node:crypto";
import { readAhead } from "../../../block/transfer/changes.ts";
import { EMPTY_BYTES, equalBytes } from "../../../cluster/base/bytes.ts";
import { coalesce } from "../../../cluster/base/concurrency.ts";
import { bool, encode, record, u32, u64 } from "../../../cluster/wire/codec.ts";
import { findSlot, KEYS_PER_HASH } from "../../../fs/core/directories.ts";
import { changeOf } from "../../../fs/core/inodes.ts";
import { scanTable } from "../../../fs/core/snapshot-source.ts";
import type { SnapshotView } from "../../../fs/core/snapshot-view.ts";
import { SUPERUSER } from "../../../fs/core/types.ts";
import { listXattrs } from "../../../fs/core/xattrs.ts";
import { DamageError, FileError, ignoring } from "../../../fs/store/errors.ts";
import { findKeyPosition } from "../../../fs/store/page-cache.ts";
import * as schema from "../../../fs/store/schema.ts";
import { INODES_PER_SEGMENT, segmentOf } from "../../../fs/store/segments.ts";
import type { KeyRange, TreeReader } from "../../repository/tree.ts";
import type { Census, SourceItem } from "../../repository/tree-writer.ts";
import type { Sample } from "../subjects/provider.ts";
import * as format from "./format.ts";

const { formatKey, entryPage, MAX_PAGE_ENTRIES } = format;
const { INODES_PER_SHARD, INODES_PER_TABLE } = schema;
const LOSS_VALUE = Uint8Array.of(0);
const MAX_INLINE_BYTES = 128 << 10;
const MEAN_PAGE_ENTRIES = 256;

/** An overwrite keeps its data object, so extents also have the value of their inode. */
const itemValue = record({ isDirectory: bool, change: u64, generation: u32 });

/** A point from which the scan of an inode's extents or entries can continue. */
interface ScanPosition {
  readonly key: number;
  /** The length of the extents, or the number of entries, before `key`. */
  readonly total: number;
}
const START: ScanPosition = { key: 0, total: 0 };

interface Part {
  readonly index: number;
  readonly start: ScanPosition;
  readonly value: Uint8Array;
  readonly size: number;
  read(): Promise<Uint8Array>;
}

/** The state of a restore test. */
interface Proof {
  readonly reader: format.FileTreeReader;
  /** The inode, and the part of it, at which the sample starts. */
  readonly start: ReturnType<typeof format.parseKey>;
  itemsLeft: number;
  bytesLeft: number;
}

/** provider.ts spreads an instance into a `TreeSource`, so the members of that interface are fields. */
export class SnapshotItems {
  readonly #view: SnapshotView;
  readonly #shards: readonly number[];
  /** By segment. A segment that has to be listed in every backup has none (invariant P32). */
  readonly #versions: Map<number, string>;
  /** The listed files that are only held open. They count as inodes, but have no item. */
  readonly #unlinked = new Set<number>();
  /** Throws if the snapshot has been deleted, in which case missing data is not damage. */
  readonly #confirm = coalesce(() => this.#view.confirm());
  /** The child that was listed last, at which the next slice continues. */
  #lastChild: { ino: number; key: string; start: ScanPosition } | undefined;

  /** `shards` are in ascending order. Takes ownership of `versions`, and deletes entries from it. */
  constructor(view: SnapshotView, shards: readonly number[], versions: Map<number, string>) {
    this.#view = view;
    this.#shards = shards;
    this.#versions = versions;
  }

  /** A lost inode leaves no trace in its table, so the items are compared with the inode count. */
  readonly census: Census = {
    isCounted: (key) => !this.isChild(key),
    findLoss: async (count) => {
      const { nextIno, inodeCount } = this.#view.snapshot;
      await this.#confirm();
      if (count + this.#unlinked.size >= inodeCount) return undefined;
      return { key: formatKey(nextIno), value: LOSS_VALUE, flaw: "missing" };
    },
  };

  readonly listItems = (from: string) =>
    readAhead(this.#listRuns({ from }, INODES_PER_TABLE), (ino) =>
      this.#listTableAndRecordGaps(ino),
    );

  readonly isChild = (key: string) => key.includes("/");

  readonly readVersion = async (range: KeyRange): Promise<string | undefined> => {
    const runs = [...this.#listRuns(range, INODES_PER_SEGMENT)];
    const versions = runs.map((ino) => this.#versions.get(segmentOf(ino)));
    return versions.includes(undefined) ? undefined : versions.join();
  };

  /** Divides the shards into runs of `size` inodes, and yields the start of those that touch a range. */
  *#listRuns({ from, until }: KeyRange, size: number): Generator<number> {
    const first = from ? format.parseKey(from).ino : 0;
    const last = Math.min(
      until ? format.parseKey(until).ino : Infinity,
      this.#view.snapshot.nextIno - 1,
    );
    const shards = this.#shards;
    const firstShard = findKeyPosition(shards, Math.floor(first / INODES_PER_SHARD));
    for (let at = firstShard; at < shards.length; at++) {
      const start = (shards[at] as number) * INODES_PER_SHARD;
      for (let ino = start; ino < start + INODES_PER_SHARD; ino += size) {
        if (ino > last) return;
        if (ino + size > first) yield ino;
      }
    }
  }

  /** Returns the items of one inode table. Updates `#unlinked` and `#versions` for inodes without one. */
  async #listTableAndRecordGaps(from: number): Promise<SourceItem[]> {
    const { inodes, isDamaged } = await this.#readTable(from);
    const unlinked = inodes.filter(({ nlink }) => nlink === 0);
    for (const { ino } of unlinked) this.#unlinked.add(ino);
    // Without a version, the next backup lists the segment again. It must count the unlinked files
    // itself, and may find the table readable.
    if (isDamaged || unlinked.length > 0) this.#versions.delete(segmentOf(from));
    return inodes.filter(({ nlink }) => nlink > 0).map((inode) => this.#toItem(inode));
  }

  /** If a page is damaged, returns the inodes before it. */
  async #readTable(from: number): Promise<{ inodes: schema.Inode[]; isDamaged: boolean }> {
    const inodes: schema.Inode[] = [];
    const until = Math.min(from + INODES_PER_TABLE, this.#view.snapshot.nextIno);
    const table = schema.inodeTable(from);
    for (let next = from; next < until;) {
      const page = await ignoring(["IO"], this.#view.tables.readPage(table, next, until));
      if (page === undefined) return { inodes, isDamaged: true };
      inodes.push(...(page.items as schema.Inode[]));
      next = page.until;
    }
    return { inodes, isDamaged: false };
  }

  /** The restore test: throws if a sample of the backup differs from the snapshot. */
  async prove(items: TreeReader, { from, maxItems, maxBytes }: Sample): Promise<void> {
    const reader = new format.FileTreeReader(items);
    const start = format.parseKey(from);
    const proof: Proof = { reader, start, itemsLeft: maxItems, bytesLeft: maxBytes };
    const [firstInodeKey] = from.split("/");
    for await (const leaf of items.scan({ from: firstInodeKey }))
      for (const item of leaf) {
        // The backup itself records this loss. A gap, which has no value, fails the test instead.
        const isKnownLoss = item.flaw && item.value.length > 0;
        if (isKnownLoss || this.isChild(item.key)) continue;
        const saved = await reader.readInode(item);
        format.checkSaved(saved, format.parseKey(item.key).ino);
        // Damage in the snapshot does not fail the test: the backup may have the only good copy.
        await ignoring(["IO"], this.#proveInode(proof, saved));
        proof.itemsLeft -= 1;
        if (proof.itemsLeft <= 0 || proof.bytesLeft <= 0) return;
      }
  }

  async #proveInode(proof: Proof, saved: format.SavedInode): Promise<void> {
    const { ino, type, stamp, usedBytes, isTrimming } = saved.inode;
    // The end of a truncation updates these fields without a new change attribute.
    const inode = { ...(await this.#view.getAttributes(ino)), stamp, usedBytes, isTrimming };
    const expected = await this.#encodeInode(inode, saved.contents);
    format.checkSaved(equalBytes(encode(format.savedInode, saved), expected), ino);
    if (type === "directory") await this.#proveEntries(proof, saved);
    else await this.#proveExtents(proof, saved);
  }

  async #proveEntries(proof: Proof, saved: format.SavedInode): Promise<void> {
    const { ino } = saved.inode;
    for await (const page of proof.reader.listEntries(saved))
      for (const { entry } of page) {
        const found = await this.#view.tables.transact((each) =>
          findSlot(each, SUPERUSER, { directory: ino, ...entry }),
        );
        format.checkSaved(found.inode?.ino === entry.ino, ino);
        proof.itemsLeft -= 1;
        if (proof.itemsLeft <= 0) return;
      }
  }

  async #proveExtents(proof: Proof, saved: format.SavedInode): Promise<void> {
    const { reader, start } = proof;
    const { ino } = saved.inode;
    const firstIndex = ino === start.ino ? (start.index ?? 0) : 0;
    for await (const part of reader.listExtents(saved)) {
      if (part === undefined) {
        // An extent may be lost only if the backup admits to losses.
        format.checkSaved(reader.items.tree.missingCount > 0, ino);
        continue;
      }
      if (part.index < firstIndex) continue;
      const range = { offset: part.index * schema.OBJECT_SIZE, length: part.length };
      const { parts } = await this.#view.read(SUPERUSER, ino, range);
      const restored = (await part.read()) ?? EMPTY_BYTES;
      format.checkSaved(Buffer.concat(parts).equals(restored), ino);
      proof.bytesLeft -= part.length;
      if (proof.bytesLeft <= 0) return;
    }
  }

  #toItem(inode: schema.Inode): SourceItem {
    const { ino, size, generation = 0 } = inode;
    const isDirectory = inode.type === "directory";
    const value = encode(itemValue, { isDirectory, change: changeOf(inode), generation });
    const isSmall = size <= (isDirectory ? MEAN_PAGE_ENTRIES : MAX_INLINE_BYTES);
    const listParts = (start = START) =>
      isDirectory ? this.#listPages(inode, start) : this.#listExtents(inode, value, start);
    const read = async () => {
      const contents = isSmall && size > 0 ? await readSmallContents(listParts()) : EMPTY_BYTES;
      return await this.#encodeInode(inode, contents);
    };
    const listChildren = isSmall
      ? undefined
      : (from: string) => this.#listChildren(ino, from, listParts);
    return {
      key: formatKey(ino),
      value,
      read: () => this.#undefinedIfDamaged(read()),
      listChildren,
    };
  }

  /** Returns the blob of an inode's item, with its extended attributes. */
  async #encodeInode(inode: schema.Inode, contents: Uint8Array): Promise<Uint8Array> {
    const xattrs = await this.#view.tables.transact((each) => listXattrs(each, inode));
    return encode(format.savedInode, { inode, xattrs: xattrs.map(({ item }) => item), contents });
  }

  async *#listChildren(
    ino: number,
    from: string,
    list: (start: ScanPosition) => AsyncIterable<Part>,
  ) {
    const parent = formatKey(ino);
    const last = this.#lastChild;
    const canContinue = last?.ino === ino && last.key <= from;
    const parts = list(canContinue ? last.start : START);
    try {
      for await (const { index, start, value, size, read } of parts) {
        const key = `${parent}/${formatKey(index)}`;
        this.#lastChild = { ino, key, start };
        yield [{ key, value, size, read: () => this.#undefinedIfDamaged(read()) }];
      }
    } catch (error) {
      if (!(error instanceof FileError && error.code === "IO")) throw error;
      yield [this.#toLoss(`${parent}/${formatKey(schema.END_KEY)}`)];
    }
  }

  /** Throws a DamageError after the last extent if some are missing. */
  async *#listExtents(
    inode: schema.Inode,
    value: Uint8Array,
    from: ScanPosition,
  ): AsyncGenerator<Part> {
    const { ino, usedBytes, isTrimming, hasLostExtents } = inode;
    const count = Math.ceil(inode.size / schema.OBJECT_SIZE);
    const usedCount = usedBytes === 0 ? 0 : count;
    // During a truncation, `usedBytes` still includes the extents beyond the size.
    const until = isTrimming ? schema.END_KEY : usedCount;
    let { total } = from;
    const extents = scanTable(this.#view.tables, schema.extentTable(ino), from.key, until);
    for await (const [index, extent] of extents) {
      const read = () => this.#view.readExtent({ ino, index }, extent);
      const start = { key: index, total };
      if (index < count) yield { index, start, value, size: extent.length, read };
      total += extent.length;
    }
    if (total < usedBytes || hasLostExtents) throw new DamageError(`inode ${ino} has lost extents`);
  }

  /**
   * Hashes select the ends of pages, so a new entry changes only one page. Throws a DamageError
   * after the last page if entries are missing.
   */
  async *#listPages(inode: schema.Inode, from: ScanPosition): AsyncGenerator<Part> {
    const page: schema.DirectoryEntry[] = [];
    let start = from;
    let count = from.total;
    const endPage = (index: number): Part => {
      const data = encode(entryPage, page.splice(0));
      const value = hash("sha256", data, "buffer");
      return { index, start, value, size: data.length, read: async () => data };
    };
    const entries = scanTable(this.#view.tables, schema.entryTable(inode.ino), from.key);
    for await (const [key, entry] of entries) {
      const isEnd =
        inode.size > MEAN_PAGE_ENTRIES && key % (MEAN_PAGE_ENTRIES * KEYS_PER_HASH) === 0;
      if (page.length === 0) start = { key, total: count };
      count += 1;
      page.push(entry);
      if (page.length === MAX_PAGE_ENTRIES || isEnd) yield endPage(key);
    }
    if (page.length > 0) yield endPage(schema.END_KEY - 1);
    if (count !== inode.size) throw new DamageError(`directory ${inode.ino} has lost entries`);
  }

  #toLoss(key: string): SourceItem {
    return { key, value: LOSS_VALUE, read: () => this.#confirm().then(() => undefined) };
  }

  /**
   * Turns an I/O error into undefined, which the backup records as a lost item. Throws instead of
   * returning either result if the snapshot was deleted during the read (invariant F19).
   */
  #undefinedIfDamaged(read: Promise<Uint8Array>): Promise<Uint8Array | undefined> {
    return ignoring(["IO"], read).finally(this.#confirm);
  }
}

/** Reads the contents of a small inode: one extent, one page of entries, or nothing for a hole. */
async function readSmallContents(parts: AsyncIterable<Part>): Promise<Uint8Array> {
  let contents: Uint8Array = EMPTY_BYTES;
  // Do not return from the loop: the listing checks for lost parts only when it reaches its end.
  for await (const part of parts) contents = await part.read();
  return contents;
}
