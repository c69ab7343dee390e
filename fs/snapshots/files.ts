/** Finds and reads the files of a snapshot by path. Symbolic links are never followed. */
import { OperationError } from "../../cluster/base/operation-error.ts";
import type { FileReader } from "../core/file-reader.ts";
import { SUPERUSER } from "../core/types.ts";
import { type ByteString, type Inode, OBJECT_SIZE, ROOT_INO } from "../store/schema.ts";

const toByteString = (text: string): ByteString => Buffer.from(text).toString("latin1");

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

export async function resolvePath(files: FileReader, path: ByteString, type: Inode["type"]) {
  let inode: Inode | undefined = await files.getAttributes(ROOT_INO);
  for (const name of path.match(/[^/]+/g) ?? []) {
    if (inode?.type !== "directory") inode = undefined;
    else inode = (await files.lookup(SUPERUSER, { directory: inode.ino, name })).inode;
  }
  if (inode?.type === type) return inode;
  const shown = escapePath(path) || "/";
  if (inode === undefined) throw new OperationError("NOT_FOUND", `${shown} is not in the snapshot`);
  throw new OperationError("REJECTED", `${shown} is a ${inode.type}, not a ${type}`);
}

export async function* readFile(files: FileReader, { ino, size }: Inode) {
  for (let offset = 0; offset < size; offset += OBJECT_SIZE)
    yield* (await files.read(SUPERUSER, ino, { offset, length: OBJECT_SIZE })).parts;
}
