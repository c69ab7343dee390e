/** Kelp with the default settings of real hosts, driven through the cluster client. */
import type { ClusterClient } from "../../client/cluster-client.ts";
import { osdId, type PoolId } from "../../cluster/base/ids.ts";
import { createPrng, randomBytes, randomInt } from "../../cluster/base/prng.ts";
import type { OsdMap } from "../../cluster/map/osd-map.ts";
import { placementOf } from "../../cluster/map/osd-map-placement.ts";
import { fragmentShare } from "../../cluster/map/pool-info.ts";
import { TestCluster } from "../../test/harness/cluster/test-cluster.ts";
import { processesWith } from "../load/processes.ts";
import { ObjectSet, PgProbes, PoolClient } from "../load/recovery-objects.ts";
import {
  type Episode,
  type Objects,
  type RequestSample,
  type Side,
  TIMEOUT_MS,
  type Topology,
} from "./side.ts";

export class KelpSide implements Side {
  readonly #cluster: TestCluster;
  readonly #client: ClusterClient;
  readonly #pool: PoolId;
  readonly #probes: PgProbes;
  readonly #stored: ObjectSet[] = [];

  private constructor(cluster: TestCluster, client: ClusterClient, pool: PoolId) {
    this.#cluster = cluster;
    this.#client = client;
    this.#pool = pool;
    this.#probes = new PgProbes(client, pool);
  }

  /** `script` is the `kelp` command of another build. */
  static async start({ osds, pgNum, erasure }: Topology, script?: string): Promise<Side> {
    const cluster = await TestCluster.start({ osds, script, timeoutMs: TIMEOUT_MS });
    try {
      // Splits and periodic balancing would move data at arbitrary times.
      await cluster.set("controller", "autoscaler", "off");
      await cluster.set("controller", "balancer-interval", "1d");
      const redundancy = erasure ? { erasure } : { size: 3 };
      const pool = await cluster.createPool({ name: "bench", pgNum, ...redundancy });
      const side = new KelpSide(cluster, await cluster.client(), pool);
      await side.#probes.write();
      return side;
    } catch (error) {
      await cluster.close();
      throw error;
    }
  }

  get pids(): readonly number[] {
    return processesWith(this.#cluster.directory);
  }

  async store({ prefix, count, size }: Objects, inFlight: number): Promise<void> {
    const objects = new ObjectSet(this.#client, this.#pool, prefix, size);
    this.#stored.push(objects);
    await objects.fill(count, inFlight, () => {});
  }

  async startClients({ prefix, count, size }: Objects, clientCount: number) {
    const pool = new PoolClient(this.#client, this.#pool);
    const prng = createPrng(1);
    const data = randomBytes(prng, size);
    const samples: RequestSample[] = [];
    const read = () => pool.read(prefix + (1 + randomInt(prng, count)), size);
    let isStopping = false;
    const work = async (client: number): Promise<void> => {
      for (let round = 0; !isStopping; round++) {
        const name = `new-${client}-${round % 16}`;
        for (const request of [() => pool.write(name, data), read, () => pool.remove(name), read]) {
          const startMs = performance.now();
          await request();
          samples.push([Date.now(), performance.now() - startMs]);
        }
      }
    };
    const workers = Promise.all(Array.from({ length: clientCount }, (_, client) => work(client)));
    // The returned function reports a failure.
    workers.catch(() => {});
    return async () => {
      isStopping = true;
      await workers;
      return samples;
    };
  }

  async rebuildOsd(id: number): Promise<Episode> {
    const [cluster, osd] = [this.#cluster, osdId(id)];
    await cluster.osd(osd).kill("SIGKILL");
    const before = await cluster.until(`osd.${osd} is down`, ({ osds }) => !osds.get(osd)?.up);
    await this.#probes.waitUntilActive(before.epoch);
    const startMs = Date.now();
    await cluster.runCommand({ type: "osdOut", osds: [osd] });
    await cluster.until(`osd.${osd} is out`, ({ reweights }) => reweights.get(osd)?.weight === 0);
    return await this.#finishEpisode(before, startMs);
  }

  async fillNewOsd(): Promise<Episode> {
    const cluster = this.#cluster;
    const [before, osd] = [cluster.map, osdId(cluster.osds.size)];
    const up = cluster.until(`osd.${osd} is up`, ({ osds }) => osds.get(osd)?.up === true);
    const [startMs] = await Promise.all([up.then(Date.now), cluster.addOsd()]);
    await cluster.until(`osd.${osd} has PGs`, (map) =>
      placementOf(map).mapPool(this.#pool, "up").osds.includes(osd),
    );
    return await this.#finishEpisode(before, startMs);
  }

  close(): Promise<void> {
    return this.#cluster.close();
  }

  async #finishEpisode(before: OsdMap, startMs: number): Promise<Episode> {
    await this.#cluster.activeAndClean();
    const [endMs, after] = [Date.now(), this.#cluster.map];
    const bytes = this.#stored.reduce((sum, each) => sum + each.bytesMoved(before, after), 0);
    return { startMs, endMs, movedBytes: bytes * fragmentShare(after, this.#pool) };
  }
}
