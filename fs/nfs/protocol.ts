/** The messages of NFS version 3 and MOUNT version 3 (RFC 1813). */
import {
  type Codec,
  type Fields,
  type RecordOf,
  record,
  type TypeOf,
} from "../../cluster/wire/codec.ts";
import { type ArgsOf, type NameOf, payload, type ResultOf } from "../rpc/message.ts";
import {
  array,
  bool,
  empty,
  enumeration,
  hyper,
  hyper64,
  linkedList,
  opaque,
  optional,
  string,
  uint,
  union,
} from "../rpc/xdr.ts";

export const MAX_HANDLE_SIZE = 64;
export const ACCESS = { read: 1, lookup: 2, modify: 4, extend: 8, delete: 16, execute: 32 };
export const ALL_ACCESS = 0x3f;
/** The bits that RFC 8276 adds. */
export const XATTR_ACCESS = { read: 0x40, write: 0x80, list: 0x100, all: 0x1c0 };
export const PROPERTY = { link: 1, symlink: 2, homogeneous: 8, canSetTime: 16 };
export const NS_PER_SECOND = 1_000_000_000n;

/** The statuses that have the same name and number in versions 3 and 4. */
export const COMMON_STATUSES = {
  OK: 0,
  PERM: 1,
  NOENT: 2,
  IO: 5,
  NXIO: 6,
  EXIST: 17,
  XDEV: 18,
  NOTDIR: 20,
  ISDIR: 21,
  INVAL: 22,
  FBIG: 27,
  NOSPC: 28,
  ROFS: 30,
  MLINK: 31,
  NAMETOOLONG: 63,
  NOTEMPTY: 66,
  DQUOT: 69,
  STALE: 70,
  BADHANDLE: 10_001,
  BAD_COOKIE: 10_003,
  NOTSUPP: 10_004,
  TOOSMALL: 10_005,
  SERVERFAULT: 10_006,
  BADTYPE: 10_007,
};

/** nfsstat3. MOUNT uses a subset of it, with the same numbers. */
const status = enumeration({
  ...COMMON_STATUSES,
  ACCES: 13,
  NODEV: 19,
  REMOTE: 71,
  NOT_SYNC: 10_002,
  JUKEBOX: 10_008,
});
export type ErrorStatus = Exclude<TypeOf<typeof status>, "OK">;
export type Failure = { readonly status: ErrorStatus };
type Result<S extends Fields, F extends Fields> =
  ({ readonly status: "OK" } & RecordOf<S>) | (Failure & RecordOf<F>);

/** A status, followed by one set of fields if it is OK and by another if it is not. */
function result<S extends Fields, F extends Fields>(success: S, failure: F): Codec<Result<S, F>> {
  const bodies = { success: record(success), failure: record(failure) };
  const bodyOf = (code: string): Codec<object> => (code === "OK" ? bodies.success : bodies.failure);
  return {
    encode(out, value) {
      status.encode(out, value.status);
      bodyOf(value.status).encode(out, value);
    },
    decode(input) {
      const code = status.decode(input);
      return Object.assign(bodyOf(code).decode(input), { status: code }) as Result<S, F>;
    },
  };
}

/** nfstime3, as nanoseconds since 1970. Times that it cannot express are clamped. */
const time: Codec<bigint> = {
  encode(out, value) {
    const timeNs = value < 0n ? 0n : value;
    uint.encode(out, Math.min(Number(timeNs / NS_PER_SECOND), 0xffff_ffff));
    uint.encode(out, Number(timeNs % NS_PER_SECOND));
  },
  decode: (input) =>
    BigInt(uint.decode(input)) * NS_PER_SECOND + BigInt(Math.min(uint.decode(input), 999_999_999)),
};

const timeSource = enumeration({ unchanged: 0, server: 1, client: 2 });
const timeChange: Codec<bigint | "now" | undefined> = {
  encode(out, value) {
    if (typeof value !== "bigint") return timeSource.encode(out, value ? "server" : "unchanged");
    timeSource.encode(out, "client");
    time.encode(out, value);
  },
  decode(input) {
    const source = timeSource.decode(input);
    if (source === "client") return time.decode(input);
    return source === "server" ? "now" : undefined;
  },
};

export const TYPE = {
  file: 1,
  directory: 2,
  block: 3,
  character: 4,
  symlink: 5,
  socket: 6,
  fifo: 7,
};
const handle = opaque(MAX_HANDLE_SIZE);
const name = string();
export const device = record({ major: uint, minor: uint });
export const stability = enumeration({ UNSTABLE: 0, DATA_SYNC: 1, FILE_SYNC: 2 });

/** fattr3 */
const fileAttributes = record({
  type: enumeration(TYPE),
  mode: uint,
  nlink: uint,
  uid: uint,
  gid: uint,
  size: hyper,
  usedBytes: hyper,
  device,
  fsid: hyper,
  ino: hyper,
  atimeNs: time,
  mtimeNs: time,
  ctimeNs: time,
});
export type Attributes = TypeOf<typeof fileAttributes>;
export const ATTRIBUTES_SIZE = 84;
/** post_op_attr */
const attributes = optional(fileAttributes);

/** sattr3. Some clients include the file type in the mode. */
const changes = record({
  mode: optional<number>({ encode: uint.encode, decode: (input) => uint.decode(input) & 0o7777 }),
  uid: optional(uint),
  gid: optional(uint),
  size: optional(hyper),
  atimeNs: timeChange,
  mtimeNs: timeChange,
});

const wccData = record({
  before: optional(record({ size: hyper, mtimeNs: time, ctimeNs: time })),
  after: attributes,
});
/** Weak cache consistency data: a file's attributes immediately before and after a change. */
export type Wcc = TypeOf<typeof wccData>;
const wcc: Codec<Wcc | undefined> = {
  encode: (out, value) => wccData.encode(out, value ?? {}),
  decode: (input) => wccData.decode(input),
};

const createMode = union({
  unchecked: { id: 0, body: record({ changes }) },
  guarded: { id: 1, body: record({ changes }) },
  exclusive: { id: 2, body: record({ verifier: hyper64 }) },
});
const specialFile = union({
  file: { id: TYPE.file, body: empty },
  directory: { id: TYPE.directory, body: empty },
  block: { id: TYPE.block, body: record({ changes, device }) },
  character: { id: TYPE.character, body: record({ changes, device }) },
  symlink: { id: TYPE.symlink, body: empty },
  socket: { id: TYPE.socket, body: record({ changes }) },
  fifo: { id: TYPE.fifo, body: record({ changes }) },
});

const procedure = <A extends Fields, R>(id: number, args: A, result: Codec<R>) => ({
  id,
  args: record(args),
  result,
});
const withAttributes = <F extends Fields>(fields: F) =>
  result({ attributes, ...fields }, { attributes });
const withWcc = <F extends Fields>(fields: F) => result({ wcc, ...fields }, { wcc });
const created = result({ handle: optional(handle), attributes, wcc }, { wcc });
const listing = <F extends Fields>(fields: F) =>
  withAttributes({
    verifier: hyper64,
    entries: linkedList(record({ ino: hyper, name, cookie: hyper64, ...fields })),
    isEnd: bool,
  });

export const NFS = {
  id: 100_003,
  version: 3,
  procedures: {
    null: procedure(0, {}, empty),
    getattr: procedure(1, { handle }, result({ attributes: fileAttributes }, {})),
    setattr: procedure(2, { handle, changes, guardCtimeNs: optional(time) }, withWcc({})),
    lookup: procedure(
      3,
      { handle, name },
      result({ handle, attributes, directory: attributes }, { directory: attributes }),
    ),
    access: procedure(4, { handle, access: uint }, withAttributes({ access: uint })),
    readlink: procedure(5, { handle }, withAttributes({ target: string() })),
    read: procedure(
      6,
      { handle, offset: hyper, count: uint },
      withAttributes({ count: uint, isEnd: bool, data: payload }),
    ),
    write: procedure(
      7,
      { handle, offset: hyper, count: uint, stability, data: payload },
      withWcc({ count: uint, stability, verifier: hyper64 }),
    ),
    create: procedure(8, { handle, name, how: createMode }, created),
    mkdir: procedure(9, { handle, name, changes }, created),
    symlink: procedure(10, { handle, name, changes, target: string() }, created),
    mknod: procedure(11, { handle, name, file: specialFile }, created),
    remove: procedure(12, { handle, name }, withWcc({})),
    rmdir: procedure(13, { handle, name }, withWcc({})),
    rename: procedure(
      14,
      { handle, name, to: record({ handle, name }) },
      result({ wcc, targetWcc: wcc }, { wcc, targetWcc: wcc }),
    ),
    link: procedure(
      15,
      { handle, to: record({ handle, name }) },
      result({ attributes, wcc }, { attributes, wcc }),
    ),
    readdir: procedure(
      16,
      { handle, cookie: hyper64, verifier: hyper64, count: uint },
      listing({}),
    ),
    readdirplus: procedure(
      17,
      { handle, cookie: hyper64, verifier: hyper64, directoryCount: uint, count: uint },
      listing({ attributes, handle: optional(handle) }),
    ),
    fsstat: procedure(
      18,
      { handle },
      withAttributes({
        totalBytes: hyper,
        freeBytes: hyper,
        availableBytes: hyper,
        totalFiles: hyper,
        freeFiles: hyper,
        availableFiles: hyper,
        invariantSeconds: uint,
      }),
    ),
    fsinfo: procedure(
      19,
      { handle },
      withAttributes({
        readSize: record({ max: uint, preferred: uint, multiple: uint }),
        writeSize: record({ max: uint, preferred: uint, multiple: uint }),
        preferredListingSize: uint,
        maxFileSize: hyper,
        timeResolutionNs: time,
        properties: uint,
      }),
    ),
    pathconf: procedure(
      20,
      { handle },
      withAttributes({
        maxLinks: uint,
        maxNameSize: uint,
        rejectsLongNames: bool,
        restrictsChown: bool,
        ignoresCase: bool,
        preservesCase: bool,
      }),
    ),
    commit: procedure(21, { handle, offset: hyper, count: uint }, withWcc({ verifier: hyper64 })),
  },
};
export type NfsProcedure = NameOf<typeof NFS>;
export type NfsArgs<N extends NfsProcedure> = ArgsOf<typeof NFS, N>;
export type NfsResult<N extends NfsProcedure> = ResultOf<typeof NFS, N>;

const path = string(1_024);

export const MOUNT = {
  id: 100_005,
  version: 3,
  procedures: {
    null: procedure(0, {}, empty),
    mnt: procedure(1, { path }, result({ handle, flavors: array(uint, 16) }, {})),
    dump: procedure(2, {}, record({ mounts: linkedList(record({ host: name, path })) })),
    umnt: procedure(3, { path }, empty),
    umntall: procedure(4, {}, empty),
    export: procedure(
      5,
      {},
      record({ exports: linkedList(record({ path, clients: linkedList(name) })) }),
    ),
  },
};
