/** Measures how long a restarted OSD takes to activate its PGs. */

import { performance } from "node:perf_hooks";
import { setTimeout as delay } from "node:timers/promises";
import type { PoolId } from "../../cluster/base/ids.ts";
import type { ClusterClient } from "../../cluster/client/cluster-client.ts";
import { locate } from "../../cluster/client/routing.ts";
import type { TestCluster } from "../../test/support/cluster/test-cluster.ts";

const POLL_MS = 5;
const CLEAN_TIMEOUT_MS = 300_000;

export interface RestartTimes {
  /** All times are measured from the start of the process. */
  readonly servingMs: number;
  readonly activeMs: number;
  readonly cleanMs: number;
}

/** One object per PG. A successful read of it shows that the PG is active. */
export class PgProbes {
  readonly #client: ClusterClient;
  readonly #pool: PoolId;
  readonly #objects: readonly string[];

  constructor(client: ClusterClient, pool: PoolId) {
    const { map } = client;
    const pgNum = map?.pools.get(pool)?.pgNum;
    if (map === undefined || pgNum === undefined) throw new Error(`pool ${pool} does not exist`);
    const bySeed = new Map<number, string>();
    for (let number = 0; bySeed.size < pgNum; number++) {
      const object = `probe-${number}`;
      const seed = locate(map, pool, object)?.pg.seed ?? 0;
      if (!bySeed.has(seed)) bySeed.set(seed, object);
    }
    this.#client = client;
    this.#pool = pool;
    this.#objects = [...bySeed.values()];
  }

  async write(): Promise<void> {
    await this.#operate({ type: "writeFull", length: 1 }, Uint8Array.of(1));
  }

  /** Resolves when all PGs are active in the given epoch or a later one. */
  async waitUntilActive(epoch: number): Promise<void> {
    while ((this.#client.map?.epoch ?? 0) < epoch) await delay(POLL_MS);
    await this.#operate({ type: "read", offset: 0, length: 1 });
  }

  async #operate(
    step: Parameters<ClusterClient["operate"]>[1][number],
    data: Uint8Array = new Uint8Array(),
  ): Promise<void> {
    await Promise.all(
      this.#objects.map(async (object) => {
        const result = await this.#client.operate({ pool: this.#pool, object }, [step], { data });
        if (result.type === "failed") throw new Error(result.failure.detail);
      }),
    );
  }
}

/** Kills an OSD with SIGKILL, and restarts it once its PGs are active without it. */
export async function restartOsd(
  cluster: TestCluster,
  id: number,
  probes: PgProbes,
): Promise<RestartTimes> {
  const osd = cluster.osd(id);
  await osd.kill("SIGKILL");
  const down = await cluster.until(`osd.${id} is down`, ({ osds }) => !osds.get(osd.id)?.up);
  if (cluster.osds.size > 1) await probes.waitUntilActive(down.epoch);
  const startMs = performance.now();
  await osd.start();
  const servingMs = performance.now() - startMs;
  const up = await cluster.until(`osd.${id} is up`, ({ osds }) => osds.get(osd.id)?.up === true);
  await probes.waitUntilActive(up.epoch);
  const activeMs = performance.now() - startMs;
  await cluster.activeAndClean(CLEAN_TIMEOUT_MS);
  return { servingMs, activeMs, cleanMs: performance.now() - startMs };
}
