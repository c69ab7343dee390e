/**
 * generated.js PORT COUNT ROUND
 *
 * Backs up a bucket whose index computes its objects and discards writes. Round 0 is the first backup,
 * round 1 has 1 % changed, and round 2 restores. Everything but the cluster client is the product's.
 */
import { hash } from "node:crypto";
import { rebuildBucket } from "../../admin/backup/buckets/rebuild.ts";
import { BucketSource } from "../../admin/backup/buckets/source.ts";
import { Repository } from "../../admin/repository/repository.ts";
import { S3Store } from "../../admin/repository/s3-store.ts";
import { Series } from "../../admin/repository/series.ts";
import { TreeReader } from "../../admin/repository/tree.ts";
import { BackupWriter } from "../../admin/repository/writer.ts";
import { indexClass } from "../../client/class/bucket-index/index-class.ts";
import { positionOfKey } from "../../client/class/bucket-index/index-keys.ts";
import { assert, assertDefined } from "../../cluster/base/assert.ts";
import { decodeUtf8, EMPTY_BYTES } from "../../cluster/base/bytes.ts";
import { Secret } from "../../cluster/config/config-value.ts";
import { encode } from "../../cluster/wire/codec.ts";
import { BUCKET_OWNER_ACL } from "../../gateway/s3/handlers/stored-settings.ts";
import { storedTags } from "../../gateway/s3/protocol/tagging.ts";
import { objectMetadata } from "../../gateway/service/object-metadata.ts";
import type { ObjectServiceOptions } from "../../gateway/service/object-service.ts";
import type { PageQuery } from "../../gateway/store/bucket-index.ts";
import type { Bucket } from "../../gateway/store/buckets.ts";
import { REAL_IO } from "../../test/admin/backup/real-io.ts";

const PREFIX = "photos/item-";
const [port, count = 0, round = 0] = process.argv.slice(2).map(Number);
const { AWS_ACCESS_KEY_ID: accessKey = "", AWS_SECRET_ACCESS_KEY: secret = "" } = process.env;
const keyOf = (number: number) => PREFIX + `${number}`.padStart(9, "0");
const metadata = encode(objectMetadata, { headers: new Map([["content-type", "image/jpeg"]]) });
const details = { metadata, acl: BUCKET_OWNER_ACL, tags: encode(storedTags, []) };

function createEntry(number: number) {
  const sequence = 1 + number + (number % 100 === 0 ? round * count : 0);
  const summary = {
    size: 64,
    etag: hash("md5", `${sequence}`),
    owner: "",
    storageClass: "STANDARD",
    checksum: "",
  };
  const version = {
    summary,
    sequence,
    modifiedAtMs: sequence,
    isNull: true,
    isDeleteMarker: false,
    isStriped: false,
    detailsSize: 128,
  };
  return { type: "version", key: keyOf(number), version };
}

const index = {
  async listPage(method: unknown, { from, limit }: PageQuery) {
    await new Promise(setImmediate);
    // The bucket is one shard without a stamp, so every backup lists all of it.
    if (method === indexClass.readStamp) return { from: EMPTY_BYTES };
    const first = Number.parseInt(decodeUtf8(from).slice(PREFIX.length), 10) || 0;
    const length = Math.min(limit, count - first);
    const items = Array.from({ length }, (_, at) => createEntry(first + at));
    return { items, to: first + length < count ? positionOfKey(keyOf(first + length)) : undefined };
  },
  callAt: async () => ({ items: [], sinceMs: 0 }),
  async callByKey(_: unknown, key: string) {
    const data = { type: "inline", bytes: Buffer.alloc(64, key) };
    return { version: {}, stored: { details, data } };
  },
};
const record = { id: "bench", owner: "", createdMs: 0, versioning: "off", generation: 0 };
const bucket = {
  ...record,
  tenant: "",
  name: "bench",
  settings: new Map(),
  index,
} as unknown as Bucket;
const buckets = { refresh: async () => bucket, mutate: async () => ({ splitNeed: "none" }) };
const gateway = { buckets, stripes: {}, findClassPool() {} } as unknown as ObjectServiceOptions;

const remote = {
  id: "",
  name: "",
  url: `http://127.0.0.1:${port}`,
  region: "us-east-1",
  grants: [],
};
const store = new S3Store(
  { ...remote, accessKey, secretKey: new Secret(secret) },
  "vault/kelp",
  REAL_IO,
);
await store.ensureBucket();
const series = Series.named(new Repository(store, new Uint8Array(32), REAL_IO), "s3://bench");
const { newest: base } = await series.readNewest();
if (round < 2) {
  const retention = { intervalMs: 1, keepMs: 10 };
  const writer = new BackupWriter(series, {
    id: round + 1,
    base,
    retention,
    checkLock: async () => {},
  });
  const source = Object.assign(new BucketSource(gateway, bucket, Date.now()), {
    name: "s3://bench",
  });
  await writer.writeTree(source, { isOver: () => false });
} else {
  let restored = 0;
  await rebuildBucket(gateway, new TreeReader(series, assertDefined(base, "the backup")), {
    bucket,
    keepsAcls: true,
    isDryRun: false,
    mapUserId: (id) => id,
    onKey({ outcome }) {
      restored += Number(outcome === "restored");
    },
  });
  assert(restored === count, `restored only ${restored} objects`);
}
store.client.close();
