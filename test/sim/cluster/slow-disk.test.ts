/** Six OSDs whose disks serve one request at a time, at a speed that the test controls (invariant C27). */
import { expect, test } from "vitest";
import type { ClusterClient } from "../../../client/cluster-client.ts";
import { assertDefined } from "../../../cluster/base/assert.ts";
import { type PoolId, peerName } from "../../../cluster/base/ids.ts";
import { SerialQueue } from "../../../cluster/base/waiters.ts";
import { measureServiceMs } from "../../../osd/store/disk-probe.ts";
import type { ObjectStore } from "../../../osd/store/object-store.ts";
import { poolCreateCommand } from "../controller/daemons.ts";
import { type SimEnv, type SimNode, sleep } from "../engine/process.ts";
import { runSimulation, type Simulation, type Workload } from "../engine/simulation.ts";
import { connect, waitForPool } from "./client.ts";
import {
  CONTROLLER_SETTINGS,
  openStore,
  SINGLE_MONITOR,
  startSingleMonitorCluster,
} from "./daemons.ts";
import { createPools } from "./operator.ts";

const HEALTHY_MS = 15;
const SLOW_MS = HEALTHY_MS + 200;
const DATA = Buffer.alloc(300, "kelp");
const OBJECTS = Array.from({ length: 24 }, (_, index) => `object${index}`);
const ERASURE = { erasure: { k: 2, m: 2 }, size: undefined, minSize: undefined };

test("reads avoid a slow disk, also after restarts, until it recovers", () =>
  simulate(async (site) => {
    site.serviceMs[0] = SLOW_MS;
    expect(await site.slowestReadMs()).toBeGreaterThan(200);
    await site.wait(80_000);
    expect(site.marked).toEqual([0]);
    expect(await site.slowestReadMs()).toBeLessThan(SLOW_MS / 2);

    for (const node of site.restartable) {
      node.crash("reset");
      node.start();
    }
    await site.wait(40_000);
    expect(await site.slowestReadMs()).toBeLessThan(SLOW_MS / 2);

    site.serviceMs[0] = HEALTHY_MS;
    await site.wait(150_000);
    expect(site.marked).toEqual([]);
    site.serviceMs[0] = SLOW_MS;
    expect(await site.slowestReadMs()).toBeGreaterThan(200);
  }));

test("a hot object and uniformly slow disks mark no OSD", () =>
  simulate(async (site) => {
    const readRepeatedly = async () => {
      for (let count = 0; count < 200; count++) await site.read("object0");
    };
    await Promise.all(Array.from({ length: 24 }, readRepeatedly));
    expect(site.probed.size).toBeGreaterThan(0);
    expect(site.marked).toEqual([]);
    site.serviceMs.fill(SLOW_MS);
    await site.wait(80_000);
    expect(site.probed.size).toBe(6);
    expect(site.marked).toEqual([]);
  }));

async function simulate(script: (site: Site) => Promise<void>): Promise<void> {
  const { outcome, reason } = await runSimulation(1, {
    name: "slow-disk",
    description: "disks that change their speed",
    tolerates: [],
    faultPhaseMs: { min: 1_000, max: 1_000 },
    convergeMs: 600_000,
    build: (simulation) => new Site().build(simulation, script),
  });
  expect({ outcome, reason }).toEqual({ outcome: "passed", reason: "" });
}

class Site {
  readonly serviceMs = Array.from({ length: 6 }, () => HEALTHY_MS);
  readonly probed = new Set<number>();
  /** The controller and osd.0. */
  restartable: SimNode[] = [];
  readonly #pools: PoolId[] = [];
  #env!: SimEnv<never>;
  #client!: ClusterClient;

  build(simulation: Simulation, script: (site: Site) => Promise<void>): Workload {
    const streams = simulation.streamNetwork({ maxSegmentBytes: 64 << 10 });
    const { controller, osds } = startSingleMonitorCluster(simulation, streams, {
      osdCount: this.serviceMs.length,
      controllerSettings: { ...CONTROLLER_SETTINGS, balancer: "off", downOutInterval: 600_000 },
      openStore: async (env, osdNode) =>
        this.#addDisk(env, await openStore(env, osdNode), osdNode.osd),
    });
    this.restartable = [controller, ...osds.values()].slice(0, 2);
    let isDone = false;
    const start = (name: string, boot: (env: SimEnv<never>) => Promise<void>) =>
      simulation.process<never>({ name: peerName(name), streams, boot });
    start("client.operator", async (env) => {
      await sleep(env, 5_000);
      const coded = { ...poolCreateCommand("coded", 8), ...ERASURE };
      await createPools(env, SINGLE_MONITOR, [poolCreateCommand("data", 16), coded]);
    });
    start("client.reader", async (env) => {
      await this.#fill(env);
      await script(this);
      isDone = true;
    });
    return { isConverged: () => isDone };
  }

  get marked(): number[] {
    return [...assertDefined(this.#client.map, "the map").slowOsds];
  }

  wait(durationMs: number): Promise<void> {
    return sleep(this.#env, durationMs);
  }

  async read(object: string, pool = this.#pools[0] as PoolId): Promise<number> {
    const startMs = this.#env.clock.nowMs();
    const steps = [{ type: "read", offset: 0, length: DATA.length }] as const;
    const result = await this.#client.operate({ pool, object }, steps);
    expect(result.type === "done" && DATA.equals(result.data)).toBe(true);
    return this.#env.clock.nowMs() - startMs;
  }

  async slowestReadMs(): Promise<number> {
    const latenciesMs: number[] = [];
    for (const pool of this.#pools)
      for (const object of OBJECTS) latenciesMs.push(await this.read(object, pool));
    return Math.max(...latenciesMs);
  }

  async #fill(env: SimEnv<never>): Promise<void> {
    this.#env = env;
    this.#client = connect(env, SINGLE_MONITOR);
    const steps = [{ type: "writeFull", length: DATA.length }] as const;
    for (const name of ["data", "coded"]) {
      const pool = await waitForPool(env, this.#client, name);
      this.#pools.push(pool);
      for (const object of OBJECTS)
        await this.#client.operate({ pool, object }, steps, { data: DATA });
    }
    this.probed.clear();
  }

  #addDisk(env: SimEnv<never>, store: ObjectStore, osd: number): ObjectStore {
    const queue = new SerialQueue();
    const serve = () => queue.run(() => sleep(env, this.serviceMs[osd] ?? 0));
    const delay = async <T>(result: Promise<T>) => (await Promise.all([result, serve()]))[0];
    const [commit, readParts] = [store.commit.bind(store), store.readParts.bind(store)];
    store.commit = (transaction) => delay(commit(transaction));
    store.readParts = (...args) => delay(readParts(...args));
    const passQueue = () => queue.run(async () => {});
    const probeDisk = () => {
      this.probed.add(osd);
      return measureServiceMs({ write: serve, passQueue, transferredBytes: () => 0 }, env.clock);
    };
    return Object.assign(store, { probeDisk });
  }
}
