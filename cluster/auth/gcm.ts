/** AES-256-GCM for messages that fit in memory. A sealed message is its ciphertext and then its tag. */

import { type CipherKey, createCipheriv, createDecipheriv } from "node:crypto";
import { concatBytes } from "../base/bytes.ts";
import { type Generations, openWithAny } from "./secrets.ts";

export const GCM = "aes-256-gcm";
export const NONCE_SIZE = 12;
export const TAG_SIZE = 16;

interface GcmParameters {
  readonly key: CipherKey;
  /** Must never be used twice with the same key. */
  readonly nonce: Uint8Array;
  /** Authenticated, but not part of the sealed message. */
  readonly additionalData?: Uint8Array;
}

export function sealGcm(
  { key, nonce, additionalData }: GcmParameters,
  plaintext: Uint8Array,
): Uint8Array {
  const cipher = createCipheriv(GCM, key, nonce, { authTagLength: TAG_SIZE });
  if (additionalData !== undefined) cipher.setAAD(additionalData);
  return concatBytes(cipher.update(plaintext), cipher.final(), cipher.getAuthTag());
}

/** Returns undefined unless the message is authentic. */
export function openGcm(
  { key, nonce, additionalData }: GcmParameters,
  sealed: Uint8Array,
): Uint8Array | undefined {
  const size = sealed.byteLength - TAG_SIZE;
  if (size < 0) return undefined;
  const decipher = createDecipheriv(GCM, key, nonce, { authTagLength: TAG_SIZE });
  if (additionalData !== undefined) decipher.setAAD(additionalData);
  decipher.setAuthTag(sealed.subarray(size));
  // GCM buffers no plaintext, so `final` only verifies the tag.
  const plaintext = decipher.update(sealed.subarray(0, size));
  try {
    decipher.final();
    return plaintext;
  } catch {
    return undefined;
  }
}

/** Seals a record for storage. The result starts with the nonce, which must be random. */
export function sealRecord(parameters: Required<GcmParameters>, plaintext: Uint8Array): Uint8Array {
  return concatBytes(parameters.nonce, sealGcm(parameters, plaintext));
}

/** Returns undefined unless `sealRecord` produced `sealed` with one of the keys. */
export function openRecord(
  keys: Generations<Uint8Array>,
  additionalData: Uint8Array,
  sealed: Uint8Array,
): Uint8Array | undefined {
  const [nonce, message] = [sealed.subarray(0, NONCE_SIZE), sealed.subarray(NONCE_SIZE)];
  return openWithAny(keys, (key) => openGcm({ key, nonce, additionalData }, message));
}
