/**
 * The `volumes` and `volumes-memory` scenarios. Servers contend for a few volumes while operators
 * snapshot, roll back, clone, flatten, resize and remove them. They check that:
 *
 * - every read agrees with a byte-array model, so no acknowledged write is lost, no read is stale
 *   and no late write appears (model.ts);
 * - each snapshot is from one instant, and never changes (model.ts);
 * - after healing, all requests finish, and the pool holds exactly the objects in use (audit.ts).
 */
import { peerName } from "../../../cluster/base/ids.ts";
import { randomChance, randomPick } from "../../../cluster/base/prng.ts";
import { randomExponential } from "../../harness/exponential.ts";
import { ClientGroup } from "../cluster/client.ts";
import { type SimEnv, type SimNode, sleep } from "../engine/process.ts";
import type { Scenario, Simulation, Workload } from "../engine/simulation.ts";
import type { SimStreamNetwork } from "../engine/stream-network.ts";
import { FAULTS_EXCEPT_CORRUPTION } from "../engine/swarm.ts";
import { Actor, createWorld, type World } from "./actor.ts";
import { audit } from "./audit.ts";
import { type Backend, FullCluster } from "./backend.ts";
import { maintain, PERIODS_MS, runHistorian } from "./history.ts";
import { MemoryBackend } from "./memory-backend.ts";
import { runOperator, runServer } from "./workload.ts";

const CLIENT_FAULT_MS_MEAN = 8_000;
const RESTART_MS_MEAN = 1_000;
/** Half of the pauses are long enough for an eviction. */
const PAUSE_MS_MEAN = 12_000;
const AUDIT_POLL_MS = 200;

export function volumes(): Scenario {
  return {
    name: "volumes",
    description: "volume servers and operators on a full cluster",
    tolerates: FAULTS_EXCEPT_CORRUPTION,
    faultPhaseMs: { min: 20_000, max: 30_000 },
    intervalMs: { min: 10_000, max: 40_000 },
    driftPpm: [100, 1_000, 10_000],
    build: (simulation) =>
      new VolumeWorkload(simulation, (streams) => new FullCluster(simulation, streams), 2_400),
  };
}

export function volumesInMemory(): Scenario {
  return {
    name: "volumes-memory",
    description: "volume servers and operators on an in-memory cluster with late requests",
    tolerates: ["crash", "pause", "full-disk", "wall-jump", "clock-drift"],
    faultPhaseMs: { min: 60_000, max: 120_000 },
    intervalMs: { min: 10_000, max: 60_000 },
    driftPpm: [100, 1_000, 10_000],
    build: (simulation) => new VolumeWorkload(simulation, () => new MemoryBackend(simulation), 900),
  };
}

export function volumeHistory(): Scenario {
  return {
    ...volumesInMemory(),
    name: "volume-history",
    description: "volumes-memory with scheduled snapshots, restores and expiry",
    faultPhaseMs: { min: 60_000, max: 100_000 },
    build(simulation) {
      const backend = new MemoryBackend(simulation);
      return new VolumeWorkload(
        simulation,
        () => backend,
        4_500,
        async (actor) => {
          backend.wallOffsetMs = 2 * Math.max(...PERIODS_MS);
          for (const volume of await actor.listRecords()) await maintain(actor, volume);
        },
      );
    },
  };
}

class VolumeWorkload implements Workload {
  readonly #simulation: Simulation;
  readonly #world: World;
  readonly #group: ClientGroup;
  readonly #clients: readonly SimNode[];
  readonly #maxThinkMs: number;
  #isDone = false;

  /** `maxThinkMs` limits the cost of a run: a request on a full cluster takes many events. */
  constructor(
    simulation: Simulation,
    createBackend: (streams: SimStreamNetwork) => Backend,
    maxThinkMs: number,
    expireHistory?: (actor: Actor) => Promise<void>,
  ) {
    this.#maxThinkMs = maxThinkMs;
    this.#simulation = simulation;
    const streams = simulation.streamNetwork({ maxSegmentBytes: 64 << 10, resetsOnReboot: true });
    this.#world = createWorld(simulation, createBackend(streams));
    this.#group = new ClientGroup(simulation, streams);
    const names = ["a", "b", "c", "d", "e"].slice(0, simulation.choose("volumes", 2, 5));
    this.#clients = [
      ...this.#startClients("server", simulation.choose("servers", 2, 4), names, runServer),
      ...this.#startClients("operator", simulation.choose("operators", 1, 3), names, runOperator),
      ...(expireHistory ? this.#startClients("historian", 1, names, runHistorian) : []),
    ];
    this.#world.backend.startFaults(this.#clients);
    if (simulation.hasFault("crash") || simulation.hasFault("pause"))
      simulation.repeatFault(CLIENT_FAULT_MS_MEAN, this.#injectClientFault);
    const boot = async (env: SimEnv<never>): Promise<void> => {
      while (this.#group.whyBusy() !== undefined) await sleep(env, AUDIT_POLL_MS);
      await audit(await Actor.start(env, this.#world), expireHistory);
      this.#isDone = true;
    };
    simulation.process({ name: peerName("client.audit"), streams, boot });
  }

  finish(): void {
    this.#world.backend.heal();
  }

  isConverged(): boolean {
    return this.#isDone;
  }

  check(): void {
    const { counts } = this.#world.model;
    this.#simulation.recordSummary(Array.from(counts, ([what, count]) => `${count} ${what}`));
  }

  #startClients(role: string, count: number, names: readonly string[], run: typeof runServer) {
    const simulation = this.#simulation;
    const thinkMsMean = simulation.choose(
      `${role} think ms`,
      this.#maxThinkMs / 3,
      this.#maxThinkMs,
    );
    const options = { names, thinkMsMean, isOver: simulation.isHealed };
    return Array.from({ length: count }, (_, index) =>
      this.#group.start(`client.${role}${index + 1}`, async (env, onFinished) => {
        await run(await Actor.start(env, this.#world), options);
        onFinished();
      }),
    );
  }

  readonly #injectClientFault = (): void => {
    const { prng, scheduler } = this.#simulation;
    const node = randomPick(prng, this.#clients);
    if (randomChance(prng, 0.5)) {
      node.crash(randomChance(prng, 0.5) ? "reset" : "silence");
      scheduler.after(randomExponential(prng, RESTART_MS_MEAN), () => node.start());
    } else {
      node.stop();
      scheduler.after(randomExponential(prng, PAUSE_MS_MEAN), () => node.resume());
    }
  };
}
