import { randomBytes } from "node:crypto";
import { buffer } from "node:stream/consumers";
import { describe, expect, test, vi } from "vitest";
import { detailsCodec, MAX_PARTS } from "../../../client/class/bucket-index/index-values.ts";
import { assertDefined } from "../../../cluster/base/assert.ts";
import { poolId } from "../../../cluster/base/ids.ts";
import { JobAlerts } from "../../../cluster/jobs/job-alerts.ts";
import { MAX_OMAP_VALUE_SIZE, type ObjectStep } from "../../../cluster/message/osd-op.ts";
import { encode } from "../../../cluster/wire/codec.ts";
import { runTransitions, type TransitionRunOptions } from "../../../gateway/jobs/transition-run.ts";
import { objectMetadata } from "../../../gateway/service/object-metadata.ts";
import { ensureSource } from "../../../gateway/service/sites.ts";
import { PROGRESS_XATTR } from "../../../gateway/store/bucket-class.ts";
import { collectUnpinned } from "../../../gateway/store/collector.ts";
import { NOTIFICATION_RULES, WEBHOOK } from "../../sim/gateway/notifications.ts";
import { REQUEST_IDS } from "../http/assembled-gateway.ts";
import { customerKeyHeaders, SSE } from "../s3/handlers/customer-key.ts";
import { DAY_MS, ENABLE_VERSIONING, startShardedBucket } from "../s3/handlers/gateway-fixture.ts";
import { completionXml, type S3Caller, startOnePartUpload } from "../s3/handlers/s3-caller.ts";
import { DATA_POOL, INDEX_POOL } from "../store/fake-cluster.ts";
import { md5 } from "../swift/swift-caller.ts";

const [COLD_POOL, FROZEN_POOL] = [poolId(8), poolId(9)];
const NAME = { tenant: "", name: "bucket" };
const BODY = "x".repeat(20_000);
const LARGE = randomBytes(5 << 20);
const HOUR_MS = 3_600_000;
const TAGGING = "<Tagging><TagSet><Tag><Key>a</Key><Value>b</Value></Tag></TagSet></Tagging>";
const ENABLE_LOCK =
  "<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled></ObjectLockConfiguration>";

async function start(...keys: readonly string[]) {
  const fixture = await startShardedBucket("k");
  const { cluster, gateway } = fixture;
  fixture.classPools.set("COLD", COLD_POOL).set("FROZEN", FROZEN_POOL);
  cluster.erasurePools.add(COLD_POOL);
  const alice = fixture.caller();
  for (const key of keys) await alice.put(`/bucket/${key}`, BODY);
  const countStripes = () =>
    [DATA_POOL, COLD_POOL, FROZEN_POOL].map((pool) => cluster.namesIn(pool).length);
  return {
    fixture,
    alice,
    countStripes,
    listClasses: async () => (await alice.get("/bucket?versions")).all("StorageClass").join(),
    isMarked: () => cluster.markOf(INDEX_POOL, "bucket.bucket", "transitions") !== undefined,
    convert: async (name = "COLD", keepsClasses = false) =>
      gateway.buckets.setStorageClass(await gateway.buckets.get(NAME), name, { keepsClasses }),
    /** Returns the number of stripes in each pool that survive garbage collection. */
    collect: () => fixture.collectAfter(DAY_MS, 3).then(countStripes),
    /** Runs the job once, and returns the codes of its alerts. */
    async run(
      worker = fixture.startGateway(),
      overrides: Partial<TransitionRunOptions> = {},
      { signal } = new AbortController(),
    ) {
      const alerts = new JobAlerts();
      await runTransitions(
        {
          gateway: worker,
          client: worker.client,
          pool: INDEX_POOL,
          alerts,
          dayMs: DAY_MS,
          scanIntervalMs: HOUR_MS,
          batchBytes: 1,
          findPoolProblem: () => undefined,
          rest: async () => {},
          ...overrides,
        },
        signal,
      );
      return alerts.all.map(({ code }) => code);
    },
    /** Returns a gateway that runs `action` between its first copy and the commit. */
    beforeCommit(action: () => Promise<unknown>) {
      const worker = fixture.startGateway();
      worker.client.before("transition", action);
      return worker;
    },
  };
}

async function putParts(
  caller: S3Caller,
  path: string,
  bodies: readonly (string | Buffer)[],
  headers = {},
) {
  const upload = `${path}?uploadId=${(await caller.post(`${path}?uploads`, "", headers)).one("UploadId")}`;
  const parts = [];
  for (const [index, body] of bodies.entries()) {
    const { etag } = await caller.put(`${upload}&partNumber=${index + 1}`, body, headers);
    parts.push({ number: index + 1, etag });
  }
  expect((await caller.post(upload, completionXml(parts), headers)).status).toBe(200);
}

const calls = (method: string) => (steps: readonly ObjectStep[]) =>
  steps.some((step) => "method" in step && step.method === method);

describe("conversion", () => {
  test.each([
    ["plaintext", {}, {}],
    ["SSE-S3", { [SSE]: "AES256" }, {}],
    ["SSE-C", customerKeyHeaders("a"), customerKeyHeaders("a")],
  ])("changes only the class of %s versions, there and back", async (_, headers, readHeaders) => {
    const { alice, convert, run, collect, listClasses, isMarked } = await start();
    await alice.put("/bucket?versioning", ENABLE_VERSIONING);
    const { versionId } = await alice.put("/bucket/old", BODY, {
      ...headers,
      "x-amz-tagging": "a=b",
    });
    await alice.delete("/bucket/old");
    await alice.put("/bucket/inline", "small", headers);
    await putParts(alice, "/bucket/parts", [LARGE, "end"], headers);
    const paths = [`old?versionId=${versionId}`, "inline", "parts", "parts?partNumber=2"];
    const read = async (path: string) => {
      const { status, headers, bytes } = await alice.get(`/bucket/${path}`, readHeaders);
      expect(status).toBeLessThan(300);
      return { ...headers, "x-amz-storage-class": "", body: md5(bytes) };
    };
    const before = await Promise.all(paths.map(read));
    for (const [name, stripes] of [
      ["COLD", [0, 4, 0]],
      ["STANDARD", [4, 0, 0]],
    ] as const) {
      await convert(name);
      expect(await run()).toEqual([]);
      expect([await listClasses(), await collect(), isMarked()]).toEqual([
        `${name},${name},${name}`,
        stripes,
        false,
      ]);
      expect(await Promise.all(paths.map(read))).toEqual(before);
    }
  });

  test("joins the small stripes of an upload that was short of memory", async () => {
    const { alice, convert, run, collect, countStripes } = await start();
    const borrow = vi.spyOn(REQUEST_IDS.ticket, "borrow").mockReturnValue(0);
    await alice.put("/bucket/a", LARGE, { [SSE]: "AES256", "x-amz-storage-class": "COLD" });
    borrow.mockRestore();
    expect(countStripes()).toEqual([0, 20, 0]);
    await convert("FROZEN");
    await run();
    expect([await collect(), md5((await alice.get("/bucket/a")).bytes)]).toEqual([
      [0, 0, 2],
      md5(LARGE),
    ]);
  });

  test("renews the intents of a slow batch", async () => {
    const { fixture, alice, convert, run, listClasses } = await start();
    await putParts(alice, "/bucket/a", [LARGE, "end"]);
    await convert();
    const wait = () => fixture.collectAfter(HOUR_MS / 4);
    const worker = fixture.startGateway();
    worker.client.before("intend", async () => fixture.clock.advance(1_000));
    const rest = () => wait().then(() => worker.client.before("transition", wait));
    expect([await run(worker, { rest, batchBytes: Infinity }), await listClasses()]).toEqual([
      [],
      "COLD",
    ]);
  });

  test("sends no notification, and leaves the usage unchanged", async () => {
    const { fixture, alice, convert, run, listClasses } = await start("a");
    const { webhooks, buckets } = fixture.gateway;
    await webhooks.add(WEBHOOK);
    expect((await alice.put("/bucket?notification", NOTIFICATION_RULES)).status).toBe(200);
    fixture.post = vi.fn(fixture.post);
    await convert();
    await run();
    expect(await listClasses()).toBe("COLD");
    expect(await buckets.usage(await buckets.get(NAME))).toMatchObject({
      objects: 1,
      bytes: BODY.length,
    });
    expect(fixture.post).not.toHaveBeenCalled();
  });

  test("moves each version to the new pool of its own class", async () => {
    const { fixture, alice, convert, run, collect, listClasses } = await start("a");
    await alice.put("/bucket/b", BODY, { "x-amz-storage-class": "FROZEN" });
    fixture.classPools.set("STANDARD", COLD_POOL);
    await convert("STANDARD", true);
    await run();
    expect([await listClasses(), await collect()]).toEqual(["STANDARD,FROZEN", [0, 1, 1]]);
  });

  test("starts again if its class gets another pool", async () => {
    const { fixture, convert, run, collect, beforeCommit } = await start("a");
    await convert();
    await run(beforeCommit(async () => fixture.classPools.set("COLD", FROZEN_POOL)));
    await run();
    expect(await collect()).toEqual([0, 0, 1]);
  });

  test.each([
    ["during its copy", 1, 0],
    ["after its listing", 16, 0],
    ["between two time slices", 16, 60_000],
  ])("includes a replicated version that is restored %s", async (_, newerCount, delayMs) => {
    const { fixture, alice, convert, run, collect, beforeCommit } = await start();
    const { gateway, clock } = fixture;
    await alice.put("/bucket?versioning", ENABLE_VERSIONING);
    await ensureSource({ ...gateway, randomBytes }, await gateway.buckets.get(NAME));
    await alice.put("/bucket/a", BODY);
    const newer: string[] = [];
    if (newerCount > 1) newer.push((await alice.put("/bucket/a", BODY)).versionId);
    while (newer.length < newerCount) newer.push((await alice.delete("/bucket/a")).versionId);
    await convert();
    const restore = async () => {
      for (const id of newer) await alice.delete(`/bucket/a?versionId=${id}`);
    };
    if (delayMs === 0) await run(beforeCommit(restore));
    else await run(beforeCommit(async () => clock.advance(delayMs))).then(restore);
    await run();
    expect(await collect()).toEqual([0, 1, 0]);
  });

  test("includes uploads that were in progress", async () => {
    const { fixture, alice, convert, run, collect, listClasses, isMarked } = await start();
    const upload = await startOnePartUpload(alice, "/bucket/a");
    fixture.gateway.client.before("put", () => convert().then(() => run()));
    await alice.put("/bucket/b", BODY);
    await run();
    expect([await listClasses(), isMarked()]).toEqual(["COLD", false]);
    await alice.post(upload.path, upload.completion);
    await run();
    expect(await collect()).toEqual([0, 2, 0]);
  });

  test("rests, and resumes at its cursor after a time slice and a shard split", async () => {
    const keys = Array.from({ length: 20 }, (_, index) => `a${10 + index}`);
    const { fixture, convert, run, collect, beforeCommit } = await start(...keys);
    await convert();
    const rest = vi.fn(async () => {});
    const worker = fixture.startGateway();
    worker.client.before("intend", async () => fixture.clock.advance(60_000));
    await run(worker, { rest });
    expect(rest).toHaveBeenCalledOnce();
    const { index } = await fixture.gateway.buckets.get(NAME);
    const operate = vi.spyOn(fixture.cluster, "operate");
    await run(beforeCommit(() => index.split("a20")));
    const sent = operate.mock.calls.flatMap(([, steps]) => steps);
    const lookups = sent.filter((step) => "method" in step && step.method === "get");
    // The split can make a lookup retry on the new shard.
    expect(new Set(lookups.map((step) => "input" in step && step.input.join())).size).toBe(4);
    expect(operate.mock.calls.filter(([, steps]) => calls("closeSplit")(steps))).toHaveLength(1);
    expect(await collect()).toEqual([0, 20, 0]);
  });

  test("copies no part twice, even if its progress is damaged", async () => {
    const { fixture, alice, convert, run, countStripes, listClasses, beforeCommit } = await start();
    await putParts(alice, "/bucket/a", [LARGE, "end"]);
    await convert();
    await run(beforeCommit(async () => fixture.clock.advance(60_000)));
    expect([await listClasses(), countStripes()]).toEqual(["STANDARD", [3, 2, 0]]);
    const attributes = new Map([[PROGRESS_XATTR, Uint8Array.of(1, 2)]]);
    await fixture.gateway.client.operate({ pool: INDEX_POOL, object: "bucket.bucket" }, [
      { type: "setAttributes", attributes },
    ]);
    await run();
    expect([await listClasses(), countStripes()]).toEqual(["COLD", [3, 3, 0]]);
  });

  test("the largest manifest still fits in an index entry", async () => {
    const { fixture, convert, run } = await start("a");
    await convert();
    await run();
    const [suffix] = assertDefined(
      /~[^.]+/.exec(fixture.cluster.namesIn(COLD_POOL).join()) ?? undefined,
      "a copy",
    );
    const segments = Array(MAX_PARTS).fill({
      stripes: `${"i".repeat(25)}@99${suffix}9`,
      size: 1,
      part: 1,
    });
    const upload = { id: "", checksums: Array(MAX_PARTS).fill(randomBytes(32).toString("base64")) };
    const details = {
      metadata: encode(objectMetadata, { headers: new Map(), upload }),
      acl: randomBytes(8_192),
      tags: randomBytes(8_192),
    };
    expect(
      encode(detailsCodec, { details, data: { type: "striped", segments } }).byteLength,
    ).toBeLessThan(MAX_OMAP_VALUE_SIZE);
  });
});

describe("races", () => {
  test.each([
    ["PUT", "new", 200],
    ["DELETE", "", 404],
  ])("a concurrent %s wins", async (method, body, status) => {
    const { alice, convert, run, collect, beforeCommit } = await start("a");
    await convert();
    expect(await run(beforeCommit(() => alice.send(method, "/bucket/a", body)))).toEqual([]);
    expect([await collect(), (await alice.get("/bucket/a")).status]).toEqual([[0, 0, 0], status]);
  });

  test("concurrent tags and retention survive", async () => {
    const { alice, convert, run, beforeCommit } = await start("a");
    await alice.put("/bucket?versioning", ENABLE_VERSIONING);
    await alice.put("/bucket?object-lock", ENABLE_LOCK);
    await convert();
    const retention =
      "<Retention><Mode>COMPLIANCE</Mode><RetainUntilDate>2030-01-01T00:00:00Z</RetainUntilDate></Retention>";
    await run(
      beforeCommit(() =>
        alice
          .put("/bucket/a?tagging", TAGGING)
          .then(() => alice.put("/bucket/a?retention", retention)),
      ),
    );
    expect((await alice.get("/bucket/a")).headers).toMatchObject({
      "x-amz-storage-class": "COLD",
      "x-amz-tagging-count": "1",
      "x-amz-object-lock-mode": "COMPLIANCE",
    });
  });

  test("two gateways leave one copy", async () => {
    const { alice, convert, run, collect, beforeCommit } = await start("a");
    await convert();
    expect(await run(beforeCommit(() => run()))).toEqual([]);
    expect([await collect(), (await alice.get("/bucket/a")).text]).toEqual([[0, 1, 0], BODY]);
  });

  test("a copy that was garbage collected does not commit", async () => {
    const { alice, convert, run, collect, beforeCommit } = await start("a");
    await convert();
    await run(beforeCommit(collect));
    expect([await collect(), (await alice.get("/bucket/a")).text]).toEqual([[1, 0, 0], BODY]);
  });

  test("nothing moves after a cancellation", async () => {
    const { fixture, convert, run, collect, beforeCommit, isMarked } = await start("a");
    const { buckets } = fixture.gateway;
    await convert();
    await run(beforeCommit(async () => buckets.setStorageClass(await buckets.get(NAME), "COLD")));
    await run();
    expect([await collect(), isMarked()]).toEqual([[1, 0, 0], false]);
  });

  test("a download in progress keeps the stripes of every batch", async () => {
    const { fixture, alice, convert, run, collect } = await start();
    const { gateway } = fixture;
    await putParts(alice, "/bucket/a", [LARGE, "end"]);
    for (const name of ["COLD", "FROZEN"]) {
      const body = await fixture.read("/bucket/a");
      await convert(name);
      await run();
      await collectUnpinned(
        { ...gateway, pool: INDEX_POOL },
        async () => new Set(await gateway.readers.pinnedStripes()),
      );
      expect((await buffer(body)).byteLength).toBe(LARGE.byteLength + 3);
    }
    expect(await collect()).toEqual([0, 0, 3]);
  });
});

describe("failures", () => {
  test("a crash at any step leaks and loses nothing", async () => {
    for (let count = 0, hasCrashed = true; hasCrashed; count++) {
      const { fixture, alice, convert, run, collect } = await start("a");
      await convert();
      const worker = fixture.startGateway();
      hasCrashed = await Promise.race([
        worker.client.pauseAfter(count).then(() => true),
        run(worker).then(() => false),
      ]);
      await run();
      expect([await collect(), (await alice.get("/bucket/a")).text]).toEqual([[0, 1, 0], BODY]);
    }
  });

  test("keeps a copy whose commit timed out", async () => {
    const { fixture, alice, convert, run, collect } = await start("a");
    await convert();
    const worker = fixture.startGateway();
    worker.client.dropResponseTo(calls("transition"));
    await run(worker);
    expect([await collect(), (await alice.get("/bucket/a")).text]).toEqual([[0, 1, 0], BODY]);
  });

  test.each([
    ["missing", 0],
    ["truncated", 5],
    ["altered", BODY.length],
  ])("skips a version whose stripe is %s, and retries it later", async (_, length) => {
    const { fixture, alice, convert, run, listClasses } = await start("a");
    const [object = ""] = fixture.cluster.namesIn(DATA_POOL);
    await alice.put("/bucket/z", BODY);
    const restore = fixture.cluster.saveObject(DATA_POOL, object);
    await fixture.cluster.operate(
      { pool: DATA_POOL, object },
      [length === 0 ? { type: "remove" } : { type: "writeFull", length }],
      new Uint8Array(length),
    );
    await convert();
    await run();
    restore();
    expect([await run(), await listClasses()]).toEqual([["TRANSITION_FAILED"], "STANDARD,COLD"]);
    fixture.clock.advance(60_000);
    expect([await run(), await listClasses()]).toEqual([[], "COLD,COLD"]);
  });

  test.each(["full", "read-only", "deleted"])("waits while the target is %s", async (state) => {
    const { fixture, convert, run, countStripes, collect } = await start("a");
    await convert();
    fixture.cluster.isReadOnly = () => state === "read-only";
    if (state === "deleted") fixture.classPools.clear();
    const findPoolProblem = () => (state === "full" ? state : undefined);
    expect([await run(undefined, { findPoolProblem }), countStripes()]).toEqual([
      ["TRANSITION_FAILED"],
      [1, 0, 0],
    ]);
    fixture.cluster.isReadOnly = () => false;
    fixture.classPools.set("COLD", COLD_POOL);
    fixture.clock.advance(60_000);
    expect([await run(), await collect()]).toEqual([[], [0, 1, 0]]);
  });

  test("pauses while the index may have reverted", async () => {
    const { fixture, convert, run, listClasses } = await start("a");
    await convert();
    const worker = fixture.startGateway();
    const loss = new AbortController();
    worker.client.before("intend", async () => loss.abort());
    await run(worker, {}, loss);
    expect(await listClasses()).toBe("STANDARD");
  });
});

describe("lifecycle rules", () => {
  const rule = (actions: string, filter = "") =>
    `<LifecycleConfiguration><Rule><Status>Enabled</Status><Filter>${filter}</Filter>${actions}</Rule></LifecycleConfiguration>`;
  const transition = (days: number, name: string) =>
    `<Transition><Days>${days}</Days><StorageClass>${name}</StorageClass></Transition>`;

  test("move versions through their classes, and never back", async () => {
    const { fixture, alice, run, listClasses, collect } = await start("a");
    await alice.put("/bucket/z", BODY, { "x-amz-storage-class": "FROZEN" });
    const actions = transition(3, "FROZEN") + transition(1, "COLD");
    await alice.put("/bucket?lifecycle", rule(actions));
    expect((await alice.get("/bucket?lifecycle")).text).toContain(actions);
    for (const expected of ["STANDARD", "COLD", "FROZEN", "FROZEN"]) {
      expect([await run(), await listClasses()]).toEqual([[], `${expected},FROZEN`]);
      fixture.clock.advance(2 * DAY_MS);
    }
    expect(await collect()).toEqual([0, 0, 2]);
  });

  test("count from when a version became noncurrent, and spare the newest", async () => {
    const { fixture, alice, run, listClasses } = await start("a");
    await alice.put("/bucket?versioning", ENABLE_VERSIONING);
    const action =
      "<NoncurrentVersionTransition><NoncurrentDays>1</NoncurrentDays><NewerNoncurrentVersions>1</NewerNoncurrentVersions><StorageClass>COLD</StorageClass></NoncurrentVersionTransition>";
    await alice.put("/bucket?lifecycle", rule(action));
    expect((await alice.get("/bucket?lifecycle")).text).toContain(action);
    fixture.clock.advance(9 * DAY_MS);
    for (const body of ["2", "3"]) await alice.put("/bucket/a", body);
    for (const expected of ["STANDARD", "COLD"]) {
      await run();
      expect(await listClasses()).toBe(`STANDARD,STANDARD,${expected}`);
      fixture.clock.advance(2 * DAY_MS);
    }
  });

  test("filter by tag, override a conversion, and cost nothing between scans", async () => {
    const { fixture, alice, convert, run, listClasses } = await start("a", "b");
    await alice.put("/bucket/a?tagging", TAGGING);
    await alice.put(
      "/bucket?lifecycle",
      rule(transition(0, "FROZEN"), "<Tag><Key>a</Key><Value>b</Value></Tag>"),
    );
    fixture.clock.advance(DAY_MS);
    await convert();
    await run();
    expect(await listClasses()).toBe("FROZEN,COLD");
    const operate = vi.spyOn(fixture.cluster, "operate");
    await run();
    expect(operate).not.toHaveBeenCalled();
  });

  test("must name a class that exists", async () => {
    const { alice } = await start();
    expect((await alice.put("/bucket?lifecycle", rule(transition(1, "GLACIER")))).outcome).toBe(
      "400 InvalidStorageClass",
    );
  });
});

describe("the minimum object size", () => {
  const HEADER = "x-amz-transition-default-minimum-object-size";
  const rules = (storageClass: string, filter = "") =>
    `<LifecycleConfiguration><Rule><Status>Enabled</Status><Filter>${filter}</Filter><Transition><Days>0</Days><StorageClass>${storageClass}</StorageClass></Transition></Rule></LifecycleConfiguration>`;

  test.each([
    ["all_storage_classes_128K", "GLACIER", "", "STANDARD"],
    [
      "all_storage_classes_128K",
      "COLD",
      "<ObjectSizeGreaterThan>0</ObjectSizeGreaterThan>",
      "COLD",
    ],
    ["varies_by_storage_class", "COLD", "", "STANDARD"],
    ["varies_by_storage_class", "GLACIER", "", "GLACIER"],
  ])(
    "%s with a rule for %s %s leaves a small object in %s",
    async (size, target, filter, small) => {
      const { fixture, alice, run, listClasses } = await start();
      fixture.classPools.set("GLACIER", FROZEN_POOL);
      await alice.put("/bucket/a", Buffer.alloc((128 << 10) - 1));
      await alice.put("/bucket/b", Buffer.alloc(128 << 10));
      const put = await alice.put("/bucket?lifecycle", rules("FROZEN"), { [HEADER]: size });
      await alice.put("/bucket?lifecycle", rules(target, filter));
      const get = await alice.get("/bucket?lifecycle");
      expect([put.headers[HEADER], get.headers[HEADER]]).toEqual([size, size]);
      fixture.clock.advance(2 * DAY_MS);
      await run();
      expect(await listClasses()).toBe(`${small},${target}`);
    },
  );

  test("an unknown value is refused", async () => {
    const { alice } = await start();
    const response = await alice.put("/bucket?lifecycle", rules("COLD"), { [HEADER]: "none" });
    expect(response.status).toBe(400);
    expect((await alice.get("/bucket?lifecycle")).status).toBe(404);
  });
});

test("transition rules scan only their prefixes", async () => {
  const { fixture, alice, run, listClasses } = await start("a", "b", "c", "z");
  const rules = ["c", "a"].map(
    (prefix) =>
      `<Rule><Status>Enabled</Status><Filter><Prefix>${prefix}</Prefix></Filter><Transition><Days>1</Days><StorageClass>COLD</StorageClass></Transition></Rule>`,
  );
  await alice.put(
    "/bucket?lifecycle",
    `<LifecycleConfiguration>${rules.join("")}</LifecycleConfiguration>`,
  );
  fixture.clock.advance(3 * DAY_MS);
  const worker = fixture.startGateway();
  const operate = vi.spyOn(worker.client, "operate");
  await run(worker);
  expect(await listClasses()).toBe("COLD,STANDARD,COLD,STANDARD");
  const objects = new Set(operate.mock.calls.map(([{ object }]) => object));
  expect([...objects].filter((name) => name.startsWith("index."))).toHaveLength(1);
});
