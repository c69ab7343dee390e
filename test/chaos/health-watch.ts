/** Asks the controller over and over how the cluster is, and remembers it. */
import { setTimeout as delay } from "node:timers/promises";
import { SESSION_MS } from "../../cli/local-cluster/daemons.ts";
import type { ChaosCluster } from "./chaos-cluster.ts";

const LOOK_MS = 250;
const ANSWER_MS_MAX = 2_000;
/** Longer than a session lasts: by then whoever is gone has been missed. */
const STEADY_MS = SESSION_MS + 1_000;

export interface HealthMoment {
  readonly atMs: number;
  /** Undefined while nothing is wrong. */
  readonly why: string | undefined;
}

export class HealthWatch {
  /** Only where it changed. */
  readonly moments: HealthMoment[] = [];
  readonly #running: Promise<void>;
  readonly #nowMs: () => number;
  #isOver = false;

  constructor(cluster: ChaosCluster, nowMs: () => number) {
    this.#nowMs = nowMs;
    this.#running = this.#run(cluster);
  }

  get why(): string | undefined {
    return this.moments.at(-1)?.why;
  }

  /** Since when all has been well, once it has stayed so for a while; undefined if it does not. */
  async well(limitMs: number): Promise<number | undefined> {
    const startMs = this.#nowMs();
    for (;;) {
      await delay(LOOK_MS);
      const nowMs = this.#nowMs();
      const { atMs, why } = this.moments.at(-1) ?? { atMs: nowMs, why: "nobody has looked yet" };
      if (why === undefined && nowMs - Math.max(atMs, startMs) >= STEADY_MS) return atMs;
      if (nowMs - startMs > limitMs) return undefined;
    }
  }

  async stop(): Promise<void> {
    this.#isOver = true;
    await this.#running;
  }

  async #run(cluster: ChaosCluster): Promise<void> {
    while (!this.#isOver) {
      const why = await cluster
        .status(ANSWER_MS_MAX)
        .then((status) => cluster.whyNotWell(status))
        .catch(
          (error: unknown) => `nobody answers: ${error instanceof Error ? error.message : error}`,
        );
      if (this.moments.length === 0 || why !== this.why)
        this.moments.push({ atMs: this.#nowMs(), why });
      await delay(LOOK_MS);
    }
  }
}
