/** Gateways over an in-memory cluster, with S3 clients that call them without a socket. */
import { Readable } from "node:stream";
import { indexClass } from "../../../../client/class/bucket-index/index-class.ts";
import { positionOfKey } from "../../../../client/class/bucket-index/index-keys.ts";
import { assertDefined } from "../../../../cluster/base/assert.ts";
import type { Clock } from "../../../../cluster/base/clock.ts";
import type { PoolId } from "../../../../cluster/base/ids.ts";
import type { Log } from "../../../../cluster/base/log.ts";
import { JobAlerts } from "../../../../cluster/jobs/job-alerts.ts";
import { respond } from "../../../../gateway/http/respond.ts";
import { runLifecycle } from "../../../../gateway/jobs/lifecycle-run.ts";
import type { NotifierOptions } from "../../../../gateway/jobs/notifier.ts";
import { sweepReservations } from "../../../../gateway/jobs/reservation-sweep.ts";
import type { S3Response } from "../../../../gateway/s3/handlers/call.ts";
import { collectGarbage } from "../../../../gateway/store/collector.ts";
import { callIndex } from "../../../../gateway/store/operation.ts";
import type { SwiftGateway, SwiftOptions } from "../../../../gateway/swift/gateway.ts";
import type { User } from "../../../../gateway/users/user.ts";
import {
  type AssembledGateway,
  assembleGateway,
  callerTo,
  createCaller,
  createUserIndex,
  DAY_MS,
  REQUEST_IDS,
} from "../../http/assembled-gateway.ts";
import {
  DATA_POOL,
  FakeClient,
  FakeClock,
  FakeCluster,
  INDEX_POOL,
} from "../../store/fake-cluster.ts";
import type { S3Caller } from "./s3-caller.ts";

/** Maps each user name to its tenant. */
const USERS = { alice: "", bob: "", carol: "acme" };
/** The request body that enables versioning. */
export const ENABLE_VERSIONING =
  "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>";

export { DAY_MS };

export type TestGateway = AssembledGateway<FakeClient>;

export class GatewayFixture<Time extends Clock = FakeClock> {
  readonly clock: Time;
  readonly cluster: FakeCluster;
  readonly gateway: TestGateway;
  /** Errors that the gateways have logged. */
  readonly errors: string[] = [];
  /** The subjects for which the gateways have raised the damage health check. */
  readonly damaged = new Set<string>();
  /** The storage classes that the operator has defined. */
  readonly classPools = new Map<string, PoolId>();
  /** Receives the bucket notifications of all gateways. */
  post: NotifierOptions["sender"]["post"] = () => Promise.reject(new Error("no receiver"));
  defaultHistoryMs = 0;
  maxRetentionMs = Infinity;
  readonly #users = createUserIndex(USERS);
  #gatewayCount = 0;

  constructor(clock: Time) {
    this.clock = clock;
    this.cluster = new FakeCluster(clock);
    this.gateway = this.startGateway();
  }

  /** Starts another gateway, with its own caches. */
  startGateway(clock: Clock = this.clock, keystone?: SwiftOptions["keystone"]): TestGateway {
    return assembleGateway({
      client: new FakeClient(this.cluster),
      clock,
      log: this.#log,
      pools: { index: INDEX_POOL, data: DATA_POOL },
      name: `gateway${this.#gatewayCount++}`,
      users: this.#users,
      post: (webhook, message) => this.post(webhook, message),
      classPools: this.classPools,
      keystone,
      readDefaultHistory: async () => this.defaultHistoryMs,
      maxRetentionMs: () => this.maxRetentionMs,
      marker: this.cluster.marker,
      reportDamage: ({ kind, name }) => this.damaged.add(`${kind} ${name}`),
    });
  }

  /** Returns a client for the named user. With an empty name, requests are unsigned. */
  caller(name: keyof typeof USERS | "" = "alice", gateway: SwiftGateway = this.gateway): S3Caller {
    return callerTo(gateway, name);
  }

  /** Returns a client of a newly started gateway, which has nothing cached. */
  newGatewayCaller(name: keyof typeof USERS | "" = "alice"): S3Caller {
    return this.caller(name, this.startGateway());
  }

  changeUser(name: keyof typeof USERS, changes: Partial<User>): void {
    const id = USERS[name] === "" ? name : `${USERS[name]}$${name}`;
    const user = assertDefined(this.#users.byId(id), `user ${name}`);
    this.#users.update(new Map([[name, { ...user, ...changes }]]));
  }

  /** Starts a GET and returns its body as a stream, which the test reads at its own pace. */
  async read(path: string): Promise<AsyncIterable<Uint8Array>> {
    let body: S3Response["body"];
    const caller = createCaller(this, "alice", async (request) => {
      const incoming = { ...REQUEST_IDS, request, body: Readable.from([]) };
      const response = await respond(this.gateway, incoming);
      body = response.body;
      return { status: response.status, headers: {}, bytes: new Uint8Array() };
    });
    await caller.get(path);
    return body as AsyncIterable<Uint8Array>;
  }

  /** Runs one garbage collection pass. */
  async collect(
    { client, stripes, clock, buckets } = this.gateway,
    alerts?: JobAlerts,
  ): Promise<void> {
    const options = { client, stripes, clock, pool: INDEX_POOL, ...(alerts && { alerts }) };
    await sweepReservations({ buckets, ...options }, new AbortController().signal);
    await collectGarbage(options, new AbortController().signal);
  }

  /** Runs garbage collection passes, advancing the clock by `delayMs` before each. */
  async collectAfter(this: GatewayFixture, delayMs: number, passes = 1): Promise<void> {
    for (let pass = 0; pass < passes; pass++) {
      this.clock.advance(delayMs);
      await this.collect();
    }
  }

  /** Runs the lifecycle job once and returns the details of its alerts. */
  async runLifecycle(
    gateway = this.startGateway(),
    hasClockSkew = async () => false,
  ): Promise<readonly string[]> {
    const alerts = new JobAlerts();
    const options = { gateway, client: gateway.client, pool: INDEX_POOL, alerts, hasClockSkew };
    await runLifecycle(options, new AbortController().signal);
    return alerts.all.flatMap(({ details }) => details);
  }

  readonly #log: Log = {
    error: (message, { error } = {}) => this.errors.push(`${message}: ${error}`),
    warn: () => {},
    info: () => {},
    debug: () => {},
    child: () => this.#log,
  };
}

/** Overrides the quota of every user. */
export function setQuota({ gateway: { users } }: GatewayFixture, quota: User["quota"]): void {
  const byId = users.byId.bind(users);
  users.byId = (id) => {
    const user = byId(id);
    return user && { ...user, quota };
  };
}

/** Advances the fake clock until `work` settles. */
export async function runUntilDone<T>({ clock }: GatewayFixture, work: Promise<T>): Promise<T> {
  let isDone = false;
  const done = work.finally(() => {
    isDone = true;
  });
  done.catch(() => {});
  while (!isDone) {
    await new Promise(setImmediate);
    clock.advance(10);
  }
  return await done;
}

export function startFixture(): GatewayFixture {
  return new GatewayFixture(new FakeClock());
}

/** Starts a fixture with a bucket that contains one object per key. */
export async function startBucket(...keys: readonly string[]): Promise<GatewayFixture> {
  const fixture = startFixture();
  const alice = fixture.caller();
  await alice.put("/bucket");
  for (const key of keys) await alice.put(`/bucket/${key}`, key);
  return fixture;
}

/** Starts a fixture with an empty bucket whose index is split into shards at `keys`. */
export async function startShardedBucket(...keys: readonly string[]): Promise<GatewayFixture> {
  const fixture = await startBucket();
  const { client, buckets } = fixture.gateway;
  const { id } = await buckets.get({ tenant: "", name: "bucket" });
  const shards = ["", ...keys].map((_, index) => ({
    pool: INDEX_POOL,
    object: `index.${id}.${index}`,
  }));
  const first = assertDefined(shards[0], "the first shard");
  const { header } = await callIndex(client, first, indexClass.header, {});
  await client.operate(first, [{ type: "remove" }]);
  const starts = [header.from, ...keys.map(positionOfKey)];
  for (const [index, shard] of shards.entries()) {
    const from = starts[index] ?? header.from;
    const [to, next] = [starts[index + 1], shards[index + 1]?.object];
    await callIndex(client, shard, indexClass.create, { header: { ...header, from, to, next } });
  }
  return fixture;
}
