/** The space that snapshots and restores use in the files of a real OSD. */
import { join } from "node:path";
import { beforeAll, expect, test } from "vitest";
import {
  MAX_KEPT_PER_BYTE,
  MAX_RESTORE_SHARE,
  measureKeptBytes,
  measureRestoredBytes,
} from "../../../bench/snapshots/space.ts";
import { storeDirectory } from "../../../osd/daemon/data-directory.ts";
import { runInProcess } from "../../cli/kelp-command.ts";
import { type OsdProcess, TestCluster } from "../../harness/cluster/test-cluster.ts";
import { directoryBytes } from "../../harness/directory-bytes.ts";
import { IMAGE_KINDS, IMAGE_POOLS, Image, type ImageCluster, MIB } from "../../harness/image.ts";
import { compiledPath } from "../../harness/kelp-script.ts";

const POLL = { timeout: 60_000, interval: 200 };
const DONE = "maintenance done";
let site: ImageCluster;
let osd: OsdProcess;

beforeAll(async () => {
  const cluster = await TestCluster.start();
  const preload = compiledPath("test/bench/snapshots/reclaim-preload.js");
  osd = await cluster.addOsd({ env: { NODE_OPTIONS: `--import ${preload}` } });
  await Promise.all(
    Object.values(IMAGE_POOLS).map((name) =>
      cluster.createPool({ name, pgNum: 1, size: 1, minSize: 1 }),
    ),
  );
  const kelp = async (...args: string[]) => {
    const flags = ["--coordinator", cluster.coordinator, "--key-file", cluster.keyFile];
    const { out, err, exitCode } = await runInProcess([...args, ...flags]);
    expect(exitCode, err).toBe(0);
    return out;
  };
  site = { kelp, info: await cluster.addNbdAndNfs() };
  await osd.daemon.waitForLine(new RegExp(DONE));
  return () => cluster.close();
}, 120_000);

async function measureAfter(signal: "SIGWINCH" | "SIGUSR2", folder: string): Promise<number> {
  const { daemon } = osd;
  const from = daemon.stdout.length;
  process.kill(osd.pid, signal);
  await daemon.until("the maintenance ends", () => daemon.stdout.includes(DONE, from));
  return directoryBytes(join(storeDirectory(osd.directory), folder));
}

/** Includes garbage, metadata and LevelDB's logs. */
const measureStore = () => measureAfter("SIGWINCH", ".");
const measureCleanedExtents = () => measureAfter("SIGUSR2", "partitions");

test.each(IMAGE_KINDS)("%s snapshots keep at most 3 disk bytes per byte written", async (kind) => {
  const image = await new Image(site, kind, "scattered", 16).create();
  const kept = await measureKeptBytes(image, 6, measureStore);
  expect(kept).toBeGreaterThan(1);
  expect(kept).toBeLessThanOrEqual(MAX_KEPT_PER_BYTE);
  await image.verify(["s1"]);
});

test("undoing the removal of a large file needs at most 2 % of its size", async () => {
  const image = await new Image(site, "fs", "restored", 16).create();
  expect(await measureRestoredBytes(image, measureStore)).toBeLessThanOrEqual(MAX_RESTORE_SHARE);
  await image.verify();
});

test.each(IMAGE_KINDS)("removing some or all %s snapshots returns their space", async (kind) => {
  const image = await new Image(site, kind, "thinned", 8).create();
  const ranges = image
    .split(MIB)
    .map(({ offset }) => ({ offset: offset + MIB / 8, length: MIB / 4 }));
  // The store keeps the bytes beneath a partial overwrite even without snapshots.
  await image.write(ranges);
  const before = await measureCleanedExtents();
  const countRetainedPasses = async () =>
    ((await measureCleanedExtents()) - before) / (image.size / 4);
  for (let pass = 0; pass < 4; pass++) {
    await image.takeSnapshot();
    await image.write(ranges);
  }
  expect(await countRetainedPasses()).toBeCloseTo(4, 0);
  for (const removed of [
    ["s2", "s3"],
    ["s1", "s4"],
  ]) {
    for (const snapshot of removed) await image.removeSnapshot(snapshot);
    await expect.poll(countRetainedPasses, POLL).toBeCloseTo(image.snapshots.length, 0);
    await image.verify();
  }
});
