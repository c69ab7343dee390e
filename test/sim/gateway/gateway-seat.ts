/**
 * A gateway of a simulated cluster, with its users in the same process: with it they die, and others come. It makes the buckets
 * unless they are there, as all the others do.
 */
import { toHex } from "../../../cluster/base/bytes.ts";
import { isClusterError } from "../../../cluster/base/error.ts";
import type { Log } from "../../../cluster/base/log.ts";
import { randomBytes, randomExponential, randomPick } from "../../../cluster/base/prng.ts";
import type { Gateway } from "../../../gateway/s3/handlers/gateway.ts";
import { S3Error } from "../../../gateway/s3/protocol/s3-error.ts";
import { collect } from "../../../gateway/store/collector.ts";
import { IndexRefused } from "../../../gateway/store/operation.ts";
import { assembleGateway, callerTo, usersNamed } from "../../gateway/http/assembled-gateway.ts";
import { VERSIONED } from "../../gateway/s3/handlers/gateway-fixture.ts";
import type { S3Answer, S3Caller } from "../../gateway/s3/handlers/s3-caller.ts";
import { pause } from "../controller/daemon.ts";
import type { SimEnv } from "../process.ts";
import type { Ground, ObjectPools } from "./ground.ts";
import { type Shared, User } from "./user.ts";

const AGAIN_MS = 200;
/** So short that gateways are given up that still write. What they commit then has to be refused. */
const INTENT_AGE_MS = 60_000;
const USER = "alice";
/** The one that keeps versions. */
export const VERSIONED_BUCKET = "versioned";

export interface GatewayOptions extends Shared {
  readonly ground: Ground;
  readonly userCount: number;
  readonly thinkMsMean: number;
  /** Mean times between two rounds of the collector, and between two splits. */
  readonly collectMsMean: number;
  readonly splitMsMean: number;
  /** It has its buckets. */
  readonly serves: () => void;
  readonly isOver: () => boolean;
  readonly rests: () => void;
}

export interface RunningGateway extends Pick<ObjectPools, "pools"> {
  readonly gateway: Gateway & Pick<ObjectPools, "client">;
  readonly caller: S3Caller;
  /** Of this life of the process. */
  readonly name: string;
}

export async function runGateway(env: SimEnv<never>, options: GatewayOptions): Promise<void> {
  const { userCount, buckets, keys, isOver, collectMsMean, splitMsMean } = options;
  const running = await startGateway(env, options);
  const { caller, gateway, name } = running;
  for (const bucket of buckets) await makeBucket(env, caller, bucket);
  options.serves();
  const users = Array.from({ length: userCount }, (_, index) =>
    new User(env, { ...options, caller, name: `${name}.${index}` }).run(),
  );
  const nowAndThen = async (msMean: number, act: () => Promise<void>): Promise<void> => {
    while (!isOver()) {
      await pause(env, randomExponential(env.prng, msMean));
      await tried(env, act);
    }
  };
  await Promise.all([
    ...users,
    nowAndThen(collectMsMean, () => collectOnce(running)),
    nowAndThen(splitMsMean, async () => {
      const bucket = await gateway.buckets.get({ tenant: "", name: randomPick(env.prng, buckets) });
      await bucket.index.split(randomPick(env.prng, keys));
    }),
  ]);
  options.rests();
}

export async function startGateway(
  env: SimEnv<never>,
  { ground, violated }: Pick<GatewayOptions, "ground" | "violated">,
): Promise<RunningGateway> {
  const { client, pools } = await ground.open(env);
  const name = toHex(randomBytes(env.prng, 4));
  const log = watched(env.log, violated);
  const gateway = assembleGateway({
    client,
    clock: env.clock,
    log,
    pools,
    name,
    users: usersNamed({ [USER]: "" }),
  });
  return { gateway, pools, caller: callerTo(gateway, USER), name };
}

export async function collectOnce({ gateway, pools }: RunningGateway): Promise<void> {
  const { client, stripes, clock } = gateway;
  const options = { client, stripes, clock, pool: pools.index, intentAgeMs: INTENT_AGE_MS };
  await collect(options, new AbortController().signal);
}

/** What the cluster cannot do now is done the next time. */
export async function tried({ log }: SimEnv<never>, act: () => Promise<void>): Promise<boolean> {
  try {
    await act();
    return true;
  } catch (error) {
    const isRefusal = error instanceof IndexRefused || error instanceof S3Error;
    if (!isRefusal && !isOfCluster(error)) throw error;
    log.debug(`gives up: ${error}`);
    return false;
  }
}

export async function insisted(
  env: SimEnv<never>,
  ask: () => Promise<S3Answer>,
  ...wanted: readonly string[]
): Promise<S3Answer> {
  for (;;) {
    const answer = await ask();
    if (wanted.includes(answer.outcome)) return answer;
    env.log.debug(`hears ${answer.outcome}, and asks again`);
    await pause(env, AGAIN_MS);
  }
}

export async function makeBucket(
  env: SimEnv<never>,
  caller: S3Caller,
  bucket: string,
): Promise<void> {
  await insisted(env, () => caller.put(`/${bucket}`), "200", "409 BucketAlreadyOwnedByYou");
  if (bucket !== VERSIONED_BUCKET) return;
  await insisted(env, () => caller.put(`/${bucket}?versioning`, VERSIONED), "200");
}

/** Whatever a gateway calls an error has to come from the cluster. */
function watched(log: Log, violated: (reason: string) => void): Log {
  return {
    ...log,
    error(message, fields = {}) {
      log.error(message, fields);
      const { error } = fields;
      // Who stood still has no patience left for a key that was moving then.
      const isBusy = error instanceof S3Error && error.code === "SlowDown";
      if (!isBusy && !isOfCluster(error)) violated(`a gateway has a bug: ${message}: ${error}`);
    },
  };
}

/** That it is, or came of it. */
function isOfCluster(error: unknown): boolean {
  return isClusterError(error) || (error instanceof Error && isOfCluster(error.cause));
}
