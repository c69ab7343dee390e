/** Delays and refuses the requests of a gateway. Every wait ends early if its client disconnects. */
import type { Socket } from "node:net";
import type { Clock } from "../../cluster/base/clock.ts";
import type { Budget, BudgetAccount } from "../../cluster/net/budget.ts";
import type { AdmissionObserver } from "../../cluster/net/ledger.ts";
import { ServiceError } from "../service-error.ts";

/** A request that would wait longer for a resource is refused. */
export const MAX_WAIT_MS = 10_000;

export class Throttle {
  readonly #clock: Clock;
  readonly #observe: AdmissionObserver | undefined;

  constructor(clock: Clock, observe: AdmissionObserver | undefined) {
    this.#clock = clock;
    this.#observe = observe;
  }

  /**
   * Acquires `cost` from the budget. Returns a promise only if the request must wait, and that
   * promise rejects after MAX_WAIT_MS or when the socket closes.
   */
  acquire(
    socket: Socket,
    budget: Budget,
    account: BudgetAccount,
    cost: number,
  ): Promise<void> | undefined {
    const isAcquired = budget.tryAcquire(account, cost);
    if (isAcquired) return undefined;
    return new Promise((resolve, reject) => {
      const cancelWait = budget.wait(account, cost, () => {
        cancelTimeout();
        resolve();
      });
      const cancelTimeout = this.#afterDelayOrClose(socket, MAX_WAIT_MS, () => {
        const wasWaiting = cancelWait();
        if (wasWaiting) reject(this.refuse(budget.limits.resource));
      });
    });
  }

  /**
   * Returns a promise only if there is a delay. It rejects if the client disconnects, so that
   * disconnecting is not a way to have a request run early.
   */
  sleep(socket: Socket, delayMs: number): Promise<void> | undefined {
    if (delayMs === 0) return undefined;
    return new Promise((resolve, reject) => {
      this.#afterDelayOrClose(socket, delayMs, () => {
        if (socket.destroyed) reject(throttledError("requests"));
        else resolve();
      });
    });
  }

  /** Counts a refusal in the metrics, and returns the error to throw. */
  refuse(resource: string): ServiceError {
    this.#observe?.("refused", resource);
    return throttledError(resource);
  }

  /** Calls `callback` once, after the delay or when the socket closes. Returns a function that cancels it. */
  #afterDelayOrClose(socket: Socket, delayMs: number, callback: () => void): () => void {
    const cancel = (): void => {
      timer.cancel();
      socket.off("close", fire);
    };
    const fire = (): void => {
      cancel();
      callback();
    };
    const timer = this.#clock.after(socket.destroyed ? 0 : delayMs, fire);
    socket.on("close", fire);
    return cancel;
  }
}

export function throttledError(resource: string): ServiceError {
  return new ServiceError("THROTTLED", `Please reduce your request rate (limit: ${resource}).`);
}
