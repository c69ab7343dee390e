/** Helpers for tests against real servers. */
import { randomBytes } from "node:crypto";
import { afterAll, beforeAll } from "vitest";
import { Waiters } from "../../../cluster/base/waiters.ts";
import { tcpNetwork } from "../../../cluster/net/tcp.ts";
import { realClock } from "../../../cluster/runtime/real-clock.ts";
import {
  ZooKeeperClient,
  type ZooKeeperClientOptions,
} from "../../../cluster/zookeeper/client/client.ts";
import { Ensemble } from "../../harness/cluster/ensemble.ts";
import { APACHE, SHORT_SESSION_SETTINGS } from "../../harness/cluster/server-kind.ts";

/** Runs an Apache ZooKeeper ensemble for the enclosing suite, and closes its clients afterwards. */
export function useApacheEnsemble(size: 1 | 3, defaults: Partial<ZooKeeperClientOptions> = {}) {
  let ensemble: Ensemble;
  const clients: ZooKeeperClient[] = [];
  beforeAll(async () => {
    ensemble = await Ensemble.start({ kind: APACHE, size, settings: SHORT_SESSION_SETTINGS });
  }, 90_000);
  afterAll(async () => {
    await Promise.all(clients.map((client) => client.close()));
    await ensemble?.close();
  }, 30_000);
  const newClient = (options: Partial<ZooKeeperClientOptions> = {}): ZooKeeperClient => {
    const client = new ZooKeeperClient({
      servers: ensemble.connectString,
      network: tcpNetwork,
      clock: realClock,
      seed: randomBytes(6).readUIntBE(0, 6),
      ...defaults,
      ...options,
    });
    clients.push(client);
    return client;
  };
  return { ensemble: () => ensemble, newClient };
}

/** Records values and lets a test wait for a condition on them. */
export class Recorder<T> {
  readonly all: T[] = [];
  readonly #waiters = new Waiters();

  readonly record = (value: T): void => {
    this.all.push(value);
    this.#waiters.wakeAll();
  };

  async until(predicate: () => boolean): Promise<void> {
    while (!predicate()) await this.#waiters.wait();
  }

  untilLast(value: T): Promise<void> {
    return this.until(() => this.all.at(-1) === value);
  }
}

export function rethrow(error: unknown): never {
  throw error;
}
