/**
 * Finds what snapshots have lost, by comparing their items with the counts in their inodes. Where a
 * reader would not notice a loss, it marks the inode or the snapshot (invariant F21).
 */
import {
  type DirectoryEntry,
  END_KEY,
  type Extent,
  entryTable,
  extentTable,
  type Inode,
  inodeTable,
  measureXattr,
  ROOT_INO,
  type Snapshot,
  type Table,
  versionTable,
  type Xattr,
  xattrTable,
} from "../store/schema.ts";
import { SparseArray } from "./compact-tables.ts";
import {
  findSpan,
  type History,
  intersect,
  isEmpty,
  type Span,
  type SpannedItem,
} from "./history.ts";

const REPAIR = "keep the rest, and make reads of the lost part fail";

export interface SnapshotLoss extends Span {
  readonly ino: number;
  readonly message: string;
  readonly repair?: string;
}

/** A sum for each snapshot, stored as the differences between neighbours. */
class Balance {
  readonly #steps = new Map<number, number>();

  add({ from, until }: Span, amount: number): void {
    if (from >= until) return;
    this.#steps.set(from, (this.#steps.get(from) ?? 0) + amount);
    this.#steps.set(until, (this.#steps.get(until) ?? 0) - amount);
  }

  listNonzero(): Span[] {
    const spans: Span[] = [];
    let [from, sum] = [0, 0];
    for (const [until, step] of [...this.#steps].sort(([a], [b]) => a - b)) {
      if (sum !== 0) spans.push({ from, until });
      [from, sum] = [until, sum + step];
    }
    return spans;
  }
}

const overlaps = (span: Span, others: readonly Span[]) =>
  others.some((other) => !isEmpty(intersect(span, other)));

export class SnapshotTrees {
  readonly losses: SnapshotLoss[] = [];
  /** The snapshots that lack items, although none of their inodes shows it. */
  readonly incomplete = new Set<Snapshot>();
  readonly #history: History;
  /** What each snapshot has, minus what it has recorded. */
  readonly #totals = { inodes: new Balance(), bytes: new Balance(), links: new Balance() };
  /** The position of the first snapshot that lacks the inode, among those that are newer than it. */
  readonly #presentUntil = new SparseArray(Uint16Array);

  constructor(history: History) {
    this.#history = history;
  }

  async reconcile(): Promise<void> {
    const history = this.#history;
    const { bytes, links } = this.#totals;
    if (history.snapshots.length === 0) return;
    for await (const [ino] of history.copy.list("inodes")) await this.#checkInode(ino);
    for await (const [ino] of history.copy.list("inodeVersions"))
      if (!history.copy.findInode(ino)) await this.#checkInode(ino);
    this.#requireInode(ROOT_INO, { from: 0, until: history.snapshots.length });
    for await (const entry of history.list<DirectoryEntry>("entries")) {
      links.add(entry, 1);
      this.#requireInode(entry.item.ino, entry);
    }
    for await (const extent of history.list<Extent>("extents"))
      bytes.add(extent, extent.item.length);
    for await (const xattr of history.list<Xattr>("xattrs"))
      bytes.add(xattr, measureXattr(xattr.item));
    this.#checkTotals();
  }

  async #checkInode(ino: number): Promise<void> {
    const versions = this.#history.listInodes(ino);
    const [first] = versions;
    if (first === undefined) return;
    const isDirectory = first.item.type === "directory";
    const contents = isDirectory
      ? await this.#findMismatches(versions, "size", entryTable(ino), () => 1)
      : await this.#findMismatches(versions, "usedBytes", extentTable(ino), ({ length }) => length);
    const xattrs = await this.#findMismatches(
      versions,
      "xattrBytes",
      xattrTable(ino),
      measureXattr,
    );
    const mark = isDirectory ? "hasLostEntries" : "hasLostExtents";
    const message = `${isDirectory ? "entries" : "extents"} are missing`;
    let presentUntil = findSpan(this.#history.snapshots, ino, {}).from;
    for (const version of versions) {
      const { item, from, until } = version;
      if (from === presentUntil) presentUntil = until;
      this.#totals.inodes.add(version, 1);
      if (ino !== ROOT_INO) this.#totals.links.add(version, isDirectory ? -1 : -item.nlink);
      const hasMismatch = overlaps(version, contents);
      if (hasMismatch && !item[mark]) {
        this.#replaceInode(version, { ...item, [mark]: true });
        this.losses.push({ ino, from, until, message, repair: REPAIR });
      } else if (item[mark] && (hasMismatch || item.usedBytes < item.size))
        this.losses.push({ ino, from, until, message });
      else if (overlaps(version, xattrs))
        this.losses.push({ ino, from, until, message: "extended attributes are missing" });
    }
    this.#presentUntil.set(ino, presentUntil);
  }

  /** Returns the snapshots in which the items of a table do not add up to a field of their inode. */
  async #findMismatches<Item extends object>(
    inodes: readonly SpannedItem<Inode>[],
    field: "size" | "usedBytes" | "xattrBytes",
    table: Table<Item>,
    measure: (item: Item) => number,
  ): Promise<Span[]> {
    const balance = new Balance();
    for (const inode of inodes) balance.add(inode, -(inode.item[field] ?? 0));
    for await (const each of this.#history.list(table)) balance.add(each, measure(each.item));
    return balance.listNonzero();
  }

  /** Changes an inode only for its snapshots. */
  #replaceInode({ ino, end }: SpannedItem<Inode>, item: Inode): void {
    const { copy } = this.#history;
    const table = inodeTable(ino);
    const old = copy.get(versionTable(table), ino)?.versions ?? [];
    const versions = old.map((version) => (version.end === end ? { item, end } : version));
    if (end === END_KEY) copy.setOriginal(table, ino, item);
    else copy.set(versionTable(table), ino, { versions });
  }

  /** A missing inode needs no mark, because a lookup of its name fails. */
  #requireInode(ino: number, span: Span): void {
    if (isEmpty(span) || span.until <= this.#presentUntil.get(ino)) return;
    const balance = new Balance();
    balance.add(span, 1);
    for (const version of this.#history.listInodes(ino)) balance.add(intersect(span, version), -1);
    for (const gap of balance.listNonzero())
      this.losses.push({ ino, message: "the inode is missing", ...gap });
  }

  /** A shard that has reverted is consistent in itself, so only the totals show what it has lost. */
  #checkTotals(): void {
    const message = "files are missing or outdated";
    for (const [from, snapshot] of this.#history.snapshots.entries()) {
      const loss = { ino: ROOT_INO, from, until: from + 1, message };
      this.#totals.inodes.add(loss, -snapshot.inodeCount);
      this.#totals.bytes.add(loss, -snapshot.usedBytes);
      const mismatches = Object.values(this.#totals).flatMap((total) => total.listNonzero());
      if (snapshot.isIncomplete) this.losses.push(loss);
      else if (overlaps(loss, mismatches) && !overlaps(loss, this.losses)) {
        this.incomplete.add(snapshot);
        this.losses.push({ repair: REPAIR, ...loss });
      }
    }
  }
}
