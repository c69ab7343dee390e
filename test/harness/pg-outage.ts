import { onTestFinished } from "vitest";
import type { ClusterClient } from "../../client/cluster-client.ts";
import { PgUnavailableError } from "../../cluster/base/error.ts";
import { Waiters } from "../../cluster/base/waiters.ts";

/** Makes a fake client treat the matching objects as if their PG were down, until `end` is called. */
export class PgOutage {
  /** The callers that are waiting for the end of the outage. */
  readonly waiters = new Waiters();
  #hasEnded = false;
  readonly error = new PgUnavailableError("the PG is not active", async (signal) => {
    if (!this.#hasEnded) await this.waiters.wait(signal);
  });

  constructor(client: Pick<ClusterClient, "operate">, matches: (object: string) => boolean) {
    const operate = client.operate.bind(client);
    client.operate = async (address, steps, options) => {
      if (!this.#hasEnded && matches(address.object)) {
        if (options?.failFast) throw this.error;
        await this.waiters.wait();
      }
      return await operate(address, steps, options);
    };
    onTestFinished(() => this.end());
  }

  end(): void {
    this.#hasEnded = true;
    this.waiters.wakeAll();
  }
}
