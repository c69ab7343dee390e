/**
 * Detects a lost durable batch when a store is opened (invariant D4). LevelDB skips a corrupt part
 * of its log and continues, so batch n can be lost although batch n + 1 survives.
 *
 * Every durable batch n writes a marker record for n and deletes the marker for n - MARKER_COUNT,
 * so an intact store has exactly MARKER_COUNT consecutive markers. A new store starts with a full
 * set of markers and a permanent origin record.
 *
 * A lost batch leaves a gap at its own marker, and also leaves behind the older marker that it
 * should have deleted. That older marker is absent only if its batch was lost too, and so on back
 * to the batch that wrote the origin record. Only the loss of the newest batch is undetectable,
 * because it looks like a crash during the write.
 *
 *   origin record      00 00
 *   marker of batch n  00 00 | u64 n, big-endian
 */
import { assert } from "../base/assert.ts";
import { EMPTY_BYTES, equalBytes } from "../base/bytes.ts";
import type { KeyValue, Write } from "./store.ts";

/** Number of markers retained: enough to show the recent history in a dump of the database. */
export const MARKER_COUNT = 64;
/** Exclusive upper bound of the keys of the origin record and the batch markers. */
export const MARKERS_END: Uint8Array = Uint8Array.of(0, 1);

const ORIGIN: Uint8Array = Uint8Array.of(0, 0);
const MARKER_KEY_SIZE = ORIGIN.byteLength + 8;
const FORMAT = Uint8Array.of(1);

/** The records of a new store, as if `newest` batches had been written. */
export function buildInitialWrites(newest = MARKER_COUNT): Write[] {
  const records: Write[] = [{ type: "put", key: ORIGIN, value: FORMAT }];
  for (let age = MARKER_COUNT - 1; age >= 0; age--) records.push(putMarker(newest - age));
  return records;
}

export function buildMarkerWrites(number: number): [put: Write, remove: Write] {
  assert(number > MARKER_COUNT, `batch number ${number} is reserved for the initial markers`);
  return [putMarker(number), { type: "delete", key: markerKey(number - MARKER_COUNT) }];
}

export interface MarkerCheck {
  /** Number of the newest batch. */
  readonly newest: number;
  /** Undefined if the markers are consistent. */
  readonly problem: string | undefined;
}

/** Checks a store's origin record and batch markers, given in key order. */
export function checkBatchMarkers(records: readonly KeyValue[]): MarkerCheck {
  const numbers = records
    .map(([key]) => parseBatchNumber(key))
    .filter((number) => number !== undefined);
  const newest = Math.max(MARKER_COUNT, ...numbers);
  return { newest, problem: checkFormat(records, numbers.length) ?? checkSequence(numbers) };
}

function checkFormat([origin, ...others]: readonly KeyValue[], count: number): string | undefined {
  if (origin === undefined || origin[0].byteLength !== ORIGIN.byteLength) {
    return "the initial batch is missing";
  }
  if (!equalBytes(origin[1], FORMAT)) return "unsupported store format";
  if (others.length !== count) return "a batch marker has an invalid key";
  return undefined;
}

function checkSequence(numbers: readonly number[]): string | undefined {
  for (const [index, number] of numbers.entries()) {
    const before = numbers[index - 1];
    if (before !== undefined && number !== before + 1) {
      return `a synced batch is missing between batches ${before} and ${number}`;
    }
  }
  if (numbers.length === MARKER_COUNT) return undefined;
  return `found ${numbers.length} batch markers, expected ${MARKER_COUNT}`;
}

function putMarker(number: number): Write {
  return { type: "put", key: markerKey(number), value: EMPTY_BYTES };
}

function markerKey(number: number): Uint8Array {
  const key = Buffer.alloc(MARKER_KEY_SIZE);
  key.set(ORIGIN);
  key.writeBigUInt64BE(BigInt(number), ORIGIN.byteLength);
  return key;
}

/** Returns undefined if the key is not that of a batch marker. */
export function parseBatchNumber(key: Uint8Array): number | undefined {
  if (key.byteLength !== MARKER_KEY_SIZE || key[0] !== 0 || key[1] !== 0) return undefined;
  const number = Buffer.from(key).readBigUInt64BE(ORIGIN.byteLength);
  return number <= Number.MAX_SAFE_INTEGER ? Number(number) : undefined;
}
