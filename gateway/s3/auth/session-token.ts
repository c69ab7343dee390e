/**
 * Session tokens, which hold the whole state of temporary credentials. Nothing is stored, so every
 * gateway accepts a token as soon as it is issued.
 *
 *   base64url( version 1 | salt 24 | AES-256-GCM of the claims | tag 16 )
 *
 * HKDF derives the token's encryption key, the temporary access key and the temporary secret key
 * from the gateways' secret and the token's header. Each encryption key is used once, so the nonce
 * is constant and the number of tokens is unlimited.
 */
import { hkdfSync } from "node:crypto";
import { NONCE_SIZE, openGcm, sealGcm } from "../../../cluster/auth/gcm.ts";
import { concatBytes, toHex } from "../../../cluster/base/bytes.ts";
import { Secret } from "../../../cluster/config/config-value.ts";
import {
  encode,
  optional,
  record,
  str,
  type TypeOf,
  tryDecode,
  u53,
} from "../../../cluster/wire/codec.ts";
import type { RandomBytes } from "../../users/user.ts";

/** The longest claims that STS issues encode to about 3,200 characters. */
export const MAX_TOKEN_LENGTH = 4_096;

const VERSION = 1;
const SALT_SIZE = 24;
const HEADER_SIZE = 1 + SALT_SIZE;
const NONCE = new Uint8Array(NONCE_SIZE);
const KEY_SIZE = 32;
const ACCESS_KEY_SIZE = 8;
const SECRET_KEY_SIZE = 20;

const sessionClaims = record({
  /** The long-term access key that requested the session. */
  parentKey: str,
  /** Distinguishes the parent from a later key with the same ID. */
  parentDigest: str,
  expiresAtMs: u53,
  /** The RoleSessionName. Undefined for GetSessionToken. */
  name: optional(str),
  policy: optional(str),
});
export type SessionClaims = TypeOf<typeof sessionClaims>;

export interface Session extends SessionClaims {
  readonly accessKey: string;
  readonly secretKey: Secret;
  readonly token: Secret;
}

export function sealSession(
  secret: Uint8Array,
  claims: SessionClaims,
  randomBytes: RandomBytes,
): Session {
  const header = concatBytes(Uint8Array.of(VERSION), randomBytes(SALT_SIZE));
  const { key, ...keyPair } = deriveKeys(secret, header);
  const sealed = sealGcm({ key, nonce: NONCE }, encode(sessionClaims, claims));
  const token = Buffer.concat([header, sealed]).toString("base64url");
  return { ...claims, ...keyPair, token: new Secret(token) };
}

/** Returns undefined unless the token was sealed with this secret. Does not check the expiry. */
export function openSession(secret: Uint8Array, token: string): Session | undefined {
  if (token.length > MAX_TOKEN_LENGTH) return undefined;
  const data = Buffer.from(token, "base64url");
  // The decoder skips invalid characters, so many strings decode to the same bytes.
  if (data.toString("base64url") !== token) return undefined;
  if (data[0] !== VERSION) return undefined;
  const { key, ...keyPair } = deriveKeys(secret, data.subarray(0, HEADER_SIZE));
  const body = openGcm({ key, nonce: NONCE }, data.subarray(HEADER_SIZE));
  const claims = body && tryDecode(sessionClaims, body);
  return claims && { ...claims, ...keyPair, token: new Secret(token) };
}

function deriveKeys(secret: Uint8Array, header: Uint8Array) {
  const size = KEY_SIZE + ACCESS_KEY_SIZE + SECRET_KEY_SIZE;
  const bytes = new Uint8Array(hkdfSync("sha256", secret, header, "kelp session token", size));
  return {
    key: bytes.subarray(0, KEY_SIZE),
    // AWS marks temporary access keys with this prefix.
    accessKey: `ASIA${toHex(bytes.subarray(KEY_SIZE, -SECRET_KEY_SIZE)).toUpperCase()}`,
    secretKey: new Secret(toHex(bytes.subarray(-SECRET_KEY_SIZE))),
  };
}
