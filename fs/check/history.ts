/**
 * Reads all snapshots of a metadata copy at once. The snapshots that contain an item are consecutive,
 * so each item is visited once, with its *span* of snapshots.
 */
import { partitionPoint } from "../../cluster/base/ordered-map.ts";
import {
  type DirectoryEntry,
  END_KEY,
  type Inode,
  inodeTable,
  inoOf,
  ROOT_INO,
  type Snapshot,
  type StampedItem,
  type Table,
  type TableKind,
  VERSION_KINDS,
  type Version,
  type Versions,
  versionTable,
} from "../store/schema.ts";
import { isLive } from "../store/versions.ts";
import type { MetadataCopy } from "./metadata-copy.ts";

/** The positions [from, until) in a list of snapshots. */
export interface Span {
  readonly from: number;
  readonly until: number;
}

export const isEmpty = ({ from, until }: Span) => from >= until;

export function intersect(a: Span, b: Span): Span {
  return { from: Math.max(a.from, b.from), until: Math.min(a.until, b.until) };
}

/** Returns the snapshots that contain an item of inode `ino`. A current item has no `end`. */
export function findSpan(
  snapshots: readonly Snapshot[],
  ino: number,
  { stamp = 0 }: StampedItem,
  end = END_KEY,
): Span {
  return {
    from: partitionPoint(snapshots, ({ id, nextIno }) => id <= stamp || nextIno <= ino),
    until: partitionPoint(snapshots, ({ id }) => id < end),
  };
}

/** An old version, or a current item, which ends at END_KEY. */
export interface SpannedItem<Item extends object> extends Version<Item>, Span {
  readonly ino: number;
  readonly key: number;
}

export class History {
  readonly copy: MetadataCopy;
  readonly listed: readonly Snapshot[];
  /** Excludes the snapshots that are being deleted. */
  readonly snapshots: readonly Snapshot[];

  constructor(copy: MetadataCopy, listed: readonly Snapshot[]) {
    this.copy = copy;
    this.listed = listed;
    this.snapshots = listed.filter(isLive);
  }

  /** Yields the current items and old versions of a table or kind. Their spans can be empty. */
  async *list<Item extends object>(scope: Table<Item> | TableKind) {
    for await (const [key, item, table] of this.copy.listOriginals(scope))
      yield this.#addSpan(table, key, { item, end: END_KEY });
    const old =
      typeof scope === "string" ? (VERSION_KINDS.get(scope) as TableKind) : versionTable(scope);
    for await (const [key, { versions }, table] of this.copy.list<Versions<Item>>(old))
      for (const version of versions) yield this.#addSpan(table, key, version);
  }

  /** Returns the versions of an inode that snapshots contain, oldest first. */
  listInodes(ino: number): SpannedItem<Inode>[] {
    const table = inodeTable(ino);
    const item = this.copy.getOriginal(table, ino);
    const versions = this.copy.get(versionTable(table), ino)?.versions ?? [];
    return (item ? [...versions, { item, end: END_KEY }] : versions)
      .map((version) => this.#addSpan(table, ino, version))
      .filter((span) => !isEmpty(span));
  }

  /** Returns a function that lists the paths of one of these inodes in the snapshot at a position. */
  async indexPaths(inos: Iterable<number>) {
    const links = new Map(Array.from(inos, (ino) => [ino, [] as SpannedItem<DirectoryEntry>[]]));
    for await (const { ino } of this.list("entries")) links.set(ino, []);
    for await (const entry of this.list<DirectoryEntry>("entries"))
      links.get(entry.item.ino)?.push(entry);
    return (ino: number, position: number): string[] => {
      const listLinks = (child: number) =>
        (links.get(child) ?? []).filter(({ from, until }) => from <= position && position < until);
      const formatPath = (last?: SpannedItem<DirectoryEntry>) => {
        let [path, top] = ["", ino];
        // The directories of a damaged snapshot can form a cycle.
        for (let link = last, seen = new Set(); link && !seen.has(top); link = listLinks(top)[0]) {
          seen.add(top);
          [path, top] = [`/${link.item.name}${path}`, link.ino];
        }
        if (top !== ROOT_INO) path = `/<inode ${top}>${path}`;
        return `/.snapshot/${this.snapshots[position]?.name}${Buffer.from(path, "latin1")}`;
      };
      return listLinks(ino).length > 0 ? listLinks(ino).map(formatPath) : [formatPath()];
    };
  }

  #addSpan<Item extends object>(table: Table, key: number, { item, end }: Version<Item>) {
    const ino = inoOf(table, key);
    return { ino, key, item, end, ...findSpan(this.snapshots, ino, item, end) };
  }
}
