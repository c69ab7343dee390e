/**
 * Spreads a gateway's connections over several processes.
 *
 * The primary is a complete gateway. Only it listens, registers and runs jobs, so the cluster sees
 * one daemon. It takes turns with its workers in serving the connections that it accepts.
 * node:cluster would hide those connections from it, and needs a process that serves none.
 */
import type { ChildProcess } from "node:child_process";
import type { Socket } from "node:net";
import { type Clock, type Timer, withDeadline } from "../../cluster/base/clock.ts";
import { ClusterError } from "../../cluster/base/error.ts";
import type { Log } from "../../cluster/base/log.ts";
import { Latch } from "../../cluster/base/waiters.ts";
import type { RatePeers, RateUsage } from "../../cluster/net/rate-limiter.ts";
import { MetricTotals } from "../../cluster/runtime/metric-totals.ts";
import type { Metrics } from "../../cluster/runtime/metrics.ts";
import { SHUTDOWN_TIMEOUT_MS } from "../../cluster/runtime/shutdown.ts";
import type { QuotaReservation, QuotaReserver } from "../store/quota-accounts.ts";
import type { PrimaryMessage, Query, WorkerMessage } from "./primary-link.ts";

/** Shorter than the agent's probe timeout, so that a hung worker moves no floating address. */
export const QUERY_TIMEOUT_MS = 1_000;
/** Counting heartbeats instead of time spares the workers of a host that was paused. */
export const MAX_MISSED_HEARTBEATS = 30;
const STOP_TIMEOUT_MS = SHUTDOWN_TIMEOUT_MS - 1_000;
/** The time that a surplus worker has to finish its transfers. */
export const DRAIN_TIMEOUT_MS = 600_000;
/** The part of the primary's file descriptors that the workers' connections may occupy. */
const WORKER_DESCRIPTOR_SHARE = 0.25;

interface WorkerPoolOptions {
  readonly clock: Clock;
  readonly log: Log;
  readonly metrics: Metrics;
  readonly onAccessLine: (line: string) => void;
  readonly quotas: QuotaReserver;
  readonly maxOpenFiles: number | undefined;
}

export class WorkerPool implements RatePeers {
  readonly #options: WorkerPoolOptions;
  readonly #workers = new Set<Worker>();
  readonly #totals = new MetricTotals();
  #onUsage: ((usage: RateUsage) => void) | undefined;
  /** The sockets that a worker serves or is being offered. */
  readonly #passed = new Set<Socket>();
  #turn = 0;
  #isStopped = false;

  constructor(options: WorkerPoolOptions) {
    this.#options = options;
    options.metrics.beforeScrape(async () => {
      await Promise.all(Array.from(this.#workers, (worker) => worker.query("metrics")));
    });
    options.metrics.merge = (text) => this.#totals.addTo(text, [...this.#workers]);
  }

  /** The number of workers that were ready at their latest heartbeat. */
  get readyCount(): number {
    return [...this.#workers].filter(({ isReady }) => isReady).length;
  }

  /** Starts workers one at a time, or drains some in the background. Throws if one cannot start. */
  async resize(count: number, fork: () => ChildProcess): Promise<void> {
    const serving = [...this.#workers].filter(({ isStopping }) => !isStopping);
    for (const worker of serving.slice(count)) void worker.stop(DRAIN_TIMEOUT_MS);
    for (let size = serving.length; size < count && !this.#isStopped; size++) {
      const worker: Worker = new Worker(fork(), this.#options, (message) => {
        if (message.type === "metrics") this.#totals.update(worker, message.text);
        if (message.type === "log") message.lines.forEach(this.#options.onAccessLine);
        if (message.type === "usage") this.publish(message.usage, worker);
      });
      this.#workers.add(worker);
      void worker.exited.then(() => this.#workers.delete(worker));
      const reason = await Promise.race([worker.started.released, worker.exited]);
      if (reason === undefined || this.#isStopped) continue;
      const advice = "see the gateway's log, or restart the gateway if Kelp was upgraded";
      throw new ClusterError("REMOTE_FAILED", `cannot start a worker (${reason}); ${advice}`);
    }
  }

  /** Passes an unread socket to a worker (invariant G54). Returns false on the primary's turn. */
  async handOff(socket: Socket): Promise<boolean> {
    // The primary serves any further connections itself, where admission control can evict them.
    const { maxOpenFiles = Infinity } = this.#options;
    if (this.#passed.size >= WORKER_DESCRIPTOR_SHARE * maxOpenFiles) return false;
    this.#passed.add(socket.once("close", () => this.#passed.delete(socket)));
    for (;;) {
      const worker = [...this.#workers][this.#turn++ % (this.#workers.size + 1)];
      if (worker === undefined) break;
      if (worker.isReady && (await worker.offer(socket))) return true;
    }
    this.#passed.delete(socket);
    return false;
  }

  publish(usage: RateUsage, source?: Worker): void {
    if (source !== undefined) this.#onUsage?.(usage);
    // A stalled worker would charge the whole backlog at once when it resumes.
    for (const worker of this.#workers)
      if (worker !== source && worker.isReady) worker.send({ type: "usage", usage });
  }

  subscribe(listener: (usage: RateUsage) => void): void {
    this.#onUsage = listener;
  }

  async stop(): Promise<void> {
    this.#isStopped = true;
    await Promise.all(Array.from(this.#workers, (worker) => worker.stop(STOP_TIMEOUT_MS)));
  }
}

class Worker {
  readonly started = new Latch();
  /** Resolves with the reason. */
  readonly exited: Promise<string>;
  isReady = false;
  isStopping = false;
  readonly #child: ChildProcess;
  readonly #options: WorkerPoolOptions;
  readonly #queries = new Map<Query, { response: Latch; done: Promise<void> }>();
  /** The primary keeps these open, so that its listeners still track and drain all clients. */
  readonly #sockets = new Map<number, Socket>();
  readonly #reservations = new Map<number, QuotaReservation>();
  #nextSocketId = 0;
  #missedHeartbeats = 0;
  #heartbeat: Timer | undefined;
  #hasExited = false;

  constructor(child: ChildProcess, options: WorkerPoolOptions, relay: (_: WorkerMessage) => void) {
    this.#child = child;
    this.#options = options;
    child.on("message", relay).on("message", (message: WorkerMessage) => this.#receive(message));
    this.exited = new Promise((resolve) => {
      child.on("exit", (code, signal) => resolve(signal ?? `exit code ${code}`));
      child.on("error", ({ message }) => resolve(message));
    });
    void this.exited.then((reason) => {
      if (!this.isStopping) options.log.error(`worker ${child.pid} exited with ${reason}`);
      this.isStopping = true;
      this.#hasExited = true;
      this.#heartbeat?.cancel();
      for (const socket of this.#sockets.values()) socket.destroy();
      for (const reservation of this.#reservations.values()) reservation.release(false);
      this.#reservations.clear();
    });
    this.#sendHeartbeat();
  }

  /** A failed send needs no handling, because the worker exits when its channel closes. */
  send(message: PrimaryMessage, socket?: Socket): void {
    if (this.#child.connected) this.#child.send(message, socket, { keepOpen: true }, () => {});
  }

  /** Resolves on a response or timeout. Callers share one query, even if it has timed out. */
  query(type: Query): Promise<void> {
    const pending = this.#queries.get(type);
    if (pending !== undefined) return pending.done;
    const response = new Latch();
    const done = withDeadline(response.released, QUERY_TIMEOUT_MS, this.#options.clock).then(() => {
      if (!response.isReleased) this.isReady = false;
    });
    this.#queries.set(type, { response, done });
    this.send({ type });
    return done;
  }

  /** Passes the socket if the worker confirms that it is ready, and returns whether it did. */
  async offer(socket: Socket): Promise<boolean> {
    await this.query("status");
    if (!this.isReady || this.isStopping) return false;
    const id = this.#nextSocketId++;
    this.#sockets.set(id, socket);
    // With `server` set, closing the listener would no longer wait for the primary's connections.
    this.send({ type: "connection", id }, Object.assign(socket, { server: null }));
    return true;
  }

  async stop(timeoutMs: number): Promise<void> {
    this.isStopping = true;
    if (this.started.isReleased) this.send({ type: "stop" });
    else this.#child.kill("SIGTERM");
    const timer = this.#options.clock.after(timeoutMs, () => this.#child.kill("SIGKILL"));
    await this.exited.finally(() => timer.cancel());
  }

  #receive(message: WorkerMessage): void {
    this.#missedHeartbeats = 0;
    this.started.release();
    if (message.type === "status") this.isReady = message.isReady;
    if (message.type === "status" || message.type === "metrics") {
      this.#queries.get(message.type)?.response.release();
      this.#queries.delete(message.type);
    } else if (message.type === "closed") {
      this.#sockets.get(message.id)?.destroy();
      this.#sockets.delete(message.id);
    } else if (message.type === "release") {
      this.#reservations.get(message.id)?.release(message.isRejected);
      this.#reservations.delete(message.id);
    } else if (message.type === "reserve") void this.#reserveQuota(message);
  }

  async #reserveQuota({ id, call, ...request }: Extract<WorkerMessage, { type: "reserve" }>) {
    // Messages can arrive after the exit, which has released the worker's reservations.
    if (this.#hasExited) return;
    const { quotas, log } = this.#options;
    const reservation = this.#reservations.get(id) ?? quotas.openReservation(request.holder.key);
    this.#reservations.set(id, reservation);
    const verdict = await reservation.update(request).catch((error: unknown) => {
      log.warn(`cannot read the usage of ${request.holder.key}`, { error });
      return "usage unknown" as const;
    });
    this.send({ type: "verdict", call, verdict });
  }

  #sendHeartbeat(): void {
    if (this.#missedHeartbeats++ === MAX_MISSED_HEARTBEATS) {
      this.#options.log.error(`worker ${this.#child.pid} is not responding; killing it`);
      this.#child.kill("SIGKILL");
    }
    void this.query("status");
    this.#heartbeat = this.#options.clock.after(QUERY_TIMEOUT_MS, () => this.#sendHeartbeat());
  }
}
