/** Lists a snapshot's inodes as the items of a backup, and compares a backup with them. */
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

export class SnapshotItems {
  readonly #view: SnapshotView;
  readonly #shards: readonly number[];
  /** By segment. A segment that has to be listed in every backup has none (invariant P32). */
  readonly #versions: Map<number, string>;
  /** The listed files that are only held open. They count as inodes, but have no item. */
  readonly #unlinked = new Set<number>();
  readonly #confirm = coalesce(() => this.#view.confirm());
  /** The child that was listed last, at which the next slice continues. */
  #lastChild: { ino: number; key: string; start: ScanPosition } | undefined;

  /** `shards` are in ascending order. */
  constructor(view: SnapshotView, shards: readonly number[], versions: Map<number, string>) {
    this.#view = view;
    this.#shards = shards;
    this.#versions = versions;
  }

  /** Only the total reveals a lost inode. */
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
    readAhead(this.#listRuns({ from }, INODES_PER_TABLE), (ino) => this.#readTable(ino));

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

  async #readTable(from: number): Promise<SourceItem[]> {
    const items: SourceItem[] = [];
    const until = Math.min(from + INODES_PER_TABLE, this.#view.snapshot.nextIno);
    const table = schema.inodeTable(from);
    for (let next = from; next < until; ) {
      const page = await ignoring(["IO"], this.#view.tables.readPage(table, next, until));
      const inodes = (page?.items ?? []) as schema.Inode[];
      for (const inode of inodes) {
        if (inode.nlink > 0) items.push(this.#toItem(inode));
        else this.#unlinked.add(inode.ino);
      }
      if (page === undefined || inodes.some(({ nlink }) => nlink === 0))
        this.#versions.delete(segmentOf(from));
      next = page?.until ?? until;
    }
    return items;
  }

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
        // The backup can have the only good copy of a file.
        await ignoring(["IO"], this.#proveInode(proof, saved));
        proof.itemsLeft -= 1;
        if (proof.itemsLeft <= 0 || proof.bytesLeft <= 0) return;
      }
  }

  async #proveInode(proof: Proof, saved: format.SavedInode): Promise<void> {
    const { ino, type, stamp, usedBytes, isTrimming } = saved.inode;
    // The end of a truncation updates these fields without a new change attribute.
    const inode = { ...(await this.#view.getAttributes(ino)), stamp, usedBytes, isTrimming };
    const expected = await this.#save(inode, saved.contents);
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
      let contents: Uint8Array = EMPTY_BYTES;
      if (isSmall && size > 0) for await (const part of listParts()) contents = await part.read();
      return await this.#save(inode, contents);
    };
    const listChildren = isSmall
      ? undefined
      : (from: string) => this.#listChildren(ino, from, listParts);
    return { key: formatKey(ino), value, read: () => this.#guard(read()), listChildren };
  }

  async #save(inode: schema.Inode, contents: Uint8Array): Promise<Uint8Array> {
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
        yield [{ key, value, size, read: () => this.#guard(read()) }];
      }
    } catch (error) {
      if (!(error instanceof FileError && error.code === "IO")) throw error;
      yield [this.#toLoss(`${parent}/${formatKey(schema.END_KEY)}`)];
    }
  }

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
      const read = () => this.#view.readExtent(ino, extent);
      const start = { key: index, total };
      if (index < count) yield { index, start, value, size: extent.length, read };
      total += extent.length;
    }
    if (total < usedBytes || hasLostExtents) throw new DamageError(`inode ${ino} has lost extents`);
  }

  /** Hashes select the ends of pages, so a new entry changes only one page. */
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

  /** A result counts only if the snapshot has outlived the read (invariant F19). */
  #guard(read: Promise<Uint8Array>) {
    return ignoring(["IO"], read).finally(this.#confirm);
  }
}
