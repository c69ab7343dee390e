/**
 * Ceph, driven through one librados process, because polling with the `ceph` command would take a
 * core. Episodes are timed by Ceph's own timestamps, so the delay of its statistics does not count.
 */
import { spawn } from "node:child_process";
import { createInterface } from "node:readline";
import { waitFor } from "../../test/harness/cluster/wait.ts";
import { sourcePath } from "../../test/harness/kelp-script.ts";
import { CephCluster } from "../load/ceph-cluster.ts";
import {
  type Episode,
  type Objects,
  type RequestSample,
  type Side,
  TIMEOUT_MS,
  type Topology,
} from "./side.ts";

export const CEPH_PACKAGES = ["ceph-mon", "ceph-mgr", "ceph-osd", "python3-rados"];

const SETTINGS = {
  // With the defaults, Ceph throttles recovery even while it is idle.
  "osd recovery sleep hdd": 0,
  "osd recovery max active": 10,
  "mgr stats period": 1,
};
const POLLING = { timeoutMs: TIMEOUT_MS, intervalMs: 500 };

interface PgStat {
  readonly pgid: string;
  readonly state: string;
  readonly up: readonly number[];
  readonly last_change: string;
  readonly stat_sum: { readonly num_bytes: number };
}

interface OsdDump {
  readonly last_up_change: string;
  readonly last_in_change: string;
  readonly osds: readonly { readonly osd: number; readonly up: number }[];
  readonly pools: readonly { readonly pool: number; readonly pool_name: string }[];
}

const isClean = ({ state }: PgStat): boolean => state === "active+clean";

export class CephSide implements Side {
  readonly #cluster: CephCluster;
  readonly #topology: Topology;
  readonly #client;
  readonly #responses: AsyncIterator<string>;
  #pool: number | undefined;

  private constructor(cluster: CephCluster, topology: Topology) {
    this.#cluster = cluster;
    this.#topology = topology;
    const args = [sourcePath("bench/healing/rados-client.py"), cluster.configFile];
    this.#client = spawn("/usr/bin/python3", args, { stdio: ["pipe", "pipe", "inherit"] });
    // `#call` reports a failure when the output ends.
    this.#client.on("error", () => {}).stdin.on("error", () => {});
    this.#responses = createInterface(this.#client.stdout)[Symbol.asyncIterator]();
  }

  static async start(topology: Topology): Promise<Side> {
    const connect = async (cluster: CephCluster) => ({ side: new CephSide(cluster, topology) });
    const { side } = await CephCluster.start(connect, { osds: topology.osds, settings: SETTINGS });
    try {
      await side.#createPool();
      return side;
    } catch (error) {
      await side.close();
      throw error;
    }
  }

  get pids(): readonly number[] {
    return this.#cluster.pids;
  }

  store(objects: Objects, inFlight: number): Promise<void> {
    return this.#call("store", objects, inFlight);
  }

  async startClients(objects: Objects, count: number) {
    await this.#call("start_clients", objects, count);
    return () => this.#call<RequestSample[]>("stop_clients");
  }

  async rebuildOsd(id: number): Promise<Episode> {
    await this.#cluster.killOsd(id);
    const before = await this.#waitForPgs(
      `are active without osd.${id}`,
      ({ state, up }) => state.startsWith("active") && !state.includes("+wait") && !up.includes(id),
    );
    await this.#command({ prefix: "osd out", ids: [`${id}`] });
    return await this.#finishEpisode(before, (await this.#dumpOsds()).last_in_change);
  }

  async fillNewOsd(): Promise<Episode> {
    const before = await this.#waitForPgs("are clean", isClean);
    const id = (await this.#dumpOsds()).osds.length;
    await this.#cluster.addOsd(id);
    return await this.#finishEpisode(before, (await this.#waitUntilUp(id)).last_up_change);
  }

  async close(): Promise<void> {
    this.#client.kill("SIGKILL");
    await this.#cluster.close();
  }

  async #createPool(): Promise<void> {
    const { osds, pgNum, erasure } = this.#topology;
    await this.#command({
      prefix: "config set",
      who: "mgr",
      name: "mgr/balancer/active",
      value: "false",
      force: true,
    });
    for (let id = 0; id < osds; id++) await this.#waitUntilUp(id);
    if (erasure) {
      const profile = [`k=${erasure.k}`, `m=${erasure.m}`, "crush-failure-domain=osd"];
      await this.#command({ prefix: "osd erasure-code-profile set", name: "bench", profile });
    }
    const type = erasure && { pool_type: "erasure", erasure_code_profile: "bench" };
    await this.#command({ prefix: "osd pool create", pool: "bench", pg_num: pgNum, ...type });
    this.#pool = (await this.#dumpOsds()).pools.find((each) => each.pool_name === "bench")?.pool;
    await this.#waitForPgs("are clean", isClean);
  }

  async #finishEpisode(before: readonly PgStat[], start: string): Promise<Episode> {
    // The monitor's mappings tell current statistics from those that predate the change.
    const targets = new Map<string, string>();
    for (const { pgid } of before)
      targets.set(pgid, (await this.#command<PgStat>({ prefix: "pg map", pgid })).up.join());
    const isDone = (pg: PgStat) => isClean(pg) && pg.up.join() === targets.get(pg.pgid);
    const after = await this.#waitForPgs("are clean on their new OSDs", isDone);
    const { erasure } = this.#topology;
    let movedBytes = 0;
    for (const pg of after) {
      const old = before.find(({ pgid }) => pgid === pg.pgid)?.up ?? [];
      // In Ceph, an OSD that changes its position needs another fragment.
      const moved = pg.up.filter((osd, at) => (erasure ? old[at] !== osd : !old.includes(osd)));
      movedBytes += (moved.length * pg.stat_sum.num_bytes) / (erasure?.k ?? 1);
    }
    const endMs = Math.max(...after.map((pg) => Date.parse(pg.last_change)));
    return { startMs: Date.parse(start), endMs, movedBytes };
  }

  #waitUntilUp(id: number): Promise<OsdDump> {
    const probe = async () => {
      const dump = await this.#dumpOsds();
      return dump.osds.some(({ osd, up }) => osd === id && up === 1) && dump;
    };
    return waitFor(`osd.${id} is up`, probe, POLLING);
  }

  #waitForPgs(description: string, matches: (pg: PgStat) => boolean): Promise<PgStat[]> {
    const probe = async () => {
      const list = { prefix: "pg ls", pool: this.#pool };
      const pgs = (await this.#command<{ pg_stats?: PgStat[] }>(list, "mgr")).pg_stats;
      return pgs?.length === this.#topology.pgNum && pgs.every(matches) && pgs;
    };
    return waitFor(`Ceph's PGs ${description}`, probe, POLLING);
  }

  #dumpOsds(): Promise<OsdDump> {
    return this.#command({ prefix: "osd dump" });
  }

  #command<T>(command: object, daemon: "mon" | "mgr" = "mon"): Promise<T> {
    return this.#call("command", daemon, command);
  }

  async #call<T>(name: string, ...parameters: unknown[]): Promise<T> {
    this.#client.stdin.write(`${JSON.stringify([name, ...parameters])}\n`);
    const { done, value } = await this.#responses.next();
    if (done) throw new Error(`the librados client exited during ${name}`);
    return JSON.parse(value);
  }
}
