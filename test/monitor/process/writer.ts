/** Creates znodes sequentially through server failures, and records which were acknowledged. */

import { randomUUID } from "node:crypto";
import { utf8 } from "../../../cluster/base/bytes.ts";
import { isClusterError } from "../../../cluster/base/error.ts";
import type { ZooKeeperClient } from "../../../cluster/zookeeper/client/client.ts";

export class Writer {
  readonly #client: ZooKeeperClient;
  /** Parent of the created znodes. */
  readonly parent = `/written-${randomUUID()}`;
  readonly #acknowledged: string[] = [];
  readonly #waiting: { readonly count: number; readonly resolve: () => void }[] = [];
  #running: Promise<void> | undefined;
  #isEnding = false;
  #lostCount = 0;
  #failure: unknown;

  constructor(client: ZooKeeperClient) {
    this.#client = client;
  }

  get acknowledged(): readonly string[] {
    return this.#acknowledged;
  }

  /** Number of requests with an unknown outcome. */
  get lostCount(): number {
    return this.#lostCount;
  }

  async start(): Promise<void> {
    await this.#client.create(this.parent);
    this.#running = this.#run();
    await this.untilAcknowledged(20);
  }

  /** Waits for `more` further acknowledgements. */
  async untilAcknowledged(more: number): Promise<void> {
    const count = this.#acknowledged.length + more;
    await new Promise<void>((resolve) => this.#waiting.push({ count, resolve }));
    if (this.#failure !== undefined) throw this.#failure;
  }

  async end(): Promise<void> {
    this.#isEnding = true;
    await this.#running;
    if (this.#failure !== undefined) throw this.#failure;
  }

  async #run(): Promise<void> {
    try {
      for (let number = 1; !this.#isEnding; number++) await this.#write(`${number}`);
    } catch (error) {
      this.#failure = error;
      for (const { resolve } of this.#waiting.splice(0)) resolve();
    }
  }

  /** A request with an unknown outcome counts as unacknowledged. */
  async #write(name: string): Promise<void> {
    try {
      await this.#client.create(`${this.parent}/${name}`, utf8(name));
    } catch (error) {
      if (!isClusterError(error, "CONNECTION_LOST") && !isClusterError(error, "UNREACHABLE")) {
        throw error;
      }
      this.#lostCount += 1;
      return;
    }
    this.#acknowledged.push(name);
    while ((this.#waiting[0]?.count ?? Number.POSITIVE_INFINITY) <= this.#acknowledged.length) {
      this.#waiting.shift()?.resolve();
    }
  }
}
