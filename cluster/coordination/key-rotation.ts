/** Stage IDs, host fingerprints and encrypted key delivery for a rotation of the cluster key. */
import { createHash, createPublicKey, type KeyObject } from "node:crypto";
import type { Keyring } from "../auth/keyring.ts";
import { decodeUtf8Lossy, utf8 } from "../base/bytes.ts";
import { configError } from "../base/error.ts";
import { refusalError } from "../base/operation-error.ts";
import { type HostKeyFiles, hostKeyFiles, type KeyRequest, keyRequest } from "../message/agent.ts";
import { decode, encode } from "../wire/codec.ts";
import type { ZooKeeperClient } from "../zookeeper/client/client.ts";
import { childPath } from "../zookeeper/protocol/path.ts";
import { ignoreError, withRetries } from "../zookeeper/recipe/retry.ts";
import { digestOf } from "./identity.ts";
import { KEY_ROTATION_LOCK_PATH, KEY_ROTATION_PATH, PATHS } from "./paths.ts";

/** Length of a fingerprint in hexadecimal digits (96 bits). */
const FINGERPRINT_LENGTH = 24;
const JWE_HEADER = { alg: "ECDH-ES", enc: "A256GCM" };

function fingerprint(data: string | Uint8Array): string {
  return createHash("sha256").update(data).digest("hex").slice(0, FINGERPRINT_LENGTH);
}

/** Identifies the cluster key of the keyring's current generation. It is not secret. */
export function generationIdOf(keyring: Keyring): string {
  return fingerprint(digestOf(keyring, "owner"));
}

/** Two keyrings have the same result if they are at the same stage of the same rotation. */
export function stageIdOf(keyring: Keyring): string {
  return keyring.generations.map(generationIdOf).join();
}

/** Covers the whole request, so that confirming a host also confirms which keys it receives. */
export function fingerprintOf(request: KeyRequest): string {
  return fingerprint(encode(keyRequest, request));
}

/** Returns the generation ID of the new key, if a rotation is unfinished. */
export async function readRotation(client: ZooKeeperClient): Promise<string | undefined> {
  const node = await withRetries(client, () =>
    ignoreError("NONODE", client.getData(KEY_ROTATION_PATH)),
  );
  return node && decodeUtf8Lossy(node.data);
}

/**
 * Excludes commands with another new key until the session ends, because each would revoke the
 * credentials that the other has delivered. The same key passes, so a killed command can resume at once.
 */
export async function lockRotation(client: ZooKeeperClient, keyring: Keyring): Promise<void> {
  const id = stageIdOf(keyring);
  await withRetries(client, async () => {
    const own = await client.create(KEY_ROTATION_LOCK_PATH, utf8(id), {
      mode: "EPHEMERAL_SEQUENTIAL",
    });
    for (const name of (await client.getChildren(PATHS.root)).children) {
      const path = childPath(PATHS.root, name);
      if (!path.startsWith(KEY_ROTATION_LOCK_PATH) || path >= own.path) continue;
      const node = await ignoreError("NONODE", client.getData(path));
      if (!node?.stat.ephemeralOwner || decodeUtf8Lossy(node.data) === id) continue;
      const hint = "Let it finish. If it was killed, try again in a minute.";
      throw refusalError("another command is rotating the cluster key", hint);
    }
  });
}

/** Guards the other ways in which keys reach a host, which trust the old key (invariant S9). */
export async function requireNoRotation(
  { client, keyring }: { readonly client: ZooKeeperClient; readonly keyring: Keyring },
  action: string,
): Promise<void> {
  // An admin credential has one generation, even during a rotation.
  if (!keyring.isRotating && !(keyring.credential && (await readRotation(client)))) return;
  const hint = "Finish it with kelp auth rotate-cluster-key.";
  throw refusalError(`cannot ${action} during a rotation of the cluster key`, hint);
}

/** Encrypts the files for one agent. TLS is not enough, because the old key can impersonate it. */
export async function sealKeyFiles(
  { publicKey }: KeyRequest,
  files: HostKeyFiles,
): Promise<Uint8Array> {
  const { CompactEncrypt } = await import("jose");
  const key = createPublicKey({ key: Buffer.from(publicKey), type: "spki", format: "der" });
  const message = new CompactEncrypt(encode(hostKeyFiles, files)).setProtectedHeader(JWE_HEADER);
  return utf8(await message.encrypt(key));
}

export async function openKeyFiles(
  privateKey: KeyObject,
  sealed: Uint8Array,
): Promise<HostKeyFiles> {
  const { compactDecrypt } = await import("jose");
  try {
    const options = { keyManagementAlgorithms: [JWE_HEADER.alg] };
    return decode(hostKeyFiles, (await compactDecrypt(sealed, privateKey, options)).plaintext);
  } catch (cause) {
    throw configError("cannot decrypt the key files; confirm the host again", cause);
  }
}
