/**
 * Encrypts (seals) user records. They may be stored in an external ZooKeeper ensemble, whose logs
 * and snapshots must reveal nothing but user names. The znode path is authenticated too, so that
 * one user's record cannot be substituted for another's.
 *
 *   ┌───────────┬──────────┬────────────────────────┬────────┐
 *   │ version 1 │ nonce 12 │ AES-256-GCM of a User  │ tag 16 │   additional data: version, path
 *   └───────────┴──────────┴────────────────────────┴────────┘
 */
import { createHmac } from "node:crypto";
import { NONCE_SIZE, openRecord, sealRecord, TAG_SIZE } from "../../cluster/auth/gcm.ts";
import type { Keyring } from "../../cluster/auth/keyring.ts";
import type { Generations } from "../../cluster/auth/secrets.ts";
import { assert } from "../../cluster/base/assert.ts";
import { concatBytes, utf8 } from "../../cluster/base/bytes.ts";
import { decode, encode } from "../../cluster/wire/codec.ts";
import { CodecError } from "../../cluster/wire/codec-error.ts";
import { type Claim, type User, userRecord } from "./user.ts";

const VERSION = 1;
const HEADER_SIZE = 1 + NONCE_SIZE;
/** Length of a claim's znode name, in hex digits (128 bits). */
const CLAIM_NAME_LENGTH = 32;

export class UserSeal {
  readonly #recordKeys: Generations<Uint8Array>;
  readonly #claimKey: Uint8Array;

  constructor(keyring: Keyring) {
    this.#recordKeys = keyring.secrets("userRecords");
    this.#claimKey = keyring.secret("userClaims");
  }

  /** The nonce must be random: reusing one breaks GCM. */
  seal(
    user: User,
    { path, nonce }: { readonly path: string; readonly nonce: Uint8Array },
  ): Uint8Array {
    assert(nonce.byteLength === NONCE_SIZE, `nonce must be ${NONCE_SIZE} bytes`);
    const parameters = { key: this.#recordKeys[0], nonce, additionalData: additionalData(path) };
    return concatBytes(Uint8Array.of(VERSION), sealRecord(parameters, encode(userRecord, user)));
  }

  /** Throws CodecError unless `data` was sealed for this path with this key. */
  open(path: string, data: Uint8Array): User {
    const [version] = data;
    if (data.byteLength < HEADER_SIZE + TAG_SIZE) {
      throw new CodecError("TRUNCATED", "encrypted user record is too short", data.byteLength);
    }
    if (version !== VERSION)
      throw new CodecError("UNKNOWN_VERSION", `unsupported user record version ${version}`, 0);
    const body = openRecord(this.#recordKeys, additionalData(path), data.subarray(1));
    if (body !== undefined) return decode(userRecord, body);
    throw new CodecError(
      "BAD_CHECKSUM",
      "user record is corrupt or was encrypted with another key",
      0,
    );
  }

  /**
   * Returns the znode name of a claim. It is a keyed hash, which hides the claimed value and
   * contains only characters that are valid in a path.
   */
  claimName({ kind, text }: Claim): string {
    const digest = createHmac("sha256", this.#claimKey).update(`${kind}:${text}`).digest("hex");
    return digest.slice(0, CLAIM_NAME_LENGTH);
  }
}

function additionalData(path: string): Uint8Array {
  return concatBytes(Uint8Array.of(VERSION), utf8(path));
}
