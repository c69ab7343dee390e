/**
 * Adds millions of objects to the store of a stopped OSD, by writing its databases in key order.
 *
 * Every object with data has one extent of zeros, with a valid checksum. Its partition's table is
 * a sparse file without LevelDB's framing, so an OSD can read it, but `osd fsck` cannot.
 */
import { existsSync, mkdirSync, truncateSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { assertDefined } from "../../../cluster/base/assert.ts";
import { EMPTY_BYTES } from "../../../cluster/base/bytes.ts";
import type { PoolId } from "../../../cluster/base/ids.ts";
import { partitionPoint } from "../../../cluster/base/ordered-map.ts";
import { openLevelStore } from "../../../cluster/kv/level-store.ts";
import type { Write } from "../../../cluster/kv/store.ts";
import { nodeVfs } from "../../../cluster/kv/vfs.ts";
import type { OsdMap } from "../../../cluster/map/osd-map.ts";
import { hashRangeOf, objectHashOf, pgOfHash, reverseBits } from "../../../cluster/map/pool.ts";
import type { PoolInfo } from "../../../cluster/map/pool-info.ts";
import { MARKS_BY_XATTR } from "../../../cluster/message/object-mark.ts";
import { VERSION_ZERO } from "../../../cluster/message/object-version.ts";
import type { OmapEntry } from "../../../cluster/message/osd-op.ts";
import { xxh64 } from "../../../cluster/wire/checksum.ts";
import { encode, u53 } from "../../../cluster/wire/codec.ts";
import { BULK_TABLE } from "../../../osd/blob/bulk-table.ts";
import { createPartitionName, numberOfName } from "../../../osd/blob/partition-files.ts";
import { PartitionIndex } from "../../../osd/blob/partition-index.ts";
import type { LocalPg } from "../../../osd/pg/state/local-pg.ts";
import { loadLocalPgs } from "../../../osd/pg/state/pg-loader.ts";
import { MAX_PARTITION_BYTES } from "../../../osd/store/disk-space.ts";
import { encodeHead, NO_OMAP, type StoredHead } from "../../../osd/store/head-record.ts";
import { putAllocatorState, readAllocatorState } from "../../../osd/store/id-allocator.ts";
import { openLevelObjectStore } from "../../../osd/store/level-object-store.ts";
import { callerKey, markKey, numberedKey, objectKey } from "../../../osd/store/meta-keys.ts";
import { locateMetadata } from "../../../osd/store/metadata-device.ts";
import { createExtent } from "../../../osd/store/object-data.ts";
import { encodeOmapValue } from "../../../osd/store/omap-values.ts";
import { computePartCrcs, selectPartChecksumPools } from "../../../osd/store/part-checksums.ts";
import { positionOf } from "../../../osd/store/position.ts";
import type { Progress } from "../../support/bench.ts";
import { BulkLoader, withMetadata } from "./bulk-loader.ts";

export const OBJECT_BYTES = 220_000;
export const OBJECT_DATA = Buffer.alloc(OBJECT_BYTES);
const BLOCK_BYTES = Math.ceil(OBJECT_BYTES / 4_096) * 4_096;
export const EXTENTS_PER_PARTITION = Math.floor(MAX_PARTITION_BYTES / BLOCK_BYTES);
const LOG_ENTRIES = 1_000;
const CREATION = { prior: VERSION_ZERO, isRemoval: false, results: [], objectCountDelta: 1 };
const BATCH_PARTITIONS = 256;
const NO_ATTRIBUTES = new Map<string, Uint8Array>();

/** Objects that are numbered from 0. Their names are ASCII. */
interface Series {
  readonly pool: PoolId;
  readonly count: number;
  nameOf(index: number): string;
}

/** Objects that contain OBJECT_DATA. A pool can have only one such series. */
interface DataSeries extends Series {
  readonly attributes?: StoredHead["attributes"];
}

interface OmapSeries extends Series {
  /** The entries must be in key order, and small enough to need no extents. */
  contentsOf(index: number): { entries: OmapEntry[]; attributes?: StoredHead["attributes"] };
}

export type ObjectSeries = DataSeries | OmapSeries;

export async function fabricateObjects(
  directory: string,
  map: OsdMap,
  allSeries: readonly ObjectSeries[],
  progress: Progress,
): Promise<void> {
  const store = await openLevelObjectStore({ directory });
  const { localPgs } = await loadLocalPgs(store, map.epoch, 0);
  await store.close();
  const metadata = await locateMetadata(directory);
  const allocator = await withMetadata(metadata, readAllocatorState);
  const loader = new BulkLoader(metadata, progress);
  const builder = new StoreBuilder(loader, map, localPgs);
  let { nextId, lowWaterMark } = allocator;
  for (const series of allSeries) {
    if ("contentsOf" in series) {
      builder.addOmaps(series, nextId);
      nextId += series.count;
    } else {
      builder.addData(series, lowWaterMark);
      lowWaterMark += series.count;
    }
    loader.endRange();
  }
  await loader.finish([
    ...builder.writes,
    putAllocatorState({ ...allocator, nextId, lowWaterMark }),
  ]);
  progress("creating partitions");
  await createPartitions(directory, metadata, allocator.lowWaterMark, lowWaterMark);
}

class StoreBuilder {
  /** The records that are not bulk-loaded: PG logs and infos, marks, and the heads of omaps. */
  readonly writes: Write[] = [];
  readonly #loader: BulkLoader;
  readonly #map: OsdMap;
  readonly #pgs: readonly LocalPg[];

  constructor(loader: BulkLoader, map: OsdMap, pgs: readonly LocalPg[]) {
    this.#loader = loader;
    this.#map = map;
    this.#pgs = pgs;
  }

  addOmaps(series: OmapSeries, firstId: number): void {
    const loader = this.#loader;
    const pool = assertDefined(this.#map.pools.get(series.pool), "the pool");
    const noExtent = () => assertDefined<number>(undefined, "an extent for a large omap value");
    for (let index = 0; index < series.count; index++) {
      const { entries, attributes = NO_ATTRIBUTES } = series.contentsOf(index);
      const omap = firstId + index;
      const prefix = numberedKey("r", omap);
      let omapBytes = 0;
      loader.key.set(prefix);
      for (const { key, value } of entries) {
        loader.key.set(key, prefix.length);
        loader.put(prefix.length + key.length, encodeOmapValue(value, noExtent).stored);
        omapBytes += key.length + value.length;
      }
      const name = series.nameOf(index);
      const hash = objectHashOf(pool, name);
      const local = this.#findPg(series.pool, pgOfHash(pool, hash));
      const version = this.#logCreation(local, name, hash, omapBytes);
      const key = objectKey(series.pool, positionOf({ hash, name }));
      const head = { version, attributes, size: 0, omap, omapBytes, data: { inline: EMPTY_BYTES } };
      this.writes.push({ type: "put", key, value: encodeHead(head) });
      for (const [attribute, value] of attributes) {
        const mark = MARKS_BY_XATTR.get(attribute);
        if (mark !== undefined) this.writes.push({ type: "put", key: markKey(mark, key), value });
      }
    }
  }

  addData(series: DataSeries, firstExtent: number): void {
    const loader = this.#loader;
    const pool = assertDefined(this.#map.pools.get(series.pool), "the pool");
    const headOf = createHeadEncoder(this.#map, series);
    const prefix = objectKey(series.pool, EMPTY_BYTES);
    const order = sortByPosition(series, pool);
    loader.key.set(prefix);
    for (let start = 0; start < order.length;) {
      const seed = pgOfHash(pool, reverseBits(reversedHashOf(order[start])));
      const range = hashRangeOf(seed, pool.pgNum);
      const end = partitionPoint(order, (each) => reversedHashOf(each) < range.end);
      const local = this.#findPg(series.pool, seed);
      let { number } = local.log.head;
      if (end - start > LOG_ENTRIES) this.#skipCreations(local, end - start - LOG_ENTRIES);
      for (; start < end; start++) {
        const index = indexOf(order[start]);
        const reversedHash = reversedHashOf(order[start]);
        const name = series.nameOf(index);
        const nameAt = loader.key.writeUInt32BE(reversedHash, prefix.length);
        loader.put(nameAt + loader.key.write(name, nameAt), headOf(++number, firstExtent + index));
        if (end - start <= LOG_ENTRIES)
          this.#logCreation(local, name, reverseBits(reversedHash), OBJECT_BYTES);
      }
    }
  }

  #findPg(pool: PoolId, seed: number): LocalPg {
    return assertDefined(
      this.#pgs.find(({ pg }) => pg.pool === pool && pg.seed === seed),
      "the PG",
    );
  }

  #logCreation(local: LocalPg, object: string, hash: number, sizeDelta: number) {
    const version = { epoch: this.#map.epoch, number: local.log.head.number + 1 };
    this.#addPgRecord(local.append({ version, object, hash, sizeDelta, ...CREATION }, 0));
    return version;
  }

  /** Accounts for objects whose log entries would have been trimmed. */
  #skipCreations(local: LocalPg, count: number): void {
    const { objects, bytes } = local.info.counts;
    const counts = { objects: objects + count, bytes: bytes + count * OBJECT_BYTES };
    const version = { epoch: this.#map.epoch, number: local.log.head.number + count };
    for (const write of local.reset({ version, lastBackfill: undefined, counts }))
      this.#addPgRecord(write);
  }

  #addPgRecord(write: Write): void {
    this.writes.push({ ...write, key: callerKey(write.key) });
  }
}

const indexOf = (packed = 0n) => Number(BigInt.asUintN(32, packed));
const reversedHashOf = (packed = 0n) => Number(packed >> 32n);

/** Returns the bit-reversed hash and the index of each object, packed into one number. */
function sortByPosition({ count, nameOf }: Series, pool: PoolInfo): BigUint64Array {
  const order = new BigUint64Array(count);
  for (let index = 0; index < count; index++)
    order[index] = (BigInt(reverseBits(objectHashOf(pool, nameOf(index)))) << 32n) | BigInt(index);
  order.sort();
  const byName = (left: bigint, right: bigint) =>
    nameOf(indexOf(left)) < nameOf(indexOf(right)) ? -1 : 1;
  for (let start = 0, end = 1; start < count; start = end++) {
    while (end < count && reversedHashOf(order[end]) === reversedHashOf(order[start])) end++;
    if (end - start > 1) order.subarray(start, end).sort(byName);
  }
  return order;
}

/** Encodes one head, and returns a function that changes its version and extent in place. */
function createHeadEncoder(map: OsdMap, { pool, attributes = NO_ATTRIBUTES }: DataSeries) {
  const placeholder = 0x7e7e_7e7e;
  const extent = createExtent(placeholder, xxh64(OBJECT_DATA));
  if (selectPartChecksumPools(map).has(pool)) extent.partCrcs = computePartCrcs(OBJECT_DATA);
  const version = { epoch: map.epoch, number: placeholder };
  const data = { extentMap: [[{ offset: 0, length: OBJECT_BYTES, extent }]] };
  const head = Buffer.from(
    encodeHead({ version, attributes, size: OBJECT_BYTES, omap: NO_OMAP, omapBytes: 0, data }),
  );
  const encoded = encode(u53, placeholder);
  const [versionAt, extentAt] = [head.indexOf(encoded), head.lastIndexOf(encoded)];
  return (versionNumber: number, extentNumber: number): Uint8Array => {
    head.writeUInt32LE(versionNumber, versionAt);
    head.writeUInt32LE(extentNumber, extentAt);
    return head;
  };
}

async function createPartitions(store: string, metadata: string, first: number, end: number) {
  const partitions = join(store, "partitions");
  const found = [metadata, partitions].map((parent) => join(parent, "index")).find(existsSync);
  const directory = assertDefined(found, "the partition index");
  const options = { directory, compression: false, writeBufferBytes: 2 << 20 };
  const index = await PartitionIndex.open(await openLevelStore(options));
  let sequence = Math.max(0, ...[...(await index.listPartitions()).keys()].map(numberOfName));
  const pending: Promise<unknown>[] = [];
  for (let from = first; from < end; from += EXTENTS_PER_PARTITION) {
    const name = createPartitionName(++sequence, nodeVfs);
    const length = Math.min(EXTENTS_PER_PARTITION, end - from);
    mkdirSync(join(partitions, name));
    for (const file of [BULK_TABLE, "MANIFEST-000002", "CURRENT"])
      writeFileSync(join(partitions, name, file), "");
    truncateSync(join(partitions, name, BULK_TABLE), length * BLOCK_BYTES);
    const entries = Array.from({ length }, (_, at) => {
      return { number: from + at, table: 1, offset: at * BLOCK_BYTES, length: OBJECT_BYTES };
    });
    pending.push(index.replace([], name, { entries, hiddenBytes: 0 }, new Set()));
    if (pending.length === BATCH_PARTITIONS) await Promise.all(pending.splice(0));
  }
  await Promise.all(pending);
  await index.close();
}
