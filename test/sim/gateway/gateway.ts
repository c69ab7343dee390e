/**
 * Gateways of S3 over a whole cluster, while gateways and OSDs die and come back, their users want different things of the same few
 * keys, and the shards of the index are split all the time. What must hold:
 *
 * - each key's history is linearizable: reads and listings agree with what was acknowledged, and of two conditional writes that
 *   exclude each other one wins (key-history.ts);
 * - in the end every version can be read, counters are exact, and no stripe is left that nobody refers to (inventory.ts).
 */
import { peerName } from "../../../cluster/base/ids.ts";
import {
  randomBetween,
  randomChance,
  randomExponential,
  randomPick,
} from "../../../cluster/base/prng.ts";
import type { SimEnv, Victim } from "../process.ts";
import type { Scenario, Simulation, Workload } from "../simulation.ts";
import type { SimStreamNetwork } from "../stream-network.ts";
import { FAULTS, type Fault } from "../swarm.ts";
import { runGateway, VERSIONED_BUCKET } from "./gateway-seat.ts";
import { type Ground, MemoryCluster, WholeCluster } from "./ground.ts";
import { takeInventory } from "./inventory.ts";
import { KeyHistory } from "./key-history.ts";
import { FLEETING_BUCKET, type Shared } from "./user.ts";

/** Damage of disks is for other scenarios. Clocks on walls may differ by a minute at most (G7), but all of them leap here. */
const NOT_TOLERATED: readonly Fault[] = ["bit-flips", "bit-rot", "lost-record", "wall-jump"];
const SCALE = {
  tolerates: FAULTS.filter((fault) => !NOT_TOLERATED.includes(fault)),
  faultyMs: { min: 10_000, max: 18_000 },
  intervalMs: { min: 4_000, max: 20_000 },
  driftPpm: [100, 1_000, 10_000],
} as const;
const PIECE_BYTES_MAX = 64 << 10;
const MINUTE_MS = 60_000;
const DEATH_MS_MEAN = 2_500;
const AWAY_MS_MEAN = 1_500;
const LEAP_MS_MEAN = 2_500;
/** Longer than a gateway may be silent about what it uploads. */
const LONG_MS = 25 * MINUTE_MS;
/**
 * Of all leaps together. An hour after the first time, stripes that were given up are deleted for good, and no gateway still writes
 * then: its clock says how long it stood still. Here no more than seconds have passed for it.
 */
const LEAPT_MS_MAX = 58 * MINUTE_MS;

export function gateway(): Scenario {
  return {
    ...SCALE,
    name: "gateway",
    about: "gateways of S3 over whole clusters",
    build: (simulation) =>
      new Gateways(simulation, (streams) => new WholeCluster(simulation, streams)),
  };
}

export function gatewayInMemory(): Scenario {
  return {
    ...SCALE,
    name: "gateway-memory",
    about: "S3 gateways on a fault-free in-memory cluster",
    build: (simulation) => new Gateways(simulation, () => new MemoryCluster(simulation)),
  };
}

class Gateways implements Workload {
  readonly #simulation: Simulation;
  readonly #streams: SimStreamNetwork;
  readonly #shared: Shared;
  readonly #ground: Ground;
  readonly #gateways: readonly Victim[];
  readonly #inventory: Victim;
  /** Who still changes something. */
  readonly #busy = new Set<string>();
  #leaptMs = 0;
  #isStruck = false;
  #isOver = false;
  #isDone = false;

  constructor(simulation: Simulation, groundOn: (streams: SimStreamNetwork) => Ground) {
    this.#simulation = simulation;
    const violated = (reason: string): void => simulation.violated(reason);
    this.#streams = simulation.streamNetwork({
      pieceBytesMax: PIECE_BYTES_MAX,
      resetsOnReturn: true,
    });
    this.#ground = groundOn(this.#streams);
    const keyCount = simulation.choose("keys", 3, 12);
    this.#shared = {
      buckets: ["plain", VERSIONED_BUCKET, FLEETING_BUCKET].slice(
        0,
        simulation.choose("buckets", 1, 3),
      ),
      keys: Array.from({ length: keyCount }, (_, index) => `key${String.fromCharCode(97 + index)}`),
      history: new KeyHistory(violated),
      violated,
    };
    this.#gateways = this.#startGateways();
    this.#inventory = this.#startInventory();
  }

  finish(): void {
    this.#isOver = true;
  }

  isConverged(): boolean {
    return this.#isDone;
  }

  check(): void {
    const { history } = this.#shared;
    const problem = history.problem();
    if (problem !== undefined) this.#simulation.violated(problem);
    const { scheduler, trace } = this.#simulation;
    const done = Array.from(history.counts, ([what, count]) => `${count} ${what}`).join(", ");
    trace.record(scheduler.nowMs, "sim", "done", done);
  }

  #startGateways(): readonly Victim[] {
    const simulation = this.#simulation;
    const gatewayCount = simulation.choose("gateways", 2, 4);
    const userCount = simulation.choose("users of each", 2, 6);
    const perSecond = simulation.choose("requests / s", 20, 80);
    const options = {
      ...this.#shared,
      ground: this.#ground,
      userCount,
      thinkMsMean: (1_000 * gatewayCount * userCount) / perSecond,
      collectMsMean: 10_000 / simulation.choose("collections / 10 s", 2, 20),
      splitMsMean: 10_000 / simulation.choose("splits / 10 s", 2, 20),
      serves: () => this.#startHardships(),
      isOver: () => this.#isOver,
    };
    return Array.from({ length: gatewayCount }, (_, index) =>
      this.#start(`client.gateway${index + 1}`, (env, rests) =>
        runGateway(env, { ...options, rests }),
      ),
    );
  }

  #startInventory(): Victim {
    const boot = (env: SimEnv<never>): Promise<void> =>
      takeInventory(env, {
        ...this.#shared,
        ground: this.#ground,
        whyNotYet: () => {
          if (!this.#isOver) return "the faults go on";
          const [busy] = this.#busy;
          return busy && `${busy} has not finished`;
        },
        leap: (durationMs) => this.#leap(durationMs),
        done: () => {
          this.#isDone = true;
        },
      });
    const name = peerName("client.inventory");
    return this.#simulation.process<never>({ name, streams: this.#streams, boot });
  }

  /** When there is something to lose. */
  #startHardships(): void {
    if (this.#isStruck) return;
    this.#isStruck = true;
    this.#later(DEATH_MS_MEAN, this.#strikeGateway);
    this.#later(LEAP_MS_MEAN, this.#leapSomewhere);
    const names = this.#gateways.map(({ name }) => name);
    this.#ground.strike(names, () => this.#isOver);
  }

  /** It dies, or stands still and goes on as if nothing had been. */
  readonly #strikeGateway = (): void => {
    const { prng, scheduler } = this.#simulation;
    const victim = randomPick(prng, this.#gateways);
    const isDeath = randomChance(prng, 0.6);
    if (isDeath) victim.crash(randomChance(prng, 0.5) ? "reset" : "silence");
    else {
      victim.stop();
      // It was stopped for longer than anybody waits for it.
      if (randomChance(prng, 0.5)) this.#leapAhead(LONG_MS);
    }
    scheduler.after(randomExponential(prng, AWAY_MS_MEAN), () => {
      if (isDeath) victim.start();
      else victim.resume();
    });
    this.#later(DEATH_MS_MEAN, this.#strikeGateway);
  };

  /** So that what takes minutes happens: uploads are given up, splits, and what was deleted. */
  readonly #leapSomewhere = (): void => {
    this.#leapAhead(randomBetween(this.#simulation.prng, 1, 15) * MINUTE_MS);
    this.#later(LEAP_MS_MEAN, this.#leapSomewhere);
  };

  #leapAhead(durationMs: number): void {
    if (this.#leaptMs + durationMs <= LEAPT_MS_MAX) this.#leap(durationMs);
  }

  #leap(durationMs: number): void {
    this.#leaptMs += durationMs;
    this.#ground.setWall(this.#leaptMs);
    for (const victim of [...this.#gateways, this.#inventory]) victim.jumpWall(this.#leaptMs);
  }

  #later(meanMs: number, callback: () => void): void {
    const { scheduler, prng } = this.#simulation;
    scheduler.after(randomExponential(prng, meanMs), () => {
      if (!this.#isOver) callback();
    });
  }

  /** A process that the end has to wait for. */
  #start(text: string, run: (env: SimEnv<never>, rests: () => void) => Promise<void>): Victim {
    const name = peerName(text);
    this.#busy.add(name);
    const boot = async (env: SimEnv<never>): Promise<void> => {
      this.#busy.add(name);
      await run(env, () => this.#busy.delete(name));
    };
    return this.#simulation.process<never>({ name, streams: this.#streams, boot });
  }
}
