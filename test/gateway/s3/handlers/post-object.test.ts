import { createHmac, hash } from "node:crypto";
import { PassThrough, Readable } from "node:stream";
import { buffer } from "node:stream/consumers";
import { expect, test } from "vitest";
import { readForm } from "../../../../gateway/s3/body/form.ts";
import { FakeClock } from "../../store/fake-cluster.ts";
import { policyJson } from "../access/fixture.ts";
import { startBucket } from "./gateway-fixture.ts";

const BOUNDARY = "------limit";
const FORM = { "content-type": `multipart/form-data; boundary=${BOUNDARY}` };
const FILENAME = "$\u007bfilename}";

/** Builds a form as a browser does, with the file as the last field. */
function formOf(
  fields: Readonly<Record<string, string>>,
  file: string,
  filename = "a b.txt",
): string {
  const parts = Object.entries(fields).map(
    ([name, value]) => `Content-Disposition: form-data; name="${name}"\r\n\r\n${value}\r\n`,
  );
  const head = `Content-Disposition: form-data; name="file"; filename="${filename}"\r\n\r\n`;
  return [...parts, `${head}${file}\r\n`, "--"]
    .map((part) => `--${BOUNDARY}\r\n${part}`)
    .join("")
    .replace(`${BOUNDARY}\r\n--`, `${BOUNDARY}--`);
}

async function startPublicBucket() {
  const fixture = await startBucket();
  const alice = fixture.caller();
  await alice.put("/bucket?acl", "", { "x-amz-acl": "public-read-write" });
  return { alice, anonymous: fixture.caller("") };
}

test("stores the file with the metadata in the form fields", async () => {
  const { alice, anonymous } = await startPublicBucket();
  const fields = {
    key: `up/${FILENAME}`,
    acl: "public-read",
    "Content-Type": "text/x",
    "x-amz-meta-color": "red",
    tagging: "<Tagging><TagSet><Tag><Key>k</Key><Value>v</Value></Tag></TagSet></Tagging>",
  };
  const posted = await anonymous.post("/bucket", formOf(fields, "text"), FORM);
  expect([posted.outcome, posted.text]).toEqual(["204", ""]);
  const path = "/bucket/up/a%20b.txt";
  expect(posted.headers).toMatchObject({ location: `http://s3.test${path}` });
  const found = await alice.get(path);
  expect([found.text, found.headers["content-type"]]).toEqual(["text", "text/x"]);
  expect(found.headers).toMatchObject({ "x-amz-meta-color": "red", "x-amz-tagging-count": "1" });
});

test.each(["sha512", "md5"])("verifies and stores the checksum %s", async (algorithm) => {
  const { alice, anonymous } = await startPublicBucket();
  const checksum = { [`x-amz-checksum-${algorithm}`]: hash(algorithm, "text", "base64") };
  const post = (file: string) =>
    anonymous.post("/bucket", formOf({ key: "key", ...checksum }, file), FORM);
  expect((await post("other")).outcome).toBe("400 BadDigest");
  await post("text");
  const { headers } = await alice.get("/bucket/key", { "x-amz-checksum-mode": "ENABLED" });
  expect(headers).toMatchObject(checksum);
});

test("substitutes the file name into the key, if there is one", async () => {
  const { alice, anonymous } = await startPublicBucket();
  for (const filename of ["$&", ""]) {
    await anonymous.post("/bucket", formOf({ key: `up/${FILENAME}` }, "text", filename), FORM);
  }
  expect((await alice.get("/bucket")).all("Key")).toEqual(["up/$&amp;", `up/${FILENAME}`]);
});

test("honors success_action_status and success_action_redirect", async () => {
  const { anonymous } = await startPublicBucket();
  const created = { key: "a", success_action_status: "201" };
  const response = await anonymous.post("/bucket", formOf(created, "x"), FORM);
  expect([response.status, response.one("Key"), response.one("ETag")]).toEqual([
    201,
    "a",
    response.etag,
  ]);
  const redirect = { key: "a", success_action_redirect: "http://web.test/done?x=1" };
  const redirected = await anonymous.post("/bucket", formOf(redirect, "x"), FORM);
  expect(redirected.status).toBe(303);
  const etag = encodeURIComponent(response.etag);
  expect(redirected.headers).toMatchObject({
    location: `http://web.test/done?x=1&bucket=bucket&key=a&etag=${etag}`,
  });
});

test("rejects a form without a key, a file or write permission", async () => {
  const { alice, anonymous } = await startPublicBucket();
  const send = (form: string) => anonymous.post("/bucket", form, FORM);
  expect((await send(formOf({}, "x"))).outcome).toBe("400 InvalidArgument");
  expect((await send(formOf({ key: "a" }, "x").replace('"file"', '"other"'))).status).toBe(400);
  expect((await send("text")).outcome).toBe("400 MalformedPOSTRequest");
  await alice.put("/bucket?acl", "", { "x-amz-acl": "private" });
  const form = formOf({ key: "b" }, "x");
  expect((await alice.get("/bucket/b")).outcome).toBe("404 NoSuchKey");
  expect((await send(form)).outcome).toBe("403 AccessDenied");
});

test("aws:Referer comes from the header and not from a form field", async () => {
  const { alice, anonymous } = await startPublicBucket();
  const Condition = { StringNotLike: { "aws:Referer": "https://web.test/*" } };
  const policy = policyJson({ Effect: "Deny", Action: "s3:PutObject", Condition });
  expect((await alice.put("/bucket?policy", policy)).outcome).toBe("204");
  const referer = "https://web.test/form";
  const viaHeader = await anonymous.post("/bucket", formOf({ key: "a" }, "x"), {
    ...FORM,
    referer,
  });
  const viaField = await anonymous.post("/bucket", formOf({ key: "a", referer }, "x"), FORM);
  expect([viaHeader.outcome, viaField.outcome]).toEqual(["204", "403 AccessDenied"]);
});

test("a form that is cut off at any byte of its file or fields stores nothing", async () => {
  const { alice, anonymous } = await startPublicBucket();
  const form = formOf({ key: "key" }, "the whole file");
  for (let length = 0; length < form.lastIndexOf(BOUNDARY) + BOUNDARY.length; length++) {
    const truncated = form.slice(0, length);
    expect((await anonymous.post("/bucket", truncated, FORM)).status, truncated).toBe(400);
    expect([400, 404]).toContain((await anonymous.post("/missing", truncated, FORM)).status);
  }
  expect((await alice.get("/bucket/key")).status).toBe(404);
});

test("rejects a field without a name", async () => {
  const header = "Content-Disposition: form-data";
  const { anonymous } = await startPublicBucket();
  const form = `--${BOUNDARY}\r\n${header}\r\n\r\nx\r\n${formOf({ key: "key" }, "text")}`;
  expect((await anonymous.post("/bucket", form, FORM)).outcome).toBe("400 MalformedPOSTRequest");
});

test.each([
  ["x-amz-meta-a b", "value"],
  ["x-amz-meta-\u20ac", "value"],
  ["x-amz-meta-a", "one\ntwo"],
  ["content-type", "text/\0"],
])("rejects the field %j = %j, which GET could not return as a header", async (name, value) => {
  const { alice, anonymous } = await startPublicBucket();
  const form = formOf({ key: "key", [name]: value }, "text");
  expect((await anonymous.post("/bucket", form, FORM)).outcome).toBe("400 InvalidArgument");
  expect((await alice.get("/bucket/key")).status).toBe(404);
});

test("percent-encodes a redirect that is not a valid header value", async () => {
  const { anonymous } = await startPublicBucket();
  const form = formOf({ key: "key", redirect: "http://web.test/\u20ac\n" }, "text");
  const { location } = (await anonymous.post("/bucket", form, FORM)).headers;
  expect(location).toContain("http://web.test/%E2%82%AC%0A?bucket=bucket");
});

const TYPE = 'multipart/form-data; boundary="--x"';

const field = (name: string, value: string) =>
  `----x\r\nContent-Disposition: form-data; name="${name}"\r\n\r\n${value}\r\n`;
const FILE =
  '----x\r\nContent-Disposition: form-data; name="file"; filename="a\u00e4.txt"\r\n\r\none\r\ntwo\r\n';
const END = "----x--\r\n";

/** Streams the text in 7-byte chunks. */
function streamOf(text: string): Readable {
  const bytes = Buffer.from(text);
  const count = Math.ceil(bytes.byteLength / 7);
  const chunks = Array.from({ length: count }, (_, at) => bytes.subarray(7 * at, 7 * at + 7));
  return Readable.from(chunks, { objectMode: false });
}

test("returns the fields before the file, lowercased, with the first value of each", async () => {
  const form = field("Key", "\u00e4 b") + field("key", "other") + FILE + field("acl", "x") + END;
  const { fields, filename, file } = await readForm(streamOf(form), TYPE, new FakeClock());
  expect([...fields]).toEqual([["key", "\u00e4 b"]]);
  expect([filename, (await buffer(file)).toString()]).toEqual(["a\u00e4.txt", "one\r\ntwo"]);
});

test("rejects a form that is malformed, has no file or is too large", async () => {
  const outcomeOf = async (text: string, type = TYPE) =>
    await readForm(streamOf(text), type, new FakeClock()).then(
      () => "accepted",
      (error: unknown) => (error as { code: string }).code,
    );
  expect(await outcomeOf(FILE + END, "text/plain")).toBe("MalformedPOSTRequest");
  expect(await outcomeOf(FILE + END, "multipart/form-data")).toBe("MalformedPOSTRequest");
  expect(await outcomeOf("not a form")).toBe("MalformedPOSTRequest");
  expect(await outcomeOf(field("key", "a") + END)).toBe("InvalidArgument");
  expect(await outcomeOf(field("key", "a").slice(0, -9))).toBe("MalformedPOSTRequest");
  const tooLarge = "MaxPostPreDataLengthExceededError";
  expect(await outcomeOf(field("key", "a".repeat(21 << 10)) + FILE + END)).toBe(tooLarge);
  const many = Array.from({ length: 101 }, (_, at) => field(`x-${at}`, "a")).join("");
  expect(await outcomeOf(many + FILE + END)).toBe(tooLarge);
});

test("a disconnect during the file fails the file stream", async () => {
  const source = new PassThrough();
  source.write(field("key", "a") + FILE.slice(0, -5));
  const { file } = await readForm(source, TYPE, new FakeClock());
  const reading = buffer(file);
  source.destroy(new Error("lost"));
  await expect(reading).rejects.toThrow();
});

test("a disconnect before the file fails the form", async () => {
  const source = new PassThrough();
  source.write(field("key", "a"));
  const reading = readForm(source, TYPE, new FakeClock());
  await new Promise(setImmediate);
  source.destroy();
  await expect(reading).rejects.toMatchObject({ name: "S3Error" });
});

test("a truncated file fails even if it is read only after the form has ended", async () => {
  const source = Readable.from([Buffer.from(FILE)]);
  const { file } = await readForm(source, TYPE, new FakeClock());
  await new Promise(setImmediate);
  await expect(buffer(file)).rejects.toMatchObject({ code: "MalformedPOSTRequest" });
});

test("times out if the file does not start within a minute", async () => {
  const clock = new FakeClock();
  const reading = readForm(new PassThrough(), TYPE, clock);
  clock.advance(60_000);
  await expect(reading).rejects.toMatchObject({ code: "RequestTimeout" });
});

test("limits the number of parts, including parts that are not fields", async () => {
  const form = "----x\r\nA: b\r\n\r\nc\r\n".repeat(200) + FILE + END;
  await expect(readForm(streamOf(form), TYPE, new FakeClock())).rejects.toMatchObject({
    code: "MaxPostPreDataLengthExceededError",
  });
});

test("uses the bucket's default storage class", async () => {
  const fixture = await startBucket();
  const [alice, { buckets }] = [fixture.caller(), fixture.gateway];
  await alice.put("/bucket?acl", "", { "x-amz-acl": "public-read-write" });
  await buckets.setStorageClass(await buckets.get({ tenant: "", name: "bucket" }), "STANDARD_IA");
  await fixture.caller("").post("/bucket", formOf({ key: "a" }, "text"), FORM);
  expect((await alice.get("/bucket")).all("StorageClass")).toEqual(["STANDARD_IA"]);
});

test("a policy for a bucket is not valid for another tenant's bucket with that name", async () => {
  const fixture = await startBucket();
  const carol = fixture.caller("carol");
  await carol.put("/bucket", "", { "x-amz-acl": "public-read-write" });
  const post = async (path: string, bucket: string) => {
    const conditions = [{ bucket }, { key: "posted" }];
    const policy = btoa(JSON.stringify({ expiration: "2099-01-01T00:00:00Z", conditions }));
    const signature = createHmac("sha1", "alice").update(policy).digest("base64");
    const form = formOf({ key: "posted", AWSAccessKeyId: "alice", policy, signature }, "text");
    return (await fixture.caller("").post(path, form, FORM)).outcome;
  };
  expect(await post("/bucket", "bucket")).toBe("204");
  expect(await post("/acme:bucket", "bucket")).toBe("403 AccessDenied");
  expect(await post("/acme:bucket", "acme:bucket")).toBe("204");
});
