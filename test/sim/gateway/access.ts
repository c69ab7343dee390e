/**
 * Authorization, quota and lifecycle races between gateways over an in-memory cluster.
 *
 * Users write and change ACLs, policies and lifecycle rules while bodies arrive slowly, commits are
 * delayed, shards split, users are suspended, gateways crash and one clock is wrong. Each commit is
 * applied to the reference model (access-model.ts) at the moment the cluster applies it, and the
 * two are compared before the cluster executes its next operation.
 */

import { AsyncLocalStorage } from "node:async_hooks";
import { assert, assertDefined } from "../../../cluster/base/assert.ts";
import { toHex } from "../../../cluster/base/bytes.ts";
import { peerName } from "../../../cluster/base/ids.ts";
import {
  randomBytes,
  randomChance,
  randomExponential,
  randomPick,
} from "../../../cluster/base/prng.ts";
import { indexClass } from "../../../cluster/client/class/bucket-index/index-class.ts";
import type { ObjectStep } from "../../../cluster/message/osd-op.ts";
import { decode } from "../../../cluster/wire/codec.ts";
import { runLifecycle } from "../../../gateway/jobs/lifecycle-run.ts";
import type { Gateway } from "../../../gateway/s3/handlers/gateway.ts";
import { JobAlerts } from "../../../gateway/store/job-alerts.ts";
import type { User } from "../../../gateway/users/user.ts";
import { assembleGateway, slowCallerTo } from "../../gateway/http/assembled-gateway.ts";
import { FakeClient, FakeCluster } from "../../gateway/store/fake-cluster.ts";
import { sleep } from "../controller/daemons.ts";
import { WALL_START_MS } from "../engine/incarnation.ts";
import type { SimEnv } from "../engine/process.ts";
import type { Scenario, Simulation, Workload } from "../engine/simulation.ts";
import { Auditor, createUsers, POOLS } from "./access-auditor.ts";
import { BucketModel, type BucketSpec, DAY_MS } from "./access-model.ts";
import {
  type AccessRequest,
  KEYS,
  MAX_BODY_BYTES,
  randomRequest,
  sendRequest,
} from "./access-requests.ts";
import type { ObjectPools } from "./backend.ts";
import { tryAction } from "./gateway-node.ts";

const QUOTA_BYTES = 1.5 * MAX_BODY_BYTES;
const BUCKETS: readonly BucketSpec[] = [
  { name: "plain", owner: "alice", isVersioned: false },
  { name: "versioned", owner: "alice", isVersioned: true },
  { name: "limited", owner: "carol", isVersioned: false, quotaBytes: QUOTA_BYTES },
];
const COMMIT_METHODS = ["put", "remove", "amend", "expireVersion"];
const HOUR_MS = 3_600_000;
const MEAN_MS = {
  latency: 2,
  delayedCommit: 500,
  slowBody: 1_500,
  request: 100,
  lifecycleRun: 300,
  split: 5_000,
  suspension: 2_000,
  clockJump: 2_000,
};

/** The client request or lifecycle run on whose behalf a gateway sends an operation. */
interface Origin {
  /** Undefined for a lifecycle run. */
  readonly request?: AccessRequest;
  /** When the request or lifecycle run started, or when the request body arrived. */
  sinceMs: number;
  commits: number;
}

export function gatewayAccess(): Scenario {
  return {
    name: "gateway-access",
    description: "permissions, quotas and lifecycle against a reference model",
    tolerates: ["crash", "pause", "clock-drift"],
    faultyMs: { min: 8_000, max: 12_000 },
    intervalMs: { min: 4_000, max: 20_000 },
    build: (simulation) => new AccessWorkload(simulation),
  };
}

class AccessWorkload implements Workload {
  readonly #simulation: Simulation;
  readonly #cluster: FakeCluster;
  readonly #auditor: Auditor;
  readonly #buckets: readonly BucketModel[];
  readonly #users = createUsers();
  readonly #suspendedSinceMs = new Map<string, number>();
  readonly #origin = new AsyncLocalStorage<Origin>();
  readonly #counts = new Map<string, number>();
  readonly #activeGateways = new Set<string>();
  /** Serializes cluster operations, so that each audit sees the effect of exactly one commit. */
  #queue: Promise<unknown>;
  #osdOffsetMs = 0;
  #isOver = false;

  constructor(simulation: Simulation) {
    this.#simulation = simulation;
    const reportViolation = (reason: string): void => simulation.reportViolation(reason);
    this.#cluster = new FakeCluster({
      wallMs: () => WALL_START_MS + this.#nowMs + this.#osdOffsetMs,
    });
    this.#auditor = new Auditor(this.#cluster, reportViolation);
    this.#buckets = BUCKETS.map((spec) => new BucketModel(spec, reportViolation));
    this.#queue = Promise.all(this.#buckets.map((bucket) => this.#auditor.createBucket(bucket)));
    this.#changeUser("carol", { quota: { bytesMax: QUOTA_BYTES } });
    const clientCount = simulation.choose("clients of each gateway", 6, 10);
    const gateways = Array.from({ length: simulation.choose("gateways", 2, 3) }, (_, index) => {
      // A quota is strict only for writes through a single gateway.
      const buckets = this.#buckets.filter(
        ({ spec }) => index === 0 || spec.quotaBytes === undefined,
      );
      return simulation.process<never>({
        name: peerName(`client.gateway${index + 1}`),
        boot: (env) => this.#runGateway(env, buckets, clientCount),
      });
    });
    // Lifecycle tolerates a few seconds of clock skew, which would be many lifecycle days (DAY_MS)
    // here.
    for (const gateway of gateways) gateway.jumpWallClock(0);
    const skewed = gateways[simulation.choose("gateway with a bad clock (0: the OSD)", 0, 2) - 1];
    this.#every(MEAN_MS.clockJump, () => {
      const offsetMs = randomPick(simulation.prng, [0, 0, 0, -HOUR_MS, -HOUR_MS, HOUR_MS]);
      if (skewed === undefined) this.#osdOffsetMs = offsetMs;
      else skewed.jumpWallClock(offsetMs);
    });
    this.#every(MEAN_MS.suspension, () => {
      const isSuspended = !this.#suspendedSinceMs.delete("bob");
      if (isSuspended) this.#suspendedSinceMs.set("bob", this.#nowMs);
      this.#changeUser("bob", { isSuspended });
    });
  }

  finish(): void {
    this.#isOver = true;
  }

  isConverged(): boolean {
    return this.#activeGateways.size === 0;
  }

  check(): void {
    this.#origin.disable();
    const done = Array.from(this.#counts, ([what, count]) => `${count} ${what}`).join(", ");
    this.#simulation.trace.record(this.#nowMs, "sim", "done", done);
  }

  get #nowMs(): number {
    return this.#simulation.scheduler.nowMs;
  }

  async #runGateway(
    env: SimEnv<never>,
    buckets: readonly BucketModel[],
    clientCount: number,
  ): Promise<void> {
    const { clock, log, prng } = env;
    const client = this.#connect(env);
    const name = toHex(randomBytes(prng, 4));
    const assembly = { client, clock, log, name, pools: POOLS, users: this.#users };
    const gateway = { ...assembleGateway(assembly), dayMs: DAY_MS };
    const repeat = async (meanMs: number, action: () => Promise<unknown>): Promise<void> => {
      while (!this.#isOver) {
        await sleep(env, Math.min(randomExponential(prng, meanMs), 4 * meanMs));
        await action();
      }
    };
    const split = async (): Promise<void> => {
      const { index } = await gateway.buckets.get({ tenant: "", ...randomPick(prng, BUCKETS) });
      await index.split(randomPick(prng, KEYS));
    };
    const send = () => this.#send(env, gateway, randomRequest(prng, randomPick(prng, buckets)));
    this.#activeGateways.add(env.name);
    await Promise.all([
      ...Array.from({ length: clientCount }, () => repeat(MEAN_MS.request, send)),
      repeat(MEAN_MS.lifecycleRun, () => this.#runLifecycle(gateway, client)),
      repeat(MEAN_MS.split, () => tryAction(env, split)),
    ]);
    this.#activeGateways.delete(env.name);
  }

  async #send(env: SimEnv<never>, gateway: Gateway, request: AccessRequest): Promise<void> {
    const { bucket, user, mutation } = request;
    const origin = { request, sinceMs: this.#nowMs, commits: 0 };
    const caller = slowCallerTo(gateway, user, async () => {
      if (randomChance(env.prng, 0.25))
        await sleep(env, randomExponential(env.prng, MEAN_MS.slowBody));
      origin.sinceMs = this.#nowMs;
    });
    const response = await this.#origin.run(origin, () => sendRequest(env.prng, caller, request));
    // DeleteObjects reports an error in the body of a 200 response.
    const error = response.one("Code");
    this.#count(error || mutation.action);
    if (error === "") bucket.acknowledge(mutation);
    if ([400, 500].includes(response.status) || origin.commits !== (error === "" ? 1 : 0)) {
      this.#simulation.reportViolation(
        `${mutation.action} returned ${response.outcome} after ${origin.commits} commits`,
      );
    }
  }

  async #runLifecycle(gateway: Gateway, client: ObjectPools["client"]): Promise<void> {
    const alerts = new JobAlerts();
    // The worst case: the controller has not noticed the skew yet.
    const options = { gateway, client, alerts, pool: POOLS.index, hasClockSkew: async () => false };
    const origin = { sinceMs: this.#nowMs, commits: 0 };
    await this.#origin.run(origin, () => runLifecycle(options, new AbortController().signal));
    for (const { code } of alerts.all) this.#count(code);
  }

  #connect(env: SimEnv<never>): ObjectPools["client"] {
    const client = new FakeClient(this.#cluster);
    const travel = (meanMs: number) => sleep(env, randomExponential(env.prng, meanMs));
    return {
      list: (...query) => client.list(...query),
      operate: async (at, steps, options) => {
        const origin = steps.some(isCommit) ? this.#origin.getStore() : undefined;
        const isDelayed = origin !== undefined && randomChance(env.prng, 0.3);
        await travel(isDelayed ? MEAN_MS.delayedCommit : MEAN_MS.latency);
        const executed = this.#queue.then(async () => {
          const result = await client.operate(at, steps, options);
          if (origin !== undefined && result.type === "done") await this.#audit(origin, steps);
          return result;
        });
        this.#queue = executed;
        const result = await executed;
        await travel(MEAN_MS.latency);
        return result;
      },
    };
  }

  async #audit(origin: Origin, steps: readonly ObjectStep[]): Promise<void> {
    const { request, sinceMs } = origin;
    origin.commits += 1;
    if (request === undefined) return await this.#auditExpiration(expiredKey(steps), sinceMs);
    const { bucket, user, key, mutation } = request;
    this.#simulation.trace.record(
      this.#nowMs,
      user,
      "commit",
      `${bucket.spec.name}/${key} ${JSON.stringify(mutation)}`,
    );
    if ((this.#suspendedSinceMs.get(user) ?? Infinity) < sinceMs) {
      this.#simulation.reportViolation(`${user} committed ${mutation.action} while suspended`);
    }
    const ids = await this.#auditor.listVersions(bucket, key);
    bucket.apply(mutation, { user, key, ids, sinceMs });
    this.#auditor.checkVersions(bucket, key, ids);
    if (mutation.action.startsWith("delete")) return;
    const versions = bucket.versionsOf(key);
    const target = versions.find(({ id }) => "id" in mutation && id === mutation.id);
    await this.#auditor.checkReaders(bucket, key, target ?? versions[0]);
  }

  async #auditExpiration(key: string, sinceMs: number): Promise<void> {
    for (const bucket of this.#buckets) {
      const { name, owner: user } = bucket.spec;
      const ids = await this.#auditor.listVersions(bucket, key);
      const rule = bucket.expire({ user, key, ids, sinceMs }, this.#nowMs);
      this.#auditor.checkVersions(bucket, key, ids);
      if (rule === undefined) continue;
      this.#count(`expired ${rule}`);
      this.#simulation.trace.record(this.#nowMs, "lifecycle", "commit", `${name}/${key} ${rule}`);
    }
  }

  #changeUser(name: string, changes: Partial<User>): void {
    const user = assertDefined(this.#users.byId(name), `user ${name}`);
    this.#users.update(new Map([[name, { ...user, ...changes }]]));
  }

  #count(what: string): void {
    this.#counts.set(what, (this.#counts.get(what) ?? 0) + 1);
  }

  #every(meanMs: number, action: () => void): void {
    const { scheduler, prng } = this.#simulation;
    scheduler.after(randomExponential(prng, meanMs), () => {
      if (this.#isOver) return;
      action();
      this.#every(meanMs, action);
    });
  }
}

/** Whether the step changes an object or a bucket setting. */
function isCommit(step: ObjectStep): boolean {
  if (step.type === "call") return COMMIT_METHODS.includes(step.method);
  return step.type === "setRows" || step.type === "removeRows";
}

function expiredKey([step]: readonly ObjectStep[]): string {
  assert(step?.type === "call", "lifecycle must commit through a class method");
  return decode(indexClass.expireVersion.input, step.input).key;
}
