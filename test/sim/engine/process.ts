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
import { ClusterError, isClusterError } from "../../../cluster/base/error.ts";
import type { PeerName } from "../../../cluster/base/ids.ts";
import type { Log, LogFields } from "../../../cluster/base/log.ts";
import { forkPrng, type Prng, randomBytes } from "../../../cluster/base/prng.ts";
import type { KvStore } from "../../../cluster/kv/store.ts";
import type { Vfs } from "../../../cluster/kv/vfs.ts";
import type { StreamNetwork } from "../../../cluster/net/stream.ts";
import type { Transport, TransportHandler } from "../../../cluster/net/transport.ts";
import type { Machine } from "../../../cluster/runtime/machine.ts";
import { randomExponential } from "../../harness/exponential.ts";
import type { CrashMode } from "./channel.ts";
import type { SimDisk } from "./disk.ts";
import { type ClockSkew, Incarnation } from "./incarnation.ts";
import type { TypedMessage } from "./link.ts";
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
  /** Opens the file system of the process's disk. */
  mountFiles(): Vfs;
  /** Joins the message network. Call it at most once per incarnation. */
  attach(handler: TransportHandler<Message>): Transport<Message>;
  /** Terminates the process, as a daemon does on a fatal error. */
  exit(reason: unknown): void;
}

/** Returns the environment in which the production start-up code runs. The seed determines it. */
export function machineOf({
  clock,
  streams,
  prng,
}: Pick<SimEnv<never>, "clock" | "streams" | "prng">): Machine {
  return { clock, network: streams, randomBytes: (size) => Buffer.from(randomBytes(prng, size)) };
}

export type Boot<Message> = (env: SimEnv<Message>) => void | Promise<void>;

/** Transport handler for a process that ignores messages and serves no requests. */
export const NULL_HANDLER = {
  receive: (): void => {},
  handleRequest: () => Promise.reject(new ClusterError("REMOTE_FAILED", "unexpected request")),
};

export function sleep({ clock }: Pick<SimEnv<never>, "clock">, durationMs: number): Promise<void> {
  return new Promise((resolve) => clock.after(durationMs, resolve));
}

/** Sleeps for an exponentially distributed time, drawn from the process's PRNG. */
export function sleepRandom(env: Pick<SimEnv<never>, "clock" | "prng">, meanMs: number) {
  return sleep(env, randomExponential(env.prng, meanMs));
}

/** The controls that the nemesis uses to inject faults into a process. */
export interface SimNode {
  readonly name: PeerName;
  readonly disk: SimDisk;
  /** True once the current incarnation has called its boot function. */
  readonly isRunning: boolean;
  start(): void;
  crash(mode: CrashMode): void;
  stop(): void;
  resume(): void;
  jumpWallClock(offsetMs: number): void;
}

interface SimProcessOptions<Message extends TypedMessage> {
  readonly name: PeerName;
  readonly boot: Boot<Message>;
  readonly network?: SimNetwork<Message> | undefined;
  readonly streams?: SimStreamNetwork | undefined;
  readonly disk: SimDisk;
  readonly scheduler: Scheduler;
  readonly trace: Trace;
  readonly prng: Prng;
  readonly skew: ClockSkew;
  /** Receives unexpected exceptions, after which the process stays down. */
  readonly onError: (error: unknown) => void;
}

export class SimProcess<Message extends TypedMessage> implements SimNode {
  readonly name: PeerName;
  readonly disk: SimDisk;
  readonly #options: SimProcessOptions<Message>;
  #skew: ClockSkew;
  #incarnation: Incarnation | undefined;
  #isRunning = false;

  constructor(options: SimProcessOptions<Message>) {
    this.name = options.name;
    this.disk = options.disk;
    this.#options = options;
    this.#skew = options.skew;
  }

  get isRunning(): boolean {
    return this.#isRunning;
  }

  start(): void {
    if (this.#incarnation !== undefined) return;
    this.#record("start", "");
    const incarnation = new Incarnation({
      scheduler: this.#options.scheduler,
      skew: this.#skew,
      onError: (error) => this.#onExit(incarnation, error),
    });
    this.#incarnation = incarnation;
    this.#run(incarnation).catch((error: unknown) => this.#onExit(incarnation, error));
  }

  crash(mode: CrashMode): void {
    if (this.#incarnation !== undefined) {
      this.#record("crash", mode);
      this.#tearDown(this.#incarnation, mode);
    }
    // A silent crash is a power loss, which also hits the files of a process that has exited.
    if (mode === "silence") this.disk.dropPageCache();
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
    const store = await incarnation.bindPromise(this.disk.open());
    this.#isRunning = true;
    const streams = this.#options.streams?.host(this.name, (callback) => incarnation.run(callback));
    await this.#options.boot({
      name: this.name,
      clock: incarnation,
      store: bindStoreToIncarnation(incarnation, store),
      prng: forkPrng(this.#options.prng),
      log: this.#log({}),
      mountFiles: () => this.disk.files.mount((callback) => incarnation.run(callback)),
      get streams() {
        return assertDefined(streams, "the process's stream network");
      },
      attach: (handler) => this.#attach(incarnation, handler),
      exit: (reason) => this.#onExit(incarnation, reason),
    });
  }

  #attach(incarnation: Incarnation, handler: TransportHandler<Message>): Transport<Message> {
    const boundHandler: TransportHandler<Message> = {
      receive: (received) => incarnation.call(() => handler.receive(received)),
      handleRequest: async (received, context) =>
        incarnation.call(() => handler.handleRequest(received, context)),
      connectionChanged: (peer, connected, reason) =>
        incarnation.run(() => handler.connectionChanged?.(peer, connected, reason)),
    };
    const network = assertDefined(this.#options.network, "the process's message network");
    const transport = network.attach(this.name, boundHandler, incarnation);
    return {
      self: this.name,
      route: (peer, address) => transport.route(peer, address),
      send: (peer, outgoing) => transport.send(peer, outgoing),
      request: (peer, outgoing, options) =>
        incarnation.bindPromise(transport.request(peer, outgoing, options)),
      close: (graceMs) => incarnation.bindPromise(transport.close(graceMs)),
    };
  }

  /** Handles an explicit exit or an uncaught exception. */
  #onExit(incarnation: Incarnation, reason: unknown): void {
    if (!incarnation.isAlive) return;
    const text = reason instanceof Error ? reason.message : String(reason);
    this.#record("exit", text);
    this.#tearDown(incarnation, "reset");
    const { scheduler, onError } = this.#options;
    if (isClusterError(reason)) scheduler.after(RESTART_MS, () => this.start());
    else onError(reason);
  }

  #tearDown(incarnation: Incarnation, mode: CrashMode): void {
    incarnation.kill();
    this.#incarnation = undefined;
    this.#isRunning = false;
    this.#options.network?.detach(this.name, mode);
    this.#options.streams?.crash(this.name, mode);
    this.disk.crashProcess();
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
    this.#options.trace.record(this.#options.scheduler.nowMs, this.name, kind, detail);
  }
}

/** Wraps a store so that its operations settle only while the incarnation is running. */
function bindStoreToIncarnation(incarnation: Incarnation, store: KvStore): KvStore {
  return {
    ...(store.getNow !== undefined && { getNow: store.getNow }),
    get: (key) => incarnation.bindPromise(store.get(key)),
    getMany: (keys) => incarnation.bindPromise(store.getMany(keys)),
    async *iterate(options) {
      const entries = store.iterate(options);
      try {
        for (;;) {
          const next = await incarnation.bindPromise(entries.next());
          if (next.done) return;
          yield next.value;
        }
      } finally {
        await entries.return?.();
      }
    },
    getRange: (options) => incarnation.bindPromise(store.getRange(options)),
    batch: (writes, options) => incarnation.bindPromise(store.batch(writes, options)),
    close: () => incarnation.bindPromise(store.close()),
  };
}

function formatFields(fields: LogFields): string {
  return Object.entries(fields)
    .map(([name, value]) => ` ${name}=${String(value)}`)
    .join("");
}
