/**
 * Makes three backups of a real cluster, and then destroys the cluster. The sample's directory has:
 *
 *   bucket/       a copy of the remote's bucket
 *   key           the output of `kelp backup key`
 *   expected/N/   the contents at backup N: buckets/NAME/KEY, volumes/NAME.img and fs/NAME/PATH
 */
import assert from "node:assert/strict";
import { execFile, execFileSync } from "node:child_process";
import { createHash } from "node:crypto";
import * as fs from "node:fs";
import { basename, dirname, join } from "node:path";
import { promisify } from "node:util";
import { paginateListObjectsV2, S3 } from "@aws-sdk/client-s3";
import { formatKey } from "../../../../admin/backup/files/format.ts";
import { endsNode, MIN_NODE_ITEMS } from "../../../../admin/repository/tree-builder.ts";
import type { ConnectionInfo } from "../../../../agent/local/local-cluster.ts";
import { NbdClient } from "../../../block/nbd/nbd-client.ts";
import { NfsClient } from "../../../fs/nfs/nfs-client.ts";
import { spawnKelp } from "../../../harness/cluster/daemon.ts";
import { waitFor } from "../../../harness/cluster/wait.ts";
import { KELP_SCRIPT } from "../../../harness/kelp-script.ts";
import type { Access } from "../site.ts";
import { describeDirectory } from "./fixture.ts";

const [KIB, MIB, GIB] = [2 ** 10, 2 ** 20, 2 ** 30];
/** The only SSE-C object. It is not in expected/, because a backup lacks its key. */
export const CUSTOMER_OBJECT = { Bucket: "secrets", Key: "customer" };

interface SampleOptions {
  readonly directory: string;
  readonly remote: Access;
  /** The bucket to create on the remote. */
  readonly bucket: string;
  /** The `kelp` of the build that makes the backups. */
  readonly script?: string;
}

/** `finishedMs` has the time at which each of the three backups had finished. */
export async function createSampleBackup(options: SampleOptions) {
  const { directory, remote, bucket, script = KELP_SCRIPT } = options;
  const home = join(directory, "cluster");
  const small = ["--monitors", "1", "--osds", "1"];
  const up = spawnKelp(["up", "--json", "--port", "0", "--dir", home, ...small], { script });
  try {
    await up.until("the cluster is ready", () => up.stdout.endsWith("\n"), { timeoutMs: 120_000 });
    const kelp = async (line: string) => {
      const args = [script, ...line.split(" "), "--dir", home];
      return (await promisify(execFile)(process.execPath, args)).stdout;
    };
    const { endpoint, accessKey, secretKey } = remote;
    await kelp(
      `remote create vault ${endpoint} --access-key ${accessKey} --secret-key=${secretKey}`,
    );
    const live = join(directory, "live");
    await kelp("fs create home");
    using data = await SampleData.connect(JSON.parse(up.stdout), live);
    fs.mkdirSync(join(directory, "expected"));
    const finishedMs: number[] = [];
    for (const [index, change] of [createData, changeData, changeDataAgain].entries()) {
      await change(data, kelp);
      if (index === 0) await kelp(`backup enable vault/${bucket} --no-lock --yes`);
      // The scheduler starts a run when backups are enabled, and only one can run at a time.
      const backUp = () => kelp("backup run").catch(() => undefined);
      await waitFor("a backup succeeds", backUp, { intervalMs: 500, timeoutMs: 120_000 });
      finishedMs.push(Date.now());
      execFileSync("cp", ["-a", live, join(directory, "expected", `${index + 1}`)]);
    }
    fs.rmSync(live, { recursive: true });
    fs.writeFileSync(join(directory, "key"), await kelp("backup key"));
    await copyBucket(remote, bucket, join(directory, "bucket"));
    return { finishedMs };
  } finally {
    await up.kill("SIGINT");
    fs.rmSync(home, { recursive: true, force: true });
  }
}

/** Extracts each backup from the sample's copy of the bucket, and compares it with expected/. */
export async function expectExtracted(directory: string, finishedMs: readonly number[]) {
  const source = ["--from", join(directory, "bucket"), "--backup-key", join(directory, "key")];
  for (const [index, timeMs] of finishedMs.entries()) {
    const root = join(directory, `extracted-${index + 1}`);
    const selection = ["--at", new Date(timeMs).toISOString(), "--to", root];
    await promisify(execFile)(process.execPath, [
      KELP_SCRIPT,
      "backup",
      "extract",
      ...source,
      ...selection,
    ]);
    const expected = describeDirectory(join(directory, "expected", `${index + 1}`));
    assert.deepEqual(describeDirectory(root), expected);
    for (const path of ["volumes/clone.img", "fs/home/sparse"])
      assert.ok(fs.statSync(join(root, path)).blocks * 512 < MIB, `${path} is sparse`);
  }
}

type Kelp = (line: string) => Promise<string>;

async function createData(data: SampleData, kelp: Kelp): Promise<void> {
  const { s3 } = data;
  for (const Bucket of ["photos", "secrets", "versioned"]) await s3.createBucket({ Bucket });
  const VersioningConfiguration = { Status: "Enabled" } as const;
  await s3.putBucketVersioning({ Bucket: "versioned", VersioningConfiguration });
  for (const Bucket of ["photos", "secrets"]) {
    await data.put(Bucket, "empty", 0);
    await data.put(Bucket, "small", 100);
    await data.put(Bucket, "2026/café/medium", 300 * KIB);
    await data.put(Bucket, "2026/large", 2 * MIB + 70 * KIB);
    await data.putParts(Bucket, "multipart", [5 * MIB + 1, 70 * KIB]);
  }
  const SSECustomerKey = Buffer.alloc(32, 7).toString("base64");
  const encryption = { SSECustomerAlgorithm: "AES256", SSECustomerKey };
  await s3.putObject({ ...CUSTOMER_OBJECT, Body: "unreadable", ...encryption });
  for (const size of [200, 100 * KIB]) await data.put("versioned", "rewritten", size);
  await data.put("versioned", "deleted", 300);

  await kelp(`volume create disk --size ${GIB + 8 * MIB}`);
  data.resize("volumes/disk.img", GIB + 8 * MIB);
  for (const offset of [0, 3 * MIB - 4 * KIB, GIB + MIB]) await data.writeVolume("disk", offset);
  await kelp("volume snapshot disk@base");
  await kelp("volume clone disk@base clone");
  data.copy("volumes/disk.img", "volumes/clone.img");
  await data.writeVolume("clone", 16 * KIB);

  for (const path of ["docs", "docs/deep", "empty-directory", "many"]) await data.mkdir(path);
  await data.writeFile("docs/empty", 0, 0);
  await data.writeFile("docs/small", 0, 50);
  await data.writeFile("docs/deep/large", 0, 2 * MIB + 5);
  for (const offset of [MIB + 10, 40 * MIB]) await data.writeFile("sparse", offset, 20 * KIB);
  await data.truncate("sparse", 64 * MIB);
  for (let index = 0; index < 40; index++) await data.writeFile(`many/${index}`, 0, index * 100);
  await splitTree(data);
  await data.link("docs/small", "hard-link");
  await data.link("docs/deep/large", "many/large-link");
  await data.symlink("docs/small", "symlink");
  await data.symlink("/etc/passwd", "docs/absolute");
}

/** Adds files until a part of one has a key that ends a leaf, so that the tree has two levels. */
async function splitTree(data: SampleData): Promise<void> {
  for (let count = 0; ; count++) {
    const path = `many/filler-${count}`;
    await data.writeFile(path, 0, 0);
    const key = formatKey(await data.readInodeNumber(path));
    const index = [0, 1, 2, 3, 4, 5, 6, 7].find((each) => endsNode(`${key}/${formatKey(each)}`));
    if (count < MIN_NODE_ITEMS || index === undefined) continue;
    for (const each of [index, index + 1]) await data.writeFile(path, each * MIB, 100);
    return;
  }
}

async function changeData(data: SampleData): Promise<void> {
  await data.put("photos", "small", 150);
  await data.put("secrets", "added", 400 * KIB);
  await data.delete("photos", "2026/large");
  await data.delete("versioned", "deleted");
  await data.writeVolume("disk", 5 * MIB);
  await data.writeVolume("clone", GIB + MIB + 4 * KIB);
  await data.writeFile("docs/deep/large", MIB, 10 * KIB);
  await data.writeFile("added", 0, 500 * KIB);
  await data.removeFile("many/7");
}

async function changeDataAgain(data: SampleData): Promise<void> {
  await data.put("versioned", "rewritten", 10);
  await data.writeVolume("clone", 700 * MIB);
  await data.writeFile("sparse", 20 * MIB, 100);
  await data.writeFile("hard-link", 50, 30);
}

function connectS3({ endpoint, accessKey, secretKey }: Access): S3 {
  const credentials = { accessKeyId: accessKey, secretAccessKey: secretKey };
  return new S3({ endpoint, region: "us-east-1", forcePathStyle: true, credentials });
}

async function copyBucket(remote: Access, Bucket: string, directory: string) {
  const client = connectS3(remote);
  for await (const { Contents = [] } of paginateListObjectsV2({ client }, { Bucket }))
    for (const { Key = "" } of Contents) {
      const { Body } = await client.getObject({ Bucket, Key });
      fs.mkdirSync(dirname(join(directory, Key)), { recursive: true });
      fs.writeFileSync(join(directory, Key), (await Body?.transformToByteArray()) ?? "");
    }
  client.destroy();
}

/** Applies each change to the cluster and to a local directory. */
class SampleData {
  readonly s3: S3;
  readonly #nfs: NfsClient;
  readonly #nbdAddress: string;
  readonly #root: string;
  #seed = 0;

  static async connect(info: ConnectionInfo, root: string): Promise<SampleData> {
    const mount = () => NfsClient.mount(info.nfs ?? "", "/home").catch(() => undefined);
    return new SampleData(info, await waitFor("the file system is served", mount), root);
  }

  private constructor(info: ConnectionInfo, nfs: NfsClient, root: string) {
    this.s3 = connectS3(info.s3);
    this.#nfs = nfs;
    this.#nbdAddress = new URL(info.nbd ?? "").host;
    this.#root = root;
  }

  [Symbol.dispose](): void {
    this.s3.destroy();
    this.#nfs.close();
  }

  async put(Bucket: string, Key: string, size: number): Promise<void> {
    const Body = this.#generate(size);
    await this.s3.putObject({ Bucket, Key, Body, ...encryptionOf(Bucket) });
    fs.writeFileSync(this.#locate(`buckets/${Bucket}/${Key}`), Body);
  }

  async putParts(Bucket: string, Key: string, sizes: readonly number[]): Promise<void> {
    const { s3 } = this;
    const { UploadId } = await s3.createMultipartUpload({ Bucket, Key, ...encryptionOf(Bucket) });
    const Parts = [];
    for (const [index, size] of sizes.entries()) {
      const [Body, PartNumber] = [this.#generate(size), 2 * index + 1];
      const { ETag } = await s3.uploadPart({ Bucket, Key, UploadId, PartNumber, Body });
      Parts.push({ PartNumber, ETag });
      fs.appendFileSync(this.#locate(`buckets/${Bucket}/${Key}`), Body);
    }
    await s3.completeMultipartUpload({ Bucket, Key, UploadId, MultipartUpload: { Parts } });
  }

  async delete(Bucket: string, Key: string): Promise<void> {
    await this.s3.deleteObject({ Bucket, Key });
    fs.rmSync(this.#locate(`buckets/${Bucket}/${Key}`));
  }

  async writeVolume(name: string, offset: number): Promise<void> {
    const data = this.#generate(32 * KIB);
    const nbd = await (await NbdClient.connect(this.#nbdAddress)).open(name);
    assert.equal((await nbd.write(offset, data)).error, 0);
    nbd.close();
    this.#write(`volumes/${name}.img`, offset, data);
  }

  resize(path: string, size: number): void {
    this.#write(path, 0, Buffer.of());
    fs.truncateSync(this.#locate(path), size);
  }

  copy(from: string, to: string): void {
    execFileSync("cp", [this.#locate(from), this.#locate(to)]);
  }

  async mkdir(path: string): Promise<void> {
    await this.#nfs.mkdir(await this.#lookUp(dirname(path)), basename(path));
    fs.mkdirSync(this.#locate(`fs/home/${path}`));
  }

  async writeFile(path: string, offset: number, size: number): Promise<void> {
    if (!fs.existsSync(this.#locate(`fs/home/${path}`)))
      await this.#nfs.create(await this.#lookUp(dirname(path)), basename(path));
    const data = this.#generate(size);
    await this.#nfs.write(await this.#lookUp(path), offset, data);
    this.#write(`fs/home/${path}`, offset, data);
  }

  async truncate(path: string, size: number): Promise<void> {
    await this.#nfs.call("setattr", { handle: await this.#lookUp(path), changes: { size } });
    this.resize(`fs/home/${path}`, size);
  }

  async removeFile(path: string): Promise<void> {
    await this.#nfs.remove(await this.#lookUp(dirname(path)), basename(path));
    fs.rmSync(this.#locate(`fs/home/${path}`));
  }

  async link(existing: string, path: string): Promise<void> {
    const to = { handle: await this.#lookUp(dirname(path)), name: basename(path) };
    await this.#nfs.call("link", { handle: await this.#lookUp(existing), to });
    fs.linkSync(this.#locate(`fs/home/${existing}`), this.#locate(`fs/home/${path}`));
  }

  async symlink(target: string, path: string): Promise<void> {
    const handle = await this.#lookUp(dirname(path));
    await this.#nfs.call("symlink", { handle, name: basename(path), changes: {}, target });
    fs.symlinkSync(target, this.#locate(`fs/home/${path}`));
  }

  async readInodeNumber(path: string): Promise<number> {
    return (await this.#nfs.getAttributes(await this.#lookUp(path))).ino;
  }

  async #lookUp(path: string) {
    let handle = this.#nfs.root;
    for (const name of path.split("/")) handle = await this.#nfs.lookup(handle, name);
    return handle;
  }

  /** The first half is incompressible, and the second half compresses well. */
  #generate(size: number): Buffer {
    this.#seed += 1;
    const noise = createHash("shake256", { outputLength: size >> 1 }).update(`${this.#seed}`);
    const data = Buffer.alloc(size, `text ${this.#seed} `);
    noise.digest().copy(data);
    return data;
  }

  #write(path: string, offset: number, data: Uint8Array): void {
    const file = fs.openSync(this.#locate(path), fs.constants.O_WRONLY | fs.constants.O_CREAT);
    fs.writeSync(file, data, 0, data.byteLength, offset);
    fs.closeSync(file);
  }

  /** Creates the parent directories. */
  #locate(path: string): string {
    fs.mkdirSync(dirname(join(this.#root, path)), { recursive: true });
    return join(this.#root, path);
  }
}

function encryptionOf(bucket: string) {
  return bucket === "secrets" ? ({ ServerSideEncryption: "AES256" } as const) : {};
}
