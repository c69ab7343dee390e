/** An intruder with root destroys a cluster and attacks its backups. A new cluster returns to the time before. */
import { hash, randomBytes } from "node:crypto";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import { Upload } from "@aws-sdk/lib-storage";
import { beforeAll, expect, test } from "vitest";
import { parseBackupKey } from "../../../admin/repository/repository.ts";
import { NbdClient } from "../../block/nbd/nbd-client.ts";
import { NfsClient } from "../../fs/nfs/nfs-client.ts";
import { waitFor } from "../../harness/cluster/wait.ts";
import { useTemporaryDirectory } from "../../harness/temporary-directory.ts";
import { attackRepository } from "./attack.ts";
import { type Access, type Site, useSite } from "./site.ts";

const MIB = 1 << 20;
const ALICE = { accessKey: "alice", secretKey: "secret-of-alice" };
const CUSTOMER_KEY = { SSECustomerAlgorithm: "AES256", SSECustomerKey: "!".repeat(32) };
const NAMES = ["early", "late"];
const OFFSETS = [0, 2 * MIB, 4 * MIB];
const LENGTH = 20_000;

const digest = (data: Uint8Array | undefined) => data && hash("sha256", data);

/** Each name stands for a bucket, a volume and a file system. */
async function connect(site: Site, name: string) {
  const { info } = site.cluster;
  const nbd = await (await NbdClient.connect(new URL(info.nbd ?? "").host)).open(name);
  const nfs = await waitFor("the file system is served", () =>
    NfsClient.mount(info.nfs ?? "", `/${name}`).catch(() => undefined),
  );
  const s3 = site.connect(ALICE);
  await waitFor("the key works", () => s3.listBuckets().catch(() => undefined));
  const close = () => {
    for (const client of [nbd, nfs]) client.close();
    s3.destroy();
  };
  return { nbd, nfs, s3, close };
}

async function fill(site: Site, name: string): Promise<void> {
  await site.json(`volume create ${name} --size 8M`);
  await site.json(`fs create ${name}`);
  const { nfs, s3, close } = await connect(site, name);
  const Bucket = name;
  await s3.createBucket({ Bucket, ObjectLockEnabledForBucket: name === "early" });
  await s3.putObject({ Bucket, Key: "secret", Body: randomBytes(70_000), ...CUSTOMER_KEY });
  await s3.putObject({
    Bucket,
    Key: "data/ä",
    Body: "small",
    Tagging: "a=b",
    Metadata: { c: "d" },
  });
  const params = { Bucket, Key: "parts", Body: randomBytes(6 * MIB) };
  await new Upload({ client: s3, params }).done();
  await nfs.create(await nfs.mkdir(nfs.root, "folder"), "file", { mode: 0o640 });
  close();
  for (const offset of [0, 4 * MIB]) await overwrite(site, name, offset);
}

async function overwrite(site: Site, name: string, offset: number): Promise<void> {
  const { nbd, nfs, s3, close } = await connect(site, name);
  const Body = randomBytes(LENGTH);
  await s3.putObject({ Bucket: name, Key: "data", Body, ServerSideEncryption: "AES256" });
  await nbd.write(offset, Body);
  await nfs.write(await nfs.lookup(await nfs.lookup(nfs.root, "folder"), "file"), offset, Body);
  close();
}

async function observe(site: Site, name: string) {
  const { nbd, nfs, s3, close } = await connect(site, name);
  const [data, metadata]: [unknown[], unknown[]] = [[], []];
  for (const version of (await s3.listObjectVersions({ Bucket: name })).Versions ?? []) {
    const { Key, VersionId } = version;
    const request = { Bucket: name, Key, VersionId, ...(Key === "secret" && CUSTOMER_KEY) };
    const { $metadata, Body, ...headers } = await s3.getObject(request);
    data.push(digest(await Body?.transformToByteArray()));
    metadata.push(version, headers);
  }
  const file = await nfs.lookup(await nfs.lookup(nfs.root, "folder"), "file");
  const { mode, uid, gid, size, mtimeNs } = await nfs.getAttributes(file);
  metadata.push({ mode, uid, gid, size, mtimeNs });
  for (const offset of OFFSETS)
    data.push(
      digest((await nbd.read(offset, LENGTH)).data),
      digest(await nfs.read(file, offset, LENGTH)),
    );
  close();
  return { data, metadata };
}

/** The tests run in order. */
export function defineDrill(getRemote: () => Access, expected: { riskCount: number }): void {
  const [home, rebuilt] = [useSite("--nbd", "--nfs"), useSite("--nbd", "--nfs")];
  const keyFile = join(useTemporaryDirectory(beforeAll), "key");
  const observeAll = (site: Site) => Promise.all(NAMES.map((name) => observe(site, name)));
  let before: Awaited<ReturnType<typeof observeAll>>;
  let time: string;

  test("one command protects present and future data", async () => {
    await home.json(`user create alice --access-key alice --secret-key ${ALICE.secretKey}`);
    await home.json("user create csi --role provisioner");
    await fill(home, "early");
    for (const kind of ["volume", "fs"]) await home.json(`user assign csi ${kind} early`);
    for (const kind of ["bucket", "volume", "fs"])
      await home.json(`${kind} set early --history 3d`);
    await home.json("volume create gone --size 1M");
    await home.addRemote(getRemote());
    expect((await home.run("backup enable vault/backups")).err).toContain("--no-lock");
    const schedule = await home.json("backup enable vault/backups --yes");
    expect([schedule.isLocked, schedule.bytes > 6 * MIB]).toEqual([true, true]);
    writeFileSync(keyFile, (await home.json("backup key")).key);
    await home.json(`backup key --check ${keyFile}`);
    await home.json("backup run");
    await home.json("volume rm gone --yes");
    await fill(home, "late");
    await home.json("backup run");
    const { groups, risks } = await home.json("backup status");
    expect(groups).toMatchObject([1, 2, 2, 2].map((total) => ({ total, atRisk: 0 })));
    expect(risks).toHaveLength(expected.riskCount);
    before = await observeAll(home);
    // Remotes may round their dates to seconds.
    await delay(1_100);
    time = new Date().toISOString();
    await delay(1_100);
  }, 240_000);

  test("kelp restore uses the backup beyond the history", async () => {
    await overwrite(home, "late", 2 * MIB);
    for (const kind of ["bucket", "fs"]) await home.json(`${kind} set late --history 1d`);
    for (const target of ["s3://late/data", "volume:late", "fs:late/folder/file"])
      expect(await home.json(`restore ${target} --at ${time}`)).toMatchObject({ restored: 1 });
    expect((await observe(home, "late")).data).toEqual(before[1]?.data);
    expect((await home.json("volume info late")).snapshots).toHaveLength(1);
  }, 240_000);

  test("a new cluster returns to the time before the attack", async () => {
    for (const name of NAMES) await overwrite(home, name, 0);
    await home.json("backup run");
    const key = parseBackupKey((await home.json("backup key")).key);
    await home.cluster.destroy();
    await attackRepository({ url: getRemote().endpoint, ...getRemote() }, "vault/backups", key);

    await rebuilt.addRemote(getRemote());
    const restore = `backup restore --from vault/backups --backup-key ${keyFile}`;
    expect((await rebuilt.run(restore)).err).toContain("--at");
    for (const _ of ["first", "repeated"])
      expect((await rebuilt.json(`${restore} --at ${time}`)).deleted).toMatchObject([
        { name: "gone" },
      ]);
    expect(await observeAll(rebuilt)).toEqual(before);
    for (const kind of ["volume", "fs"])
      expect((await rebuilt.run(`${kind} info early`)).out).toContain('"csi"');
    expect(await rebuilt.json("history")).toMatchObject(
      Array(3).fill({ periodMs: 3 * 86_400_000 }),
    );
    await rebuilt.json(`${restore} --at ${time} volume:gone`);
    await rebuilt.json("check");
  }, 240_000);
}
