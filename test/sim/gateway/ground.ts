/**
 * What gateways keep everything in: a whole cluster, or one in memory that never fails. On the latter a seed takes a fraction of the
 * time, and all that happens in it is the gateways' own doing.
 */
import { type PeerName, type PoolId, peerName } from "../../../cluster/base/ids.ts";
import { randomChance, randomExponential } from "../../../cluster/base/prng.ts";
import type { ClusterClient } from "../../../cluster/client/cluster-client.ts";
import type { CommandOf } from "../../../cluster/message/command.ts";
import { POOLS } from "../../../gateway/store/pools.ts";
import { nameOf } from "../../../monitor/daemon/monitor.ts";
import { DATA_POOL, INDEX_POOL, ToyClient, ToyCluster } from "../../gateway/store/toy-cluster.ts";
import { connect, poolOf } from "../cluster/client.ts";
import { CONTROLLER, startController, startOsds } from "../cluster/daemons.ts";
import { type Hardship, Hardships } from "../cluster/hardships.ts";
import { runOperator } from "../cluster/operator.ts";
import type { Seat } from "../cluster/seat.ts";
import { startMonitors } from "../controller/coordination.ts";
import { pause } from "../controller/daemon.ts";
import { Journal } from "../monitor/journal.ts";
import { addressOf } from "../monitor/member.ts";
import type { SimEnv, Victim } from "../process.ts";
import type { Simulation } from "../simulation.ts";
import type { SimStreamNetwork } from "../stream-network.ts";

const HARDSHIPS: readonly Hardship[] = ["rift", "outage", "relay", "island"];
const LATENCY_MS_MEAN = 2;
/** Now and then something is on its way while much else happens. */
const LATE_MS_MEAN = 1_500;
const LATE_CHANCE = 0.02;

export interface ObjectPools {
  readonly client: Pick<ClusterClient, "operate" | "list">;
  readonly pools: { readonly index: PoolId; readonly data: PoolId };
}

export interface Ground {
  /** As one life of a process sees it. */
  open(env: SimEnv<never>): Promise<ObjectPools>;
  /** How far the clocks by which it dates things are from the true time. */
  setWall(offsetMs: number): void;
  /** From now on it fails in ways that the swarm does not know. */
  strike(gateways: readonly PeerName[], isOver: () => boolean): void;
}

export class WholeCluster implements Ground {
  readonly #simulation: Simulation;
  readonly #streams: SimStreamNetwork;
  readonly #coordinator = addressOf(1);
  readonly #osds: ReadonlyMap<Seat, Victim>;

  constructor(simulation: Simulation, streams: SimStreamNetwork) {
    this.#simulation = simulation;
    this.#streams = streams;
    const violated = (reason: string): void => simulation.violated(reason);
    const place = { streams, coordinator: this.#coordinator };
    const journal = new Journal(violated, { hasTokens: false });
    startMonitors(simulation, { streams, members: [1], journal });
    startController(simulation, place);
    this.#osds = startOsds(simulation, {
      ...place,
      scrubInterval: 0,
      heard: (_, handler) => handler,
      refused: ({ osd }, error) => violated(`osd.${osd} refuses its disk: ${error.message}`),
    });
    this.#makePools();
  }

  async open(env: SimEnv<never>): Promise<ObjectPools> {
    const client = connect(env, this.#coordinator);
    const index = await poolOf(env, client, POOLS.index);
    const data = await poolOf(env, client, POOLS.data);
    return { client, pools: { index, data } };
  }

  setWall(offsetMs: number): void {
    for (const victim of this.#osds.values()) victim.jumpWall(offsetMs);
  }

  strike(gateways: readonly PeerName[], isOver: () => boolean): void {
    const [loser] = this.#osds.keys();
    if (loser === undefined) throw new Error("a cluster has OSDs");
    new Hardships({
      simulation: this.#simulation,
      streams: this.#streams,
      kinds: HARDSHIPS,
      victims: this.#osds,
      clients: gateways,
      coordinators: [nameOf(1), CONTROLLER],
      loser,
      isOver,
    }).start();
  }

  #makePools(): void {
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
        rests: () => {},
      });
    const name = peerName("client.operator");
    this.#simulation.process<never>({ name, streams: this.#streams, boot });
  }
}

export class MemoryCluster implements Ground {
  readonly #cluster: ToyCluster;
  #offsetMs = 0;
  /** Until somebody says more. */
  #isOver = (): boolean => true;

  constructor({ scheduler }: Simulation) {
    const wallMs = (): number => scheduler.nowMs + this.#offsetMs;
    this.#cluster = new ToyCluster({ wallMs });
  }

  /** Whoever asks can die while it is on its way, or the answer. */
  async open(env: SimEnv<never>): Promise<ObjectPools> {
    const client = new ToyClient(this.#cluster);
    const travel = (): Promise<void> => {
      const isLate = !this.#isOver() && randomChance(env.prng, LATE_CHANCE);
      return pause(env, randomExponential(env.prng, isLate ? LATE_MS_MEAN : LATENCY_MS_MEAN));
    };
    const travelled = async <T>(ask: () => Promise<T>): Promise<T> => {
      await travel();
      const answer = await ask();
      await travel();
      return answer;
    };
    return {
      client: {
        operate: (...asked) => travelled(() => client.operate(...asked)),
        list: (...asked) => travelled(() => client.list(...asked)),
      },
      pools: { index: INDEX_POOL, data: DATA_POOL },
    };
  }

  setWall(offsetMs: number): void {
    this.#offsetMs = offsetMs;
  }

  strike(_: readonly PeerName[], isOver: () => boolean): void {
    this.#isOver = isOver;
  }
}
