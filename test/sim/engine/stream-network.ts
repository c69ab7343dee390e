/**
 * A simulated TCP network, for testing the code that runs on byte streams: handshakes, framing and
 * half-open detection.
 *
 * A partition stalls a connection silently, and data resumes when it heals. At most WINDOW_BYTES
 * are in flight or unread per direction; the rest stays in the sender's queue.
 *
 * Each process gets its own StreamNetwork from `host(name)`, which identifies the ends of every
 * connection. A crash destroys the host's streams and listeners.
 */
import { ClusterError } from "../../../cluster/base/error.ts";
import type { PeerName } from "../../../cluster/base/ids.ts";
import { type Prng, randomBetween } from "../../../cluster/base/prng.ts";
import { formatAddress, parseAddress } from "../../../cluster/net/address.ts";
import {
  type ByteStream,
  CONNECTION_REFUSED,
  type Listener,
  type StreamNetwork,
} from "../../../cluster/net/stream.ts";
import { randomExponential } from "../../harness/exponential.ts";
import { type CrashMode, Partition, type PartitionMode } from "./channel.ts";
import type { Scheduler } from "./scheduler.ts";
import { SimStream, type StreamContext } from "./stream.ts";
import type { TraceSink } from "./trace.ts";

const REFUSED = "connection refused";
const MIN_EPHEMERAL_PORT = 49_152;
const MAX_PORT = 65_535;
/** Connection attempts across a partition are retried like lost SYNs. */
const MAX_CONNECT_ATTEMPTS = 6;
const CONNECT_RETRY_MS = 1_000;

export interface StreamFaults {
  readonly delayMsMin: number;
  /** Mean of an exponential delay that is added to the minimum. */
  readonly delayMsMean: number;
  /** Maximum segment size. Sizes are uniformly distributed. */
  readonly maxSegmentBytes: number;
}

export const NO_STREAM_FAULTS: StreamFaults = {
  delayMsMin: 0.05,
  delayMsMean: 0.2,
  maxSegmentBytes: 64 << 10,
};

/** A TCP connection that `from` opened to `port` of `to`. */
export interface Flow {
  readonly from: PeerName;
  readonly to: PeerName;
  readonly port: number;
}

/** Dropping the packets of one direction stalls both, because acknowledgements are lost too. */
export interface FirewallRule {
  readonly name: string;
  readonly action: "drop" | "reject";
  readonly matches: (flow: Flow) => boolean;
}

interface Host {
  readonly name: PeerName;
  /** Runs a callback in the process. It is deferred during a pause and dropped after a crash. */
  readonly run: (callback: () => void) => void;
  isAlive: boolean;
  readonly streams: Set<SimStream>;
}

interface ListenerEntry {
  readonly host: Host;
  readonly accept: (stream: ByteStream) => void;
}

export class SimStreamNetwork {
  readonly #scheduler: Scheduler;
  readonly #prng: Prng;
  readonly #trace: TraceSink;
  readonly #hosts = new Map<PeerName, Host>();
  readonly #listeners = new Map<string, ListenerEntry>();
  readonly #partition = new Partition();
  /**
   * Streams of powered-off hosts, to be reset on reboot. Undefined unless `resetsOnReboot` is set.
   */
  readonly #poweredOffStreams: Map<PeerName, readonly SimStream[]> | undefined;
  /** End time of each clog, by `pathKey`. */
  readonly #clogs = new Map<string, number>();
  readonly #rules = new Set<FirewallRule>();
  readonly #flows = new WeakMap<SimStream, Flow>();
  #faults: StreamFaults;
  #lastFaultAtMs = Number.NEGATIVE_INFINITY;
  #nextPort = MIN_EPHEMERAL_PORT;

  constructor(options: {
    scheduler: Scheduler;
    prng: Prng;
    trace: TraceSink;
    faults: StreamFaults;
    /**
     * Whether a host resets its stale connections when it reboots after a power loss. Otherwise
     * peers must wait for their own timeouts, which leaves a frequently restarted cluster little
     * time for useful work.
     */
    resetsOnReboot?: boolean;
  }) {
    this.#scheduler = options.scheduler;
    this.#prng = options.prng;
    this.#trace = options.trace;
    this.#faults = options.faults;
    this.#poweredOffStreams = options.resetsOnReboot ? new Map() : undefined;
  }

  /** Time of the most recent fault. Checkers tolerate lost connections shortly after it. */
  get lastFaultAtMs(): number {
    return this.#lastFaultAtMs;
  }

  /**
   * Returns the network interface of a process, valid until it crashes. All callbacks go through
   * `run`.
   */
  host(name: PeerName, run: Host["run"] = (callback) => callback()): StreamNetwork {
    const host = this.#hosts.get(name) ?? { name, run, isAlive: true, streams: new Set() };
    this.#hosts.set(name, host);
    for (const stream of this.#poweredOffStreams?.get(name) ?? []) stream.onReboot();
    this.#poweredOffStreams?.delete(name);
    return {
      listen: async (address, accept) => this.#listen(host, address, accept),
      connect: async (address, signal) => this.#connect(host, address, signal),
    };
  }

  /** Destroys a host's streams and listeners. Peers get a reset, except after a "silence" crash. */
  crash(name: PeerName, mode: CrashMode): void {
    const host = this.#hosts.get(name);
    if (host === undefined) return;
    this.#record(`crash ${name} ${mode}`);
    host.isAlive = false;
    this.#hosts.delete(name);
    for (const [address, { host: listener }] of this.#listeners) {
      if (listener === host) this.#listeners.delete(address);
    }
    for (const stream of host.streams) stream.crash(mode);
    if (mode === "silence") this.#poweredOffStreams?.set(name, [...host.streams]);
  }

  /** Replaces the current partition. */
  partition(groups: readonly (readonly PeerName[])[], mode: PartitionMode): void {
    this.#partition.set(groups, mode);
    this.#record(`partition ${mode} ${groups.map((group) => group.join(",")).join(" | ")}`);
    this.#resumeAll();
  }

  /** Applies to existing and new connections. Returns a function that removes the rule. */
  addRule(rule: FirewallRule): () => void {
    this.#record(`firewall ${rule.action} ${rule.name}`);
    this.#rules.add(rule);
    for (const stream of [...this.#hosts.values()].flatMap(({ streams }) => [...streams])) {
      const flow = this.#flows.get(stream);
      if (flow !== undefined && this.#actionOn(flow) === "reject") stream.reset();
    }
    return () => {
      if (!this.#rules.delete(rule)) return;
      this.#record(`firewall allow ${rule.name}`);
      this.#resumeAll();
    };
  }

  /** Removes all partitions, clogs and firewall rules. */
  heal(): void {
    this.#rules.clear();
    this.#partition.clear();
    this.#clogs.clear();
    this.#record("heal");
    this.#resumeAll();
  }

  /** Resets every connection between two hosts. In-flight data is lost. */
  reset(left: PeerName, right: PeerName): void {
    this.#record(`reset ${left} - ${right}`);
    for (const stream of [...(this.#hosts.get(left)?.streams ?? [])]) {
      if (stream.peer === right) stream.reset();
    }
  }

  /** Holds all data from `from` to `to` until `untilMs`. */
  clog(from: PeerName, to: PeerName, untilMs: number): void {
    this.#record(`clog ${from} -> ${to} until ${untilMs}`);
    this.#clogs.set(pathKey(from, to), untilMs);
    this.#scheduler.at(untilMs, () => this.#resumeAll());
  }

  setFaults({ delayMsMin, delayMsMean }: Omit<StreamFaults, "maxSegmentBytes">): void {
    this.#faults = { ...this.#faults, delayMsMin, delayMsMean };
  }

  #listen(host: Host, address: string, accept: (stream: ByteStream) => void): Listener {
    const { host: name, port } = parseAddress(address);
    let boundAddress = formatAddress(name, port === 0 ? this.#takePort() : port);
    while (port === 0 && this.#listeners.has(boundAddress))
      boundAddress = formatAddress(name, this.#takePort());
    if (this.#listeners.has(boundAddress)) {
      throw new ClusterError("CANNOT_LISTEN", `cannot listen on ${boundAddress}: address in use`);
    }
    const entry = { host, accept };
    this.#listeners.set(boundAddress, entry);
    const close = async (): Promise<void> => {
      if (this.#listeners.get(boundAddress) === entry) this.#listeners.delete(boundAddress);
    };
    return { address: boundAddress, close };
  }

  #connect(host: Host, address: string, signal: AbortSignal): Promise<ByteStream> {
    parseAddress(address);
    return new Promise((resolve, reject) => {
      let isSettled = false;
      const refuse = (reason: string): void => {
        signal.removeEventListener("abort", onAbort);
        if (isSettled || !host.isAlive) return;
        isSettled = true;
        const cause = reason === REFUSED ? CONNECTION_REFUSED : undefined;
        reject(
          new ClusterError("UNREACHABLE", `cannot connect to ${address}: ${reason}`, { cause }),
        );
      };
      const onAbort = (): void => refuse("aborted");
      const succeed = (stream: SimStream): void => {
        signal.removeEventListener("abort", onAbort);
        if (isSettled) stream.destroy();
        else resolve(stream);
        isSettled = true;
      };
      if (signal.aborted) onAbort();
      else signal.addEventListener("abort", onAbort, { once: true });
      this.#attempt(host, address, 1, {
        isSettled: () => isSettled,
        succeed: (stream) => host.run(() => succeed(stream)),
        refuse: (reason) => host.run(() => refuse(reason)),
      });
    });
  }

  /** Simulates one SYN and its reply. */
  #attempt(
    host: Host,
    address: string,
    count: number,
    outcome: {
      isSettled(): boolean;
      succeed(stream: SimStream): void;
      refuse(reason: string): void;
    },
  ): void {
    this.#scheduler.after(this.#drawDelayMs(), () => {
      if (outcome.isSettled() || !host.isAlive) return;
      const target = this.#listeners.get(address);
      const action = target && this.#actionOn(flowOf(host, target, address));
      if (
        target !== undefined &&
        (action === "drop" || this.#blocksEitherWay(host.name, target.host.name))
      ) {
        if (count === MAX_CONNECT_ATTEMPTS) outcome.refuse("timed out");
        else
          this.#scheduler.after(CONNECT_RETRY_MS, () =>
            this.#attempt(host, address, count + 1, outcome),
          );
        return;
      }
      if (target === undefined || action === "reject") {
        this.#scheduler.after(this.#drawDelayMs(), () => outcome.refuse(REFUSED));
        return;
      }
      const clientEnd = this.#join(host, target, address);
      this.#scheduler.after(this.#drawDelayMs(), () => outcome.succeed(clientEnd));
    });
  }

  /** Creates a socket pair, passes one end to the listener and returns the other. */
  #join(host: Host, target: ListenerEntry, address: string): SimStream {
    const clientAddress = formatAddress(host.name, this.#takePort());
    const flow = flowOf(host, target, address);
    const clientEnd = new SimStream(
      this.#createContext(host, target.host, flow),
      target.host.name,
      address,
    );
    const serverEnd = new SimStream(
      this.#createContext(target.host, host, flow),
      host.name,
      clientAddress,
    );
    this.#flows.set(clientEnd, flow);
    clientEnd.join(serverEnd);
    serverEnd.join(clientEnd);
    host.streams.add(clientEnd);
    target.host.streams.add(serverEnd);
    target.host.run(() => target.accept(serverEnd));
    return clientEnd;
  }

  #createContext(local: Host, remote: Host, flow: Flow): StreamContext {
    return {
      scheduler: this.#scheduler,
      run: local.run,
      drawDelayMs: () => this.#drawDelayMs(),
      drawSegmentBytes: () => randomBetween(this.#prng, 1, this.#faults.maxSegmentBytes),
      isBlocked: () => this.#blocks(local.name, remote.name) || this.#actionOn(flow) === "drop",
      onClosed: (stream) => local.streams.delete(stream),
    };
  }

  #actionOn(flow: Flow): FirewallRule["action"] | undefined {
    for (const { matches, action } of this.#rules) if (matches(flow)) return action;
    return undefined;
  }

  #blocksEitherWay(left: PeerName, right: PeerName): boolean {
    return this.#blocks(left, right) || this.#blocks(right, left);
  }

  #blocks(from: PeerName, to: PeerName): boolean {
    const cloggedUntilMs = this.#clogs.get(pathKey(from, to)) ?? 0;
    return cloggedUntilMs > this.#scheduler.nowMs || this.#partition.blocks(from, to);
  }

  #resumeAll(): void {
    for (const host of this.#hosts.values()) {
      for (const stream of [...host.streams]) stream.onPathChanged();
    }
  }

  #takePort(): number {
    this.#nextPort = this.#nextPort === MAX_PORT ? MIN_EPHEMERAL_PORT : this.#nextPort + 1;
    return this.#nextPort;
  }

  #drawDelayMs(): number {
    const { delayMsMin, delayMsMean } = this.#faults;
    return delayMsMin + randomExponential(this.#prng, delayMsMean);
  }

  #record(detail: string): void {
    this.#lastFaultAtMs = this.#scheduler.nowMs;
    this.#trace.record(this.#scheduler.nowMs, "streams", "fault", detail);
  }
}

function flowOf(from: Host, target: ListenerEntry, address: string): Flow {
  return { from: from.name, to: target.host.name, port: parseAddress(address).port };
}

function pathKey(from: PeerName, to: PeerName): string {
  return `${from} ${to}`;
}
