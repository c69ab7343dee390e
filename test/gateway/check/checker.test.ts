import { createHash } from "node:crypto";
import { describe, expect, test, vi } from "vitest";
import { LAST_POSITION, positionOfKey } from "../../../client/class/bucket-index/index-keys.ts";
import { sequenceHintOf } from "../../../client/class/bucket-index/version-id.ts";
import type { CheckContext, Finding } from "../../../client/damage.ts";
import { RESTORING } from "../../../client/required-object.ts";
import { ClusterError } from "../../../cluster/base/error.ts";
import { poolId } from "../../../cluster/base/ids.ts";
import { JobAlerts } from "../../../cluster/jobs/job-alerts.ts";
import { encode } from "../../../cluster/wire/codec.ts";
import { continueAudit } from "../../../gateway/jobs/index-audit.ts";
import { UsageReporter } from "../../../gateway/jobs/usage-reporter.ts";
import { acceptHandshake, startTerm } from "../../../gateway/service/sites.ts";
import { transitionVersion } from "../../../gateway/service/transition.ts";
import { storedGrants, userGranteeId } from "../../../gateway/store/bucket-grants.ts";
import { createBucketSteps, RECORD_ATTRIBUTE } from "../../../gateway/store/bucket-record.ts";
import { storedSite } from "../../../gateway/store/bucket-replication.ts";
import { collectUnpinned } from "../../../gateway/store/collector.ts";
import { removeObject } from "../../../gateway/store/operation.ts";
import { RESERVATIONS_OBJECT } from "../../../gateway/store/reservations.ts";
import { ROOT_OBJECTS } from "../../../gateway/store/roots.ts";
import { recoverSplit } from "../../../gateway/store/splitter.ts";
import { writeStripe } from "../../../gateway/store/stripes.ts";
import { createCheckContext } from "../../harness/check-context.ts";
import { WEBHOOK } from "../../sim/gateway/notifications.ts";
import { DAY_MS, ENABLE_VERSIONING, startFixture } from "../s3/handlers/gateway-fixture.ts";
import { createMemoryMarker, DATA_POOL, FakeClient, INDEX_POOL } from "../store/fake-cluster.ts";
import { ascendingKeys } from "../store/shard-fixture.ts";
import { CACHE_MS, NAME, start } from "./check-fixture.ts";

const LARGE = Buffer.alloc(270_000, "large");
const SSE = { "x-amz-server-side-encryption": "AES256" };
const PUBLIC = { "x-amz-acl": "public-read" };
const FAILED = "500 InternalError";
const DAMAGED = { code: "DATA_DAMAGED" };

describe("key store", () => {
  test("a lost key store fails requests until it is restored", async () => {
    const { fixture, alice, lose, backUp, check, repair } = await start();
    await alice.put("/bucket/old", "old", SSE);
    await backUp();
    await fixture.gateway.keys.rotate("default");
    await alice.put("/bucket/recent", "recent", SSE);
    await lose("keystore");
    expect((await fixture.newGatewayCaller().put("/bucket/new", "x", SSE)).outcome).toBe(FAILED);
    await expect(fixture.gateway.keys.list()).rejects.toMatchObject(DAMAGED);
    expect([...fixture.damaged]).toEqual(["key-store keystore"]);
    expect(await check()).toEqual([
      "damaged keystore",
      "damaged bucket old",
      "damaged bucket recent",
    ]);
    await repair();
    expect(await check()).toEqual(["damaged bucket recent"]);
    expect((await alice.get("/bucket/old")).text).toBe("old");
    expect((await alice.delete("/bucket/recent")).outcome).toBe("204");
  });

  test.each(["marker", "catalog"])("the loss is noticed without the %s", async (lost) => {
    const { fixture, lose } = await start();
    await lose("keystore");
    if (lost === "marker") fixture.cluster.marker = createMemoryMarker();
    else await lose("buckets");
    await expect(fixture.startGateway().keys.create("a")).rejects.toMatchObject(DAMAGED);
  });

  test("altered key material is replaced from the backup", async () => {
    const { fixture, client, alice, backUp, repair } = await start();
    await alice.put("/bucket/a", "a", SSE);
    const saved = (await backUp()).get("keystore")?.entries ?? [];
    const entries = saved.map(({ key, value }) => ({
      key,
      value: Buffer.from(value).fill(0, value.length - 8),
    }));
    await client.operate({ pool: INDEX_POOL, object: "keystore" }, [
      { type: "setOmapValues", entries },
    ]);
    expect(await repair()).toEqual(["damaged keystore"]);
    expect((await fixture.newGatewayCaller().get("/bucket/a")).text).toBe("a");
  });

  test("a backup is merged with the keys that were created since", async () => {
    const { fixture, alice, lose, backUp, check, repair } = await start();
    await alice.put("/bucket/old", "old", SSE);
    const backups = await backUp();
    const mislaid = [...backups];
    backups.clear();
    await lose("keystore");
    await repair();
    await alice.put("/bucket/new", "new", SSE);
    const newest = await fixture.gateway.keys.getNewest("default");
    for (const entry of mislaid) backups.set(...entry);
    expect(await check()).toEqual(["damaged keystore", "damaged bucket old"]);
    await repair();
    for (const key of ["old", "new"]) expect((await alice.get(`/bucket/${key}`)).text).toBe(key);
    expect(await fixture.startGateway().keys.getNewest("default")).toEqual(newest);
  });
});

test("a lost webhook is not taken for a removed one", async () => {
  const { fixture, lose, backUp, check, repair } = await start();
  const { webhooks } = fixture.gateway;
  const webhook = await webhooks.add(WEBHOOK);
  await backUp();
  await lose("webhooks");
  await expect(webhooks.get(WEBHOOK.name)).rejects.toMatchObject(DAMAGED);
  expect(await check()).toEqual(["damaged webhooks"]);
  await repair();
  expect(await webhooks.get(WEBHOOK.name)).toEqual({ webhook });
});

describe("index shards", () => {
  const KEYS = ["a", "b", "c", "d"];

  test.each([
    { lost: [0], ranges: ["..b"] },
    { lost: [1, 2], ranges: ["b..d"] },
    { lost: [1, 3], ranges: ["b..c", "d"] },
    { lost: [0, 1, 2, 3], ranges: [""] },
  ])("losing shards $lost affects only their keys", async ({ lost, ranges }) => {
    const { fixture, alice, shard, lose, check, repair } = await start("b", "c", "d");
    const idle = fixture.newGatewayCaller();
    for (const key of KEYS) await idle.put(`/bucket/${key}`, LARGE);
    const read = (caller = alice) =>
      Promise.all(KEYS.map(async (key) => (await caller.get(`/bucket/${key}`)).outcome));
    const expected = (outcome: string) =>
      KEYS.map((_, at) => (lost.includes(at) ? outcome : "200"));
    await read();
    await lose(...lost.map(shard));
    for (const caller of [alice, fixture.newGatewayCaller()])
      expect(await read(caller)).toEqual(expected(FAILED));
    for (const path of ["/bucket", "/bucket?versions", "/bucket?uploads"])
      expect((await alice.get(path)).outcome).toBe(FAILED);
    await expect(fixture.gateway.buckets.totalUsage("alice")).rejects.toMatchObject(DAMAGED);
    expect([...fixture.damaged]).toEqual(["bucket bucket"]);
    expect(await check()).toEqual(ranges.map((range) => `damaged bucket ${range}`));

    await repair();
    fixture.damaged.clear();
    expect(await check()).toEqual([]);
    for (const caller of [idle, alice])
      expect(await read(caller)).toEqual(expected("404 NoSuchKey"));
    for (const key of KEYS) await idle.put(`/bucket/${key}`, key);
    expect((await alice.get("/bucket")).all("Key")).toEqual(KEYS);
    for (const key of KEYS) await alice.delete(`/bucket/${key}`);
    expect((await alice.delete("/bucket")).outcome).toBe("204");
    await fixture.collectAfter(DAY_MS, 2);
    expect(fixture.cluster.namesIn(DATA_POOL)).toHaveLength(lost.length);
    expect([...fixture.damaged]).toEqual([]);
  });

  test("a resumed check skips only the shards that end before its position", async () => {
    const { alice, client, stripe, check } = await start("b", "d");
    for (const key of KEYS) await alice.put(`/bucket/${key}`, LARGE);
    const positions: Uint8Array[] = [];
    await check(client, {
      resume: (_, run) => run(undefined, async (at) => void positions.push(at)),
    });
    while (stripe(0).object !== "") await removeObject(client, stripe(0));
    const resumeAt = async (at: Uint8Array | undefined) =>
      (await check(client, { resume: (_, run) => run(at) })).map((line) => line.at(-1)).join("");
    expect(await resumeAt(positions[0])).toBe("bcd");
    expect(await resumeAt(positions[1])).toBe("d");
    // After a merge, the position lies within a shard.
    expect(await resumeAt(positionOfKey("c"))).toBe("bcd");
  });

  test("lists a prefix that lies between lost shards", async () => {
    const { fixture, alice, shard, lose } = await start("b", "d");
    await alice.put("/bucket/c/1", "x");
    await lose(shard(0), shard(2));
    const listed = await fixture.newGatewayCaller().get("/bucket?prefix=c%2F");
    expect([listed.outcome, listed.all("Key")]).toEqual(["200", ["c/1"]]);
  });

  test("a new shard keeps versioning and reuses no sequence number", async () => {
    const { alice, shard, lose, repair } = await start();
    await alice.put("/bucket?versioning", ENABLE_VERSIONING);
    const ids = new Set();
    for (let round = 1; round <= 3; round++) {
      ids.add(sequenceHintOf((await alice.put("/bucket/a", "x")).versionId));
      expect(ids.size).toBe(round);
      await lose(shard(0));
      await repair();
    }
  });

  test("keeps the target of a split whose source is lost at any step", async () => {
    for (let count = 1; count < 16; count++) {
      const { fixture, alice, shard, lose, check, repair } = await start();
      for (const key of KEYS) await alice.put(`/bucket/${key}`, key);
      const { client, buckets } = fixture.startGateway();
      const { index } = await buckets.get(NAME);
      const paused = client.pauseAfter(count);
      const split = index.split("a").catch(() => {});
      await Promise.race([split, paused]);
      // The repair may create the shard directory before the split does.
      const listObjects = () =>
        fixture.cluster.namesIn(INDEX_POOL).filter((name) => !name.startsWith("directory."));
      const objects = listObjects();
      await lose(shard(0));
      await fixture.collectAfter(DAY_MS);
      await repair();
      await fixture.collectAfter(DAY_MS);
      expect(listObjects()).toEqual(objects);
      await alice.put("/bucket/d", "new");
      client.resume();
      await split;
      expect((await fixture.newGatewayCaller().get("/bucket/d")).text).toBe("new");
      expect(await check()).toEqual([]);
    }
  });

  test.each(["beginSplit", "closeSplit"])(
    "keeps and merges a shard whose source reverted to before %s",
    async (method) => {
      const { fixture, client, alice, shard, check, repair } = await start();
      const lost = { wasLost: () => true };
      for (const key of KEYS) await alice.put(`/bucket/${key}`, key);
      const gateway = fixture.startGateway();
      let revert = () => {};
      gateway.client.before(method, async () => {
        revert = fixture.cluster.saveObject(INDEX_POOL, shard(0));
        expect(await check(client, lost)).toEqual([]);
      });
      await (await gateway.buckets.get(NAME)).index.split("a");
      expect(await check(client, lost)).toEqual([]);
      const objects = fixture.cluster.namesIn(INDEX_POOL);
      revert();
      await recoverSplit(
        { client, pool: INDEX_POOL, bucket: (await gateway.buckets.get(NAME)).id },
        shard(0),
      );
      await fixture.collectAfter(DAY_MS, 2);
      expect(fixture.cluster.namesIn(INDEX_POOL)).toEqual(objects);
      expect(await repair(client, lost)).toEqual(["damaged bucket c"]);
      expect(await check(client, lost)).toEqual([]);
      expect((await alice.get("/bucket")).all("Key")).toEqual(KEYS);
    },
  );

  test("a repair rebuilds the shard directory of an intact bucket", async () => {
    const keys = ascendingKeys(130);
    const { directory, shard, repair } = await start(...keys);
    const wrong = ["a", "k1127x", "z"];
    await directory.add(wrong.map((key) => ({ object: shard(999), from: positionOfKey(key) })));
    expect(await repair()).toEqual([]);
    const pages = [LAST_POSITION, positionOfKey("k1001")].map((at) => directory.readPage(at));
    const names = (await Promise.all(pages)).flat().map(({ object }) => object);
    expect(names).toEqual(keys.map((_, at) => shard(keys.length - at)));
  });

  test("merges at any step of a check cause no false finding", async () => {
    for (let count = 0, isDone = false; !isDone; count++) {
      const { fixture, merge, check } = await start("b", "c", "d");
      const client = new FakeClient(fixture.cluster);
      const paused = client.pauseFrom("header", count);
      const findings = check(client, { wasLost: () => true });
      isDone = (await Promise.race([paused, findings])) !== undefined;
      for (const key of ["b", "c"]) await merge(key);
      client.resume();
      expect(await findings).toEqual([]);
    }
  });

  test.each([0, 1])("repairs shard %i after it reverts to before a merge", async (number) => {
    const { fixture, client, alice, shard, merge, check, repair } = await start("b", "c");
    await alice.put("/bucket/c", "c");
    const revert = fixture.cluster.saveObject(INDEX_POOL, shard(number));
    await merge("b");
    revert();
    const lost = { wasLost: (_: unknown, object: string) => object === shard(number) };
    expect(await repair(client, lost)).toEqual(["damaged bucket b..c"]);
    expect(await check(client, lost)).toEqual([]);
    await alice.put("/bucket/b", "b");
    expect((await fixture.newGatewayCaller().get("/bucket")).all("Key")).toEqual(["b", "c"]);
  });

  test("an unavailable shard is reported and never replaced", async () => {
    const { fixture, shard, lose, check, repair } = await start("b", "c");
    const [healthy, client] = [fixture.gateway.client, new FakeClient(fixture.cluster)];
    const fail = () => Promise.reject(new ClusterError("UNAVAILABLE", "the PG is down"));
    client.operate = (address, steps) =>
      address.object === shard(1) ? fail() : healthy.operate(address, steps);
    client.list = async (pool, options = {}) => {
      const { objects, cursor } = await ("skipsUnavailable" in options
        ? healthy.list(pool)
        : fail());
      return { objects: objects.filter(({ name }) => name !== shard(1)), cursor };
    };
    expect(await check(client)).toEqual(["unavailable bucket b..c"]);
    await lose(shard(0));
    await expect(repair(client)).rejects.toMatchObject({ code: "UNAVAILABLE" });
    expect(await check()).toEqual(["damaged bucket ..b"]);
  });
});

describe("a shard that has reverted to before a split", () => {
  const LOST = { wasLost: () => true };

  /** After `revert`, `alice` still uses the split's target, and `cold` uses the reverted source. */
  async function startFork() {
    const site = await start();
    const { fixture, alice, client } = site;
    for (const key of ["a", "b"]) await alice.put(`/bucket/${key}`, key);
    let restore = () => {};
    return {
      ...site,
      cold: fixture.newGatewayCaller(),
      async split() {
        restore = fixture.cluster.saveObject(INDEX_POOL, site.shard(0));
        await (await fixture.startGateway().buckets.get(NAME)).index.split("a");
      },
      revert() {
        restore();
        fixture.cluster.lost.add(site.shard(0));
      },
      async finish() {
        await site.repair(client, LOST);
        fixture.cluster.lost.clear();
        await fixture.collectAfter(DAY_MS, 3);
        expect(await site.check(client, LOST)).toEqual([]);
      },
    };
  }

  test("does not lose a committed object to an intent that reappears", async () => {
    const { fixture, alice, cold, split, revert, finish } = await startFork();
    fixture.gateway.client.before("put", split);
    await alice.put("/bucket/x", LARGE);
    revert();
    expect((await cold.get("/bucket/x")).status).toBe(404);
    await fixture.collectAfter(DAY_MS, 3);
    await finish();
    for (const caller of [alice, cold])
      expect((await caller.get("/bucket/x")).text).toBe(`${LARGE}`);
  });

  type Caller = Awaited<ReturnType<typeof start>>["alice"];
  const putXml = (caller: Caller, path: string, xml: string) =>
    caller.put(path, xml, { "content-md5": createHash("md5").update(xml).digest("base64") });
  const hold = (status: string) => `<LegalHold><Status>${status}</Status></LegalHold>`;

  async function enableObjectLock(caller: Caller) {
    await caller.put("/bucket?versioning", ENABLE_VERSIONING);
    await putXml(
      caller,
      "/bucket?object-lock",
      "<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled></ObjectLockConfiguration>",
    );
  }

  test("keeps a locked null version that the other shard has overwritten", async () => {
    const { fixture, alice, cold, split, revert, finish } = await startFork();
    await split();
    fixture.clock.advance(1);
    await alice.put("/bucket/b", "newer");
    revert();
    await enableObjectLock(cold);
    await putXml(cold, "/bucket/b?legal-hold", hold("ON"));
    await finish();
    expect((await cold.get("/bucket/b")).text).toBe("newer");
    const [, id] = (await cold.get("/bucket?versions&prefix=b")).all("VersionId");
    expect((await cold.get(`/bucket/b?versionId=${id}`)).text).toBe("b");
    expect((await cold.delete(`/bucket/b?versionId=${id}`)).status).toBe(403);
  });

  test("does not restore access that either shard has revoked", async () => {
    const { fixture, alice, cold, split, revert, finish } = await startFork();
    const paths = ["/bucket/x", "/bucket/y", "/bucket/z"];
    await split();
    for (const path of paths) await alice.put(path, "data", PUBLIC);
    await alice.put("/bucket/x?acl", "", { "x-amz-acl": "private" });
    revert();
    // The same content at the same time counts as the same version.
    for (const path of paths) await cold.put(path, "data", PUBLIC);
    await cold.put("/bucket/y?acl", "", { "x-amz-acl": "private" });
    await finish();
    const readStatuses = (caller: Caller) =>
      Promise.all(paths.map(async (path) => (await caller.get(path)).status));
    expect(await readStatuses(fixture.caller(""))).toEqual([403, 403, 200]);
    expect(await readStatuses(cold)).toEqual([200, 200, 200]);
  });

  test("keeps the legal holds of both shards", async () => {
    const { alice, cold, split, revert, finish } = await startFork();
    await enableObjectLock(alice);
    const paths = [];
    for (const key of ["x", "y"]) {
      paths.push(`/bucket/${key}?versionId=${(await alice.put(`/bucket/${key}`, key)).versionId}`);
      await putXml(alice, `/bucket/${key}?legal-hold`, hold("OFF"));
    }
    await split();
    await putXml(alice, "/bucket/x?legal-hold", hold("ON"));
    revert();
    await putXml(cold, "/bucket/y?legal-hold", hold("ON"));
    await finish();
    for (const path of paths) expect((await cold.delete(path)).status).toBe(403);
  });

  test.each(["before", "after"])(
    "keeps a completed upload that is aborted %s the repair",
    async (when) => {
      const { fixture, client, alice, cold, split, revert, repair, finish } = await startFork();
      const path = `/bucket/x?uploadId=${(await alice.post("/bucket/x?uploads")).all("UploadId")}`;
      await alice.put(`${path}&partNumber=1`, LARGE);
      await split();
      const part = `<Part><PartNumber>1</PartNumber><ETag>${(await alice.get(path)).all("ETag")}</ETag></Part>`;
      await alice.post(path, `<CompleteMultipartUpload>${part}</CompleteMultipartUpload>`);
      revert();
      if (when === "after") await repair(client, LOST);
      await cold.delete(path);
      fixture.clock.advance(DAY_MS);
      await collectUnpinned({ ...fixture.gateway, pool: INDEX_POOL }, async () => new Set());
      await finish();
      expect((await cold.get("/bucket/x")).text).toBe(`${LARGE}`);
    },
  );

  test.each([false, true])(
    "merges writes to both shards, also if interrupted (versioning: %s)",
    async (isVersioned) => {
      for (let count = 0, isDone = false; !isDone; count++) {
        const { fixture, alice, cold, split, revert, repair, finish } = await startFork();
        if (isVersioned) await alice.put("/bucket?versioning", ENABLE_VERSIONING);
        const put = async (caller: typeof alice, ...texts: string[]) => {
          for (const text of texts) {
            fixture.clock.advance(1);
            await caller.put(`/bucket/${text[0]}`, text);
          }
        };
        await split();
        await put(alice, "x1", "x2", "b1");
        revert();
        await put(cold, "x3", "y1", "y2", "y3", "y4");
        await put(alice, "y5");
        const client = new FakeClient(fixture.cluster);
        isDone =
          (await Promise.race([client.pauseFrom("detach", count), repair(client, LOST)])) !==
          undefined;
        await finish();
        const listed = await alice.get("/bucket?versions");
        const texts = [];
        for (const [at, id] of listed.all("VersionId").entries())
          texts.push((await cold.get(`/bucket/${listed.all("Key")[at]}?versionId=${id}`)).text);
        const current = texts.filter((_, at) => listed.all("IsLatest")[at] === "true");
        expect(current.join(" ")).toBe("a b1 x3 y5");
        expect(texts.sort().join(" ")).toBe(
          isVersioned ? "a b b1 x1 x2 x3 y1 y2 y3 y4 y5" : "a b1 x3 y5",
        );
        expect(await fixture.gateway.buckets.totalUsage("alice")).toMatchObject({
          objects: texts.length,
        });
      }
    },
  );
});

test("reverted roots and lists regain their newer entries", async () => {
  const { fixture, client, alice, lose, backUp, check, repair } = await start();
  const { cluster, gateway } = fixture;
  const reverts = [...ROOT_OBJECTS, "buckets.alice"].map((name) =>
    cluster.saveObject(INDEX_POOL, name),
  );
  await gateway.webhooks.add(WEBHOOK);
  for (const name of ["kept", "lost"]) await alice.put(`/${name}`);
  await alice.put("/lost/a", "a", SSE);
  await backUp();
  for (const revert of reverts) revert();
  await lose("bucket.lost");
  await repair(client, { isLost: () => true });
  expect(await check(client, { isLost: () => true })).toEqual([]);
  expect((await alice.get("/")).all("Name")).toEqual(["bucket", "kept", "lost"]);
  expect((await alice.get("/lost/a")).text).toBe("a");
  expect(await gateway.webhooks.get(WEBHOOK.name)).toBeDefined();
});

test.each([
  ["keystore", "/bucket/a"],
  ["buckets", "/new"],
  ["buckets.alice", "/new"],
])("a gateway does not use %s while it is partly restored", async (object, path) => {
  const { client, alice, repair } = await start();
  const attributes = new Map([[RESTORING.name, RESTORING.value]]);
  await client.operate({ pool: INDEX_POOL, object }, [{ type: "setAttributes", attributes }]);
  const put = () => alice.put(path, "", object === "keystore" ? SSE : {});
  expect((await put()).outcome).toBe(FAILED);
  await repair();
  expect((await put()).outcome).toBe("200");
});

describe("bucket records", () => {
  test.each([
    "bucket.bucket",
    "bucket.bucket buckets",
    "bucket.bucket buckets.alice",
    "bucket.bucket buckets buckets.alice",
  ])("restores a bucket and its settings after losing %s", async (objects) => {
    const { fixture, alice, lose, backUp, check, repair } = await start();
    await alice.put("/bucket?versioning", ENABLE_VERSIONING);
    await alice.put("/bucket?acl", "", PUBLIC);
    await alice.put("/bucket/a", "a", SSE);
    const { settings, versioning } = await fixture.gateway.buckets.get(NAME);
    await backUp();
    await lose(...objects.split(" "));
    expect((await alice.get("/bucket/a")).outcome).toBe(FAILED);
    expect((await fixture.caller("bob").put("/bucket")).outcome).toBe(FAILED);
    expect(await check()).toContain("damaged bucket");
    await repair();
    expect(await check()).toEqual([]);
    const restored = await fixture.gateway.buckets.get(NAME);
    expect([restored.versioning, [...restored.settings].join()]).toEqual([
      versioning,
      [...settings].join(),
    ]);
    expect((await alice.get("/bucket/a")).text).toBe("a");
    expect((await alice.get("/")).all("Name")).toEqual(["bucket"]);
  });

  test("an outdated backup restores neither revoked access nor a deleted bucket", async () => {
    const { fixture, alice, lose, backUp, repair } = await start();
    await alice.put("/bucket?acl", "", PUBLIC);
    await alice.put("/deleted");
    await backUp();
    await alice.put("/bucket?acl", "", { "x-amz-acl": "private" });
    await alice.delete("/deleted");
    await alice.put("/recent");
    await alice.put("/recent/a", "a");
    await lose("bucket.bucket", "bucket.recent", "buckets");
    await repair();
    expect((await fixture.caller("").get("/bucket")).status).toBe(403);
    expect((await alice.put("/bucket/a", "a")).status).toBe(200);
    expect((await alice.get("/deleted")).status).toBe(404);
    expect((await alice.get("/recent/a")).text).toBe("a");
  });

  test.each([false, true])(
    "restores a grant unless it was revoked after the backup (%s)",
    async (isRevoked) => {
      const { fixture, lose, backUp, repair } = await start();
      const { buckets } = fixture.gateway;
      const grant = {
        type: "user",
        name: "bob",
        granteeId: userGranteeId({ id: "bob" }),
        access: "read",
        prefix: "",
      } as const;
      await buckets.set(await buckets.get(NAME), "grants", encode(storedGrants, [grant]));
      await backUp();
      if (isRevoked) await buckets.set(await buckets.get(NAME), "grants", undefined);
      await lose("bucket.bucket", "buckets");
      await repair();
      const bob = fixture.newGatewayCaller("bob");
      expect((await bob.get("/bucket")).status).toBe(isRevoked ? 403 : 200);
      expect((await buckets.listVisibleTo({ id: "bob" }).next()).done).toBe(isRevoked);
    },
  );

  test("a record from before a failover does not let the old source back in", async () => {
    const { fixture, alice, lose, backUp, repair } = await start();
    const { gateway } = fixture;
    const load = () => fixture.startGateway().buckets.get(NAME);
    const site = { lineage: "other", term: 0, role: "replica", tokens: ["old"] } as const;
    await gateway.buckets.setVersioning(await load(), "enabled");
    await gateway.buckets.set(await load(), "site", encode(storedSite, site));
    await backUp();
    await startTerm(gateway, await load(), "source");
    await lose("bucket.bucket", "buckets");
    await repair();
    const handshake = acceptHandshake(gateway, await load(), { senderId: "other", site }, true);
    await expect(handshake).rejects.toMatchObject({ code: "REPLICATION_REFUSED" });
    await startTerm(gateway, await load(), "source");
    expect((await alice.put("/bucket/a", "a")).status).toBe(200);
  });

  test("a reverted record loses its revoked access, and accepts writes again", async () => {
    const { fixture, client, alice, lose, check, repair } = await start();
    const lost = { isLost: () => true };
    await alice.put("/bucket?acl", "", PUBLIC);
    const old = await fixture.gateway.buckets.get(NAME);
    await alice.put("/bucket?acl", "", { "x-amz-acl": "private" });
    expect(await check(client, lost)).toEqual([]);
    await lose("bucket.bucket");
    await client.operate({ pool: INDEX_POOL, object: "bucket.bucket" }, createBucketSteps(old));
    expect(await repair(client, lost)).toEqual(["damaged bucket"]);
    expect((await fixture.caller("").get("/bucket")).status).toBe(403);
    expect((await alice.put("/bucket/a", "a")).status).toBe(200);
    expect(await check(client, lost)).toEqual([]);
  });

  test("a lost list of buckets is neither empty nor created again", async () => {
    const { fixture, alice, lose, check, repair } = await start();
    await lose("buckets.alice");
    expect((await alice.put("/other")).outcome).toBe(FAILED);
    await expect(fixture.gateway.swift.accounts.get("alice")).rejects.toMatchObject(DAMAGED);
    expect((await alice.get("/")).outcome).toBe(FAILED);
    expect((await fixture.caller("bob").get("/")).outcome).toBe("200");
    expect(await check()).toEqual(["damaged buckets"]);
    await repair();
    expect((await alice.get("/")).all("Name")).toEqual(["bucket"]);
  });

  test("a slow creation never records a bucket that has been deleted", async () => {
    for (let count = 0, isDone = false; !isDone; count++) {
      const fixture = startFixture();
      const slow = fixture.startGateway();
      const paused = slow.client.pauseFrom("create", count).then(() => false);
      const creating = fixture
        .caller("alice", slow)
        .put("/bucket")
        .then(() => true);
      isDone = await Promise.race([paused, creating]);
      if ((await fixture.caller().delete("/bucket")).status !== 204) continue;
      await Promise.race([slow.client.pauseAfter(1), creating]);
      expect((await fixture.caller().get("/bucket")).outcome).toBe("404 NoSuchBucket");
    }
  });

  test("records the objects of a cluster that had no catalog", async () => {
    const { fixture, client, alice, lose, check } = await start();
    await alice.put("/bucket/a", "a", SSE);
    await lose("buckets", "webhooks");
    const marker = createMemoryMarker();
    fixture.cluster.marker = marker;
    expect([await check(), await marker.isSet()]).toEqual([[], false]);
    const options = {
      client,
      pool: INDEX_POOL,
      marker,
      newId: () => "id",
      alerts: new JobAlerts(),
    };
    await continueAudit({ ...options, clock: fixture.clock, reporter: new UsageReporter(options) });
    await lose("bucket.bucket", "buckets.alice");
    expect(await check()).toEqual(["damaged buckets", "damaged bucket"]);
  });
});

test("a repair that is interrupted at any step can be repeated", async () => {
  for (let count = 0, isDone = false; !isDone; count++) {
    const { fixture, alice, shard, lose, backUp, check, repair } = await start("b");
    await alice.put("/bucket/c", "c", SSE);
    await backUp();
    await lose(...ROOT_OBJECTS, "buckets.alice", "bucket.bucket", shard(0));
    const client = new FakeClient(fixture.cluster);
    isDone = (await Promise.race([client.pauseAfter(count), repair(client)])) !== undefined;
    await repair();
    expect([count, await check(), (await alice.get("/bucket/c")).text]).toEqual([count, [], "c"]);
  }
});

test("an interrupted rebuild of the catalog does not look complete", async () => {
  for (let count = 0, isDone = false; !isDone; count++) {
    const { fixture, lose, check, repair } = await start();
    await lose("buckets");
    const client = new FakeClient(fixture.cluster);
    isDone = (await Promise.race([client.pauseAfter(count), repair(client)])) !== undefined;
    await repair();
    await lose("bucket.bucket");
    expect([count, await check()]).toEqual([count, ["damaged bucket"]]);
  }
});

test("a corrupt shard blocks a repair, but a corrupt stripe does not", async () => {
  const { client, alice, shard, stripe, check } = await start("b");
  await alice.put("/bucket/a", LARGE);
  const operate = client.operate.bind(client);
  vi.spyOn(client, "operate").mockImplementation(async (address, ...rest) =>
    [shard(1), stripe(0).object].includes(address.object)
      ? { type: "failed", failure: { code: "UNFOUND", step: 0, detail: "" } }
      : await operate(address, ...rest),
  );
  const findings: Finding[] = [];
  await check(client, { report: (finding) => findings.push(finding) });
  expect(findings.map(({ isRepairBlocked }) => isRepairBlocked)).toEqual([undefined, true]);
});

describe("stripes", () => {
  test("names the versions with a missing or short stripe", async () => {
    const { fixture, client, alice, stripe, check } = await start("b");
    await alice.put("/bucket/a", LARGE);
    await alice.put("/bucket?versioning", ENABLE_VERSIONING);
    const { versionId } = await alice.put("/bucket/b", LARGE, SSE);
    for (const key of ["a", "b"]) await alice.put(`/bucket/${key}`, LARGE, SSE);
    await client.operate(stripe(1), [{ type: "truncate", size: LARGE.length }]);
    await removeObject(client, stripe(0));
    expect(await check()).toEqual(["damaged bucket a@null", `damaged bucket b@${versionId}`]);
    const source = { "x-amz-copy-source": "/bucket/a?versionId=null" };
    expect((await alice.put("/bucket/copy", "", source)).outcome).toBe(FAILED);
    expect([...fixture.damaged]).toEqual(["bucket bucket"]);
  });

  test("names a version whose reserved stripe is missing, and ignores a lost reservation", async () => {
    const { fixture, client, alice, check } = await start();
    for (const key of ["a", "b"]) await alice.put(`/bucket/${key}`, LARGE.subarray(0, 20_000));
    await removeObject(client, { pool: INDEX_POOL, object: RESERVATIONS_OBJECT });
    expect(await check()).toEqual([]);
    const reserved = fixture.cluster.namesIn(DATA_POOL).filter((name) => name.includes("-"));
    for (const object of reserved) await removeObject(client, { pool: DATA_POOL, object });
    expect(await check()).toEqual(["damaged bucket b"]);
    expect((await alice.get("/bucket/b")).outcome).toBe(FAILED);
  });

  test("a transition at any step of a check causes no false finding", async () => {
    for (let count = 0, isPaused = true; isPaused; count++) {
      const { fixture, client, alice, check } = await start();
      const { gateway } = fixture;
      fixture.classPools.set("COLD", poolId(9));
      await alice.put("/bucket/a", LARGE.subarray(0, 20_000));
      const paused = client.pauseAfter(count).then(() => true);
      const findings = check();
      isPaused = await Promise.race([paused, findings.then(() => false)]);
      await transitionVersion(
        { gateway, findPoolProblem: () => undefined, pace: async () => {} },
        {
          bucket: await gateway.buckets.get(NAME),
          key: "a",
          selector: { type: "current" },
          selectClass: () => "COLD",
        },
      );
      await fixture.collectAfter(DAY_MS);
      client.resume();
      expect([await findings, fixture.cluster.namesIn(DATA_POOL)]).toEqual([[], []]);
    }
  });

  test("names what depends on the selected objects", async () => {
    const { client, alice, stripe, shard, check } = await start("m", "p");
    for (const key of ["a", "b"]) await alice.put(`/bucket/${key}`, LARGE);
    await alice.put("/bucket/c", "c", SSE);
    const selected = ["keystore", stripe(1).object, shard(1)];
    expect(await check(client, { isSelected: (_, object) => selected.includes(object) })).toEqual(
      ["keystore", "bucket b", "bucket c", "bucket m..p"].map((name) => `dependent ${name}`),
    );
  });

  test.each(["split", "deletion"])(
    "a concurrent %s and garbage collection cause no false finding",
    async (change) => {
      for (let count = 0, isDone = false; !isDone; count++) {
        const { fixture, client, alice, stripe, check } = await start();
        for (const key of ["a", "b", "c", "d"]) await alice.put(`/bucket/${key}`, LARGE);
        if (change === "split") await removeObject(client, stripe(3));
        const paused = client.pauseAfter(count);
        const checking = check();
        isDone = (await Promise.race([paused, checking])) !== undefined;
        await (await fixture.gateway.buckets.get(NAME)).index.split("a");
        for (const path of change === "split" ? ["/a", "/c"] : ["/a", "/b", "/c", "/d", ""])
          await alice.delete(`/bucket${path}`);
        await fixture.collectAfter(DAY_MS);
        client.resume();
        expect([count, await checking]).toEqual([
          count,
          change === "split" ? ["damaged bucket d"] : [],
        ]);
      }
    },
  );

  test("an upload does not continue a stripe that was lost", async () => {
    const { stripes } = startFixture().gateway;
    const write = writeStripe(stripes, { id: "lost", index: 0, offset: 1 }, [LARGE]);
    await expect(write).rejects.toMatchObject({ code: "INTENT_EXPIRED" });
  });
});

test.each([
  { found: 6, isReadable: true, findings: [] },
  { found: 4, isReadable: true, findings: ["degraded bucket key"] },
  { found: 3, isReadable: true, findings: ["degraded bucket key"] },
  { found: 3, isReadable: false, findings: ["unavailable bucket key"] },
])(
  "reports a stripe with $found of 4+2 fragments as $findings",
  async ({ found, isReadable, findings }) => {
    const s = await start();
    await s.alice.put("/bucket/key", LARGE);
    const client: CheckContext["client"] = {
      ...createCheckContext(s.client).client,
      countFragments: async () => ({ found, k: 4, m: 2 }),
      operate: (at, steps) =>
        at.pool === DATA_POOL && steps[0]?.type === "read" && !isReadable
          ? Promise.reject(new ClusterError("UNAVAILABLE", "the object is unfound"))
          : s.client.operate(at, steps),
    };
    expect(await s.check(s.client, { client })).toEqual(findings);
  },
);

test.each(["buckets", "bucket.bucket"])("repairs an undecodable record in %s", async (object) => {
  const { fixture, client, alice, backUp, check, repair } = await start();
  await alice.put("/bucket/a", "a");
  const value = Uint8Array.of(99);
  await client.operate({ pool: INDEX_POOL, object }, [
    object === "buckets"
      ? { type: "setOmapValues", entries: [{ key: Buffer.from("bucket.bucket"), value }] }
      : { type: "setAttributes", attributes: new Map([[RECORD_ATTRIBUTE, value]]) },
  ]);
  await backUp();
  expect(await repair()).toEqual([expect.stringContaining("damaged bucket")]);
  fixture.clock.advance(CACHE_MS);
  expect(await check()).toEqual([]);
  expect((await alice.put("/bucket?versioning", ENABLE_VERSIONING)).status).toBe(200);
  expect((await alice.get("/bucket/a")).text).toBe("a");
});
