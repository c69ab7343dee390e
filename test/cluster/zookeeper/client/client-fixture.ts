/** Test fixture: ZooKeeper clients and a fake server on a simulated network, in virtual time. */
import { peerName } from "../../../../cluster/base/ids.ts";
import { createPrng } from "../../../../cluster/base/prng.ts";
import type { Listener } from "../../../../cluster/net/stream.ts";
import {
  ZooKeeperClient,
  type ZooKeeperClientOptions,
} from "../../../../cluster/zookeeper/client/client.ts";
import { virtualClock } from "../../../harness/virtual-clock.ts";
import { Scheduler } from "../../../sim/engine/scheduler.ts";
import { NO_STREAM_FAULTS, SimStreamNetwork } from "../../../sim/engine/stream-network.ts";
import { FakeServer } from "./fake-server.ts";

export const ADDRESSES = ["a:2181", "b:2181", "c:2181"] as const;
const SERVER = peerName("mon.0");

export class ClientFixture {
  readonly scheduler = new Scheduler();
  readonly clock = virtualClock(this.scheduler);
  readonly server = new FakeServer();
  readonly network: SimStreamNetwork;
  readonly #listeners = new Map<string, Listener>();
  #clientCount = 0;

  /** Small segments exercise reassembly. Tests that send a lot of data use larger ones. */
  constructor(seed = 1, maxSegmentBytes = 40) {
    this.network = new SimStreamNetwork({
      scheduler: this.scheduler,
      prng: createPrng(seed),
      trace: { record: () => {} },
      faults: { ...NO_STREAM_FAULTS, maxSegmentBytes },
    });
  }

  async start(...addresses: readonly string[]): Promise<void> {
    for (const address of addresses) {
      const listener = await this.server.listen(this.network.host(SERVER), address);
      this.#listeners.set(address, listener);
    }
  }

  /** Closes the listener and all connections at `address`. */
  async kill(address: string): Promise<void> {
    await this.#listeners.get(address)?.close();
    this.server.dropConnections(address);
  }

  client(options: Partial<ZooKeeperClientOptions> = {}): ZooKeeperClient {
    this.#clientCount += 1;
    return new ZooKeeperClient({
      servers: ADDRESSES.join(","),
      network: this.network.host(peerName(`client.${this.#clientCount}`)),
      clock: this.clock,
      seed: this.#clientCount,
      ...options,
    });
  }

  /** Advances virtual time until the promise settles. */
  async until<T>(promise: Promise<T>, limitMs = 60_000): Promise<T> {
    let isSettled = false;
    const settled = promise.finally(() => {
      isSettled = true;
    });
    settled.catch(() => {});
    const outcome = await this.scheduler.run(() => isSettled, this.scheduler.nowMs + limitMs);
    if (!isSettled) throw new Error(`promise did not settle within ${limitMs} ms (${outcome})`);
    return await settled;
  }

  async advanceClock(durationMs: number): Promise<void> {
    await this.scheduler.run(() => false, this.scheduler.nowMs + durationMs);
  }

  async untilTrue(predicate: () => boolean, limitMs = 60_000): Promise<void> {
    await this.scheduler.run(predicate, this.scheduler.nowMs + limitMs);
    if (!predicate()) throw new Error(`condition not met within ${limitMs} ms`);
  }
}

/** Starts servers at all ADDRESSES and connects one client. */
export async function connectedClient(options: Partial<ZooKeeperClientOptions> = {}) {
  const fixture = new ClientFixture();
  await fixture.start(...ADDRESSES);
  const client = fixture.client(options);
  await fixture.until(client.connected());
  return { fixture, client };
}
