/** Follows the note of a conversion that cannot delete its old copies, on real daemons. */
import { randomBytes } from "node:crypto";
import { S3 } from "@aws-sdk/client-s3";
import { expect, onTestFinished, test } from "vitest";
import { requirePool } from "../../../cli/commands/pool/pool-list.ts";
import { withContext } from "../../../cli/connect/controller.ts";
import { readPlanProgress } from "../../../cluster/coordination/plan-progress.ts";
import { isPoolClosed } from "../../../cluster/map/applied-plan.ts";
import { runGateway } from "../../../gateway/daemon/gateway-process.ts";
import { ANY_PORT, FaultyCluster, skipTime } from "../../controller/health/faulty-cluster.ts";
import { waitFor } from "../../harness/cluster/wait.ts";

const DATA = randomBytes(200_000);
const OBJECT = { Bucket: "photos", Key: "a" };
/** In skipped time. The job explains a standstill after 30 s. */
const NOTE_TIMEOUT_MS = 120_000;
const region = "us-east-1";

async function startGateway(cluster: FaultyCluster): Promise<S3> {
  const server = { listen: ANY_PORT, http: undefined, host: "a" };
  const options = { ...server, domains: [], publicUrls: [], region, dayMs: 86_400_000 };
  const { address } = await cluster.startService("gateway", (context) =>
    runGateway({ ...context, ...options }),
  );
  await skipTime(10_000);
  const { accessKey, secretKey } = JSON.parse(await cluster.run("user create alice --json"));
  const credentials = { accessKeyId: accessKey, secretAccessKey: secretKey };
  const s3 = new S3({ endpoint: `http://${address}`, region, forcePathStyle: true, credentials });
  onTestFinished(() => s3.destroy());
  return s3;
}

test("a plan that waits for a read-only pool names it, and a remedy that works", async () => {
  // The controller loads the job on demand, which would take minutes of skipped time.
  await import("../../../admin/plan/plan-job.ts");
  const cluster = await FaultyCluster.start(0);
  for (const host of "aabbcc") await cluster.addOsd(host);
  await cluster.run("pool create gateway.index 1 --application s3");
  await cluster.run("pool create gateway.data 1 --erasure 4+2 --application s3 --yes");
  const s3 = await startGateway(cluster);
  await s3.createBucket({ Bucket: OBJECT.Bucket });
  await s3.putObject({ ...OBJECT, Body: DATA });
  const waitForNote = (part: string) => {
    const probe = async () => {
      await skipTime(5_000);
      const note = (await readPlanProgress(cluster.client))?.note;
      return note?.includes(part) === true && note;
    };
    return waitFor(`the plan's note contains "${part}"`, probe, { timeoutMs: NOTE_TIMEOUT_MS });
  };

  for (const osd of [4, 5]) await cluster.osd(osd).kill();
  await cluster.run("osd down 4 5");
  await cluster.run("osd out 4 5 --force");
  await skipTime(15_000);
  await cluster.run("pool set gateway.data nodelete true");
  await cluster.run("plan --apply --layout 2+2 --yes");
  const protectedNote = await waitForNote("pool gateway.data");
  expect(protectedNote).toContain("nodelete");
  expect(protectedNote).not.toContain("--remove");

  await cluster.run("pool set gateway.data nodelete false");
  const note = await waitForNote("kelp plan");
  expect(note).toContain("pool gateway.data");
  const command = note.slice(note.indexOf("plan --apply")).replace("HOST", "c");
  await cluster.run(`${command} --yes`);
  const map = await withContext({}, (context) => context.map());
  expect(isPoolClosed(map, requirePool(map, "gateway.data").pool)).toBe(true);
  const { Body } = await s3.getObject(OBJECT);
  expect(Buffer.from((await Body?.transformToByteArray()) ?? [])).toEqual(DATA);
});
