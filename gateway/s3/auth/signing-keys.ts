/** The cache of SigV4 signing keys, and the error that all signature checks share. */

import { S3Error } from "../../../client/s3/protocol/s3-error.ts";
import {
  type CredentialScope,
  deriveSigningKey,
  sha256Hex,
} from "../../../client/s3/protocol/signing.ts";
import { assert } from "../../../cluster/base/assert.ts";

export const MAX_CACHED_KEYS = 4096;

/**
 * Caches signing keys, because deriving one costs as much as the rest of the verification. Only
 * keys of valid signatures are added, so that requests with made-up regions cannot fill the cache.
 */
export class SigningKeys {
  readonly #keys = new Map<string, Uint8Array>();
  readonly #capacity: number;

  constructor(capacity = MAX_CACHED_KEYS) {
    assert(capacity > 0, `the cache size must be positive, got ${capacity}`);
    this.#capacity = capacity;
  }

  get size(): number {
    return this.#keys.size;
  }

  getOrDerive(secretKey: string, scope: CredentialScope): Uint8Array {
    return this.#keys.get(cacheKey(secretKey, scope)) ?? deriveSigningKey(secretKey, scope);
  }

  /** Evicts the oldest key if the cache is full. Keys are only useful for a day. */
  add(secretKey: string, scope: CredentialScope, key: Uint8Array): void {
    const name = cacheKey(secretKey, scope);
    if (this.#keys.has(name)) return;
    const [oldest] = this.#keys.keys();
    if (this.#keys.size >= this.#capacity && oldest !== undefined) this.#keys.delete(oldest);
    this.#keys.set(name, key);
  }
}

function cacheKey(secretKey: string, scope: CredentialScope): string {
  return `${scope}/${secretKey}`;
}

export const EMPTY_SHA256 = sha256Hex("");

export interface Mismatch {
  readonly accessKey?: string | undefined;
  /** The signature that the client sent. The correct signature must never be disclosed. */
  readonly signature: string;
  readonly stringToSign: string;
  /** SigV4 only. */
  readonly canonicalRequest?: string;
}

/**
 * Includes the string to sign, so that the client can see what differs. A canonical request with a
 * Cookie header is omitted, because a script could read an HttpOnly cookie from it.
 */
export function signatureDoesNotMatch(mismatch: Mismatch): S3Error {
  const { accessKey, signature, stringToSign, canonicalRequest } = mismatch;
  return new S3Error("SignatureDoesNotMatch", undefined, {
    details: {
      ...(accessKey === undefined ? {} : { AWSAccessKeyId: accessKey }),
      StringToSign: latin1ToUtf8(stringToSign),
      SignatureProvided: signature,
      StringToSignBytes: hexBytes(stringToSign),
      ...(canonicalRequest === undefined || /^cookie:/im.test(canonicalRequest)
        ? {}
        : {
            CanonicalRequest: latin1ToUtf8(canonicalRequest),
            CanonicalRequestBytes: hexBytes(canonicalRequest),
          }),
    },
  });
}

/** Decodes a string with one character per byte as UTF-8. */
function latin1ToUtf8(text: string): string {
  return Buffer.from(text, "latin1").toString();
}

function hexBytes(text: string): string {
  return Buffer.from(text, "latin1")
    .toString("hex")
    .replace(/..(?=.)/g, "$& ");
}
