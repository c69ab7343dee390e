/**
 * Injects the faults of a swarm configuration until `heal` is called. An invariant that breaks
 * under the faults is a safety bug. A failure to recover after healing is a liveness bug.
 */
import type { PeerName } from "../../../cluster/base/ids.ts";
import {
  type Prng,
  randomBetween,
  randomChance,
  randomPick,
  randomShuffle,
} from "../../../cluster/base/prng.ts";
import { randomExponential } from "../../harness/exponential.ts";
import { NO_NETWORK_FAULTS } from "./channel.ts";
import { NO_DISK_FAULTS } from "./disk.ts";
import type { SimNetwork } from "./network.ts";
import type { SimNode } from "./process.ts";
import type { Scheduler } from "./scheduler.ts";
import type { FaultEvent, SwarmConfig } from "./swarm.ts";

/** The fault-injection methods common to the message and stream networks. */
export type NetworkControls = Pick<
  SimNetwork<never>,
  "partition" | "heal" | "clog" | "reset" | "setFaults"
>;

const MAX_WALL_JUMP_MS = 3_600_000;

export class Nemesis {
  readonly #scheduler: Scheduler;
  readonly #prng: Prng;
  readonly #config: SwarmConfig;
  readonly #nodes: readonly SimNode[];
  readonly #networks: readonly NetworkControls[];
  #hasHealed = false;

  constructor(options: {
    scheduler: Scheduler;
    prng: Prng;
    config: SwarmConfig;
    nodes: readonly SimNode[];
    networks: readonly NetworkControls[];
  }) {
    this.#scheduler = options.scheduler;
    this.#prng = options.prng;
    this.#config = options.config;
    this.#nodes = options.nodes;
    this.#networks = options.networks;
  }

  start(): void {
    if (this.#nodes.length === 0) return;
    for (const [fault, intervalMs] of this.#config.intervalMs) this.#schedule(fault, intervalMs);
  }

  /** Stops injecting faults, repairs all networks and disks, and starts or resumes every node. */
  heal(): void {
    this.#hasHealed = true;
    for (const network of this.#networks) {
      network.heal();
      network.setFaults(NO_NETWORK_FAULTS);
    }
    for (const node of this.#nodes) {
      node.disk.setFull(false);
      node.disk.setFaults(NO_DISK_FAULTS);
      node.resume();
      node.start();
    }
  }

  #schedule(fault: FaultEvent, intervalMs: number): void {
    this.#afterRandomDelay(intervalMs, () => {
      this.#injectors[fault](randomPick(this.#prng, this.#nodes));
      this.#schedule(fault, intervalMs);
    });
  }

  readonly #injectors: Readonly<Record<FaultEvent, (node: SimNode) => void>> = {
    crash: (node) => {
      node.crash(randomChance(this.#prng, 0.5) ? "reset" : "silence");
      this.#afterRandomDelay(300, () => node.start());
    },
    // All machines fail at the same instant, so only synced writes are certain to survive anywhere.
    "power-loss": () => {
      for (const node of this.#nodes) {
        node.crash("silence");
        this.#afterRandomDelay(100, () => node.start());
      }
    },
    pause: (node) => {
      node.stop();
      this.#afterRandomDelay(500, () => node.resume());
    },
    partition: () => this.#partition(),
    clog: () =>
      this.#injectOnRandomPair((network, from, to) => {
        network.clog(from, to, this.#scheduler.nowMs + randomExponential(this.#prng, 500));
      }),
    reset: () => this.#injectOnRandomPair((network, left, right) => network.reset(left, right)),
    "full-disk": ({ disk }) => {
      disk.setFull(true);
      this.#afterRandomDelay(500, () => disk.setFull(false));
    },
    "lost-record": ({ disk }) => {
      disk.corruptRecord();
    },
    "wall-jump": (node) =>
      node.jumpWallClock(randomBetween(this.#prng, -MAX_WALL_JUMP_MS, MAX_WALL_JUMP_MS)),
  };

  #partition(): void {
    if (this.#nodes.length < 2) return;
    const network = randomPick(this.#prng, this.#networks);
    const names = randomShuffle(
      this.#prng,
      this.#nodes.map((node) => node.name),
    );
    const splitIndex = randomBetween(this.#prng, 1, names.length - 1);
    const mode = randomChance(this.#prng, 0.5) ? "symmetric" : "one-way";
    network.partition([names.slice(0, splitIndex), names.slice(splitIndex)], mode);
    this.#afterRandomDelay(700, () => network.heal());
  }

  #injectOnRandomPair(
    inject: (network: NetworkControls, left: PeerName, right: PeerName) => void,
  ): void {
    const left = randomPick(this.#prng, this.#nodes).name;
    const right = randomPick(this.#prng, this.#nodes).name;
    if (left !== right) inject(randomPick(this.#prng, this.#networks), left, right);
  }

  /** Runs `callback` after an exponential delay, unless `heal` is called first. */
  #afterRandomDelay(meanMs: number, callback: () => void): void {
    this.#scheduler.after(randomExponential(this.#prng, meanMs), () => {
      if (!this.#hasHealed) callback();
    });
  }
}
