/** The snapshots, extended attributes and history in the recorded directories. Only add to it. */
import assert from "node:assert/strict";
import { Nfs4Client, op } from "../../fs/nfs4/nfs4-client.ts";
import { waitFor } from "../../harness/cluster/wait.ts";
import { BLOCK_SIZE, IMAGE_KINDS, listDataObjects } from "../../harness/image.ts";
import type { SampleCluster } from "./sample-data.ts";
import { assertContent, blockOf, mount, openVolume, writeVolume } from "./service-data.ts";

/** The name of a bucket, a volume and a file system. */
const NAME = "past";
/** The name of the object, and of the file. */
const Key = "notes";
/** Holds a time at which all three had the content `SEEDS.old`. */
const TIME = { Bucket: NAME, Key: "time" };
const SEEDS = { old: 30, current: 31 };
const XATTR = "seed";
const POLL = { intervalMs: 1_000, timeoutMs: 120_000 };

export async function createHistoryData(cluster: SampleCluster): Promise<void> {
  const { s3 } = cluster;
  const kelp = (line: string) => cluster.kelp(...line.split(" "));
  await s3.createBucket({ Bucket: NAME });
  kelp(`volume create ${NAME} --size 1GiB`);
  kelp(`fs create ${NAME}`);
  const nfs = await mount(cluster, NAME);
  const file = await nfs.create(nfs.root, Key);
  const write = async (seed: number): Promise<void> => {
    await s3.putObject({ Bucket: NAME, Key, Body: blockOf(seed) });
    await writeVolume(cluster, NAME, [seed]);
    await nfs.write(file, 0, blockOf(seed));
    const nfs4 = await Nfs4Client.mount(cluster.info.nfs ?? "", `/${NAME}/${Key}`);
    await nfs4.callOn(nfs4.root, op.setxattr({ how: "either", name: XATTR, value: `${seed}` }));
    nfs4.close();
  };
  await write(SEEDS.old);
  kelp(`fs snapshot ${NAME}@first`);
  // Only running time counts towards the period (invariant H1), so an archive's history never expires.
  for (const noun of ["bucket", "volume", "fs"]) kelp(`${noun} set ${NAME} --history 7d`);
  for (const kind of ["volume", "fs"]) {
    const hasSnapshot = () => kelp(`history ${kind}:${NAME} --json`).includes('"fromMs"');
    await waitFor(`${kind}:${NAME} has a scheduled snapshot`, hasSnapshot, POLL);
  }
  await s3.putObject({ ...TIME, Body: new Date().toISOString() });
  await write(SEEDS.current);
  nfs.close();
  await forkHistoryData(cluster, "recorded");
}

/** Rewrites a block of the volume and the file after a snapshot, which must fork their objects. */
export async function forkHistoryData(cluster: SampleCluster, snapshot: string): Promise<void> {
  const block = blockOf(SEEDS.current).subarray(0, BLOCK_SIZE);
  const listAll = async () =>
    (await Promise.all(IMAGE_KINDS.map((kind) => listDataObjects(cluster, kind)))).flat();
  const sizes = new Map((await listAll()).map(({ name, size }) => [name, size]));
  for (const kind of IMAGE_KINDS) cluster.kelp(kind, "snapshot", `${NAME}@${snapshot}`);
  const [nbd, nfs] = [await openVolume(cluster, NAME), await mount(cluster, NAME)];
  assert.equal((await nbd.write(0, block)).error, 0);
  await nfs.write(await nfs.lookup(nfs.root, Key), 0, block);
  nbd.close();
  nfs.close();
  const growth = (await listAll()).map(({ name, size }) => size - (sizes.get(name) ?? 0));
  assert.deepEqual(
    growth.filter((bytes) => bytes > 0),
    [BLOCK_SIZE, BLOCK_SIZE],
  );
}

/** Needs the remote that `verifyLaterData` has updated. */
export async function verifyHistoryData(cluster: SampleCluster): Promise<void> {
  const restoreAll = (to: string, ...flags: string[]): void => {
    for (const kind of ["s3://", "volume:", "fs:"])
      cluster.kelp("restore", kind + NAME, "--to", kind + to, ...flags);
    cluster.kelp("fs", "set", to, "--clients", "127.0.0.1", "--trust-loopback");
  };
  await verifyAll(cluster, NAME, SEEDS.current);
  await verifyFile(cluster, `${NAME}/.snapshot/first`, SEEDS.old);
  const { Body } = await cluster.s3.getObject(TIME);
  restoreAll("from-history", "--at", `${await Body?.transformToString()}`);
  await verifyAll(cluster, "from-history", SEEDS.old);
  restoreAll("from-backup", "--at", "1s ago", "--from-backup");
  await verifyAll(cluster, "from-backup", SEEDS.current);
}

async function verifyAll(cluster: SampleCluster, name: string, seed: number): Promise<void> {
  const block = blockOf(seed);
  const { Body } = await cluster.s3.getObject({ Bucket: name, Key });
  assertContent(`s3://${name}`, await Body?.transformToByteArray(), block);
  const nbd = await openVolume(cluster, name);
  assertContent(`volume:${name}`, (await nbd.read(0, block.length)).data, block);
  nbd.close();
  await verifyFile(cluster, name, seed);
}

async function verifyFile(cluster: SampleCluster, directory: string, seed: number): Promise<void> {
  const [fileSystem, ...names] = directory.split("/");
  const nfs = await mount(cluster, fileSystem);
  let handle = nfs.root;
  for (const name of [...names, Key]) handle = await nfs.lookup(handle, name);
  assertContent(`fs:${directory}`, await nfs.read(handle, 0, blockOf(seed).length), blockOf(seed));
  nfs.close();
  const nfs4 = await Nfs4Client.mount(cluster.info.nfs ?? "", `/${directory}/${Key}`);
  assert.equal((await nfs4.callOn(nfs4.root, op.getxattr({ name: XATTR }))).value, `${seed}`);
  nfs4.close();
}
