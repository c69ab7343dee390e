import { createHash, hash, randomBytes } from "node:crypto";
import { Readable } from "node:stream";
import { describe, expect, onTestFinished, test, vi } from "vitest";
import { indexClass } from "../../../../client/class/bucket-index/index-class.ts";
import { STRIPE_BYTES } from "../../../../client/class/bucket-index/index-values.ts";
import { ALL_FEATURES, BASELINE } from "../../../../cluster/map/features.ts";
import { respond } from "../../../../gateway/http/respond.ts";
import { parsePublicUrl } from "../../../../gateway/s3/protocol/request.ts";
import { BLOCK_BYTES } from "../../../../gateway/service/data-key.ts";
import { DEFAULT_KEY } from "../../../../gateway/store/key-store.ts";
import { createCaller, REQUEST_IDS, slowCallerTo } from "../../http/assembled-gateway.ts";
import { DATA_POOL } from "../../store/fake-cluster.ts";
import { FORM_TYPE, formBody } from "../../swift/swift-caller.ts";
import { blockEncryption, customerKeyHeaders, SSE } from "./customer-key.ts";
import { startBucket } from "./gateway-fixture.ts";
import { completionXml, type S3Caller, startOnePartUpload } from "./s3-caller.ts";

const KEY = "/bucket/key";
const KEY_ID = `${SSE}-aws-kms-key-id`;
const SOURCE = "x-amz-copy-source-server-side-encryption";
const S3 = { [SSE]: "AES256" };
const KMS = { [SSE]: "aws:kms", [KEY_ID]: "photos" };
const CUSTOMER = customerKeyHeaders("a");
const DATA = randomBytes(STRIPE_BYTES + BLOCK_BYTES + 7);
const STRIPED = DATA.subarray(0, 2 * BLOCK_BYTES + 1);

async function start() {
  const fixture = await startBucket();
  await fixture.gateway.keys.create("photos");
  return { fixture, alice: fixture.caller() };
}

function setDefault(caller: S3Caller, algorithm = "AES256", more = "") {
  const defaults = `<SSEAlgorithm>${algorithm}</SSEAlgorithm>${more}`;
  const rule = `<ApplyServerSideEncryptionByDefault>${defaults}</ApplyServerSideEncryptionByDefault>`;
  const root = "ServerSideEncryptionConfiguration";
  return caller.put("/bucket?encryption", `<${root}><Rule>${rule}</Rule></${root}>`);
}

async function expectBody(response: ReturnType<S3Caller["get"]>, expected: Uint8Array) {
  const { status, bytes } = await response;
  expect([status < 300, bytes.byteLength]).toEqual([true, expected.byteLength]);
  expect(Buffer.compare(bytes, expected)).toBe(0);
}

const md5 = (bytes: Uint8Array) => `"${createHash("md5").update(bytes).digest("hex")}"`;

test("reads every range around the boundaries of blocks and stripes", async () => {
  const { alice } = await start();
  for (const size of [0, 1, BLOCK_BYTES, BLOCK_BYTES + 1, 2 * BLOCK_BYTES, DATA.byteLength]) {
    const body = DATA.subarray(0, size);
    expect((await alice.put(KEY, body, S3)).etag).toBe(md5(body));
    await expectBody(alice.get(KEY), body);
    const edges =
      size > STRIPE_BYTES ? [STRIPE_BYTES - 1, STRIPE_BYTES] : [0, BLOCK_BYTES - 1, BLOCK_BYTES];
    const offsets = [...edges, size - 1].filter((offset) => offset >= 0 && offset < size);
    for (const first of offsets) {
      for (const last of offsets.filter((offset) => offset >= first)) {
        const response = alice.get(KEY, { range: `bytes=${first}-${last}` });
        await expectBody(response, body.subarray(first, last + 1));
      }
    }
  }
});

test("encrypts a body of unknown length that ends with a small chunk of a busy gateway", async () => {
  const { fixture, alice } = await start();
  const borrow = vi.spyOn(REQUEST_IDS.ticket, "borrow").mockReturnValue(0);
  onTestFinished(() => borrow.mockRestore());
  const body = DATA.subarray(0, 8 * BLOCK_BYTES)
    .toString("latin1")
    .replace(/[^a-z]/g, "x");
  const field = (name: string, value: string) =>
    `--B\r\nContent-Disposition: form-data; name=${name}\r\n\r\n${value}\r\n`;
  const form = `${field('"key"', "key")}${field(`"${SSE}"`, "AES256")}${field('"file"; filename="f"', body)}--B--\r\n`;
  await alice.put("/bucket?acl", "", { "x-amz-acl": "public-read-write" });
  const headers = { "content-type": "multipart/form-data; boundary=B" };
  expect((await fixture.caller("").post("/bucket", form, headers)).headers).toMatchObject(S3);
  await expectBody(alice.get(KEY), Buffer.from(body));
});

describe.each([
  { mode: "SSE-S3", write: S3, read: {}, source: {}, reported: S3 },
  { mode: "SSE-KMS", write: KMS, read: {}, source: {}, reported: KMS },
  {
    mode: "SSE-C",
    write: CUSTOMER,
    read: CUSTOMER,
    source: customerKeyHeaders("a", SOURCE),
    reported: { [`${SSE}-customer-key-md5`]: CUSTOMER[`${SSE}-customer-key-md5`] },
  },
])("$mode", ({ write, read, source, reported }) => {
  test("applies to PUT and copies, and is not inherited by a copy", async () => {
    const { alice } = await start();
    for (const body of [DATA.subarray(0, 10), STRIPED]) {
      expect((await alice.put(KEY, body, write)).headers).toMatchObject(reported);
      expect((await alice.head(KEY, read)).headers).toMatchObject(reported);
      const copy = { "x-amz-copy-source": KEY, ...source };
      expect((await alice.put(KEY, "", { ...copy, ...write })).headers).toMatchObject(reported);
      await expectBody(alice.get(KEY, read), body);
      expect((await alice.put("/bucket/plain", "", copy)).headers[SSE]).toBeUndefined();
      await expectBody(alice.get("/bucket/plain"), body);
    }
  });

  test("applies to a multipart upload", async () => {
    const { alice } = await start();
    await alice.put("/bucket/source", DATA.subarray(0, 3 * BLOCK_BYTES), write);
    const created = await alice.post(`${KEY}?uploads`, "", write);
    const path = `${KEY}?uploadId=${created.one("UploadId")}`;
    const copied = await alice.put(`${path}&partNumber=3`, "", {
      "x-amz-copy-source": "/bucket/source",
      "x-amz-copy-source-range": `bytes=5-${BLOCK_BYTES + 9}`,
      ...source,
      ...read,
    });
    const completion = completionXml([{ number: 3, etag: copied.one("ETag") }]);
    const completed = await alice.post(path, completion, read);
    const retried = await alice.post(path, completion, read);
    for (const { headers } of [created, copied, completed, retried]) {
      expect(headers).toMatchObject(reported);
    }
    await expectBody(alice.get(`${KEY}?partNumber=1`, read), DATA.subarray(5, BLOCK_BYTES + 10));
  });
});

test("every request that uses an SSE-C object needs its key", async () => {
  const { alice } = await start();
  await alice.put(KEY, "secret", CUSTOMER);
  const { path } = await startOnePartUpload(alice, KEY, { headers: CUSTOMER });
  for (const wrong of [{}, customerKeyHeaders("b")]) {
    const responses = [
      await alice.get(KEY, wrong),
      await alice.head(KEY, wrong),
      await alice.get(`${KEY}?attributes`, { "x-amz-object-attributes": "ETag", ...wrong }),
      await alice.put("/bucket/copy", "", { "x-amz-copy-source": KEY, ...wrong }),
      await alice.put(`${path}&partNumber=1`, "part", wrong),
    ];
    expect(responses.map(({ status }) => status)).toEqual(Array(5).fill(400));
  }
  await alice.put(KEY, "public");
  expect((await alice.get(KEY, CUSTOMER)).outcome).toBe("400 InvalidRequest");
});

describe("the completion of an SSE-C upload", () => {
  test("needs no key, but refuses a wrong one", async () => {
    const { fixture, alice } = await start();
    const { path, completion } = await startOnePartUpload(alice, KEY, { headers: CUSTOMER });
    const refused = await alice.post(path, completion, customerKeyHeaders("b"));
    expect(refused.outcome).toBe("400 InvalidRequest");
    expect((await fixture.newGatewayCaller().post(path, completion)).outcome).toBe("200");
    expect((await alice.get(KEY)).outcome).toBe("400 InvalidRequest");
    expect((await alice.get(KEY, CUSTOMER)).text).toBe("part");
    await alice.put("/bucket/copy", "", {
      "x-amz-copy-source": KEY,
      ...customerKeyHeaders("a", SOURCE),
    });
    expect((await alice.get("/bucket/copy")).text).toBe("part");
  });

  test("needs the key if the upload has a checksum", async () => {
    const { alice } = await start();
    const headers = { ...CUSTOMER, "x-amz-checksum-algorithm": "CRC32" };
    const { path, completion } = await startOnePartUpload(alice, KEY, { headers });
    expect((await alice.post(path, completion)).outcome).toBe("400 InvalidRequest");
    expect((await alice.post(path, completion, CUSTOMER)).outcome).toBe("200");
    expect((await alice.get(KEY, CUSTOMER)).text).toBe("part");
  });

  test("needs the key if only a part has a checksum", async () => {
    const { alice } = await start();
    const { path, completion } = await startOnePartUpload(alice, KEY, { headers: CUSTOMER });
    const checksum = { "x-amz-checksum-sha256": hash("sha256", "part", "base64") };
    await alice.put(`${path}&partNumber=1`, "part", { ...CUSTOMER, ...checksum });
    expect((await alice.post(path, completion)).outcome).toBe("400 InvalidRequest");
    expect((await alice.post(path, completion, CUSTOMER)).outcome).toBe("200");
  });

  test("needs the key if the upload began before its feature was enabled", async () => {
    const { fixture, alice } = await start();
    fixture.cluster.features = new Set(BASELINE);
    const { path, completion } = await startOnePartUpload(alice, KEY, { headers: CUSTOMER });
    fixture.cluster.features = ALL_FEATURES;
    expect((await alice.post(path, completion)).outcome).toBe("400 InvalidRequest");
    expect((await alice.post(path, completion, CUSTOMER)).outcome).toBe("200");
    expect((await alice.get(KEY, CUSTOMER)).text).toBe("part");
  });
});

test.each([
  { remoteAddress: "10.0.0.1", isEncrypted: false, proxy: undefined, status: 400 },
  { remoteAddress: "10.0.0.1", isEncrypted: true, proxy: undefined, status: 200 },
  { remoteAddress: "127.0.0.1", isEncrypted: false, proxy: "http://s3.test", status: 400 },
  { remoteAddress: "10.0.0.1", isEncrypted: false, proxy: "https://s3.test", status: 400 },
  { remoteAddress: "127.0.0.1", isEncrypted: false, proxy: "https://s3.test", status: 200 },
])("accepts SSE-C only over HTTPS or loopback: %j", async ({ proxy, status, ...connection }) => {
  const { fixture } = await start();
  const url = proxy === undefined ? undefined : parsePublicUrl(proxy);
  const gateway = { ...fixture.gateway, publicUrls: url === undefined ? [] : [url] };
  const caller = createCaller(gateway, "alice", async (signed) => {
    const incoming = { request: { ...signed, ...connection }, body: Readable.from([]) };
    const response = await respond(gateway, { ...REQUEST_IDS, ...incoming });
    return { status: response.status, headers: {}, bytes: new Uint8Array() };
  });
  expect((await caller.put(KEY, "", CUSTOMER)).status).toBe(status);
});

test.each<[Record<string, string>, string]>([
  [{ [SSE]: "" }, "InvalidArgument"],
  [{ [SSE]: "aws:kms:dsse", [KEY_ID]: "photos" }, "InvalidArgument"],
  [{ [SSE]: "aws:kms" }, "InvalidArgument"],
  [{ [KEY_ID]: "photos" }, "InvalidArgument"],
  [{ ...KMS, ...S3 }, "InvalidArgument"],
  [{ ...CUSTOMER, ...S3 }, "InvalidArgument"],
  [{ [`${SSE}-customer-algorithm`]: "AES256" }, "InvalidArgument"],
  [{ ...CUSTOMER, [`${SSE}-customer-key`]: "c2hvcnQ=" }, "InvalidArgument"],
  [{ ...CUSTOMER, [`${SSE}-customer-key-md5`]: "AAAA" }, "InvalidArgument"],
  [{ ...KMS, [KEY_ID]: "missing" }, "KMS.NotFoundException"],
  [{ ...KMS, [KEY_ID]: "x".repeat(5_000) }, "KMS.NotFoundException"],
])("rejects invalid headers without storing anything (%#)", async (headers, code) => {
  const { alice } = await start();
  const response = await alice.put(KEY, "secret", headers);
  expect(response.outcome).toBe(`400 ${code}`);
  expect(response.text).not.toContain(CUSTOMER[`${SSE}-customer-key`]);
  expect((await alice.head(KEY)).status).toBe(404);
});

test("a named key serves only the buckets of its tenant", async () => {
  const { fixture, alice } = await start();
  const carol = fixture.caller("carol");
  await carol.put("/bucket");
  expect((await carol.put(KEY, "a", KMS)).outcome).toBe("400 KMS.NotFoundException");
  await fixture.gateway.keys.create("acme:photos");
  expect((await carol.put(KEY, "a", KMS)).headers).toMatchObject(KMS);
  const foreign = { ...KMS, [KEY_ID]: "acme:photos" };
  expect((await alice.put(KEY, "a", foreign)).outcome).toBe("400 KMS.NotFoundException");
});

test("objects and uploads survive a rotation, and are unreadable while their key is disabled", async () => {
  const { fixture, alice } = await start();
  const { keys } = fixture.gateway;
  await alice.put("/bucket/default", "default", S3);
  const { path, completion } = await startOnePartUpload(alice, KEY, { headers: KMS });
  for (const name of ["photos", DEFAULT_KEY]) await keys.rotate(name);
  await alice.post(path, completion);
  await keys.setEnabled("photos", false);
  expect((await alice.get(KEY)).outcome).toBe("400 KMS.DisabledException");
  expect((await alice.put(KEY, "a", KMS)).outcome).toBe("400 KMS.DisabledException");
  await keys.setEnabled("photos", true);
  expect((await fixture.newGatewayCaller().get(KEY)).text).toBe("part");
  expect((await fixture.newGatewayCaller().get("/bucket/default")).text).toBe("default");
});

test("a policy that requires encryption sees the encryption of an upload in its parts", async () => {
  const { alice } = await start();
  const Condition = { StringNotEquals: { [`s3:${KEY_ID}`]: "photos" } };
  const Resource = "arn:aws:s3:::bucket/*";
  const Statement = { Effect: "Deny", Principal: "*", Action: "s3:PutObject", Resource, Condition };
  await alice.put("/bucket?policy", JSON.stringify({ Version: "2012-10-17", Statement }));
  expect((await alice.post(`${KEY}?uploads`, "", S3)).outcome).toBe("403 AccessDenied");
  const path = `${KEY}?uploadId=${(await alice.post(`${KEY}?uploads`, "", KMS)).one("UploadId")}`;
  const { etag } = await alice.put(`${path}&partNumber=1`, "");
  expect((await alice.post(path, completionXml([{ number: 1, etag }]))).outcome).toBe("200");
  await expectBody(alice.get(KEY), Buffer.of());
});

describe("default encryption", () => {
  test("is stored, applied unless a request overrides it, and removed", async () => {
    const { alice } = await start();
    const withKey = (name: string) =>
      setDefault(alice, "aws:kms", `<KMSMasterKeyID>${name}</KMSMasterKeyID>`);
    expect((await withKey("missing")).outcome).toBe("400 KMS.NotFoundException");
    expect((await setDefault(alice, "aws:kms")).outcome).toBe("400 InvalidArgument");
    expect((await setDefault(alice, "AES256", "<Other/>")).outcome).toBe("400 MalformedXML");
    expect((await alice.get("/bucket?encryption")).status).toBe(404);
    await withKey("photos");
    expect((await alice.get("/bucket?encryption")).one("KMSMasterKeyID")).toBe("photos");
    expect((await alice.put(KEY, "a")).headers).toMatchObject(KMS);
    expect((await alice.post(`${KEY}?uploads`)).headers).toMatchObject(KMS);
    expect((await alice.put(KEY, "a", S3)).headers).toMatchObject(S3);
    await alice.delete("/bucket?encryption");
    expect((await alice.put(KEY, "a")).headers[SSE]).toBeUndefined();
  });

  test("applies to a write that another gateway has already begun", async () => {
    const { fixture, alice } = await start();
    const slow = slowCallerTo(fixture.startGateway(), "alice", () => setDefault(alice));
    expect((await slow.put(KEY, "small")).headers).toMatchObject(S3);
    expect((await alice.get(KEY)).text).toBe("small");

    await alice.delete("/bucket?encryption");
    const other = slowCallerTo(fixture.startGateway(), "alice", () => setDefault(alice));
    expect((await other.put(KEY, Buffer.alloc(300_000))).outcome).toBe("503 ServiceUnavailable");
    await fixture.collectAfter(11 * 60_000);
    expect(fixture.cluster.namesIn(DATA_POOL)).toEqual([]);
    expect((await other.put(KEY, STRIPED)).headers).toMatchObject(S3);
  });

  test("ends the multipart uploads that began without encryption", async () => {
    const { fixture, alice } = await start();
    const { path, completion } = await startOnePartUpload(alice, KEY);
    expect((await alice.put(`${path}&partNumber=2`, "a", S3)).outcome).toBe("400 InvalidRequest");
    const stale = fixture.startGateway();
    stale.client.before(indexClass.completeUpload.method, () => setDefault(alice));
    const completed = await fixture.caller("alice", stale).post(path, completion);
    expect(completed.outcome).toBe("400 InvalidRequest");
    expect((await alice.put(`${path}&partNumber=2`, "a")).outcome).toBe("400 InvalidRequest");
    expect((await alice.delete(path)).status).toBe(204);
  });
});

describe("BlockedEncryptionTypes", () => {
  const DENIED = "403 AccessDenied";

  test("refuses every write with a customer key, but no read", async () => {
    const { fixture, alice } = await start();
    await alice.put("/bucket?acl", "", { "x-amz-acl": "public-read-write" });
    await alice.put("/bucket/old", "old", CUSTOMER);
    const { path, completion } = await startOnePartUpload(alice, KEY, { headers: CUSTOMER });
    const copy = { "x-amz-copy-source": "/bucket/old", ...customerKeyHeaders("a", SOURCE) };
    const form = formBody({ key: "key", ...CUSTOMER }, { file: "new" }).replace('"f"', '"file"');
    const write = async () => [
      await alice.put(KEY, "new", CUSTOMER),
      await fixture.caller("").post("/bucket", form, FORM_TYPE),
      await alice.put(KEY, "", { ...copy, ...CUSTOMER }),
      await alice.post(`${KEY}?uploads`, "", CUSTOMER),
      await alice.put(`${path}&partNumber=2`, "part", CUSTOMER),
      await alice.put(`${path}&partNumber=3`, "", { ...copy, ...CUSTOMER }),
      await alice.post(path, completion),
    ];

    await blockEncryption(alice, "SSE-C");
    expect((await alice.get("/bucket?encryption")).all("EncryptionType")).toEqual(["SSE-C"]);
    expect((await write()).map(({ outcome }) => outcome)).toEqual(Array(7).fill(DENIED));
    expect((await alice.head(KEY)).status).toBe(404);
    expect((await alice.get("/bucket/old", CUSTOMER)).text).toBe("old");
    expect((await alice.put("/bucket/copy", "", copy)).headers).toMatchObject(S3);

    await blockEncryption(alice, "NONE");
    expect((await alice.get("/bucket?encryption")).all("EncryptionType")).toEqual(["NONE"]);
    expect((await write()).filter(({ status }) => status >= 300)).toEqual([]);
  });

  test("applies to a write or a completion that is in progress", async () => {
    const { fixture, alice } = await start();
    const block = () => blockEncryption(alice, "SSE-C");
    const slow = slowCallerTo(fixture.startGateway(), "alice", block);
    expect((await slow.put(KEY, "small", CUSTOMER)).outcome).toBe(DENIED);

    await alice.delete("/bucket?encryption");
    const { path, completion } = await startOnePartUpload(alice, KEY, { headers: CUSTOMER });
    const stale = fixture.startGateway();
    stale.client.before(indexClass.completeUpload.method, block);
    expect((await fixture.caller("alice", stale).post(path, completion)).outcome).toBe(DENIED);
    expect((await alice.delete(path)).status).toBe(204);
    expect((await alice.head(KEY)).status).toBe(404);
  });

  test.each([["SSE-S3"], ["NONE", "SSE-C"]])("rejects the types %s %s", async (...types) => {
    const { alice } = await start();
    expect((await blockEncryption(alice, ...types)).outcome).toBe("400 MalformedXML");
    expect((await alice.get("/bucket?encryption")).status).toBe(404);
  });

  test("is not stored before its feature is enabled", async () => {
    const { fixture, alice } = await start();
    fixture.cluster.features = new Set(BASELINE);
    expect((await blockEncryption(alice, "SSE-C")).outcome).toBe("501 NotImplemented");
    expect((await alice.get("/bucket?encryption")).status).toBe(404);
    expect((await blockEncryption(alice, "NONE")).outcome).toBe("200");
    expect((await alice.get("/bucket?encryption")).all("EncryptionType")).toEqual([]);
  });
});
