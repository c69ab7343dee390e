/**
 * Level-triggered reconcile loop shared by the recipes. It runs `reconcile`, then waits until a
 * watch fires or the session status changes. Transient errors and session renewal only restart the
 * current pass.
 */
import { isClusterError } from "../../base/error.ts";
import type { ZooKeeperClient } from "../client/client.ts";
import type { ClientStatus } from "../client/status-feed.ts";
import { isZooKeeperError } from "../protocol/errors.ts";
import { delayRetry, isTransient } from "./retry.ts";

/** One-shot latch. Raising it more than once has no further effect. */
export class Signal {
  readonly raised: Promise<void>;
  #raise: () => void = () => {};
  #isRaised = false;

  constructor() {
    this.raised = new Promise((resolve) => {
      this.#raise = resolve;
    });
  }

  get isRaised(): boolean {
    return this.#isRaised;
  }

  /** Bound, so that it can be passed as a listener. */
  readonly raise = (): void => {
    this.#isRaised = true;
    this.#raise();
  };
}

export interface ReconcilerOptions {
  readonly client: ZooKeeperClient;
  /** Must be idempotent, because any pass may be interrupted and repeated. */
  readonly reconcile: () => Promise<void>;
  readonly statusChanged?: (status: ClientStatus) => void;
  /**
   * Called when the loop stops on a non-transient error, including the final end of the session.
   */
  readonly failed: (error: unknown) => void;
}

export class Reconciler {
  /** Resolves when the loop has stopped. */
  readonly ended: Promise<void>;
  readonly #options: ReconcilerOptions;
  #signal = new Signal();
  #isStopped = false;

  constructor(options: ReconcilerOptions) {
    this.#options = options;
    this.ended = this.#run();
  }

  get isStopped(): boolean {
    return this.#isStopped;
  }

  /** Schedules another pass. */
  readonly trigger = (): void => {
    this.#signal.raise();
  };

  stop(): void {
    this.#isStopped = true;
    this.trigger();
  }

  async #run(): Promise<void> {
    const { client, reconcile, failed } = this.#options;
    const stopListening = client.onStatus((status) => {
      if (!this.#isStopped) this.#options.statusChanged?.(status);
      this.trigger();
    });
    try {
      await Promise.resolve(); // Let the caller's constructor finish first.
      while (!this.#isStopped) {
        // Any trigger from here on causes another pass.
        this.#signal = new Signal();
        const { raised } = this.#signal;
        await this.#runPass(reconcile);
        if (!this.#isStopped) await raised;
      }
    } catch (error) {
      if (!this.#isStopped) failed(error);
    } finally {
      this.#isStopped = true;
      stopListening();
    }
  }

  async #runPass(reconcile: () => Promise<void>): Promise<void> {
    try {
      await reconcile();
    } catch (error) {
      if (this.#isStopped) return;
      const { client } = this.#options;
      const isRenewed = client.renews && isZooKeeperError(error, "SESSIONEXPIRED");
      const isUnreachable = isClusterError(error, "UNREACHABLE");
      if (!isUnreachable && !isRenewed && !isTransient(error)) throw error;
      if (isTransient(error)) await delayRetry(client, error);
      this.trigger();
    }
  }
}
