/**
 * The `transport` scenario: production messengers on simulated TCP streams, under partitions,
 * clogs, resets, pauses, crashes and graceful restarts.
 */

import {
  ClusterError,
  type ClusterErrorCode,
  isClusterError,
} from "../../../cluster/base/error.ts";
import { type PeerName, peerName } from "../../../cluster/base/ids.ts";
import {
  forkPrng,
  type Prng,
  randomBetween,
  randomBytes,
  randomChance,
  randomPick,
} from "../../../cluster/base/prng.ts";
import { parseAddress } from "../../../cluster/net/address.ts";
import { Messenger } from "../../../cluster/net/messenger.ts";
import type { ByteStream, StreamNetwork } from "../../../cluster/net/stream.ts";
import type {
  InboundMessage,
  OutboundMessage,
  RequestContext,
} from "../../../cluster/net/transport.ts";
import { CodecError } from "../../../cluster/wire/codec-error.ts";
import { SUPPORTED_PROTOCOL } from "../../../cluster/wire/handshake.ts";
import { randomExponential } from "../../harness/exponential.ts";
import { type SimEnv, sleep } from "../engine/process.ts";
import type { Scenario, Simulation, Workload } from "../engine/simulation.ts";
import { interceptStream } from "../engine/stream.ts";
import { PROCESS_AND_STREAM_FAULTS } from "../engine/swarm.ts";
import {
  type MessengerTracker,
  responseKey,
  type TrackedRequest,
  TransportChecker,
} from "./checker.ts";
import {
  HANDLER_ACTIONS,
  type InjectedBug,
  MAX_PAYLOAD_SIZE,
  payloadOf,
  type TestMessage,
  testRegistry,
} from "./protocol.ts";

/** Small segments are paired with small payloads, to bound the number of events. */
const SHAPES = [
  { maxSegmentBytes: 40, maxPayloadSize: 200 },
  { maxSegmentBytes: 1_500, maxPayloadSize: 100_000 },
  { maxSegmentBytes: 64 << 10, maxPayloadSize: MAX_PAYLOAD_SIZE },
] as const;

export function transport(injectedBug: InjectedBug = "none"): Scenario {
  return {
    name: injectedBug === "none" ? "transport" : `transport-${injectedBug}`,
    description:
      injectedBug === "none"
        ? "messengers over simulated streams"
        : `the transport scenario with the bug ${injectedBug}`,
    tolerates: PROCESS_AND_STREAM_FAULTS,
    build: (simulation) => build(simulation, injectedBug),
  };
}

function build(simulation: Simulation, injectedBug: InjectedBug): Workload {
  const memberCount = simulation.choose("members", 2, 4);
  const clientCount = simulation.choose("clients", 0, 1);
  const shape = SHAPES[simulation.choose("shape", 0, SHAPES.length - 1)] ?? SHAPES[0];
  const load: Load = {
    thinkMsMean: simulation.choose("think ms", 5, 80),
    holdMsMean: simulation.choose("hold ms", 1, 1_000),
    maxPayloadSize: shape.maxPayloadSize,
  };
  const streams = simulation.streamNetwork(shape);
  const checker = new TransportChecker(simulation, streams);
  const members = Array.from({ length: memberCount }, (_, index) => peerName(`osd.${index}`));
  const clients = Array.from({ length: clientCount }, (_, index) => peerName(`client.${index}`));
  const allNodes = [...members, ...clients];
  for (const name of allNodes) {
    const isClient = clients.includes(name);
    const peers = (isClient ? members : allNodes).filter((peer) => peer !== name);
    simulation.process<TestMessage>({
      name,
      streams,
      boot: (env) => new TransportNode({ env, checker, peers, isClient, load, injectedBug }).run(),
    });
  }
  return {
    finish: () => checker.heal(),
    isConverged: () => checker.finishedCount === allNodes.length && checker.pendingCount === 0,
  };
}

/** Tolerance for deadlines, because timers round up. */
const SLACK_MS = 20;
const PORTS = [6800, 6801];
const REOPEN_MS_MEAN = 200;
const FINAL_TIMEOUT_MS = 3_000;
const FINAL_PAUSE_MS = 100;
const MAX_HOLD_MS = 3_000;
const MAX_BURST = 600;
const CHUNK_LOSS_CHANCE = 0.001;

interface Load {
  readonly thinkMsMean: number;
  readonly holdMsMean: number;
  /** Maximum payload size. Most payloads are much smaller. */
  readonly maxPayloadSize: number;
}

interface NodeOptions {
  readonly env: SimEnv<TestMessage>;
  readonly checker: TransportChecker;
  readonly peers: readonly PeerName[];
  /** Clients do not listen. Peers reach them over the connections that they open. */
  readonly isClient: boolean;
  readonly load: Load;
  readonly injectedBug: InjectedBug;
}

interface OpenMessenger {
  readonly tracker: MessengerTracker;
  readonly messenger: Messenger<TestMessage>;
  readonly streams: Set<ByteStream>;
  readonly sequences: Map<PeerName, number>;
}

/**
 * Workload of the transport scenario. Each node runs a production messenger and sends requests and
 * one-way notes, sometimes in bursts. Occasionally it drops a route, or closes and reopens its
 * messenger.
 */
class TransportNode {
  readonly #options: NodeOptions;
  readonly #prng: Prng;

  constructor(options: NodeOptions) {
    this.#options = options;
    this.#prng = forkPrng(options.env.prng);
  }

  async run(): Promise<void> {
    const { env, checker, peers, isClient, load } = this.#options;
    checker.onBoot(env.name);
    let current = await this.#open();
    while (!checker.isOver) {
      await this.#sleep(randomExponential(this.#prng, load.thinkMsMean));
      if (randomChance(this.#prng, 0.01)) current = await this.#reopen(current);
      else this.#runRandomAction(current);
    }
    for (;;) {
      await Promise.all(peers.map((peer) => this.#pingUntilReachable(current, peer)));
      checker.onFinished(env.name);
      // A client must keep reconnecting, or a peer that has reopened could not reach it.
      if (!isClient) return;
      await this.#sleep(FINAL_PAUSE_MS);
    }
  }

  async #open(): Promise<OpenMessenger> {
    const { env, checker, peers, isClient } = this.#options;
    const { name, clock, log } = env;
    const tracker = checker.onOpening(name);
    const streams = new Set<ByteStream>();
    const messenger: Messenger<TestMessage> = new Messenger({
      identity: { name, clusterKey: new Uint8Array(32).fill(1), ...SUPPORTED_PROTOCOL },
      registry: testRegistry,
      network: this.#trackStreams(tracker, streams),
      clock,
      log,
      prng: forkPrng(this.#prng),
      randomBytes: (size) => randomBytes(this.#prng, size),
      handler: {
        receive: (received) => this.#receive(tracker, received),
        handleRequest: (received, context) => this.#handleRequest(current, received, context),
        connectionChanged: (peer, connected, reason) =>
          log.debug(connected ? "connected" : "lost", { peer, reason }),
      },
      fail: (error) => env.exit(error),
    });
    const current: OpenMessenger = { tracker, messenger, streams, sequences: new Map() };
    const port = randomPick(this.#prng, PORTS);
    const address = isClient ? undefined : await messenger.listen(`${name}:${port}`);
    checker.onOpened(tracker, address);
    for (const peer of peers) this.#route(current, peer);
    return current;
  }

  /** Closes the messenger under load, uses it during and after the close, then opens a new one. */
  async #reopen(old: OpenMessenger): Promise<OpenMessenger> {
    const { env, checker, injectedBug } = this.#options;
    const graceMs = randomPick(this.#prng, [500, 3_000, 5_000]);
    env.log.debug("closing", { graceMs });
    checker.onClosing(old.tracker, env.clock.nowMs() + graceMs);
    const closed = this.#mustSettle(old.messenger.close(graceMs), graceMs, "a graceful close");
    if (injectedBug === "early-end") for (const stream of old.streams) stream.destroy();
    this.#runRandomAction(old);
    await closed;
    this.#runRandomAction(old);
    await this.#sleep(randomExponential(this.#prng, REOPEN_MS_MEAN));
    return this.#open();
  }

  /** Wraps the network to track the messenger's streams. */
  #trackStreams(tracker: MessengerTracker, streams: Set<ByteStream>): StreamNetwork {
    const { env, injectedBug } = this.#options;
    const track = (peerAddress: string, stream: ByteStream): ByteStream => {
      tracker.addStream(parseAddress(peerAddress).host);
      streams.add(stream);
      if (injectedBug !== "lost-chunk") return stream;
      return interceptStream(stream, () => !randomChance(this.#prng, CHUNK_LOSS_CHANCE));
    };
    return {
      listen: (address, accept) =>
        env.streams.listen(address, (stream) => accept(track(stream.remoteAddress, stream))),
      connect: async (address, signal) =>
        track(address, await env.streams.connect(address, signal)),
    };
  }

  #runRandomAction(current: OpenMessenger): void {
    const { peers } = this.#options;
    const peer = randomPick(this.#prng, peers);
    const chance = randomBetween(this.#prng, 1, 1_000);
    if (chance <= 20) this.#dropRoute(current, peer);
    else if (chance <= 120) for (const each of peers) this.#route(current, each);
    else if (chance <= 124) this.#burst(() => this.#sendRandomRequest(current, peer));
    else if (chance <= 128) this.#burst(() => this.#sendNote(current, peer));
    else if (chance <= 400) this.#sendNote(current, peer);
    else this.#sendRandomRequest(current, peer);
  }

  #burst(action: () => void): void {
    for (let remaining = randomBetween(this.#prng, 2, MAX_BURST); remaining > 0; remaining--)
      action();
  }

  #route(current: OpenMessenger, peer: PeerName): void {
    const { checker } = this.#options;
    const address = checker.addresses.get(peer);
    checker.onRouteChanged(current.tracker, peer, address);
    current.messenger.route(peer, address);
  }

  #dropRoute(current: OpenMessenger, peer: PeerName): void {
    this.#options.checker.onRouteChanged(current.tracker, peer, undefined);
    current.messenger.route(peer, undefined);
  }

  #sendNote({ tracker, messenger, sequences }: OpenMessenger, peer: PeerName): void {
    const sequence = (sequences.get(peer) ?? 0) + 1;
    sequences.set(peer, sequence);
    const holdMs = Math.floor(this.#drawHoldMs());
    const payload = payloadOf(sequence, this.#drawSize());
    messenger.send(peer, {
      message: { type: "note", sender: tracker.id, sequence, holdMs },
      payload: this.#maybeSplit(payload),
    });
  }

  #receive(tracker: MessengerTracker, received: InboundMessage<TestMessage>): void | Promise<void> {
    const { checker } = this.#options;
    const { from, message, payload } = received;
    checker.noteReceived(tracker, received);
    const finish = (): void => tracker.removeUnfinished(from, payload.byteLength, false);
    if (message.type !== "note" || message.holdMs === 0) return finish();
    return this.#sleep(message.holdMs).then(finish);
  }

  #sendRandomRequest(current: OpenMessenger, peer: PeerName): void {
    const prng = this.#prng;
    const timeoutMs = randomChance(prng, 0.3) ? randomExponential(prng, 100) + 0.1 : 5_000;
    const controller = new AbortController();
    const request = this.#newRequest(current, peer, {
      action: randomChance(prng, 0.8) ? "respond" : randomPick(prng, HANDLER_ACTIONS),
      holdMs: this.#drawHoldMs(),
      timeoutMs,
    });
    const cancel = (): void => {
      request.isCancelled = true;
      controller.abort();
    };
    if (randomChance(prng, 0.01)) cancel();
    else if (randomChance(prng, 0.15)) {
      this.#options.env.clock.after(randomExponential(prng, 50), cancel);
    }
    void this.#request(current, request, controller.signal);
  }

  #newRequest(
    { tracker }: OpenMessenger,
    to: PeerName,
    plan: Pick<TrackedRequest, "action" | "holdMs" | "timeoutMs">,
  ): TrackedRequest {
    const { env, checker } = this.#options;
    return checker.requestSent({
      from: tracker,
      to,
      ...plan,
      size: this.#drawSize(),
      responseSize: this.#drawSize(),
      deadlineMs: env.clock.nowMs() + plan.timeoutMs,
    });
  }

  /** Returns true if the request succeeded. */
  async #request(
    { messenger }: OpenMessenger,
    request: TrackedRequest,
    signal?: AbortSignal,
  ): Promise<boolean> {
    const { env, checker } = this.#options;
    const { id, action, to, size, timeoutMs } = request;
    const response = messenger.request(
      to,
      { message: { type: "request", id, action }, payload: this.#maybeSplit(payloadOf(id, size)) },
      { timeoutMs, ...(signal && { signal }) },
    );
    try {
      const received = await this.#mustSettle(response, timeoutMs, `request ${id}`);
      checker.requestSucceeded(request, received);
      return true;
    } catch (error) {
      checker.requestFailed(request, error, env.clock.nowMs());
      env.log.debug("failed", { id, code: isClusterError(error) ? error.code : "bug" });
      return false;
    }
  }

  async #handleRequest(
    current: OpenMessenger,
    received: InboundMessage<TestMessage>,
    context: RequestContext,
  ): Promise<OutboundMessage<TestMessage>> {
    const { env, checker, injectedBug } = this.#options;
    const request = checker.handlerStarted(current.tracker, received);
    if (request === undefined) throw new ClusterError("STORE_FAILED", "unknown request");
    if (injectedBug === "handled-twice" && randomChance(this.#prng, 0.01)) {
      checker.handlerStarted(current.tracker, received);
    }
    const outcome = await this.#performAction(current, request, context);
    const nowMs = env.clock.nowMs();
    checker.handlerEnded(current.tracker, request, { outcome, nowMs, payload: received.payload });
    if (outcome === "REMOTE_FAILED") throw new CodecError("BAD_STATE", "garbled", 0);
    if (outcome !== "responded") throw new ClusterError(outcome, "rejected by the handler");
    const payload = this.#maybeSplit(payloadOf(responseKey(request), request.responseSize));
    return { message: { type: "response", id: request.id }, payload };
  }

  async #performAction(
    current: OpenMessenger,
    request: TrackedRequest,
    { signal, deadlineMs }: RequestContext,
  ): Promise<"responded" | ClusterErrorCode> {
    const { env, checker, peers } = this.#options;
    const startedAtMs = env.clock.nowMs();
    if (request.holdMs > 0) await this.#sleep(request.holdMs);
    if (signal.aborted) return "STORE_CLOSED";
    // Compare due times instead of the clock, because a paused process runs its timers late.
    if (startedAtMs + request.holdMs > deadlineMs + SLACK_MS) {
      checker.reportViolation(
        `the handler of request ${request.id} was not aborted at its deadline`,
      );
    }
    if (request.action === "reject") return "STORE_FULL";
    if (request.action === "garbled") return "REMOTE_FAILED";
    if (request.action === "respond") return "responded";
    const plan = { action: "respond" as const, holdMs: 0, timeoutMs: 500 };
    const forwarded = this.#newRequest(current, randomPick(this.#prng, peers), plan);
    return (await this.#request(current, forwarded)) ? "responded" : "STORE_FAILED";
  }

  /** Retries until the peer responds. */
  async #pingUntilReachable(current: OpenMessenger, peer: PeerName): Promise<void> {
    const { env, checker } = this.#options;
    for (;;) {
      this.#route(current, peer);
      const plan = { action: "respond" as const, holdMs: 0, timeoutMs: FINAL_TIMEOUT_MS };
      const request = this.#newRequest(current, peer, plan);
      if (await this.#request(current, request)) break;
      await this.#sleep(FINAL_PAUSE_MS);
    }
    checker.onPeerReached(env.name, peer);
  }

  /** Awaits the promise, and reports a violation if it does not settle in time. */
  async #mustSettle<T>(promise: Promise<T>, withinMs: number, what: string): Promise<T> {
    const { env, checker } = this.#options;
    const watch = (ms: number): (() => void) => {
      const dueAtMs = env.clock.nowMs() + ms;
      const timer = env.clock.after(ms, () => {
        // A late timer means that the process was paused. Let it catch up first.
        if (env.clock.nowMs() - dueAtMs > 0.01) cancel = watch(SLACK_MS);
        else checker.reportViolation(`${what} of ${env.name} did not settle within ${withinMs} ms`);
      });
      return () => timer.cancel();
    };
    let cancel = watch(withinMs + SLACK_MS);
    try {
      return await promise;
    } finally {
      cancel();
    }
  }

  #sleep(ms: number): Promise<void> {
    return sleep(this.#options.env, ms);
  }

  #drawHoldMs(): number {
    const { holdMsMean } = this.#options.load;
    if (randomChance(this.#prng, 0.5)) return 0;
    return Math.min(MAX_HOLD_MS, randomExponential(this.#prng, holdMsMean));
  }

  #drawSize(): number {
    const { maxPayloadSize } = this.#options.load;
    const chance = randomBetween(this.#prng, 1, 100);
    if (chance <= 30) return 0;
    if (chance <= 98) return randomBetween(this.#prng, 1, Math.min(2_000, maxPayloadSize));
    return randomBetween(this.#prng, 1, maxPayloadSize);
  }

  /** Sometimes splits the payload into two chunks. */
  #maybeSplit(payload: Uint8Array): Uint8Array | readonly Uint8Array[] {
    if (payload.byteLength < 2 || randomChance(this.#prng, 0.7)) return payload;
    const at = randomBetween(this.#prng, 1, payload.byteLength - 1);
    return [payload.subarray(0, at), payload.subarray(at)];
  }
}
