/** How a client's session stands, for all who want to hear of it. */
import type { SessionStatus } from "./session-state.ts";

export interface ClientStatus {
  readonly status: SessionStatus;
  readonly reason: string;
}
export type StatusListener = (status: ClientStatus) => void;

export class StatusFeed {
  readonly #listeners = new Set<StatusListener>();
  /** What has been told, which may be behind what the core knows. */
  #current: ClientStatus = { status: "connecting", reason: "" };

  get current(): ClientStatus {
    return this.#current;
  }

  /** Returns how to stop listening. */
  listen(listener: StatusListener): () => void {
    this.#listeners.add(listener);
    return () => this.#listeners.delete(listener);
  }

  tell(status: ClientStatus): void {
    this.#current = status;
    for (const listener of [...this.#listeners]) listener(status);
  }

  /** The first status for which it holds, from the current one on. */
  until(holds: (status: SessionStatus) => boolean): Promise<ClientStatus> {
    return new Promise((resolve) => {
      const look = (current: ClientStatus): void => {
        if (!holds(current.status)) return;
        stop();
        resolve(current);
      };
      const stop = this.listen(look);
      look(this.#current);
    });
  }
}
