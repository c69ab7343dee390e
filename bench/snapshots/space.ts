/** Measures the space that snapshots and restores use. The gate checks the same figures. */
import { waitFor } from "../../test/harness/cluster/wait.ts";
import {
  BLOCK_SIZE,
  IMAGE_FILE,
  Image,
  type ImageCluster,
  MIB,
  mountImage,
} from "../../test/harness/image.ts";
import type { LocalKelp } from "../load/local-kelp.ts";
import { processesWith } from "../load/processes.ts";
import { settle } from "../load/turns.ts";

export const MAX_KEPT_PER_BYTE = 3;
export const MAX_RESTORE_SHARE = 0.02;
const REPLICAS = 3;
/** An idle OSD starts to free space within this time. */
const RECLAIM_MS = 5_000;
const MAX_WAIT_MS = 60_000;

/** Returns the disk bytes of one replica. */
type DiskMeter = () => Promise<number>;

export interface MeteredCluster extends ImageCluster {
  readonly pids: readonly number[];
  readonly measureDisk: DiskMeter;
}

export async function meterCluster(
  local: LocalKelp,
  info: ImageCluster["info"],
): Promise<MeteredCluster> {
  const cluster = {
    info,
    directory: local.directory,
    kelp: (...args: string[]) => local.run(...args),
  };
  const pids = processesWith(local.directory);
  const probe = await new Image(cluster, "volume", "probe", 1).create({ isFilled: false });
  const measureDisk = async () => {
    // Journals are not counted, and an OSD applies its journal early only to free an extent.
    const staleBytes = local.osdBytes();
    for (let count = 0; count < 2; count++) await probe.write([{ offset: 0, length: BLOCK_SIZE }]);
    await probe.disconnect();
    // It first waits for a pause in all writes, which low CPU usage does not prove.
    await waitFor("the OSDs apply their journals", () => local.osdBytes() !== staleBytes, {
      timeoutMs: MAX_WAIT_MS,
    });
    await settle(pids, MAX_WAIT_MS, RECLAIM_MS);
    return local.osdBytes() / REPLICAS;
  };
  return { ...cluster, pids, measureDisk };
}

/** Returns the disk bytes kept per byte of scattered writes, with a snapshot before each pass. */
export async function measureKeptBytes(image: Image, passes: number, measureDisk: DiskMeter) {
  const before = await measureDisk();
  for (let pass = 0; pass < passes; pass++) {
    await image.takeSnapshot();
    await image.write(image.scatter());
  }
  return ((await measureDisk()) - before) / (passes * (image.size / MIB) * BLOCK_SIZE);
}

/** Deletes the image's file, and returns the disk bytes per byte that restoring it needs. */
export async function measureRestoredBytes(image: Image, measureDisk: DiskMeter) {
  const { cluster, name } = image;
  await cluster.kelp("fs", "set", name, "--history=7d");
  const nfs = await mountImage(image);
  const index = await nfs.lookup(nfs.root, ".snapshot");
  const hasHistory = async () => (await nfs.list(index)).length > image.snapshots.length;
  await waitFor(`${name} has a scheduled snapshot`, hasHistory, { timeoutMs: 120_000 });
  const time = new Date().toISOString();
  await nfs.remove(nfs.root, IMAGE_FILE).finally(() => nfs.close());
  const before = await measureDisk();
  await cluster.kelp("restore", `fs:${name}`, `--at=${time}`);
  return ((await measureDisk()) - before) / image.size;
}
