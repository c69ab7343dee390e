/**
 * Persists the cluster map in the OSD's store, as a full map (checkpoint) plus the later
 * incrementals. After a restart the OSD resumes from the newest stored epoch, so its PGs miss no
 * interval (invariant C7).
 *
 *   | "m" | 0 |              checkpoint: epoch, digest and the map's key-value entries
 *   | "m" | 1 | u64 epoch |  incremental
 */
import { concatBytes } from "../../cluster/base/bytes.ts";
import { ClusterError } from "../../cluster/base/error.ts";
import type { Write } from "../../cluster/kv/store.ts";
import { applyRecord, type EpochRecord, epochRecord } from "../../cluster/map/epoch-record.ts";
import {
  incrementalRow,
  MAX_ROW_COUNT,
  mapFromRows,
  mapRows,
} from "../../cluster/map/incremental.ts";
import { epochCodec } from "../../cluster/map/osd-info.ts";
import type { OsdMap } from "../../cluster/map/osd-map.ts";
import type { Row } from "../../cluster/map/section.ts";
import { decode, encode, list, record, u64 } from "../../cluster/wire/codec.ts";
import { CodecError } from "../../cluster/wire/codec-error.ts";
import { versioned } from "../../cluster/wire/versioned.ts";
import type { ObjectStore } from "../store/object-store.ts";

/** Number of incrementals between checkpoints. */
const CHECKPOINT_EPOCHS = 100;

const TAG = 0x6d;
const ALL_KEYS = { gte: Uint8Array.of(TAG), lt: Uint8Array.of(TAG + 1) };
const CHECKPOINT_KEY = Uint8Array.of(TAG, 0);
const INCREMENTAL_PREFIX = Uint8Array.of(TAG, 1);

const checkpoint = versioned(
  1,
  record({ epoch: epochCodec, digest: u64, rows: list(incrementalRow, { max: MAX_ROW_COUNT }) }),
);

export class MapStore {
  /** Epochs of the incrementals stored since the checkpoint. */
  #epochs: number[];

  constructor(epochs: readonly number[]) {
    this.#epochs = [...epochs];
  }

  /**
   * Returns the writes that persist `map`: the incremental if possible, otherwise a new checkpoint.
   */
  writesFor(map: OsdMap, incremental: EpochRecord | undefined): Write[] {
    if (incremental !== undefined && this.#epochs.length < CHECKPOINT_EPOCHS) {
      this.#epochs.push(map.epoch);
      return [
        { type: "put", key: incrementalKey(map.epoch), value: encode(epochRecord, incremental) },
      ];
    }
    const rows = Array.from(mapRows(map), ({ section, key, value }) => ({ section, key, value }));
    const value = encode(checkpoint, { epoch: map.epoch, digest: map.digest, rows });
    const old: Write[] = this.#epochs.map((epoch) => ({
      type: "delete",
      key: incrementalKey(epoch),
    }));
    this.#epochs = [];
    return [...old, { type: "put", key: CHECKPOINT_KEY, value }];
  }
}

/** Loads the newest stored map, if there is one. Throws STORE_CORRUPT. */
export async function loadMap(
  store: ObjectStore,
): Promise<{ readonly map: OsdMap | undefined; readonly mapStore: MapStore }> {
  let map: OsdMap | undefined;
  const epochs: number[] = [];
  try {
    for await (const [key, value] of store.scanRows(ALL_KEYS)) {
      if (key[1] === CHECKPOINT_KEY[1]) map = decodeCheckpoint(value);
      else {
        const next = decode(epochRecord, Uint8Array.from(value));
        epochs.push(next.epoch);
        if (map !== undefined) map = applyRecord(map, next);
      }
    }
  } catch (error) {
    throw error instanceof CodecError ? corruptMapError(error) : error;
  }
  return { map, mapStore: new MapStore(epochs) };
}

function corruptMapError(cause: CodecError): ClusterError {
  const message = `the cluster map in the OSD's store is corrupt: ${cause.message}`;
  return new ClusterError("STORE_CORRUPT", message, { cause });
}

function decodeCheckpoint(value: Uint8Array): OsdMap {
  const { epoch, digest, rows } = decode(checkpoint, Uint8Array.from(value));
  const map = mapFromRows(epoch, rows as readonly Row[]);
  if (map.digest === digest) return map;
  throw new CodecError("BAD_CHECKSUM", `digest mismatch in the checkpoint of epoch ${epoch}`, 0);
}

function incrementalKey(epoch: number): Uint8Array {
  const number = Buffer.alloc(8);
  number.writeBigUInt64BE(BigInt(epoch));
  return concatBytes(INCREMENTAL_PREFIX, number);
}
