/** The tests run in order. The second cluster is both the remote and the place of the restore. */
import { randomBytes } from "node:crypto";
import { readFileSync, writeFileSync } from "node:fs";
import { open } from "node:fs/promises";
import { join } from "node:path";
import { beforeAll, expect, onTestFinished, test } from "vitest";
import {
  type ObjectStore,
  parseBackupKey,
  Repository,
} from "../../../admin/repository/repository.ts";
import { Series } from "../../../admin/repository/series.ts";
import { resolveCluster } from "../../../cli/connect/coordinator.ts";
import { fetchBounded } from "../../../cluster/net/bounded-fetch.ts";
import { NbdClient } from "../../block/nbd/nbd-client.ts";
import { digest } from "../../block/transfer/fixture.ts";
import { runInProcess } from "../../cli/kelp-command.ts";
import { type LocalCluster, useLocalCluster } from "../../harness/cluster/local-cluster.ts";
import { waitFor } from "../../harness/cluster/wait.ts";
import { followAdvice, waitForCheck } from "../../harness/health-advice.ts";
import { useTemporaryDirectory } from "../../harness/temporary-directory.ts";
import { apiClient, apiKeyOf, basicHeader, createUser } from "../api/api-client.ts";
import { REAL_IO } from "./real-io.ts";

const MIB = 1 << 20;
const { KELP_LONG } = process.env;
const home = useLocalCluster(
  ...(KELP_LONG ? ["--tls", "--osds", "3", "--no-nfs", "--no-nbd"] : ["--single", "--nbd"]),
);
const away = useLocalCluster("--single");
const directory = useTemporaryDirectory(beforeAll);
const keyFile = join(directory, "key");
const image = randomBytes(3 * MIB);

function run(cluster: LocalCluster, command: string) {
  const access = resolveCluster({ dir: cluster.directory });
  const args = command.replaceAll("~", directory).split(" ");
  return runInProcess([
    ...args,
    "--json",
    "--coordinator",
    access.coordinator,
    "--key-file",
    access.keyFile,
  ]);
}

async function json(cluster: LocalCluster, command: string) {
  const { out, err, exitCode } = await run(cluster, command);
  expect(exitCode, err).toBe(0);
  return JSON.parse(out);
}

function createRemote(cluster: LocalCluster) {
  const { endpoint, accessKey, secretKey } = away.info.s3;
  return json(
    cluster,
    `remote create vault ${endpoint} --access-key ${accessKey} --secret-key=${secretKey}`,
  );
}

async function readVolume(cluster: LocalCluster, name: string): Promise<string> {
  await json(cluster, `volume export ${name} ~/out --force`);
  return digest(readFileSync(join(directory, "out")));
}

async function waitForBackup(volume: string): Promise<void> {
  await waitFor(
    `${volume} has a backup`,
    async () => (await run(home, `backup ls ${volume}`)).out.includes("complete"),
    { intervalMs: 500 },
  );
}

test("refuses unusable settings, and a bucket that a user may write to", async () => {
  await createRemote(home);
  await createUser(home, "root", "--admin");
  await json(home, "remote set vault --allow root=team-*");
  for (const args of ["vault", "none/backups", "vault/backups --keep 1h", "vault/team-a"])
    expect((await run(home, `backup enable ${args}`)).exitCode, args).not.toBe(0);
  expect((await run(home, "backup key")).exitCode).not.toBe(0);
  await json(home, "remote rm vault --yes");
  await createRemote(home);
});

test("starts by itself, and warns until the key is saved", async () => {
  writeFileSync(join(directory, "image"), image);
  for (const name of ["disk", "scratch"]) await json(home, `volume import ~/image ${name}`);
  await json(home, "volume grant disk guest");
  await json(home, "backup enable vault/backups/home --no-lock --exclude scratch");
  await waitForBackup("disk");
  writeFileSync(keyFile, randomBytes(32).toString("hex"));
  expect((await run(home, "backup key --check ~/key")).exitCode).not.toBe(0);
  const key = await home.kelp("backup", "key");
  writeFileSync(keyFile, key);
  await followAdvice(home.kelp, "BACKUP_KEY_UNSAVED", {
    shows: key,
    fix: "kelp backup key --check FILE",
    values: { FILE: keyFile },
  });
});

test.skipIf(KELP_LONG)("uploads only the changes of an attached volume", async () => {
  const client = await (await NbdClient.connect(new URL(home.info.nbd ?? "").host)).open("disk");
  onTestFinished(() => client.close());
  await client.write(MIB, image.subarray(MIB, MIB + 512).fill(1));
  expect((await json(home, "backup run")).backups[1]).toMatchObject({
    name: "disk",
    newBytes: MIB,
  });
  expect(await client.read(0, 512)).toMatchObject({ error: 0 });
  const api = apiClient(home.info.dashboard, "root");
  expect(JSON.parse((await api.get("/v1/backups")).text).volumes).toMatchObject([
    { name: "disk", newestMs: expect.any(Number) },
    { name: "scratch", isExcluded: true },
  ]);
  const headers = {
    authorization: `Bearer ${(await home.kelp("auth", "prometheus-token")).trim()}`,
  };
  const groups: { targets: string[]; labels: { daemon: string } }[] = JSON.parse(
    await (await fetch(new URL("/v1/prometheus/targets", home.info.admin), { headers })).text(),
  );
  const monitor = groups.find(({ labels }) => labels.daemon === "mon.1")?.targets[0];
  await expect
    .poll(async () => (await fetch(`http://${monitor}/metrics`)).text(), { timeout: 10_000 })
    .toMatch(/^kelp_cluster_backup_timestamp_seconds [1-9]/m);
});

test("reports a failure, and recovers even if the remote's bucket is gone", async () => {
  await json(home, "remote rm vault --yes");
  expect((await run(home, "backup run")).exitCode).not.toBe(0);
  await waitForCheck(home.kelp, "BACKUP_STALE");
  await away.kelp("bucket", "rm", "s3://backups", "--force", "--yes");
  await createRemote(home);
  await followAdvice(home.kelp, "BACKUP_STALE");
  expect((await run(home, "log")).out).toContain("volume disk missing");
});

test.runIf(KELP_LONG)(
  "finishes a backup whose monitor and runner were killed",
  async () => {
    const large = randomBytes(40 * MIB);
    writeFileSync(join(directory, "image"), large);
    await json(home, "volume import ~/image large");
    await json(home, "remote set vault --bandwidth 3M");
    await json(home, "backup enable");
    const hasSnapshot = async () => (await json(home, "volume info large")).snapshots.length > 0;
    await waitFor("the backup starts", hasSnapshot);
    for (const name of ["mon.1", "mon.2", "mon.3"]) {
      const pid = await home.pidOf(name);
      const children = readFileSync(`/proc/${pid}/task/${pid}/children`, "utf8").trim();
      if (children !== "")
        for (const each of [pid, ...children.split(" ")]) process.kill(Number(each), "SIGKILL");
    }
    await waitForBackup("large");
    await waitFor("the snapshots are removed", async () => !(await hasSnapshot()));
    await json(home, "remote set vault --bandwidth 0");
    await json(home, "backup restore --volume large --as copy");
    expect(await readVolume(home, "copy")).toBe(digest(large));
    for (const name of ["large", "copy"]) await json(home, `volume rm ${name} --yes`);
  },
  180_000,
);

test.runIf(KELP_LONG)(
  "keeps its key when the cluster key is rotated",
  async () => {
    const rotate = ["auth", "rotate-cluster-key", join(directory, "new.key"), "--force"];
    await home.kelp(...rotate);
    await home.kelp(...rotate, "--retire", "--yes");
    await json(home, "backup key --check ~/key");
  },
  600_000,
);

test.runIf(KELP_LONG)(
  "repeats and prunes, also while a long backup is running",
  async () => {
    const file = await open(join(directory, "image"), "w");
    for (const page of [0, 1, 2]) await file.write(randomBytes(MIB), 0, MIB, page * 1024 * MIB);
    await file.close();
    await json(home, "volume import ~/image a-slow");
    // The upload must outlast the interval. The limit also slows every backup's restore test.
    await json(home, "remote set vault --bandwidth 800K");
    await json(home, "backup enable --every 2s --keep 1m");
    const listIds = async (name: string): Promise<number[]> =>
      (await json(home, `backup ls ${name}`)).backups.map(({ id }: { id: number }) => id);
    const waitUntil = (what: string, check: () => Promise<boolean>) =>
      waitFor(what, check, { intervalMs: 1_000, timeoutMs: 120_000 });
    await waitUntil("the schedule repeats", async () => (await listIds("a-slow")).length > 1);
    const [first = 0, second = 0] = await listIds("a-slow");
    expect((await listIds("disk")).filter((id) => id > first && id < second)).not.toEqual([]);
    await json(home, "volume rm a-slow --yes");
    await json(home, "remote set vault --bandwidth 0");
    await json(home, "backup enable --keep 2s");
    await json(home, "backup run --shorten-retention --yes");
    await waitUntil("the backups expire", async () => (await listIds("a-slow")).length === 0);
    await json(home, "backup enable --every 1d --keep 30d");
  },
  240_000,
);

test("restores on another cluster, whose own backups do not interfere", async () => {
  await json(home, "volume create gone --size 1M");
  await json(home, "backup run");
  await json(home, "volume rm gone --yes");
  await json(home, "backup run");
  await json(home, "backup disable");
  await createRemote(away);
  await json(away, "backup enable vault/backups/home --no-lock");
  await json(away, "backup run");
  const restore = "backup restore --from vault/backups/home --backup-key ~/key";
  await json(away, `${restore} --dry-run`);
  expect((await json(away, restore)).restored).toMatchObject([
    { name: "@state" },
    { name: "disk" },
  ]);
  expect(await readVolume(away, "disk")).toBe(digest(image));
  expect((await run(away, "volume info disk")).out).toContain("guest");
  await json(away, "user info root");
  expect((await json(away, restore)).existing).toEqual(["disk"]);
  await json(away, `${restore} --volume gone`);
});

test("reports backups that the remote has dropped", async () => {
  const repository = new Repository(
    {} as ObjectStore,
    parseBackupKey(readFileSync(keyFile, "utf8")),
    REAL_IO,
  );
  const series = Series.named(repository, "disk");
  const { id } = (await json(home, "backup ls disk")).backups.at(-1);
  for (const [path, subject] of [
    [series.pathOf("manifest", id), "disk"],
    [`${series.directory} --recursive --yes`, "disk"],
    [repository.inventoryPath, "inventory"],
  ] as const) {
    await away.kelp(...`s3 rm s3://backups/home/${path}`.split(" "));
    const { out } = await run(home, "backup restore --dry-run");
    expect(JSON.parse(out).problems).toEqual([expect.stringContaining(subject)]);
  }
});

test("starts a new set of backups with a new key", async () => {
  expect(await json(home, "backup enable --new-key --yes")).toMatchObject({ isKeySaved: false });
  await waitForBackup("disk");
  expect((await json(home, "backup ls disk")).backups).toHaveLength(1);
  expect((await json(home, "backup ls gone --backup-key ~/key")).backups).toHaveLength(1);
});

test("P35: only a confirmed command shortens the retention of stored backups", async () => {
  const list = async () => (await json(home, "backup ls disk")).backups;
  const before = await list();
  expect(before).toMatchObject([{ keepMs: 30 * 86_400_000 }]);
  const { admin, caFile } = home.info;
  const request = {
    method: "PUT",
    headers: { "content-type": "application/json", ...basicHeader(apiKeyOf("root")) },
    body: JSON.stringify({ intervalMs: 1_000, keepMs: 1_000, excluded: ["disk"] }),
    ca: caFile && readFileSync(caFile, "utf8"),
  };
  expect((await fetchBounded(new URL("/v1/backups", admin), request, 30_000)).status).toBe(200);
  for (const _ of [1, 2]) await json(home, "backup run");
  expect((await run(home, "backup run --shorten-retention")).exitCode).not.toBe(0);
  expect(await list()).toEqual(before);
  await json(home, "backup run --shorten-retention --yes");
  await expect.poll(list, { timeout: 30_000, interval: 500 }).toEqual([]);
});
