import { describe, expect, test, vi } from "vitest";
import {
  DAY_MS,
  divide,
  type GatewayWorld,
  startBucket,
  VERSIONED,
} from "../s3/handlers/gateway-fixture.ts";
import type { S3Caller } from "../s3/handlers/s3-caller.ts";
import { ToyClock } from "../store/toy-cluster.ts";

const rules = (...some: readonly string[]) =>
  `<LifecycleConfiguration>${some.map((rule) => `<Rule><Status>Enabled</Status>${rule}</Rule>`).join("")}</LifecycleConfiguration>`;
const EXPIRES = "<Filter/><Expiration><Days>1</Days></Expiration>";

/** By a gateway of its own. */
async function run(world: GatewayWorld, gateway = world.startGateway()): Promise<void> {
  expect(await world.runLifecycle(gateway)).toEqual([]);
}

test("what is old enough goes, in every shard, and only by the rules that fit", async () => {
  const world = await startBucket();
  await divide(world, "k");
  const alice = world.caller();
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
  await run(world);
  expect((await alice.get("/bucket")).all("Key")).toHaveLength(6);
  world.clock.pass(2 * DAY_MS);
  await alice.put("/bucket/log/new", "x");
  await run(world);
  expect((await alice.get("/bucket")).all("Key")).toEqual(["a", "log/new", "other", "z"]);
});

test("versions that were replaced go, then the delete marker that hides nothing any more", async () => {
  const world = await startBucket();
  const alice = world.caller();
  await alice.put("/bucket?versioning", VERSIONED);
  await alice.put(
    "/bucket?lifecycle",
    rules(
      "<Filter/><NoncurrentVersionExpiration><NoncurrentDays>1</NoncurrentDays></NoncurrentVersionExpiration>",
      "<Filter/><Expiration><ExpiredObjectDeleteMarker>true</ExpiredObjectDeleteMarker></Expiration>",
    ),
  );
  for (const text of ["1", "2"]) await alice.put("/bucket/kept", text);
  await alice.put("/bucket/deleted", "1");
  world.clock.pass(5 * DAY_MS);
  // It is old, but was replaced only now.
  await alice.put("/bucket/kept", "3");
  await alice.delete("/bucket/deleted");
  const versions = async () => (await alice.get("/bucket?versions")).all("Key");
  await run(world);
  expect(await versions()).toEqual(["deleted", "deleted", "kept", "kept"]);
  world.clock.pass(2 * DAY_MS);
  await run(world);
  await run(world);
  expect(await versions()).toEqual(["kept"]);
  expect((await alice.get("/bucket/kept")).text).toBe("3");
});

test("uploads that nobody completes are aborted, and younger ones are not", async () => {
  const world = await startBucket();
  const alice = world.caller();
  const begin = async () => (await alice.post("/bucket/key?uploads")).one("UploadId");
  const abort =
    "<AbortIncompleteMultipartUpload><DaysAfterInitiation>1</DaysAfterInitiation></AbortIncompleteMultipartUpload>";
  await alice.put("/bucket?lifecycle", rules(`<Filter/>${abort}`));
  await begin();
  world.clock.pass(3 * DAY_MS);
  const young = await begin();
  await run(world);
  expect((await alice.get("/bucket?uploads")).all("UploadId")).toEqual([young]);
});

test("a bucket that goes away meanwhile is no trouble", async () => {
  const world = await startBucket("key");
  const alice = world.caller();
  await alice.put("/bucket?lifecycle", rules(EXPIRES));
  world.clock.pass(3 * DAY_MS);
  const gateway = world.startGateway();
  gateway.client.before("expireVersion", async () => {
    await alice.delete("/bucket/key");
    expect((await alice.delete("/bucket")).outcome).toBe("204");
  });
  await run(world, gateway);
  expect((await alice.get("/")).all("Name")).toEqual([]);
});

const noncurrent = (more = "") =>
  `<Filter/><NoncurrentVersionExpiration><NoncurrentDays>1</NoncurrentDays>${more}</NoncurrentVersionExpiration>`;
const KEEPS_ONE = noncurrent("<NewerNoncurrentVersions>1</NewerNoncurrentVersions>");
const ABORTS =
  "<Filter/><AbortIncompleteMultipartUpload><DaysAfterInitiation>1</DaysAfterInitiation></AbortIncompleteMultipartUpload>";
const EXPIRES_TAGGED = EXPIRES.replace(
  "<Filter/>",
  "<Filter><Tag><Key>keep</Key><Value>no</Value></Tag></Filter>",
);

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
  const world = await startBucket();
  await divide(world, "b");
  const alice = world.caller();
  await alice.put("/bucket?versioning", VERSIONED);
  await alice.put("/bucket?lifecycle", rules(rule));
  const versions: string[] = [];
  while (versions.length < count) {
    const { versionId } = await alice.put("/bucket/key", "x", { "x-amz-tagging": "keep=no" });
    versions.push(`/bucket/key?versionId=${versionId}`);
  }
  world.clock.pass(3 * DAY_MS);
  const gateway = world.startGateway();
  let expected = "";
  gateway.client.before("expireVersion", async () => {
    await change(alice, versions);
    expected = (await alice.get("/bucket?versions")).text;
  });
  await run(world, gateway);
  expect((await alice.get("/bucket?versions")).text).toBe(expected);
});

test("one run removes all noncurrent versions beyond those to retain", async () => {
  const world = await startBucket();
  const alice = world.caller();
  await alice.put("/bucket?versioning", VERSIONED);
  await alice.put("/bucket?lifecycle", rules(KEEPS_ONE));
  for (const size of [1, 2, 3, 4, 5]) await alice.put("/bucket/key", "x".repeat(size));
  world.clock.pass(3 * DAY_MS);
  await run(world);
  expect((await alice.get("/bucket?versions")).all("Size")).toEqual(["5", "4"]);
});

/** Two shards with an object each, and an upload. All expire after a day. */
async function startExpiring(writerOffsetMs = 0) {
  const world = await startBucket();
  await divide(world, "k");
  const writer = world.caller("alice", skewedGateway(world, writerOffsetMs));
  await writer.put("/bucket?lifecycle", rules(EXPIRES, ABORTS));
  for (const key of ["a", "z"]) await writer.put(`/bucket/${key}`, key);
  await writer.post("/bucket/upload?uploads");
  const list = async (query: string) => (await writer.get(`/bucket${query}`)).all("Key");
  return { world, remaining: async () => [...(await list("")), ...(await list("?uploads"))] };
}

function skewedGateway(world: GatewayWorld, offsetMs: number) {
  const clock = new ToyClock();
  clock.pass(world.clock.nowMs() + offsetMs);
  return world.startGateway(clock);
}

test("an upload is not aborted by a rule that has been deleted", async () => {
  const { world, remaining } = await startExpiring();
  world.clock.pass(3 * DAY_MS);
  const gateway = world.startGateway();
  gateway.client.before("expireUpload", () => world.caller().delete("/bucket?lifecycle"));
  await run(world, gateway);
  expect(await remaining()).toEqual(["upload"]);
});

test("a run continues after an unrelated setting changes", async () => {
  const { world, remaining } = await startExpiring();
  world.clock.pass(3 * DAY_MS);
  const gateway = world.startGateway();
  gateway.client.before("expireVersion", () => world.caller().put("/bucket?versioning", VERSIONED));
  await run(world, gateway);
  expect(await remaining()).toEqual([]);
});

test("a failing bucket or shard raises an alert and does not stop the others", async () => {
  const { world, remaining } = await startExpiring();
  await world.caller().put("/other");
  world.clock.pass(3 * DAY_MS);
  const gateway = world.startGateway();
  gateway.client.loseAnswerTo(() => true);
  gateway.client.before("listVersions", () => Promise.reject(new Error("corrupt row")));
  expect(await world.runLifecycle(gateway)).toEqual([
    expect.stringMatching(/^bucket other: /),
    expect.stringMatching(/^bucket bucket, shard .*: corrupt row$/),
  ]);
  expect(await remaining()).toEqual(["a"]);
});

describe("clock skew", () => {
  const ALL = ["a", "z", "upload"];

  test.each([
    ["OSD", 40 * DAY_MS],
    ["gateway", -40 * DAY_MS],
  ])("a slow %s clock does not make new data look old", async (_, offsetMs) => {
    const { world, remaining } = await startExpiring(offsetMs);
    world.clock.pass(Math.max(0, offsetMs));
    await run(world);
    expect(await remaining()).toEqual(ALL);
  });

  test("a gateway whose clock runs ahead deletes nothing and raises an alert", async () => {
    const { world, remaining } = await startExpiring();
    await world.caller().delete("/bucket/z");
    const alert = expect.stringContaining("the gateway is 259200 s ahead");
    expect(await world.runLifecycle(skewedGateway(world, 3 * DAY_MS))).toEqual([alert, alert]);
    expect(await remaining()).toEqual(["a", "upload"]);
  });

  test("lifecycle pauses while the cluster reports it", async () => {
    const { world, remaining } = await startExpiring();
    world.clock.pass(3 * DAY_MS);
    expect(await world.runLifecycle(world.gateway, async () => true)).toEqual([
      "paused until CLOCK_SKEW is resolved",
    ]);
    expect(await remaining()).toEqual(ALL);
  });
});

test("yields to the event loop while it evaluates many rules", async () => {
  const world = await startBucket();
  const alice = world.caller();
  await alice.put("/bucket?lifecycle", rules(...Array(1_000).fill(EXPIRES)));
  for (let key = 0; key < 20; key++) await alice.put(`/bucket/${key}`, "x");
  const soon = vi.spyOn(world.clock, "soon");
  await run(world);
  expect(soon).toHaveBeenCalledTimes(10);
});
