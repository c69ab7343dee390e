/** New keys: what a client names, and what it signs with. */
import { Secret } from "../../cluster/config/config-value.ts";
import type { UserKey } from "./user.ts";

/** So many random bytes. */
export type RandomBytes = (size: number) => Uint8Array;

/** 32 characters, none of which needs to be quoted anywhere or looks like another. */
const ALPHABET = "ABCDEFGHIJKLMNOPQRSTUVWXYZ234567";
const ACCESS_KEY_LENGTH = 20;
/** 200 bits. */
const SECRET_KEY_LENGTH = 40;

export interface KeyPairOptions {
  /** Made up if they are not given. */
  readonly accessKey?: string | undefined;
  readonly secretKey?: string | undefined;
  readonly createdMs: number;
  readonly randomBytes: RandomBytes;
}

export function keyPair({ createdMs, randomBytes, ...given }: KeyPairOptions): UserKey {
  return {
    accessKey: given.accessKey ?? randomText(randomBytes, ACCESS_KEY_LENGTH),
    // In small letters, so that nobody takes one for the other.
    secretKey: new Secret(
      given.secretKey ?? randomText(randomBytes, SECRET_KEY_LENGTH).toLowerCase(),
    ),
    createdMs,
  };
}

function randomText(randomBytes: RandomBytes, length: number): string {
  const letters = Array.from(randomBytes(length), (byte) => ALPHABET[byte % ALPHABET.length]);
  return letters.join("");
}
