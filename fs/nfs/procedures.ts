/** The NFSv3 procedures. The file system checks names and permissions. */
import { concatBytes, sizeOf } from "../../cluster/base/bytes.ts";
import { ClusterError } from "../../cluster/base/error.ts";
import { FileSystem } from "../core/file-system.ts";
import {
  type Caller,
  MAX_FILE_SIZE,
  MAX_LINKS,
  MAX_NAME_SIZE,
  type NewFile,
} from "../core/types.ts";
import { createService, type Service } from "../rpc/service.ts";
import { paddingOf } from "../rpc/xdr.ts";
import { grantedAccess } from "./access.ts";
import { attributesOf, type Context, createHandler, type Operation, wccOf } from "./context.ts";
import type { ExportTable } from "./exports.ts";
import { checkNewName, type FileTree, lookupName } from "./file-tree.ts";
import { fileSystemIdOf } from "./handles.ts";
import {
  ALL_ACCESS,
  ATTRIBUTES_SIZE,
  type Failure,
  NFS,
  type NfsArgs,
  type NfsProcedure,
  type NfsResult,
  PROPERTY,
} from "./protocol.ts";

export const MAX_TRANSFER_SIZE = 1 << 20;
export const MAX_LISTING_SIZE = 128 << 10;
/** The memory that a listing takes while it is built, per byte of its encoding. */
const LISTING_COST_FACTOR = 8;
/** The size of a listing without entries: attributes, verifier, end of the list and EOF flag. */
const LISTING_OVERHEAD = 4 + ATTRIBUTES_SIZE + 8 + 4 + 4;
/** The size of an entry without its name: list marker, inode number, name length and cookie. */
const ENTRY_OVERHEAD = 4 + 8 + 4 + 8;
/** Cookies never become invalid, so the verifier is constant and the client's is ignored. */
export const COOKIE_VERIFIER = 0n;

type Implementation<N extends NfsProcedure> = Operation<NfsArgs<N>, NfsResult<N>>;

export const readCost = ({ count }: { count: number }) => Math.min(count, MAX_TRANSFER_SIZE);
export const listingCost = ({ count }: { count: number }) =>
  LISTING_COST_FACTOR * Math.min(count, MAX_LISTING_SIZE);

/** Executes the WRITE of either version. A reply other than UNSTABLE means that it is durable. */
export async function writeFile(
  files: FileSystem,
  caller: Caller,
  ino: number,
  { offset, data, stability }: Pick<NfsArgs<"write">, "offset" | "data" | "stability">,
) {
  const bytes = concatBytes(...data).subarray(0, MAX_TRANSFER_SIZE);
  const { value, file, verifier } = await (stability === "UNSTABLE"
    ? files.writeUnstable(caller, ino, offset, bytes)
    : files.writeStable(caller, ino, offset, bytes));
  const result = {
    count: value,
    stability: verifier === undefined ? "FILE_SYNC" : "UNSTABLE",
    verifier: verifier ?? files.writeVerifier,
  } as const;
  return { result, file };
}

/** Executes the COMMIT of either version, for the whole file. A snapshot has nothing to flush. */
export async function commitFile(files: FileSystem, tree: FileTree, ino: number): Promise<bigint> {
  return tree instanceof FileSystem ? await tree.commit(ino) : files.writeVerifier;
}

export function createNfsService(exports: ExportTable): Service {
  return createService(NFS, {
    null: { run: async () => ({}) },
    getattr: createHandler(exports, "read", getattr),
    setattr: createHandler(exports, "modify", setattr),
    lookup: createHandler(exports, "read", lookup),
    access: createHandler(exports, "read", access),
    readlink: createHandler(exports, "read", readlink),
    read: { ...createHandler(exports, "read", read), resultCost: readCost },
    write: createHandler(exports, "modify", write),
    create: createHandler(exports, "modify", create),
    mkdir: createHandler(exports, "modify", mkdir),
    symlink: createHandler(exports, "modify", symlink),
    mknod: createHandler(exports, "modify", mknod),
    remove: createHandler(exports, "modify", remove),
    rmdir: createHandler(exports, "modify", rmdir),
    rename: createHandler(exports, "modify", rename),
    link: createHandler(exports, "modify", link),
    readdir: { ...createHandler(exports, "read", readdir), resultCost: listingCost },
    readdirplus: { ...createHandler(exports, "read", readdirplus), resultCost: listingCost },
    fsstat: createHandler(exports, "read", fsstat),
    fsinfo: createHandler(exports, "read", fsinfo),
    pathconf: createHandler(exports, "read", pathconf),
    commit: createHandler(exports, "read", commit),
  });
}

async function readAttributes(context: Context) {
  return attributesOf(context, await context.tree.getAttributes(context.ino));
}

const getattr: Implementation<"getattr"> = async (context) => ({
  status: "OK",
  attributes: await readAttributes(context),
});

const setattr: Implementation<"setattr"> = async (context, { changes, guardCtimeNs }) => {
  const { files, caller, ino } = context;
  const { file } = await files.setAttributes(caller, ino, changes, guardCtimeNs);
  return { status: "OK", wcc: wccOf(context, file) };
};

const lookup: Implementation<"lookup"> = async (context, { name }) => {
  const { tree, signer, caller, ino } = context;
  const found = await lookupName(tree, caller, { directory: ino, name });
  const directory = attributesOf(context, found.directory);
  if (found.inode === undefined) return { status: "NOENT", directory };
  const attributes = attributesOf(context, found.inode);
  return { status: "OK", handle: signer.sign(found.inode), attributes, directory };
};

const access: Implementation<"access"> = async (context, args) => {
  const inode = await context.tree.getAttributes(context.ino);
  const granted = grantedAccess(context.caller, inode, context.exported.options) & ALL_ACCESS;
  return { status: "OK", attributes: attributesOf(context, inode), access: args.access & granted };
};

const readlink: Implementation<"readlink"> = async (context) => {
  const inode = await context.tree.getAttributes(context.ino);
  if (inode.target === undefined) return { status: "INVAL" };
  return { status: "OK", attributes: attributesOf(context, inode), target: inode.target };
};

const read: Implementation<"read"> = async (context, { offset, count }) => {
  const { tree, caller, ino } = context;
  const range = { offset, length: Math.min(count, MAX_TRANSFER_SIZE) };
  const { inode, length, isEnd, parts } = await tree.read(caller, ino, range);
  const attributes = attributesOf(context, inode);
  return { status: "OK", attributes, count: length, isEnd, data: parts };
};

const write: Implementation<"write"> = async (context, args) => {
  const { exported, files, caller, peer, ino } = context;
  if (sizeOf(args.data) !== args.count) return { status: "INVAL" };
  // The client may have abandoned this connection, and got a reply that was lost with the buffer.
  // Closing the connection discards the call, and a waiting client retransmits it (invariant F27).
  const predatesRecovery = peer.connectedAtMs <= exported.recoveredAtMs;
  if (args.stability === "UNSTABLE" && predatesRecovery)
    throw new ClusterError("INTERRUPTED", "the connection is older than the last takeover");
  const { result, file } = await writeFile(files, caller, ino, args);
  return { status: "OK", wcc: wccOf(context, file), ...result };
};

const commit: Implementation<"commit"> = async (context) => {
  const { files, tree, ino } = context;
  const verifier = await commitFile(files, tree, ino);
  const attributes = await readAttributes(context);
  return { status: "OK", wcc: { before: attributes, after: attributes }, verifier };
};

async function createFile(context: Context, name: string, newFile: NewFile) {
  const { files, signer, caller, ino } = context;
  await checkNewName(files, caller, { directory: ino, name });
  const outcome = await files.create(caller, { directory: ino, name }, newFile);
  const { file, directory } = outcome;
  return {
    status: "OK" as const,
    handle: signer.sign(await files.identifyCreated(outcome)),
    attributes: file && attributesOf(context, file.after),
    wcc: wccOf(context, directory),
  };
}

const create: Implementation<"create"> = (context, { name, how }) => {
  if (how.type === "exclusive")
    return createFile(context, name, { type: "file", attributes: {}, verifier: how.verifier });
  const isUnchecked = how.type === "unchecked";
  return createFile(context, name, { type: "file", attributes: how.changes, isUnchecked });
};

const mkdir: Implementation<"mkdir"> = (context, { name, changes }) =>
  createFile(context, name, { type: "directory", attributes: changes });

const symlink: Implementation<"symlink"> = (context, { name, changes, target }) =>
  createFile(context, name, { type: "symlink", attributes: changes, target });

const mknod: Implementation<"mknod"> = async (context, { name, file }) => {
  if (!("changes" in file)) return { status: "BADTYPE" };
  const device = "device" in file ? file.device : undefined;
  return await createFile(context, name, { type: file.type, attributes: file.changes, device });
};

const remove: Implementation<"remove"> = async (context, { name }) => {
  const { files, caller, ino } = context;
  const { directory } = await files.remove(caller, { directory: ino, name });
  return { status: "OK", wcc: wccOf(context, directory) };
};

const rmdir: Implementation<"rmdir"> = async (context, { name }) => {
  const { files, caller, ino } = context;
  const { directory } = await files.removeDirectory(caller, { directory: ino, name });
  return { status: "OK", wcc: wccOf(context, directory) };
};

/** Verifies the new name in a RENAME or LINK, and returns the inode number of its directory. */
async function verifyTarget(
  context: Context,
  { handle, name }: NfsArgs<"link">["to"],
): Promise<number | Failure> {
  const id = fileSystemIdOf(handle);
  if (id !== context.exported.id) return { status: id === undefined ? "BADHANDLE" : "XDEV" };
  const target = context.signer.verify(handle);
  if (target === undefined) return { status: "BADHANDLE" };
  if (target.scope !== undefined) return { status: "XDEV" };
  await context.files.checkGeneration(target);
  await checkNewName(context.files, context.caller, { directory: target.ino, name });
  return target.ino;
}

const rename: Implementation<"rename"> = async (context, { name, to }) => {
  const directory = await verifyTarget(context, to);
  if (typeof directory !== "number") return directory;
  const from = { directory: context.ino, name };
  const outcome = await context.files.rename(context.caller, from, { directory, name: to.name });
  const targetWcc = wccOf(context, outcome.targetDirectory);
  return { status: "OK", wcc: wccOf(context, outcome.directory), targetWcc };
};

const link: Implementation<"link"> = async (context, { to }) => {
  const { files, caller, ino } = context;
  const directory = await verifyTarget(context, to);
  if (typeof directory !== "number") return directory;
  const outcome = await files.link(caller, ino, { directory, name: to.name });
  const attributes = outcome.file && attributesOf(context, outcome.file.after);
  return { status: "OK", attributes, wcc: wccOf(context, outcome.directory) };
};

async function listDirectory(
  context: Context,
  args: NfsArgs<"readdir">,
  withInodes: boolean,
): Promise<NfsResult<"readdirplus">> {
  const { tree, signer, caller } = context;
  const cookie = Number(args.cookie);
  if (!Number.isSafeInteger(cookie)) return { status: "BAD_COOKIE" };
  const minHandleSize = signer.minHandleSize + paddingOf(signer.minHandleSize);
  const inodeSize = 4 + ATTRIBUTES_SIZE + 8 + minHandleSize;
  const entrySize = ENTRY_OVERHEAD + (withInodes ? inodeSize : 0);
  let space = Math.min(args.count, MAX_LISTING_SIZE) - LISTING_OVERHEAD;
  if (space < 0) return { status: "TOOSMALL" };
  const limit = Math.max(1, Math.floor(space / (entrySize + 4)));
  const listing = await tree.list(caller, context.ino, { cookie, limit, withInodes });
  const entries = [];
  for (const { ino, name, cookie, inode } of listing.entries) {
    const attributes = inode && attributesOf(context, inode);
    // A caller without search permission gets no inodes, and must get no handles (invariant F5).
    const handle = inode && signer.sign(inode);
    const extraSize = handle ? handle.length + paddingOf(handle.length) - minHandleSize : 0;
    space -= entrySize + extraSize + name.length + paddingOf(name.length);
    if (space < 0) break;
    entries.push({ ino, name, cookie: BigInt(cookie), attributes, handle });
  }
  if (space < 0 && entries.length === 0) return { status: "TOOSMALL" };
  return {
    status: "OK",
    attributes: attributesOf(context, listing.directory),
    verifier: COOKIE_VERIFIER,
    entries,
    isEnd: listing.isEnd && space >= 0,
  };
}

const readdir: Implementation<"readdir"> = (context, args) => listDirectory(context, args, false);

const readdirplus: Implementation<"readdirplus"> = (context, args) =>
  listDirectory(context, args, true);

const fsstat: Implementation<"fsstat"> = async (context) => {
  const capacity = await context.exported.capacity();
  return {
    status: "OK",
    attributes: await readAttributes(context),
    availableBytes: capacity.freeBytes,
    availableFiles: capacity.freeFiles,
    invariantSeconds: 0,
    ...capacity,
  };
};

const TRANSFER_SIZES = { max: MAX_TRANSFER_SIZE, preferred: MAX_TRANSFER_SIZE, multiple: 4_096 };

const fsinfo: Implementation<"fsinfo"> = async (context) => ({
  status: "OK",
  attributes: await readAttributes(context),
  readSize: TRANSFER_SIZES,
  writeSize: TRANSFER_SIZES,
  preferredListingSize: MAX_LISTING_SIZE,
  maxFileSize: MAX_FILE_SIZE,
  timeResolutionNs: 1n,
  properties: PROPERTY.link | PROPERTY.symlink | PROPERTY.homogeneous | PROPERTY.canSetTime,
});

const pathconf: Implementation<"pathconf"> = async (context) => ({
  status: "OK",
  attributes: await readAttributes(context),
  maxLinks: MAX_LINKS,
  maxNameSize: MAX_NAME_SIZE,
  rejectsLongNames: true,
  restrictsChown: true,
  ignoresCase: false,
  preservesCase: true,
});
