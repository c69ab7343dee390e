/** A valid COMPOUND for each NFSv4.1 operation, and the mutations of its structure. */
import { EMPTY_BYTES } from "../../../cluster/base/bytes.ts";
import { type Prng, randomInt, randomPick } from "../../../cluster/base/prng.ts";
import { encodeAttributes, maskOf } from "../../../fs/nfs4/attributes.ts";
import {
  ANONYMOUS_STATEID,
  CALLBACK,
  CURRENT_STATEID,
  INVALID_STATEID,
  type Operation,
  type OperationName,
  SESSION,
} from "../../../fs/nfs4/protocol.ts";
import { ROOT_HANDLE } from "../../../fs/nfs4/root-directory.ts";
import { encodedParts, encodeResult } from "../../../fs/rpc/message.ts";
import { SHARE } from "../../../fs/state/types.ts";
import type { Handle } from "../../fs/nfs/nfs-client.ts";
import { CHANNEL, type OpenFile, op } from "../../fs/nfs4/nfs4-client.ts";
import { mutateField, mutateRecord, oneOf } from "./mutate.ts";

/** Objects that exist on the server. */
export interface LiveState {
  /** Contains the entries "file" and "symlink". */
  readonly directory: Handle;
  readonly opened: OpenFile;
  readonly locked: OpenFile;
  readonly sessionId: string;
  /** A client that has no session yet. */
  readonly newClientId: bigint;
  /** The file has to be reclaimed, because the server has failed over. */
  readonly isReclaim: boolean;
  /** Substitutes for the values above, including those of the bystander. */
  readonly others: {
    readonly files: readonly OpenFile[];
    readonly directories: readonly Handle[];
    readonly sessionIds: readonly string[];
    readonly clientIds: readonly bigint[];
  };
}

export type Samples = Readonly<Record<OperationName, readonly Operation[]>>;

/** The bystander has the same owner ID and verifier, as a cloned machine would. */
export const IDENTITY = {
  ownerId: "fuzz",
  verifier: 1n,
  flags: 0,
  protection: { type: "none" },
  implementation: [],
} as const;
const credential = { stamp: 0, machineName: EMPTY_BYTES, uid: 0, gid: 0, groups: [1] };
const CALLBACK_OPTIONS = { program: 1, security: [{ type: "system", credential }] } as const;
export const SESSION_OPTIONS = {
  sequence: 1,
  flags: SESSION.backChannel,
  fore: CHANNEL,
  back: CHANNEL,
  ...CALLBACK_OPTIONS,
};
export const XATTR = { how: "either", name: "tag", value: "value" } as const;
export const LOCKED_RANGE = { lockType: "write", offset: 2n, length: 8n } as const;
const attributes = encodeAttributes({
  size: 3,
  mode: 0o666,
  uid: 5,
  newAtimeNs: "now",
  newMtimeNs: 1n,
});
const mode = encodeAttributes({ mode: 0o755, gid: 6 });
const mask = maskOf(
  "type",
  "change",
  "size",
  "handle",
  "uid",
  "freeBytes",
  "mtimeNs",
  "supportsXattrs",
);

/** Each sample ends with the operation that it is named after. The caller adds the SEQUENCE. */
export function createSamples(prng: Prng, live: LiveState): Samples {
  const { sessionId, newClientId: clientId } = live;
  const directory = op.putfh({ handle: live.directory });
  const name = "file";
  const newFile = randomPick(prng, [
    { type: "directory" },
    { type: "symlink", target: name },
    { type: "block", device: { major: 8, minor: 1 } },
  ] as const);
  return {
    ...createFileSamples(prng, live),
    create: [directory, op.create({ file: newFile, name: "new", attributes: mode })],
    link: [op.putfh(live.opened), op.savefh(), directory, op.link({ name: "new" })],
    lookup: [directory, op.lookup({ name })],
    lookupp: [directory, op.lookupp()],
    readdir: [
      directory,
      op.readdir({ cookie: 0n, verifier: 0n, directoryCount: 512, count: 1_024, mask }),
    ],
    readlink: [directory, op.lookup({ name: "symlink" }), op.readlink()],
    remove: [directory, op.remove({ name })],
    rename: [directory, op.savefh(), directory, op.rename({ name: "symlink", newName: name })],
    secinfo: [directory, op.secinfo({ name })],
    secinfoNoName: [directory, op.secinfoNoName({ isParent: true })],
    getfh: [directory, op.getfh()],
    putfh: [directory],
    putpubfh: [op.putpubfh()],
    putrootfh: [op.putrootfh()],
    savefh: [directory, op.savefh()],
    restorefh: [directory, op.savefh(), op.restorefh()],
    backchannelCtl: [op.backchannelCtl(CALLBACK_OPTIONS)],
    bindConnToSession: [op.bindConnToSession({ sessionId, direction: 3, usesRdma: false })],
    exchangeId: [op.exchangeId(IDENTITY)],
    createSession: [op.createSession({ clientId, ...SESSION_OPTIONS })],
    destroySession: [op.destroySession({ sessionId })],
    destroyClientid: [op.destroyClientid({ clientId })],
    reclaimComplete: [directory, op.reclaimComplete({ isForOneFileSystem: !live.isReclaim })],
    setSsv: [op.setSsv({ ssv: EMPTY_BYTES, digest: EMPTY_BYTES })],
    sequence: [],
  };
}

function createFileSamples(prng: Prng, { directory, opened, locked, isReclaim }: LiveState) {
  const file = op.putfh({ handle: opened.handle });
  const io = { stateid: randomPick(prng, [opened, locked]).stateid, offset: 1 };
  const share = { access: SHARE.both, deny: SHARE.none, owner: "other" };
  const create = randomPick(prng, [
    { type: "unchecked", attributes },
    { type: "guarded", attributes },
    { type: "exclusive", verifier: 1n },
    { type: "exclusive41", verifier: 1n, attributes },
  ] as const);
  const truncate = { type: "unchecked", attributes: encodeAttributes({ size: 0 }) } as const;
  const parent = op.putfh({ handle: directory });
  const opens = [
    [file, op.open({ ...share, claim: { type: "handle" } })],
    [parent, op.open({ ...share, create, claim: { type: "name", name: "new" } })],
    [parent, op.open({ ...share, create: truncate, claim: { type: "name", name: "file" } })],
  ];
  const reclaim = [file, op.open({ ...share, claim: { type: "previous", delegationType: 0 } })];
  const locker = randomPick(prng, [
    { type: "new", stateid: opened.stateid, owner: "other" },
    { type: "existing", stateid: locked.stateid },
  ] as const);
  const range = { lockType: "blockingRead", offset: 10n, length: 4n } as const;
  const unlock = op.locku({ stateid: locked.stateid, ...LOCKED_RANGE });
  return {
    access: [file, op.access({ access: 0x1ff })],
    getattr: [file, op.getattr({ mask })],
    setattr: [file, op.setattr({ stateid: io.stateid, attributes })],
    verify: [file, op.verify({ attributes: encodeAttributes({ type: "file" }) })],
    nverify: [file, op.nverify({ attributes: mode })],
    open: isReclaim ? reclaim : randomPick(prng, opens),
    openDowngrade: [
      file,
      op.openDowngrade({ stateid: opened.stateid, access: SHARE.read, deny: SHARE.none }),
    ],
    close: [file, op.close({ stateid: opened.stateid })],
    read: [file, op.read({ ...io, count: 3 })],
    write: [file, op.write({ ...io, stability: "UNSTABLE", data: [Buffer.from("hello")] })],
    commit: [file, op.commit({ offset: 0, count: 1 })],
    seek: [file, op.seek({ ...io, content: randomPick(prng, ["data", "hole"] as const) })],
    deallocate: [file, op.deallocate({ ...io, length: 2 })],
    getxattr: [file, op.getxattr(XATTR)],
    setxattr: [file, op.setxattr(XATTR)],
    listxattrs: [file, op.listxattrs({ cookie: 0, count: 64 })],
    removexattr: [file, op.removexattr(XATTR)],
    lock: [file, op.lock({ ...range, isReclaim, locker })],
    lockt: [file, op.lockt({ ...range, owner: "other" })],
    locku: [file, unlock],
    testStateid: [op.testStateid({ stateids: [opened.stateid, locked.stateid] })],
    freeStateid: [file, unlock, op.freeStateid({ stateid: CURRENT_STATEID })],
  };
}

export function createCallbackReply(prng: Prng, xid: number): Uint8Array[] {
  const result = { status: "OK", tag: EMPTY_BYTES, resultCount: 2 } as const;
  return encodeResult(xid, encodedParts, [mutateRecord(prng, CALLBACK.result, result)]);
}

/** Throws if the chosen mutation does not apply. The result may be impossible to encode. */
export function mutateOperations(
  prng: Prng,
  operations: readonly Operation[],
  live: LiveState,
): readonly Operation[] {
  const at = randomInt(prng, operations.length);
  const other = randomPick(prng, Object.values(createSamples(prng, live)));
  const mutateArgs = (index: number) => {
    const { type, args } = operations.at(index) as Operation;
    return operations.with(index, { type, args: mutateField(prng, args) } as Operation);
  };
  return oneOf(
    prng,
    () => mutateArgs(-1),
    () => mutateArgs(-1),
    () => mutateArgs(at),
    () => substitute(prng, operations, live),
    () => substitute(prng, operations, live),
    () => [...operations, ...other],
    () => operations.toSpliced(at + 1, 0, ...other.slice(-1)),
    () => operations.toSpliced(at, 1, ...randomPick(prng, [[], [{ type: randomInt(prng, 80) }]])),
    () => [...operations, ...Array(randomPick(prng, [1, 12, 40])).fill(operations.at(-1))],
  );
}

/** Aims the operations at other live objects, which random bytes would never name. */
function substitute(
  prng: Prng,
  operations: readonly Operation[],
  { others, directory }: LiveState,
) {
  const file = randomPick(prng, others.files);
  const special = randomPick(prng, [ANONYMOUS_STATEID, CURRENT_STATEID, INVALID_STATEID]);
  const values = {
    handle: randomPick(prng, [
      file.handle,
      file.handle,
      directory,
      ROOT_HANDLE,
      ...others.directories,
    ]),
    stateid: randomPick(prng, [file.stateid, { ...file.stateid, seqid: 0 }, special]),
    sessionId: randomPick(prng, others.sessionIds),
    clientId: randomPick(prng, others.clientIds),
    name: randomPick(prng, [
      "victim",
      "victim",
      "file",
      "symlink",
      "fuzz",
      "..",
      ".snapshot",
      "latest",
    ]),
  };
  const replace = (args: object = {}): object =>
    Object.fromEntries(
      Object.entries(args).map(([key, value]) => [
        key,
        key === "locker" || key === "claim" ? replace(value) : (Reflect.get(values, key) ?? value),
      ]),
    );
  return operations.map((each) =>
    each.type === "sequence" && operations.length > 1
      ? each
      : ({ ...each, args: replace(each.args) } as Operation),
  );
}
