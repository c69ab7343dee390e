/**
 * Versioned encodings for wire and disk formats. The first byte is the version. A new version
 * refers to the previous one and says how to migrate from it:
 *
 *   const first = versioned(1, record({ name: str }));
 *   const pool = versioned(2, record({ name: str, size: u8 }), {
 *     previous: first,
 *     migrate: (old) => ({ ...old, size: 3 }),
 *   });
 *
 * Encoding always writes the newest version. Decoding reads the stored version and migrates it step
 * by step. Never edit a released declaration; move it to a *-history.ts file beside the current
 * one.
 */
import { assert } from "../base/assert.ts";
import type { Codec } from "./codec.ts";
import type { Reader } from "./reader.ts";

const MAX_VERSION = 255;

export interface Versioned<T> extends Codec<T> {
  readonly version: number;
  /** Decodes the body that follows the version byte. */
  decodeVersion(version: number, input: Reader): T;
}

export interface Migration<Old, T> {
  readonly previous: Versioned<Old>;
  migrate(old: Old): T;
}

export function versioned<T, Old = never>(
  version: number,
  codec: Codec<T>,
  migration?: Migration<Old, NoInfer<T>>,
): Versioned<T> {
  assert(
    Number.isInteger(version) && version > 0,
    `version must be a positive integer, got ${version}`,
  );
  assert(version <= MAX_VERSION, `version must fit in one byte, got ${version}`);
  assert(
    migration === undefined ? true : migration.previous.version < version,
    `version ${version} must be greater than the version it migrates from`,
  );
  const decodeVersion = (found: number, input: Reader): T => {
    if (found === version) return codec.decode(input);
    if (migration !== undefined && found < version) {
      return migration.migrate(migration.previous.decodeVersion(found, input));
    }
    throw input.fail("UNKNOWN_VERSION", `unsupported version ${found}, expected ${version}`, 1);
  };
  return {
    version,
    decodeVersion,
    encode(out, value) {
      out.u8(version);
      codec.encode(out, value);
    },
    decode: (input) => decodeVersion(input.u8(), input),
    // An older version may be shorter, so only the version byte is guaranteed.
    minSize: 1,
  };
}
