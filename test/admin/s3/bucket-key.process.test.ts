import { S3 } from "@aws-sdk/client-s3";
import { expect, onTestFinished, test, vi } from "vitest";
import { runInProcess } from "../../cli/kelp-command.ts";
import { useLocalCluster } from "../../harness/cluster/local-cluster.ts";

const cluster = useLocalCluster("--single");
const DENIED = { name: "AccessDenied" };

const run = (line: string) =>
  runInProcess([...line.split(" "), "--json", "--dir", cluster.directory]);

async function kelp(line: string) {
  const { out, err, exitCode } = await run(line);
  expect(exitCode, err).toBe(0);
  return JSON.parse(out);
}

async function connect(key: { bucket: string; accessKey: string; secretKey: string }) {
  const credentials = { accessKeyId: key.accessKey, secretAccessKey: key.secretKey };
  const s3 = new S3({
    endpoint: cluster.info.s3.endpoint,
    region: "us-east-1",
    forcePathStyle: true,
    credentials,
  });
  onTestFinished(() => s3.destroy());
  await vi.waitFor(() => s3.headBucket({ Bucket: key.bucket }), 60_000);
  return s3;
}

test("the key can use only the objects of its bucket, also in a tenant", async () => {
  await kelp("user create ann --tenant acme");
  await kelp("user key create ann --bucket photos-2");
  const writer = await connect(await kelp("user key create ann --bucket photos"));
  const reader = await connect(await kelp("user key create ann --bucket photos --read-only"));
  const object = { Bucket: "photos", Key: "key" };
  await writer.putObject({ ...object, Body: "data" });
  expect((await reader.headObject(object)).ContentLength).toBe(4);
  await expect(reader.deleteObject(object)).rejects.toMatchObject(DENIED);
  await expect(writer.listObjectsV2({ Bucket: "photos-2" })).rejects.toMatchObject(DENIED);
  await expect(writer.createBucket({ Bucket: "another" })).rejects.toMatchObject(DENIED);
  await expect(writer.putBucketAcl({ ...object, ACL: "public-read" })).rejects.toMatchObject(
    DENIED,
  );
});

test("concurrent and repeated runs return one key, and add whatever is missing", async () => {
  const line = "user key create default --bucket logs";
  const outputs = await Promise.all([1, 2].map(() => cluster.kelp(...line.split(" "))));
  const key = await kelp(line);
  for (const output of outputs) expect(output).toContain(key.secretKey);
  await cluster.kelp("bucket", "rm", "logs");
  expect(await kelp(line)).toEqual(key);
  await connect(key);
  await kelp(`user key rm default ${key.accessKey}`);
  expect((await kelp(line)).secretKey).not.toBe(key.secretKey);
});

test("refuses a different key or another user's bucket, and changes nothing", async () => {
  const SECRET = "the-stored-secret";
  await kelp(`user create bob --access-key full --secret-key ${SECRET}`);
  const scoped = `--access-key scoped --secret-key ${SECRET}`;
  for (const isNew of [true, false])
    expect(await kelp(`user key create bob --bucket bobs ${scoped}`)).toMatchObject({ isNew });
  const readState = async () => [
    await kelp("user ls --detail"),
    (await kelp("bucket ls")).map(({ name }: { name: string }) => name),
  ];
  const before = await readState();
  for (const args of [
    `bob --bucket new --access-key full --secret-key ${SECRET}`,
    `bob --bucket new ${scoped}`,
    `bob --bucket bobs --read-only ${scoped}`,
    "bob --bucket bobs --access-key scoped",
    "bob --bucket bobs --access-key scoped --secret-key a-wrong-secret",
    "bob --bucket new --access-key new --secret-key short",
    "bob --bucket *",
    "bob --read-only",
    `default --bucket new ${scoped}`,
    "default --bucket bobs",
  ]) {
    const { out, err, exitCode } = await run(`user key create ${args}`);
    expect(exitCode, args).not.toBe(0);
    expect(out + err).not.toContain(SECRET);
  }
  expect(await readState()).toEqual(before);
});
