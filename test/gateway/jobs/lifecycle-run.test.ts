import { describe, expect, test, vi } from "vitest";
import { ServiceError } from "../../../gateway/service-error.ts";
import {
  DAY_MS,
  ENABLE_VERSIONING,
  type GatewayFixture,
  startBucket,
  startShardedBucket,
} from "../s3/handlers/gateway-fixture.ts";
import type { S3Caller } from "../s3/handlers/s3-caller.ts";
import { FakeClock } from "../store/fake-cluster.ts";

const rules = (...bodies: readonly string[]) =>
  `<LifecycleConfiguration>${bodies.map((rule) => `<Rule><Status>Enabled</Status>${rule}</Rule>`).join("")}</LifecycleConfiguration>`;
const EXPIRES = "<Filter/><Expiration><Days>1</Days></Expiration>";

const noncurrent = (more = "") =>
  `<Filter/><NoncurrentVersionExpiration><NoncurrentDays>1</NoncurrentDays>${more}</NoncurrentVersionExpiration>`;
const KEEPS_ONE = noncurrent("<NewerNoncurrentVersions>1</NewerNoncurrentVersions>");
const REMOVES_MARKERS =
  "<Filter/><Expiration><ExpiredObjectDeleteMarker>true</ExpiredObjectDeleteMarker></Expiration>";
const ABORTS =
  "<Filter/><AbortIncompleteMultipartUpload><DaysAfterInitiation>1</DaysAfterInitiation></AbortIncompleteMultipartUpload>";
const EXPIRES_TAGGED = EXPIRES.replace(
  "<Filter/>",
  "<Filter><Tag><Key>keep</Key><Value>no</Value></Tag></Filter>",
);

/** Runs the job, by default on a new gateway, and expects no alerts. */
async function run(fixture: GatewayFixture, gateway = fixture.startGateway()): Promise<void> {
  expect(await fixture.runLifecycle(gateway)).toEqual([]);
}

test("expires old objects that match a rule, in every shard", async () => {
  const fixture = await startShardedBucket("k");
  const alice = fixture.caller();
  const tagged = "<Tag><Key>keep</Key><Value>no</Value></Tag>";
  const expires = "<Expiration><Days>1</Days></Expiration>";
  await alice.put(
    "/bucket?lifecycle",
    rules(
      `<Filter><Prefix>log/</Prefix></Filter>${expires}`,
      `<Filter>${tagged}</Filter>${expires}`,
    ),
  );
  for (const key of ["a", "log/1", "log/2", "z"]) await alice.put(`/bucket/${key}`, key);
  await alice.put("/bucket/tagged", "x", { "x-amz-tagging": "keep=no" });
  await alice.put("/bucket/other", "x", { "x-amz-tagging": "keep=yes" });
  await run(fixture);
  expect((await alice.get("/bucket")).all("Key")).toHaveLength(6);
  fixture.clock.advance(2 * DAY_MS);
  await alice.put("/bucket/log/new", "x");
  await run(fixture);
  expect((await alice.get("/bucket")).all("Key")).toEqual(["a", "log/new", "other", "z"]);
});

test("expires noncurrent versions, and then the lone delete marker", async () => {
  const fixture = await startBucket();
  const alice = fixture.caller();
  await alice.put("/bucket?versioning", ENABLE_VERSIONING);
  await alice.put("/bucket?lifecycle", rules(noncurrent(), REMOVES_MARKERS));
  for (const text of ["1", "2"]) await alice.put("/bucket/kept", text);
  await alice.put("/bucket/deleted", "1");
  fixture.clock.advance(5 * DAY_MS);
  // Version 2 is old, but becomes noncurrent only now.
  await alice.put("/bucket/kept", "3");
  await alice.delete("/bucket/deleted");
  const versions = async () => (await alice.get("/bucket?versions")).all("Key");
  await run(fixture);
  expect(await versions()).toEqual(["deleted", "deleted", "kept", "kept"]);
  fixture.clock.advance(2 * DAY_MS);
  await run(fixture);
  await run(fixture);
  expect(await versions()).toEqual(["kept"]);
  expect((await alice.get("/bucket/kept")).text).toBe("3");
});

test("ExpiredObjectDeleteMarker=false is returned and deletes nothing", async () => {
  const fixture = await startBucket("kept");
  const alice = fixture.caller();
  const body = rules(REMOVES_MARKERS.replace("true", "false"));
  await alice.put("/bucket?versioning", ENABLE_VERSIONING);
  await alice.delete("/bucket/marker");
  await alice.put("/bucket?lifecycle", body);
  expect((await alice.get("/bucket?lifecycle")).one("ExpiredObjectDeleteMarker")).toBe("false");
  fixture.clock.advance(5 * DAY_MS);
  await run(fixture);
  expect((await alice.get("/bucket?versions")).all("Key")).toEqual(["kept", "marker"]);
});

test("a full cluster accepts and applies a rule that expires old versions", async () => {
  const fixture = await startBucket();
  const alice = fixture.caller();
  await alice.put("/bucket?versioning", ENABLE_VERSIONING);
  for (const text of ["1", "2"]) await alice.put("/bucket/a", text);
  fixture.clock.advance(5 * DAY_MS);
  fixture.cluster.isFull = true;
  expect((await alice.put("/bucket?lifecycle", rules(noncurrent()))).outcome).toBe("200");
  await run(fixture);
  expect((await alice.get("/bucket?versions")).all("Key")).toEqual(["a"]);
});

test("aborts only those multipart uploads that are old enough", async () => {
  const fixture = await startBucket();
  const alice = fixture.caller();
  const begin = async () => (await alice.post("/bucket/key?uploads")).one("UploadId");
  await alice.put("/bucket?lifecycle", rules(ABORTS));
  await begin();
  fixture.clock.advance(3 * DAY_MS);
  const young = await begin();
  await run(fixture);
  expect((await alice.get("/bucket?uploads")).all("UploadId")).toEqual([young]);
});

test("tolerates a bucket that is deleted during the run", async () => {
  const fixture = await startBucket("key");
  const alice = fixture.caller();
  await alice.put("/bucket?lifecycle", rules(EXPIRES));
  fixture.clock.advance(3 * DAY_MS);
  const gateway = fixture.startGateway();
  gateway.client.before("expireVersion", async () => {
    await alice.delete("/bucket/key");
    expect((await alice.delete("/bucket")).outcome).toBe("204");
  });
  await run(fixture, gateway);
  expect((await alice.get("/")).all("Name")).toEqual([]);
});

/** `versions` holds the paths of the key's versions, oldest first. */
type Change = (alice: S3Caller, versions: readonly string[]) => Promise<unknown>;
const removeNewest: Change = (alice, versions) => alice.delete(versions.at(-1) ?? "");
const overwrite: Change = (alice) => alice.put("/bucket/key", "x");

test.each<[string, string, number, Change]>([
  ["the version becomes current again", noncurrent(), 2, removeNewest],
  [
    "the version becomes current and is replaced again",
    noncurrent(),
    2,
    (alice, versions) => removeNewest(alice, versions).then(() => overwrite(alice, versions)),
  ],
  ["too few newer versions remain", KEEPS_ONE, 3, removeNewest],
  ["the object is overwritten with the same content", EXPIRES, 1, overwrite],
  ["the tags change", EXPIRES_TAGGED, 1, (alice) => alice.delete("/bucket/key?tagging")],
  ["the rules are deleted", EXPIRES, 1, (alice) => alice.delete("/bucket?lifecycle")],
  ["the rules are replaced", EXPIRES, 1, (alice) => alice.put("/bucket?lifecycle", rules(ABORTS))],
])("an expiration in flight has no effect if %s", async (_, rule, count, change) => {
  const fixture = await startShardedBucket("b");
  const alice = fixture.caller();
  await alice.put("/bucket?versioning", ENABLE_VERSIONING);
  await alice.put("/bucket?lifecycle", rules(rule));
  const versions: string[] = [];
  while (versions.length < count) {
    const { versionId } = await alice.put("/bucket/key", "x", { "x-amz-tagging": "keep=no" });
    versions.push(`/bucket/key?versionId=${versionId}`);
  }
  fixture.clock.advance(3 * DAY_MS);
  const gateway = fixture.startGateway();
  let expected = "";
  gateway.client.before("expireVersion", async () => {
    await change(alice, versions);
    expected = (await alice.get("/bucket?versions")).text;
  });
  await run(fixture, gateway);
  expect((await alice.get("/bucket?versions")).text).toBe(expected);
});

test("one run removes all noncurrent versions beyond those to retain", async () => {
  const fixture = await startBucket();
  const alice = fixture.caller();
  await alice.put("/bucket?versioning", ENABLE_VERSIONING);
  await alice.put("/bucket?lifecycle", rules(KEEPS_ONE));
  for (const size of [1, 2, 3, 4, 5]) await alice.put("/bucket/key", "x".repeat(size));
  fixture.clock.advance(3 * DAY_MS);
  await run(fixture);
  expect((await alice.get("/bucket?versions")).all("Size")).toEqual(["5", "4"]);
});

/** Two shards with an object each, and an upload. All expire after a day. */
async function startExpiring(writerOffsetMs = 0) {
  const fixture = await startShardedBucket("k");
  const writer = fixture.caller("alice", skewedGateway(fixture, writerOffsetMs));
  await writer.put("/bucket?lifecycle", rules(EXPIRES, ABORTS));
  for (const key of ["a", "z"]) await writer.put(`/bucket/${key}`, key);
  await writer.post("/bucket/upload?uploads");
  const list = async (query: string) => (await writer.get(`/bucket${query}`)).all("Key");
  return { fixture, remaining: async () => [...(await list("")), ...(await list("?uploads"))] };
}

function skewedGateway(fixture: GatewayFixture, offsetMs: number) {
  const clock = new FakeClock();
  clock.advance(fixture.clock.nowMs() + offsetMs);
  return fixture.startGateway(clock);
}

test("an upload is not aborted by a rule that has been deleted", async () => {
  const { fixture, remaining } = await startExpiring();
  fixture.clock.advance(3 * DAY_MS);
  const gateway = fixture.startGateway();
  gateway.client.before("expireUpload", () => fixture.caller().delete("/bucket?lifecycle"));
  await run(fixture, gateway);
  expect(await remaining()).toEqual(["upload"]);
});

test("a run continues after an unrelated setting changes", async () => {
  const { fixture, remaining } = await startExpiring();
  fixture.clock.advance(3 * DAY_MS);
  const gateway = fixture.startGateway();
  gateway.client.before("expireVersion", () =>
    fixture.caller().put("/bucket?versioning", ENABLE_VERSIONING),
  );
  await run(fixture, gateway);
  expect(await remaining()).toEqual([]);
});

test("a failing bucket or shard raises an alert and does not stop the others", async () => {
  const { fixture, remaining } = await startExpiring();
  await fixture.caller().put("/other");
  await fixture.caller().put("/other?lifecycle", rules(EXPIRES));
  fixture.clock.advance(3 * DAY_MS);
  const gateway = fixture.startGateway();
  gateway.client.dropResponseTo(() => true);
  gateway.client.before("listVersions", () => Promise.reject(new Error("corrupt entry")));
  expect(await fixture.runLifecycle(gateway)).toEqual([
    expect.stringMatching(/^bucket other: /),
    expect.stringMatching(/^bucket bucket, shard .*: corrupt entry$/),
  ]);
  expect(await remaining()).toEqual(["a"]);
});

test("another gateway continues a long scan, and the next scan starts over", async () => {
  const { fixture, remaining } = await startExpiring();
  fixture.clock.advance(3 * DAY_MS);
  const gateway = fixture.startGateway();
  gateway.client.before("listVersions", async () => fixture.clock.advance(DAY_MS));
  await run(fixture, gateway);
  expect(await remaining()).toEqual(["z", "upload"]);
  await fixture.caller().put("/bucket/a", "again");
  fixture.clock.advance(3 * DAY_MS);
  await run(fixture);
  expect(await remaining()).toEqual(["a"]);
  await run(fixture);
  expect(await remaining()).toEqual([]);
});

describe("clock skew", () => {
  const ALL = ["a", "z", "upload"];

  test.each([
    ["OSD", 40 * DAY_MS],
    ["gateway", -40 * DAY_MS],
  ])("a slow %s clock does not make new data look old", async (_, offsetMs) => {
    const { fixture, remaining } = await startExpiring(offsetMs);
    fixture.clock.advance(Math.max(0, offsetMs));
    await run(fixture);
    expect(await remaining()).toEqual(ALL);
  });

  test("a gateway whose clock runs ahead deletes nothing and raises an alert", async () => {
    const { fixture, remaining } = await startExpiring();
    await fixture.caller().delete("/bucket/z");
    const alert = expect.stringContaining("the gateway is 259200 s ahead");
    expect(await fixture.runLifecycle(skewedGateway(fixture, 3 * DAY_MS))).toEqual([alert, alert]);
    expect(await remaining()).toEqual(["a", "upload"]);
  });

  test("a step of a clock that the gateway and the OSD share deletes nothing", async () => {
    const { fixture, remaining } = await startExpiring();
    const earliestMs = fixture.clock.wallMs();
    fixture.cluster.readTime = (wallMs) => ({ wallMs, earliestMs, isConfirmed: true });
    fixture.clock.advance(3 * DAY_MS);
    expect(await fixture.runLifecycle()).not.toEqual([]);
    expect(await remaining()).toEqual(ALL);
  });

  test("lifecycle pauses while the cluster reports CLOCK_SKEW", async () => {
    const { fixture, remaining } = await startExpiring();
    fixture.clock.advance(3 * DAY_MS);
    expect(await fixture.runLifecycle(fixture.gateway, async () => true)).toEqual([
      expect.stringContaining("CLOCK_SKEW"),
    ]);
    expect(await remaining()).toEqual(ALL);
  });
});

test("yields to the event loop while it evaluates many rules", async () => {
  const fixture = await startBucket();
  const alice = fixture.caller();
  await alice.put("/bucket?lifecycle", rules(...Array(1_000).fill(EXPIRES)));
  for (let key = 0; key < 20; key++) await alice.put(`/bucket/${key}`, "x");
  const soon = vi.spyOn(fixture.clock, "soon");
  await run(fixture);
  expect(soon).toHaveBeenCalledTimes(10);
});

describe("batches", () => {
  const KEYS = Array.from({ length: 64 }, (_, index) => `${100 + index}`);

  async function startTagged() {
    const fixture = await startBucket();
    const alice = fixture.caller();
    await alice.put("/bucket?lifecycle", rules(EXPIRES_TAGGED));
    for (const key of KEYS) await alice.put(`/bucket/${key}`, "x", { "x-amz-tagging": "keep=no" });
    fixture.clock.advance(3 * DAY_MS);
    const gateway = fixture.startGateway();
    const operate = gateway.client.operate.bind(gateway.client);
    const sizes: number[] = [];
    /** Holds up every deletion until `action` has run. */
    const intercept = (action: () => Promise<unknown>) => {
      let done: Promise<unknown> | undefined;
      gateway.client.operate = async (at, steps, options) => {
        if (steps.some((step) => "method" in step && step.method === "expireVersion")) {
          sizes.push(steps.length);
          done ??= new Promise(setImmediate).then(action);
          await done;
          await new Promise(setImmediate);
        }
        return await operate(at, steps, options);
      };
    };
    const remaining = async () => (await alice.get("/bucket")).all("Key");
    return { fixture, alice, gateway, intercept, sizes, remaining };
  }

  test("expirations share operations, which spare the objects that have changed", async () => {
    const { fixture, alice, gateway, intercept, sizes, remaining } = await startTagged();
    intercept(async () => {
      await alice.put("/bucket/120", "x", { "x-amz-tagging": "keep=no" });
      await alice.delete("/bucket/121?tagging");
      await alice.delete("/bucket/122");
    });
    const hasClockSkew = vi.fn(async () => false);
    expect(await fixture.runLifecycle(gateway, hasClockSkew)).toEqual([]);
    expect(await remaining()).toEqual(["120", "121"]);
    expect(sizes.length).toBeLessThanOrEqual(KEYS.length / 8);
    expect(hasClockSkew).toHaveBeenCalledOnce();
  });

  test("a batch deletes nothing after its rule is removed", async () => {
    const { fixture, alice, gateway, intercept, remaining } = await startTagged();
    intercept(() => alice.delete("/bucket?lifecycle"));
    await run(fixture, gateway);
    expect(await remaining()).toEqual(KEYS);
  });

  test("a batch follows its keys through a split", async () => {
    const { fixture, gateway, intercept, remaining } = await startTagged();
    const { index } = await fixture.gateway.buckets.get({ tenant: "", name: "bucket" });
    intercept(() => index.split("130"));
    await run(fixture, gateway);
    expect(await remaining()).toEqual([]);
    expect(index.shardOf("100")).not.toBe(index.shardOf("163"));
  });

  test("a locked version stays, and the rest of its batch expires", async () => {
    const fixture = await startBucket();
    const alice = fixture.caller();
    await alice.put("/locked", "", { "x-amz-bucket-object-lock-enabled": "true" });
    await alice.put("/locked?lifecycle", rules(noncurrent()));
    for (const key of "abcde") {
      await alice.put(`/locked/${key}`, "old");
      if (key === "c")
        await alice.put("/locked/c?legal-hold", "<LegalHold><Status>ON</Status></LegalHold>");
      await alice.put(`/locked/${key}`, "new");
    }
    fixture.clock.advance(3 * DAY_MS);
    await run(fixture);
    expect((await alice.get("/locked?versions")).all("Key").join("")).toBe("abccde");
  });

  test("a key whose webhook is overloaded does not stop the later keys", async () => {
    const fixture = await startBucket(...Array.from({ length: 300 }, (_, index) => `${index}`));
    await fixture.caller().put("/bucket?lifecycle", rules(EXPIRES));
    fixture.clock.advance(3 * DAY_MS);
    const gateway = fixture.startGateway();
    vi.spyOn(gateway.buckets, "mutate").mockRejectedValueOnce(new ServiceError("BACKLOG_FULL", ""));
    expect(await fixture.runLifecycle(gateway)).toHaveLength(1);
    expect((await fixture.caller().get("/bucket")).all("Key")).toHaveLength(1);
  });

  test("a key with many versions retains exactly the newest", async () => {
    const fixture = await startBucket();
    const alice = fixture.caller();
    await alice.put("/bucket?versioning", ENABLE_VERSIONING);
    await alice.put("/bucket?lifecycle", rules(KEEPS_ONE));
    for (let size = 1; size <= 105; size++) await alice.put("/bucket/key", "x".repeat(size));
    fixture.clock.advance(3 * DAY_MS);
    await run(fixture);
    expect((await alice.get("/bucket?versions")).all("Size")).toEqual(["105", "104"]);
  });
});

test("lists only the prefixes of enabled rules, each once", async () => {
  const fixture = await startShardedBucket("b", "c2", "d", "e");
  const alice = fixture.caller();
  const expiring = ["\u{1f600}", "c1", "c", "\uff21"].map((prefix) =>
    EXPIRES.replace("<Filter/>", `<Filter><Prefix>${prefix}</Prefix></Filter>`),
  );
  await alice.put("/bucket?lifecycle", rules(EXPIRES, ...expiring).replace("Enabled", "Disabled"));
  for (const key of ["a", "b", "c", "c1", "c3", "d", "e", "\uff21", "\u{1f600}"])
    await alice.put(`/bucket/${encodeURIComponent(key)}`, "x");
  fixture.clock.advance(3 * DAY_MS);
  const gateway = fixture.startGateway();
  const { index } = await gateway.buckets.get({ tenant: "", name: "bucket" });
  const listPage = vi.spyOn(index, "listPage");
  await run(fixture, gateway);
  expect((await alice.get("/bucket")).all("Key")).toEqual(["a", "b", "d", "e"]);
  const prefixes = listPage.mock.calls.map(([, query]) => "prefix" in query && query.prefix);
  expect(prefixes).toEqual(["c", "c", "\uff21", "\u{1f600}"]);
});

test("a prefix that is longer than any key does not affect the other rules", async () => {
  const longestKey = "k".repeat(1_024);
  const fixture = await startBucket(longestKey, "other");
  const alice = fixture.caller();
  const expiring = [`a${"é".repeat(512)}`, longestKey].map((prefix) =>
    EXPIRES.replace("<Filter/>", `<Filter><Prefix>${prefix}</Prefix></Filter>`),
  );
  await alice.put("/bucket?lifecycle", rules(...expiring));
  fixture.clock.advance(3 * DAY_MS);
  await run(fixture);
  expect((await alice.get("/bucket")).all("Key")).toEqual(["other"]);
});
