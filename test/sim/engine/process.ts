/**
 * A simulated daemon: a name, a disk that survives restarts, and a boot function. The boot function
 * runs production code, which does all its I/O through the injected SimEnv.
 *
 * A crash discards everything except the disk: timers, queued callbacks, inbound messages, store
 * completions and pending promises. A process that exits with a ClusterError (usually a disk
 * failure) is restarted, as a service manager would do. Any other error fails the simulation.
 */
import { assertDefined } from "../../../cluster/base/assert.ts";
import type { Clock } from "../../../cluster/base/clock.ts";
import { isClusterError } from "../../../cluster/base/error.ts";
import type { PeerName } from "../../../cluster/base/ids.ts";
import type { Log, LogFields } from "../../../cluster/base/log.ts";
import { forkPrng, type Prng } from "../../../cluster/base/prng.ts";
import type { KvStore } from "../../../cluster/kv/store.ts";
import type { StreamNetwork } from "../../../cluster/net/stream.ts";
import type { Transport, TransportHandler } from "../../../cluster/net/transport.ts";
import type { SimDisk } from "./disk.ts";
import { type ClockSkew, Incarnation } from "./incarnation.ts";
import type { SimNetwork } from "./network.ts";
import type { Scheduler } from "./scheduler.ts";
import type { SimStreamNetwork } from "./stream-network.ts";
import type { Trace } from "./trace.ts";

const RESTART_MS = 200;

/** The I/O interfaces injected into a simulated process. */
export interface SimEnv<Message> {
  readonly name: PeerName;
  readonly clock: Clock;
  readonly store: KvStore;
  readonly prng: Prng;
  readonly log: Log;
  /** Byte streams, for processes that run a real messenger or server. */
  readonly streams: StreamNetwork;
  /** Joins the message network. Call it at most once per incarnation. */
  attach(handler: TransportHandler<Message>): Transport<Message>;
  /** Terminates the process, as a daemon does on a fatal error. */
  exit(reason: unknown): void;
}

export type Boot<Message> = (env: SimEnv<Message>) => void | Promise<void>;

/** The controls that the nemesis uses to inject faults into a process. */
export interface SimNode {
  readonly name: PeerName;
  readonly disk: SimDisk;
  /** True once the current incarnation has called its boot function. */
  readonly isRunning: boolean;
  start(): void;
  /** "reset" kills the process. "silence" powers off its machine, so peers get no TCP reset. */
  crash(notice: "reset" | "silence"): void;
  stop(): void;
  resume(): void;
  jumpWallClock(offsetMs: number): void;
}

export class SimProcess<Message extends { readonly type: string }> implements SimNode {
  readonly name: PeerName;
  readonly disk: SimDisk;
  readonly #boot: Boot<Message>;
  readonly #network: SimNetwork<Message> | undefined;
  readonly #streams: SimStreamNetwork | undefined;
  readonly #scheduler: Scheduler;
  readonly #trace: Trace;
  readonly #prng: Prng;
  readonly #onError: (error: unknown) => void;
  #skew: ClockSkew;
  #incarnation: Incarnation | undefined;
  #isRunning = false;

  constructor(options: {
    name: PeerName;
    boot: Boot<Message>;
    network?: SimNetwork<Message> | undefined;
    streams?: SimStreamNetwork | undefined;
    disk: SimDisk;
    scheduler: Scheduler;
    trace: Trace;
    prng: Prng;
    skew: ClockSkew;
    onError: (error: unknown) => void;
  }) {
    this.name = options.name;
    this.disk = options.disk;
    this.#boot = options.boot;
    this.#network = options.network;
    this.#streams = options.streams;
    this.#scheduler = options.scheduler;
    this.#trace = options.trace;
    this.#prng = options.prng;
    this.#skew = options.skew;
    this.#onError = options.onError;
  }

  get isRunning(): boolean {
    return this.#isRunning;
  }

  start(): void {
    if (this.#incarnation !== undefined) return;
    this.#record("start", "");
    const incarnation = new Incarnation({
      scheduler: this.#scheduler,
      skew: this.#skew,
      onError: (error) => this.#onExit(incarnation, error),
    });
    this.#incarnation = incarnation;
    this.#run(incarnation).catch((error: unknown) => this.#onExit(incarnation, error));
  }

  crash(notice: "reset" | "silence"): void {
    if (this.#incarnation === undefined) return;
    this.#record("crash", notice);
    this.#tearDown(this.#incarnation, notice);
  }

  stop(): void {
    if (this.#incarnation === undefined || this.#incarnation.isStopped) return;
    this.#record("stop", "");
    this.#incarnation.stop();
  }

  resume(): void {
    if (!this.#incarnation?.isStopped) return;
    this.#record("resume", "");
    this.#incarnation.resume();
  }

  jumpWallClock(offsetMs: number): void {
    this.#record("wall", `offset ${offsetMs} ms`);
    this.#skew = { ...this.#skew, wallOffsetMs: offsetMs };
    if (this.#incarnation !== undefined) this.#incarnation.wallOffsetMs = offsetMs;
  }

  async #run(incarnation: Incarnation): Promise<void> {
    const store = await incarnation.gate(this.disk.open());
    this.#isRunning = true;
    const streams = this.#streams?.host(this.name, (callback) => incarnation.run(callback));
    await this.#boot({
      name: this.name,
      clock: incarnation,
      store: bindStoreToIncarnation(incarnation, store),
      prng: forkPrng(this.#prng),
      log: this.#log({}),
      get streams() {
        return assertDefined(streams, "the process's stream network");
      },
      attach: (handler) => this.#attach(incarnation, handler),
      exit: (reason) => this.#onExit(incarnation, reason),
    });
  }

  #attach(incarnation: Incarnation, handler: TransportHandler<Message>): Transport<Message> {
    const gated: TransportHandler<Message> = {
      receive: (received) => incarnation.call(() => handler.receive(received)),
      handleRequest: async (received, context) =>
        incarnation.call(() => handler.handleRequest(received, context)),
      connectionChanged: (peer, connected, reason) =>
        incarnation.run(() => handler.connectionChanged?.(peer, connected, reason)),
    };
    const network = assertDefined(this.#network, "the process's message network");
    const transport = network.attach(this.name, gated, incarnation);
    return {
      self: this.name,
      route: (peer, address) => transport.route(peer, address),
      send: (peer, outgoing) => transport.send(peer, outgoing),
      request: (peer, outgoing, options) =>
        incarnation.gate(transport.request(peer, outgoing, options)),
      close: (graceMs) => incarnation.gate(transport.close(graceMs)),
    };
  }

  /** Handles an explicit exit or an uncaught exception. */
  #onExit(incarnation: Incarnation, reason: unknown): void {
    if (!incarnation.isAlive) return;
    const text = reason instanceof Error ? reason.message : String(reason);
    this.#record("exit", text);
    this.#tearDown(incarnation, "reset");
    if (isClusterError(reason)) this.#scheduler.after(RESTART_MS, () => this.start());
    else this.#onError(reason);
  }

  #tearDown(incarnation: Incarnation, notice: "reset" | "silence"): void {
    incarnation.kill();
    this.#incarnation = undefined;
    this.#isRunning = false;
    this.#network?.detach(this.name, notice);
    this.#streams?.crash(this.name, notice);
    this.disk.crash();
  }

  #log(context: LogFields): Log {
    const line =
      (level: string) =>
      (message: string, fields: LogFields = {}) =>
        this.#record(level, `${message}${formatFields({ ...context, ...fields })}`);
    return {
      error: line("error"),
      warn: line("warn"),
      info: line("info"),
      debug: line("debug"),
      child: (fields) => this.#log({ ...context, ...fields }),
    };
  }

  #record(kind: string, detail: string): void {
    this.#trace.record(this.#scheduler.nowMs, this.name, kind, detail);
  }
}

/** Wraps a store so that its operations settle only while the incarnation is running. */
function bindStoreToIncarnation(incarnation: Incarnation, store: KvStore): KvStore {
  return {
    ...(store.getNow !== undefined && { getNow: store.getNow }),
    get: (key) => incarnation.gate(store.get(key)),
    getMany: (keys) => incarnation.gate(store.getMany(keys)),
    async *iterate(options) {
      const entries = store.iterate(options);
      try {
        for (;;) {
          const next = await incarnation.gate(entries.next());
          if (next.done) return;
          yield next.value;
        }
      } finally {
        await entries.return?.();
      }
    },
    getRange: (options) => incarnation.gate(store.getRange(options)),
    batch: (writes, options) => incarnation.gate(store.batch(writes, options)),
    approximateSize: (from, to) => incarnation.gate(store.approximateSize(from, to)),
    close: () => incarnation.gate(store.close()),
  };
}

function formatFields(fields: LogFields): string {
  return Object.entries(fields)
    .map(([name, value]) => ` ${name}=${String(value)}`)
    .join("");
}
