/**
 * The object store under the simulated gateways: either a full simulated cluster, or a fault-free
 * one in memory. The latter is much faster and isolates bugs in the gateway.
 */

import type { ClusterClient } from "../../../client/cluster-client.ts";
import { type PeerName, type PoolId, peerName } from "../../../cluster/base/ids.ts";
import { randomChance, randomPick } from "../../../cluster/base/prng.ts";
import { GATEWAY_POOL_NAMES } from "../../../cluster/map/pool-info.ts";
import type { DataClient } from "../../../gateway/store/operation.ts";
import { monitorName } from "../../../monitor/daemon/monitor.ts";
import {
  DATA_POOL,
  FakeClient,
  FakeCluster,
  INDEX_POOL,
} from "../../gateway/store/fake-cluster.ts";
import { type ClientGroup, connect, waitForPool } from "../cluster/client.ts";
import {
  CONTROLLER,
  type OsdNode,
  SINGLE_MONITOR,
  startSingleMonitorCluster,
} from "../cluster/daemons.ts";
import { createPools, runOperator } from "../cluster/operator.ts";
import { type OsdFault, OsdNemesis } from "../cluster/osd-nemesis.ts";
import { poolCreateCommand } from "../controller/daemons.ts";
import { type SimEnv, type SimNode, sleepRandom } from "../engine/process.ts";
import type { Simulation } from "../engine/simulation.ts";
import type { SimStreamNetwork } from "../engine/stream-network.ts";

const OSD_FAULTS: readonly OsdFault[] = ["osdPartition", "outage", "staggeredCrash", "isolation"];
const ERASURE_POOL = "erasure";
const LATENCY_MS_MEAN = 2;
/** Mean of the occasional long delay that lets other operations overtake a request or response. */
const LONG_DELAY_MS_MEAN = 1_500;
const LONG_DELAY_CHANCE = 0.02;

export interface ObjectPools {
  readonly client: Pick<ClusterClient, "list" | "mayHaveReverted"> & DataClient;
  readonly pools: { readonly index: PoolId; readonly data: PoolId; readonly erasure?: PoolId };
}

export interface Backend {
  /** Connects one incarnation of a process to the cluster. */
  open(env: SimEnv<never>): Promise<ObjectPools>;
  /** Sets the offset of the OSDs' wall clocks from true time. */
  setClockOffset(offsetMs: number): void;
  /** Starts injecting faults that are specific to this backend. */
  startFaults(gateways: readonly PeerName[]): void;
  /** The OSD processes by ID, if the backend has any. */
  readonly osds: readonly SimNode[];
}

export class FullCluster implements Backend {
  readonly #simulation: Simulation;
  readonly #streams: SimStreamNetwork;
  #hasErasurePool = false;
  readonly #osds: ReadonlyMap<OsdNode, SimNode>;

  constructor(simulation: Simulation, streams: SimStreamNetwork) {
    this.#simulation = simulation;
    this.#streams = streams;
    this.#osds = startSingleMonitorCluster(simulation, streams).osds;
    const pools = [GATEWAY_POOL_NAMES.index, GATEWAY_POOL_NAMES.data].map((name) =>
      poolCreateCommand(name, 4),
    );
    const boot = (env: SimEnv<never>) => createPools(env, SINGLE_MONITOR, pools);
    simulation.process<never>({ name: peerName("client.operator"), streams, boot });
  }

  get osds(): readonly SimNode[] {
    return [...this.#osds.values()];
  }

  /** Adds an erasure-coded pool, and an operator that splits its PGs and remaps all pools. */
  addErasurePool(clients: ClientGroup): this {
    const simulation = this.#simulation;
    const erasure = { k: 2, m: simulation.choose("parity fragments", 1, 2) };
    const options = {
      coordinator: SINGLE_MONITOR,
      osds: Array.from(this.#osds.keys(), ({ osd }) => osd),
      pools: [
        { ...poolCreateCommand(ERASURE_POOL, 2), size: undefined, minSize: undefined, erasure },
      ],
      maxPgNum: 8,
      thinkMsMean: simulation.choose("operator think ms", 1_000, 4_000),
      isOver: simulation.isHealed,
    };
    clients.start("client.remapper", (env, onFinished) =>
      runOperator(env, { ...options, onFinished }),
    );
    this.#hasErasurePool = true;
    return this;
  }

  async open(env: SimEnv<never>): Promise<ObjectPools> {
    // Gateway N shares the host of the OSDs on hN. Other processes read from the primaries.
    const client = connect(env, SINGLE_MONITOR, env.name.replace("client.gateway", "h"));
    const index = await waitForPool(env, client, GATEWAY_POOL_NAMES.index);
    const data = await waitForPool(env, client, GATEWAY_POOL_NAMES.data);
    if (!this.#hasErasurePool) return { client, pools: { index, data } };
    const erasure = await waitForPool(env, client, ERASURE_POOL);
    return { client, pools: { index, data, erasure } };
  }

  setClockOffset(offsetMs: number): void {
    for (const node of this.#osds.values()) node.jumpWallClock(offsetMs);
  }

  startFaults(gateways: readonly PeerName[]): void {
    new OsdNemesis({
      simulation: this.#simulation,
      streams: this.#streams,
      kinds: this.#hasErasurePool ? [randomPick(this.#simulation.prng, OSD_FAULTS)] : OSD_FAULTS,
      processes: this.#osds,
      clients: gateways,
      coordinators: [monitorName(1), CONTROLLER],
    }).start();
  }
}

export class MemoryCluster implements Backend {
  readonly osds = [];
  readonly #simulation: Simulation;
  readonly #cluster: FakeCluster;
  #offsetMs = 0;
  #hasStartedFaults = false;

  constructor(simulation: Simulation, wallStartMs = 0) {
    this.#simulation = simulation;
    const wallMs = (): number => wallStartMs + simulation.scheduler.nowMs + this.#offsetMs;
    this.#cluster = new FakeCluster({ wallMs });
  }

  /** Requests and responses take time, so the caller can crash while either is in flight. */
  async open(env: SimEnv<never>): Promise<ObjectPools> {
    const client = new FakeClient(this.#cluster);
    const delay = (): Promise<void> => {
      const hasFaults = this.#hasStartedFaults && !this.#simulation.isHealed();
      const isLate = hasFaults && randomChance(env.prng, LONG_DELAY_CHANCE);
      return sleepRandom(env, isLate ? LONG_DELAY_MS_MEAN : LATENCY_MS_MEAN);
    };
    const withLatency = async <T>(send: () => Promise<T>): Promise<T> => {
      await delay();
      const response = await send();
      await delay();
      return response;
    };
    return {
      client: {
        mayHaveReverted: () => false,
        operate: (...args) => withLatency(() => client.operate(...args)),
        isErasureCoded: client.isErasureCoded,
        readImmutable: (...args) => withLatency(() => client.readImmutable(...args)),
        list: (...args) => withLatency(() => client.list(...args)),
      },
      pools: { index: INDEX_POOL, data: DATA_POOL },
    };
  }

  setClockOffset(offsetMs: number): void {
    this.#offsetMs = offsetMs;
  }

  startFaults(): void {
    this.#hasStartedFaults = true;
  }
}
