/** Linux's NFS client and a backup see no change while file systems convert and their server is killed. */
import { randomBytes } from "node:crypto";
import { mkdir, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import type { FileSystemEntry } from "../../../admin/view/file-system-schemas.ts";
import { FS_SERVICE } from "../../../fs/catalog/environment.ts";
import { type LocalCluster, useLocalCluster } from "../../harness/cluster/local-cluster.ts";
import { NetHosts } from "../../harness/cluster/net-hosts.ts";
import { waitFor } from "../../harness/cluster/wait.ts";
import { temporaryDirectory } from "../../harness/temporary-directory.ts";
import { GUEST_TIMEOUT_MS, type Guest } from "./guest.ts";
import { describeWithLinux } from "./linux-guest.ts";
import { exportToGuest, GUEST, SERVER, VERSION_3 } from "./nfs-export.ts";

/**
 * Applies the same random writes, holes and truncations to a file on NFS and to a local model, and
 * compares them. The file has enough extents that a conversion finds some of them idle.
 */
const EXERCISER = `set -e
head -c 16M /dev/urandom | tee model >image/file
until [ -e stop ]; do
  for step in {1..20}; do
    offset=$((RANDOM * 512 + RANDOM % 512)) length=$((RANDOM * 6 + 1)) dice=$((RANDOM % 20))
    head -c $length /dev/urandom >chunk
    for file in model image/file; do
      case $dice in
        0) truncate -s $((offset / 4 + (12 << 20))) $file ;;
        1 | 2) fallocate -p -o $offset -l $length $file ;;
        *) dd if=chunk of=$file seek=$offset oflag=seek_bytes bs=256K conv=notrunc status=none ;;
      esac
    done
  done
  echo 1 >/proc/sys/vm/drop_caches
  cmp model image/file
done
>exercised`;
const MIB = 1 << 20;
/** No extent of the last three sizes is too short for erasure coding. */
const [SMALL_SIZES, LARGE_SIZES] = [
  [0, 1, 30_000],
  [70_001, MIB, 2_500_000],
];
const DIRECTORIES = ["a", "a/b"];
/** The exerciser has its own file system, whose figures show that its file converts. */
const NAMES = ["tree", "image"];
const CODED = "coded";
const REPLICATED = FS_SERVICE.poolName;
const WAIT = { timeoutMs: GUEST_TIMEOUT_MS, intervalMs: 250 };
const DESCRIBE_TREE = "find . -type f -printf '%p %s %m %U %G %T@\\n' -o -printf '%p %m\\n' | sort";

async function createTree(): Promise<string> {
  const tree = temporaryDirectory();
  for (const name of DIRECTORIES) {
    await mkdir(join(tree, name));
    for (const size of [...SMALL_SIZES, ...LARGE_SIZES])
      await writeFile(join(tree, name, `${size}`), randomBytes(size));
  }
  return tree;
}

async function readConversion(cluster: LocalCluster, name: string) {
  const entry: FileSystemEntry = JSON.parse(await cluster.kelp("fs", "info", name, "--json"));
  const codedBytes = (entry.erasureCoded ?? []).reduce((sum, { bytes }) => sum + bytes, 0);
  return { codedBytes, isRunning: entry.convertedPercent !== undefined };
}

/** Chooses another pool, and waits until some data has moved. */
async function startConversion(cluster: LocalCluster, name: string, pool: string): Promise<void> {
  const before = await readConversion(cluster, name);
  await cluster.kelp("fs", "set", name, "--pool", pool, "--yes");
  const hasMoved = async () => {
    const { codedBytes } = await readConversion(cluster, name);
    return pool === CODED ? codedBytes > before.codedBytes : codedBytes < before.codedBytes;
  };
  await waitFor(`data of ${name} has moved to ${pool}`, hasMoved, WAIT);
}

/** The backup reads both kinds of extent, while conversions delete their objects. */
async function backUpWhileConverting(cluster: LocalCluster, name: string): Promise<void> {
  let isSaved = false;
  const backUp = async () => {
    await cluster.kelp("backup", "enable", "vault/backups", "--no-lock", "--yes");
    const run = () => cluster.kelp("backup", "run").then(Boolean, () => false);
    isSaved = await waitFor("a backup succeeds", run, WAIT);
    await cluster.kelp("backup", "disable");
  };
  const convert = async () => {
    while (!isSaved)
      for (const pool of [REPLICATED, CODED]) await startConversion(cluster, name, pool);
  };
  await Promise.all([backUp(), convert()]);
}

/** Waits for another complete copy of the tree, and returns the number of copies. */
async function waitForCopy(guest: Guest): Promise<number> {
  const count = async () => {
    expect(await guest.run("cat errors")).toBe("");
    return Number(await guest.run("wc -l <copies"));
  };
  const before = await count();
  return await waitFor("another copy", async () => (await count()) > before && before + 1, WAIT);
}

async function expectNoFindings(cluster: LocalCluster, name: string): Promise<void> {
  expect(JSON.parse(await cluster.kelp("check", `fs:${name}`, "--json")).findings).toEqual([]);
}

describeWithLinux("conversions under Linux's NFS client", () => {
  const layout = ["--osds=4", "--hosts=4", "--monitors=1", "--no-nbd", "--no-nfs"];
  const home = useLocalCluster(...layout);
  const away = useLocalCluster(...layout, "--erasure=2+2");

  test("random writes and cp lose nothing, and a backup restores exactly into a new cluster", async () => {
    const net = new NetHosts(0);
    onTestFinished(net.remove);
    await home.kelp("pool", "create", CODED, "8", "--erasure=2+2", "--yes");
    const access = ["--group=tree", "--clients", net.ipOf(GUEST), "--no-root-squash"];
    for (const name of NAMES) await home.kelp("fs", "create", name, ...access);
    const { endpoint, accessKey, secretKey } = away.info.s3;
    const keys = [`--access-key=${accessKey}`, `--secret-key=${secretKey}`];
    for (const each of [home, away])
      await each.kelp("remote", "create", "vault", endpoint, ...keys);
    const { guest, mount, startServer, ...started } = await exportToGuest(home, net, "tree");
    let { server } = started;
    const tree = await createTree();
    const script = join(temporaryDirectory(), "exerciser");
    await writeFile(script, EXERCISER);
    await mount(VERSION_3);
    await guest.run(`mkdir image; mount -t nfs -o vers=4.2 ${net.ipOf(SERVER)}:/image image`);

    await guest.run(">errors; >copies");
    await guest.run(`exec &>>errors; bash ${script} &`);
    const copy = `cp -a ${tree} /mnt/$(wc -l <copies) && echo >>copies; sleep 1`;
    await guest.run(`exec &>>errors; (until [ -e stop ]; do ${copy}; done; >stopped) &`);
    await waitForCopy(guest);

    for (const pool of [CODED, REPLICATED, CODED]) {
      await Promise.all(NAMES.map((name) => startConversion(home, name, pool)));
      await server.kill("SIGKILL");
      server = await startServer();
      await waitForCopy(guest);
    }
    const savedCount = await waitForCopy(guest);
    await backUpWhileConverting(home, "tree");
    await waitForCopy(guest);
    await guest.run(">stop; until [ -e stopped -a -e exercised -o -s errors ]; do sleep 0.2; done");
    expect(await guest.run("cat errors")).toBe("");
    await guest.run("umount image");

    const hasEnded = async () => !(await readConversion(home, "tree")).isRunning;
    await waitFor("the conversion has ended", hasEnded, WAIT);
    /** Compares the contents with the original, and returns the attributes. */
    const verifyCopies = async (count: number) => {
      await mount(VERSION_3);
      const listings: string[] = [];
      for (let at = 0; at < count; at++)
        listings.push(await guest.run(`cd /mnt/${at} && diff -r ${tree} . && ${DESCRIBE_TREE}`));
      await guest.run("umount /mnt");
      return listings;
    };
    const listings = await verifyCopies(Number(await guest.run("wc -l <copies")));
    for (const name of NAMES) await expectNoFindings(home, name);

    await server.kill();
    const keyFile = join(temporaryDirectory(), "key");
    await writeFile(keyFile, await home.kelp("backup", "key"));
    await away.kelp(
      "backup",
      "restore",
      "fs:tree",
      "--from=vault/backups",
      "--backup-key",
      keyFile,
    );
    // The new cluster has no NFS server yet, so only the restore can have coded this data.
    const treeBytes = DIRECTORIES.length * LARGE_SIZES.reduce((sum, size) => sum + size);
    const { codedBytes } = await readConversion(away, "tree");
    expect(codedBytes).toBeGreaterThanOrEqual(savedCount * treeBytes);
    await startServer(away);
    expect(await verifyCopies(savedCount)).toEqual(listings.slice(0, savedCount));
    await expectNoFindings(away, "tree");
  });
});
