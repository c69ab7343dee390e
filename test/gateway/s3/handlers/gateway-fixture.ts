/** Gateways over a cluster in memory, and clients that send them signed requests without a socket between them. */

import { Readable } from "node:stream";
import { present } from "../../../../cluster/base/assert.ts";
import type { Clock } from "../../../../cluster/base/clock.ts";
import type { Log } from "../../../../cluster/base/log.ts";
import { indexClass } from "../../../../cluster/client/class/bucket-index/index-class.ts";
import { positionOfKey } from "../../../../cluster/client/class/bucket-index/index-keys.ts";
import { respond } from "../../../../gateway/http/respond.ts";
import { runLifecycle } from "../../../../gateway/jobs/lifecycle-run.ts";
import type { Gateway } from "../../../../gateway/s3/handlers/gateway.ts";
import { collect } from "../../../../gateway/store/collector.ts";
import { JobAlerts } from "../../../../gateway/store/job-alerts.ts";
import { callIndex } from "../../../../gateway/store/operation.ts";
import type { User } from "../../../../gateway/users/user.ts";
import {
  ARRIVED,
  assembleGateway,
  callerBy,
  callerTo,
  DAY_MS,
  usersNamed,
} from "../../http/assembled-gateway.ts";
import { DATA_POOL, INDEX_POOL, ToyClient, ToyClock, ToyCluster } from "../../store/toy-cluster.ts";
import type { S3Caller } from "./s3-caller.ts";

/** With their tenants. */
const USERS = { alice: "", bob: "", carol: "acme" };
/** For ?versioning. */
export const VERSIONED =
  "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>";

export { DAY_MS };

export interface ToyGateway extends Gateway {
  readonly client: ToyClient;
}

export class GatewayWorld<Time extends Clock = ToyClock> {
  readonly clock: Time;
  readonly cluster: ToyCluster;
  readonly gateway: ToyGateway;
  /** What gateways said that an operator should hear. */
  readonly errors: string[] = [];
  readonly #users = usersNamed(USERS);
  #gatewayCount = 0;

  constructor(clock: Time) {
    this.clock = clock;
    this.cluster = new ToyCluster(clock);
    this.gateway = this.startGateway();
  }

  /** One more, which knows nothing of the others. */
  startGateway(clock: Clock = this.clock): ToyGateway {
    return assembleGateway({
      client: new ToyClient(this.cluster),
      clock,
      log: this.#log,
      pools: { index: INDEX_POOL, data: DATA_POOL },
      name: `gateway${this.#gatewayCount++}`,
      users: this.#users,
    });
  }

  /** "" sends unsigned requests. */
  caller(name: keyof typeof USERS | "" = "alice", gateway: Gateway = this.gateway): S3Caller {
    return callerTo(gateway, name);
  }

  changeUser(name: keyof typeof USERS, changes: Partial<User>): void {
    const user = present(this.#users.byId(name), `user ${name}`);
    this.#users.update(new Map([[name, { ...user, ...changes }]]));
  }

  /** The pieces of an object, as slowly as they are asked for. */
  async read(path: string): Promise<AsyncIterable<Uint8Array>> {
    let body: Awaited<ReturnType<typeof respond>>["body"];
    const caller = callerBy(this, "alice", async (request) => {
      const answer = await respond(this.gateway, { ...ARRIVED, request, body: Readable.from([]) });
      body = answer.body;
      return { status: answer.status, headers: {}, bytes: new Uint8Array() };
    });
    await caller.get(path);
    return body as AsyncIterable<Uint8Array>;
  }

  /** What the collector does in one round. */
  async collect(signal: AbortSignal = new AbortController().signal): Promise<void> {
    const { client, stripes, clock } = this.gateway;
    await collect({ client, stripes, clock, pool: INDEX_POOL }, signal);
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

/** Whatever they are allowed otherwise. */
export function limitUsers({ gateway: { users } }: GatewayWorld, quota: User["quota"]): void {
  const byId = users.byId.bind(users);
  users.byId = (id) => {
    const user = byId(id);
    return user && { ...user, quota };
  };
}

/** Lets time pass until it is done: something in it waits. */
export async function during<T>({ clock }: GatewayWorld, work: Promise<T>): Promise<T> {
  let isDone = false;
  const done = work.finally(() => {
    isDone = true;
  });
  while (!isDone) {
    await new Promise(setImmediate);
    clock.pass(10);
  }
  return await done;
}

export function startWorld(): GatewayWorld {
  return new GatewayWorld(new ToyClock());
}

/** With a bucket that has an object for each of the keys. */
export async function startBucket(...keys: readonly string[]): Promise<GatewayWorld> {
  const world = startWorld();
  const alice = world.caller();
  await alice.put("/bucket");
  for (const key of keys) await alice.put(`/bucket/${key}`, key);
  return world;
}

/** Gives the empty bucket a shard for the keys before the first of these, and one from each of them on. */
export async function divide({ gateway }: GatewayWorld, ...keys: readonly string[]): Promise<void> {
  const { client, buckets } = gateway;
  const { id } = await buckets.get({ tenant: "", name: "bucket" });
  const shards = ["", ...keys].map((_, index) => ({
    pool: INDEX_POOL,
    object: `index.${id}.${index}`,
  }));
  const first = present(shards[0], "the first shard");
  const { header } = await callIndex(client, first, indexClass.header, {});
  await client.operate(first, [{ type: "remove" }]);
  const starts = [header.from, ...keys.map(positionOfKey)];
  for (const [index, shard] of shards.entries()) {
    const from = starts[index] ?? header.from;
    const [to, next] = [starts[index + 1], shards[index + 1]?.object];
    await callIndex(client, shard, indexClass.create, { header: { ...header, from, to, next } });
  }
}
