/** The steps that precede every NFS procedure: find the export, authorize, and verify the handle. */
import type { FileSystem } from "../core/file-system.ts";
import type { Caller, InodeChange } from "../core/types.ts";
import type { Call, Handler, Peer } from "../rpc/service.ts";
import { FileError } from "../store/errors.ts";
import type { Inode } from "../store/schema.ts";
import { allowsPeer, callerOf, identifyCall } from "./access.ts";
import type { Export, ExportTable } from "./exports.ts";
import { fileidOf } from "./file-identity.ts";
import { type FileTree, openTree } from "./file-tree.ts";
import { fileSystemIdOf, type HandleSigner, signerOf } from "./handles.ts";
import type { Attributes, Failure, Wcc } from "./protocol.ts";

export const NO_DEVICE = { major: 0, minor: 0 };

/** An authorized call. */
export interface Context {
  readonly exported: Export;
  /** Only for changes. Reads use `tree`, because the handle may be in a snapshot. */
  readonly files: FileSystem;
  readonly tree: FileTree;
  readonly signer: HandleSigner;
  readonly caller: Caller;
  readonly peer: Peer;
  /** The inode that the call's first handle names. */
  readonly ino: number;
}

export type Operation<Args, Result> = (context: Context, args: Args) => Promise<Result>;

export type AccessKind = "read" | "modify";

export function checkOptions(
  { options }: Export,
  { peer }: Call,
  kind: AccessKind,
): { readonly status: "ACCES" | "ROFS" } | undefined {
  if (!allowsPeer(options, peer)) return { status: "ACCES" };
  return kind === "modify" && options.isReadOnly ? { status: "ROFS" } : undefined;
}

export function createHandler<Args extends { readonly handle: Uint8Array }, Result>(
  exports: ExportTable,
  kind: AccessKind,
  operation: Operation<Args, Result>,
): Handler<Args, Result | Failure> {
  const run = async (args: Args, call: Call): Promise<Result | Failure> => {
    try {
      const id = fileSystemIdOf(args.handle);
      if (id === undefined) return { status: "BADHANDLE" };
      const exported = await exports.findById(id);
      if (exported === undefined) return { status: "STALE" };
      const refusal = checkOptions(exported, call, kind);
      if (refusal !== undefined) return refusal;
      call.fileSystem = exported.name;
      const signer = signerOf(exported);
      const file = signer.verify(args.handle);
      if (file === undefined) return { status: "BADHANDLE" };
      if (kind === "modify" && file.scope) return { status: "to" in args ? "XDEV" : "ROFS" };
      const files = await exported.fileSystem(kind);
      const tree = await openTree(files, callerOf(call, exported.options), file);
      // During a takeover, the client may have given up and the options may have changed.
      call.peer.signal.throwIfAborted();
      const callId = kind === "modify" ? identifyCall(call) : undefined;
      const caller = callerOf(call, exported.options, callId);
      const context = { exported, files, tree, signer, caller, peer: call.peer, ino: file.ino };
      return checkOptions(exported, call, kind) ?? (await operation(context, args));
    } catch (error) {
      return toFailure(error);
    }
  };
  return { run };
}

/** Rethrows any error but a FileError, because the outcome of the call is unknown. */
export function toFailure(error: unknown): Failure {
  if (!(error instanceof FileError)) throw error;
  const { code } = error;
  return { status: code === "NOXATTR" || code === "XATTR2BIG" ? "NOTSUPP" : code };
}

export function attributesOf({ signer }: Context, inode: Inode): Attributes {
  return {
    type: inode.type,
    mode: inode.mode,
    nlink: inode.nlink,
    uid: inode.uid,
    gid: inode.gid,
    size: inode.size,
    usedBytes: inode.usedBytes,
    device: inode.device ?? NO_DEVICE,
    fsid: signer.fsid,
    ino: fileidOf(inode),
    atimeNs: inode.atimeNs,
    mtimeNs: inode.mtimeNs,
    ctimeNs: inode.ctimeNs,
  };
}

export function wccOf(context: Context, change: InodeChange | undefined): Wcc | undefined {
  return change && { before: change.before, after: attributesOf(context, change.after) };
}
