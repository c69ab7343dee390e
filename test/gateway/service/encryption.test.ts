/** An attacker who can change what OSDs return causes errors, and never wrong bytes. */
import { randomBytes } from "node:crypto";
import { expect, test } from "vitest";
import { indexClass } from "../../../client/class/bucket-index/index-class.ts";
import type { Segment } from "../../../client/class/bucket-index/index-values.ts";
import { TAG_SIZE } from "../../../cluster/auth/gcm.ts";
import { assert, assertDefined } from "../../../cluster/base/assert.ts";
import { type Codec, decode, encode, type TypeOf } from "../../../cluster/wire/codec.ts";
import { BLOCK_BYTES, DataKey } from "../../../gateway/service/data-key.ts";
import { objectMetadata, uploadMetadata } from "../../../gateway/service/object-metadata.ts";
import { operateOrThrow } from "../../../gateway/store/operation.ts";
import { mapToStripes } from "../../../gateway/store/stripes.ts";
import { customerKeyHeaders, SSE } from "../s3/handlers/customer-key.ts";
import { type GatewayFixture, startBucket } from "../s3/handlers/gateway-fixture.ts";
import { completionXml, startOnePartUpload } from "../s3/handlers/s3-caller.ts";
import { DATA_POOL } from "../store/fake-cluster.ts";

const KEY = "/bucket/key";
const S3 = { [SSE]: "AES256" };
const CUSTOMER = customerKeyHeaders("a");
const MODES = [
  { mode: "SSE-S3", write: S3, read: {} },
  { mode: "SSE-C", write: CUSTOMER, read: CUSTOMER },
];
const STORED_BLOCK = BLOCK_BYTES + TAG_SIZE;
const DATA = randomBytes(3 * BLOCK_BYTES);
const FAILED = "500 InternalError";

type Found = TypeOf<typeof indexClass.get.output>;

/** Makes the gateway see a changed output of a class method. */
function forge<Output>(
  { gateway: { client } }: GatewayFixture,
  { method, output }: { readonly method: string; readonly output: Codec<Output> },
  change: (actual: Output) => Output,
): void {
  const operate = Object.getPrototypeOf(client).operate.bind(client) as typeof client.operate;
  client.operate = async (at, steps, options) => {
    const result = await operate(at, steps, options);
    const isMethod = steps[0]?.type === "call" && steps[0].method === method;
    if (!isMethod || result.type !== "done" || result.results[0]?.type !== "output") return result;
    const forged = encode(output, change(decode(output, result.results[0].output)));
    return { ...result, results: [{ type: "output", output: forged }] };
  };
}

function withSegments(
  found: Found,
  change: (all: readonly Segment[]) => readonly Segment[],
): Found {
  const { version, stored } = found;
  assert(stored?.data.type === "striped", "the object must be striped");
  const segments = change(stored.data.segments);
  const size = segments.reduce((sum, segment) => sum + segment.size, 0);
  return {
    ...found,
    version: { ...version, summary: { ...version.summary, size } },
    stored: { ...stored, data: { type: "striped", segments } },
  };
}

test.each<[string, (stored: Buffer) => Uint8Array, number]>([
  [
    "a flipped bit",
    (stored) => stored.fill(~(stored[STORED_BLOCK] ?? 0), STORED_BLOCK, STORED_BLOCK + 1),
    1,
  ],
  ["a changed tag", (stored) => stored.fill(0, stored.byteLength - TAG_SIZE), 2],
  ["a moved block", (stored) => stored.copyWithin(STORED_BLOCK, 0, STORED_BLOCK), 1],
  ["a truncated stripe", (stored) => stored.subarray(0, 2 * STORED_BLOCK), 0],
])("a download stops before %s", async (_, damage, intactBlocks) => {
  const fixture = await startBucket();
  const { client } = fixture.gateway;
  await fixture.caller().put(KEY, DATA, S3);
  const address = { pool: DATA_POOL, object: fixture.cluster.namesIn(DATA_POOL)[0] ?? "" };
  const read = { type: "read", offset: 0, length: 4 * STORED_BLOCK } as const;
  const data = damage(Buffer.from((await operateOrThrow(client, address, [read])).data));
  await operateOrThrow(client, address, [{ type: "writeFull", length: data.byteLength }], { data });
  const received: Uint8Array[] = [];
  const download = async () => {
    for await (const chunk of await fixture.read(KEY)) received.push(chunk);
  };
  if (intactBlocks === 0) expect((await fixture.caller().get(KEY)).outcome).toBe(FAILED);
  else await expect(download()).rejects.toMatchObject({ code: "DECRYPTION_FAILED" });
  expect(Buffer.concat(received).equals(DATA.subarray(0, intactBlocks * BLOCK_BYTES))).toBe(true);
  const copied = await fixture.caller().put("/bucket/copy", "", { "x-amz-copy-source": KEY });
  expect(copied.outcome).toBe(FAILED);
});

test("a block is valid only in its own segment, and marks the end of that segment", () => {
  const key = new DataKey(randomBytes(32));
  const segment = { stripes: "a", part: 1, size: DATA.byteLength };
  const stored = Buffer.concat(key.encrypt(segment, { offset: 0, isEnd: true }, [DATA]));
  const readAs = (claimed: Segment) => {
    const [range] = mapToStripes([claimed], { offset: 0, length: claimed.size });
    assert(range !== undefined, "the segment must not be empty");
    const { length } = key.toStoredRange(range);
    return Buffer.concat([...key.decode(range, [stored.subarray(0, length)])]);
  };
  expect(readAs(segment).equals(DATA)).toBe(true);
  for (const change of [{ stripes: "b" }, { part: 2 }, { size: 2 * BLOCK_BYTES }]) {
    expect(() => readAs({ ...segment, ...change })).toThrow("failed authentication");
  }
});

test.each(MODES)(
  "rejects a manifest with removed, reordered or repeated parts: $mode",
  async ({ write, read }) => {
    const fixture = await startBucket();
    const alice = fixture.caller();
    const path = `${KEY}?uploadId=${(await alice.post(`${KEY}?uploads`, "", write)).one("UploadId")}`;
    const parts = [];
    for (const [index, body] of [Buffer.alloc((5 << 20) + 1, "a"), "bc"].entries()) {
      const number = index + 1;
      parts.push({
        number,
        etag: (await alice.put(`${path}&partNumber=${number}`, body, read)).etag,
      });
    }
    await alice.post(path, completionXml(parts));
    expect((await alice.get(KEY, { range: "bytes=-4", ...read })).text).toBe("aabc");
    const changes: Parameters<typeof withSegments>[1][] = [
      (all) => all.slice(1),
      (all) => all.toReversed(),
      (all) => [...all, ...all],
      () => [],
    ];
    for (const change of changes) {
      forge(fixture, indexClass.get, (found) => withSegments(found, change));
      expect((await alice.get(KEY, read)).outcome).toBe(FAILED);
    }
  },
);

test.each(MODES)("rejects a part whose size was changed: $mode", async ({ write }) => {
  const fixture = await startBucket();
  const { path, completion } = await startOnePartUpload(fixture.caller(), KEY, { headers: write });
  forge(fixture, indexClass.listParts, ({ parts, isComplete }) => ({
    isComplete,
    parts: parts.map(({ number, uploaded }) => ({
      number,
      uploaded: { ...uploaded, part: { ...uploaded.part, size: 0 } },
    })),
  }));
  expect((await fixture.caller().post(path, completion)).outcome).toBe(FAILED);
});

/** Starts an SSE-C upload with one part, and returns it with its stored record. */
async function startCustomerUpload(fixture: GatewayFixture) {
  const started = await startOnePartUpload(fixture.caller(), KEY, { headers: CUSTOMER });
  const { index } = await fixture.gateway.buckets.get({ tenant: "", name: "bucket" });
  const upload = started.path.slice(started.path.indexOf("=") + 1);
  const found = await index.callByKey(indexClass.getUpload, "key", { upload });
  return { ...started, found, metadata: decode(uploadMetadata, found.upload.details.metadata) };
}

test("does not complete an upload with the parts and the signing key of another upload", async () => {
  const fixture = await startBucket();
  const [own, other] = [await startCustomerUpload(fixture), await startCustomerUpload(fixture)];
  const metadata = encode(uploadMetadata, { ...other.metadata, envelope: own.metadata.envelope });
  forge(fixture, indexClass.getUpload, (found) => ({
    ...found,
    upload: { ...found.upload, details: { ...found.upload.details, metadata } },
  }));
  expect((await fixture.caller().post(other.path, other.completion)).outcome).toBe(FAILED);
});

test("a signing key cannot decrypt", () => {
  const dataKey = new DataKey(randomBytes(32));
  const stored = dataKey.encryptInline(DATA.subarray(0, 10));
  expect(() => new DataKey(dataKey.deriveSigningKey()).decryptInline(stored)).toThrow(
    expect.objectContaining({ code: "DECRYPTION_FAILED" }),
  );
});

test("rejects an index entry that was changed or taken from another object", async () => {
  const fixture = await startBucket();
  const alice = fixture.caller();
  await alice.put("/bucket/other", "secret", S3);
  await alice.put(KEY, "public", S3);
  const bucket = await fixture.gateway.buckets.get({ tenant: "", name: "bucket" });
  const lookUp = async (key: string) => {
    const selector = { type: "current" } as const;
    const found = await bucket.index.callByKey(indexClass.get, key, { selector });
    const stored = assertDefined(found.stored, "the details");
    const metadata = decode(objectMetadata, stored.details.metadata);
    return { found, stored, metadata, envelope: assertDefined(metadata.envelope, "the envelope") };
  };
  const [own, other] = [await lookUp("key"), await lookUp("other")];
  const envelope = { ...other.envelope, binding: own.envelope.binding };
  const metadata = encode(objectMetadata, { ...other.metadata, envelope });
  const { version } = own.found;
  const withSize = (size: number) => ({ ...version, summary: { ...version.summary, size } });
  const emptied = { type: "inline", bytes: Buffer.alloc(TAG_SIZE) } as const;
  const forgeries: Found[] = [
    other.found,
    { ...own.found, stored: { ...other.stored, details: { ...other.stored.details, metadata } } },
    { ...own.found, stored: { ...own.stored, data: other.stored.data } },
    { ...own.found, version: withSize(3) },
    { ...own.found, version: withSize(0), stored: { ...own.stored, data: emptied } },
  ];
  for (const forgery of forgeries) {
    forge(fixture, indexClass.get, () => forgery);
    expect((await alice.get(KEY)).outcome).toBe(FAILED);
  }
});
