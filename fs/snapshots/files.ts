/** Finds and reads the files of a snapshot by path. Symbolic links are never followed. */
import { OperationError } from "../../cluster/base/operation-error.ts";
import { FIRST_COOKIE } from "../core/directories.ts";
import type { FileReader } from "../core/file-reader.ts";
import { SUPERUSER } from "../core/types.ts";
import { ignoring } from "../store/errors.ts";
import type { MetadataStore } from "../store/metadata-store.ts";
import {
  type ByteString,
  entryTable,
  type Inode,
  inodeTable,
  OBJECT_SIZE,
  ROOT_INO,
} from "../store/schema.ts";
import type { MetadataTransaction } from "../store/transaction.ts";

const PAGE_SIZE = 256;
/** The longest path in a diff or a copy. The limit also ends a cycle in damaged metadata. */
const MAX_PATH_SIZE = 64 << 10;

export const toByteString = (text: string): ByteString => Buffer.from(text).toString("latin1");

/** Writes backslashes, unprintable characters and the bytes of invalid UTF-8 as `\xNN`. */
export function escapePath(path: ByteString): string {
  const escapeBytes = (bytes: ByteString) =>
    Buffer.from(bytes, "latin1").toString("hex").replaceAll(/../g, "\\x$&");
  return path.replaceAll(/[^/]+/g, (name) => {
    const text = Buffer.from(name, "latin1").toString();
    if (toByteString(text) !== name) return name.replaceAll(/[^ -~]|\\/g, escapeBytes);
    return text.replaceAll(/[\p{Cc}\p{Cf}\u2028\u2029\\]/gu, (found) =>
      escapeBytes(toByteString(found)),
    );
  });
}

export function unescapePath(text: string): ByteString {
  return toByteString(text).replaceAll(/\\x([0-9a-f]{2})/gi, (_, digits: string) =>
    String.fromCharCode(Number.parseInt(digits, 16)),
  );
}

export const splitPath = (path: ByteString): ByteString[] => path.match(/[^/]+/g) ?? [];

/** Returns the inodes from the root to the end of the path, or to its first missing name. */
export async function walkPath(files: FileReader, path: ByteString) {
  const inodes: (Inode | undefined)[] = [await files.getAttributes(ROOT_INO)];
  for (const name of splitPath(path)) {
    const parent = inodes.at(-1);
    if (parent?.type !== "directory") return [...inodes, undefined];
    inodes.push((await files.lookup(SUPERUSER, { directory: parent.ino, name })).inode);
  }
  return inodes;
}

export async function* listDirectory(files: FileReader, ino: number, withInodes = false) {
  for (let cookie = FIRST_COOKIE - 1, isEnd = false; !isEnd;) {
    const page = await files.list(SUPERUSER, ino, { cookie, limit: PAGE_SIZE, withInodes });
    yield* page.entries;
    cookie = page.entries.at(-1)?.cookie ?? cookie;
    isEnd = page.isEnd;
  }
}

export async function resolvePath(files: FileReader, path: ByteString, type: Inode["type"]) {
  const inode = (await walkPath(files, path)).at(-1);
  if (inode?.type === type) return inode;
  const shown = escapePath(path) || "/";
  if (inode === undefined) throw new OperationError("NOT_FOUND", `${shown} is not in the snapshot`);
  throw new OperationError("REJECTED", `${shown} is a ${inode.type}, not a ${type}`);
}

export async function* readFile(files: FileReader, { ino, size }: Inode, signal?: AbortSignal) {
  for (let offset = 0; offset < size; offset += OBJECT_SIZE) {
    signal?.throwIfAborted();
    yield* (await files.read(SUPERUSER, ino, { offset, length: OBJECT_SIZE })).parts;
  }
}

/** Returns a path for a message. It starts at an inode number if a hint is outdated or lost. */
export async function describeInode(
  tables: Pick<MetadataStore, "transact">,
  ino: number,
  hint?: Inode["lastEntry"],
): Promise<string> {
  let [top, path] = [ino, ""];
  const ascend = (transaction: MetadataTransaction) => {
    const at = (top === ino && hint) || transaction.get(inodeTable(top), top)?.lastEntry;
    const entry = at && transaction.get(entryTable(at.directory), at.key);
    if (!at || entry?.ino !== top) return false;
    [top, path] = [at.directory, `/${entry.name}${path}`];
    return path.length < MAX_PATH_SIZE;
  };
  while (await ignoring(["IO"], tables.transact(ascend)));
  return escapePath(top === ROOT_INO ? path.slice(1) || "/" : `(inode ${top})${path}`);
}

export function checkPathSize(path: ByteString): ByteString {
  if (path.length <= MAX_PATH_SIZE) return path;
  throw new OperationError("REJECTED", `the snapshot has a path of over ${MAX_PATH_SIZE} bytes`);
}
