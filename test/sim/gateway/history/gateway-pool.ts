/** Runs tasks on simulated gateways for a driver that outlives them, and aims crashes at those tasks. */

import { ClusterClient, type ObjectAddress } from "../../../../client/cluster-client.ts";
import { locate } from "../../../../client/routing.ts";
import { peerName } from "../../../../cluster/base/ids.ts";
import { type Prng, randomChance, randomPick } from "../../../../cluster/base/prng.ts";
import type { HistoryStore } from "../../../../gateway/history/retention.ts";
import type { S3Caller } from "../../../gateway/s3/handlers/s3-caller.ts";
import { randomExponential } from "../../../harness/exponential.ts";
import { type SimEnv, type SimNode, sleep } from "../../engine/process.ts";
import type { Simulation } from "../../engine/simulation.ts";
import type { SimStreamNetwork } from "../../engine/stream-network.ts";
import type { Backend } from "../backend.ts";
import { type RunningGateway, startGateway, tryAction } from "../gateway-node.ts";
import { SimulatedWebhook } from "../notifications.ts";

const GATEWAY_COUNT = 3;
const DOWNTIME_MS_MEAN = 500;
/** Long enough for the OSD to be marked down. */
const OSD_DOWNTIME_MS = 2_000;
const RETRY_MS = 100;
const MAX_RETRY_MS = 8_000;
/** For each kind of task, the chance of a crash and the mean number of OSD operations before it. */
const CRASHES: Readonly<Record<string, readonly [chance: number, operations: number]>> = {
  restore: [0.25, 25],
  revival: [0.3, 20],
  deletion: [0.15, 15],
  expiry: [0.15, 4],
  split: [0.1, 8],
};

export interface TaskContext {
  readonly store: RunningGateway["gateway"] & HistoryStore;
  readonly caller: S3Caller;
  readonly prng: Prng;
}
export type Task<T = unknown> = (context: TaskContext) => Promise<T>;

interface Member {
  readonly node: SimNode;
  readonly onCrash: Set<() => void>;
  running?: (TaskContext & { readonly env: SimEnv<never> }) | undefined;
  operationsUntilCrash: number;
}

export class GatewayPool {
  readonly counts = new Map<string, number>();
  /** The number of tasks that have failed, and whose last operation may still take effect. */
  failures = 0;
  readonly #simulation: Simulation;
  readonly #backend: Backend;
  readonly #members: readonly Member[];
  #hasFaults = false;

  constructor(simulation: Simulation, streams: SimStreamNetwork, backend: Backend) {
    this.#simulation = simulation;
    this.#backend = backend;
    this.#members = Array.from({ length: GATEWAY_COUNT }, (_, index) => {
      const name = peerName(`client.gateway${index + 1}`);
      const boot = (env: SimEnv<never>) => this.#boot(member, env);
      const member: Member = {
        node: simulation.process({ name, streams, boot }),
        onCrash: new Set(),
        operationsUntilCrash: Infinity,
      };
      return member;
    });
    this.setClockOffset(0);
  }

  startFaults(): void {
    this.#hasFaults = true;
    this.#backend.startFaults(this.#members.map(({ node }) => node.name));
  }

  setClockOffset(offsetMs: number): void {
    this.#backend.setClockOffset(offsetMs);
    for (const { node } of this.#members) node.jumpWallClock(offsetMs);
  }

  count(what: string): void {
    this.counts.set(what, (this.counts.get(what) ?? 0) + 1);
  }

  sleep(durationMs: number): Promise<void> {
    return new Promise((resolve) => this.#simulation.scheduler.after(durationMs, resolve));
  }

  /** Returns undefined if the task fails with an expected error, or its gateway crashes. */
  async attempt<T>(kind: string, task: Task<T>): Promise<{ value: T } | undefined> {
    const member = randomPick(this.#simulation.prng, this.#members);
    const { node, running, onCrash } = member;
    if (running === undefined || !node.isRunning) {
      await this.sleep(RETRY_MS);
      return await this.attempt(kind, task);
    }
    this.#aimCrash(member, kind);
    let result: { value: T } | undefined;
    await new Promise<void>((resolve, reject) => {
      const interrupt = () => {
        this.count(`crashes in ${kind}`);
        resolve();
      };
      onCrash.add(interrupt);
      tryAction(running.env, async () => {
        await sleep(running.env, 0);
        running.env.log.debug(`starts ${kind}`);
        result = { value: await task(running) };
      })
        .finally(() => onCrash.delete(interrupt))
        .then(() => resolve(), reject);
    });
    if (result === undefined) this.failures += 1;
    return result;
  }

  /** Repeats the task until it succeeds. */
  async complete<T>(kind: string, task: Task<T>): Promise<T> {
    for (let delayMs = RETRY_MS; ; delayMs = Math.min(3 * delayMs, MAX_RETRY_MS)) {
      const result = await this.attempt(kind, task);
      if (result !== undefined) return result.value;
      await this.sleep(delayMs);
    }
  }

  #aimCrash(member: Member, kind: string): void {
    const { prng } = this.#simulation;
    const [chance, operations] = CRASHES[kind] ?? [0, 0];
    if (this.#hasFaults && randomChance(prng, chance))
      member.operationsUntilCrash = randomExponential(prng, operations);
  }

  /** Crashes the sender or the receiver of an operation that is about to be sent. */
  #crash(member: Member, primary: number): void {
    const { prng, scheduler } = this.#simulation;
    const osd = this.#backend.osds[primary];
    const victim = osd !== undefined && randomChance(prng, 0.5) ? osd : member.node;
    const downtimeMs = victim === osd ? OSD_DOWNTIME_MS : randomExponential(prng, DOWNTIME_MS_MEAN);
    member.operationsUntilCrash = Infinity;
    scheduler.after(randomExponential(prng, 1), () => {
      victim.crash("reset");
      scheduler.after(downtimeMs, () => victim.start());
    });
  }

  async #boot(member: Member, env: SimEnv<never>): Promise<void> {
    const { reportViolation } = this.#simulation;
    member.running = undefined;
    for (const interrupt of member.onCrash) interrupt();
    member.onCrash.clear();
    const webhook = new SimulatedWebhook(reportViolation);
    const { gateway, pools, caller } = await startGateway(env, {
      backend: this.#backend,
      webhook,
      reportViolation,
    });
    const operate = gateway.client.operate.bind(gateway.client);
    gateway.client.operate = async (...args) => {
      const [address, [step]] = args;
      const primary = findPrimary(gateway.client, address);
      if (--member.operationsUntilCrash < 0) this.#crash(member, primary);
      const result = await operate(...args);
      if (findPrimary(gateway.client, address) !== primary)
        this.count("operations across a failover");
      if (result.type === "done" && step?.type === "call") this.count(`${step.method} calls`);
      if (result.type === "done" && step?.type === "tryCall") this.count("batches");
      return result;
    };
    member.running = { env, prng: env.prng, caller, store: { ...gateway, pool: pools.index } };
  }
}

/** Returns -1 if the object has no primary, as on the in-memory cluster. */
function findPrimary(client: unknown, { pool, object }: ObjectAddress): number {
  const map = client instanceof ClusterClient ? client.map : undefined;
  return (map && locate(map, pool, object)?.acting.primary) ?? -1;
}
