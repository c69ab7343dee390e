/**
 * OPEN: finds or creates the file, checks permissions, registers the open, and then truncates.
 *
 * An interrupted OPEN reverts its registration. When it runs again, the file system recognizes the
 * creation and the truncation by their call IDs (invariant F13).
 */

import { xxh64OfChunks } from "../../cluster/wire/checksum.ts";
import { EXECUTE, permissionsOf, READ, WRITE } from "../core/permissions.ts";
import type { InodeChange } from "../core/types.ts";
import { callerOf } from "../nfs/access.ts";
import { fromKey } from "../state/collections.ts";
import { type OpenRequest, SHARE } from "../state/types.ts";
import { FileError } from "../store/errors.ts";
import type { Inode } from "../store/schema.ts";
import { decodeChanges } from "./attribute-operations.ts";
import { type Bitmap, maskOf } from "./attributes.ts";
import type { CompoundContext } from "./context.ts";
import { changeInfoOf, checkName, selectChild } from "./namespace-operations.ts";
import {
  ANONYMOUS_STATEID,
  type Args,
  OPEN_RESULT,
  type Result,
  type Stateid,
} from "./protocol.ts";
import { StatusError } from "./status.ts";

/** The bits of `access` by which a client asks for a delegation. */
const WANT = { mask: 0xff00, none: 0x400, cancel: 0x500, hints: 0x3_0000 };
const SIZE_MASK = maskOf("size");

/** How the current file was found. */
interface Target {
  readonly directory?: InodeChange | undefined;
  readonly appliedMask?: Bitmap;
  /** Whether the owner may open the file whatever its mode, as its creator or in a reclaim. */
  readonly trustsOwner?: boolean;
  /** The size to set once the share reservation has been granted. */
  readonly size?: number | undefined;
}

export const accessOf = (access: number): number => (access & ~(WANT.mask | WANT.hints)) >>> 0;

export async function open(context: CompoundContext, args: Args<"open">): Promise<Result<"open">> {
  const { claim, deny, owner } = args;
  const access = accessOf(args.access);
  if (access === SHARE.none || access > SHARE.both || deny > SHARE.both)
    throw new StatusError("INVAL");
  const request = { access, deny, owner, isReclaim: claim.type === "previous" };
  const target = await selectTarget(context, args, request);
  const stateid = await register(context, request, target).catch((error: unknown) => {
    // The file was removed or replaced after the lookup. STALE would refer to its directory.
    const isRace = claim.type === "name" && error instanceof FileError && error.code === "STALE";
    throw isRace ? new StatusError("DELAY") : error;
  });
  context.setStateid(stateid);
  const notifies = context.session.backChannel.isBound ? OPEN_RESULT.mayNotifyLock : 0;
  return {
    stateid,
    changeInfo: changeInfoOf(target.directory),
    flags: OPEN_RESULT.posixLocks | OPEN_RESULT.preservesUnlinked | notifies,
    appliedMask: target.appliedMask ?? [],
    delegation: refuseDelegation(args.access & WANT.mask),
  };
}

async function selectTarget(
  context: CompoundContext,
  { claim, create }: Args<"open">,
  request: OpenRequest,
): Promise<Target> {
  if (claim.type === "delegation" || claim.type === "delegationHandle")
    throw new StatusError("BAD_STATEID");
  if (claim.type === "previousDelegation" || claim.type === "previousDelegationHandle")
    throw new StatusError("NOTSUPP");
  if (claim.type !== "name") {
    if (create !== undefined && !request.isReclaim) throw new StatusError("INVAL");
    return { trustsOwner: request.isReclaim };
  }
  const name = checkName(claim.name);
  if (create !== undefined) {
    // A refusal after the creation would make the client's next attempt fail with EXIST.
    await context.server.state.prepareOpen(context.client, context.authorize("modify").id, request);
    return await createFile(context, name, create).catch(async (error: unknown) => {
      if (create.type !== "unchecked" || !(error instanceof FileError && error.code === "EXIST"))
        throw error;
      return await selectExisting(context, name, decodeChanges(create.attributes).size === 0);
    });
  }
  const directory = await selectChild(context, name);
  return { directory: { before: directory, after: directory } };
}

/** Throws EXIST even in unchecked mode, so that the journaled reply shows whether the file is new. */
async function createFile(
  context: CompoundContext,
  name: string,
  how: NonNullable<Args<"open">["create"]>,
): Promise<Target> {
  const changes = "attributes" in how ? decodeChanges(how.attributes) : {};
  const appliedMask = "attributes" in how ? how.attributes.mask : [];
  // The size is set after the share reservations have been checked.
  const { size } = changes;
  const attributes = { ...changes, size: undefined };
  const verifier = "verifier" in how ? qualifyVerifier(context, how.verifier) : undefined;
  const { directory } = await context.create("open", name, { type: "file", attributes, verifier });
  context.hasChanged = true;
  return { directory, appliedMask, trustsOwner: true, size: size || undefined };
}

async function selectExisting(
  context: CompoundContext,
  name: string,
  truncates: boolean,
): Promise<Target> {
  context.hasChanged = true;
  const parent = await selectChild(context, name).catch((error: unknown) => {
    // The file was removed after the creation failed. The client's next request can create it.
    throw error instanceof StatusError && error.code === "NOENT" ? new StatusError("DELAY") : error;
  });
  const directory = { before: parent, after: parent };
  return truncates ? { directory, appliedMask: SIZE_MASK, size: 0 } : { directory };
}

/** Linux derives verifiers from its uptime and a process ID, so two hosts can choose the same one. */
function qualifyVerifier({ client: { identity } }: CompoundContext, verifier: bigint): bigint {
  return verifier ^ xxh64OfChunks([fromKey(identity.host), identity.ownerId]);
}

async function register(
  context: CompoundContext,
  request: OpenRequest,
  target: Target,
): Promise<Stateid> {
  const { size, trustsOwner = false } = target;
  const access = request.access | (size === undefined ? 0 : SHARE.write);
  checkOpenAccess(context, await context.readInode(), access, trustsOwner);
  const { stateid, undo } = await context.server.state.open(
    context.client,
    context.fileId,
    request,
  );
  try {
    // A removal retains the file only from now on, so confirm that it exists (invariant F12).
    context.inode = undefined;
    await context.readInode();
    if (size === undefined) return stateid;
    const writer = request.access & SHARE.write ? { ...stateid, seqid: 0 } : ANONYMOUS_STATEID;
    await context.changeData("setattr", writer, (files, caller, ino) =>
      files.setAttributes(caller, ino, { size }),
    );
    return stateid;
  } catch (error) {
    undo();
    throw error;
  }
}

function checkOpenAccess(
  context: CompoundContext,
  inode: Inode,
  access: number,
  trustsOwner: boolean,
): void {
  checkIsFile(inode);
  const { options } = context.authorize(access & SHARE.write ? "modify" : "read");
  const caller = callerOf(context.call, options);
  if (trustsOwner && caller.uid === inode.uid) return;
  const permissions = permissionsOf(caller, inode);
  // Executing a file requires reading it.
  if (access & SHARE.read && !(permissions & (READ | EXECUTE))) throw new StatusError("ACCESS");
  if (access & SHARE.write && !(permissions & WRITE)) throw new StatusError("ACCESS");
}

/** SYMLINK, unlike WRONG_TYPE, makes every Linux client look up a special file and open it locally. */
export function checkIsFile({ type }: Inode): void {
  if (type !== "file") throw new StatusError(type === "directory" ? "ISDIR" : "SYMLINK");
}

function refuseDelegation(wanted: number): Result<"open">["delegation"] {
  if (wanted === 0) return { type: "none" };
  if (wanted === WANT.cancel) return { type: "refused", reason: "cancelled" };
  return { type: "refused", reason: wanted === WANT.none ? "notWanted" : "unsupported" };
}
