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
  readonly events: string[] = [];

  constructor(fixture: NetworkFixture, name: PeerName, override: Partial<Handler> = {}) {
    this.transport = fixture.network.attach(
      name,
      {
        receive: ({ from, message }) => {
          this.events.push(`${from} ${message.text}`);
        },
        handleRequest: async ({ message }) => note(`re: ${message.text}`),
        connectionChanged: (peer, connected, reason) => {
          this.events.push(`${peer} ${connected ? "up" : `down, ${reason}`}`);
        },
        ...override,
      },
      fixture.clock,
    );
  }

  get messages(): string[] {
    return this.events.filter((line) => !/ (up|down,)/.test(line));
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

  async runFor(durationMs: number): Promise<void> {
    const { scheduler } = this;
    let isOver = false;
    scheduler.after(durationMs, () => {
      isOver = true;
    });
    await scheduler.run(() => isOver, Number.POSITIVE_INFINITY);
  }
}

type PairOptions = Partial<NetworkFaults & Pick<Handler, "receive" | "handleRequest">> & {
  seed?: number;
};

/** Creates peers A (`left`) and B (`right`), with a route from A only. Handlers apply to B. */
export function createPair({ receive, handleRequest, seed, ...faults }: PairOptions = {}) {
  const fixture = new NetworkFixture(faults, seed);
  const handler = { ...(receive && { receive }), ...(handleRequest && { handleRequest }) };
  const left = new TestPeer(fixture, A);
  const right = new TestPeer(fixture, B, handler);
  left.transport.route(B, "b:1");
  return { fixture, left, right };
}

/** Like `createPair`, but A has already connected by sending "hello". */
export async function createConnectedPair(faults?: Partial<NetworkFaults>) {
  const pair = createPair(faults);
  pair.left.transport.send(B, note("hello"));
  await pair.fixture.runFor(100);
  return pair;
}

/** Tracks how a promise settles, and how many times, without awaiting it. */
export function trackOutcome(promise: Promise<{ message: Message }>): {
  outcome: string;
  count: number;
} {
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
