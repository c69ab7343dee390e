/** Lists a snapshot's inodes as the items of a backup, and compares a backup with them. */
import { hash } from "node:crypto";
import { EMPTY_BYTES, equalBytes } from "../../../cluster/base/bytes.ts";
import { coalesce, waitForAll } from "../../../cluster/base/concurrency.ts";
import { bool, encode, record, u32, u64 } from "../../../cluster/wire/codec.ts";
import { findSlot, KEYS_PER_HASH } from "../../../fs/core/directories.ts";
import { changeOf } from "../../../fs/core/inodes.ts";
import { scanTable } from "../../../fs/core/snapshot-source.ts";
import type { SnapshotView } from "../../../fs/core/snapshot-view.ts";
import { SUPERUSER } from "../../../fs/core/types.ts";
import { listXattrs } from "../../../fs/core/xattrs.ts";
import { DamageError, FileError, ignoring } from "../../../fs/store/errors.ts";
import * as schema from "../../../fs/store/schema.ts";
import type { TreeReader } from "../../repository/tree.ts";
import type { SourceItem } from "../../repository/tree-writer.ts";
import type { Sample } from "../subjects/provider.ts";
import * as format from "./format.ts";

const { formatKey, entryPage, MAX_PAGE_ENTRIES } = format;
const MAX_INLINE_BYTES = 128 << 10;
const MEAN_PAGE_ENTRIES = 256;

/** An overwrite keeps its data object, so extents also have the value of their inode. */
const itemValue = record({ isDirectory: bool, change: u64, generation: u32 });

export class SnapshotItems {
  readonly #view: SnapshotView;
  readonly #confirm = coalesce(() => this.#view.confirm());

  constructor(view: SnapshotView) {
    this.#view = view;
  }

  /** Always starts at the first inode, because only the total reveals a lost one. */
  async *list(shards: readonly number[]): AsyncGenerator<SourceItem[]> {
    const { INODES_PER_SHARD, INODES_PER_TABLE } = schema;
    const { nextIno, inodeCount } = this.#view.snapshot;
    let count = 0;
    const readTable = async (from: number) => {
      const table = schema.inodeTable(from);
      const items: SourceItem[] = [];
      for (let next = from, until = from + INODES_PER_TABLE; next < Math.min(until, nextIno); ) {
        const page = await ignoring(["IO"], this.#view.tables.readPage(table, next, until));
        const inodes = (page?.items ?? []) as schema.Inode[];
        for (const inode of inodes) if (inode.nlink > 0) items.push(this.#toItem(inode));
        count += inodes.length;
        next = page?.until ?? until;
      }
      return items;
    };
    for (const shard of shards) {
      const read = (_: unknown, at: number) =>
        readTable(shard * INODES_PER_SHARD + at * INODES_PER_TABLE);
      yield* await waitForAll(Array.from({ length: INODES_PER_SHARD / INODES_PER_TABLE }, read));
    }
    await this.#confirm();
    if (count < inodeCount) yield [this.#toLoss(formatKey(nextIno))];
  }

  async prove(items: TreeReader, { from, maxItems, maxBytes }: Sample): Promise<void> {
    const [view, reader] = [this.#view, new format.FileTreeReader(items)];
    const start = format.parseKey(from);
    const left = { items: maxItems, bytes: maxBytes };
    const compare = async (saved: format.SavedInode) => {
      const { ino, type, stamp, usedBytes, isTrimming } = saved.inode;
      // The end of a truncation updates these fields without a new change attribute.
      const inode = { ...(await view.getAttributes(ino)), stamp, usedBytes, isTrimming };
      const expected = await this.#save(inode, saved.contents);
      format.checkSaved(equalBytes(encode(format.savedInode, saved), expected), ino);
      for await (const page of type === "directory" ? reader.listEntries(saved) : [])
        for (const { entry } of page) {
          const found = await view.tables.transact((each) =>
            findSlot(each, SUPERUSER, { directory: ino, ...entry }),
          );
          format.checkSaved(found.inode?.ino === entry.ino, ino);
          if (--left.items <= 0) return;
        }
      for await (const part of reader.listExtents(saved)) {
        format.checkSaved(part || items.tree.missingCount > 0, ino);
        if (!part || (ino === start.ino && part.index < (start.index ?? 0))) continue;
        const range = { offset: part.index * schema.OBJECT_SIZE, length: part.length };
        const { parts } = await view.read(SUPERUSER, ino, range);
        format.checkSaved(Buffer.concat(parts).equals((await part.read()) ?? EMPTY_BYTES), ino);
        left.bytes -= part.length;
        if (left.bytes <= 0) return;
      }
    };
    for await (const leaf of items.scan({ from: from.split("/")[0] }))
      for (const item of leaf) {
        if ((item.flaw && item.value.length > 0) || item.key.includes("/")) continue;
        const saved = await reader.readInode(item);
        format.checkSaved(saved, format.parseKey(item.key).ino);
        // The backup can have the only good copy of a file.
        await ignoring(["IO"], compare(saved));
        if (--left.items <= 0 || left.bytes <= 0) return;
      }
  }

  #toItem(inode: schema.Inode): SourceItem {
    const { ino, size, generation = 0 } = inode;
    const isDirectory = inode.type === "directory";
    const value = encode(itemValue, { isDirectory, change: changeOf(inode), generation });
    const isSmall = size <= (isDirectory ? MEAN_PAGE_ENTRIES : MAX_INLINE_BYTES);
    const listParts = () =>
      isDirectory ? this.#listPages(inode) : this.#listExtents(inode, value);
    const read = async () => {
      let contents: Uint8Array = EMPTY_BYTES;
      if (isSmall && size > 0) for await (const part of listParts()) contents = await part.read();
      return await this.#save(inode, contents);
    };
    const listChildren = isSmall ? undefined : () => this.#toChildren(formatKey(ino), listParts());
    return { key: formatKey(ino), value, read: () => this.#guard(read()), listChildren };
  }

  async #save(inode: schema.Inode, contents: Uint8Array): Promise<Uint8Array> {
    const xattrs = await this.#view.tables.transact((each) => listXattrs(each, inode));
    return encode(format.savedInode, { inode, xattrs: xattrs.map(({ item }) => item), contents });
  }

  async *#toChildren(parent: string, parts: AsyncIterable<Part>) {
    try {
      for await (const { index, read, ...part } of parts)
        yield [{ key: `${parent}/${formatKey(index)}`, ...part, read: () => this.#guard(read()) }];
    } catch (error) {
      if (!(error instanceof FileError && error.code === "IO")) throw error;
      yield [this.#toLoss(`${parent}/${formatKey(schema.END_KEY)}`)];
    }
  }

  async *#listExtents(inode: schema.Inode, value: Uint8Array): AsyncGenerator<Part> {
    const { ino, usedBytes, isTrimming, hasLostExtents } = inode;
    const count = Math.ceil(inode.size / schema.OBJECT_SIZE);
    const until = isTrimming ? schema.END_KEY : usedBytes && count;
    let total = 0;
    const extents = scanTable(this.#view.tables, schema.extentTable(ino), 0, until);
    for await (const [index, extent] of extents) {
      const read = () => this.#view.readExtent(ino, extent);
      total += extent.length;
      if (index < count) yield { index, value, size: extent.length, read };
    }
    if (total < usedBytes || hasLostExtents) throw new DamageError(`inode ${ino} has lost extents`);
  }

  /** Hashes select the ends of pages, so a new entry changes only one page. */
  async *#listPages(inode: schema.Inode): AsyncGenerator<Part> {
    const page: schema.DirectoryEntry[] = [];
    let count = 0;
    const endPage = (index: number): Part => {
      const data = encode(entryPage, page.splice(0));
      const value = hash("sha256", data, "buffer");
      return { index, value, size: data.length, read: async () => data };
    };
    for await (const [key, entry] of scanTable(this.#view.tables, schema.entryTable(inode.ino))) {
      const isEnd =
        inode.size > MEAN_PAGE_ENTRIES && key % (MEAN_PAGE_ENTRIES * KEYS_PER_HASH) === 0;
      count += 1;
      if (page.push(entry) === MAX_PAGE_ENTRIES || isEnd) yield endPage(key);
    }
    if (page.length > 0) yield endPage(schema.END_KEY - 1);
    if (count !== inode.size) throw new DamageError(`directory ${inode.ino} has lost entries`);
  }

  #toLoss(key: string): SourceItem {
    return { key, value: Uint8Array.of(0), read: () => this.#confirm().then(() => undefined) };
  }

  /** A result counts only if the snapshot has outlived the read (invariant F19). */
  #guard(read: Promise<Uint8Array>) {
    return ignoring(["IO"], read).finally(this.#confirm);
  }
}

type Part = { index: number; value: Uint8Array; size: number; read(): Promise<Uint8Array> };
