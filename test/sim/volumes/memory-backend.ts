/**
 * A fast cluster in memory, with the worst legal behaviour of the real one.
 *
 * Each object has an OSD of its own, which learns of a blocklist entry only from a request that
 * carries the entry's epoch. A client gets a newer map only by waiting for it. A request can be
 * reordered, and can execute long after it has timed out or its process has crashed.
 */
import type { LockClient, Wakeups } from "../../../block/volume/environment.ts";
import { Volumes } from "../../../block/volume/volumes.ts";
import type { ObjectAddress } from "../../../client/cluster-client.ts";
import type { FencingEnvironment } from "../../../client/fencing.ts";
import type { OperationResult } from "../../../client/pg-queue.ts";
import { createCatalog } from "../../../client/record-catalog.ts";
import { sleep } from "../../../cluster/base/clock.ts";
import { ClusterError, isClusterError, PgUnavailableError } from "../../../cluster/base/error.ts";
import { type Epoch, epoch, fenceableName, type PeerName } from "../../../cluster/base/ids.ts";
import { randomChance, randomPick } from "../../../cluster/base/prng.ts";
import type { ObjectStep, OperationFailure } from "../../../cluster/message/osd-op.ts";
import { DATA_POOL, FakeClient, FakeCluster } from "../../gateway/store/fake-cluster.ts";
import { randomExponential } from "../../harness/exponential.ts";
import type { SimEnv, SimNode } from "../engine/process.ts";
import type { Simulation } from "../engine/simulation.ts";
import type { Backend, Connection, ConnectionOptions } from "./backend.ts";

const LATENCY_MS_MEAN = 2;
const SLOW_MS_MEAN = 100;
const SLOW_CHANCE = 0.02;
/** Mean duration of a pause, and of the delay of a late request. Eviction takes 8 s. */
const LATE_MS_MEAN = 12_000;
const RESTART_MS_MEAN = 1_000;
const FULL_INTERVAL_MS_MEAN = 15_000;
const FULL_MS_MEAN = 2_000;
const LOST_WAKEUP_CHANCE = 0.1;
const REQUEST_FAULTS = ["crash", "pause", "timeout", "unfound"] as const;
const READ_STEPS: ReadonlySet<ObjectStep["type"]> = new Set([
  "read",
  "getRange",
  "getOmapValues",
  "getAttributes",
  "stat",
  "useFork",
  "assertExists",
  "compareAttribute",
]);

export interface Request {
  readonly process: PeerName;
  readonly object: string;
  readonly isMutation: boolean;
  /** Sends the request to its OSD, and optionally delays the response. */
  deliver(responseDelayMs?: number): void;
  /** Responds without executing the request. */
  refuse(code: OperationFailure): void;
  /** Fails the request as the client does if it knows that the PG will be unavailable for a while. */
  refuseFor(durationMs: number): void;
  /** Fails the request in the client. It can still be delivered. */
  timeOut(): void;
}

export class MemoryBackend implements Backend {
  /** Decides what happens to each request. */
  route = (request: Request): void => request.deliver();
  /** Observes each request as it is sent, and may return a failure for it. */
  onRequest: ((steps: readonly ObjectStep[]) => OperationFailure | undefined) | undefined;
  /** Added to the time of the OSDs. */
  wallOffsetMs = 0;
  protected readonly cluster: FakeCluster;
  readonly #simulation: Simulation;
  readonly #store: FakeClient;
  /** The epoch that added each entry. */
  readonly #blocklist = new Map<PeerName, Epoch>();
  readonly #osdEpochs = new Map<string, number>();
  readonly #listeners = new Set<(volume: string) => void>();
  readonly #lateRequests = new Set<Request>();
  #isDataFull = false;
  #hasFaults = false;

  constructor(simulation: Simulation) {
    this.#simulation = simulation;
    this.cluster = new FakeCluster({
      wallMs: () => simulation.scheduler.nowMs + this.wallOffsetMs,
    });
    this.#store = new FakeClient(this.cluster);
    void createCatalog(this.#store, DATA_POOL);
  }

  get evictionCount(): number {
    return this.#blocklist.size;
  }

  get isOmapFull(): boolean {
    return this.cluster.isFull;
  }

  async open(env: SimEnv<never>, options: ConnectionOptions): Promise<Connection> {
    const environment = {
      ...this.openFencing(env, options),
      wakeups: this.#openWakeups(env),
      mayHaveReverted: () => false,
      canReach: async () => true,
    };
    return { volumes: new Volumes(environment), client: environment.client, pool: DATA_POOL };
  }

  openFencing(
    env: SimEnv<never>,
    { log, newId }: ConnectionOptions,
  ): FencingEnvironment & Pick<Connection, "client"> {
    const list = this.#store.list.bind(this.#store);
    const client = { ...this.#openClient(env, env.name), list };
    return {
      clock: env.clock,
      log,
      label: env.name,
      client,
      newId,
      findPool: () => DATA_POOL,
      openLockClient: () => {
        const name = fenceableName(newId());
        return { name, client: this.#openClient(env, name) };
      },
      blocklist: async (name) => {
        await sleep(env.clock, this.#drawLatencyMs());
        const added = this.#blocklist.get(name) ?? epoch(this.#blocklist.size + 1);
        this.#blocklist.set(name, added);
        await sleep(env.clock, this.#drawLatencyMs());
        return added;
      },
    };
  }

  /** Faults strike as a request is sent, so that they fall between the steps of an operation. */
  startFaults(clients: readonly SimNode[]): void {
    const simulation = this.#simulation;
    const { prng, scheduler } = simulation;
    const chance = 1 / simulation.choose("mutations per fault", 50, 500);
    const later = (meanMs: number, action: () => void) =>
      scheduler.after(randomExponential(prng, meanMs), action);
    this.#hasFaults = true;
    this.route = (request) => {
      const node = clients.find(({ name }) => name === request.process);
      const isFaulty =
        this.#hasFaults && randomChance(prng, chance / (request.isMutation ? 1 : 10));
      if (!isFaulty || node === undefined) return request.deliver();
      const fault = randomPick(prng, REQUEST_FAULTS);
      simulation.trace.record(scheduler.nowMs, request.process, fault, request.object);
      if (fault === "unfound") return request.refuse("UNFOUND");
      if (fault === "timeout") request.timeOut();
      else if (fault === "crash") {
        scheduler.after(0, () => node.crash("silence"));
        later(RESTART_MS_MEAN, () => node.start());
      } else {
        node.stop();
        later(LATE_MS_MEAN, () => node.resume());
      }
      if (randomChance(prng, 0.3)) return request.deliver();
      this.#lateRequests.add(request);
      later(LATE_MS_MEAN, () => this.#lateRequests.delete(request) && request.deliver());
    };
    if (simulation.hasFault("full-disk"))
      simulation.repeatFault(FULL_INTERVAL_MS_MEAN, () => {
        this.setFull({ data: true, omap: randomChance(prng, 0.5) });
        later(FULL_MS_MEAN, () => this.setFull({ data: false, omap: false }));
      });
  }

  /** Data objects and map pages are on different OSDs, which can be full independently. */
  setFull({ data, omap }: { data: boolean; omap: boolean }): void {
    this.#isDataFull = data;
    this.cluster.isFull = omap;
  }

  heal(): void {
    this.#hasFaults = false;
    this.setFull({ data: false, omap: false });
    for (const request of this.#lateRequests) request.deliver();
    this.#lateRequests.clear();
  }

  #openClient({ clock, name: process }: SimEnv<never>, name: PeerName): LockClient["client"] {
    const pending = new Set<(error: unknown) => void>();
    const closed = new ClusterError("INTERRUPTED", "the client was closed");
    let isClosed = false;
    let clientEpoch = epoch(0);
    return {
      mayHaveReverted: () => false,
      findOutage: () => undefined,
      listDisconnectedOsds: () => [],
      operate: (address, steps, options) =>
        new Promise((resolve, reject) => {
          if (isClosed) return reject(closed);
          pending.add(reject);
          const sender = { name, epoch: clientEpoch };
          const respond = (result: OperationResult, delayMs = 0) =>
            clock.after(
              delayMs + this.#drawLatencyMs(),
              () => pending.delete(reject) && resolve(result),
            );
          const execute = () =>
            this.#refuse(sender, address, steps) ?? this.#store.operate(address, steps, options);
          const onError = (error: unknown): void => {
            if (!isClusterError(error, "PG_READ_ONLY")) throw error;
            clock.after(0, () => pending.delete(reject) && reject(error));
          };
          const failure = this.onRequest?.(steps);
          if (failure !== undefined) return void respond(failWith(failure));
          this.route({
            process,
            object: address.object,
            isMutation: !steps.every(({ type }) => READ_STEPS.has(type)),
            deliver: (delayMs) =>
              this.#simulation.scheduler.after(this.#drawLatencyMs(), () => {
                void Promise.resolve(execute()).then((result) => respond(result, delayMs), onError);
              }),
            refuse: (code) => respond(failWith(code)),
            refuseFor: (durationMs) =>
              reject(new PgUnavailableError("the PG is down", () => sleep(clock, durationMs))),
            timeOut: () => reject(new ClusterError("TIMEOUT", "the outcome is unknown")),
          });
        }),
      waitForEpoch: async (wanted) => {
        if (wanted <= clientEpoch) return;
        await sleep(clock, this.#drawLatencyMs());
        if (wanted > clientEpoch) clientEpoch = wanted;
      },
      close: async () => {
        isClosed = true;
        for (const reject of pending) reject(closed);
      },
    };
  }

  #refuse(
    sender: { readonly name: PeerName; readonly epoch: Epoch },
    { object }: ObjectAddress,
    steps: readonly ObjectStep[],
  ): OperationResult | undefined {
    const osdEpoch = Math.max(this.#osdEpochs.get(object) ?? 0, sender.epoch);
    this.#osdEpochs.set(object, osdEpoch);
    const blockedEpoch = this.#blocklist.get(sender.name);
    if (blockedEpoch !== undefined && blockedEpoch <= osdEpoch) return failWith("BLOCKED");
    const needsSpace = steps.some(({ type }) => type === "write");
    return needsSpace && this.#isDataFull ? failWith("FULL") : undefined;
  }

  #openWakeups({ clock, prng }: SimEnv<never>): Wakeups {
    return {
      send: (volume) => {
        if (this.#hasFaults && randomChance(prng, LOST_WAKEUP_CHANCE)) return;
        for (const notify of this.#listeners) notify(volume);
      },
      listen: (volume, listener) => {
        const notify = (woken: string): void => {
          if (woken !== volume) return;
          clock.after(this.#drawLatencyMs(), () => this.#listeners.has(notify) && listener());
        };
        this.#listeners.add(notify);
        return () => this.#listeners.delete(notify);
      },
    };
  }

  #drawLatencyMs(): number {
    const { prng } = this.#simulation;
    const isSlow = this.#hasFaults && randomChance(prng, SLOW_CHANCE);
    return randomExponential(prng, isSlow ? SLOW_MS_MEAN : LATENCY_MS_MEAN);
  }
}

function failWith(code: OperationFailure): OperationResult {
  return { type: "failed", failure: { code, step: 0, detail: code.toLowerCase() } };
}
