/**
 * The stored format of a file system.
 *
 *   ID.journal    recent transactions and replies, and the list of shards (see journal.ts)
 *   ID.shard.N    the tables of 4,096 consecutive inodes, as omap entries
 *   ID.data.N     up to 1 MiB of one file
 *
 * Metadata consists of tables, each of which maps integers to items of one kind. Inode numbers and
 * data object numbers are never reused.
 */

import type { ObjectAddress } from "../../client/cluster-client.ts";
import { readU53BE, transientBytes, writeU53BE } from "../../cluster/base/bytes.ts";
import type { Brand, PoolId } from "../../cluster/base/ids.ts";
import {
  bool,
  type Codec,
  i64,
  oneOf,
  optional,
  record,
  type TypeOf,
  u16,
  u32,
  u53,
  u64,
} from "../../cluster/wire/codec.ts";
import { extendedRecord, versioned } from "../../cluster/wire/versioned.ts";

export const ROOT_INO = 1;
export const OBJECT_SIZE = 1 << 20;
export const INODES_PER_SHARD = 4_096;
export const INODES_PER_TABLE = 64;
/** Exceeds every key of a table. */
export const END_KEY = Number.MAX_SAFE_INTEGER;

/** Where the objects of a file system are stored. */
export interface Layout {
  /** Unique in the cluster. Every object name starts with the ID and a dot. */
  readonly id: string;
  readonly metadataPool: PoolId;
  readonly dataPool: PoolId;
  /** Set once the journal exists. */
  readonly isInitialized?: boolean | undefined;
}

/** Arbitrary bytes, one per character (Node's "latin1"). File names need not be valid UTF-8. */
export type ByteString = string;

export const byteString: Codec<ByteString> = {
  encode: (out, value) => out.bytes(Buffer.from(value, "latin1")),
  decode(input) {
    const { buffer, byteOffset, byteLength } = input.bytes();
    return Buffer.from(buffer, byteOffset, byteLength).toString("latin1");
  },
  minSize: 4,
};

const inodeFields = {
  ino: u53,
  type: oneOf("file", "directory", "block", "character", "symlink", "socket", "fifo"),
  /** The permission, setuid, setgid and sticky bits. */
  mode: u16,
  nlink: u32,
  uid: u32,
  gid: u32,
  /** In bytes. The size of a directory is its number of entries. */
  size: u53,
  /** The total length of a file's extents. */
  usedBytes: u53,
  atimeNs: i64,
  mtimeNs: i64,
  ctimeNs: u64,
  /** Whether a truncation has left extents beyond the size. The file cannot grow over them. */
  isTrimming: bool,
  /** The parent of a directory. The root is its own parent. */
  parent: optional(u53),
  /** The contents of a symbolic link. */
  target: optional(byteString),
  device: optional(record({ major: u32, minor: u32 })),
  /** Identifies the exclusive CREATE that made the file, until its attributes are first set. */
  verifier: optional(u64),
};
export const inodeCodec = extendedRecord(
  inodeFields,
  {
    /** Set by a repair if extents were lost. Reading a hole then fails, until the file is emptied. */
    hasLostExtents: optional(bool),
  },
  {
    /** The change attribute, if it differs from the ctime because a clock has gone backwards. */
    change: optional(u64),
  },
  {
    /** Tells apart the files that get one number before and after a rollback (invariant F15). */
    generation: optional(u32),
  },
);
export type Inode = TypeOf<typeof inodeCodec>;
export type InodeId = Pick<Inode, "ino" | "generation">;

const directoryEntry = versioned(1, record({ name: byteString, ino: u53 }));
export type DirectoryEntry = TypeOf<typeof directoryEntry>;

/** Only the first `length` bytes of the data object are valid. The rest reads as zeros. */
const extent = versioned(1, record({ object: u53, length: u32 }));
export type Extent = TypeOf<typeof extent>;

const marker = versioned(1, record({}));
/** An item of a table that is only a set of keys. */
export const MARKER = {};

/** A table's ID contains the position of its kind, so add new kinds only at the end. */
const ITEM_CODECS = {
  inodes: inodeCodec,
  entries: directoryEntry,
  extents: extent,
  reserved: marker,
  garbage: marker,
  trims: marker,
  orphans: marker,
};
export type TableKind = keyof typeof ITEM_CODECS;
const KINDS = Object.keys(ITEM_CODECS) as TableKind[];
const CODECS = Object.values(ITEM_CODECS);
const MAX_KINDS = 16;

/** A table's ID, which combines its kind with the number of the inode that owns it. */
export type Table<Item extends object = object> = Brand<number, "Table"> & { readonly item?: Item };

function tableOf<Kind extends TableKind>(kind: Kind, owner: number) {
  return (owner * MAX_KINDS + KINDS.indexOf(kind)) as Table<TypeOf<(typeof ITEM_CODECS)[Kind]>>;
}

/** Returns the table that holds an inode and its neighbours, by inode number. */
export const inodeTable = (ino: number) => tableOf("inodes", ino - (ino % INODES_PER_TABLE));
/** Returns the table of a directory's entries, by name hash. */
export const entryTable = (ino: number) => tableOf("entries", ino);
/** Returns the table of a file's extents, by offset divided by OBJECT_SIZE. Holes have no item. */
export const extentTable = (ino: number) => tableOf("extents", ino);
/** The data objects that the server may create. */
export const RESERVED_TABLE = tableOf("reserved", 0);
/** The data objects that await deletion. */
export const GARBAGE_TABLE = tableOf("garbage", 0);
/** The truncated or removed files that still have extents to release. */
export const TRIM_TABLE = tableOf("trims", 0);
/** The files that have no link, but may still be open (invariant F12). */
export const ORPHAN_TABLE = tableOf("orphans", 0);

export const kindOf = (table: Table) => KINDS[table % MAX_KINDS];
export const ownerOf = (table: Table) => Math.floor(table / MAX_KINDS);
export const shardOf = (table: Table) => Math.floor(ownerOf(table) / INODES_PER_SHARD);
export const codecOf = (table: Table) => CODECS[table % MAX_KINDS] as Codec<object>;

/** Estimates the memory that an item takes, which also exceeds its encoded size. */
export function measureItem(item: Partial<Inode & DirectoryEntry> | undefined): number {
  if (item?.type !== undefined) return 240 + (item.target?.length ?? 0);
  return 88 + (item?.name?.length ?? 0);
}

/** Returns an omap key that sorts by `prefix` and then by `key`. */
export function encodeKey(prefix: number, key: number): Uint8Array {
  const bytes = transientBytes(16);
  writeU53BE(bytes, 0, prefix);
  writeU53BE(bytes, 8, key);
  return bytes;
}

export function decodeKey(bytes: Uint8Array): { prefix: number; key: number } {
  return { prefix: readU53BE(bytes, 0), key: readU53BE(bytes, 8) };
}

export const counters = record({ nextIno: u53, nextObject: u53, inodeCount: u53, usedBytes: u53 });
export type Counters = TypeOf<typeof counters>;
export const INITIAL_COUNTERS: Counters = {
  nextIno: ROOT_INO,
  nextObject: 0,
  inodeCount: 0,
  usedBytes: 0,
};

export function journalAddress({ id, metadataPool }: Layout): ObjectAddress {
  return { pool: metadataPool, object: `${id}.journal` };
}

export function shardAddress({ id, metadataPool }: Layout, shard: number): ObjectAddress {
  return { pool: metadataPool, object: `${id}.shard.${shard}` };
}

export function dataAddress({ id, dataPool }: Layout, object: number): ObjectAddress {
  return { pool: dataPool, object: `${id}.data.${object}` };
}

/** Returns undefined for an object that belongs to no file system. A journal has number 0. */
export function parseObjectName(name: string) {
  const [, id, kind = "journal", number = 0] =
    /^([a-z0-9]{1,40})\.(?:journal|(shard|data)\.(\d{1,15}))$/.exec(name) ?? [];
  return id === undefined ? undefined : { id, kind, number: Number(number) };
}
