/** What an applied plan waits for, leaves alone and frees (docs/internals/controller.md). */
import { changeMap } from "../../../admin/cluster/cluster.ts";
import { OperationContext, openOsds } from "../../../admin/core/context.ts";
import { runOperation } from "../../../admin/core/operation.ts";
import { updateFileSystem } from "../../../admin/files/file-systems.ts";
import { applyPlan, pausePlan } from "../../../admin/plan/operations.ts";
import { setStorageClass } from "../../../admin/s3/config.ts";
import { assertDefined } from "../../../cluster/base/assert.ts";
import { decodeUtf8, utf8 } from "../../../cluster/base/bytes.ts";
import type { PoolId } from "../../../cluster/base/ids.ts";
import { isOperationError } from "../../../cluster/base/operation-error.ts";
import { DAY_MS } from "../../../cluster/base/units.ts";
import { connectS3 } from "./clients.ts";
import { generateData } from "./model.ts";
import { PlannedCluster } from "./plans.ts";
import { check } from "./violation.ts";
import type { World } from "./world.ts";

const OBJECT_BYTES = 100_000;
const MIB = 1 << 20;
/** Long enough for garbage collection, and for the removal of a pool that nothing keeps. */
const PATIENT_STEPS = 7;

/** Converts twice. The first plan's pools stay for as long as anything needs them. */
export async function retireFormerPools(world: World): Promise<void> {
  const cluster = await PlannedCluster.start(world);
  const { site } = world;
  const s3 = connectS3(site);
  const body = [generateData(world.prng, OBJECT_BYTES)];
  const until = new Date(world.nowMs + DAY_MS).toISOString();
  const lock = {
    "x-amz-object-lock-mode": "COMPLIANCE",
    "x-amz-object-lock-retain-until-date": until,
  };
  const locked = { bucket: "locked", key: "contract" };
  await s3.send({
    method: "PUT",
    bucket: "locked",
    headers: { "x-amz-bucket-object-lock-enabled": "true" },
  });
  const headers = { ...lock, "x-amz-server-side-encryption": "AES256" };
  const version = (await s3.send({ method: "PUT", ...locked, headers, body })).headers;
  cluster.uploadedBytes += OBJECT_BYTES;
  await cluster.backUp();
  await expectDeniedInApi(world, "2+2");
  await cluster.apply("2+2");
  await cluster.waitUntilDone();
  check((await cluster.backUp()) < OBJECT_BYTES / 2, "a backup uploads converted data again");

  const upload = await beginUpload(world, body);
  const oldPool = assertDefined((await cluster.readMap()).plan, "the plan").objectPool;
  await operate(world, oldPool, "stray", "writeFull");
  await cluster.apply("3+3");
  await expectWaiting(cluster, "an upload in progress", "objects.2-2");
  await upload.complete();
  cluster.uploadedBytes += OBJECT_BYTES;
  await expectWaiting(cluster, "an object that no record names", "objects.2-2");
  await site.run(changeMap, { command: { type: "planClosePool", pool: oldPool } });
  check(!(await operate(world, oldPool, "late", "writeFull")), "a closed pool accepts a write");
  check(await operate(world, oldPool, "stray", "remove"), "a closed pool refuses a deletion");
  await cluster.waitUntilDone();

  const query = { versionId: String(version["x-amz-version-id"]) };
  const deletion = await s3.send({ method: "DELETE", ...locked, query }).catch(() => undefined);
  check(deletion === undefined, "a converted version has lost its lock");
  const read = await s3.send({ method: "GET", ...locked, query });
  check(Buffer.concat(body).equals(read.body), "an encrypted object has changed");
  await cluster.expectConverted();
  await cluster.expectIntact();
  await site.run(updateFileSystem, { name: "share", pool: "filesystems" });
  await expectDeniedInApi(world, "3+3");
}

/** Replicas survive the loss of two hosts, and no profile on three hosts does (invariant A5). */
async function expectDeniedInApi({ site }: World, layout: string): Promise<void> {
  const outcome = await site.withContext(({ session }) => {
    const context = new OperationContext(session, { role: "apiAdmin", author: "an admin" });
    return runOperation(context, applyPlan, { layout }).catch((error: unknown) => error);
  });
  check(isOperationError(outcome, "DENIED"), `the admin API may convert replicas to ${layout}`);
}

async function expectWaiting(cluster: PlannedCluster, reason: string, pool: string): Promise<void> {
  for (let step = 0; step < PATIENT_STEPS; step++) await cluster.step();
  const progress = await cluster.readProgress();
  cluster.world.trace(`${reason}: ${JSON.stringify(progress)}`);
  check(progress?.note !== undefined, `the plan does not say that it waits for ${reason}`);
  const { plan } = await cluster.readMap();
  const id = (await cluster.readPools()).get(pool)?.pool;
  check(
    id !== undefined && plan?.removablePools.get(id) === "open",
    `${reason} does not keep ${pool}`,
  );
}

async function beginUpload({ site }: World, body: readonly Uint8Array[]) {
  const s3 = connectS3(site);
  const target = { bucket: "plain", key: "multipart" };
  const begun = await s3.send({ method: "POST", ...target, query: { uploads: "" } });
  const [, uploadId = ""] = /<UploadId>(.*)<\/UploadId>/.exec(decodeUtf8(begun.body)) ?? [];
  const part = await s3.send({
    method: "PUT",
    ...target,
    query: { uploadId, partNumber: "1" },
    body,
  });
  const parts = `<Part><PartNumber>1</PartNumber><ETag>${part.headers.etag}</ETag></Part>`;
  const xml = utf8(`<CompleteMultipartUpload>${parts}</CompleteMultipartUpload>`);
  return {
    /** Only the history keeps the object afterwards. */
    async complete() {
      await s3.send({ method: "POST", ...target, query: { uploadId }, body: [xml] });
      await s3.send({ method: "DELETE", ...target });
    },
  };
}

/** Returns whether the OSD accepts the step. */
function operate({ site }: World, pool: PoolId, object: string, type: "writeFull" | "remove") {
  return site.withContext(async (context) => {
    const osds = await openOsds(context);
    await osds.waitForEpoch((await context.map()).epoch);
    const address = { pool, object };
    const result = await (type === "remove"
      ? osds.operate(address, [{ type }])
      : osds.operate(address, [{ type, length: 1, isNewName: true }], { data: new Uint8Array(1) }));
    return result.type === "done";
  });
}

/** A full cluster frees itself. A pause moves nothing, and an operator's class stays. */
export async function convertFullCluster(world: World): Promise<void> {
  const cluster = await PlannedCluster.start(world);
  const { site, time } = world;
  const bytesIn = async (pool: string) => (await cluster.readPools()).get(pool)?.storedBytes ?? 0;
  await site.run(setStorageClass, { name: "HOT", pool: "gateway.data" });
  await time.wait(1_000);
  const headers = { "x-amz-storage-class": "HOT" };
  const body = [generateData(world.prng, OBJECT_BYTES)];
  await connectS3(site).send({ method: "PUT", bucket: "logs", key: "hot", headers, body });
  for (let index = 0; index < 24; index++)
    await cluster.write(cluster.plain, `bulk${index}`, MIB / 2);
  await time.wait(10_000);
  await cluster.apply("4+2");
  await site.run(pausePlan, {});
  for (const disk of site.disks) disk.foreignBytes = 0.953 * disk.totalBytes - disk.ownBytes;
  for (let step = 0; step < 3; step++) await cluster.step();
  const movedBytes = (await bytesIn("objects.4-2")) + (await bytesIn("files.4-2"));
  check(movedBytes === 0, "a paused plan converts data");

  const rawBytesBefore = cluster.rawBytes;
  await site.run(applyPlan, {});
  await time.wait(20_000);
  check((await bytesIn("objects.4-2")) < 4 * MIB, "copies fill the last space of the disks");
  await cluster.waitUntilDone(150);
  for (let step = 0; step < 4; step++) await cluster.step();
  // 4+2 saves one and a half times the data. The disks differ in how much of it they had.
  const freedBytes = rawBytesBefore - cluster.rawBytes;
  check(freedBytes > cluster.uploadedBytes, `the conversion frees only ${freedBytes} bytes`);
  check(site.usedRatio < 0.945, `the disks are still ${Math.round(100 * site.usedRatio)} % full`);
  check((await bytesIn("gateway.data")) === OBJECT_BYTES, "an operator's class has moved");
  for (const disk of site.disks) disk.foreignBytes = 0;
  await time.wait(10_000);
  await cluster.expectIntact();
}

/** After the loss of a host, 4+2 is read-only. A narrower layout survives two disks again. */
export async function loseHost(world: World): Promise<void> {
  const cluster = await PlannedCluster.start(world);
  const { site, time } = world;
  await cluster.apply("4+2");
  await cluster.waitUntilDone();
  for (const [index, { host }] of site.disks.entries())
    if (host === "host2") await site.osds[index]?.kill();
  await time.wait(30_000);
  const refusal = await cluster.apply("2+2").catch((error: unknown) => error);
  check(isOperationError(refusal, "REJECTED"), "a plan counts on OSDs that are down");
  await cluster.apply("2+2", ["host2"]);
  await cluster.work();
  await cluster.waitUntilDone();
  await cluster.expectConverted();
  const { status } = await site.withContext((context) =>
    context.request({ type: "queryStatus" }, "status"),
  );
  const { degraded } = assertDefined(
    (await cluster.readPools()).get("objects.2-2"),
    "the new pool",
  );
  world.trace(`tolerance: ${JSON.stringify(status.tolerance)}`);
  check(degraded === 0 && Number(status.tolerance?.data.disks) > 0, "redundancy is not restored");
  await cluster.expectIntact();
}
