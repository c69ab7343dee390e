import { createHash, createHmac, timingSafeEqual } from "node:crypto";
import { assert } from "../../../cluster/base/assert.ts";

/** "20130524/us-east-1/s3/aws4_request": for which day, region and service a key signs. */
export type CredentialScope = string;

export const KEYS_MAX = 4096;

/**
 * The keys that secrets turn into for a day. Making one takes four hashes, as long as the rest of the check. Only those of
 * signatures that were right are kept: anybody can send names of regions that nobody uses.
 */
export class SigningKeys {
  readonly #keys = new Map<string, Uint8Array>();
  readonly #countMax: number;

  constructor(countMax = KEYS_MAX) {
    assert(countMax > 0, `there is room for a key: ${countMax}`);
    this.#countMax = countMax;
  }

  get size(): number {
    return this.#keys.size;
  }

  find(secretKey: string, scope: CredentialScope): Uint8Array {
    return this.#keys.get(nameOf(secretKey, scope)) ?? signingKey(secretKey, scope);
  }

  /** The oldest makes room: a day later nobody asks for it. */
  keep(secretKey: string, scope: CredentialScope, key: Uint8Array): void {
    const name = nameOf(secretKey, scope);
    if (this.#keys.has(name)) return;
    const [oldest] = this.#keys.keys();
    if (this.#keys.size >= this.#countMax && oldest !== undefined) this.#keys.delete(oldest);
    this.#keys.set(name, key);
  }
}

function nameOf(secretKey: string, scope: CredentialScope): string {
  return `${scope}/${secretKey}`;
}

function signingKey(secretKey: string, scope: CredentialScope): Uint8Array {
  return scope
    .split("/")
    .reduce<Uint8Array>((key, part) => hmac(key, part), Buffer.from(`AWS4${secretKey}`));
}

export function hmac(key: Uint8Array, text: string): Uint8Array {
  return createHmac("sha256", key).update(text, "latin1").digest();
}

export function hmacHex(key: Uint8Array, text: string): string {
  return createHmac("sha256", key).update(text, "latin1").digest("hex");
}

export function sha256Hex(text: string): string {
  return createHash("sha256").update(text, "latin1").digest("hex");
}

export const EMPTY_SHA256 = sha256Hex("");

/** In a time that does not tell how much of a signature was right. */
export function isSameSignature(given: string, computed: string): boolean {
  const [left, right] = [Buffer.from(given), Buffer.from(computed)];
  return left.byteLength === right.byteLength && timingSafeEqual(left, right);
}
