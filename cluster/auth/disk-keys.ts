/**
 * The keys of encrypted disks (invariant N31).
 *
 * Each generation of the cluster key yields an X25519 key pair. A disk's key comes from a key
 * agreement between that pair and a random one, whose public half is stored in the disk's header.
 * Any host can therefore create a disk key, and only the cluster key can compute it again.
 */
import { createPrivateKey, createPublicKey, diffieHellman, hkdfSync } from "node:crypto";
import { toHex } from "../base/bytes.ts";
import type { RandomSource } from "../base/random-source.ts";
import type { Keyring } from "./keyring.ts";
import { listDiskSecrets } from "./secrets.ts";

/** The entry of an agent's credential that holds `listRecipients`. It is not secret. */
export const RECIPIENTS_ENTRY = "diskRecipients";
const KEY_SIZE = 32;
/** The DER that precedes a raw X25519 key (RFC 8410). */
const PKCS8_PREFIX = "302e020100300506032b656e04220420";
const SPKI_PREFIX = "302a300506032b656e032100";

/** The public values from which the cluster key computes a disk's key. Keys are hexadecimal. */
export interface DiskSeal {
  /** The public key of a generation of the cluster key. */
  readonly recipient: string;
  readonly ephemeral: string;
  /** Part of the derivation, so that a monitor can return only a rejoining host's own keys. */
  readonly host: string;
}

/** Returns the public key of each generation, oldest first. Older credentials have none. */
export function listRecipients(keyring: Keyring): string[] {
  if (keyring.hasClusterKey) return listDiskSecrets(keyring.clusterKey).map(publicKeyOf);
  const entry = keyring.credential?.secrets.get(RECIPIENTS_ENTRY);
  return (entry && toHex(entry).match(/.{64}/g)) ?? [];
}

export function createDiskKey(recipient: string, host: string, random: RandomSource) {
  const secret = random.randomBytes(KEY_SIZE);
  const seal: DiskSeal = { recipient, ephemeral: publicKeyOf(secret), host };
  return { seal, key: agreeOnKey(secret, recipient, seal) };
}

/** The result is undefined for a seal that is malformed, or is for another cluster key. */
export function recoverDiskKeys(clusterKey: Uint8Array, seals: readonly DiskSeal[]) {
  const secrets = new Map(listDiskSecrets(clusterKey).map((each) => [publicKeyOf(each), each]));
  return seals.map((seal) => {
    const secret = secrets.get(seal.recipient);
    try {
      return secret && agreeOnKey(secret, seal.ephemeral, seal);
    } catch {
      return undefined; // OpenSSL's errors have no common type.
    }
  });
}

function agreeOnKey(secret: Uint8Array, peer: string, seal: DiskSeal): Uint8Array {
  const key = Buffer.from(SPKI_PREFIX + peer, "hex");
  const publicKey = createPublicKey({ key, format: "der", type: "spki" });
  const shared = diffieHellman({ privateKey: toPrivateKey(secret), publicKey });
  const label = `kelp disk key 1 ${seal.recipient} ${seal.ephemeral} ${seal.host}`;
  return new Uint8Array(hkdfSync("sha256", shared, "", label, KEY_SIZE));
}

function toPrivateKey(secret: Uint8Array) {
  const key = Buffer.from(PKCS8_PREFIX + toHex(secret), "hex");
  return createPrivateKey({ key, format: "der", type: "pkcs8" });
}

function publicKeyOf(secret: Uint8Array): string {
  const der = createPublicKey(toPrivateKey(secret)).export({ format: "der", type: "spki" });
  return toHex(der.subarray(-KEY_SIZE));
}
