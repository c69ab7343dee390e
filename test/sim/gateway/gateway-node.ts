/**
 * A simulated gateway process. Its S3 clients, garbage collector and shard splitter run in the same
 * process and crash with it.
 */

import { indexClass } from "../../../client/class/bucket-index/index-class.ts";
import { S3Error } from "../../../client/s3/protocol/s3-error.ts";
import { toHex } from "../../../cluster/base/bytes.ts";
import { isClusterError, RequestError } from "../../../cluster/base/error.ts";
import type { Log } from "../../../cluster/base/log.ts";
import { randomBytes, randomChance, randomPick } from "../../../cluster/base/prng.ts";
import { JobAlerts } from "../../../cluster/jobs/job-alerts.ts";
import { decode } from "../../../cluster/wire/codec.ts";
import { sweepNotifications } from "../../../gateway/jobs/notification-sweep.ts";
import { sweepReservations } from "../../../gateway/jobs/reservation-sweep.ts";
import { runTransitions } from "../../../gateway/jobs/transition-run.ts";
import { UsageReporter } from "../../../gateway/jobs/usage-reporter.ts";
import { getClassSetting } from "../../../gateway/service/storage-classes.ts";
import { readProgress } from "../../../gateway/store/bucket-class.ts";
import { collectGarbage } from "../../../gateway/store/collector.ts";
import { IndexError } from "../../../gateway/store/operation.ts";
import {
  type AssembledGateway,
  assembleGateway,
  callerTo,
  createUserIndex,
} from "../../gateway/http/assembled-gateway.ts";
import { ENABLE_VERSIONING } from "../../gateway/s3/handlers/gateway-fixture.ts";
import type { ClientResponse, S3Caller } from "../../gateway/s3/handlers/s3-caller.ts";
import { mergeShardOf } from "../../gateway/store/shard-fixture.ts";
import { withRetry } from "../controller/daemons.ts";
import { type SimEnv, sleep, sleepRandom } from "../engine/process.ts";
import type { Backend, ObjectPools } from "./backend.ts";
import { NOTIFICATION_RULES, WEBHOOK } from "./notifications.ts";
import { S3Workload, SPARSE_BUCKET, type WorkloadContext } from "./workload.ts";

const RETRY_MS = 200;
const RESHARD_MS_MEAN = 300;
const CONVERT_MS_MEAN = 1_000;
/** The chance that an unfinished conversion changes its direction. */
const REVERSAL_CHANCE = 0.1;
const SWEEP_MS_MEAN = 3_000;
/**
 * Age at which an intent (the record of an uncommitted upload) expires. It is short enough to hit
 * running uploads, whose commits must then be rejected.
 */
const INTENT_EXPIRY_MS = 60_000;
const USER = "alice";
export const VERSIONED_BUCKET = "versioned";

export interface GatewayOptions extends WorkloadContext {
  readonly backend: Backend;
  readonly clientCount: number;
  readonly thinkMsMean: number;
  /** Mean intervals between garbage collection passes, and between shard splits. */
  readonly collectMsMean: number;
  readonly splitMsMean: number;
  /** Called once the gateway has created the buckets. */
  readonly onReady: () => void;
  readonly isOver: () => boolean;
  readonly onFinished: () => void;
}

export interface RunningGateway extends Pick<ObjectPools, "pools"> {
  readonly gateway: AssembledGateway<ObjectPools["client"]>;
  readonly caller: S3Caller;
  /** Unique to this incarnation. */
  readonly name: string;
}

export async function runGateway(env: SimEnv<never>, options: GatewayOptions): Promise<void> {
  const { clientCount, buckets, keys, isOver, collectMsMean, splitMsMean } = options;
  const running = await startGateway(env, options);
  const { caller, gateway, name } = running;
  for (const bucket of buckets) await createBucket(env, caller, bucket);
  if (buckets.includes(VERSIONED_BUCKET)) {
    await withRetry(env, () => gateway.webhooks.add(WEBHOOK));
    const path = `/${VERSIONED_BUCKET}?notification`;
    await retryUntil(env, () => caller.put(path, NOTIFICATION_RULES), "200");
  }
  const converted =
    running.pools.erasure === undefined ? [] : buckets.filter((bucket) => bucket !== SPARSE_BUCKET);
  countCalls(running, options);
  if (converted.length > 0) {
    const filler = new S3Workload(env, { ...options, caller, name: `${name}.fill` });
    await Promise.all(converted.map((bucket) => filler.fill(bucket)));
  }
  options.onReady();
  const clients = Array.from({ length: clientCount }, (_, index) =>
    new S3Workload(env, { ...options, caller, name: `${name}.${index}` }).run(),
  );
  const repeat = async (msMean: number, action: () => Promise<void>): Promise<void> => {
    while (!isOver()) {
      await sleepRandom(env, msMean);
      await tryAction(env, action);
    }
  };
  await Promise.all([
    ...clients,
    ...converted.map((bucket) =>
      repeat(CONVERT_MS_MEAN, async () => {
        if ((await isConverted(running, bucket)) || randomChance(env.prng, REVERSAL_CHANCE))
          await convertToOtherClass(running, bucket);
        await transitionOnce(env, running);
      }),
    ),
    repeat(collectMsMean, () => collectOnce(running)),
    repeat(SWEEP_MS_MEAN, () => sweepOnce(running)),
    repeat(SWEEP_MS_MEAN, () => reportUsageOnce(running)),
    repeat(splitMsMean, async () => {
      const bucket = await gateway.buckets.get({ tenant: "", name: randomPick(env.prng, buckets) });
      await bucket.index.split(randomPick(env.prng, keys));
    }),
    repeat(RESHARD_MS_MEAN, async () => {
      const { id, index } = await gateway.buckets.get({ tenant: "", name: SPARSE_BUCKET });
      const key = randomPick(env.prng, keys);
      if (await mergeShardOf({ ...gateway, pool: running.pools.index, bucket: id }, key))
        options.history.count("merges");
      else await index.split(key);
    }),
  ]);
  options.onFinished();
}

export async function startGateway(
  env: SimEnv<never>,
  {
    backend,
    webhook,
    reportViolation,
  }: Pick<GatewayOptions, "backend" | "webhook" | "reportViolation">,
): Promise<RunningGateway> {
  const { client, pools } = await backend.open(env);
  const name = toHex(randomBytes(env.prng, 4));
  const log = failOnUnexpectedErrors(env.log, reportViolation);
  const gateway = assembleGateway({
    client,
    clock: env.clock,
    log,
    pools,
    name,
    classPools: new Map(pools.erasure === undefined ? [] : [["ERASURE", pools.erasure]]),
    users: createUserIndex({ [USER]: "" }),
    post: (_, message) => webhook.post(env, message),
  });
  return { gateway, pools, caller: callerTo(gateway, USER), name };
}

export async function collectOnce({ gateway, pools }: RunningGateway): Promise<void> {
  const { client, stripes, clock } = gateway;
  // Sweeps reservations that are still in use, so that only the fence protects their stripes.
  await sweepReservations(
    { ...gateway, pool: pools.index, expiryMs: 0 },
    new AbortController().signal,
  );
  await collectGarbage(
    { client, stripes, clock, pool: pools.index, intentExpiryMs: INTENT_EXPIRY_MS },
    new AbortController().signal,
  );
}

export async function isConverted(
  { gateway, pools }: RunningGateway,
  name: string,
): Promise<boolean> {
  const bucket = await gateway.buckets.get({ tenant: "", name });
  const { conversion } = getClassSetting(bucket);
  const { progress } = await readProgress({ ...gateway, pool: pools.index }, bucket, conversion);
  return conversion === undefined || progress?.isConverted === true;
}

export async function convertToOtherClass({ gateway: { buckets } }: RunningGateway, name: string) {
  const bucket = await buckets.get({ tenant: "", name });
  const isStandard = getClassSetting(bucket).name === "STANDARD";
  await buckets.setStorageClass(bucket, isStandard ? "ERASURE" : "STANDARD", {
    keepsClasses: false,
  });
}

/** Every gateway scans every bucket and ignores the state of the target, to provoke failures. */
export async function transitionOnce(
  env: SimEnv<never>,
  { gateway, pools }: RunningGateway,
): Promise<void> {
  const { client, dayMs } = gateway;
  const alerts = new JobAlerts();
  const rest = (durationMs: number) => sleep(env, durationMs);
  await runTransitions(
    {
      gateway,
      client,
      dayMs,
      alerts,
      rest,
      pool: pools.index,
      scanIntervalMs: RETRY_MS,
      findPoolProblem: () => undefined,
    },
    new AbortController().signal,
  );
  for (const { details } of alerts.all) env.log.debug(`transitions failed: ${details}`);
}

/** Counts batches, and the committed transitions that copied stripes. */
function countCalls({ gateway: { client } }: RunningGateway, { history }: WorkloadContext): void {
  const operate = client.operate.bind(client);
  client.operate = async (...args) => {
    const result = await operate(...args);
    const [, [step]] = args;
    if (result.type === "done" && step?.type === "tryCall") {
      history.count(`batches of ${step.method}`);
      if (new Set(result.results.map(({ type }) => type)).size > 1)
        history.count("partly refused batches");
    }
    if (result.type === "done" && step?.type === "call" && step.method === "transition") {
      const { moved, storageClass } = decode(indexClass.transition.input, step.input);
      if (moved.size > 0) history.count(`moves to ${storageClass}`);
    }
    return result;
  };
}

export async function reportUsageOnce({ gateway, pools }: RunningGateway): Promise<void> {
  const reporter = new UsageReporter({ client: gateway.client, pool: pools.index });
  for (const mark of ["usage", "drift"] as const)
    await reporter.reportMarked(mark, new JobAlerts(), async () => true);
}

export async function sweepOnce({ gateway, pools }: RunningGateway): Promise<void> {
  const options = { ...gateway, pool: pools.index, alerts: new JobAlerts() };
  await sweepNotifications(options, new AbortController().signal);
}

/**
 * Runs a background action. Returns false if it fails with an expected cluster, index or S3 error.
 */
export async function tryAction(
  { log }: SimEnv<never>,
  action: () => Promise<void>,
): Promise<boolean> {
  try {
    await action();
    return true;
  } catch (error) {
    const isExpected = error instanceof IndexError || error instanceof RequestError;
    if (!isExpected && !isCausedByCluster(error)) throw error;
    log.debug(`action failed: ${error}`);
    return false;
  }
}

export async function retryUntil(
  env: SimEnv<never>,
  send: () => Promise<ClientResponse>,
  ...expectedOutcomes: readonly string[]
): Promise<ClientResponse> {
  for (;;) {
    const response = await send();
    if (expectedOutcomes.includes(response.outcome)) return response;
    env.log.debug(`retrying after ${response.outcome}`);
    await sleep(env, RETRY_MS);
  }
}

export async function createBucket(
  env: SimEnv<never>,
  caller: S3Caller,
  bucket: string,
): Promise<void> {
  await retryUntil(env, () => caller.put(`/${bucket}`), "200", "409 BucketAlreadyOwnedByYou");
  if (bucket !== VERSIONED_BUCKET) return;
  await retryUntil(env, () => caller.put(`/${bucket}?versioning`, ENABLE_VERSIONING), "200");
}

/** Wraps a log to report any logged error that was not caused by a cluster failure. */
export function failOnUnexpectedErrors(log: Log, reportViolation: (reason: string) => void): Log {
  return {
    ...log,
    error(message, fields = {}) {
      log.error(message, fields);
      const { error } = fields;
      // A paused gateway can exhaust its retries on a key that a split was moving.
      const isBusy = error instanceof S3Error && error.code === "SlowDown";
      if (!isBusy && !isCausedByCluster(error))
        reportViolation(`unexpected gateway error: ${message}: ${error}`);
    },
  };
}

/** True if the error or one of its causes is a ClusterError. */
function isCausedByCluster(error: unknown): boolean {
  return isClusterError(error) || (error instanceof Error && isCausedByCluster(error.cause));
}
