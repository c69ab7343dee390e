/**
 * The object store under the simulated gateways: either a full simulated cluster, or a fault-free
 * one in memory. The latter is much faster and isolates bugs in the gateway.
 */
import { type PeerName, type PoolId, peerName } from "../../../cluster/base/ids.ts";
import { randomChance, randomExponential } from "../../../cluster/base/prng.ts";
import type { ClusterClient } from "../../../cluster/client/cluster-client.ts";
import type { CommandOf } from "../../../cluster/message/command.ts";
import { POOLS } from "../../../gateway/store/pools.ts";
import { monitorName } from "../../../monitor/daemon/monitor.ts";
import {
  DATA_POOL,
  FakeClient,
  FakeCluster,
  INDEX_POOL,
} from "../../gateway/store/fake-cluster.ts";
import { connect, waitForPool } from "../cluster/client.ts";
import type { OsdNode } from "../cluster/daemons.ts";
import { CONTROLLER, startController, startOsds } from "../cluster/daemons.ts";
import { runOperator } from "../cluster/operator.ts";
import { type OsdFault, OsdNemesis } from "../cluster/osd-nemesis.ts";
import { sleep, startMonitors } from "../controller/daemons.ts";
import type { SimEnv, SimNode } from "../engine/process.ts";
import type { Simulation } from "../engine/simulation.ts";
import type { SimStreamNetwork } from "../engine/stream-network.ts";
import { AppliedLog } from "../monitor/applied-log.ts";
import { addressOf } from "../monitor/member.ts";

const OSD_FAULTS: readonly OsdFault[] = ["osdPartition", "outage", "staggeredCrash", "isolation"];
const LATENCY_MS_MEAN = 2;
/** Mean of the occasional long delay that lets other operations overtake a request or response. */
const LONG_DELAY_MS_MEAN = 1_500;
const LONG_DELAY_CHANCE = 0.02;

export interface ObjectPools {
  readonly client: Pick<ClusterClient, "operate" | "list">;
  readonly pools: { readonly index: PoolId; readonly data: PoolId };
}

export interface Backend {
  /** Connects one incarnation of a process to the cluster. */
  open(env: SimEnv<never>): Promise<ObjectPools>;
  /** Sets the offset of the OSDs' wall clocks from true time. */
  setClockOffset(offsetMs: number): void;
  /** Starts injecting faults that are specific to this backend. */
  startFaults(gateways: readonly PeerName[], isOver: () => boolean): void;
}

export class FullCluster implements Backend {
  readonly #simulation: Simulation;
  readonly #streams: SimStreamNetwork;
  readonly #coordinator = addressOf(1);
  readonly #osds: ReadonlyMap<OsdNode, SimNode>;

  constructor(simulation: Simulation, streams: SimStreamNetwork) {
    this.#simulation = simulation;
    this.#streams = streams;
    const reportViolation = (reason: string): void => simulation.reportViolation(reason);
    const daemonOptions = { streams, coordinator: this.#coordinator };
    const appliedLog = new AppliedLog(reportViolation, { hasTokens: false });
    startMonitors(simulation, { streams, members: [1], appliedLog });
    startController(simulation, daemonOptions);
    this.#osds = startOsds(simulation, {
      ...daemonOptions,
      scrubInterval: 0,
      wrapHandler: (_, handler) => handler,
      onCorruptStore: ({ osd }, error) =>
        reportViolation(`osd.${osd} reports corruption on a healthy disk: ${error.message}`),
    });
    this.#createPools();
  }

  async open(env: SimEnv<never>): Promise<ObjectPools> {
    const client = connect(env, this.#coordinator);
    const index = await waitForPool(env, client, POOLS.index);
    const data = await waitForPool(env, client, POOLS.data);
    return { client, pools: { index, data } };
  }

  setClockOffset(offsetMs: number): void {
    for (const node of this.#osds.values()) node.jumpWallClock(offsetMs);
  }

  startFaults(gateways: readonly PeerName[], isOver: () => boolean): void {
    const [faultyOsd] = this.#osds.keys();
    if (faultyOsd === undefined) throw new Error("the cluster has no OSDs");
    new OsdNemesis({
      simulation: this.#simulation,
      streams: this.#streams,
      kinds: OSD_FAULTS,
      processes: this.#osds,
      clients: gateways,
      coordinators: [monitorName(1), CONTROLLER],
      faultyOsd,
      isOver,
    }).start();
  }

  #createPools(): void {
    const pool = (name: string): CommandOf<"poolCreate"> => ({
      type: "poolCreate",
      name,
      pgNum: 4,
      size: 3,
      minSize: 2,
      rule: undefined,
      application: "",
      confirm: true,
    });
    const boot = (env: SimEnv<never>): Promise<void> =>
      runOperator(env, {
        coordinator: this.#coordinator,
        osds: [],
        pools: [pool(POOLS.index), pool(POOLS.data)],
        thinkMsMean: 0,
        isOver: () => true,
        onFinished: () => {},
      });
    const name = peerName("client.operator");
    this.#simulation.process<never>({ name, streams: this.#streams, boot });
  }
}

export class MemoryCluster implements Backend {
  readonly #cluster: FakeCluster;
  #offsetMs = 0;
  /** Long delays are disabled until `startFaults` is called. */
  #isOver = (): boolean => true;

  constructor({ scheduler }: Simulation) {
    const wallMs = (): number => scheduler.nowMs + this.#offsetMs;
    this.#cluster = new FakeCluster({ wallMs });
  }

  /** Requests and responses take time, so the caller can crash while either is in flight. */
  async open(env: SimEnv<never>): Promise<ObjectPools> {
    const client = new FakeClient(this.#cluster);
    const delay = (): Promise<void> => {
      const isLate = !this.#isOver() && randomChance(env.prng, LONG_DELAY_CHANCE);
      return sleep(env, randomExponential(env.prng, isLate ? LONG_DELAY_MS_MEAN : LATENCY_MS_MEAN));
    };
    const withLatency = async <T>(send: () => Promise<T>): Promise<T> => {
      await delay();
      const response = await send();
      await delay();
      return response;
    };
    return {
      client: {
        operate: (...args) => withLatency(() => client.operate(...args)),
        list: (...args) => withLatency(() => client.list(...args)),
      },
      pools: { index: INDEX_POOL, data: DATA_POOL },
    };
  }

  setClockOffset(offsetMs: number): void {
    this.#offsetMs = offsetMs;
  }

  startFaults(_: readonly PeerName[], isOver: () => boolean): void {
    this.#isOver = isOver;
  }
}
