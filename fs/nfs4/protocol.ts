/** The messages of NFS version 4.1 (RFC 8881), and a part of version 4.2 (RFCs 7862 and 8276). */
import { type Codec, type Fields, record, type TypeOf } from "../../cluster/wire/codec.ts";
import { MAX_XATTRS } from "../core/types.ts";
import { device, NFS, stability, TYPE } from "../nfs/protocol.ts";
import { AUTH_NONE, AUTH_SYS, payload, systemCredential } from "../rpc/message.ts";
import {
  array,
  bool,
  empty,
  enumeration,
  fixedOpaque,
  fixedString,
  hyper,
  hyper64,
  linkedList,
  opaque,
  optional,
  string,
  uint,
  union,
} from "../rpc/xdr.ts";
import { attributes, bitmap, handle } from "./attributes.ts";
import { type ErrorStatus, status } from "./status.ts";

export const MAX_OPERATIONS = 32;
export const SESSION_ID_SIZE = 16;
export const ILLEGAL_OPERATION = 10_044;
export const OPEN_RESULT = { posixLocks: 4, preservesUnlinked: 8, mayNotifyLock: 0x20 };
export const EXCHANGE = { nonPnfs: 0x1_0000, update: 0x4000_0000, confirmed: 0x8000_0000 };
export const SESSION = { persist: 1, backChannel: 2, rdma: 4 };
export const SEQUENCE_STATUS = { backChannelDown: 0x200 };
export const DIRECTION = { fore: 1, back: 2, both: 3 };

const name = string();
const identifier = string(1_024);
export const tag = opaque(1_024);
const sessionId = fixedString(SESSION_ID_SIZE);
const stateid = record({ seqid: uint, other: fixedOpaque(12) });
export type Stateid = TypeOf<typeof stateid>;
export const ANONYMOUS_STATEID: Stateid = { seqid: 0, other: new Uint8Array(12) };
export const CURRENT_STATEID: Stateid = { ...ANONYMOUS_STATEID, seqid: 1 };
export const INVALID_STATEID: Stateid = { ...ANONYMOUS_STATEID, seqid: 2 ** 32 - 1 };

/** A field that sessions have made obsolete. It is sent as `filler`, and ignored when received. */
function unused<T>(codec: Codec<T>, filler: T): Codec<undefined> {
  return {
    encode: (out) => codec.encode(out, filler),
    decode: (input) => void codec.decode(input),
  };
}
const seqid = unused(uint, 0);
const stateOwner = { clientId: unused(hyper, 0), owner: identifier };
const variant = <F extends Fields>(id: number, fields: F) => ({ id, body: record(fields) });

const changeInfo = record({ isAtomic: bool, before: hyper64, after: hyper64 });
export type ChangeInfo = TypeOf<typeof changeInfo>;
const newFile = union({
  file: variant(TYPE.file, {}),
  directory: variant(TYPE.directory, {}),
  block: variant(TYPE.block, { device }),
  character: variant(TYPE.character, { device }),
  symlink: variant(TYPE.symlink, { target: string() }),
  socket: variant(TYPE.socket, {}),
  fifo: variant(TYPE.fifo, {}),
  attributeDirectory: variant(8, {}),
  namedAttribute: variant(9, {}),
});
const entry = record({ cookie: hyper64, name, attributes });
export type Entry = TypeOf<typeof entry>;
const xattrMode = enumeration({ either: 0, create: 1, replace: 2 });
const flavors = array(uint, 16);

const createMode = union({
  unchecked: variant(0, { attributes }),
  guarded: variant(1, { attributes }),
  exclusive: variant(2, { verifier: hyper64 }),
  exclusive41: variant(3, { verifier: hyper64, attributes }),
});
const claim = union({
  name: variant(0, { name }),
  previous: variant(1, { delegationType: uint }),
  delegation: variant(2, { stateid, name }),
  previousDelegation: variant(3, { name }),
  handle: variant(4, {}),
  delegationHandle: variant(5, { stateid }),
  previousDelegationHandle: variant(6, {}),
});
const delegation = union({
  none: variant(0, {}),
  refused: variant(3, { reason: enumeration({ notWanted: 0, unsupported: 3, cancelled: 7 }) }),
});

const lockType = enumeration({ read: 1, write: 2, blockingRead: 3, blockingWrite: 4 });
const lockRange = { offset: hyper64, length: hyper64 };
const locker = union({
  existing: variant(0, { stateid, seqid }),
  new: variant(1, { openSeqid: seqid, stateid, seqid, ...stateOwner }),
});
const lockConflict = record({ ...lockRange, lockType, clientId: hyper64, owner: identifier });
export type LockConflict = TypeOf<typeof lockConflict>;

const protectedOperations = { enforced: bitmap, allowed: bitmap };
const algorithms = array(identifier, 16);
const protection = union({
  none: variant(0, {}),
  machine: variant(1, protectedOperations),
  ssv: variant(2, {
    ...protectedOperations,
    hashes: algorithms,
    ciphers: algorithms,
    window: uint,
    handleCount: uint,
  }),
});
const implementation = array(
  record({ domain: identifier, name: identifier, date: fixedString(12) }),
  1,
);
const channel = record({
  headerPadding: uint,
  maxRequestSize: uint,
  maxResponseSize: uint,
  maxCachedSize: uint,
  maxOperations: uint,
  slotCount: uint,
  rdmaDepth: array(uint, 1),
});
export type ChannelLimits = TypeOf<typeof channel>;
const sessionOptions = { sequence: uint, flags: uint, fore: channel, back: channel };
const callbackSecurity = union({
  none: variant(AUTH_NONE, {}),
  system: variant(AUTH_SYS, { credential: systemCredential }),
  gss: variant(6, { service: uint, serverHandle: identifier, clientHandle: identifier }),
});
const callbackOptions = { program: uint, security: array(callbackSecurity, 16) };
const binding = { sessionId, direction: uint, usesRdma: bool };
const slotFields = { sessionId, sequence: uint, slot: uint, highestSlot: uint };
const sequenceArgs = { ...slotFields, cacheThis: bool };

const define = <A extends Fields, R extends Fields>(id: number, args: A, result: R) => ({
  id,
  args: record(args),
  result: record(result),
});

export const OPERATIONS = {
  access: define(3, { access: uint }, { supported: uint, access: uint }),
  close: define(4, { seqid, stateid }, { stateid }),
  commit: define(5, { offset: hyper, count: uint }, { verifier: hyper64 }),
  create: define(6, { file: newFile, name, attributes }, { changeInfo, appliedMask: bitmap }),
  getattr: define(9, { mask: bitmap }, { attributes }),
  getfh: define(10, {}, { handle }),
  link: define(11, { name }, { changeInfo }),
  lock: define(12, { lockType, isReclaim: bool, ...lockRange, locker }, { stateid }),
  lockt: define(13, { lockType, ...lockRange, ...stateOwner }, {}),
  locku: define(14, { lockType, seqid, stateid, ...lockRange }, { stateid }),
  lookup: define(15, { name }, {}),
  lookupp: define(16, {}, {}),
  nverify: define(17, { attributes }, {}),
  open: define(
    18,
    { seqid, access: uint, deny: uint, ...stateOwner, create: optional(createMode), claim },
    { stateid, changeInfo, flags: uint, appliedMask: bitmap, delegation },
  ),
  openDowngrade: define(21, { stateid, seqid, access: uint, deny: uint }, { stateid }),
  putfh: define(22, { handle }, {}),
  putpubfh: define(23, {}, {}),
  putrootfh: define(24, {}, {}),
  read: define(25, { stateid, offset: hyper, count: uint }, { isEnd: bool, data: payload }),
  readdir: define(
    26,
    { cookie: hyper64, verifier: hyper64, directoryCount: uint, count: uint, mask: bitmap },
    { verifier: hyper64, entries: linkedList(entry), isEnd: bool },
  ),
  readlink: define(27, {}, { target: string() }),
  remove: define(28, { name }, { changeInfo }),
  rename: define(29, { name, newName: name }, { changeInfo, targetChangeInfo: changeInfo }),
  restorefh: define(31, {}, {}),
  savefh: define(32, {}, {}),
  secinfo: define(33, { name }, { flavors }),
  setattr: define(34, { stateid, attributes }, { appliedMask: bitmap }),
  verify: define(37, { attributes }, {}),
  write: define(
    38,
    { stateid, offset: hyper, stability, data: payload },
    { count: uint, stability, verifier: hyper64 },
  ),
  backchannelCtl: define(40, callbackOptions, {}),
  bindConnToSession: define(41, binding, binding),
  exchangeId: define(
    42,
    { verifier: hyper64, ownerId: identifier, flags: uint, protection, implementation },
    {
      clientId: hyper64,
      sequence: uint,
      flags: uint,
      protection,
      serverMinorId: hyper,
      serverOwner: identifier,
      serverScope: identifier,
      implementation,
    },
  ),
  createSession: define(
    43,
    { clientId: hyper64, ...sessionOptions, ...callbackOptions },
    { sessionId, ...sessionOptions },
  ),
  destroySession: define(44, { sessionId }, {}),
  freeStateid: define(45, { stateid }, {}),
  secinfoNoName: define(52, { isParent: bool }, { flavors }),
  sequence: define(53, sequenceArgs, { ...slotFields, targetHighestSlot: uint, flags: uint }),
  setSsv: define(54, { ssv: opaque(), digest: opaque() }, { digest: opaque() }),
  testStateid: define(55, { stateids: array(stateid, 256) }, { statuses: array(status, 256) }),
  destroyClientid: define(57, { clientId: hyper64 }, {}),
  reclaimComplete: define(58, { isForOneFileSystem: bool }, {}),
  deallocate: define(62, { stateid, offset: hyper, length: hyper }, {}),
  seek: define(
    69,
    { stateid, offset: hyper, content: enumeration({ data: 0, hole: 1 }) },
    { isEnd: bool, offset: hyper },
  ),
  getxattr: define(72, { name }, { value: string() }),
  setxattr: define(73, { how: xattrMode, name, value: string() }, { changeInfo }),
  listxattrs: define(
    74,
    { cookie: hyper, count: uint },
    { cookie: hyper, names: array(name, MAX_XATTRS), isEnd: bool },
  ),
  removexattr: define(75, { name }, { changeInfo }),
};
export type OperationName = keyof typeof OPERATIONS;
export type Args<N extends OperationName> = TypeOf<(typeof OPERATIONS)[N]["args"]>;
export type Result<N extends OperationName> = TypeOf<(typeof OPERATIONS)[N]["result"]>;

/** An operation that is not in OPERATIONS is represented by its number, without arguments. */
export type Operation =
  | { [N in OperationName]: { readonly type: N; readonly args: Args<N> } }[OperationName]
  | { readonly type: number; readonly args?: undefined };

export type OperationResult = { readonly type: OperationName | number } & (
  | { readonly status: "OK"; readonly value: object }
  | { readonly status: ErrorStatus; readonly conflict?: LockConflict | undefined }
);

interface Definition {
  readonly type: OperationName | number;
  readonly id: number;
  readonly args: Codec<unknown>;
  readonly result: Codec<object>;
}

const definitions = new Map<OperationName | number, Definition>();
for (const type of Object.keys(OPERATIONS) as OperationName[]) {
  const definition = { type, ...OPERATIONS[type] };
  definitions.set(type, definition).set(definition.id, definition);
}

export function definitionOf(type: OperationName | number): Definition {
  return definitions.get(type) ?? { type, id: type as number, args: empty, result: empty };
}

/** Decoding stops where the COMPOUND has to fail: at an unknown operation, or at one too many. */
const operations: Codec<readonly Operation[]> = {
  encode(out, values) {
    uint.encode(out, values.length);
    for (const value of values) {
      const { id, args } = definitionOf(value.type);
      uint.encode(out, id);
      args.encode(out, value.args);
    }
  },
  decode(input) {
    const count = Math.min(uint.decode(input), MAX_OPERATIONS + 1);
    const values: Operation[] = [];
    while (values.length < count) {
      const { type, args } = definitionOf(uint.decode(input));
      values.push({ type, args: args.decode(input) } as Operation);
      if (typeof type === "number") break;
    }
    return values;
  },
};

export const operationResult: Codec<OperationResult> = {
  encode(out, value) {
    const { id, result } = definitionOf(value.type);
    uint.encode(out, id);
    status.encode(out, value.status);
    if (value.status === "OK") result.encode(out, value.value);
    else if (value.conflict !== undefined) lockConflict.encode(out, value.conflict);
    else if (value.type === "setattr") bitmap.encode(out, []);
  },
  decode(input) {
    const { type, result } = definitionOf(uint.decode(input));
    const code = status.decode(input);
    if (code === "OK") return { type, status: code, value: result.decode(input) };
    if (code === "DENIED") return { type, status: code, conflict: lockConflict.decode(input) };
    if (type === "setattr") bitmap.decode(input);
    return { type, status: code };
  },
};

export const NFS4 = {
  id: NFS.id,
  version: 4,
  procedures: {
    null: define(0, {}, {}),
    compound: define(
      1,
      { tag, minorVersion: uint, operations },
      { status, tag, results: array(operationResult, MAX_OPERATIONS) },
    ),
  },
};
export type CompoundArgs = TypeOf<typeof NFS4.procedures.compound.args>;
export type CompoundResult = TypeOf<typeof NFS4.procedures.compound.result>;

const lockNotice = record({ handle, clientId: hyper64, owner: identifier });
export type LockNotice = TypeOf<typeof lockNotice>;
const callbackOperation = union({
  sequence: variant(11, { ...sequenceArgs, referringCalls: array(empty, 0) }),
  notifyLock: { id: 13, body: lockNotice },
});

/** CB_COMPOUND. The client chooses the program number. The results are not decoded. */
export const CALLBACK = {
  version: 1,
  ...define(
    1,
    { tag, minorVersion: uint, ident: unused(uint, 0), operations: array(callbackOperation, 2) },
    { status, tag, resultCount: uint },
  ),
};
