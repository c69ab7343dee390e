/** Runs in Bun. Uploads the file `sample` to a bucket under the given key, and reads it back. */
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";

const [bucket, key] = process.argv.slice(2);
const client = new globalThis.Bun.S3Client({ endpoint: process.env.AWS_ENDPOINT_URL, bucket });
const sample = readFileSync("sample");

const writer = client.file(key).writer({ partSize: 5 * 2 ** 20 });
writer.write(sample);
await writer.end();
assert(sample.equals(await client.file(key).bytes()));
assert(sample.subarray(5, 99).equals(await client.file(key).slice(5, 99).bytes()));

const temporary = client.file(`${key}.tmp`);
const upload = await fetch(temporary.presign({ method: "PUT" }), { method: "PUT", body: "text" });
assert.equal(upload.status, 200);
assert.equal(await (await fetch(temporary.presign())).text(), "text");

const { contents } = await client.list({ prefix: key });
assert.deepEqual(
  contents.map((object) => object.key),
  [key, `${key}.tmp`],
);
await temporary.delete();
assert.equal(await temporary.exists(), false);
