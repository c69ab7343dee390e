/**
 * A simulated message network that provides a Transport to each process.
 *
 * - A connection joins two incarnations. The first message to a routed peer opens it. Once a packet
 *   has arrived it works in both directions, even if the receiver has no route back. Peers are
 *   looked up by name; addresses matter only when they change.
 * - A partition drops packets when they are sent or when they arrive. If it outlasts the real
 *   transport's idle timeout, both endpoints close.
 * - After a "reset" crash, peers receive a connection reset. After a "silence" crash they wait for
 *   the idle timeout, unless the process restarts and resets the connection first. Packets sent by
 *   the crashed process may still arrive. Packets sent to it are lost.
 */
import { assert } from "../../../cluster/base/assert.ts";
import type { Clock } from "../../../cluster/base/clock.ts";
import { ClusterError } from "../../../cluster/base/error.ts";
import type { PeerName } from "../../../cluster/base/ids.ts";
import type { Prng } from "../../../cluster/base/prng.ts";
import { IDLE_TIMEOUT_MS } from "../../../cluster/net/framed-stream.ts";
import type {
  InboundMessage,
  OutboundMessage,
  RequestOptions,
  Transport,
  TransportHandler,
} from "../../../cluster/net/transport.ts";
import type { Registry } from "../../../cluster/wire/registry.ts";
import { Writer } from "../../../cluster/wire/writer.ts";
import {
  type CrashMode,
  drawDelayMs,
  type NetworkFaults,
  Partition,
  type PartitionMode,
  type Path,
} from "./channel.ts";
import {
  IDLE_TIMEOUT_REASON,
  type LinkContext,
  LinkEndpoint,
  type LinkProcess,
  type TypedMessage,
} from "./link.ts";
import type { Scheduler } from "./scheduler.ts";
import type { TraceSink } from "./trace.ts";

const GRACE_MS = 5_000;
const CONNECT_RETRY_MS = 1_000;
/**
 * Size of the buffers that messages are sliced from. It is small because a retained message pins
 * its whole slab.
 */
const WRITER_SLAB_SIZE = 64 << 10;

export class SimNetwork<Message extends TypedMessage> {
  readonly #context: LinkContext<Message>;
  readonly #transports = new Map<PeerName, SimTransport<Message>>();
  readonly #paths = new Map<PeerName, Map<PeerName, Path>>();
  readonly #partition = new Partition();
  #faults: NetworkFaults;

  constructor(options: {
    scheduler: Scheduler;
    prng: Prng;
    registry: Registry<Message>;
    trace: TraceSink;
    faults: NetworkFaults;
  }) {
    this.#context = { ...options, writer: new Writer(WRITER_SLAB_SIZE) };
    this.#faults = options.faults;
  }

  /** Attaches a starting process. Its request timeouts use `clock`. */
  attach(name: PeerName, handler: TransportHandler<Message>, clock: Clock): SimTransport<Message> {
    assert(!this.#transports.has(name), `${name} is already attached`);
    const transport = new SimTransport({ self: name, handler, clock, network: this });
    this.#transports.set(name, transport);
    return transport;
  }

  /** Detaches a crashed process. With "silence" the machine lost power, so peers get no reset. */
  detach(name: PeerName, mode: CrashMode = "reset"): void {
    this.#transports.get(name)?.crash(mode);
    this.#transports.delete(name);
  }

  /** Replaces the current partition. Clogs are unaffected. */
  partition(groups: readonly (readonly PeerName[])[], mode: PartitionMode): void {
    this.#partition.set(groups, mode);
    this.#record(`partition ${mode} ${groups.map((group) => group.join(",")).join(" | ")}`);
    this.#applyPartition();
  }

  /** Removes partitions and clogs, and delivers held packets. */
  heal(): void {
    this.#partition.clear();
    this.#record("heal");
    this.#applyPartition();
    for (const path of this.#allPaths()) {
      path.cloggedUntilMs = 0;
      this.#endpointOf(path)?.release();
    }
  }

  /** Holds packets from `from` to `to` until `untilMs`. */
  clog(from: PeerName, to: PeerName, untilMs: number): void {
    this.#record(`clog ${from} -> ${to} until ${untilMs.toFixed(3)}`);
    this.#path(from, to).cloggedUntilMs = untilMs;
  }

  /** Resets the connection between two processes. In-flight packets are lost. */
  reset(left: PeerName, right: PeerName): void {
    this.#record(`reset ${left} - ${right}`);
    this.#transports.get(left)?.endpoints.get(right)?.reset("connection reset");
  }

  /** Sets the network-wide faults, or overrides them for one path. */
  setFaults(faults: NetworkFaults, onlyPath?: { from: PeerName; to: PeerName }): void {
    if (onlyPath !== undefined) {
      const path = this.#path(onlyPath.from, onlyPath.to);
      path.faults = faults;
      path.hasOwnFaults = true;
      return;
    }
    this.#faults = faults;
    for (const path of this.#allPaths()) if (!path.hasOwnFaults) path.faults = faults;
  }

  /** Called by SimTransport to connect to the current incarnation of `name`, if there is one. */
  connect(from: SimTransport<Message>, name: PeerName): LinkEndpoint<Message> {
    const outbound = this.#path(from.self, name);
    const inbound = this.#path(name, from.self);
    const target = this.#transports.get(name);
    const initiator: LinkEndpoint<Message> = new LinkEndpoint({
      context: this.#context,
      process: from,
      path: outbound,
      remote: () => acceptor,
      predecessor: undefined,
    });
    const acceptor: LinkEndpoint<Message> | undefined =
      target &&
      new LinkEndpoint({
        context: this.#context,
        process: target,
        path: inbound,
        remote: () => initiator,
        predecessor: target.endpoints.get(from.self),
      });
    from.endpoints.set(name, initiator);
    if (acceptor !== undefined) target?.endpoints.set(from.self, acceptor);
    this.#watchAttempt(initiator, acceptor !== undefined, [outbound, inbound]);
    return initiator;
  }

  isAttached(name: PeerName): boolean {
    return this.#transports.has(name);
  }

  /** Called by SimTransport after a graceful close. */
  remove(transport: SimTransport<Message>): void {
    if (this.#transports.get(transport.self) === transport) this.#transports.delete(transport.self);
  }

  #watchAttempt(initiator: LinkEndpoint<Message>, isListening: boolean, paths: [Path, Path]): void {
    const blocked = paths.find((path) => path.blockedSinceMs !== undefined);
    if (!isListening) this.#refuse(initiator, paths, 0);
    else if (blocked !== undefined) this.#startIdleTimeout(initiator, blocked);
  }

  /**
   * The peer is not running. Refuses the connection once a SYN gets through, or after a timeout.
   */
  #refuse(initiator: LinkEndpoint<Message>, paths: [Path, Path], waitedMs: number): void {
    const { scheduler, prng } = this.#context;
    const isBlocked = paths.some((path) => path.blockedSinceMs !== undefined);
    if (isBlocked && waitedMs < IDLE_TIMEOUT_MS) {
      const nextMs = waitedMs + CONNECT_RETRY_MS;
      scheduler.after(CONNECT_RETRY_MS, () => this.#refuse(initiator, paths, nextMs));
      return;
    }
    const roundTripMs = paths.reduce((sum, { faults }) => sum + drawDelayMs(prng, faults), 0);
    scheduler.after(roundTripMs, () => initiator.close("connection refused", "UNREACHABLE"));
  }

  #applyPartition(): void {
    for (const path of this.#allPaths()) {
      const isBlocked = this.#partition.blocks(path.from, path.to);
      if (isBlocked === (path.blockedSinceMs !== undefined)) continue;
      path.blockedSinceMs = isBlocked ? this.#context.scheduler.nowMs : undefined;
      const endpoint = this.#endpointOf(path);
      if (isBlocked && endpoint !== undefined) this.#startIdleTimeout(endpoint, path);
    }
  }

  /**
   * Keepalives cannot cross a partition, so the connection times out unless the path heals first.
   */
  #startIdleTimeout(endpoint: LinkEndpoint<Message>, path: Path): void {
    const { blockedSinceMs } = path;
    this.#context.scheduler.after(IDLE_TIMEOUT_MS, () => {
      if (path.blockedSinceMs === blockedSinceMs) endpoint.reset(IDLE_TIMEOUT_REASON);
    });
  }

  #endpointOf(path: Path): LinkEndpoint<Message> | undefined {
    return this.#transports.get(path.from)?.endpoints.get(path.to);
  }

  #path(from: PeerName, to: PeerName): Path {
    const pathsFrom = this.#paths.get(from) ?? new Map<PeerName, Path>();
    this.#paths.set(from, pathsFrom);
    const path = pathsFrom.get(to) ?? {
      from,
      to,
      faults: this.#faults,
      hasOwnFaults: false,
      blockedSinceMs: this.#partition.blocks(from, to) ? this.#context.scheduler.nowMs : undefined,
      cloggedUntilMs: 0,
    };
    pathsFrom.set(to, path);
    return path;
  }

  *#allPaths(): Generator<Path> {
    for (const paths of this.#paths.values()) yield* paths.values();
  }

  #record(detail: string): void {
    this.#context.trace.record(this.#context.scheduler.nowMs, "network", "fault", detail);
  }
}

export class SimTransport<Message extends TypedMessage>
  implements Transport<Message>, LinkProcess<Message>
{
  readonly self: PeerName;
  readonly handler: TransportHandler<Message>;
  readonly clock: Clock;
  /** The newest connection to each peer. */
  readonly endpoints = new Map<PeerName, LinkEndpoint<Message>>();
  readonly #network: SimNetwork<Message>;
  readonly #routes = new Map<PeerName, string>();
  #status: "open" | "closing" | "crashed" = "open";
  /** Set while `close` waits for running requests. */
  #onDrained: (() => void) | undefined;

  constructor(options: {
    self: PeerName;
    handler: TransportHandler<Message>;
    clock: Clock;
    network: SimNetwork<Message>;
  }) {
    this.self = options.self;
    this.handler = options.handler;
    this.clock = options.clock;
    this.#network = options.network;
  }

  get isAlive(): boolean {
    return this.#status !== "crashed";
  }

  get isHostUp(): boolean {
    return this.isAlive || this.#network.isAttached(this.self);
  }

  get isClosing(): boolean {
    return this.#status === "closing";
  }

  route(peer: PeerName, address: string | undefined): void {
    assert(peer !== this.self, `${peer} cannot add a route to itself`);
    const oldAddress = this.#routes.get(peer);
    if (oldAddress === address) return;
    if (address === undefined) this.#routes.delete(peer);
    else this.#routes.set(peer, address);
    if (oldAddress !== undefined)
      this.endpoints.get(peer)?.disconnect("the peer's address changed");
  }

  send(peer: PeerName, outgoing: OutboundMessage<Message>): boolean {
    return this.#endpointFor(peer)?.send(outgoing) ?? false;
  }

  request(
    peer: PeerName,
    outgoing: OutboundMessage<Message>,
    options: RequestOptions = {},
  ): Promise<InboundMessage<Message>> {
    const endpoint = this.#endpointFor(peer);
    if (endpoint !== undefined) return endpoint.request(outgoing, options);
    const error = this.isClosing
      ? new ClusterError("INTERRUPTED", `${this.self} is shutting down`)
      : new ClusterError("UNREACHABLE", `no route to ${peer}`);
    return Promise.reject(error);
  }

  async close(graceMs = GRACE_MS): Promise<void> {
    if (this.#status !== "open") return;
    this.#status = "closing";
    await new Promise<void>((resolve) => {
      const timer = this.clock.after(graceMs, resolve);
      this.#onDrained = () => {
        timer.cancel();
        resolve();
      };
      this.onRequestFinished();
    });
    for (const endpoint of [...this.endpoints.values()])
      endpoint.disconnect(`${this.self} is shutting down`);
    this.#network.remove(this);
  }

  /** Called by SimNetwork. The transport is inert afterwards. */
  crash(mode: CrashMode): void {
    this.#status = "crashed";
    for (const endpoint of [...this.endpoints.values()]) {
      if (mode === "reset") endpoint.disconnect("connection reset");
      else endpoint.closeSilently();
    }
  }

  onRequestFinished(): void {
    for (const endpoint of this.endpoints.values()) if (endpoint.runningCount > 0) return;
    this.#onDrained?.();
  }

  onEndpointClosed(endpoint: LinkEndpoint<Message>): void {
    if (this.endpoints.get(endpoint.peer) === endpoint) this.endpoints.delete(endpoint.peer);
  }

  #endpointFor(peer: PeerName): LinkEndpoint<Message> | undefined {
    if (this.#status !== "open") return undefined;
    const endpoint = this.endpoints.get(peer);
    const hasRoute = this.#routes.has(peer);
    if (endpoint !== undefined && (hasRoute || endpoint.isConnected)) return endpoint;
    return hasRoute ? this.#network.connect(this, peer) : undefined;
  }
}
