/**
 * A fabricated bucket, whose objects are copies of one real upload. Its index refers to every tenth
 * stripe, because an index of all 23 million would not fit in a fixture of 15 GB.
 */
import { storedChange } from "../../../client/class/bucket-index/history-class.ts";
import { indexClass } from "../../../client/class/bucket-index/index-class.ts";
import {
  omapKey,
  positionOfKey,
  sequenceSuffix,
} from "../../../client/class/bucket-index/index-keys.ts";
import {
  detailsCodec,
  type IndexedVersion,
  type ShardHeader,
  shardHeader,
  type VersionDetails,
} from "../../../client/class/bucket-index/index-values.ts";
import type { ClusterClient } from "../../../client/cluster-client.ts";
import { assertDefined } from "../../../cluster/base/assert.ts";
import { EMPTY_BYTES } from "../../../cluster/base/bytes.ts";
import { DAY_MS } from "../../../cluster/base/units.ts";
import { encodeMark, MARK_XATTRS } from "../../../cluster/message/object-mark.ts";
import type { OmapEntry } from "../../../cluster/message/osd-op.ts";
import { realClock } from "../../../cluster/runtime/real-clock.ts";
import { encode } from "../../../cluster/wire/codec.ts";
import { readBucket } from "../../../gateway/store/bucket-record.ts";
import { callIndex, removeObject } from "../../../gateway/store/operation.ts";
import type { GatewayPools } from "../../../gateway/store/pools.ts";
import { reservedStripeId } from "../../../gateway/store/reservations.ts";
import {
  firstShardName,
  ShardDirectory,
  shardNamePrefix,
} from "../../../gateway/store/shard-directory.ts";
import { readHeader } from "../../../gateway/store/shard-locator.ts";
import { stripeOwner } from "../../../gateway/store/stripes.ts";
import { entryCodec } from "../../../osd/class/bucket-index/key-versions.ts";
import { OBJECT_BYTES, type ObjectSeries } from "./store-builder.ts";

export const BUCKET = { tenant: "", name: "bucket" };
export const TEMPLATE_KEY = "template";
export const STRIPES_PER_KEY = 10;
export const HISTORY_PERIOD_MS = 7 * DAY_MS;
/** The overwrites are spread over one period from this time. */
export const HISTORY_START_MS = Date.UTC(2020, 0);
const KEYS_PER_OVERWRITE = 10;
/** Halfway between two splits. */
const KEYS_PER_SHARD = 3_200;
const GOLDEN_RATIO = (1 + Math.sqrt(5)) / 2;

interface Template {
  readonly header: ShardHeader;
  readonly version: IndexedVersion;
  readonly details: VersionDetails;
}

export const keyOf = (index: number) => `photos/${String(index).padStart(9, "0")}.jpg`;

export const stripeNameOf = (index: number) => `${stripeIdOf(index)}.0`;

function stripeIdOf(index: number): string {
  return reservedStripeId(`0123456789abcdef.${10_000_000 + (index >> 10)}`, index % 1_024);
}

/** Removes the only shard of the bucket, and returns the objects that replace it. */
export async function prepareBucket(
  client: ClusterClient,
  pools: GatewayPools,
  keyCount: number,
): Promise<ObjectSeries[]> {
  const index = { client, pool: pools.index };
  const { id } = assertDefined(await readBucket(index, BUCKET), "the bucket");
  const address = { pool: pools.index, object: firstShardName(id) };
  const lookup = { bucket: id, key: TEMPLATE_KEY, selector: { type: "current" } } as const;
  const { version, stored } = await callIndex(client, address, indexClass.get, lookup);
  const { details } = assertDefined(stored, "the template object");
  const template = { header: await readHeader(index, address.object), version, details };
  await removeObject(client, address);

  const count = Math.ceil(keyCount / KEYS_PER_SHARD);
  const nameOf = (shard: number) => shardNamePrefix(id) + shard;
  const startOf = (shard: number) =>
    shard ? positionOfKey(keyOf(shard * KEYS_PER_SHARD)) : EMPTY_BYTES;
  const ranges = Array.from({ length: count }, (_, at) => ({
    object: nameOf(at),
    from: startOf(at),
  }));
  await new ShardDirectory({ ...index, clock: realClock, bucket: id }).rebuild(ranges);
  const shards: ObjectSeries = {
    pool: pools.index,
    count,
    nameOf,
    contentsOf(shard) {
      const first = shard * KEYS_PER_SHARD;
      const { header, entries } = fillShard(
        template,
        first,
        Math.min(KEYS_PER_SHARD, keyCount - first),
      );
      const next = ranges[shard + 1];
      const range = { from: startOf(shard), to: next?.from, next: next?.object };
      const attributes = new Map([
        ["shard", encode(shardHeader, { ...header, ...range })],
        [MARK_XATTRS.usage, encodeMark(0)],
        [MARK_XATTRS.history, encodeMark(HISTORY_START_MS + HISTORY_PERIOD_MS)],
      ]);
      return { entries, attributes };
    },
  };
  // Only the sweep of a reservation reads the owner, so its key need not be the right one.
  const owner = new Map([
    ["owner", encode(stripeOwner, { bucket: { id, ...BUCKET }, key: keyOf(0) })],
  ]);
  const stripes: ObjectSeries = {
    pool: pools.data,
    count: keyCount * STRIPES_PER_KEY,
    nameOf: stripeNameOf,
    attributes: owner,
  };
  return [shards, stripes];
}

function fillShard({ header, version: template, details }: Template, first: number, keys: number) {
  const current: OmapEntry[] = [];
  const versions: OmapEntry[] = [];
  const changes: OmapEntry[] = [];
  const removed: OmapEntry[] = [];
  let sequence = 0;
  const addVersion = (position: Uint8Array, stripe: number): IndexedVersion => {
    const segments = [{ stripes: stripeIdOf(stripe), size: OBJECT_BYTES, part: 0 }];
    const value = encode(detailsCodec, { details, data: { type: "striped", segments } });
    versions.push({ key: omapKey("d", position, sequenceSuffix(++sequence)), value });
    return { ...template, sequence, detailsSize: value.byteLength };
  };
  for (let key = first; key < first + keys; key++) {
    const position = positionOfKey(keyOf(key));
    if (key % KEYS_PER_OVERWRITE === 0) {
      const version = addVersion(position, key * STRIPES_PER_KEY + 1);
      removed.push(...versions.slice(-1));
      const atMs = HISTORY_START_MS + Math.floor(((key * GOLDEN_RATIO) % 1) * HISTORY_PERIOD_MS);
      const value = encode(storedChange, { atMs, version, wasCurrent: true, isRemoved: true });
      changes.push({ key: omapKey("h", position, sequenceSuffix(++sequence)), value });
    }
    const version = addVersion(position, key * STRIPES_PER_KEY);
    const value = encode(entryCodec, { version, noncurrentCount: 0 });
    current.push({ key: omapKey("e", position), value });
  }
  const entries = [...versions, ...current, ...changes];
  const counts = { keys, objects: keys, bytes: keys * OBJECT_BYTES, ...measureEntries(entries) };
  const objects = removed.length;
  const sizes = measureEntries([...removed, ...changes]);
  const bytes = objects * OBJECT_BYTES + sizes.entryBytes;
  const retained = { objects, bytes, oldestMs: HISTORY_START_MS, ...sizes };
  const history = { ...assertDefined(header.history, "the history"), sinceMs: HISTORY_START_MS };
  return { entries, header: { ...header, sequence, counts, retained, history } };
}

function measureEntries(entries: readonly OmapEntry[]) {
  const entryBytes = entries.reduce((sum, { key, value }) => sum + key.length + value.length, 0);
  return { entries: entries.length, entryBytes };
}
