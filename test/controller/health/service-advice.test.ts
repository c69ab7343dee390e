/** Provokes the health checks of servers and their background jobs, and follows their advice. */
import { createServer } from "node:net";
import { S3 } from "@aws-sdk/client-s3";
import { describe, expect, onTestFinished, test, vi } from "vitest";
import { runBlockServer } from "../../../block/daemon/block-process.ts";
import { createHost, readHostTotals } from "../../../cluster/coordination/host-store.ts";
import { HOSTS_PATH } from "../../../cluster/coordination/paths.ts";
import { listPortals, readRegistrations } from "../../../cluster/coordination/registration.ts";
import { GATEWAY_POOL_NAMES } from "../../../cluster/map/pool-info.ts";
import { MARKS } from "../../../cluster/message/object-mark.ts";
import { listenOn } from "../../../cluster/net/tcp.ts";
import { ensurePath } from "../../../cluster/zookeeper/recipe/ensure-path.ts";
import { runNfsServer } from "../../../fs/daemon/nfs-process.ts";
import { runGateway } from "../../../gateway/daemon/gateway-process.ts";
import { clockCheck } from "../../../gateway/jobs/clock-check.ts";
import { startGatewayJobs } from "../../../gateway/jobs/gateway-jobs.ts";
import { markStep } from "../../../gateway/store/marks.ts";
import { followAdvice, followIncident, waitForCheck } from "../../harness/health-advice.ts";
import { ANY_PORT, FaultyCluster, shareFix, skipTime } from "./faulty-cluster.ts";
import { joinHost } from "./joined-host.ts";

const SERVER = { listen: ANY_PORT, http: undefined, host: "h0" };
const SMALL_POOL = "1 --size 1 --yes";
const region = "us-east-1";

async function startGateway(cluster: FaultyCluster, dayMs = 100_000, options = SMALL_POOL) {
  for (const pool of Object.values(GATEWAY_POOL_NAMES))
    await cluster.run(`pool create ${pool} ${options} --application s3`);
  const settings = { domains: [], publicUrls: [], region, dayMs };
  return await cluster.startService("gateway", (context) =>
    runGateway({ ...context, ...SERVER, ...settings }),
  );
}

test("a bucket has no record, and an index shard has a malformed header", async () => {
  const cluster = await FaultyCluster.start(1);
  const { kelp, run } = cluster;
  await startGateway(cluster);
  await skipTime(10_000);
  const [bucket, shard] = ["bucket.broken", "index.broken.1"];
  for (const object of [bucket, shard]) {
    await cluster.operate(GATEWAY_POOL_NAMES.index, object, [
      { type: "setAttributes", attributes: new Map([["shard", Uint8Array.of(1)]]) },
      ...MARKS.map((mark) => markStep(mark)),
    ]);
  }
  await skipTime(60_000);
  const remove = shareFix(async () => {
    for (const object of [bucket, shard]) await run(`object rm gateway.index ${object}`);
    await skipTime(60_000);
  });
  await Promise.all([
    followAdvice(kelp, "CATALOG_UPDATE_FAILED", { shows: bucket, fix: remove() }),
    followAdvice(kelp, "USAGE_UPDATE_FAILED", { shows: bucket, fix: remove() }),
    followAdvice(kelp, "LIFECYCLE_FAILED", { shows: "bucket broken", fix: remove() }),
    followAdvice(kelp, "TRANSITION_FAILED", { shows: "bucket broken", fix: remove() }),
    followAdvice(kelp, "GC_FAILED", { shows: shard, fix: remove() }),
  ]);
});

test("a webhook refuses connections", async () => {
  const cluster = await FaultyCluster.start(1);
  const { kelp, run } = cluster;
  const { accessKey, secretKey } = JSON.parse(await run("user create alice --json"));
  const { address } = await startGateway(cluster);
  const credentials = { accessKeyId: accessKey, secretAccessKey: secretKey };
  const s3 = new S3({ endpoint: `http://${address}`, region, forcePathStyle: true, credentials });
  onTestFinished(() => s3.destroy());
  const TopicArn = (await run("bucket webhook create audit http://127.0.0.1:1/ --allow *")).trim();
  const Bucket = "photos";
  await s3.createBucket({ Bucket });
  await s3.putBucketNotificationConfiguration({
    Bucket,
    SkipDestinationValidation: true,
    NotificationConfiguration: {
      TopicConfigurations: [{ TopicArn, Events: ["s3:ObjectCreated:*"] }],
    },
  });
  await s3.putObject({ Bucket, Key: "a", Body: "a" });
  await skipTime(60_000);
  await followAdvice(kelp, "NOTIFICATIONS_DELAYED", {
    shows: /audit: .*ECONNREFUSED/,
    fix: "kelp bucket webhook rm NAME",
    values: { NAME: "audit" },
    confirm: true,
  });
  expect(await (await s3.getObject({ Bucket, Key: "a" })).Body?.transformToString()).toBe("a");
});

test("a replication target has suspended versioning", async () => {
  const cluster = await FaultyCluster.start(1);
  const { kelp, run } = cluster;
  const { accessKey, secretKey } = JSON.parse(await run("user create alice --json"));
  const endpoint = `http://${(await startGateway(cluster)).address}`;
  const credentials = { accessKeyId: accessKey, secretAccessKey: secretKey };
  const s3 = new S3({ endpoint, region, forcePathStyle: true, credentials });
  onTestFinished(() => s3.destroy());
  await s3.createBucket({ Bucket: "photos" });
  await run(`remote create far ${endpoint} --access-key ${accessKey} --secret-key=${secretKey}`);
  await run("bucket replicate photos far/copy");
  const setVersioning = (Status: "Enabled" | "Suspended") =>
    s3.putBucketVersioning({ Bucket: "copy", VersioningConfiguration: { Status } });
  await setVersioning("Suspended");
  await s3.putObject({ Bucket: "photos", Key: "a", Body: "a" });
  await skipTime(80_000);
  await followAdvice(kelp, "REPLICATION_DELAYED", {
    shows: "bucket photos: versioning",
    fix: () => setVersioning("Enabled").then(() => skipTime(25_000)),
  });
  const { Body } = await s3.getObject({ Bucket: "photos", Key: "a" });
  expect(await Body?.transformToString()).toBe("a");
});

test("a gateway has a wrong clock", async () => {
  const cluster = await FaultyCluster.start(0);
  const { kelp, client: zookeeper } = cluster;
  let skewMs = 300_000;
  const jobs = [clockCheck(zookeeper, { wallMs: () => Date.now() + skewMs }, "h7")];
  await cluster.startService("gateway", async ({ shutdown, ...options }) => {
    const runner = startGatewayJobs(
      { ...options, client: zookeeper, name: "a", label: "h7" },
      jobs,
    );
    shutdown.register({ name: "jobs", phase: "drain", close: () => runner.stop() });
  });
  await followAdvice(kelp, "GATEWAY_CLOCK_SKEW", { shows: "h7", fix: () => (skewMs = 0) });
});

test("a host's agent and NFS server are not running", async () => {
  const cluster = await FaultyCluster.start(1);
  const { kelp, run, client } = cluster;
  await run(`pool create filesystems ${SMALL_POOL}`);
  await run("fs create home");
  await ensurePath(client, HOSTS_PATH);
  const host = { address: "127.0.0.1", secretHash: "", stores: [], isLeaving: false };
  await createHost(client, "h0", { ...host, roles: ["osd", "nfs"] }, await readHostTotals(client));
  const start = shareFix(() =>
    cluster.startService("nfs", (context) => runNfsServer({ ...context, ...SERVER })),
  );
  await Promise.all([
    followAdvice(kelp, "SERVER_DOWN", { shows: /h0 .*agent down/, fix: start() }),
    followAdvice(kelp, "FS_OFFLINE", { shows: /home .*offline/, fix: start() }),
  ]);
});

test("another program uses the iSCSI port", async () => {
  const cluster = await FaultyCluster.start(1);
  const other = createServer();
  onTestFinished(() => void other.close());
  const { address: iscsi } = await listenOn(other, ANY_PORT);
  await cluster.startService("nbd", (context) =>
    runBlockServer({ ...context, ...SERVER, tls: false, iscsi }),
  );
  await followAdvice(cluster.kelp, "SERVER_DOWN", { shows: iscsi, fix: () => other.close() });
  expect(listPortals(await readRegistrations(cluster.client, "nbd"))).toEqual([iscsi]);
});

test("the volume catalog was deleted", async () => {
  const { kelp, run } = await FaultyCluster.start(1);
  await run(`pool create volumes ${SMALL_POOL}`);
  await run("volume create disk --size 4M");
  await skipTime(15_000);
  await run("object rm volumes catalog");
  await followAdvice(kelp, "DATA_DAMAGED", {
    shows: "catalog of volumes",
    fix: "kelp check --repair",
    confirm: true,
  });
});

test("the volume sweep of a block server keeps failing", async () => {
  const cluster = await FaultyCluster.start(1);
  const { kelp, run } = cluster;
  await run(`pool create volumes ${SMALL_POOL}`);
  await run("volume create disk --size 4M");
  await cluster.startService("nbd", (context) =>
    runBlockServer({ ...context, ...SERVER, tls: false }),
  );
  await skipTime(15_000);
  await run("object rm volumes catalog");
  await skipTime(6 * 60_000);
  await followAdvice(kelp, "JOB_FAILED", {
    shows: /volume sweep .* on h0.*catalog/,
    fix: () => run("check --repair --yes").then(() => skipTime(60_000)),
  });
});

describe.each([
  ["a full cluster", false],
  ["a full cluster with a host down", true],
])("%s", (_, isHostDown) => {
  const Bucket = "photos";
  const [OLD, NEW] = ["o".repeat(2 ** 21), "n".repeat(2 ** 21)];

  /** The data of two objects fills a host's only disk. A host that is down was full when it stopped. */
  async function startFull(setUp: (s3: S3, cluster: FaultyCluster) => Promise<unknown>) {
    const cluster = await FaultyCluster.start(isHostDown ? 3 : 1);
    const { run, osds } = cluster;
    const { accessKey, secretKey } = JSON.parse(await run("user create alice --json"));
    const pools = isHostDown ? "4 --size 3 --yes" : SMALL_POOL;
    const endpoint = `http://${(await startGateway(cluster, 10_000, pools)).address}`;
    const credentials = { accessKeyId: accessKey, secretAccessKey: secretKey };
    const s3 = new S3({ endpoint, region, forcePathStyle: true, credentials });
    onTestFinished(() => s3.destroy());
    vi.stubEnv("AWS_ENDPOINT_URL", endpoint);
    vi.stubEnv("AWS_ACCESS_KEY_ID", accessKey);
    vi.stubEnv("AWS_SECRET_ACCESS_KEY", secretKey);
    await s3.createBucket({ Bucket });
    await setUp(s3, cluster);
    await s3.putObject({ Bucket, Key: "kept", Body: NEW });
    const kelp = async (...args: string[]) => {
      const pgs: { bytes: number }[] = JSON.parse(await run("pg ls --json"));
      const objects = Math.floor(pgs.reduce((sum, { bytes }) => sum + bytes, 0) / NEW.length);
      for (const osd of osds)
        osd.usedPercent = (48 * objects) / osds.filter(({ host }) => host === osd.host).length;
      return await cluster.kelp(...args);
    };
    await waitForCheck(kelp, "OSD_FULL");
    if (isHostDown) {
      await cluster.osd(2).kill();
      await waitForCheck(kelp, "OSD_DOWN");
    }
    const expectVersions = async (...expected: string[]) => {
      const { Versions = [] } = await s3.listObjectVersions({ Bucket });
      expect(Versions).toHaveLength(expected.length);
      for (const [index, { Key, VersionId }] of Versions.entries()) {
        const { Body } = await s3.getObject({ Bucket, Key, VersionId });
        expect((await Body?.transformToString()) === expected[index], Key).toBe(true);
      }
    };
    return { cluster, kelp, s3, expectVersions };
  }
  const putOther = (s3: S3) => s3.putObject({ Bucket, Key: "other", Body: OLD });

  test("gets another disk", async () => {
    const { cluster, kelp, expectVersions } = await startFull(putOther);
    const { spare } = await joinHost(cluster);
    await followIncident(kelp, "capacity", "kelp disk add HOST:PATH", {
      values: { HOST: "h0", PATH: spare },
      finish: () => isHostDown && cluster.addOsd("h1"),
      verify: () => expectVersions(NEW, OLD),
    });
  });

  test("collects deleted data", async () => {
    const { kelp, s3, expectVersions } = await startFull(putOther);
    await followIncident(kelp, "capacity", "kelp gateway gc --now", {
      prepare: () => s3.deleteObject({ Bucket, Key: "other" }),
      verify: () => expectVersions(NEW),
    });
  });

  test("expires old versions, and says which rule that replaces", async () => {
    const { kelp, expectVersions } = await startFull(async (s3, { run }) => {
      await s3.putBucketVersioning({ Bucket, VersioningConfiguration: { Status: "Enabled" } });
      await s3.putObject({ Bucket, Key: "kept", Body: OLD });
      await run("bucket lifecycle photos --days 365 --yes");
    });
    await expect(kelp("bucket", "lifecycle", Bucket, "--version-days", "1")).rejects.toThrow("365");
    await followIncident(kelp, "capacity", "kelp bucket lifecycle BUCKET --version-days 1", {
      values: { BUCKET: Bucket },
      confirm: true,
      finish: () => skipTime(11 * 60_000),
      verify: () => expectVersions(NEW),
    });
  });

  test("purges history", async () => {
    const { kelp, expectVersions } = await startFull(async (s3, { run }) => {
      await run("bucket set photos --history 7d");
      await s3.putObject({ Bucket, Key: "kept", Body: OLD });
    });
    await followIncident(kelp, "capacity", "kelp history purge TARGET", {
      values: { TARGET: "s3://photos" },
      confirm: true,
      async finish() {
        // The disks stay full until the garbage is collected.
        const { incidents } = JSON.parse(await kelp("health", "--json"));
        expect(incidents[0].codes).toContain("OSD_FULL");
        expect(JSON.stringify(incidents)).not.toContain("kelp history purge");
        await kelp("gateway", "gc", "--now");
      },
      verify: () => expectVersions(NEW),
    });
  });
});
