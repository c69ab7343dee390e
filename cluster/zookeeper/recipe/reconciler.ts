/**
 * Level-triggered reconcile loop shared by the recipes. It runs `reconcile`, then waits until a
 * watch fires or the session status changes. Transient errors and session renewal only restart the
 * current pass.
 */
import { isClusterError } from "../../base/error.ts";
import { Latch } from "../../base/waiters.ts";
import type { ZooKeeperClient } from "../client/client.ts";
import type { ClientStatus } from "../client/status-feed.ts";
import { isZooKeeperError } from "../protocol/errors.ts";
import { delayRetry, isTransient } from "./retry.ts";

export interface ReconcilerOptions {
  readonly client: ZooKeeperClient;
  /** Must be idempotent, because any pass may be interrupted and repeated. */
  readonly reconcile: () => Promise<void>;
  readonly onStatus?: (status: ClientStatus) => void;
  /** Called when the loop stops on a non-transient error, such as the final end of the session. */
  readonly onFailure: (error: unknown) => void;
}

/** A watch retains its listener until it fires, so the listener must not refer to the reconciler. */
class Trigger {
  latch = new Latch();
  readonly fire = (): void => this.latch.release();
}

export class Reconciler {
  /** Resolves when the loop has stopped. */
  readonly ended: Promise<void>;
  readonly #options: ReconcilerOptions;
  readonly #trigger = new Trigger();
  #isStopped = false;

  constructor(options: ReconcilerOptions) {
    this.#options = options;
    this.ended = this.#run();
  }

  get isStopped(): boolean {
    return this.#isStopped;
  }

  /** Schedules another pass. */
  readonly trigger = this.#trigger.fire;

  stop(): void {
    this.#isStopped = true;
    this.trigger();
  }

  async #run(): Promise<void> {
    const { client, reconcile, onFailure: failed } = this.#options;
    const stopListening = client.onStatus((status) => {
      if (!this.#isStopped) this.#options.onStatus?.(status);
      this.trigger();
    });
    try {
      await Promise.resolve(); // Let the caller's constructor finish first.
      while (!this.#isStopped) {
        // Any trigger from here on causes another pass.
        this.#trigger.latch = new Latch();
        const { released } = this.#trigger.latch;
        await this.#runPass(reconcile);
        if (!this.#isStopped) await released;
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
