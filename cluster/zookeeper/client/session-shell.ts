/**
 * Performs the network and timer I/O for the session state machine (session-core.ts). Events are
 * processed in batches, never inside a socket callback, so all requests issued in one event loop
 * iteration share one write.
 *
 * Responses, watch events and status changes are delivered in order. A response settles a promise,
 * whose continuation runs later, so an event that follows a response is deferred to the next
 * iteration.
 */
import { assert, unreachable } from "../../base/assert.ts";
import { type Clock, STALL_THRESHOLD_MS, type Timer } from "../../base/clock.ts";
import { messageOf } from "../../base/error.ts";
import type { ByteStream, StreamNetwork } from "../../net/stream.ts";
import { PacketDecoder } from "../protocol/packets.ts";
import type { EventType } from "../protocol/records.ts";
import { stepSession, wakeAtMs } from "./session-core.ts";
import type {
  AttemptId,
  Outcome,
  RequestId,
  SessionEffect,
  SessionEvent,
  SessionState,
  SessionStatus,
} from "./session-state.ts";
import type { Watcher } from "./watch-table.ts";

export interface SessionListener {
  /** A request has completed or failed. */
  replied(id: RequestId, outcome: Outcome): void;
  notified(watchers: readonly Watcher[], event: { type: EventType; path: string }): void;
  statusChanged(status: SessionStatus, reason: string): void;
}

interface Connection {
  readonly attempt: AttemptId;
  readonly abort: AbortController;
  stream: ByteStream | undefined;
  /** Packets to write after the current batch of events. */
  chunks: Uint8Array[];
}

type Delivery = Extract<SessionEffect, { type: "reply" | "notify" | "statusChanged" }>;

export class SessionShell {
  readonly #state: SessionState;
  readonly #network: StreamNetwork;
  readonly #clock: Clock;
  readonly #listener: SessionListener;
  readonly #maxResponseSize: number;
  #events: SessionEvent[] = [];
  #isProcessingScheduled = false;
  #deliveries: Delivery[] = [];
  #isDeliveryScheduled = false;
  #connection: Connection | undefined;
  #wakeup: { readonly atMs: number; readonly timer: Timer } | undefined;

  constructor(options: {
    state: SessionState;
    network: StreamNetwork;
    clock: Clock;
    listener: SessionListener;
    maxResponseSize: number;
  }) {
    this.#state = options.state;
    this.#network = options.network;
    this.#clock = options.clock;
    this.#listener = options.listener;
    this.#maxResponseSize = options.maxResponseSize;
    this.#scheduleProcessing();
  }

  submit(event: SessionEvent): void {
    this.#events.push(event);
    this.#scheduleProcessing();
  }

  #scheduleProcessing(): void {
    if (this.#isProcessingScheduled) return;
    this.#isProcessingScheduled = true;
    this.#clock.soon(() => this.#processEvents());
  }

  #processEvents(): void {
    this.#isProcessingScheduled = false;
    const events = this.#events;
    this.#events = [];
    const nowMs = this.#clock.nowMs();
    const lateness = nowMs - (this.#wakeup?.atMs ?? nowMs);
    const lateMs = lateness > STALL_THRESHOLD_MS ? lateness : 0;
    // Process the tick first, so that a stall extends the timeouts before they are checked.
    if (lateness >= 0) this.#perform(stepSession(this.#state, { type: "tick", lateMs }, nowMs));
    for (const event of events) this.#perform(stepSession(this.#state, event, nowMs));
    this.#write();
    this.#scheduleWake(nowMs);
    if (!this.#isDeliveryScheduled) this.#deliver();
  }

  /** An early wakeup is harmless, so a pending timer is replaced only by an earlier one. */
  #scheduleWake(nowMs: number): void {
    const atMs = wakeAtMs(this.#state);
    const hasEnded = atMs === Number.POSITIVE_INFINITY;
    const isTimerEarlier =
      this.#wakeup !== undefined && this.#wakeup.atMs > nowMs && this.#wakeup.atMs <= atMs;
    if (isTimerEarlier && !hasEnded) return;
    this.#wakeup?.timer.cancel();
    this.#wakeup = undefined;
    if (hasEnded) return; // Leave no timer that would keep the process alive.
    const timer = this.#clock.after(Math.max(0, atMs - nowMs), () => this.#scheduleProcessing());
    this.#wakeup = { atMs, timer };
  }

  #perform(effects: readonly SessionEffect[]): void {
    for (const effect of effects) {
      switch (effect.type) {
        case "connect":
          this.#connect(effect.attempt, effect.server);
          break;
        case "disconnect":
          this.#disconnect(effect.attempt);
          break;
        case "send":
          if (this.#connection?.attempt === effect.attempt) {
            this.#connection.chunks.push(effect.packet);
          }
          break;
        case "reply":
        case "notify":
        case "statusChanged":
          this.#deliveries.push(effect);
          break;
        default:
          unreachable(effect, "effect");
      }
    }
  }

  #connect(attempt: AttemptId, server: string): void {
    assert(this.#connection === undefined, "previous connection is still open");
    const abort = new AbortController();
    const connection: Connection = { attempt, abort, stream: undefined, chunks: [] };
    this.#connection = connection;
    this.#network.connect(server, abort.signal).then(
      (stream) => this.#onConnected(connection, stream),
      (error: unknown) => {
        const reason = messageOf(error);
        this.submit({ type: "disconnected", attempt, reason });
      },
    );
  }

  #onConnected(connection: Connection, stream: ByteStream): void {
    if (this.#connection !== connection) {
      stream.destroy();
      return;
    }
    const { attempt } = connection;
    const decoder = new PacketDecoder(this.#maxResponseSize);
    connection.stream = stream;
    stream.start({
      data: (chunk) => this.#onData(connection, decoder, chunk),
      drain: () => {},
      close: (reason) => this.submit({ type: "disconnected", attempt, reason }),
    });
    this.submit({ type: "connected", attempt });
  }

  #onData(connection: Connection, decoder: PacketDecoder, chunk: Uint8Array): void {
    if (this.#connection !== connection) return;
    const { attempt } = connection;
    try {
      decoder.push(chunk);
      for (let packet = decoder.next(); packet !== undefined; packet = decoder.next()) {
        this.submit({ type: "packetReceived", attempt, packet });
      }
    } catch (error) {
      const reason = messageOf(error);
      this.submit({ type: "disconnected", attempt, reason });
    }
  }

  #disconnect(attempt: AttemptId): void {
    if (this.#connection?.attempt !== attempt) return;
    const { stream, abort } = this.#connection;
    this.#connection = undefined;
    abort.abort();
    stream?.destroy();
  }

  #write(): void {
    const connection = this.#connection;
    if (connection?.stream === undefined || connection.chunks.length === 0) return;
    connection.stream.write(connection.chunks);
    connection.chunks = [];
  }

  #deliver(): void {
    this.#isDeliveryScheduled = false;
    const deliveries = this.#deliveries;
    let hasReplied = false;
    let count = 0;
    for (; count < deliveries.length; count++) {
      const delivery = deliveries[count] as Delivery;
      if (delivery.type === "reply") hasReplied = true;
      else if (hasReplied) break;
      this.#dispatch(delivery);
    }
    this.#deliveries = deliveries.slice(count);
    if (this.#deliveries.length === 0) return;
    this.#isDeliveryScheduled = true;
    this.#clock.soon(() => this.#deliver());
  }

  #dispatch(delivery: Delivery): void {
    switch (delivery.type) {
      case "reply":
        this.#listener.replied(delivery.id, delivery.outcome);
        break;
      case "notify":
        this.#listener.notified(delivery.watchers, delivery.event);
        break;
      case "statusChanged":
        this.#listener.statusChanged(delivery.status, delivery.reason);
        break;
      default:
        unreachable(delivery, "delivery");
    }
  }
}
