/** Polls the cluster's status and records changes in health. */
import { setTimeout as delay } from "node:timers/promises";
import { SESSION_MS } from "../../cli/data-directory/daemons.ts";
import type { ChaosCluster } from "./cluster.ts";

const POLL_MS = 250;
const STATUS_TIMEOUT_MS = 2_000;
/** Longer than a session timeout, so that any dead daemon has been noticed. */
const STEADY_MS = SESSION_MS + 1_000;

export interface HealthChange {
  readonly atMs: number;
  /** The reason that the cluster is unhealthy, or undefined if it is healthy. */
  readonly why: string | undefined;
}

export class HealthMonitor {
  /** One entry per change. */
  readonly changes: HealthChange[] = [];
  readonly #running: Promise<void>;
  readonly #nowMs: () => number;
  #isOver = false;

  constructor(cluster: ChaosCluster, nowMs: () => number) {
    this.#nowMs = nowMs;
    this.#running = this.#run(cluster);
  }

  get why(): string | undefined {
    return this.changes.at(-1)?.why;
  }

  /**
   * Waits until the cluster has been healthy for STEADY_MS. Returns when it became healthy, or
   * undefined on timeout.
   */
  async waitUntilHealthy(limitMs: number): Promise<number | undefined> {
    const startMs = this.#nowMs();
    for (;;) {
      await delay(POLL_MS);
      const nowMs = this.#nowMs();
      const { atMs, why } = this.changes.at(-1) ?? { atMs: nowMs, why: "no status yet" };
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
        .status(STATUS_TIMEOUT_MS)
        .then((status) => cluster.whyUnhealthy(status))
        .catch(
          (error: unknown) =>
            `status request failed: ${error instanceof Error ? error.message : error}`,
        );
      if (this.changes.length === 0 || why !== this.why)
        this.changes.push({ atMs: this.#nowMs(), why });
      await delay(POLL_MS);
    }
  }
}
