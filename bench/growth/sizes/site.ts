/** The daemons and disks of a fixture. Each OSD has a modelled hard disk and a metadata disk. */
import { existsSync } from "node:fs";
import { join } from "node:path";
import type { OperationContext } from "../../../admin/core/context.ts";
import { type OsdProcess, TestCluster } from "../../../test/harness/cluster/test-cluster.ts";
import { freePorts } from "../../../test/harness/free-ports.ts";
import { COUNT_ONLY, DiskModel } from "../../disk/disk-model.ts";
import { LoopDisk } from "../../disk/loop-disk.ts";
import { MemoryLimit } from "../../disk/memory-limit.ts";
import { withContext } from "../../load/local-context.ts";
import { withDirectory } from "../../support/bench.ts";

const { BENCH_MIB = "2048" } = process.env;
export const OSD_MEMORY_BYTES = Number(BENCH_MIB) * 2 ** 20;
export const TIMEOUT_MS = 3_600_000;
export const USER = { accessKey: "bench", secretKey: "bench-secret-key" };
const DATA_DISK_BYTES = 8e12;
const METADATA_DISK_BYTES = 100e9;

export interface OsdDisks {
  readonly data: LoopDisk;
  readonly metadata: LoopDisk;
}

type Cleanup = () => unknown;

export class Site {
  readonly cluster: TestCluster;
  readonly model: DiskModel;
  readonly #cleanups: Cleanup[] = [];

  private constructor(cluster: TestCluster, model: DiskModel) {
    this.cluster = cluster;
    this.model = model;
  }

  /** Starts only the monitor. `script` selects another build. */
  static run<T>(directory: string, script: string | undefined, body: (site: Site) => Promise<T>) {
    return withDirectory("kelp-bench-", async (temporary) => {
      const disks = ["osd.0", "osd.1"].map((name) => join(directory, name));
      const model = await DiskModel.create(temporary, disks);
      model.setTiming(COUNT_ONLY);
      const cluster = await TestCluster.start({ directory, script, timeoutMs: TIMEOUT_MS });
      const site = new Site(cluster, model);
      try {
        return await body(site);
      } finally {
        // After a crash, the next start would verify tables.
        for (const osd of cluster.osds.values()) await osd.kill("SIGTERM");
        await cluster.close();
        for (const cleanup of site.#cleanups) await cleanup();
      }
    });
  }

  /** Mounts the disks of the next OSD, and creates them if necessary. */
  async mountDisks(): Promise<OsdDisks> {
    const id = this.cluster.osds.size;
    const data = await this.#mount(`osd.${id}`, DATA_DISK_BYTES);
    return { data, metadata: await this.#mount(`metadata.${id}`, METADATA_DISK_BYTES) };
  }

  startOsd(): Promise<OsdProcess> {
    const { cluster, model } = this;
    const limit = new MemoryLimit(OSD_MEMORY_BYTES);
    this.#cleanups.push(() => limit.remove());
    const flags = ["--metadata-dir", join(cluster.directory, `metadata.${cluster.osds.size}`)];
    return cluster.addOsd({ flags, env: model.env, onSpawn: (pid) => limit.add(pid) });
  }

  async startGateway() {
    const admin = `127.0.0.1:${await freePorts(1)}`;
    const { daemon, port } = await this.cluster.addGateway("--log-level", "warn", "--admin", admin);
    return { daemon, adminUrl: `http://${admin}`, endpoint: { host: "127.0.0.1", port, ...USER } };
  }

  withContext<T>(body: (context: OperationContext) => Promise<T>): Promise<T> {
    return withContext(this.cluster, body);
  }

  async #mount(name: string, bytes: number): Promise<LoopDisk> {
    const directory = join(this.cluster.directory, name);
    const image = `${directory}.img`;
    if (!existsSync(image)) await LoopDisk.format(image, bytes);
    const disk = await LoopDisk.mount(image, directory);
    this.#cleanups.push(() => disk.unmount());
    return disk;
  }
}
