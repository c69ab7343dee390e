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
import type { Simulation } from "../engine/simulation.ts";
import type { SimStreamNetwork } from "../engine/stream-network.ts";
import { type HandlerAction, isPayloadOf, MAX_PAYLOAD_SIZE, type TestMessage } from "./protocol.ts";

/**
 * Tracks one messenger. Messages do not identify their connection, so per-connection limits and
 * ordering are checked against the number of streams that the messenger has had with each peer.
 */
export class MessengerTracker {
  readonly id: number;
  readonly name: PeerName;
  /** The addresses that this messenger has for its peers. */
  readonly routes = new Map<PeerName, string | undefined>();
  isClosing = false;
  readonly #streams = new Map<string, number>();
  readonly #unfinished = new Map<PeerName, { count: number; bytes: number }>();
  /** By sender: the last sequence number of each increasing subsequence of its notes. */
  readonly #subsequences = new Map<number, number[]>();

  constructor(id: number, name: PeerName) {
    this.id = id;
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
  addUnfinished(peer: PeerName, size: number, isRequest: boolean): string | undefined {
    const unfinished = this.#unfinished.get(peer) ?? { count: 0, bytes: 0 };
    this.#unfinished.set(peer, unfinished);
    unfinished.bytes += size + MESSAGE_OVERHEAD;
    unfinished.count += isRequest ? 1 : 0;
    const maxBytes = MAX_INBOUND_BYTES + MAX_PAYLOAD_SIZE + 2 * MESSAGE_OVERHEAD;
    const count = this.streamCount(peer);
    if (unfinished.count > count * MAX_CONCURRENT_REQUESTS)
      return `${unfinished.count} concurrent requests`;
    return unfinished.bytes > count * maxBytes ? `${unfinished.bytes} unfinished bytes` : undefined;
  }

  removeUnfinished(peer: PeerName, size: number, isRequest: boolean): void {
    const unfinished = this.#unfinished.get(peer);
    if (unfinished === undefined) return;
    unfinished.bytes -= size + MESSAGE_OVERHEAD;
    unfinished.count -= isRequest ? 1 : 0;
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
  readonly id: number;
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
  handlerOutcome: "responded" | ClusterErrorCode | undefined;
  /** The end of the grace period, on the handler's clock, if its messenger is closing. */
  closeDeadlineMs: number | undefined;
  /**
   * True if the handler finished early enough during a graceful close that its response must be
   * delivered.
   */
  mustBeDelivered: boolean;
  /** True if the request failed and no fault explains the failure. */
  hasFailedUnexpectedly: boolean;
}

export interface HandlerResult {
  readonly outcome: NonNullable<TrackedRequest["handlerOutcome"]>;
  readonly nowMs: number;
  /** Checked again, to detect buffer reuse while the handler ran. */
  readonly payload: Uint8Array;
}

export class TransportChecker {
  readonly reportViolation: (reason: string) => void;
  readonly #simulation: Simulation;
  readonly #streams: SimStreamNetwork;
  /** The current listening address of each node. */
  readonly addresses = new Map<PeerName, string>();
  readonly #pendingRequests = new Map<number, TrackedRequest>();
  readonly #requests = new Map<number, TrackedRequest>();
  readonly #runningRequests = new Map<MessengerTracker, Set<TrackedRequest>>();
  readonly #notes = new Set<string>();
  readonly #unavailableUntilMs = new Map<PeerName, number>();
  /** When each node last changed its route to each peer. */
  readonly #reroutedAtMs = new Map<string, number>();
  readonly #finishedNodes = new Set<PeerName>();
  #lastId = 0;
  #healedAtMs: number | undefined;

  constructor(simulation: Simulation, streams: SimStreamNetwork) {
    this.reportViolation = simulation.reportViolation;
    this.#simulation = simulation;
    this.#streams = streams;
  }

  get isOver(): boolean {
    return this.#healedAtMs !== undefined;
  }

  get finishedCount(): number {
    return this.#finishedNodes.size;
  }

  get pendingCount(): number {
    return this.#pendingRequests.size;
  }

  get #nowMs(): number {
    return this.#simulation.scheduler.nowMs;
  }

  heal(): void {
    this.#healedAtMs = this.#nowMs;
  }

  /** Forgets the pending requests of the node's previous incarnation. */
  onBoot(name: PeerName): void {
    this.#finishedNodes.delete(name);
    for (const request of this.#pendingRequests.values()) {
      if (request.from.name === name) this.#pendingRequests.delete(request.id);
    }
  }

  onOpening(name: PeerName): MessengerTracker {
    this.#unavailableUntilMs.set(name, Number.POSITIVE_INFINITY);
    this.#lastId += 1;
    const tracker = new MessengerTracker(this.#lastId, name);
    this.#runningRequests.set(tracker, new Set());
    return tracker;
  }

  onOpened(tracker: MessengerTracker, address: string | undefined): void {
    this.#unavailableUntilMs.set(tracker.name, this.#nowMs);
    if (address !== undefined) this.addresses.set(tracker.name, address);
  }

  onRouteChanged(tracker: MessengerTracker, peer: PeerName, address: string | undefined): void {
    if (tracker.routes.get(peer) === address) return;
    tracker.routes.set(peer, address);
    this.#reroutedAtMs.set(`${tracker.name} ${peer}`, this.#nowMs);
  }

  onClosing(tracker: MessengerTracker, deadlineMs: number): void {
    tracker.isClosing = true;
    this.#unavailableUntilMs.set(tracker.name, Number.POSITIVE_INFINITY);
    for (const request of this.#runningRequests.get(tracker) ?? [])
      request.closeDeadlineMs = deadlineMs;
  }

  requestSent(
    request: Omit<TrackedRequest, "id" | "sentAtMs" | keyof typeof NEW_REQUEST>,
  ): TrackedRequest {
    this.#lastId += 1;
    const tracked: TrackedRequest = {
      ...request,
      ...NEW_REQUEST,
      id: this.#lastId,
      sentAtMs: this.#nowMs,
    };
    this.#requests.set(tracked.id, tracked);
    this.#pendingRequests.set(tracked.id, tracked);
    return tracked;
  }

  /** Called when a handler starts. Returns the matching request. */
  handlerStarted(
    tracker: MessengerTracker,
    { from, message, payload }: InboundMessage<TestMessage>,
  ): TrackedRequest | undefined {
    const request = message.type === "request" ? this.#requests.get(message.id) : undefined;
    if (request === undefined || request.to !== tracker.name || request.from.name !== from) {
      this.reportViolation(
        `${tracker.name} received a ${message.type} that ${from} never sent to it`,
      );
      return undefined;
    }
    request.runCount += 1;
    if (request.runCount > 1) this.reportViolation(`request ${request.id} was handled twice`);
    this.#checkPayload(request, payload);
    this.#runningRequests.get(tracker)?.add(request);
    const excess = tracker.addUnfinished(from, request.size, true);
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
    const running = this.#runningRequests.get(tracker);
    running?.delete(request);
    tracker.removeUnfinished(request.from.name, request.size, true);
    this.#checkPayload(request, payload);
    request.handlerOutcome = outcome;
    if (request.closeDeadlineMs === undefined) return;
    const elapsedMs = this.#nowMs - request.sentAtMs;
    const remainingMs = Math.min(request.closeDeadlineMs - nowMs, request.timeoutMs - elapsedMs);
    const bytes = [...(running ?? [])].reduce((sum, { responseSize }) => sum + responseSize, 0);
    request.mustBeDelivered =
      remainingMs >= DELIVERY_MARGIN_MS && bytes + request.responseSize <= MAX_GUARANTEED_BYTES;
    this.#checkResponseDelivered(request);
  }

  requestSucceeded(
    request: TrackedRequest,
    { from, message, payload }: InboundMessage<TestMessage>,
  ): void {
    this.#pendingRequests.delete(request.id);
    const isMatching =
      message.type === "response" && message.id === request.id && from === request.to;
    if (!isMatching || !isPayloadOf(payload, responseKey(request), request.responseSize)) {
      this.reportViolation(`request ${request.id} to ${request.to} got the wrong response`);
    }
    if (request.handlerOutcome !== "responded")
      this.reportViolation(`request ${request.id} got a response that no handler sent`);
  }

  requestFailed(request: TrackedRequest, error: unknown, nowMs: number): void {
    this.#pendingRequests.delete(request.id);
    if (!isClusterError(error)) throw error;
    const { code } = error;
    const what = `request ${request.id} from ${request.from.name} to ${request.to} failed with ${code}`;
    if (!this.#hasCause(request, code, nowMs))
      this.reportViolation(`${what} without a known cause: ${error.message}`);
    request.hasFailedUnexpectedly =
      code !== request.handlerOutcome &&
      code !== "CANCELLED" &&
      !this.#hasRecentDisruption(request, true);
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
    const excess = tracker.addUnfinished(from, payload.byteLength, false);
    if (excess !== undefined)
      this.reportViolation(
        `${tracker.name} exceeded its inbound limit with ${excess} from ${from}`,
      );
  }

  /** Called when a node reaches a peer after healing. */
  onPeerReached(name: PeerName, peer: PeerName): void {
    if (this.#finishedNodes.has(name)) return;
    const elapsedMs = this.#nowMs - (this.#healedAtMs ?? 0);
    if (elapsedMs > RECONNECT_MS)
      this.reportViolation(`${name} took ${elapsedMs} ms after healing to reach ${peer}`);
  }

  onFinished(name: PeerName): void {
    this.#finishedNodes.add(name);
  }

  /**
   * Called both when the handler ends and when the request fails, which can happen in either order.
   */
  #checkResponseDelivered({
    id,
    from,
    to,
    mustBeDelivered,
    hasFailedUnexpectedly,
  }: TrackedRequest): void {
    if (!mustBeDelivered || !hasFailedUnexpectedly) return;
    this.reportViolation(
      `${to} closed without delivering its response to request ${id} from ${from.name}`,
    );
  }

  #checkPayload(request: TrackedRequest, payload: Uint8Array): void {
    if (!isPayloadOf(payload, request.id, request.size)) {
      this.reportViolation(`request ${request.id} has the wrong payload`);
    }
  }

  #hasCause(request: TrackedRequest, code: ClusterErrorCode, nowMs: number): boolean {
    if (code === "CANCELLED") return request.isCancelled;
    if (code === "TIMEOUT") return nowMs >= request.deadlineMs - 1;
    if (code === "OVERLOADED") return true;
    if (code === request.handlerOutcome) return true;
    if (code === "UNREACHABLE" && this.addresses.get(request.to) === undefined) return true;
    const isTransport =
      code === "CONNECTION_LOST" || code === "UNREACHABLE" || code === "INTERRUPTED";
    return isTransport && this.#hasRecentDisruption(request, false);
  }

  /**
   * Returns whether a recent event explains a failure. If the response had to be delivered
   * (`mustBeDelivered`), the peer's graceful close is not an explanation.
   */
  #hasRecentDisruption({ from, to, sentAtMs }: TrackedRequest, mustBeDelivered: boolean): boolean {
    const cutoffMs = sentAtMs - CHANGE_WINDOW_MS;
    const isRecent = (timeMs: number | undefined): boolean => (timeMs ?? 0) >= cutoffMs;
    return (
      // A paused process can explain any connection failure.
      this.#simulation.hasFault("pause") ||
      this.#nowMs - this.#streams.lastFaultAtMs < FAULT_WINDOW_MS ||
      from.isClosing ||
      isRecent(this.#unavailableUntilMs.get(from.name)) ||
      isRecent(this.#reroutedAtMs.get(`${from.name} ${to}`)) ||
      // A node without a route uses the connection that its peer opened.
      isRecent(this.#reroutedAtMs.get(`${to} ${from.name}`)) ||
      (!mustBeDelivered && isRecent(this.#unavailableUntilMs.get(to))) ||
      (!mustBeDelivered && from.routes.get(to) !== this.addresses.get(to))
    );
  }
}

const NEW_REQUEST = {
  isCancelled: false,
  runCount: 0,
  handlerOutcome: undefined,
  closeDeadlineMs: undefined,
  mustBeDelivered: false,
  hasFailedUnexpectedly: false,
} as const;

/** Makes the response's payload differ from the request's. */
export function responseKey(request: TrackedRequest): number {
  return request.id + 2 ** 31;
}
