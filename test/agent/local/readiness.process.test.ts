/** A server must have its initial key and buckets when the first probe passes (invariant G47). */
import { S3 } from "@aws-sdk/client-s3";
import { beforeEach, expect, onTestFinished, test, vi } from "vitest";
import { urlOf } from "../../../agent/layout/daemons.ts";
import { readLayout } from "../../../agent/layout/data-directory.ts";
import { startCluster } from "../../../agent/testing/index.ts";
import { assertDefined } from "../../../cluster/base/assert.ts";
import { runInProcess } from "../../cli/kelp-command.ts";
import { spawnKelp } from "../../harness/cluster/daemon.ts";
import { freePorts } from "../../harness/free-ports.ts";
import { useTemporaryDirectory } from "../../harness/temporary-directory.ts";

/** Enough buckets that their creation takes far longer than a probe. */
const BUCKETS = Array.from({ length: 20 }, (_, at) => `bucket-${10 + at}`);
const [accessKey, secretKey] = ["minio", "minio123"];
const ENV = {
  KELP_ACCESS_KEY: accessKey,
  KELP_SECRET_KEY: secretKey,
  KELP_BUCKETS: BUCKETS.join(),
};
const POLLING = { interval: 5, timeout: 120_000 };

const directory = useTemporaryDirectory(beforeEach);

function up(env: NodeJS.ProcessEnv, options: string) {
  const daemon = spawnKelp(["up", "--dir", directory, ...options.split(" ")], { env });
  onTestFinished(() => daemon.kill());
  return daemon;
}

function gatewayUrl(id = 1): string {
  return urlOf(assertDefined(readLayout(directory), "the layout"), `gateway.${id}`);
}

function connect(endpoint = gatewayUrl()): S3 {
  const credentials = { accessKeyId: accessKey, secretAccessKey: secretKey };
  return new S3({ endpoint, region: "us-east-1", credentials, maxAttempts: 1 });
}

const listBuckets = async (s3: S3) => (await s3.listBuckets()).Buckets?.map(({ Name }) => Name);

/** Any response counts as a passed probe, whatever its status. */
async function listAtFirstResponse(findUrl = () => gatewayUrl()) {
  await vi.waitFor(() => fetch(`${findUrl()}/minio/health/live`), POLLING);
  return await listBuckets(connect(findUrl()));
}

test("the single server has its buckets at the first response, also after a restart", async () => {
  const first = up(ENV, "--single --port 0");
  expect(await listAtFirstResponse()).toEqual(BUCKETS);
  await connect().putObject({ Bucket: "bucket-10", Key: "key", Body: "data" });
  await first.kill();
  const keys = { MINIO_ROOT_USER: accessKey, MINIO_ROOT_PASSWORD: secretKey };
  const second = up(
    { ...keys, MINIO_DEFAULT_BUCKETS: "bucket-10:public;site:download" },
    "--single",
  );
  expect(await listAtFirstResponse()).toEqual([...BUCKETS, "site"]);
  await connect().putObject({ Bucket: "site", Key: "key", Body: "data" });
  const download = async (name: string) => (await fetch(`${gatewayUrl()}/${name}/key`)).status;
  // A policy applies only to a new bucket.
  expect([await download("site"), await download("bucket-10")]).toEqual([200, 403]);
  await second.kill();
});

test("no gateway of kelp up responds early, and kelp health --check does not pass early", async () => {
  const daemon = up(ENV, "--port 0 --monitors 1 --osds 3 --gateways 2 --no-nbd --no-nfs");
  const passesCheck = async () => {
    const { exitCode } = await runInProcess(["health", "--check", "--dir", directory]);
    const isPassed = exitCode === 0 && !process.exitCode;
    process.exitCode = 0;
    return isPassed;
  };
  const lists = await Promise.all([
    listAtFirstResponse(),
    listAtFirstResponse(() => gatewayUrl(2)),
    daemon.until("the check passes", passesCheck).then(() => listBuckets(connect())),
  ]).finally(() => daemon.kill("SIGTERM"));
  expect(lists).toEqual([BUCKETS, BUCKETS, BUCKETS]);
});

test("startCluster has its buckets at the first response on its port", async () => {
  const [port = 0] = await freePorts(1);
  const starting = startCluster({ osds: 1, port, accessKey, secretKey, buckets: BUCKETS });
  onTestFinished(async () => (await starting).stop());
  expect(await listAtFirstResponse(() => `http://127.0.0.1:${port}`)).toEqual(BUCKETS);
});
