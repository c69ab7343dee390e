/** Multipart uploads with the maximum number of parts and the longest key. */
import { createHash } from "node:crypto";
import { expect, test } from "vitest";
import { assertDefined } from "../../../../cluster/base/assert.ts";
import { utf8 } from "../../../../cluster/base/bytes.ts";
import { indexClass } from "../../../../cluster/client/class/bucket-index/index-class.ts";
import { positionOfKey, rowKey } from "../../../../cluster/client/class/bucket-index/index-keys.ts";
import {
  MAX_PARTS,
  NO_COUNTS,
  shardHeader,
} from "../../../../cluster/client/class/bucket-index/index-rows.ts";
import { decode, encode } from "../../../../cluster/wire/codec.ts";
import { versioned } from "../../../../cluster/wire/versioned.ts";
import { firstShardName } from "../../../../gateway/store/bucket-index.ts";
import { callIndex, rowsOf } from "../../../../gateway/store/operation.ts";
import { partRow } from "../../../../osd/class/bucket-index/uploads.ts";
import { DATA_POOL, INDEX_POOL } from "../../store/fake-cluster.ts";
import { DAY_MS, startBucket } from "./gateway-fixture.ts";

const PART_BYTES = 5 << 20;
const LAST_PART = "the last part";
const NUMBERS = Array.from({ length: MAX_PARTS }, (_, index) => index + 1);
const SLOW = { timeout: 120_000 };

/**
 * Uploads the last part. The other 49 GiB exist only as index entries, copied from the last part's
 * entry.
 */
async function startUpload(key: string) {
  const fixture = await startBucket();
  const { client, buckets } = fixture.gateway;
  const alice = fixture.caller();
  const path = `/bucket/${encodeURIComponent(key)}`;
  const created = await alice.post(`${path}?uploads`, "", { "x-amz-checksum-algorithm": "SHA256" });
  const id = assertDefined(created.one("UploadId"), "the upload ID");
  const checksum = {
    "x-amz-checksum-sha256": createHash("sha256").update(LAST_PART).digest("base64"),
  };
  await alice.put(`${path}?partNumber=${MAX_PARTS}&uploadId=${id}`, LAST_PART, checksum);

  const bucket = await buckets.get({ tenant: "", name: "bucket" });
  const shard = { pool: INDEX_POOL, object: firstShardName(bucket.id) };
  const readHeader = async () => (await callIndex(client, shard, indexClass.header, {})).header;
  const readRows = async (from: string) => {
    const found = await client.operate(shard, [{ type: "getRange", from: utf8(from), limit: 1 }]);
    return rowsOf(found.type === "done" ? found.results[0] : undefined);
  };
  const last = decode(partRow, assertDefined((await readRows("p"))[0], "the part row").value);
  const position = positionOfKey(key);
  const rows = NUMBERS.slice(0, -1).map((number) => {
    // Stripe IDs have 25 characters in production.
    const part = { ...last.part, size: PART_BYTES, stripes: String(number).padStart(25, "0") };
    const suffix = Uint8Array.of(number >> 8, number & 0xff);
    return {
      key: rowKey("p", position, utf8(id), suffix),
      value: encode(partRow, { ...last, part }),
    };
  });
  const header = await readHeader();
  const counts = { ...header.counts };
  for (const row of rows) {
    counts.bytes += PART_BYTES;
    counts.rows += 1;
    counts.rowBytes += row.key.byteLength + row.value.byteLength;
  }
  while (rows.length > 0)
    await client.operate(shard, [{ type: "setRows", rows: rows.splice(0, 1_000) }]);
  const attributes = new Map([["shard", encode(versioned(1, shardHeader), { ...header, counts })]]);
  await client.operate(shard, [{ type: "setAttributes", attributes }]);

  const expectCollected = async () => {
    fixture.clock.advance(DAY_MS);
    await fixture.collect();
    expect(fixture.cluster.namesIn(DATA_POOL)).toEqual([]);
    expect([(await readHeader()).counts, await readRows("")]).toEqual([NO_COUNTS, []]);
  };
  return { alice, path, upload: `${path}?uploadId=${id}`, etag: last.part.etag, expectCollected };
}

test("10,000 parts with a 1,024-byte key complete, and are read and collected", SLOW, async () => {
  const { alice, path, upload, etag, expectCollected } = await startUpload("k".repeat(1_024));
  expect((await alice.get(`${upload}&part-number-marker=9999`)).one("PartNumber")).toBe("10000");
  const parts = NUMBERS.map(
    (number) => `<Part><PartNumber>${number}</PartNumber><ETag>${etag}</ETag></Part>`,
  );
  const body = `<CompleteMultipartUpload>${parts.join("")}</CompleteMultipartUpload>`;
  expect((await alice.post(upload, body)).outcome).toBe("200");
  const size = (MAX_PARTS - 1) * PART_BYTES + LAST_PART.length;
  expect((await alice.get("/bucket")).one("Size")).toBe(String(size));
  expect((await alice.get(`${path}?partNumber=${MAX_PARTS}`)).text).toBe(LAST_PART);
  expect((await alice.delete(path)).outcome).toBe("204");
  await expectCollected();
});

// The index escapes zero bytes, which doubles the length of this key in every omap key.
test("10,000 parts with a key of 1,024 zero bytes abort and are collected", SLOW, async () => {
  const { alice, upload, expectCollected } = await startUpload("\0".repeat(1_024));
  expect((await alice.delete(upload)).outcome).toBe("204");
  await expectCollected();
});
