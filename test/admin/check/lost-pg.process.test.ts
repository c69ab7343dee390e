/**
 * Follows "Recovering from data loss" on real processes. Chosen PGs are moved to one OSD, which is
 * then lost; the pools have one replica, which keeps the cluster small. The tests run in order.
 */
import { createHash } from "node:crypto";
import { readFile } from "node:fs/promises";
import { join } from "node:path";
import { S3 } from "@aws-sdk/client-s3";
import { afterAll, expect, test, vi } from "vitest";
import type { Finding } from "../../../client/damage.ts";
import { assertDefined } from "../../../cluster/base/assert.ts";
import { SERVICE_ROLES } from "../../../cluster/coordination/paths.ts";
import { NbdClient } from "../../block/nbd/nbd-client.ts";
import { runInProcess } from "../../cli/kelp-command.ts";
import { NfsClient } from "../../fs/nfs/nfs-client.ts";
import { useLocalCluster } from "../../harness/cluster/local-cluster.ts";

const YES = "--yes";
const POLL = { timeout: 90_000, interval: 250 };
const TIMEOUT_MS = 240_000;
const MIB = 1 << 20;

/** A key, a block of a volume or a file. */
interface Item {
  readonly kind: "bucket" | "volume" | "file-system";
  readonly owner: string;
  readonly name: string;
  readonly size: number;
}

const listItems = (kind: Item["kind"], owner: string, length: number, size: number): Item[] =>
  Array.from({ length }, (_, index) => ({ kind, owner, size, name: `${index}`.padStart(4, "0") }));

const ITEMS = [
  // Inline data fills the index, so that it splits.
  ...listItems("bucket", "sharded", 1_100, 16_384),
  ...listItems("bucket", "striped", 30, 70_000),
  ...["v", "w"].flatMap((name) => listItems("volume", name, 30, 4_096)),
  ...["a", "b"].flatMap((name) => listItems("file-system", name, 30, 5_000)),
];
const idOf = ({ owner, name }: Item) => `${owner}/${name}`;
const dataOf = (item: Item) =>
  Buffer.alloc(item.size, createHash("md5").update(idOf(item)).digest());

const cluster = useLocalCluster("--monitors", "1", "--osds", "1");
const run = (line: string) => runInProcess([...line.split(" "), "--dir", cluster.info.dir]);
let s3: S3;
afterAll(() => s3?.destroy());

async function kelp(line: string): Promise<string> {
  const { out, err, exitCode } = await run(line);
  expect(exitCode, `${line}: ${out}${err}`).toBe(0);
  return out;
}

async function json(line: string) {
  const { out, err } = await run(`${line} --json`);
  expect(out, err).toMatch(/[\]}]\n$/);
  return JSON.parse(out);
}

const readHealth = async (): Promise<string[]> =>
  (await json("health")).checks.flatMap(({ code, isMuted }: Record<string, unknown>) =>
    isMuted ? [] : code,
  );
const listObjects = async (pool: string): Promise<string[]> =>
  (await json(`object ls ${pool}`)).map(({ name }: { name: string }) => name);
const readLog = (daemon: string) =>
  readFile(join(cluster.info.dir, "log", `${daemon}.log`), "utf8");
const connectNbd = () => NbdClient.connect(new URL(cluster.info.nbd ?? "").host);
const mount = (name: string) => NfsClient.mount(cluster.info.nfs ?? "", `/${name}`);

async function locate(pool: string, objects: readonly string[]): Promise<string[]> {
  const pgs: string[] = [];
  for (const object of objects)
    pgs.push((await json(`pg map --pool ${pool} --object ${object}`)).pg);
  return pgs;
}

/** Waits until all PGs are clean, with exactly `doomed` on osd.1. */
async function waitForPlacement(doomed: readonly string[]): Promise<void> {
  const isUnsettled = ({ pg, state, acting }: { pg: string; state: string; acting: number[] }) =>
    state !== "active+clean" || acting.join() !== (doomed.includes(pg) ? "1" : "0");
  await expect.poll(async () => (await json("pg ls")).filter(isUnsettled), POLL).toEqual([]);
}

/** Writes the item if `data` is given, and otherwise reads it. */
async function transfer({ kind, owner, name, size }: Item, data?: Buffer) {
  if (kind === "bucket") {
    const address = { Bucket: owner, Key: name };
    if (!data) return await (await s3.getObject(address)).Body?.transformToByteArray();
    await s3.putObject({
      ...address,
      Body: data,
      ...(owner === "striped" && { ServerSideEncryption: "AES256" }),
    });
    return data;
  }
  if (kind === "volume") {
    const client = await connectNbd();
    try {
      await client.open(owner);
      const offset = Number(name) * MIB;
      const reply = await (data ? client.write(offset, data) : client.read(offset, size));
      if (reply.error !== 0) throw new Error(`errno ${reply.error}`);
      return reply.data;
    } finally {
      client.close();
    }
  }
  const client = await mount(owner);
  try {
    if (!data) return await client.read(await client.lookup(client.root, name), 0, size);
    await client.write(await client.create(client.root, name), 0, data);
    return data;
  } finally {
    client.close();
  }
}

/** Fails if a read returns wrong data. */
async function listUnreadable(): Promise<string[]> {
  const unreadable: string[] = [];
  for (const item of ITEMS) {
    const data = await transfer(item).catch(() => undefined);
    if (data === undefined) unreadable.push(idOf(item));
    else expect(dataOf(item).equals(data), idOf(item)).toBe(true);
  }
  return unreadable;
}

function covers({ subject, location }: Finding, { kind, owner, name }: Item): boolean {
  if (subject.kind !== kind || subject.name !== owner) return false;
  switch (location.type) {
    case "all":
      return true;
    case "history":
    case "key":
      return location.key === name;
    case "key-range":
      return location.from <= name && (location.until === undefined || name < location.until);
    case "byte-range": {
      const distance = Number(name) * MIB - location.offset;
      return distance >= 0 && distance < location.length;
    }
    case "path":
      return location.path === `/${name}`;
  }
}

const listCovered = (findings: readonly Finding[]): string[] =>
  ITEMS.filter((item) => findings.some((finding) => covers(finding, item))).map(idOf);

/** IDs are random, so this recreates a victim until `object` shares its PG with none of `spared`. */
async function createVictim(
  pool: string,
  create: () => Promise<{ object: string | undefined; spared: readonly string[] }>,
  remove: () => Promise<unknown>,
): Promise<string> {
  for (;;) {
    const { object, spared } = await create();
    const [pg = "", ...others] = await locate(pool, [assertDefined(object, "a victim"), ...spared]);
    if (!others.includes(pg)) return pg;
    await remove();
  }
}

/** Empties the caches of the gateway and of the block and NFS servers. */
async function restartServers(): Promise<void> {
  for (const role of SERVICE_ROLES) process.kill(await cluster.pidOf(`${role}.1`), "SIGKILL");
  await vi.waitFor(() => s3.headBucket({ Bucket: "striped" }), POLL);
  await vi.waitFor(async () => (await connectNbd()).close(), POLL);
  await waitForFileSystems("b");
}

async function waitForFileSystems(...names: string[]): Promise<void> {
  for (const name of names) {
    await vi.waitFor(async () => {
      const client = await mount(name);
      await client.getAttributes(client.root).finally(() => client.close());
    }, POLL);
  }
}

const countDataObjects = async () => {
  const names = [...(await listObjects("volumes")), ...(await listObjects("filesystems"))];
  return (
    names.filter((name) => name.includes("data.")).length +
    (await listObjects("gateway.data")).length
  );
};

const doomed: string[] = [];
let lostObjectCount = 0;
let unreadable: string[] = [];

test("an intact cluster has no findings", { timeout: TIMEOUT_MS }, async () => {
  const { endpoint, accessKey: accessKeyId, secretKey: secretAccessKey } = cluster.info.s3;
  s3 = new S3({
    endpoint,
    region: "us-east-1",
    forcePathStyle: true,
    maxAttempts: 1,
    credentials: { accessKeyId, secretAccessKey },
  });
  await kelp("config set controller balancer off");
  await kelp("config set controller autoscaler off");
  await kelp("volume create w --size 32M");
  const { id: b } = await json("fs create b");
  // Otherwise the second OSD would get a second replica.
  for (const pool of ["gateway.index", "gateway.data", "volumes", "filesystems"])
    await kelp(`pool set ${pool} size 1 ${YES}`);
  await kelp("cluster flag set noin");
  await kelp("disk add");
  await kelp("osd set 0 --weight 100");
  await kelp("osd set 1 --weight 0.0001");
  await kelp("osd in 1");
  await kelp("cluster flag unset noin");
  await kelp("health mute POOL_NO_REDUNDANCY --sticky");
  await waitForPlacement([]);
  await s3.createBucket({ Bucket: "striped" });

  const createBucket = async () => {
    const spared = [...(await listObjects("gateway.index")), "bucket.sharded"];
    await s3.createBucket({ Bucket: "sharded" });
    const isFirstShard = (name: string) => name.startsWith("index.") && !spared.includes(name);
    return { object: (await listObjects("gateway.index")).find(isFirstShard), spared };
  };
  const createVolume = async () => {
    await kelp("volume create v --size 32M");
    const { id } = await json("volume info v");
    return { object: `map.${id}.0`, spared: ["catalog"] };
  };
  const createFileSystem = async () => {
    const { id } = await json("fs create a");
    return {
      object: `${id}.journal`,
      spared: ["catalog", `${id}.shard.0`, `${b}.shard.0`, `${b}.journal`],
    };
  };
  doomed.push(
    await createVictim("gateway.index", createBucket, () => s3.deleteBucket({ Bucket: "sharded" })),
    await createVictim("volumes", createVolume, () => kelp(`volume rm v ${YES}`)),
    await createVictim("filesystems", createFileSystem, () => kelp(`fs rm a ${YES}`)),
  );
  for (const item of ITEMS) await transfer(item, dataOf(item));
  doomed.push(...(await locate("gateway.data", (await listObjects("gateway.data")).slice(0, 1))));
  // A server that gives up a file system checkpoints its journal.
  const { length } = await readLog("nfs.1");
  await kelp("fs set a --group other");
  await expect
    .poll(async () => (await readLog("nfs.1")).slice(length), POLL)
    .toContain("stopped serving file system a");
  await kelp("fs set a --group default");
  expect(JSON.parse(await kelp("check --json")).findings).toEqual([]);
});

test("after losing a PG of each pool, check names what clients cannot read", {
  timeout: TIMEOUT_MS,
}, async () => {
  for (const pg of doomed) await kelp(`pg upmap set ${pg} 1`);
  await waitForPlacement(doomed);
  const dependents: Finding[] = [];
  for (const pg of doomed) dependents.push(...(await json(`check --pg ${pg}`)).findings);
  const objectCount = await countDataObjects();

  for (const pg of doomed)
    await expect.poll(() => readLog("osd.0"), POLL).toContain(`PG ${pg}: removed`);
  await kelp("osd kill 1");
  for (const pg of doomed)
    await expect.poll(async () => (await run("osd lost 1")).err, POLL).toContain(pg);
  const atStake = listCovered((await json(`check --pg ${doomed.at(-1)}`)).findings);
  expect(atStake).toEqual(listCovered(dependents).filter((id) => /^(?:sharded|striped)/.test(id)));
  await kelp(`osd lost 1 ${YES}`);
  await kelp(`osd destroy 1 --purge ${YES}`);
  for (const pg of doomed) await kelp(`pg recreate ${pg} ${YES}`);
  await waitForPlacement([]);
  expect(await readHealth()).toContain("PG_LOST");
  expect(await run("gateway gc")).toMatchObject({ exitCode: 3 });
  lostObjectCount = objectCount - (await countDataObjects());

  await restartServers();
  unreadable = await listUnreadable();
  for (const subject of ["bucket sharded", "volume v", "file system a"]) {
    await expect.poll(async () => (await run("health --json")).out, POLL).toContain(`${subject}:`);
  }
  const { findings, summary } = await json("check");
  expect(summary).toMatchObject({ isComplete: true });
  expect(listCovered(findings)).toEqual(unreadable);
  expect(listCovered(dependents)).toEqual(unreadable);
  expect(await run("check")).toMatchObject({ exitCode: 1 });
  expect(await run("check --repair")).toMatchObject({ exitCode: 3 });
});

test("after a repair, only the lost data is unreadable", { timeout: TIMEOUT_MS }, async () => {
  const { findings, summary } = await json(`check --repair ${YES}`);
  expect(summary, JSON.stringify(findings)).toMatchObject({ isComplete: true, repairable: 0 });
  const remaining = listCovered((await json("check")).findings);
  expect(remaining).toHaveLength(lostObjectCount);
  unreadable = [...unreadable.filter((id) => id.startsWith("sharded/")), ...remaining];
  await waitForFileSystems("a", "b");
  expect(await listUnreadable()).toEqual(unreadable);
  await expect.poll(readHealth, POLL).toEqual(["DATA_DAMAGED", "DATA_LOST"]);
  expect(summary.losses.map(({ target }: { target: string }) => target)).toEqual(
    expect.arrayContaining(["s3://sharded", "volume:v", "fs:a"]),
  );
  expect(await kelp("log")).toContain("repaired volume v");
});

test("lost catalogs and master keys are restored", { timeout: TIMEOUT_MS }, async () => {
  const roots = [
    "gateway.index keystore",
    "gateway.index buckets",
    "volumes catalog",
    "filesystems catalog",
  ];
  for (const root of roots) await kelp(`object rm ${root}`);
  await expect.poll(async () => (await run("health --json")).out, POLL).toContain("key store:");
  expect(await run("volume ls")).toMatchObject({ exitCode: 1 });
  const { findings, summary } = await json(`check --repair ${YES}`);
  expect(summary, JSON.stringify(findings)).toMatchObject({ isComplete: true, repairable: 0 });
  await waitForFileSystems("a", "b");
  expect(await listUnreadable()).toEqual(unreadable);
});

test("health is OK once the damaged data is deleted and the loss accepted", {
  timeout: TIMEOUT_MS,
}, async () => {
  for (const name of ["sharded", "striped"]) await kelp(`bucket rm s3://${name} --force --yes`);
  for (const name of ["v", "w"]) await kelp(`volume rm ${name} ${YES}`);
  for (const name of ["a", "b"]) await kelp(`fs rm ${name} ${YES}`);
  for (const pool of ["volumes", "filesystems"])
    expect(await listObjects(pool)).toEqual(["catalog"]);
  await kelp(`check --accept-loss ${YES}`);
  await kelp("check");
  await expect.poll(readHealth, POLL).toEqual([]);
});
