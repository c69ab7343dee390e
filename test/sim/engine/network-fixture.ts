/** Fixture for tests of the simulated message network. */
import type { Clock } from "../../../cluster/base/clock.ts";
import { isClusterError } from "../../../cluster/base/error.ts";
import { type PeerName, peerName } from "../../../cluster/base/ids.ts";
import { createPrng } from "../../../cluster/base/prng.ts";
import type { TransportHandler } from "../../../cluster/net/transport.ts";
import { record, str } from "../../../cluster/wire/codec.ts";
import { createRegistry, type MessageOf } from "../../../cluster/wire/registry.ts";
import { versioned } from "../../../cluster/wire/versioned.ts";
import { type NetworkFaults, NO_NETWORK_FAULTS } from "./channel.ts";
import { SimNetwork, type SimTransport } from "./network.ts";
import { Scheduler } from "./scheduler.ts";

const registry = createRegistry({
  note: { id: 0x0101, body: versioned(1, record({ text: str })) },
});
export type Message = MessageOf<typeof registry>;
export type Handler = TransportHandler<Message>;

export const A = peerName("mon.0");
export const B = peerName("osd.1");
export const C = peerName("osd.2");
/** Time after which all timeouts in these tests have expired. */
export const SETTLED_MS = 60_000;

export const note = (text: string): { message: Message } => ({ message: { type: "note", text } });

/** A peer that records the events it observes and echoes requests. */
export class TestPeer {
  readonly transport: SimTransport<Message>;
  readonly seen: string[] = [];

  constructor(fixture: NetworkFixture, name: PeerName, override: Partial<Handler> = {}) {
    this.transport = fixture.network.attach(
      name,
      {
        receive: ({ from, message }) => {
          this.seen.push(`${from} ${message.text}`);
        },
        handleRequest: async ({ message }) => note(`re: ${message.text}`),
        connectionChanged: (peer, connected, reason) => {
          this.seen.push(`${peer} ${connected ? "up" : `down, ${reason}`}`);
        },
        ...override,
      },
      fixture.clock,
    );
  }

  get messages(): string[] {
    return this.seen.filter((line) => !/ (up|down,)/.test(line));
  }
}

export class NetworkFixture {
  readonly scheduler = new Scheduler();
  readonly records: string[] = [];
  readonly network: SimNetwork<Message>;
  readonly clock: Clock;

  constructor(faults: Partial<NetworkFaults> = {}, seed = 1) {
    const { scheduler } = this;
    this.network = new SimNetwork({
      scheduler,
      prng: createPrng(seed),
      registry,
      trace: { record: (...line) => this.records.push(line.join(" ")) },
      faults: { ...NO_NETWORK_FAULTS, ...faults },
    });
    this.clock = {
      nowMs: () => scheduler.nowMs,
      wallMs: () => scheduler.nowMs,
      after: (delayMs, callback) => scheduler.after(delayMs, callback),
      soon: (callback) => void scheduler.after(0, callback),
    };
  }

  /** Creates peers A and B. Only A has a route to the other. */
  pair(override: Partial<Handler> = {}): [TestPeer, TestPeer] {
    const left = new TestPeer(this, A);
    const right = new TestPeer(this, B, override);
    left.transport.route(B, "b:1");
    return [left, right];
  }

  async runFor(durationMs: number): Promise<void> {
    const { scheduler } = this;
    let isOver = false;
    scheduler.after(durationMs, () => {
      isOver = true;
    });
    await scheduler.run(() => isOver, Number.POSITIVE_INFINITY);
  }
}

/** Tracks how a promise settles, and how many times, without awaiting it. */
export function watch(promise: Promise<{ message: Message }>): { outcome: string; count: number } {
  const state = { outcome: "pending", count: 0 };
  const settle = (outcome: string): void => {
    state.outcome = outcome;
    state.count += 1;
  };
  promise.then(
    ({ message }) => settle(message.text),
    (error: unknown) => settle(isClusterError(error) ? error.code : String(error)),
  );
  return state;
}
