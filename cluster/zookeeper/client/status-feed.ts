/** Publishes session status changes to listeners. */
import type { SessionStatus } from "./session-state.ts";

export interface ClientStatus {
  readonly status: SessionStatus;
  readonly reason: string;
}
export type StatusListener = (status: ClientStatus) => void;

export class StatusFeed {
  readonly #listeners = new Set<StatusListener>();
  /** The last published status, which may lag behind the state machine's. */
  #current: ClientStatus = { status: "connecting", reason: "" };

  get current(): ClientStatus {
    return this.#current;
  }

  /** Returns a function that unsubscribes. */
  listen(listener: StatusListener): () => void {
    this.#listeners.add(listener);
    return () => this.#listeners.delete(listener);
  }

  publish(status: ClientStatus): void {
    this.#current = status;
    for (const listener of [...this.#listeners]) listener(status);
  }

  /** Resolves with the first status, starting from the current one, that satisfies `predicate`. */
  until(predicate: (status: SessionStatus) => boolean): Promise<ClientStatus> {
    return new Promise((resolve) => {
      const check = (current: ClientStatus): void => {
        if (!predicate(current.status)) return;
        stop();
        resolve(current);
      };
      const stop = this.listen(check);
      check(this.#current);
    });
  }
}
