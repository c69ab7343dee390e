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
 * by step. Never edit a declaration that a supported build has written.
 *
 * `extended` and `extendedRecord` write the new version only for the values that need it, so both
 * versions remain in use. Only they, with a cluster feature, are safe for a rolling upgrade.
 */
import { assert } from "../base/assert.ts";
import { type Codec, type Fields, type RecordOf, record } from "./codec.ts";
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

/**
 * Adds a version that has further optional fields. A value is encoded in the previous version
 * unless `isExtended` returns true.
 */
export function extended<T>(
  previous: Versioned<NoInfer<T>>,
  codec: Codec<T>,
  isExtended: (value: T) => boolean,
): Versioned<T> {
  const next = versioned(previous.version + 1, codec, { previous, migrate: (old) => old });
  return {
    ...next,
    encode: (out, value) => (isExtended(value) ? next : previous).encode(out, value),
  };
}

type Merged<Groups> = Groups extends readonly [infer First, ...infer Rest]
  ? First & Merged<Rest>
  : unknown;

/**
 * Encodes `fields` as version 1. Each group of optional fields adds a version, which is used if
 * one of them is set.
 */
export function extendedRecord<const F extends Fields, const Groups extends readonly Fields[]>(
  fields: F,
  ...groups: Groups
): Versioned<RecordOf<F & Merged<Groups>>> {
  let all: Fields = fields;
  let codec = versioned<unknown>(1, record(all));
  for (const added of groups) {
    const names = Object.keys(added);
    all = { ...all, ...added };
    codec = extended<unknown>(codec, record(all), (value) =>
      names.some((name) => (value as Record<string, unknown>)[name] !== undefined),
    );
  }
  return codec as Versioned<RecordOf<F & Merged<Groups>>>;
}
