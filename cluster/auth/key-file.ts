/**
 * Reads and writes key files, which only their owner may read. Only a rotation overwrites the
 * cluster key, because losing it means losing access to the cluster.
 */

import { randomBytes } from "node:crypto";
import {
  constants,
  type FileHandle,
  lstat,
  open,
  readFile,
  realpath,
  stat,
} from "node:fs/promises";
import { basename, dirname } from "node:path";
import { toHex } from "../base/bytes.ts";
import { type ClusterError, configError, messageOf } from "../base/error.ts";
import { writeDurableFile } from "../kv/durable-file.ts";
import { findOwner, isRoot, readConfinedFile } from "../kv/path-owner.ts";
import type { VfsFile } from "../kv/vfs.ts";
import { CLUSTER_KEY_SIZE } from "../wire/handshake.ts";
import { Keyring, type TlsSettings } from "./keyring.ts";

/** Group and other permission bits. */
const GROUP_AND_OTHER = 0o077;
const GROUP_READ = 0o040;
const MAX_FILE_SIZE = 128 << 10;

/**
 * Writes a cluster key, by default a new one. Throws CONFIG_INVALID if the file exists or cannot be
 * written.
 */
export async function createKeyFile(
  path: string,
  key: Uint8Array = new Uint8Array(randomBytes(CLUSTER_KEY_SIZE)),
): Promise<Uint8Array> {
  await writeNewKeyFile(path, `${toHex(key)}\n`);
  return key;
}

export async function writeNewKeyFile(path: string, text: string): Promise<void> {
  try {
    await writeDurableFile(path, text, { exclusive: true });
  } catch (cause) {
    throw createError(path, cause);
  }
}

/** Reads a cluster key or a credential. Throws CONFIG_INVALID. */
export async function readKeyring(path: string, tls?: TlsSettings): Promise<Keyring> {
  const storage = {
    read: () => readKeyFile(path),
    replace: (text: string, expected: string) => replaceKeyFile(path, text, expected),
  };
  return Keyring.parse(path, await storage.read(), tls, storage);
}

export async function readKeyFile(path: string): Promise<string> {
  const unreadable = (cause: unknown): never => {
    throw configError(`cannot read the key file: ${messageOf(cause)}`, cause);
  };
  const { mode, uid, size } = await stat(path).catch(unreadable);
  if (!isPrivate({ mode, uid }, process.getuid?.())) {
    throw configError(`${path} holds a secret key and others may read it; run chmod 600 ${path}`);
  }
  if (size > MAX_FILE_SIZE) throw configError(`${path} is too large to be a key file`);
  // Daemons reread their credential, and must not block on the disk.
  const read = async () => (findOwner(path) ? readConfinedFile(path) : await readFile(path));
  return await read().then(String, unreadable);
}

/**
 * As in PostgreSQL, a file that root owns may be readable by its group. That is the only way in
 * which Kubernetes gives a Secret to a process that is not root.
 */
export function isPrivate(
  { mode, uid }: { readonly mode: number; readonly uid: number },
  processUid: number | undefined,
): boolean {
  const allowed = uid === 0 && processUid !== 0 ? GROUP_READ : 0;
  return (mode & GROUP_AND_OTHER & ~allowed) === 0;
}

/** Replaces the contents atomically, unless they are no longer `expected`. */
export async function replaceKeyFile(path: string, text: string, expected: string): Promise<void> {
  let directory: FileHandle | undefined;
  try {
    let target = await realpath(path);
    if (isRoot()) {
      // Every step must use the same directory, even if its owner moves it (invariant N18).
      directory = await open(dirname(target), constants.O_DIRECTORY);
      target = `/proc/self/fd/${directory.fd}/${basename(target)}`;
    }
    const stats = await lstat(target);
    const { uid, gid } = stats;
    const write = async (file: VfsFile): Promise<void> => {
      await file.writeFile(text);
      if (uid !== process.getuid?.()) await file.chown(uid, gid);
    };
    const flag = constants.O_NOFOLLOW | constants.O_NONBLOCK;
    const shouldCommit = async () => String(await readFile(target, { flag })) === expected;
    if (stats.isFile() && (await shouldCommit()))
      await writeDurableFile(target, write, { shouldCommit });
  } catch (cause) {
    throw configError(`cannot update ${path}: ${messageOf(cause)}`, cause);
  } finally {
    await directory?.close();
  }
}

function createError(path: string, cause: unknown): ClusterError {
  const exists = (cause as NodeJS.ErrnoException).code === "EEXIST";
  const reason = exists ? "the file already exists and will not be overwritten" : messageOf(cause);
  return configError(`cannot create the cluster key ${path}: ${reason}`, cause);
}
