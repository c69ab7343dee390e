/** The limits in docs/reference/gateway.md hold, also in combination. */

import { createHash } from "node:crypto";
import { Readable } from "node:stream";
import { expect, test } from "vitest";
import { indexClass } from "../../../../client/class/bucket-index/index-class.ts";
import { omapKey, positionOfKey } from "../../../../client/class/bucket-index/index-keys.ts";
import {
  MAX_PARTS,
  NO_COUNTS,
  shardHeader,
} from "../../../../client/class/bucket-index/index-values.ts";
import { assertDefined } from "../../../../cluster/base/assert.ts";
import { utf8 } from "../../../../cluster/base/bytes.ts";
import { realClock } from "../../../../cluster/runtime/real-clock.ts";
import { decode, encode } from "../../../../cluster/wire/codec.ts";
import { UploadBody } from "../../../../gateway/s3/body/upload-body.ts";
import { callIndex, omapEntriesOf } from "../../../../gateway/store/operation.ts";
import { firstShardName } from "../../../../gateway/store/shard-directory.ts";
import { partCodec } from "../../../../osd/class/bucket-index/uploads.ts";
import { DATA_POOL, INDEX_POOL } from "../../store/fake-cluster.ts";
import { DAY_MS, ENABLE_VERSIONING, startBucket } from "./gateway-fixture.ts";
import { completionXml } from "./s3-caller.ts";

const times = <T>(count: number, make: (index: number) => T) =>
  Array.from({ length: count }, (_, index) => make(index));
const longKey = (index: number) => String(index).padStart(1024, "0");
/** Tag limits count characters, and each of these takes three bytes. */
const longTag = (index: number) => [String(index).padStart(128, "\u20ac"), "\u20ac".repeat(256)];
const tagging = (count: number) => {
  const tags = times(count, longTag).map(
    ([key, value]) => `<Tag><Key>${key}</Key><Value>${value}</Value></Tag>`,
  );
  return `<Tagging><TagSet>${tags.join("")}</TagSet></Tagging>`;
};
const lifecycle = (prefixLength: number) => {
  const rule = (index: number) =>
    `<Rule><ID>${String(index).padStart(255, "0")}</ID><Status>Enabled</Status><Prefix>${"0".repeat(prefixLength)}</Prefix><Expiration><Days>1</Days></Expiration></Rule>`;
  return `<LifecycleConfiguration>${times(1_000, rule).join("")}</LifecycleConfiguration>`;
};

const GRANTS = { "x-amz-grant-read": times(100, () => "id=bob").join(",") };
const OBJECT_HEADERS = {
  ...GRANTS,
  "x-amz-meta-m": "m".repeat(2_047),
  "x-amz-tagging": times(10, (index) => `${String(index).repeat(128)}=${"v".repeat(256)}`).join(
    "&",
  ),
  "content-disposition": "d".repeat(6_000),
};

test("lists and deletes 1,000 keys of 1,024 bytes in one request each", async () => {
  const alice = (await startBucket()).caller();
  await alice.put("/bucket?versioning", ENABLE_VERSIONING);
  const keys = times(1_000, longKey);
  for (const key of keys) await alice.put(`/bucket/${key}`);
  for (const query of ["list-type=2&fetch-owner=true", "encoding-type=url", "versions"]) {
    expect((await alice.get(`/bucket?${query}`)).all("Key")).toEqual(keys);
  }
  const objects = keys.map((key) => `<Object><Key>${key}</Key></Object>`);
  const deleted = await alice.post("/bucket?delete", `<Delete>${objects.join("")}</Delete>`);
  expect(deleted.all("DeleteMarker")).toHaveLength(1_000);
  expect((await alice.get("/bucket")).all("Key")).toEqual([]);
});

test("stores and copies an inline object with maximum key, metadata, tags and grants", async () => {
  const alice = (await startBucket()).caller();
  await alice.put("/bucket?versioning", ENABLE_VERSIONING);
  const [source, copy, body] = [
    `/bucket/${longKey(0)}`,
    `/bucket/${longKey(1)}`,
    "b".repeat(16 << 10),
  ];
  expect((await alice.put(source, body, OBJECT_HEADERS)).status).toBe(200);
  expect((await alice.put(`${source}?tagging`, tagging(10))).status).toBe(200);
  expect((await alice.put(copy, "", { ...GRANTS, "x-amz-copy-source": source })).status).toBe(200);
  const { text, headers } = await alice.get(copy);
  expect([text, headers["x-amz-meta-m"]]).toEqual([body, OBJECT_HEADERS["x-amz-meta-m"]]);
  expect((await alice.get(`${copy}?tagging`)).all("Key")).toHaveLength(10);
  expect((await alice.get(`${copy}?acl`)).all("Permission")).toHaveLength(100);
});

test("lists 1,000 multipart uploads with maximum keys, metadata, tags and grants", async () => {
  const alice = (await startBucket()).caller();
  const keys = times(1_000, longKey);
  for (const key of keys) await alice.post(`/bucket/${key}?uploads`, "", OBJECT_HEADERS);
  const listing = await alice.get("/bucket?uploads");
  expect([listing.outcome, listing.one("IsTruncated")]).toEqual(["200", "false"]);
  expect(listing.all("Key")).toEqual(keys);
});

test("a bucket works with all of its settings at their maximum", async () => {
  const fixture = await startBucket();
  const alice = fixture.caller();
  const Statement = { Effect: "Allow", Principal: "*", Action: "s3:GetObject", Resource: "*" };
  const corsRule = `<CORSRule><AllowedMethod>GET</AllowedMethod><AllowedOrigin>${"o".repeat(565)}</AllowedOrigin></CORSRule>`;
  const settings = {
    policy: JSON.stringify({ Statement }).padEnd(20 << 10),
    tagging: tagging(50),
    cors: `<CORSConfiguration>${corsRule.repeat(100)}</CORSConfiguration>`.padEnd(64 << 10),
    lifecycle: lifecycle(750),
  };
  expect((await alice.put("/bucket?acl", "", GRANTS)).status).toBe(200);
  for (const [name, body] of Object.entries(settings)) {
    expect((await alice.put(`/bucket?${name}`, body)).status, name).toBeLessThan(300);
  }
  const tooLarge = await alice.put("/bucket?lifecycle", lifecycle(1024));
  expect(tooLarge.outcome).toBe("400 MaxMessageLengthExceeded");
  const other = fixture.newGatewayCaller();
  expect((await other.put(`/bucket/${longKey(0)}`)).headers).toHaveProperty("x-amz-expiration");
  for (const name of Object.keys(settings)) {
    expect((await other.get(`/bucket?${name}`)).status, name).toBe(200);
  }
});

test("an upload body of 1 GiB streams in bounded memory", async () => {
  const [size, chunkSize] = [1 << 30, 64 << 10];
  let remainingChunks = size / chunkSize;
  const source = new Readable({
    read() {
      remainingChunks -= 1;
      this.push(remainingChunks < 0 ? null : Buffer.alloc(chunkSize, remainingChunks & 0xff));
    },
  });
  const options = { payload: { type: "unsigned" }, declared: {}, clock: realClock } as const;
  const body = new UploadBody(source, { ...options, length: size, maxBytes: size });
  const usedBytes = () => {
    const { heapUsed, external } = process.memoryUsage();
    return heapUsed + external;
  };
  const before = usedBytes();
  let peakBytes = 0;
  while ((await body.next(4 << 20)).length > 0)
    peakBytes = Math.max(peakBytes, usedBytes() - before);
  expect((await body.finish()).size).toBe(size);
  expect(peakBytes).toBeLessThan(100 << 20);
});

const PART_BYTES = 5 << 20;
const LAST_PART = "the last part";
const PART_NUMBERS = Array.from({ length: MAX_PARTS }, (_, index) => index + 1);

/** Uploads the last part. The other 49 GiB exist only as copies of that part's index entry. */
async function startLargestUpload(key: string, algorithm = "sha256") {
  const fixture = await startBucket();
  const { client, buckets } = fixture.gateway;
  const alice = fixture.caller();
  const path = `/bucket/${encodeURIComponent(key)}`;
  const created = await alice.post(`${path}?uploads`, "", {
    "x-amz-checksum-algorithm": algorithm,
  });
  const id = assertDefined(created.one("UploadId"), "the upload ID");
  const checksum = {
    [`x-amz-checksum-${algorithm}`]: createHash(algorithm).update(LAST_PART).digest("base64"),
  };
  await alice.put(`${path}?partNumber=${MAX_PARTS}&uploadId=${id}`, LAST_PART, checksum);

  const bucket = await buckets.get({ tenant: "", name: "bucket" });
  const shard = { pool: INDEX_POOL, object: firstShardName(bucket.id) };
  const readHeader = async () => (await callIndex(client, shard, indexClass.header, {})).header;
  const readEntries = async (from: string) => {
    const found = await client.operate(shard, [{ type: "getRange", from: utf8(from), limit: 1 }]);
    return omapEntriesOf(found.type === "done" ? found.results[0] : undefined);
  };
  const last = decode(
    partCodec,
    assertDefined((await readEntries("p"))[0], "the part entry").value,
  );
  const position = positionOfKey(key);
  const entries = PART_NUMBERS.slice(0, -1).map((number) => {
    // Stripe IDs have 25 characters in production.
    const part = { ...last.part, size: PART_BYTES, stripes: String(number).padStart(25, "0") };
    const suffix = Uint8Array.of(number >> 8, number & 0xff);
    return {
      key: omapKey("p", position, utf8(id), suffix),
      value: encode(partCodec, { ...last, part }),
    };
  });
  const header = await readHeader();
  const counts = { ...header.counts };
  for (const entry of entries) {
    counts.bytes += PART_BYTES;
    counts.entries += 1;
    counts.entryBytes += entry.key.byteLength + entry.value.byteLength;
  }
  while (entries.length > 0)
    await client.operate(shard, [{ type: "setOmapValues", entries: entries.splice(0, 1_000) }]);
  const attributes = new Map([["shard", encode(shardHeader, { ...header, counts })]]);
  await client.operate(shard, [{ type: "setAttributes", attributes }]);

  const expectCollected = async () => {
    await fixture.collectAfter(DAY_MS);
    expect(fixture.cluster.namesIn(DATA_POOL)).toEqual([]);
    expect([(await readHeader()).counts, await readEntries("")]).toEqual([NO_COUNTS, []]);
  };
  return { alice, path, upload: `${path}?uploadId=${id}`, etag: last.part.etag, expectCollected };
}

test.each(["sha256", "sha512"])(
  "10,000 parts with a 1,024-byte key complete with %s, and are read and collected",
  async (algorithm) => {
    const { alice, path, upload, etag, expectCollected } = await startLargestUpload(
      "k".repeat(1_024),
      algorithm,
    );
    expect((await alice.get(`${upload}&part-number-marker=9999`)).one("PartNumber")).toBe("10000");
    const body = completionXml(PART_NUMBERS.map((number) => ({ number, etag })));
    expect((await alice.post(upload, body)).outcome).toBe("200");
    const hasChecksum = async (target: string) =>
      `x-amz-checksum-${algorithm}` in
      (await alice.head(target, { "x-amz-checksum-mode": "ENABLED" })).headers;
    expect(await hasChecksum(path)).toBe(true);
    expect(await hasChecksum(`${path}?partNumber=1`)).toBe(algorithm === "sha256");
    const size = (MAX_PARTS - 1) * PART_BYTES + LAST_PART.length;
    expect((await alice.get("/bucket")).one("Size")).toBe(String(size));
    expect((await alice.get(`${path}?partNumber=${MAX_PARTS}`)).text).toBe(LAST_PART);
    expect((await alice.delete(path)).outcome).toBe("204");
    await expectCollected();
  },
);

// The index escapes zero bytes, which doubles the length of this key in every omap key.
test("10,000 parts with a key of 1,024 zero bytes abort and are collected", async () => {
  const { alice, upload, expectCollected } = await startLargestUpload("\0".repeat(1_024));
  expect((await alice.delete(upload)).outcome).toBe("204");
  await expectCollected();
});
