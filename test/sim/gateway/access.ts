/**
 * Authorization, quota and lifecycle races between gateways over an in-memory cluster.
 *
 * Users write and change ACLs, policies and lifecycle rules while bodies arrive slowly, commits are
 * delayed, shards split, users are suspended, gateways crash and one clock is wrong. Each commit is
 * applied to the reference model (access-model.ts) at the moment the cluster applies it, and the
 * two are compared before the cluster executes its next operation.
 */

import { AsyncLocalStorage } from "node:async_hooks";
import { indexClass } from "../../../client/class/bucket-index/index-class.ts";
import { assert, assertDefined } from "../../../cluster/base/assert.ts";
import { toHex } from "../../../cluster/base/bytes.ts";
import { peerName } from "../../../cluster/base/ids.ts";
import { SILENT_LOG } from "../../../cluster/base/log.ts";
import { randomBytes, randomChance, randomPick } from "../../../cluster/base/prng.ts";
import { JobAlerts } from "../../../cluster/jobs/job-alerts.ts";
import type { ObjectStep } from "../../../cluster/message/osd-op.ts";
import { decode } from "../../../cluster/wire/codec.ts";
import { runLifecycle } from "../../../gateway/jobs/lifecycle-run.ts";
import { recoverSplit } from "../../../gateway/store/splitter.ts";
import type { SwiftGateway } from "../../../gateway/swift/gateway.ts";
import type { User } from "../../../gateway/users/user.ts";
import {
  assembleGateway,
  callerTo,
  createUserIndex,
  slowCallerTo,
} from "../../gateway/http/assembled-gateway.ts";
import { ENABLE_VERSIONING, type TestGateway } from "../../gateway/s3/handlers/gateway-fixture.ts";
import {
  DATA_POOL,
  FakeClient,
  FakeClock,
  FakeCluster,
  INDEX_POOL,
} from "../../gateway/store/fake-cluster.ts";
import { randomExponential } from "../../harness/exponential.ts";
import { WALL_START_MS } from "../engine/incarnation.ts";
import { type SimEnv, sleep, sleepRandom } from "../engine/process.ts";
import type { Scenario, Simulation, Workload } from "../engine/simulation.ts";
import {
  ANONYMOUS,
  BucketModel,
  type BucketSpec,
  DAY_MS,
  USERS,
  type Version,
} from "./access-model.ts";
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
const POOLS = { index: INDEX_POOL, data: DATA_POOL };
const SETTINGS_CACHE_MS = 1_000;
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
  startedAtMs: number;
  commits: number;
}

export function gatewayAccess(): Scenario {
  return {
    name: "gateway-access",
    description: "permissions, quotas and lifecycle against a reference model",
    tolerates: ["crash", "pause", "clock-drift"],
    faultPhaseMs: { min: 8_000, max: 12_000 },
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

  constructor(simulation: Simulation) {
    this.#simulation = simulation;
    const { reportViolation } = simulation;
    this.#cluster = new FakeCluster({
      wallMs: () => WALL_START_MS + this.#nowMs + this.#osdOffsetMs,
    });
    this.#auditor = new Auditor(this.#cluster, reportViolation);
    this.#buckets = BUCKETS.map((spec) => new BucketModel(spec, reportViolation));
    this.#queue = Promise.all(this.#buckets.map((bucket) => this.#auditor.createBucket(bucket)));
    this.#changeUser("carol", { quota: { bytesMax: QUOTA_BYTES } });
    const clientCount = simulation.choose("clients per gateway", 6, 10);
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
    // Start with exact clocks. Lifecycle tolerates a few seconds of skew, but here that would
    // amount to many lifecycle days (DAY_MS).
    for (const gateway of gateways) gateway.jumpWallClock(0);
    const skewed = gateways[simulation.choose("gateway with a bad clock (0: the OSD)", 0, 2) - 1];
    simulation.repeatFault(MEAN_MS.clockJump, () => {
      const offsetMs = randomPick(simulation.prng, [0, 0, 0, -HOUR_MS, -HOUR_MS, HOUR_MS]);
      if (skewed === undefined) this.#osdOffsetMs = offsetMs;
      else skewed.jumpWallClock(offsetMs);
    });
    simulation.repeatFault(MEAN_MS.suspension, () => {
      const isSuspended = !this.#suspendedSinceMs.delete("bob");
      if (isSuspended) this.#suspendedSinceMs.set("bob", this.#nowMs);
      this.#changeUser("bob", { isSuspended });
    });
  }

  isConverged(): boolean {
    return this.#activeGateways.size === 0;
  }

  check(): void {
    this.#origin.disable();
    const counters = Array.from(this.#counts, ([what, count]) => `${count} ${what}`);
    this.#simulation.recordSummary(counters);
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
    const gateway = { ...assembleGateway({ isUnbatched: true, ...assembly }), dayMs: DAY_MS };
    const repeat = async (meanMs: number, action: () => Promise<unknown>): Promise<void> => {
      while (!this.#simulation.isHealed()) {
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

  async #send(env: SimEnv<never>, gateway: SwiftGateway, request: AccessRequest): Promise<void> {
    const { bucket, user, mutation } = request;
    const origin = { request, startedAtMs: this.#nowMs, commits: 0 };
    const caller = slowCallerTo(gateway, user, async () => {
      if (randomChance(env.prng, 0.25)) await sleepRandom(env, MEAN_MS.slowBody);
      origin.startedAtMs = this.#nowMs;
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

  async #runLifecycle(gateway: SwiftGateway, client: ObjectPools["client"]): Promise<void> {
    const alerts = new JobAlerts();
    // The worst case: the controller has not noticed the skew yet.
    const options = { gateway, client, alerts, pool: POOLS.index, hasClockSkew: async () => false };
    const origin = { startedAtMs: this.#nowMs, commits: 0 };
    await this.#origin.run(origin, () => runLifecycle(options, new AbortController().signal));
    for (const { code } of alerts.all) this.#count(code);
  }

  #connect(env: SimEnv<never>): ObjectPools["client"] {
    const client = new FakeClient(this.#cluster);
    return {
      mayHaveReverted: () => false,
      isErasureCoded: client.isErasureCoded,
      readImmutable: client.readImmutable,
      list: (...query) => client.list(...query),
      operate: async (at, steps, options) => {
        // Any request may add a hint to the shard directory.
        const isHint = at.object.startsWith("directory.");
        const origin = !isHint && steps.some(isCommit) ? this.#origin.getStore() : undefined;
        const isDelayed = origin !== undefined && randomChance(env.prng, 0.3);
        await sleepRandom(env, isDelayed ? MEAN_MS.delayedCommit : MEAN_MS.latency);
        const executed = this.#queue.then(async () => {
          const result = await client.operate(at, steps, options);
          if (origin !== undefined && result.type === "done") await this.#audit(origin, steps);
          return result;
        });
        this.#queue = executed;
        const result = await executed;
        await sleepRandom(env, MEAN_MS.latency);
        return result;
      },
    };
  }

  async #audit(origin: Origin, steps: readonly ObjectStep[]): Promise<void> {
    const { request, startedAtMs } = origin;
    origin.commits += 1;
    if (request === undefined) return await this.#auditExpiration(expiredKey(steps), startedAtMs);
    const { bucket, user, key, mutation } = request;
    this.#simulation.trace.record(
      this.#nowMs,
      user,
      "commit",
      `${bucket.spec.name}/${key} ${JSON.stringify(mutation)}`,
    );
    if ((this.#suspendedSinceMs.get(user) ?? Infinity) < startedAtMs) {
      this.#simulation.reportViolation(`${user} committed ${mutation.action} while suspended`);
    }
    const ids = await this.#auditor.listVersions(bucket, key);
    bucket.apply(mutation, { user, key, ids, startedAtMs });
    this.#auditor.checkVersions(bucket, key, ids);
    if (mutation.action.startsWith("delete")) return;
    const versions = bucket.versionsOf(key);
    const target = versions.find(({ id }) => "id" in mutation && id === mutation.id);
    await this.#auditor.checkReaders(bucket, key, target ?? versions[0]);
  }

  async #auditExpiration(key: string, startedAtMs: number): Promise<void> {
    for (const bucket of this.#buckets) {
      const { name, owner: user } = bucket.spec;
      const ids = await this.#auditor.listVersions(bucket, key);
      const rule = bucket.expire({ user, key, ids, startedAtMs }, this.#nowMs);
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
}

/** Whether the step changes an object or a bucket setting. */
function isCommit(step: ObjectStep): boolean {
  if (step.type !== "call") return step.type === "setOmapValues" || step.type === "removeOmapKeys";
  if (step.method !== "setRowEvenIfFull") return COMMIT_METHODS.includes(step.method);
  const { key } = decode(indexClass.setRowEvenIfFull.input, step.input);
  return Buffer.from(key).toString() === "lifecycle";
}

function expiredKey([step]: readonly ObjectStep[]): string {
  assert(step?.type === "call", "lifecycle must commit through a class method");
  return decode(indexClass.expireVersion.input, step.input).key;
}

function createUsers() {
  return createUserIndex(Object.fromEntries(USERS.map((user) => [user, ""])));
}

/** Compares the cluster with the reference model through the S3 API, in zero simulated time. */
class Auditor {
  readonly #clock = new FakeClock();
  readonly #gateway: TestGateway;
  readonly #reportViolation: (reason: string) => void;

  constructor(cluster: FakeCluster, reportViolation: (reason: string) => void) {
    this.#reportViolation = reportViolation;
    this.#gateway = assembleGateway({
      client: new FakeClient(cluster),
      clock: this.#clock,
      log: SILENT_LOG,
      pools: POOLS,
      name: "auditor0",
      users: createUsers(),
    });
  }

  async createBucket({ spec: { name, owner, isVersioned } }: BucketModel): Promise<void> {
    const caller = callerTo(this.#gateway, owner);
    await caller.put(`/${name}`);
    if (isVersioned) await caller.put(`/${name}?versioning`, ENABLE_VERSIONING);
  }

  /** Returns the key's version IDs, newest first. Also reloads the bucket's settings. */
  async listVersions(
    { spec: { name, owner } }: BucketModel,
    key: string,
  ): Promise<readonly string[]> {
    const { buckets, client } = this.#gateway;
    this.#clock.advance(SETTINGS_CACHE_MS);
    // The auditor cannot wait for a split to finish, so it finishes the split itself, as any
    // gateway may.
    const { id: bucket, index } = await buckets.get({ tenant: "", name });
    for await (const { object, header } of index.shards()) {
      if (header.state === "filling")
        await recoverSplit({ client, pool: INDEX_POOL, bucket }, object);
    }
    const listed = await callerTo(this.#gateway, owner).get(`/${name}?versions&prefix=${key}`);
    if (listed.status !== 200) this.#reportViolation(`listing ${name} failed: ${listed.outcome}`);
    return listed.all("VersionId");
  }

  checkVersions(bucket: BucketModel, key: string, ids: readonly string[]): void {
    const expected = bucket.versionsOf(key).map(({ id }) => id);
    if (ids.join() === expected.join()) return;
    this.#reportViolation(
      `${bucket.spec.name}/${key} has versions [${ids}], expected [${expected}]`,
    );
  }

  /** Exactly the users whom the model allows can read the version, and they get its content. */
  async checkReaders(
    bucket: BucketModel,
    key: string,
    version: Version | undefined,
  ): Promise<void> {
    if (version?.body === undefined) return;
    const path = `/${bucket.spec.name}/${key}?versionId=${version.id}`;
    for (const user of [ANONYMOUS, ...USERS]) {
      const response = await callerTo(this.#gateway, user).get(path);
      const actual = response.status === 200 ? response.text : response.outcome;
      const expected = bucket.mayRead(user, version) ? version.body : "403 AccessDenied";
      if (actual !== expected)
        this.#reportViolation(`GET ${path} as "${user}" returned ${actual}, expected ${expected}`);
    }
  }
}
