/**
 * Persists the cluster map in the OSD's store, as a full map (checkpoint) plus recent
 * incrementals. After a restart the OSD resumes from the newest stored epoch, so its PGs miss no
 * interval (invariant O29).
 *
 *   | "m" | 0 |              checkpoint: epoch, digest and the map's key-value entries
 *   | "m" | 1 | u64 epoch |  incremental
 */

import { concatBytes } from "../../cluster/base/bytes.ts";
import { ClusterError } from "../../cluster/base/error.ts";
import type { Write } from "../../cluster/kv/store.ts";
import { applyRecord, type EpochRecord, epochRecord } from "../../cluster/map/epoch-record.ts";
import { UnknownFeatureError } from "../../cluster/map/features.ts";
import {
  incrementalEntry,
  MAX_ENTRY_COUNT,
  mapEntries,
  mapFromEntries,
} from "../../cluster/map/incremental.ts";
import { epochCodec } from "../../cluster/map/osd-info.ts";
import type { OsdMap } from "../../cluster/map/osd-map.ts";
import type { MapEntry } from "../../cluster/map/section.ts";
import { decode, encode, list, record, u64 } from "../../cluster/wire/codec.ts";
import { CodecError } from "../../cluster/wire/codec-error.ts";
import { versioned } from "../../cluster/wire/versioned.ts";
import type { ObjectStore } from "../store/object-store.ts";

/** Number of incrementals between checkpoints. */
const CHECKPOINT_EPOCHS = 100;
/** Incrementals kept. Those before the checkpoint serve only to rebuild the monitors' history. */
export const EPOCHS_KEPT = 500;

const TAG = 0x6d;
const ALL_KEYS = { gte: Uint8Array.of(TAG), lt: Uint8Array.of(TAG + 1) };
const CHECKPOINT_KEY = Uint8Array.of(TAG, 0);
const INCREMENTAL_PREFIX = Uint8Array.of(TAG, 1);

const mapCheckpoint = versioned(
  1,
  record({
    epoch: epochCodec,
    digest: u64,
    entries: list(incrementalEntry, { max: MAX_ENTRY_COUNT }),
  }),
);

export class MapStore {
  /** Epochs of the stored incrementals, oldest first. */
  readonly #epochs: number[];
  #checkpointEpoch: number;

  constructor(epochs: readonly number[], checkpointEpoch = 0) {
    this.#epochs = [...epochs];
    this.#checkpointEpoch = checkpointEpoch;
  }

  /** Returns the writes that persist `map`. `incremental` is undefined if epochs were skipped. */
  writesFor(map: OsdMap, incremental: EpochRecord | undefined): Write[] {
    const keptCount = incremental === undefined ? 0 : EPOCHS_KEPT - 1;
    const writes: Write[] = this.#epochs
      .splice(0, this.#epochs.length - keptCount)
      .map((epoch) => ({ type: "delete", key: incrementalKey(epoch) }));
    if (incremental !== undefined) {
      this.#epochs.push(map.epoch);
      const value = encode(epochRecord, incremental);
      writes.push({ type: "put", key: incrementalKey(map.epoch), value });
      if (map.epoch - this.#checkpointEpoch <= CHECKPOINT_EPOCHS) return writes;
    }
    this.#checkpointEpoch = map.epoch;
    return [...writes, { type: "put", key: CHECKPOINT_KEY, value: encodeCheckpoint(map) }];
  }
}

/**
 * Loads the newest stored map, if there is one. Throws STORE_CORRUPT if the checkpoint or a later
 * incremental is damaged. Resuming from an older epoch is not safe: if the monitors have trimmed it,
 * the OSD would discard its PGs as obsolete.
 */
export async function loadMap(
  store: Pick<ObjectStore, "scanRecords">,
): Promise<{ readonly map: OsdMap | undefined; readonly mapStore: MapStore }> {
  let map: OsdMap | undefined;
  let checkpointEpoch = 0;
  const epochs: number[] = [];
  try {
    for await (const [key, value] of store.scanRecords(ALL_KEYS)) {
      if (key[1] === CHECKPOINT_KEY[1]) {
        if (value === undefined) throw corruptMapError("its checkpoint is unreadable");
        map = decodeCheckpoint(value);
        checkpointEpoch = map.epoch;
        continue;
      }
      if (map === undefined) throw corruptMapError("its checkpoint is missing");
      const epoch = Number(Buffer.from(key).readBigUInt64BE(INCREMENTAL_PREFIX.length));
      epochs.push(epoch);
      if (epoch <= checkpointEpoch) continue;
      if (value === undefined || epoch !== map.epoch + 1) {
        throw corruptMapError(`epoch ${map.epoch + 1} is unreadable`);
      }
      map = applyRecord(map, decode(epochRecord, Uint8Array.from(value)));
    }
  } catch (error) {
    if (error instanceof UnknownFeatureError) throw error.toClusterError();
    throw error instanceof CodecError ? corruptMapError(error.message) : error;
  }
  return { map, mapStore: new MapStore(epochs, checkpointEpoch) };
}

/** Returns the stored incrementals that follow the last corrupt one, oldest first. */
export async function loadIncrementals(store: ObjectStore): Promise<EpochRecord[]> {
  const records: EpochRecord[] = [];
  for await (const [, value] of store.scanRecords({ ...ALL_KEYS, gte: INCREMENTAL_PREFIX })) {
    if (value === undefined) records.length = 0;
    else records.push(decode(epochRecord, Uint8Array.from(value)));
  }
  return records;
}

function corruptMapError(problem: string): ClusterError {
  const message = `the cluster map in the OSD's store is corrupt: ${problem}`;
  return new ClusterError("STORE_CORRUPT", message);
}

export function encodeCheckpoint(map: OsdMap): Uint8Array {
  const entries = Array.from(mapEntries(map), ({ section, key, value }) => ({
    section,
    key,
    value,
  }));
  return encode(mapCheckpoint, { epoch: map.epoch, digest: map.digest, entries });
}

export function decodeCheckpoint(value: Uint8Array): OsdMap {
  const { epoch, digest, entries } = decode(mapCheckpoint, Uint8Array.from(value));
  const map = mapFromEntries(epoch, entries as readonly MapEntry[]);
  if (map.digest === digest) return map;
  throw new CodecError("BAD_CHECKSUM", `digest mismatch in the checkpoint of epoch ${epoch}`, 0);
}

function incrementalKey(epoch: number): Uint8Array {
  const number = Buffer.alloc(8);
  number.writeBigUInt64BE(BigInt(epoch));
  return concatBytes(INCREMENTAL_PREFIX, number);
}
