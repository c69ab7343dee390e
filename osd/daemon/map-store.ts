/**
 * The cluster map as an OSD knew it last, in its own store: when it starts again it goes on from there, epoch by epoch, so that
 * it misses no interval of its PGs (C7). A checkpoint now and then, and every epoch since.
 *
 *   | "m" | 0 |              the checkpoint: its epoch, digest and rows
 *   | "m" | 1 | u64 epoch |  an epoch after it
 */
import { concatBytes } from "../../cluster/base/bytes.ts";
import { ClusterError } from "../../cluster/base/error.ts";
import type { Write } from "../../cluster/kv/store.ts";
import { applyRecord, type EpochRecord, epochRecord } from "../../cluster/map/epoch-record.ts";
import { epochCodec } from "../../cluster/map/osd-info.ts";
import type { OsdMap } from "../../cluster/map/osd-map.ts";
import { deltaRow, mapOfRows, ROW_COUNT_MAX, rowsOf } from "../../cluster/map/osd-map-delta.ts";
import type { Row } from "../../cluster/map/section.ts";
import { decode, encode, list, record, u64 } from "../../cluster/wire/codec.ts";
import { CodecError } from "../../cluster/wire/codec-error.ts";
import { versioned } from "../../cluster/wire/versioned.ts";
import type { ObjectStore } from "../store/object-store.ts";

/** Epochs after a checkpoint before the next one. */
const CHECKPOINT_EPOCHS = 100;

const TAG = 0x6d;
const CHECKPOINT_KEY = Uint8Array.of(TAG, 0);
const RECORDS = Uint8Array.of(TAG, 1);

const checkpoint = versioned(
  1,
  record({ epoch: epochCodec, digest: u64, rows: list(deltaRow, { max: ROW_COUNT_MAX }) }),
);

export class MapStore {
  /** Of the records that stand beside the checkpoint. */
  #epochs: number[];

  constructor(epochs: readonly number[]) {
    this.#epochs = [...epochs];
  }

  /** What makes it last that this is the map now; without a record it does not follow the one before. */
  rows(map: OsdMap, followed: EpochRecord | undefined): Write[] {
    if (followed !== undefined && this.#epochs.length < CHECKPOINT_EPOCHS) {
      this.#epochs.push(map.epoch);
      return [{ type: "put", key: recordKey(map.epoch), value: encode(epochRecord, followed) }];
    }
    const rows = Array.from(rowsOf(map), ({ section, key, value }) => ({ section, key, value }));
    const value = encode(checkpoint, { epoch: map.epoch, digest: map.digest, rows });
    const old: Write[] = this.#epochs.map((epoch) => ({ type: "delete", key: recordKey(epoch) }));
    this.#epochs = [];
    return [...old, { type: "put", key: CHECKPOINT_KEY, value }];
  }
}

/** The newest map that the store has; undefined if it has none. Throws STORE_CORRUPT. */
export async function loadMap(
  store: ObjectStore,
): Promise<{ readonly map: OsdMap | undefined; readonly mapStore: MapStore }> {
  let map: OsdMap | undefined;
  const epochs: number[] = [];
  try {
    for await (const [key, value] of store.scanRows({
      gte: Uint8Array.of(TAG),
      lt: Uint8Array.of(TAG + 1),
    })) {
      if (key[1] === CHECKPOINT_KEY[1]) map = mapOf(value);
      else {
        const next = decode(epochRecord, Uint8Array.from(value));
        epochs.push(next.epoch);
        if (map !== undefined) map = applyRecord(map, next);
      }
    }
  } catch (error) {
    throw error instanceof CodecError ? damaged(error) : error;
  }
  return { map, mapStore: new MapStore(epochs) };
}

function damaged(cause: CodecError): ClusterError {
  return new ClusterError("STORE_CORRUPT", `the map in the OSD's store: ${cause.message}`, {
    cause,
  });
}

function mapOf(value: Uint8Array): OsdMap {
  const { epoch, digest, rows } = decode(checkpoint, Uint8Array.from(value));
  const map = mapOfRows(epoch, rows as readonly Row[]);
  if (map.digest === digest) return map;
  throw new CodecError("BAD_CHECKSUM", `the checkpoint of epoch ${epoch} is another map`, 0);
}

function recordKey(epoch: number): Uint8Array {
  const number = Buffer.alloc(8);
  number.writeBigUInt64BE(BigInt(epoch));
  return concatBytes(RECORDS, number);
}
