/** Test fixture: messengers on a simulated network, each with a log of its events. */
import { ClusterError } from "../../../cluster/base/error.ts";
import { type PeerName, peerName } from "../../../cluster/base/ids.ts";
import { SILENT_LOG } from "../../../cluster/base/log.ts";
import { createPrng, randomBytes } from "../../../cluster/base/prng.ts";
import { Messenger, type MessengerOptions } from "../../../cluster/net/messenger.ts";
import type {
  InboundMessage,
  OutboundMessage,
  RequestContext,
  TransportHandler,
} from "../../../cluster/net/transport.ts";
import { record, str } from "../../../cluster/wire/codec.ts";
import type { HandshakeIdentity } from "../../../cluster/wire/handshake.ts";
import { SUPPORTED_PROTOCOL } from "../../../cluster/wire/handshake.ts";
import { createRegistry, type MessageOf } from "../../../cluster/wire/registry.ts";
import { versioned } from "../../../cluster/wire/versioned.ts";
import { virtualClock } from "../../harness/virtual-clock.ts";
import { Scheduler } from "../../sim/engine/scheduler.ts";
import { NO_STREAM_FAULTS, SimStreamNetwork } from "../../sim/engine/stream-network.ts";

export const noteRegistry = createRegistry({
  note: { id: 0x0100, body: versioned(1, record({ text: str })) },
});
export type Note = MessageOf<typeof noteRegistry>;

export const A = peerName("osd.1");
export const B = peerName("osd.2");
export const B_ADDRESS = "b:6800";

export function note(text: string): { message: Note } {
  return { message: { type: "note", text } };
}

export interface Member {
  readonly messenger: Messenger<Note>;
  /** Logged events, such as "note osd.1: text", "connected osd.1" and "lost osd.1". */
  readonly events: string[];
  /** The request handler; tests may replace it. It upper-cases the text, and fails on "fail". */
  handleRequest: (
    received: InboundMessage<Note>,
    context: RequestContext,
  ) => Promise<OutboundMessage<Note>>;
  receive: (received: InboundMessage<Note>) => void | Promise<void>;
}

export class MessengerFixture {
  readonly scheduler = new Scheduler();
  readonly clock = virtualClock(this.scheduler);
  readonly network: SimStreamNetwork;
  /** Small segments exercise reassembly. Tests that send a lot of data raise the size. */
  readonly faults = { ...NO_STREAM_FAULTS, maxSegmentBytes: 1000 };
  readonly #prng = createPrng(7);

  constructor() {
    const { scheduler, faults } = this;
    const trace = { record: () => {} };
    this.network = new SimStreamNetwork({ scheduler, prng: this.#prng, trace, faults });
  }

  member(
    name: PeerName,
    identity: Partial<HandshakeIdentity> = {},
    overrides: Partial<MessengerOptions<Note>> = {},
  ): Member {
    const events: string[] = [];
    const handler: TransportHandler<Note> = {
      receive: (received) => member.receive(received),
      handleRequest: (received, context) => member.handleRequest(received, context),
      connectionChanged: (peer, connected) => {
        events.push(`${connected ? "connected" : "lost"} ${peer}`);
      },
    };
    const messenger = new Messenger<Note>({
      identity: {
        name,
        clusterKey: new Uint8Array(32).fill(1),
        ...SUPPORTED_PROTOCOL,
        ...identity,
      },
      registry: noteRegistry,
      network: this.network.host(name),
      clock: this.clock,
      log: SILENT_LOG,
      prng: this.#prng,
      randomBytes: (size) => randomBytes(this.#prng, size),
      handler,
      fail: (error) => {
        events.push(`bug: ${String(error)}`);
      },
      ...overrides,
    });
    const member: Member = {
      messenger,
      events,
      receive: ({ from, message }) => {
        events.push(`note ${from}: ${message.text}`);
      },
      handleRequest: async ({ message }) => {
        if (message.text === "fail") throw new ClusterError("STORE_FULL", "disk full");
        return note(message.text.toUpperCase());
      },
    };
    return member;
  }

  /** Creates members A and B, with a route from A to B. */
  async pair(): Promise<{ a: Member; b: Member }> {
    const [a, b] = [this.member(A), this.member(B)];
    await this.runUntilSettled(b.messenger.listen(B_ADDRESS));
    a.messenger.route(B, B_ADDRESS);
    return { a, b };
  }

  advanceClock(ms: number): Promise<unknown> {
    return this.scheduler.run(() => false, this.scheduler.nowMs + ms);
  }

  /** Advances virtual time until `promise` settles. Returns its value or its error code. */
  async runUntilSettled<T>(promise: Promise<T>, withinMs = 60_000): Promise<T | string> {
    let outcome: { value: T | string } | undefined;
    promise.then(
      (value) => {
        outcome = { value };
      },
      (error: unknown) => {
        outcome = { value: error instanceof ClusterError ? error.code : String(error) };
      },
    );
    await this.scheduler.run(() => outcome !== undefined, this.scheduler.nowMs + withinMs);
    return outcome === undefined ? "still waiting" : outcome.value;
  }

  /** Sends a request. Returns the response's text or the error code. */
  async request(from: Member, to: PeerName, text: string, timeoutMs = 1_000): Promise<string> {
    const response = await this.runUntilSettled(
      from.messenger.request(to, note(text), { timeoutMs }),
    );
    return typeof response === "string" ? response : response.message.text;
  }
}
