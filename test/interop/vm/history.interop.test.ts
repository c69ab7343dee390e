/** Real clients destroy a bucket, a file system and a volume, and three restores bring them back. */
import { execFile } from "node:child_process";
import { hash, randomBytes } from "node:crypto";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { promisify } from "node:util";
import { S3 } from "@aws-sdk/client-s3";
import { expect, onTestFinished, test } from "vitest";
import { spawnKelp } from "../../harness/cluster/daemon.ts";
import { type LocalCluster, useLocalCluster } from "../../harness/cluster/local-cluster.ts";
import { NetHosts } from "../../harness/cluster/net-hosts.ts";
import { temporaryDirectory } from "../../harness/temporary-directory.ts";
import { bootLinux, describeWithLinux } from "./linux-guest.ts";

const POLL = { timeout: 300_000, interval: 5_000 };
const GUEST = 62;
const SERVER = 254;
const MIB = 1 << 20;
const DATA_MIB = 24;
const BUCKET = { Bucket: "photos" };
const SSE_C = {
  SSECustomerAlgorithm: "AES256",
  SSECustomerKey: randomBytes(32).toString("base64"),
};
const SSE_S3 = { ServerSideEncryption: "AES256" } as const;
const OBJECTS = [
  { Key: "inline", size: 100 },
  { Key: "plain", size: 6 * MIB },
  { Key: "sse-s3", size: 3 * MIB, ...SSE_S3 },
  { Key: "sse-c", size: 3 * MIB, ...SSE_C },
  { Key: "multipart", size: 6 * MIB },
  { Key: "multipart-sse-c", size: 6 * MIB, ...SSE_C },
];
const CREATE_TREE = `mkdir -p /mnt/tree/a/b && cd /mnt/tree && echo old >a/file && ln a/file a/b/link &&
  ln -s a/file symlink && chown 12:34 a/file && chmod 2750 a/b && setfattr -n user.tag -v 1 a/file &&
  dd if=/dev/urandom of=sparse bs=1M count=${DATA_MIB} seek=8 conv=fsync`;
const DESCRIBE_TREE = `cd /mnt/tree && getfattr -d a/file &&
  find . -printf '%p %y %m %U %G %n %T@ %l\\n' -type f -printf '%p %b\\n' -exec md5sum {} + | sort`;

const run = async (program: string, ...args: string[]) =>
  (await promisify(execFile)(program, args)).stdout;

async function fillBucket({ info, kelp }: LocalCluster) {
  const { endpoint, accessKey: accessKeyId, secretKey: secretAccessKey } = info.s3;
  const credentials = { accessKeyId, secretAccessKey };
  const s3 = new S3({ endpoint, credentials, region: "us-east-1", forcePathStyle: true });
  onTestFinished(() => s3.destroy());
  await s3.createBucket(BUCKET);
  await kelp("bucket", "set", "photos", "--versioning", "--history", "1h");
  for (const { size, ...fields } of OBJECTS) {
    const [object, Body] = [{ ...BUCKET, ...fields, Metadata: { a: "b" } }, randomBytes(size)];
    if (!object.Key.startsWith("multipart")) {
      await s3.putObject({ ...object, Body });
      continue;
    }
    const upload = { ...object, UploadId: (await s3.createMultipartUpload(object)).UploadId };
    const Parts = [];
    for (const PartNumber of [1, 2]) {
      const part = Body.subarray((PartNumber - 1) * 5 * MIB, PartNumber * 5 * MIB);
      const { ETag } = await s3.uploadPart({ ...upload, PartNumber, Body: part });
      Parts.push({ PartNumber, ETag });
    }
    await s3.completeMultipartUpload({ ...upload, MultipartUpload: { Parts } });
  }
  const readObject = async (object: { Key: string }) => {
    const { Body, ETag, Metadata, ServerSideEncryption } = await s3.getObject({
      ...BUCKET,
      ...object,
    });
    const digest = hash("md5", (await Body?.transformToByteArray()) ?? "");
    return { digest, ETag, Metadata, ServerSideEncryption };
  };
  return {
    read: () => Promise.all(OBJECTS.map(readObject)),
    async destroy() {
      for (const { Key } of OBJECTS) await s3.putObject({ ...BUCKET, Key, Body: "ransom" });
      for (const { Key, VersionId } of (await s3.listObjectVersions(BUCKET)).Versions ?? [])
        await s3.deleteObject({ ...BUCKET, Key, VersionId });
      await s3.deleteBucket(BUCKET);
    },
  };
}

async function fillFileSystem({ directory, kelp }: LocalCluster) {
  const net = new NetHosts(0);
  onTestFinished(net.remove);
  await kelp("fs", "create", "shared", "--clients", net.ipOf(GUEST), "--no-root-squash");
  const env = { ...process.env, KELP_DIR: directory };
  const server = spawnKelp(["nfs", "run", "--listen", `${net.ipOf(SERVER)}:2049`], { env });
  onTestFinished(() => server.kill());
  const [guest] = await Promise.all([bootLinux(net, GUEST), server.waitForLine(/2049/)]);
  await guest.run(`mount -t nfs -o vers=4.2,actimeo=0 ${net.ipOf(SERVER)}:/shared /mnt`);
  await guest.run(CREATE_TREE);
  return { read: () => guest.run(DESCRIBE_TREE), destroy: () => guest.run("rm -rf /mnt/tree") };
}

async function fillVolume({ info, kelp }: LocalCluster) {
  const [image, url] = [join(temporaryDirectory(), "image"), `${info.nbd}/web`];
  writeFileSync(image, randomBytes(DATA_MIB * MIB));
  await kelp("volume", "create", "web", "--size", `${DATA_MIB}M`);
  await run("qemu-img", "convert", "-n", "-O", "raw", image, url);
  return {
    read: () => run("qemu-img", "compare", image, url),
    destroy: () => run("qemu-io", "-f", "raw", "-c", `write -z -u 0 ${DATA_MIB}M`, url),
  };
}

describeWithLinux("history", () => {
  const cluster = useLocalCluster(
    "--monitors",
    "1",
    "--erasure",
    "2+2",
    "--osds",
    "4",
    "--hosts",
    "4",
    "--no-nfs",
  );
  const kelp = (line: string) => cluster.kelp(...line.split(" "));
  // du fails if compaction removes a file meanwhile, but still prints the total.
  const measureMib = async () =>
    Number.parseInt(await run("sh", "-c", 'du -sm "$0" || true', cluster.directory), 10);

  test("brings everything back, and frees the space when it expires", {
    timeout: 900_000,
  }, async () => {
    await kelp("config set gateway gc-grace-period 30s");
    const sites = [
      await fillFileSystem(cluster),
      await fillVolume(cluster),
      await fillBucket(cluster),
    ];
    const readAll = () => Promise.all(sites.map((site) => site.read()));
    const before = await readAll();
    for (const command of ["volume set web", "fs set shared"])
      await kelp(`${command} --history 1h`);
    await expect.poll(() => kelp("history fs:shared --json"), POLL).toContain("fromMs");
    const time = new Date().toISOString();

    for (const site of sites) {
      await site.destroy();
      await expect(site.read()).rejects.toThrow();
    }
    await kelp("gateway gc --now");
    await expect
      .poll(async () => JSON.parse(await kelp("volume info web --json")).state, POLL)
      .toBe("available");
    for (const target of ["s3://photos", "fs:shared", "volume:web"])
      await kelp(`restore ${target} --at ${time}`);
    expect(await readAll()).toEqual(before);
    await kelp("check");

    expect(await measureMib()).toBeGreaterThan(7 * DATA_MIB);
    for (const command of ["bucket set photos", "volume set web", "fs set shared"])
      await kelp(`${command} --history 30s --yes`);
    for (const site of sites) await site.destroy();
    const readRetained = async () => JSON.parse(await kelp("history --json"));
    await expect.poll(readRetained, POLL).toMatchObject([{ bytes: 0 }, { bytes: 0 }]);
    // With their redundancy, the objects, the file and the volume each take at least this much.
    await expect.poll(measureMib, POLL).toBeLessThan(2 * DATA_MIB);
  });
});
