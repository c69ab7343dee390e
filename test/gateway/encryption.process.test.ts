/** Encryption at rest on real daemons, with the AWS SDK and the commands of the guide. */
import { randomBytes } from "node:crypto";
import { readdir, readFile, rm } from "node:fs/promises";
import { join } from "node:path";
import { S3 } from "@aws-sdk/client-s3";
import { beforeEach, expect, test } from "vitest";
import { LocalKelp } from "../../bench/load/local-kelp.ts";
import { useCleanup } from "../harness/cleanup.ts";
import { useTemporaryDirectory } from "../harness/temporary-directory.ts";

const directory = useTemporaryDirectory(beforeEach);
const cleanUp = useCleanup();
const kelp = new LocalKelp(directory);

const Bucket = "bucket";
const CUSTOMER_KEY = randomBytes(16).toString("hex");
const CUSTOMER = { SSECustomerAlgorithm: "AES256", SSECustomerKey: CUSTOMER_KEY };
const MODES = {
  plaintext: {},
  "SSE-S3": { ServerSideEncryption: "AES256" },
  "SSE-KMS": { ServerSideEncryption: "aws:kms", SSEKMSKeyId: "photos" },
  "SSE-C": CUSTOMER,
} as const;
const SIZES = { inline: 4_000, striped: 300_000, multipart: 300_000 };
const SAMPLE_SIZE = 16;

/** Bodies are random, so LevelDB's compression leaves them as they are. */
const OBJECTS = Object.entries(MODES).flatMap(([mode, write]) =>
  Object.entries(SIZES).map(([layout, size]) => ({
    name: { Bucket, Key: `${mode}/${layout}`, ...(mode === "SSE-C" && CUSTOMER) },
    write,
    isMultipart: layout === "multipart",
    Body: randomBytes(size),
  })),
);

async function up(): Promise<S3> {
  const { host, port, accessKey, secretKey } = await kelp.up("--monitors", "1", "--osds", "2");
  const credentials = { accessKeyId: accessKey, secretAccessKey: secretKey };
  const endpoint = `http://${host}:${port}`;
  const s3 = new S3({ endpoint, region: "us-east-1", forcePathStyle: true, credentials });
  cleanUp(() => s3.destroy());
  return s3;
}

async function upload(s3: S3, { name, write, isMultipart, Body }: (typeof OBJECTS)[number]) {
  if (!isMultipart) return void (await s3.putObject({ ...name, ...write, Body }));
  const { UploadId } = await s3.createMultipartUpload({ ...name, ...write });
  const { ETag } = await s3.uploadPart({ ...name, UploadId, PartNumber: 1, Body });
  const MultipartUpload = { Parts: [{ PartNumber: 1, ETag }] };
  await s3.completeMultipartUpload({ ...name, UploadId, MultipartUpload });
}

async function readFiles(root: string): Promise<Buffer[]> {
  const entries = await readdir(root, { recursive: true, withFileTypes: true });
  const files = entries.filter((entry) => entry.isFile());
  return await Promise.all(files.map(({ parentPath, name }) => readFile(join(parentPath, name))));
}

/** Looks for several samples, because record headers in a file can split any one of them. */
function contains(files: readonly Buffer[], body: Buffer): boolean {
  const offsets = [0, body.byteLength >> 1, body.byteLength - SAMPLE_SIZE];
  const samples = offsets.map((offset) => body.subarray(offset, offset + SAMPLE_SIZE));
  return files.some((file) => samples.some((sample) => file.includes(sample)));
}

test("no OSD stores plaintext, and the keys survive the loss of the monitors", async () => {
  cleanUp(() => kelp.run("down"));
  const s3 = await up();
  await s3.createBucket({ Bucket });
  await kelp.run("gateway", "kms", "create", "photos");
  await expect(kelp.run("gateway", "kms", "rotate", "fotos")).rejects.toThrow("photos");
  for (const object of OBJECTS) await upload(s3, object);
  await kelp.run("gateway", "kms", "rotate", "photos");
  await kelp.run("gateway", "kms", "set", "photos", "--disable");
  await kelp.run("down");

  for (const osd of ["osd.0", "osd.1"]) {
    const files = await readFiles(join(directory, osd));
    const found = OBJECTS.filter(({ Body }) => contains(files, Body)).map(({ name }) => name.Key);
    expect(found).toEqual(["plaintext/inline", "plaintext/striped", "plaintext/multipart"]);
    expect(contains(files, Buffer.from(CUSTOMER_KEY))).toBe(false);
  }

  await rm(join(directory, "mon.1"), { recursive: true });
  await kelp.run("cluster", "recover", "--without-snapshot");
  const recovered = await up();
  expect(await kelp.run("gateway", "kms", "ls")).toMatch(
    /default +enabled +1 .*\nphotos +disabled +2 /,
  );
  await kelp.run("gateway", "kms", "set", "photos", "--enable");
  for (const { name, Body } of OBJECTS) {
    const stored = await (await recovered.getObject(name)).Body?.transformToByteArray();
    expect(Body.equals(stored ?? Buffer.of()), name.Key).toBe(true);
  }

  await kelp.run("object", "rm", "gateway.index", "keystore");
  await expect(kelp.run("gateway", "kms", "create", "other")).rejects.toThrow(
    "key store is missing",
  );
  const put = () => recovered.putObject({ Bucket, Key: "new", Body: "x", ...MODES["SSE-S3"] });
  const wait = { timeout: 60_000 };
  await expect.poll(() => put().catch((error) => error.name), wait).toBe("InternalError");
});
