/** Clusters with two erasure-coded pools, which are sometimes read-only or nearly full. */
import { assertDefined } from "../../../cluster/base/assert.ts";
import { type PoolId, peerName, poolId } from "../../../cluster/base/ids.ts";
import { randomChance, randomInt, randomShuffle } from "../../../cluster/base/prng.ts";
import type { FileSystemEnvironment } from "../../../fs/catalog/environment.ts";
import { DATA_POOL } from "../../gateway/store/fake-cluster.ts";
import { randomExponential } from "../../harness/exponential.ts";
import { whyNotClean } from "../cluster/audit.ts";
import { SINGLE_MONITOR } from "../cluster/daemons.ts";
import { createPools } from "../cluster/operator.ts";
import { poolCreateCommand } from "../controller/daemons.ts";
import type { SimEnv } from "../engine/process.ts";
import type { Simulation } from "../engine/simulation.ts";
import type { SimStreamNetwork } from "../engine/stream-network.ts";
import {
  type Connection,
  type FileBackend,
  FullFileCluster,
  MemoryFileCluster,
} from "./backend.ts";
import type { World } from "./world.ts";

export const PROFILES = { wide: { k: 4, m: 2 }, narrow: { k: 2, m: 2 } };
/** The widest pool can be rebuilt after two disks have failed. */
const OSD_COUNT = 8;
const PG_COUNT = 2;
const NEARFULL_RATIO = 0.87;
const FAULT_INTERVAL_MS_MEAN = 8_000;
const OUTAGE_MS_MEAN = 3_000;
const POLL_MS = 200;

export interface ErasureBackend extends FileBackend {
  /** A nearly full cluster converts data within seconds of its last change. */
  setNearlyFull(isNearlyFull: boolean): void;
  /** Injects the faults of the pools. It can resolve after the fault phase. */
  runPoolFaults(world: World): Promise<void>;
}

export class FullErasureCluster extends FullFileCluster implements ErasureBackend {
  constructor(simulation: Simulation, streams: SimStreamNetwork) {
    super(simulation, streams, { osdCount: OSD_COUNT });
    const pools = Object.entries(PROFILES).map(([name, erasure]) => ({
      ...poolCreateCommand(name, PG_COUNT),
      size: undefined,
      minSize: undefined,
      failureDomain: "osd",
      erasure,
    }));
    const boot = (env: SimEnv<never>) => createPools(env, SINGLE_MONITOR, pools);
    simulation.process<never>({ name: peerName("client.pools"), streams, boot });
  }

  /** The usual OSD faults would rarely let the PGs become clean, which `runPoolFaults` needs. */
  override startFaults(): void {}

  setNearlyFull(isNearlyFull: boolean): void {
    for (const osd of this.osds.keys()) osd.usedRatio = isNearlyFull ? NEARFULL_RATIO : 0;
  }

  /**
   * Stops two OSDs at a time, which makes the PGs that have both read-only. Once, both fail for
   * good. That happens while all PGs are clean, so no data may be lost.
   */
  async runPoolFaults(world: World): Promise<void> {
    const { prng, scheduler, isHealed } = world.simulation;
    for (let hasLostDisks = false; !hasLostDisks || !isHealed();) {
      await world.sleep(randomInt(prng, 2 * FAULT_INTERVAL_MS_MEAN));
      const losesDisks: boolean = !hasLostDisks && (isHealed() || randomChance(prng, 0.5));
      while (losesDisks && !this.#isClean) await world.sleep(POLL_MS);
      if (!losesDisks && isHealed()) return;
      for (const [osd, node] of randomShuffle(prng, [...this.osds]).slice(0, 2)) {
        osd.hasFailed ||= losesDisks;
        node.crash("silence");
        scheduler.after(randomExponential(prng, OUTAGE_MS_MEAN), () => node.start());
        world.count(losesDisks ? "lost disks" : "outages");
      }
      hasLostDisks ||= losesDisks;
    }
  }

  get #isClean(): boolean {
    const areRunning = this.osds.values().every(({ isRunning }) => isRunning);
    return areRunning && whyNotClean([...this.osds.keys()]) === undefined;
  }
}

export class MemoryErasureCluster extends MemoryFileCluster implements ErasureBackend {
  readonly #pools = new Map<string | undefined, PoolId>();
  readonly #rawFactors = new Map([[DATA_POOL, 3]]);
  #isNearlyFull = false;

  constructor(simulation: Simulation) {
    super(simulation);
    for (const [name, { k, m }] of Object.entries(PROFILES)) {
      const pool = poolId(DATA_POOL + this.#rawFactors.size);
      this.#pools.set(name, pool);
      this.#rawFactors.set(pool, (k + m) / k);
      this.cluster.erasurePools.add(pool);
    }
  }

  override async connect(env: SimEnv<never>, newId: () => string): Promise<Connection> {
    const connection = await super.connect(env, newId);
    const environment: FileSystemEnvironment = {
      ...connection.environment,
      ensurePools: async (_, name) => this.#pools.get(name) ?? DATA_POOL,
      listPools: () => [...this.#rawFactors.keys()],
      isErasureCoded: (pool) => this.cluster.erasurePools.has(pool),
      describePool: (pool) => ({
        rawFactor: assertDefined(this.#rawFactors.get(pool), `pool ${pool}`),
        nearlyFullOsds: this.#isNearlyFull ? [0] : [],
      }),
    };
    return { ...connection, environment };
  }

  setNearlyFull(isNearlyFull: boolean): void {
    this.#isNearlyFull = isNearlyFull;
  }

  /** Makes the objects with an even number read-only for a while. */
  async runPoolFaults(world: World): Promise<void> {
    const { prng, isHealed } = world.simulation;
    while (!isHealed()) {
      await world.sleep(randomInt(prng, 8 * FAULT_INTERVAL_MS_MEAN));
      this.cluster.isReadOnly = (object) => /[02468]$/.test(object);
      await world.sleep(randomExponential(prng, OUTAGE_MS_MEAN));
      this.cluster.isReadOnly = () => false;
      world.count("outages");
    }
  }
}
