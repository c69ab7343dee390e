/**
 * Key layout of PG metadata in the object store:
 *
 *   | "p" | u64 pool | u32 seed | kind | ...
 *
 *   kind 0  info
 *   kind 1  log entry       | u64 number
 *   kind 2  missing object  | name in UTF-8
 *   kind 3  duplicate       | client in UTF-8 | 0 | u64 request sequence
 *   kind 4  damage
 *
 * Integers are big-endian, so a scan returns log entries in order.
 */
import {
  concatBytes,
  prefixEnd,
  transientBytes,
  utf8,
  writeU53BE,
} from "../../../cluster/base/bytes.ts";
import { type PoolId, poolId } from "../../../cluster/base/ids.ts";
import type { KeyRange } from "../../../cluster/kv/store.ts";
import type { PgId } from "../../../cluster/map/pg-id.ts";
import type { RequestId } from "../../types/log-entry.ts";

export const PG_KEY_KINDS = { info: 0, entry: 1, missing: 2, duplicate: 3, damage: 4 } as const;
export type PgKeyKind = (typeof PG_KEY_KINDS)[keyof typeof PG_KEY_KINDS];

const TAG = 0x70;
const PREFIX_SIZE = 14;
const NUMBER_SIZE = 8;

function pgKeyPrefix({ pool, seed }: PgId): Uint8Array {
  const key = Buffer.alloc(PREFIX_SIZE - 1);
  key[0] = TAG;
  key.writeBigUInt64BE(BigInt(pool), 1);
  key.writeUInt32BE(seed, 9);
  return key;
}

export class PgKeys {
  readonly info: Uint8Array;
  readonly #prefix: Uint8Array;

  constructor(pg: PgId) {
    this.#prefix = pgKeyPrefix(pg);
    this.info = this.#key(PG_KEY_KINDS.info);
  }

  /** Covers all metadata of this PG. */
  get range(): KeyRange {
    return prefixRange(this.#prefix);
  }

  get damage(): Uint8Array {
    return this.#key(PG_KEY_KINDS.damage);
  }

  entry(number: number): Uint8Array {
    const key = transientBytes(PREFIX_SIZE + NUMBER_SIZE);
    key.set(this.#prefix);
    key[PREFIX_SIZE - 1] = PG_KEY_KINDS.entry;
    writeU53BE(key, PREFIX_SIZE, number);
    return key;
  }

  missing(object: string): Uint8Array {
    return this.#key(PG_KEY_KINDS.missing, utf8(object));
  }

  duplicate({ client, sequence }: RequestId): Uint8Array {
    return this.#key(PG_KEY_KINDS.duplicate, utf8(client), Uint8Array.of(0), numberBytes(sequence));
  }

  #key(kind: PgKeyKind, ...suffix: readonly Uint8Array[]): Uint8Array {
    return concatBytes(this.#prefix, Uint8Array.of(kind), ...suffix);
  }
}

/** Covers the metadata of all PGs. */
export const ALL_PG_KEYS: KeyRange = prefixRange(Uint8Array.of(TAG));

export function parsePgKey(key: Uint8Array): { readonly pg: PgId; readonly kind: number } {
  const view = Buffer.from(key.buffer, key.byteOffset, key.byteLength);
  const pool: PoolId = poolId(Number(view.readBigUInt64BE(1)));
  return { pg: { pool, seed: view.readUInt32BE(9) }, kind: view.readUInt8(PREFIX_SIZE - 1) };
}

function prefixRange(prefix: Uint8Array): KeyRange {
  const end = prefixEnd(prefix);
  return { gte: prefix, ...(end !== undefined && { lt: end }) };
}

function numberBytes(number: number): Uint8Array {
  const bytes = new Uint8Array(NUMBER_SIZE);
  writeU53BE(bytes, 0, number);
  return bytes;
}
