/**
 * The cluster key file: 32 random bytes as 64 hexadecimal digits and a newline, readable only by
 * its owner. It is never overwritten, because losing the key means losing access to the cluster.
 */
import { randomBytes } from "node:crypto";
import { link, open, readFile, rm, stat } from "node:fs/promises";
import { dirname } from "node:path";
import { toHex } from "../base/bytes.ts";
import { ClusterError } from "../base/error.ts";
import { CLUSTER_KEY_SIZE } from "../wire/handshake.ts";

const OWNER_ONLY = 0o600;
/** Group and other permission bits. */
const GROUP_AND_OTHER = 0o077;
const SUFFIX_SIZE = 6;

/** Generates a key and writes it. Throws CONFIG_INVALID if the file exists or cannot be written. */
export async function createKeyFile(path: string): Promise<Uint8Array> {
  const key = new Uint8Array(randomBytes(CLUSTER_KEY_SIZE));
  // Write a temporary file first, so that a crash cannot leave a partial key.
  const tempPath = `${path}.${toHex(randomBytes(SUFFIX_SIZE))}`;
  try {
    await writeDurably(tempPath, `${toHex(key)}\n`);
    // Unlike rename, link fails if the target exists.
    await link(tempPath, path);
    await rm(tempPath);
    await syncDirectory(dirname(path));
  } catch (cause) {
    await rm(tempPath, { force: true }).catch(() => {});
    throw createError(path, cause);
  }
  return key;
}

export async function readClusterKey(path: string): Promise<Uint8Array> {
  const [text, { mode }] = await Promise.all([readFile(path, "utf8"), stat(path)]).catch(
    (cause: unknown) => {
      throw configError(`cannot read the cluster key: ${messageOf(cause)}`, cause);
    },
  );
  if ((mode & GROUP_AND_OTHER) !== 0) {
    throw configError(
      `${path} holds the cluster key and others may read it; run chmod 600 ${path}`,
    );
  }
  const digits = text.trim();
  if (!/^[0-9a-fA-F]{64}$/.test(digits)) {
    throw configError(
      `${path} does not hold a cluster key: expected ${2 * CLUSTER_KEY_SIZE} hexadecimal digits, as printed by openssl rand -hex 32`,
    );
  }
  return Buffer.from(digits, "hex");
}

async function writeDurably(path: string, text: string): Promise<void> {
  const file = await open(path, "wx", OWNER_ONLY);
  try {
    await file.writeFile(text);
    await file.sync();
  } finally {
    await file.close();
  }
}

async function syncDirectory(path: string): Promise<void> {
  const directory = await open(path, "r");
  try {
    await directory.sync();
  } finally {
    await directory.close();
  }
}

function createError(path: string, cause: unknown): ClusterError {
  const exists = (cause as NodeJS.ErrnoException).code === "EEXIST";
  const reason = exists ? "the file already exists and will not be overwritten" : messageOf(cause);
  return configError(`cannot create the cluster key ${path}: ${reason}`, cause);
}

function configError(message: string, cause?: unknown): ClusterError {
  return new ClusterError("CONFIG_INVALID", message, { cause });
}

function messageOf(error: unknown): string {
  return error instanceof Error ? error.message : String(error);
}
