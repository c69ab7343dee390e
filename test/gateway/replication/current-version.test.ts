import { hash, randomBytes } from "node:crypto";
import { describe, expect, onTestFinished, test, vi } from "vitest";
import { indexClass } from "../../../client/class/bucket-index/index-class.ts";
import { Latch } from "../../../cluster/base/waiters.ts";
import { connectRemote } from "../../../gateway/remotes/remote.ts";
import { CHECKPOINT_HEADER } from "../../../gateway/service/replica-protocol.ts";
import { handOver, startTerm } from "../../../gateway/service/sites.ts";
import { callIndex } from "../../../gateway/store/operation.ts";
import { listPending, settlePending } from "../../../gateway/store/pending-versions.ts";
import { firstShardName } from "../../../gateway/store/shard-directory.ts";
import { KeyVersions } from "../../../osd/class/bucket-index/key-versions.ts";
import { DAY_MS } from "../s3/handlers/gateway-fixture.ts";
import type { S3Caller } from "../s3/handlers/s3-caller.ts";
import { taggingOf } from "./replicated-bucket.ts";
import { transportTo } from "./transport.ts";
import { EXPIRE_HISTORY, type Kind, listPaths, readHistory, Sites } from "./two-sites.ts";

const UNDONE = { added: 404, deleted: "good", overwritten: "good", revived: 404 };

/** Changes each key of UNDONE, waits for the copies, and removes the new versions again. */
async function changeAndUndo(sites: Sites): Promise<void> {
  const { s3 } = sites;
  for (const key of ["deleted", "overwritten", "revived"]) await s3.put(`/bucket/${key}`, "good");
  await s3.delete("/bucket/revived");
  const before = await listPaths(s3);
  for (const key of ["added", "overwritten", "revived"]) await s3.put(`/bucket/${key}`, "bad");
  await s3.delete("/bucket/deleted");
  await sites.drain();
  for (const path of await listPaths(s3)) if (!before.includes(path)) await s3.delete(path);
}

/** Like a release before 0.3.0, leaves versions in place. Only a target sets `receivedAtMs`. */
function keepSequences(isSkipped = (_: Parameters<KeyVersions["move"]>[1]) => true) {
  const { move } = KeyVersions.prototype;
  const spy = vi.spyOn(KeyVersions.prototype, "move");
  onTestFinished(() => spy.mockRestore());
  return spy.mockImplementation(async function (this: KeyVersions, version, to) {
    if (!isSkipped(to)) return await move.call(this, version, to);
    return version as Awaited<ReturnType<typeof move>>;
  });
}

async function readCurrent(caller: S3Caller) {
  const read = async (key: string) => {
    const { status, text } = await caller.get(`/bucket/${key}`);
    return [key, status === 200 ? text : status];
  };
  return Object.fromEntries(await Promise.all(Object.keys(UNDONE).map(read)));
}

/** Fails over, copies the bucket back, and hands it over to the first site. */
async function failOverAndBack(sites: Sites): Promise<void> {
  const { far, clock } = sites;
  const options = { ...far.gateway, randomBytes };
  far.clientOptions = { transport: transportTo(sites.gateway) };
  await startTerm(options, await far.getBucket(), "source");
  await far.configure();
  const replicator = far.startReplicator();
  await sites.runFor(20_000);
  await sites.runUntil(() => far.isDrained());
  await startTerm(options, await far.getBucket(), "retiring");
  expect((await sites.target.delete(`${(await listPaths(sites.target))[0]}`)).status).toBe(403);
  const client = connectRemote(far.remote, { clock, random: Math.random, ...far.clientOptions });
  await handOver(options, await far.getBucket(), client, async () => {});
  replicator.stop();
  await sites.drain();
}

describe("removing the current version", () => {
  test.each<Kind>(["Kelp", "plain"])(
    "changes what a %s target serves, and erases nothing",
    async (kind) => {
      const sites = await Sites.start(kind);
      await changeAndUndo(sites);
      await sites.drain();
      expect(await readCurrent(sites.target)).toEqual(UNDONE);
      const kept = (await readHistory(sites.target)).filter(
        ({ data }) => data === hash("md5", "bad"),
      );
      expect(kept).toHaveLength(3);
      expect(await sites.verify()).toMatchObject({ missing: 0, different: 0, divergedKeys: 0 });
    },
  );

  test.each(["sent", "unsent"])("survives a failback and lifecycle rules, if %s", async (state) => {
    const sites = await Sites.start("Kelp");
    await changeAndUndo(sites);
    if (state === "sent") await sites.drain();
    await failOverAndBack(sites);
    sites.replicator.stop();
    for (const site of [sites, sites.far]) await site.s3.put("/bucket?lifecycle", EXPIRE_HISTORY);
    sites.clock.advance(7 * DAY_MS);
    for (const site of [sites, sites.far]) {
      await site.runLifecycle();
      expect(await readCurrent(site.s3)).toEqual(UNDONE);
      expect((await site.s3.get("/bucket?versions")).all("Size")).toEqual(["4", "5", "4"]);
    }
  });

  test("gives the replaced version its whole noncurrent period at the replica", async () => {
    const sites = await Sites.start("Kelp");
    await sites.target.put("/bucket?lifecycle", EXPIRE_HISTORY);
    const { versionId } = await sites.s3.put("/bucket/first", "second");
    await sites.drain();
    sites.clock.advance(7 * DAY_MS);
    await sites.s3.delete(`/bucket/first?versionId=${versionId}`);
    await sites.drain();
    await sites.far.runLifecycle();
    expect(await listPaths(sites.target)).toHaveLength(2);
  });

  test("is reported as failed until the target has been upgraded", async () => {
    const sites = await Sites.start("Kelp");
    const earlier = keepSequences(({ receivedAtMs }) => receivedAtMs !== undefined);
    await changeAndUndo(sites);
    await sites.runUntil(async () => (await sites.readReport())?.failed === 3);
    expect(await sites.rate()).toBe("behind");
    expect(await sites.verify()).toMatchObject({ divergedKeys: 3 });
    earlier.mockRestore();
    await sites.drain();
    expect(await readCurrent(sites.target)).toEqual(UNDONE);
  });

  test.each(["scrub", "verification", "finished upgrade"])(
    "under an earlier build is repaired by a %s",
    async (repair) => {
      const sites = await Sites.create("Kelp");
      const earlier = keepSequences();
      sites.fault = async (_, forward) => {
        const response = await forward();
        response.headers = { ...response.headers, [CHECKPOINT_HEADER]: undefined };
        return response;
      };
      await sites.configure();
      sites.startReplicator();
      await changeAndUndo(sites);
      // Earlier builds did not check what the target serves.
      const bucket = await sites.getBucket();
      const { items } = await listPending(bucket, { from: new Uint8Array(), limit: 10 });
      await settlePending(
        bucket,
        items.map((item) => ({ ...item, state: "completed" })),
      );
      earlier.mockRestore();
      sites.fault = undefined;
      if (repair === "scrub") await sites.scrubAfter(1);
      else if (repair === "finished upgrade") await sites.runFor(60_000);
      else expect(await sites.verify()).toMatchObject({ different: 3, divergedKeys: 4 });
      await sites.drain();
      // A key without versions could also have been lost, so it is only reported.
      expect(await readCurrent(sites.target)).toEqual({ ...UNDONE, added: "bad" });
      expect(await sites.verify()).toMatchObject({ different: 0, divergedKeys: 1 });
    },
  );

  test("keeps a restored version from expiring after an earlier build's failback", async () => {
    const sites = await Sites.start("Kelp");
    keepSequences();
    await changeAndUndo(sites);
    await failOverAndBack(sites);
    await sites.s3.put("/bucket?lifecycle", EXPIRE_HISTORY);
    sites.clock.advance(7 * DAY_MS);
    await sites.runLifecycle();
    expect((await sites.s3.get("/bucket?versions&prefix=over")).all("Size")).toEqual(["3", "4"]);
  });

  test("does not make a paginated listing skip the next version", async () => {
    const sites = await Sites.start("Kelp");
    for (const body of "123") await sites.s3.put("/bucket/first", body);
    for (let [count, marker] = [0, ""]; count < 4; count++) {
      const page = await sites.s3.get(`/bucket?versions&max-keys=1${marker}`);
      await sites.s3.delete(`/bucket/first?versionId=${page.one("VersionId")}`);
      marker = `&key-marker=first&version-id-marker=${page.one("NextVersionIdMarker")}`;
    }
    expect(await listPaths(sites.s3)).toEqual([]);
  });

  test("does not make a paginated listing repeat the restored version", async () => {
    const { s3 } = await Sites.start("Kelp");
    for (const body of "12") await s3.put("/bucket/first", body);
    await s3.delete(`/bucket/first?versionId=${(await s3.delete("/bucket/first")).versionId}`);
    const marker = (await s3.get("/bucket?versions&max-keys=2")).one("NextVersionIdMarker");
    await s3.delete(`/bucket/first?versionId=${marker}`);
    const rest = await s3.get(`/bucket?versions&key-marker=first&version-id-marker=${marker}`);
    expect(rest.all("IsLatest")).toEqual(["false"]);
  });

  test.each(["stopped", "deleted"])("leaves no marker queued in a %s bucket", async (end) => {
    const sites = await Sites.create("Kelp");
    await sites.configure();
    await sites.s3.delete(`/bucket/a?versionId=${(await sites.s3.put("/bucket/a")).versionId}`);
    const bucket = await sites.getBucket();
    const { client, pool } = sites.index;
    const shard = { pool, object: firstShardName(bucket.id) };
    const count = async () => (await callIndex(client, shard, indexClass.header, {})).header.counts;
    expect(await count()).toMatchObject({ objects: 0, entries: 1 });
    if (end === "stopped") {
      await sites.gateway.buckets.set(bucket, "replication", undefined);
      sites.startReplicator();
      await sites.drain();
    } else {
      expect((await sites.s3.delete("/bucket")).status).toBe(204);
      await callIndex(client, shard, indexClass.abandonUploads, { bucket: bucket.id, limit: 1 });
    }
    expect(await count()).toMatchObject({ objects: 0, entries: 0, entryBytes: 0 });
  });
});

describe("a cluster that is restored from an older image", () => {
  test.each(["version", "tag"])("gets a lost %s again if it is the replica", async (lost) => {
    const sites = await Sites.start("Kelp");
    const restore = await sites.saveImage(sites.far, sites.replicator);
    await sites.s3.put(lost === "tag" ? "/bucket/first?tagging" : "/bucket/a", taggingOf("v"));
    await restore();
    const stall = new Latch();
    sites.fault = ({ method }, send) => method === "PUT" && stall.released.then(send);
    await sites.runFor(15_000);
    expect(await sites.rate()).toBe("behind");
    stall.release();
    await sites.expectSame();
    await sites.runUntil(async () => (await sites.rate()) === "protected");
  });

  test("replicates new writes, and does not hide the lost ones, if it is the source", async () => {
    const sites = await Sites.start("Kelp");
    const restore = await sites.saveImage(sites, sites.replicator);
    for (const key of ["first", "a", "b"]) await sites.s3.put(`/bucket/${key}`, "lost");
    await restore();
    await sites.s3.put("/bucket/a", "new");
    await sites.runUntil(async () => (await sites.readReport())?.failed);
    expect(await sites.rate()).toBe("behind");
    expect(await sites.verify()).toMatchObject({ divergedKeys: 2 });
    await failOverAndBack(sites);
    for (const [key, text] of Object.entries({ first: "lost", a: "new", b: "lost" }))
      expect((await sites.s3.get(`/bucket/${key}`)).text).toBe(text);
    await sites.expectSame();
  });

  test("orders a new write above a lost one whose counter was ahead of the clock", async () => {
    const sites = await Sites.start("Kelp");
    const restore = await sites.saveImage(sites, sites.replicator);
    sites.cluster.skewMs = DAY_MS;
    await sites.s3.put("/bucket/other");
    sites.cluster.skewMs = 0;
    await sites.s3.put("/bucket/a", "lost");
    await restore();
    await sites.s3.put("/bucket/a", "new");
    await sites.runFor(30_000);
    expect((await sites.target.get("/bucket/a")).text).toBe("new");
  });
});
