/** A fabricated file system. Each directory's inode is followed by those of its files. */
import type { ClusterClient } from "../../../client/cluster-client.ts";
import { encode } from "../../../cluster/wire/codec.ts";
import { hashName } from "../../../fs/core/directories.ts";
import { commitRepair } from "../../../fs/store/journal.ts";
import {
  codecOf,
  dataAddress,
  encodeKey,
  entryTable,
  extentTable,
  INODES_PER_SHARD,
  type Inode,
  inodeTable,
  type Layout,
  ROOT_INO,
  shardAddress,
  type Table,
} from "../../../fs/store/schema.ts";
import { OBJECT_BYTES, type ObjectSeries } from "./store-builder.ts";

export const FILE_SYSTEM = "files";
export const FILES_PER_DIRECTORY = 100;
const FIRST_INO = ROOT_INO + 1;
const GROUP_INODES = FILES_PER_DIRECTORY + 1;
const COMMON = {
  mode: 0o755,
  uid: 0,
  gid: 0,
  atimeNs: 0n,
  mtimeNs: 0n,
  ctimeNs: 0n,
  isTrimming: false,
};

const nameOf = (ino: number) => `item-${ino}`;
const directoryIno = (directory: number) => FIRST_INO + directory * GROUP_INODES;

export function pathOf(file: number): string {
  const parent = directoryIno(Math.floor(file / FILES_PER_DIRECTORY));
  return `${nameOf(parent)}/${nameOf(parent + 1 + (file % FILES_PER_DIRECTORY))}`;
}

/** Writes the journal of a file system that has never been served, and returns its other objects. */
export async function prepareFileSystem(
  client: ClusterClient,
  layout: Layout,
  fileCount: number,
): Promise<ObjectSeries[]> {
  const directoryCount = fileCount / FILES_PER_DIRECTORY;
  const nextIno = directoryIno(directoryCount);
  const shardCount = Math.ceil(nextIno / INODES_PER_SHARD);
  const usage = { inodeCount: nextIno - ROOT_INO, usedBytes: fileCount * OBJECT_BYTES };
  await commitRepair(client, layout, {
    after: 0,
    isReset: true,
    changes: [],
    counters: { nextIno, nextObject: fileCount, ...usage },
    shards: new Array(shardCount).keys(),
  });
  const shards: ObjectSeries = {
    pool: layout.metadataPool,
    count: shardCount,
    nameOf: (shard) => shardAddress(layout, shard).object,
    contentsOf: (shard) => ({
      entries: Array.from({ length: INODES_PER_SHARD }, (_, at) => shard * INODES_PER_SHARD + at)
        .filter((ino) => ino >= ROOT_INO && ino < nextIno)
        .flatMap((ino) => listItems(ino, directoryCount))
        .sort((left, right) => left.table - right.table || left.key - right.key)
        .map(({ table, key, item }) => ({
          key: encodeKey(table, key),
          value: encode(codecOf(table), item),
        })),
    }),
  };
  const data: ObjectSeries = {
    pool: layout.dataPool,
    count: fileCount,
    nameOf: (file) => dataAddress(layout, file).object,
  };
  return [shards, data];
}

function listItems(ino: number, directoryCount: number) {
  if (ino === ROOT_INO) return listDirectoryItems(ino, directoryCount, directoryIno);
  const directory = Math.floor((ino - FIRST_INO) / GROUP_INODES);
  const place = ino - directoryIno(directory);
  if (place === 0) return listDirectoryItems(ino, FILES_PER_DIRECTORY, (at) => ino + 1 + at);
  const size = OBJECT_BYTES;
  const inode: Inode = { ino, type: "file", nlink: 1, size, usedBytes: size, ...COMMON };
  const extent = { object: directory * FILES_PER_DIRECTORY + place - 1, length: size };
  return [placeItem(inodeTable(ino), ino, inode), placeItem(extentTable(ino), 0, extent)];
}

function listDirectoryItems(ino: number, size: number, childAt: (at: number) => number) {
  const nlink = ino === ROOT_INO ? 2 + size : 2;
  const inode: Inode = {
    ino,
    type: "directory",
    nlink,
    size,
    usedBytes: 0,
    parent: ROOT_INO,
    ...COMMON,
  };
  const entries = Array.from({ length: size }, (_, at) => {
    const name = nameOf(childAt(at));
    return placeItem(entryTable(ino), hashName(name), { name, ino: childAt(at) });
  });
  return [placeItem(inodeTable(ino), ino, inode), ...entries];
}

function placeItem<Item extends object>(table: Table<Item>, key: number, item: Item) {
  return { table: table as Table, key, item: item as object };
}
