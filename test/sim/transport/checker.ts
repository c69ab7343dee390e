/**
 * Observes every node of the transport scenario and checks that:
 *
 * - each response matches its request, and each failure has a known cause;
 * - requests and notes (one-way messages) are delivered at most once;
 * - notes on one connection arrive in order, and flow-control limits hold;
 * - a graceful close delivers every response that is ready in time;
 * - all nodes can communicate soon after healing.
 *
 * The nodes check deadlines themselves, on their own clocks.
 */
import { type ClusterErrorCode, isClusterError } from "../../../cluster/base/error.ts";
import type { PeerName } from "../../../cluster/base/ids.ts";
import { MAX_CONCURRENT_REQUESTS, MAX_INBOUND_BYTES } from "../../../cluster/net/request-server.ts";
import { type InboundMessage, MESSAGE_OVERHEAD } from "../../../cluster/net/transport.ts";
import { type HandlerAction, isPayloadOf, MAX_PAYLOAD_SIZE, type TestMessage } from "./protocol.ts";

/**
 * Tracks one messenger. Messages do not identify their connection, so per-connection limits and
 * ordering are checked against the number of streams that the messenger has had with each peer.
 */
export class MessengerTracker {
  readonly number: number;
  readonly name: PeerName;
  /** The addresses that this messenger has for its peers. */
  readonly routes = new Map<PeerName, string | undefined>();
  isClosing = false;
  readonly #streams = new Map<string, number>();
  readonly #held = new Map<PeerName, { count: number; bytes: number }>();
  /** By sender: the last sequence number of each increasing subsequence of its notes. */
  readonly #subsequences = new Map<number, number[]>();

  constructor(number: number, name: PeerName) {
    this.number = number;
    this.name = name;
  }

  addStream(peer: string): void {
    this.#streams.set(peer, this.streamCount(peer) + 1);
  }

  streamCount(peer: string): number {
    return this.#streams.get(peer) ?? 0;
  }

  /**
   * Counts a delivered message as unfinished. Returns a description if that exceeds a flow-control
   * limit.
   */
  hold(peer: PeerName, size: number, isRequest: boolean): string | undefined {
    const held = this.#held.get(peer) ?? { count: 0, bytes: 0 };
    this.#held.set(peer, held);
    held.bytes += size + MESSAGE_OVERHEAD;
    held.count += isRequest ? 1 : 0;
    const maxBytes = MAX_INBOUND_BYTES + MAX_PAYLOAD_SIZE + 2 * MESSAGE_OVERHEAD;
    const count = this.streamCount(peer);
    if (held.count > count * MAX_CONCURRENT_REQUESTS) return `${held.count} concurrent requests`;
    return held.bytes > count * maxBytes ? `${held.bytes} unfinished bytes` : undefined;
  }

  release(peer: PeerName, size: number, isRequest: boolean): void {
    const held = this.#held.get(peer);
    if (held === undefined) return;
    held.bytes -= size + MESSAGE_OVERHEAD;
    held.count -= isRequest ? 1 : 0;
  }

  /**
   * Returns whether the notes so far can be split into one increasing subsequence per connection.
   */
  isInOrder(peer: PeerName, sender: number, sequence: number): boolean {
    const subsequences = this.#subsequences.get(sender) ?? [];
    this.#subsequences.set(sender, subsequences);
    // Extending the subsequence with the highest smaller number minimizes their count.
    const before = subsequences.filter((latest) => latest < sequence);
    if (before.length === 0) subsequences.push(sequence);
    else subsequences[subsequences.indexOf(Math.max(...before))] = sequence;
    return subsequences.length <= this.streamCount(peer);
  }
}

/** A fault can break or prevent a connection for this long afterwards. */
const FAULT_WINDOW_MS = 8_000;
/** Requests may fail for this long around a close or an address change. */
const CHANGE_WINDOW_MS = 1_000;
/** A response that is ready this long before all deadlines must be delivered. */
const DELIVERY_MARGIN_MS = 2_000;
/** Pending response bytes above which delivery is no longer guaranteed. */
const MAX_GUARANTEED_BYTES = 4 << 20;
/** Time allowed after healing to detect dead connections and to finish reopening. */
const RECONNECT_MS = 30_000;

export interface TrackedRequest {
  readonly number: number;
  readonly from: MessengerTracker;
  readonly to: PeerName;
  readonly action: HandlerAction;
  readonly holdMs: number;
  readonly size: number;
  readonly responseSize: number;
  readonly sentAtMs: number;
  readonly timeoutMs: number;
  /** On the sender's clock. */
  readonly deadlineMs: number;
  isCancelled: boolean;
  runCount: number;
  /** The result of the handler. */
  ended: "responded" | ClusterErrorCode | undefined;
  /** The end of the grace period, on the handler's clock, if its messenger is closing. */
  closeDeadlineMs: number | undefined;
  /**
   * True if the handler finished early enough during a graceful close that its response must be
   * delivered.
   */
  isOwed: boolean;
  /** True if the request failed and no fault explains the failure. */
  isMissed: boolean;
}

export interface HandlerResult {
  readonly outcome: NonNullable<TrackedRequest["ended"]>;
  readonly nowMs: number;
  /** Checked again, to detect buffer reuse while the handler ran. */
  readonly payload: Uint8Array;
}

export interface CheckerOptions {
  reportViolation(reason: string): void;
  /** True simulated time. */
  nowMs(): number;
  lastFaultMs(): number;
  /** If processes may be paused, any connection failure is tolerated. */
  readonly hasPauses: boolean;
}

export class TransportChecker {
  readonly #options: CheckerOptions;
  /** The current listening address of each node. */
  readonly addresses = new Map<PeerName, string>();
  readonly #waiting = new Map<number, TrackedRequest>();
  readonly #requests = new Map<number, TrackedRequest>();
  readonly #running = new Map<MessengerTracker, Set<TrackedRequest>>();
  readonly #notes = new Set<string>();
  readonly #unavailableUntilMs = new Map<PeerName, number>();
  /** When each node last changed its route to each peer. */
  readonly #reroutedMs = new Map<string, number>();
  readonly #finished = new Set<PeerName>();
  #lastNumber = 0;
  #healedAtMs: number | undefined;

  constructor(options: CheckerOptions) {
    this.#options = options;
  }

  get isOver(): boolean {
    return this.#healedAtMs !== undefined;
  }

  get finishedCount(): number {
    return this.#finished.size;
  }

  get waitingCount(): number {
    return this.#waiting.size;
  }

  heal(): void {
    this.#healedAtMs = this.#options.nowMs();
  }

  reportViolation(reason: string): void {
    this.#options.reportViolation(reason);
  }

  /** Forgets the pending requests of the node's previous incarnation. */
  booted(name: PeerName): void {
    this.#finished.delete(name);
    for (const request of this.#waiting.values()) {
      if (request.from.name === name) this.#waiting.delete(request.number);
    }
  }

  opening(name: PeerName): MessengerTracker {
    this.#unavailableUntilMs.set(name, Number.POSITIVE_INFINITY);
    this.#lastNumber += 1;
    const tracker = new MessengerTracker(this.#lastNumber, name);
    this.#running.set(tracker, new Set());
    return tracker;
  }

  opened(tracker: MessengerTracker, address: string | undefined): void {
    this.#unavailableUntilMs.set(tracker.name, this.#options.nowMs());
    if (address !== undefined) this.addresses.set(tracker.name, address);
  }

  routed(tracker: MessengerTracker, peer: PeerName, address: string | undefined): void {
    if (tracker.routes.get(peer) === address) return;
    tracker.routes.set(peer, address);
    this.#reroutedMs.set(`${tracker.name} ${peer}`, this.#options.nowMs());
  }

  closing(tracker: MessengerTracker, deadlineMs: number): void {
    tracker.isClosing = true;
    this.#unavailableUntilMs.set(tracker.name, Number.POSITIVE_INFINITY);
    for (const request of this.#running.get(tracker) ?? []) request.closeDeadlineMs = deadlineMs;
  }

  requestSent(
    request: Omit<TrackedRequest, "number" | "sentAtMs" | keyof typeof NEW_REQUEST>,
  ): TrackedRequest {
    this.#lastNumber += 1;
    const tracked: TrackedRequest = {
      ...request,
      ...NEW_REQUEST,
      number: this.#lastNumber,
      sentAtMs: this.#options.nowMs(),
    };
    this.#requests.set(tracked.number, tracked);
    this.#waiting.set(tracked.number, tracked);
    return tracked;
  }

  /** Called when a handler starts. Returns the matching request. */
  handlerStarted(
    tracker: MessengerTracker,
    { from, message, payload }: InboundMessage<TestMessage>,
  ): TrackedRequest | undefined {
    const request = message.type === "request" ? this.#requests.get(message.number) : undefined;
    if (request === undefined || request.to !== tracker.name || request.from.name !== from) {
      this.reportViolation(
        `${tracker.name} received a ${message.type} that ${from} never sent to it`,
      );
      return undefined;
    }
    request.runCount += 1;
    if (request.runCount > 1) this.reportViolation(`request ${request.number} was handled twice`);
    this.#checkPayload(request, payload);
    this.#running.get(tracker)?.add(request);
    const excess = tracker.hold(from, request.size, true);
    if (excess !== undefined)
      this.reportViolation(
        `${tracker.name} exceeded its inbound limit with ${excess} from ${from}`,
      );
    return request;
  }

  /** Called when a handler ends. `nowMs` is on the handler's clock. */
  handlerEnded(
    tracker: MessengerTracker,
    request: TrackedRequest,
    { outcome, nowMs, payload }: HandlerResult,
  ): void {
    const running = this.#running.get(tracker);
    running?.delete(request);
    tracker.release(request.from.name, request.size, true);
    this.#checkPayload(request, payload);
    request.ended = outcome;
    if (request.closeDeadlineMs === undefined) return;
    const elapsedMs = this.#options.nowMs() - request.sentAtMs;
    const leftMs = Math.min(request.closeDeadlineMs - nowMs, request.timeoutMs - elapsedMs);
    const bytes = [...(running ?? [])].reduce((sum, { responseSize }) => sum + responseSize, 0);
    request.isOwed =
      leftMs >= DELIVERY_MARGIN_MS && bytes + request.responseSize <= MAX_GUARANTEED_BYTES;
    this.#checkResponseDelivered(request);
  }

  requestSucceeded(
    request: TrackedRequest,
    { from, message, payload }: InboundMessage<TestMessage>,
  ): void {
    this.#waiting.delete(request.number);
    const isRight =
      message.type === "response" && message.number === request.number && from === request.to;
    if (!isRight || !isPayloadOf(payload, responseKey(request), request.responseSize)) {
      this.reportViolation(`request ${request.number} to ${request.to} got the wrong response`);
    }
    if (request.ended !== "responded")
      this.reportViolation(`request ${request.number} got a response that no handler sent`);
  }

  requestFailed(request: TrackedRequest, error: unknown, nowMs: number): void {
    this.#waiting.delete(request.number);
    if (!isClusterError(error)) throw error;
    const { code } = error;
    const what = `request ${request.number} from ${request.from.name} to ${request.to} failed with ${code}`;
    if (!this.#hasCause(request, code, nowMs))
      this.reportViolation(`${what} without a known cause: ${error.message}`);
    request.isMissed =
      code !== request.ended && code !== "CANCELLED" && !this.#isExcused(request, true);
    this.#checkResponseDelivered(request);
  }

  noteReceived(
    tracker: MessengerTracker,
    { from, message, payload }: InboundMessage<TestMessage>,
  ): void {
    if (message.type !== "note") {
      this.reportViolation(`${tracker.name} received ${message.type} from ${from} as a note`);
      return;
    }
    const { sequence } = message;
    const name = `note ${sequence} from ${from} (${message.sender}) to ${tracker.name}`;
    if (this.#notes.has(name)) this.reportViolation(`${name} arrived twice`);
    this.#notes.add(name);
    if (!tracker.isInOrder(from, message.sender, sequence))
      this.reportViolation(`${name} arrived out of order`);
    if (!isPayloadOf(payload, sequence, payload.byteLength))
      this.reportViolation(`${name} is corrupt`);
    const excess = tracker.hold(from, payload.byteLength, false);
    if (excess !== undefined)
      this.reportViolation(
        `${tracker.name} exceeded its inbound limit with ${excess} from ${from}`,
      );
  }

  /** Called when a node reaches a peer after healing. */
  reached(name: PeerName, peer: PeerName): void {
    if (this.#finished.has(name)) return;
    const tookMs = this.#options.nowMs() - (this.#healedAtMs ?? 0);
    if (tookMs > RECONNECT_MS)
      this.reportViolation(`${name} took ${tookMs} ms after healing to reach ${peer}`);
  }

  finished(name: PeerName): void {
    this.#finished.add(name);
  }

  /**
   * Called both when the handler ends and when the request fails, which can happen in either order.
   */
  #checkResponseDelivered({ number, from, to, isOwed, isMissed }: TrackedRequest): void {
    if (!isOwed || !isMissed) return;
    this.reportViolation(
      `${to} closed without delivering its response to request ${number} from ${from.name}`,
    );
  }

  #checkPayload(request: TrackedRequest, payload: Uint8Array): void {
    if (!isPayloadOf(payload, request.number, request.size)) {
      this.reportViolation(`request ${request.number} has the wrong payload`);
    }
  }

  #hasCause(request: TrackedRequest, code: ClusterErrorCode, nowMs: number): boolean {
    if (code === "CANCELLED") return request.isCancelled;
    if (code === "TIMEOUT") return nowMs >= request.deadlineMs - 1;
    if (code === "OVERLOADED") return true;
    if (code === request.ended) return true;
    if (code === "UNREACHABLE" && this.addresses.get(request.to) === undefined) return true;
    const isTransport =
      code === "CONNECTION_LOST" || code === "UNREACHABLE" || code === "INTERRUPTED";
    return isTransport && this.#isExcused(request, false);
  }

  /**
   * Returns whether a recent event explains a failure. If the response had to be delivered
   * (`isOwed`), the peer's graceful close is not an explanation.
   */
  #isExcused({ from, to, sentAtMs }: TrackedRequest, isOwed: boolean): boolean {
    const { hasPauses, lastFaultMs, nowMs } = this.#options;
    const sinceMs = sentAtMs - CHANGE_WINDOW_MS;
    const isLater = (timeMs: number | undefined): boolean => (timeMs ?? 0) >= sinceMs;
    return (
      hasPauses ||
      nowMs() - lastFaultMs() < FAULT_WINDOW_MS ||
      from.isClosing ||
      isLater(this.#unavailableUntilMs.get(from.name)) ||
      isLater(this.#reroutedMs.get(`${from.name} ${to}`)) ||
      // A node without a route uses the connection that its peer opened.
      isLater(this.#reroutedMs.get(`${to} ${from.name}`)) ||
      (!isOwed && isLater(this.#unavailableUntilMs.get(to))) ||
      (!isOwed && from.routes.get(to) !== this.addresses.get(to))
    );
  }
}

const NEW_REQUEST = {
  isCancelled: false,
  runCount: 0,
  ended: undefined,
  closeDeadlineMs: undefined,
  isOwed: false,
  isMissed: false,
} as const;

/** Makes the response's payload differ from the request's. */
export function responseKey(request: TrackedRequest): number {
  return request.number + 2 ** 31;
}
