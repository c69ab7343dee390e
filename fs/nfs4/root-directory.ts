/** The read-only directory that contains the file systems a peer may mount (RFC 8881, section 7). */
import type { Clock } from "../../cluster/base/clock.ts";
import { FIRST_COOKIE } from "../core/directories.ts";
import { buildInode } from "../core/inodes.ts";
import { allowsPeer, mergeAccessRules } from "../nfs/access.ts";
import type { Export, ExportTable } from "../nfs/exports.ts";
import { fsidOf, signerOf } from "../nfs/handles.ts";
import type { Peer } from "../rpc/service.ts";
import { type Inode, ROOT_INO } from "../store/schema.ts";
import { type Bitmap, encodeAttributes, intersect, maskOf } from "./attributes.ts";
import type { Entry } from "./protocol.ts";
import type { FileReference } from "./sessions.ts";

export const ROOT: FileReference = { exported: undefined, ino: ROOT_INO };
export const ROOT_HANDLE = new Uint8Array(4);
/** The attributes of an entry that are known without opening its file system. */
const LISTED_MASK = maskOf("type", "fsid", "readError", "ino", "mountedOnIno");

export function handleOf(file: FileReference): Uint8Array {
  return file.exported === undefined ? ROOT_HANDLE : signerOf(file.exported).sign(file);
}

/** The directory always appears to have just changed, so clients do not keep its entries cached. */
export function rootInode(clock: Clock): Inode {
  const nowNs = BigInt(Math.floor(clock.wallMs())) * 1_000_000n;
  const fields = { type: "directory", mode: 0o555, uid: 0, gid: 0 } as const;
  return { ...buildInode(ROOT_INO, fields, nowNs), ctimeNs: nowNs };
}

export async function mayMountAny(exports: ExportTable, peer: Peer): Promise<boolean> {
  const isAllowed = () =>
    mergeAccessRules(exports.list()).some((options) => allowsPeer(options, peer));
  if (isAllowed()) return true;
  // A failed lookup refreshes the list, which may lack a file system that has just been created.
  await exports.findByName("");
  return isAllowed();
}

const sortedLists = new WeakMap<readonly Export[], { exported: Export; fsid: number }[]>();

/** Entries are ordered by fsid, so their cookies stay valid across changes and failovers. */
export function* listRoot(
  exports: readonly Export[],
  peer: Peer,
  after: number,
  requested: Bitmap,
): Iterable<Entry> {
  let sorted = sortedLists.get(exports);
  if (sorted === undefined) {
    sorted = exports.map((exported) => ({ exported, fsid: fsidOf(exported.id) }));
    sorted.sort((left, right) => left.fsid - right.fsid);
    sortedLists.set(exports, sorted);
  }
  const mask = intersect(requested, LISTED_MASK);
  for (const { exported, fsid } of sorted) {
    const cookie = FIRST_COOKIE + fsid;
    if (cookie <= after || !allowsPeer(exported.options, peer)) continue;
    const values = {
      type: "directory",
      fsid: { major: fsid, minor: 0 },
      readError: "OK",
      ino: ROOT_INO,
      mountedOnIno: fsid,
    } as const;
    yield {
      cookie: BigInt(cookie),
      name: exported.name,
      attributes: encodeAttributes(values, mask),
    };
  }
}
