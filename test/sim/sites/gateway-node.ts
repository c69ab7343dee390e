/** A gateway process with its replicator, lifecycle job, shard splitter and S3 client. */
import { randomChance, randomInt, randomPick } from "../../../cluster/base/prng.ts";
import { JobAlerts } from "../../../cluster/jobs/job-alerts.ts";
import { runLifecycle } from "../../../gateway/jobs/lifecycle-run.ts";
import { REPLICATION_INTERVAL_MS, Replicator } from "../../../gateway/replication/replicator.ts";
import { callerTo } from "../../gateway/http/assembled-gateway.ts";
import { type S3Caller, startOnePartUpload } from "../../gateway/s3/handlers/s3-caller.ts";
import { INDEX_POOL } from "../../gateway/store/fake-cluster.ts";
import { mergeShardOf } from "../../gateway/store/shard-fixture.ts";
import { sleep, sleepRandom } from "../engine/process.ts";
import { tryAction } from "../gateway/gateway-node.ts";
import type { SiteName } from "./history.ts";
import {
  BUCKET,
  type Env,
  type Gateway,
  OWNER,
  REMOTE,
  SCRUB_INTERVAL_MS,
  type World,
} from "./world.ts";

const THINK_MS_MEAN = 1_500;
const JOB_MS_MEAN = 20_000;
const DAY_MS = 5_000;
const RETENTION_MS = 3_600_000;
/** Too large to be stored inline. */
const STRIPED_BYTES = 17_000;

/** Resolves when the client and the jobs have stopped. The replicator continues. */
export async function runGateway(env: Env, world: World, site: SiteName, isFirst: boolean) {
  const { isHealed } = world.simulation;
  const gateway = world.openGateway(env, site);
  const index = { ...gateway, pool: INDEX_POOL };
  world.sites[site].gateways.set(env.name, gateway);
  // During faults, a second gateway can believe that it is the first.
  if (isFirst || randomChance(env.prng, 0.15))
    void replicate(env, world, { site, gateway, isOver: isFirst ? () => false : isHealed });
  let running = 0;
  const repeat = async (msMean: number, action: () => Promise<void>) => {
    for (await sleepRandom(env, msMean); !isHealed(); await sleepRandom(env, msMean)) {
      running += 1;
      if (world.sites[site].hasClients) await tryAction(env, action);
      running -= 1;
    }
  };
  void repeat(THINK_MS_MEAN, () => sendRequest(env, world, callerTo(gateway, OWNER)));
  void repeat(JOB_MS_MEAN, async () => {
    const bucket = await gateway.buckets.get(BUCKET);
    const key = randomPick(env.prng, world.keys);
    if (!(await mergeShardOf({ ...index, bucket: bucket.id }, key))) await bucket.index.split(key);
  });
  void repeat(JOB_MS_MEAN, async () => {
    const options = { ...index, gateway: { ...gateway, dayMs: DAY_MS }, alerts: new JobAlerts() };
    await runLifecycle(
      { ...options, hasClockSkew: async () => false },
      new AbortController().signal,
    );
  });
  while (!isHealed() || running > 0) await sleep(env, THINK_MS_MEAN);
}

async function replicate(
  env: Env,
  world: World,
  { site, gateway, isOver }: { site: SiteName; gateway: Gateway; isOver: () => boolean },
): Promise<void> {
  const replicator = new Replicator({
    ...gateway,
    pool: INDEX_POOL,
    dayMs: world.isLossy ? SCRUB_INTERVAL_MS : gateway.dayMs,
    remotes: { get: async () => REMOTE },
    connect: () => world.connect(env, site),
  });
  const job = new AbortController();
  for (; !isOver(); await sleep(env, REPLICATION_INTERVAL_MS)) {
    const alerts = new JobAlerts();
    await replicator.run(job.signal, alerts);
    for (const { details } of alerts.all) env.log.debug(details.join());
  }
  job.abort();
}

/** The history learns the outcomes from the index. A replica refuses most of these requests. */
async function sendRequest(env: Env, world: World, caller: S3Caller): Promise<void> {
  const { prng, clock } = env;
  const key = randomPick(prng, world.keys);
  const path = `/bucket/${key}`;
  const unique = () => String(randomInt(prng, 1e9));
  const tagValue = () => (world.isPlain && randomChance(prng, 0.5) ? "selected" : unique());
  const body = unique().padEnd(randomChance(prng, 0.2) ? STRIPED_BYTES : 0, ".");
  const headers = {
    "x-amz-meta-note": unique(),
    "x-amz-tagging": `tag=${tagValue()}`,
    ...(randomChance(prng, 0.2) && { "x-amz-server-side-encryption": "AES256" }),
  };
  const chosen = world.history.versionsOf(key)[randomInt(prng, 3)];
  const version = `${path}?versionId=${chosen?.id ?? "null"}`;
  const put = () => caller.put(path, body, headers);
  const tag = () =>
    caller.put(
      `${version}&tagging`,
      `<Tagging><TagSet><Tag><Key>tag</Key><Value>${tagValue()}</Value></Tag></TagSet></Tagging>`,
    );
  const until = new Date(Math.floor(clock.wallMs()) + RETENTION_MS).toISOString();
  const hold = randomPick(prng, ["ON", "OFF"]);
  await randomPick<() => Promise<unknown>>(prng, [
    put,
    put,
    put,
    tag,
    // The second change often commits while the first is being sent.
    () =>
      tag()
        .then(() => sleepRandom(env, 200))
        .then(tag),
    () => caller.delete(randomChance(prng, 0.7) ? path : version),
    // Undoes the newest changes, or all of them.
    async () => {
      const ids = (await caller.get(`/bucket?versions&prefix=${key}`)).all("VersionId");
      for (const id of ids.slice(0, randomPick(prng, [1, 1, 9])))
        await caller.delete(`${path}?versionId=${id}`);
    },
    () => caller.put(`${version}&legal-hold`, `<LegalHold><Status>${hold}</Status></LegalHold>`),
    () =>
      caller.put(
        `${version}&retention`,
        `<Retention><Mode>GOVERNANCE</Mode><RetainUntilDate>${until}</RetainUntilDate></Retention>`,
      ),
    async () => {
      const upload = await startOnePartUpload(caller, path, { body, headers });
      await caller.post(upload.path, upload.completion);
    },
    async () => {
      const status = (await caller.head(version)).headers["x-amz-replication-status"];
      if (status === "COMPLETED" && chosen?.reached.size === 1)
        world.simulation.reportViolation(`${version} is COMPLETED, but was never copied`);
    },
  ])();
}
