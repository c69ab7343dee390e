/**
 * The stored format of a file system.
 *
 *   ID.journal    recent transactions and replies, and the list of shards (see journal.ts)
 *   ID.shard.N    the tables of 4,096 consecutive inodes, as omap entries
 *   ID.data.N     up to 1 MiB of one file, and the forks of that data (invariant F24); or a base,
 *                 which is immutable and can be in an erasure-coded pool (see layers.ts)
 *
 * Metadata consists of tables, each of which maps integers to items of one kind. Inode numbers and
 * data object numbers are never reused.
 */

import type { ObjectAddress } from "../../client/cluster-client.ts";
import type { ForkAddress } from "../../client/forks.ts";
import { assertDefined } from "../../cluster/base/assert.ts";
import { readU53BE, transientBytes, writeU53BE } from "../../cluster/base/bytes.ts";
import type { Brand, PoolId } from "../../cluster/base/ids.ts";
import { poolIdCodec } from "../../cluster/map/pool-info.ts";
import {
  bool,
  type Codec,
  i64,
  list,
  map,
  oneOf,
  optional,
  record,
  type TypeOf,
  u16,
  u32,
  u53,
  u64,
} from "../../cluster/wire/codec.ts";
import { extended, extendedRecord, versioned } from "../../cluster/wire/versioned.ts";
import { blockSet } from "./block-set.ts";

export const ROOT_INO = 1;
export const OBJECT_SIZE = 1 << 20;
export const INODES_PER_SHARD = 4_096;
export const INODES_PER_TABLE = 64;
/** Includes the snapshots that are being deleted. This bounds the old versions of an item. */
export const MAX_SNAPSHOTS = 256;
/** The temporary snapshots of backups have a separate limit. */
export const MAX_BACKUP_SNAPSHOTS = 4;
const MAX_VERSIONS = MAX_SNAPSHOTS + MAX_BACKUP_SNAPSHOTS;
/** Maximum files that share one base with its owner. A further restore copies the data. */
export const MAX_BORROWERS = 8;
/** Maximum pools that can hold the bases of one file system. */
export const MAX_BASE_POOLS = 32;
/** Exceeds every key of a table. */
export const END_KEY = Number.MAX_SAFE_INTEGER;

/** Where the objects of a file system are stored. */
export interface Layout {
  /** Unique in the cluster. Every object name starts with the ID and a dot. */
  readonly id: string;
  readonly metadataPool: PoolId;
  /** Replicated. */
  readonly dataPool: PoolId;
  /** The erasure-coded pools that may hold bases. */
  readonly basePools?: readonly PoolId[] | undefined;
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

/** Orders the creation of an item relative to the snapshots (see versions.ts). */
const stampField = { stamp: optional(u53) };
export interface StampedItem {
  readonly stamp?: number | undefined;
}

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
  {
    ...stampField,
    /** The total size of the extended attributes, as `measureXattr` counts it. */
    xattrBytes: optional(u32),
    /** The entry that last gave the inode a name. Only a hint, because it may have been removed. */
    lastEntry: optional(record({ directory: u53, key: u53 })),
    /** Set by a repair on a directory in a snapshot. A listing then ends with an error. */
    hasLostEntries: optional(bool),
  },
);
export type Inode = TypeOf<typeof inodeCodec>;
export type InodeId = Pick<Inode, "ino" | "generation">;

const directoryEntry = extendedRecord({ name: byteString, ino: u53 }, stampField);
export type DirectoryEntry = TypeOf<typeof directoryEntry>;

/** An immutable object with blocks of an extent, in ascending order and without gaps. */
const base = record({
  pool: poolIdCodec,
  object: u53,
  size: u32,
  /** The inode for which it was created. Any other file that uses it is a borrower. */
  owner: u53,
  /** Undefined if it has all blocks up to its size. */
  blocks: optional(blockSet),
});
export type Base = TypeOf<typeof base>;

/** A block is zero if it is a hole. Otherwise it is in the patch, or else in the base, or zero. */
const layers = record({
  base: optional(base),
  /** The numbers of the blocks in the data object, in its order. If empty, there is no object. */
  patch: byteString,
  holes: optional(blockSet),
});
export type Layers = TypeOf<typeof layers>;

/** Only the first `length` bytes of the extent are valid. The rest reads as zeros. */
const extent = extendedRecord(
  { object: u53, length: u32 },
  stampField,
  {
    /** If set, the data object is the fork with the ID `object` in this stored object. */
    home: optional(u53),
    /** The blocks in which a fork differs from the previous version (see retained-bytes.ts). */
    changes: optional(blockSet),
    /** The inode from whose old version a restore has forked the data. */
    lender: optional(u53),
  },
  {
    /** Set if the extent has been converted. Otherwise the data object has all of its data. */
    layers: optional(layers),
  },
);
export type Extent = TypeOf<typeof extent>;
/** `pool` is set only for a base. */
export type DataObject = Pick<Extent, "object" | "home"> & { readonly pool?: PoolId | undefined };
export const homeOf = ({ object, home }: DataObject) => home ?? object;
/** Identifies a *family*: the extents that can share stored blocks. */
export const familyOf = (extent: Extent) => extent.layers?.base?.object ?? homeOf(extent);

const borrowers = versioned(1, record({ inos: list(u53, { max: 1_024 }) }));

const xattr = versioned(1, record({ name: byteString, value: byteString, ...stampField }));
export type Xattr = TypeOf<typeof xattr>;
export const measureXattr = ({ name, value }: Xattr) => name.length + value.length;

/** An item that was replaced or removed at the stamp `end`. */
export interface Version<Item extends object = StampedItem> {
  readonly item: Item;
  readonly end: number;
}

/** The old versions of one item, oldest first. */
export interface Versions<Item extends object = StampedItem> {
  readonly versions: readonly Version<Item>[];
}

const versionsOf = <Item extends object>(item: Codec<Item>) =>
  record({
    versions: list(record({ item, end: u53 }), { max: MAX_VERSIONS }),
  }) as unknown as Codec<Versions<Item>>;

const entryVersions = versioned(1, versionsOf(directoryEntry));
const extentVersion = record({
  item: extent,
  end: u53,
  /** The changes of the dropped versions that followed this one. */
  laterChanges: optional(blockSet),
  /** Set while the restored file `borrower` shares all but `retainedBytes` of the data. */
  loan: optional(record({ borrower: u53, retainedBytes: u53 })),
});
export type ExtentVersion = TypeOf<typeof extentVersion>;
const extentVersions = extended(
  versioned(1, versionsOf(extent)),
  record({ versions: list(extentVersion, { max: MAX_VERSIONS }) }),
  ({ versions }) => versions.some(({ laterChanges, loan }) => laterChanges || loan),
);
const xattrVersions = versioned(1, versionsOf(xattr));
const storedInodeVersions = versioned(1, versionsOf(inodeCodec));
/** The target of a symbolic link can be large and never changes, so only the first version has it. */
const inodeVersions: Codec<Versions<Inode>> = {
  encode: (out, value) => storedInodeVersions.encode(out, withLaterTargets(value, undefined)),
  decode(input) {
    const value = storedInodeVersions.decode(input);
    return withLaterTargets(value, value.versions[0]?.item.target);
  },
};

function withLaterTargets({ versions }: Versions<Inode>, target: ByteString | undefined) {
  const update = (version: Version<Inode>, position: number) =>
    position > 0 && version.item.type === "symlink"
      ? { ...version, item: { ...version.item, target } }
      : version;
  return { versions: versions.map(update) };
}

/** The creation of an item, or the end of a version. */
export interface Change {
  readonly table: Table;
  readonly key: number;
  /** The stamp of the version that has ended, or 0 if it has none. Undefined for a creation. */
  readonly endedStamp?: number | undefined;
}
const stampedChange: Codec<Change> = versioned(
  1,
  record({ table: u53 as Codec<Table>, key: u53, endedStamp: optional(u53) }),
);

/** The shard has changed since each snapshot before this stamp, and since no later one. */
const changedShard = versioned(1, record({ stamp: u53 }));

const snapshot = record({
  /** A stamp. */
  id: u53,
  name: byteString,
  createdMs: u53,
  /** The file system's counters when the snapshot was taken. */
  nextIno: u53,
  inodeCount: u53,
  usedBytes: u53,
  isDeleting: bool,
  /** Set by a repair that cannot locate a loss. It acts as `hasLostEntries` of the root. */
  isIncomplete: optional(bool),
});
export type Snapshot = TypeOf<typeof snapshot>;
/** No name that a user chooses starts with an underscore (invariant H10). */
export const isHistorySnapshot = ({ name }: Pick<Snapshot, "name">) => name.startsWith("_");
export const BACKUP_SNAPSHOT_PREFIX = "_backup-";
export const isBackupSnapshot = ({ name }: Pick<Snapshot, "name">) =>
  name.startsWith(BACKUP_SNAPSHOT_PREFIX);

const snapshotList = versioned(
  1,
  record({ revision: u53, snapshots: list(snapshot, { max: MAX_VERSIONS }) }),
);
export type SnapshotList = TypeOf<typeof snapshotList>;

const marker = versioned(1, record({}));
/** An item of a table that is only a set of keys. */
export const MARKER = {};

const endedLoan = record({ lender: u53, borrower: u53, index: u53 });
/** A data object that is reserved or garbage. The item's key is its number. */
const unusedObject = extendedRecord(
  {},
  { home: optional(u53), endedLoan: optional(endedLoan) },
  {
    pool: optional(poolIdCodec),
    /** Set for a base that has been in use, and that other extents may still use (invariant F29). */
    base: optional(record({ owner: u53, index: u53, size: u32 })),
    /** Set for the source of a conversion, whose deletion waits for a checkpoint (invariant F28). */
    isReplaced: optional(bool),
  },
);
export type UnusedObject = TypeOf<typeof unusedObject> & DataObject;

/** A table's ID contains the position of its kind. All MAX_KINDS positions are taken. */
const ITEM_CODECS = {
  inodes: inodeCodec,
  entries: directoryEntry,
  extents: extent,
  reserved: unusedObject,
  garbage: unusedObject,
  trims: marker,
  orphans: marker,
  xattrs: xattr,
  inodeVersions,
  entryVersions,
  extentVersions,
  xattrVersions,
  changes: stampedChange,
  changedShards: changedShard,
  snapshots: snapshotList,
  borrowers,
};
export type TableKind = keyof typeof ITEM_CODECS;
const KINDS = Object.keys(ITEM_CODECS) as TableKind[];
const CODECS = Object.values(ITEM_CODECS);
const MAX_KINDS = 16;
/** The kinds that snapshots contain, and the kinds that hold their old versions. */
export const VERSION_KINDS: ReadonlyMap<TableKind, TableKind> = new Map([
  ["inodes", "inodeVersions"],
  ["entries", "entryVersions"],
  ["extents", "extentVersions"],
  ["xattrs", "xattrVersions"],
]);
const OLD_KINDS = new Set<TableKind | undefined>(VERSION_KINDS.values());

/** A table's ID, which combines its kind with the number of the inode that owns it. */
export type Table<Item extends object = object> = Brand<number, "Table"> & { readonly item?: Item };

export function tableOf<Kind extends TableKind>(kind: Kind, owner: number) {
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
/** The files that may have extents to convert. It borrows the kind of another set of inodes. */
export const CONVERSION_TABLE = tableOf("trims", ROOT_INO);
/** Returns the table of the files that a restore has given bases of this inode, by base. */
export const borrowerTable = (owner: number) => tableOf("borrowers", owner);
/** The files that have no link, but may still be open (invariant F12). */
export const ORPHAN_TABLE = tableOf("orphans", 0);
/** Returns the table of an inode's extended attributes, in the order in which they were set. */
export const xattrTable = (ino: number) => tableOf("xattrs", ino);
/** Returns the table of a shard's changes since the oldest snapshot, by stamp. */
export const changeTable = (shard: number) => tableOf("changes", shard * INODES_PER_SHARD);
/** The shards that have a change table. */
export const CHANGED_SHARD_TABLE = tableOf("changedShards", 0);
/** Holds the list of snapshots at key 0. */
export const SNAPSHOT_TABLE = tableOf("snapshots", 0);

/** Returns the table with the old versions of a table's items. It has the same keys and shard. */
export function versionTable<Item extends object>(table: Table<Item>) {
  const kind = assertDefined(VERSION_KINDS.get(kindOf(table) as TableKind), "the version table");
  return tableOf(kind, ownerOf(table)) as Table as Table<Versions<Item>>;
}

export const kindOf = (table: Table) => KINDS[table % MAX_KINDS];
export const ownerOf = (table: Table) => Math.floor(table / MAX_KINDS);
export const shardOf = (table: Table) => Math.floor(ownerOf(table) / INODES_PER_SHARD);
export const codecOf = (table: Table) => CODECS[table % MAX_KINDS] as Codec<object>;
export const isVersioned = (table: Table) => VERSION_KINDS.has(kindOf(table) as TableKind);
export const isVersionTable = (table: Table) => OLD_KINDS.has(kindOf(table));
/** Returns the inode to which an item or its old version belongs. */
export const inoOf = (table: Table, key: number) =>
  kindOf(table) === "inodes" || kindOf(table) === "inodeVersions" ? key : ownerOf(table);

/** Estimates the memory that an item takes, which also exceeds its encoded size. */
export function measureItem(
  item: Partial<Inode & Xattr & Extent & Versions & SnapshotList> = {},
): number {
  if (item.type !== undefined) return (item.lastEntry ? 320 : 240) + (item.target?.length ?? 0);
  let bytes = 88 + (item.name?.length ?? 0) + (item.value?.length ?? 0);
  if (item.layers !== undefined) bytes += 160 + item.layers.patch.length;
  for (const version of item.versions ?? []) bytes += 48 + measureItem(version.item);
  for (const { name } of item.snapshots ?? []) bytes += 128 + name.length;
  return bytes;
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

const counterFields = { nextIno: u53, nextObject: u53, inodeCount: u53, usedBytes: u53 };
export const counters = record(counterFields);
const snapshotCounterFields = {
  ...counterFields,
  /** The revision of the list of snapshots. Undefined if there are none. */
  snapshotRevision: optional(u53),
  /** The data that only snapshots use. It is not part of `usedBytes`. */
  snapshotBytes: optional(u53),
};
export const countersWithSnapshots = record(snapshotCounterFields);
export const countersWithConversion = record({
  ...snapshotCounterFields,
  /** The pool for bulk data, and the first inode that has not been searched for such data. */
  conversion: optional(record({ pool: poolIdCodec, isErasureCoded: bool, nextIno: u53 })),
  /** The total size of the bases in each pool, including those that await deletion. */
  baseBytes: optional(map(poolIdCodec, u53, { max: 4 * MAX_BASE_POOLS })),
});
export type Counters = TypeOf<typeof countersWithConversion>;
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

export function forkAddress(layout: Layout, { object, home, pool }: DataObject): ForkAddress {
  if (pool !== undefined) return { ...dataAddress(layout, object), pool };
  if (home === undefined) return dataAddress(layout, object);
  return { fork: object, ...dataAddress(layout, home) };
}

/** Returns undefined for an object that belongs to no file system. A journal has number 0. */
export function parseObjectName(name: string) {
  const [, id, kind = "journal", number = 0] =
    /^([a-z0-9]{1,40})\.(?:journal|(shard|data)\.(\d{1,15}))$/.exec(name) ?? [];
  return id === undefined ? undefined : { id, kind, number: Number(number) };
}
