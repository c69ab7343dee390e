/** Six OSDs with a 4+2 pool and an NFS server, for the `file-erasure` benchmark. */
import { execFileSync, spawnSync } from "node:child_process";
import { mkdirSync } from "node:fs";
import { join } from "node:path";
import type { FileSystemEntry } from "../../admin/view/file-system-schemas.ts";
import type { PoolId } from "../../cluster/base/ids.ts";
import { FS_SERVICE } from "../../fs/catalog/environment.ts";
import { TestCluster } from "../../test/harness/cluster/test-cluster.ts";
import { waitFor } from "../../test/harness/cluster/wait.ts";
import { flushRange, type WrittenFile } from "../cluster/file-workloads.ts";
import { COUNT_ONLY, DiskModel } from "../disk/disk-model.ts";
import { type MountedDirectory, mountNfs4, type NfsServer } from "../load/nfs-mounts.ts";
import { processesWith } from "../load/processes.ts";
import { withDirectory } from "../support/bench.ts";

export const MIB = 1 << 20;
export const BLOCK_SIZE = 4_096;
export const CODED_POOL = "coded";
export const REPLICATED_POOL = FS_SERVICE.poolName;
const OSD_IDS = [0, 1, 2, 3, 4, 5];
const PG_NUM = 32;
const WAIT = { timeoutMs: 600_000, intervalMs: 500 };

export interface Site {
  readonly cluster: TestCluster;
  readonly disks: readonly string[];
  /** Only counts until its timing is set. */
  readonly model: DiskModel;
  readonly address: string;
  readonly codedPool: PoolId;
  readonly pids: readonly number[];
  /** Closed before the cluster. */
  readonly mounts: MountedDirectory[];
}

export interface Share extends NfsServer {
  readonly fileSystem: string;
  readonly directory: MountedDirectory;
}

/** With `diskMib`, each OSD gets a tmpfs of that size, which needs root. */
export function withSite<T>(body: (site: Site) => Promise<T>, diskMib?: number): Promise<T> {
  return withDirectory("kelp-bench-", async (directory) => {
    await using cleanups = new AsyncDisposableStack();
    const disks = OSD_IDS.map((osd) => join(directory, `osd.${osd}`));
    for (const disk of diskMib === undefined ? [] : disks) {
      mkdirSync(disk);
      execFileSync("mount", ["-t", "tmpfs", "-o", `size=${diskMib}m`, "tmpfs", disk]);
      cleanups.defer(() => void execFileSync("umount", [disk]));
    }
    const model = await DiskModel.create(directory, disks);
    model.setTiming(COUNT_ONLY);
    const cluster = await TestCluster.start({ directory, sessionTimeoutMs: 20_000 });
    cleanups.defer(() => cluster.close());
    await cluster.set("controller", "autoscaler", "off");
    await Promise.all(disks.map(() => cluster.addOsd({ env: model.env })));
    model.requireActivity();
    const erasure = { k: 4, m: 2 };
    const codedPool = await cluster.createPool({ name: CODED_POOL, pgNum: PG_NUM, erasure });
    await cluster.createPool({ name: REPLICATED_POOL, pgNum: PG_NUM, size: 3 });
    const { nfs: address } = await cluster.addNbdAndNfs();
    const mounts: MountedDirectory[] = [];
    cleanups.defer(() => {
      for (const mount of mounts) mount.unmount();
    });
    const pids = processesWith(directory);
    return await body({ cluster, disks, model, address, codedPool, pids, mounts });
  });
}

/** Creates a file system with history, and mounts it. */
export async function createShare(site: Site, fileSystem: string, pool: string): Promise<Share> {
  await site.cluster.kelp("fs", "create", fileSystem, "--pool", pool);
  await site.cluster.kelp("fs", "set", fileSystem, "--history", "7d");
  const server = { address: site.address, fileSystem };
  const directory = await mountNfs4(server, "data");
  site.mounts.push(directory);
  return { ...server, directory };
}

/** Writes a new file as `cp` does. */
export async function copyFile({ directory }: Share, { name, size }: WrittenFile): Promise<void> {
  const file = await directory.open(name, "create");
  await flushRange(file, 0, size);
  await file.close();
}

export async function describeShare({ cluster }: Site, share: Share): Promise<FileSystemEntry> {
  return JSON.parse(await cluster.kelp("fs", "info", share.fileSystem, "--json"));
}

/** Converts a file system to 4+2. `meanwhile` runs at each poll until the conversion has ended. */
export async function convert(site: Site, share: Share, meanwhile = async () => {}): Promise<void> {
  await site.cluster.kelp("fs", "set", share.fileSystem, "--pool", CODED_POOL);
  const hasEnded = async () => {
    await meanwhile();
    return (await describeShare(site, share)).convertedPercent === undefined;
  };
  await waitFor(`${share.fileSystem} is converted`, hasEnded, WAIT);
}

/** Returns what `du` counts for the OSDs once it has been steady for `quietMs`, without the journals. */
export async function measureSettledBytes({ disks }: Site, quietMs: number): Promise<number> {
  let [bytes, changedAtMs] = [0, 0];
  const isSteady = () => {
    // `du` fails if a file vanishes meanwhile, but still prints the total.
    const { stdout } = spawnSync("du", ["-scB1", "--exclude=journal", ...disks]);
    const latest = Number(/(\d+)\D+$/.exec(`${stdout}`)?.[1]);
    if (Math.abs(latest - bytes) > MIB) [bytes, changedAtMs] = [latest, performance.now()];
    return performance.now() - changedAtMs >= quietMs && latest;
  };
  return await waitFor("the disk usage is steady", isSteady, WAIT);
}
