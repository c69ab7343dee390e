/** Replicates, backs up and repairs buckets with the CLI, in a cluster that is its own remote. */
import { randomBytes } from "node:crypto";
import { S3 } from "@aws-sdk/client-s3";
import { beforeAll, expect, test, vi } from "vitest";
import { useLocalCluster } from "../../harness/cluster/local-cluster.ts";

vi.setConfig({ testTimeout: 240_000 });

const cluster = useLocalCluster(..."--monitors 1 --osds 1 --hosts 1 --no-nbd --no-nfs".split(" "));
const POLL = { timeout: 90_000, interval: 1_500 };
const Body = randomBytes(300_000);
let s3: S3;

const kelp = async (line: string) => JSON.parse(await cluster.kelp(...line.split(" "), "--json"));
const readStatus = () => cluster.kelp("status", "--json");
const addRemote = (name: string, keys: { accessKey: string; secretKey: string }) =>
  kelp(
    `remote create ${name} ${cluster.info.s3.endpoint} --access-key=${keys.accessKey} --secret-key=${keys.secretKey}`,
  );

beforeAll(async () => {
  const { endpoint, accessKey: accessKeyId, secretKey: secretAccessKey } = cluster.info.s3;
  const credentials = { accessKeyId, secretAccessKey };
  s3 = new S3({ endpoint, region: "us-east-1", forcePathStyle: true, credentials });
  await addRemote("self", cluster.info.s3);
  return () => s3.destroy();
});

/** Returns a function that removes the stripes which `write` has created. */
async function trackStripes(write: () => Promise<unknown>) {
  const list = async (): Promise<string[]> =>
    (await kelp("object ls gateway.data")).map(({ name }: { name: string }) => name);
  const before = await list();
  await write();
  const added = (await list()).filter((name) => !before.includes(name));
  expect(added).not.toEqual([]);
  return () => Promise.all(added.map((name) => cluster.kelp("object", "rm", "gateway.data", name)));
}

async function expectIntact(object: { Bucket: string; Key: string }): Promise<void> {
  const bytes = await (await s3.getObject(object)).Body?.transformToByteArray();
  expect(bytes && Body.equals(bytes)).toBe(true);
}

test("replication adds an expiry rule only to a bucket that never had versioning", async () => {
  for (const Bucket of ["fresh", "suspended"]) await s3.createBucket({ Bucket });
  for (const Status of ["Enabled", "Suspended"] as const)
    await s3.putBucketVersioning({ Bucket: "suspended", VersioningConfiguration: { Status } });
  for (const name of ["fresh", "fresh", "suspended"])
    await kelp(`bucket replicate ${name} self/${name}-copy`);
  const readRules = async (Bucket: string) =>
    (await s3.getBucketLifecycleConfiguration({ Bucket })).Rules;
  await expect
    .poll(() => readRules("fresh"), POLL)
    .toMatchObject([{ NoncurrentVersionExpiration: { NoncurrentDays: 30 } }]);
  await expect(readRules("suspended")).rejects.toMatchObject({
    name: "NoSuchLifecycleConfiguration",
  });
});

test("a failback with only a grant on a replica fails before it stops writes", async () => {
  await addRemote("granted", await kelp("user create sender"));
  for (const Bucket of ["home", "away"])
    await s3.createBucket({ Bucket, ObjectLockEnabledForBucket: true });
  await kelp("bucket grant away --user sender --replicate");
  await expect.poll(() => kelp("bucket replicate home granted/away"), POLL).toBeDefined();
  await expect(kelp("bucket failback home granted/away")).rejects.toThrow("kelp remote set");
  expect(await kelp("bucket replicate home")).toMatchObject({ role: "source", term: 0 });
});

test("a locked version is repaired in both directions, and the health check clears", async () => {
  const [object, copy] = [
    { Bucket: "worm", Key: "a" },
    { Bucket: "worm-copy", Key: "a" },
  ];
  await s3.createBucket({ ...object, ObjectLockEnabledForBucket: true });
  const lock = {
    ObjectLockMode: "COMPLIANCE",
    ObjectLockRetainUntilDate: new Date("2100"),
  } as const;
  const damageSource = await trackStripes(() => s3.putObject({ ...object, ...lock, Body }));
  const damageCopy = await trackStripes(async () => {
    await kelp("bucket replicate worm self/worm-copy");
    await expect
      .poll(() => s3.headObject(object), POLL)
      .toMatchObject({ ReplicationStatus: "COMPLETED" });
  });
  await damageSource();
  await expect(kelp("check --repair")).rejects.toThrow("--yes");
  await kelp("check --repair --yes");
  await expectIntact(object);

  await damageCopy();
  await expect(kelp("check --repair --yes")).rejects.toThrow("--from");
  await expect.poll(readStatus, POLL).toContain("DATA_DAMAGED");
  await kelp("check --repair --yes --from self/worm");
  await expectIntact(copy);
  await expect.poll(readStatus, POLL).not.toContain("DATA_DAMAGED");
});

test("plain and encrypted objects are repaired from a backup", async () => {
  const Bucket = "saved";
  const [plain, encrypted] = [
    { Bucket, Key: "plain" },
    { Bucket, Key: "encrypted" },
  ];
  const secret = {
    Bucket,
    Key: "secret",
    SSECustomerAlgorithm: "AES256",
    SSECustomerKey: "!".repeat(32),
  };
  const objects = [plain, { ...encrypted, ServerSideEncryption: "AES256" as const }, secret];
  await s3.createBucket({ Bucket });
  const damage = await trackStripes(() =>
    Promise.all(objects.map((each) => s3.putObject({ ...each, Body }))),
  );
  await addRemote("vault", await kelp("user create vault"));
  await kelp("backup enable vault/backups --no-lock --yes");
  await kelp("backup run");
  await damage();
  await kelp("check --repair --yes");
  for (const object of [plain, encrypted, secret]) await expectIntact(object);
});
