import { expect, test } from "vitest";
import { startBucket, VERSIONED } from "./gateway-fixture.ts";

const tagging = (value: string) =>
  `<Tagging><TagSet><Tag><Key>color</Key><Value>${value}</Value></Tag></TagSet></Tagging>`;

test("tags and access lists change one version, and nothing else of it", async () => {
  const world = await startBucket();
  const [alice, anybody] = [world.caller(), world.caller("")];
  await alice.put("/bucket?versioning", VERSIONED);
  const old = await alice.put("/bucket/key", "old", { "x-amz-tagging": "color=red" });
  await alice.put("/bucket/key", "new");
  const ofOld = `versionId=${old.versionId}`;
  const before = await alice.head(`/bucket/key?${ofOld}`);
  world.clock.pass(60_000);
  expect((await alice.get(`/bucket/key?tagging&${ofOld}`)).all("Value")).toEqual(["red"]);
  const set = await alice.put(`/bucket/key?tagging&${ofOld}`, tagging("blue"));
  expect([set.outcome, set.versionId]).toEqual(["200", old.versionId]);
  await alice.put(`/bucket/key?acl&${ofOld}`, "", { "x-amz-acl": "public-read" });
  expect((await alice.head(`/bucket/key?${ofOld}`)).headers).toEqual(before.headers);
  expect((await alice.get(`/bucket/key?tagging&${ofOld}`)).all("Value")).toEqual(["blue"]);
  expect((await alice.get("/bucket/key?tagging")).all("Value")).toEqual([]);
  expect((await anybody.get(`/bucket/key?${ofOld}`)).text).toBe("old");
  expect((await anybody.get("/bucket/key")).outcome).toBe("403 AccessDenied");
  expect((await alice.get(`/bucket/key?acl&${ofOld}`)).all("Permission")).toContain("READ");
  expect((await alice.delete(`/bucket/key?tagging&${ofOld}`)).outcome).toBe("204");
  expect((await alice.head(`/bucket/key?${ofOld}`)).headers).not.toHaveProperty(
    "x-amz-tagging-count",
  );
});

test("who may read an object may not change what is said of it", async () => {
  const world = await startBucket();
  const [alice, bob] = [world.caller(), world.caller("bob")];
  await alice.put("/bucket/key", "text", { "x-amz-acl": "public-read" });
  expect((await bob.get("/bucket/key")).text).toBe("text");
  expect((await bob.get("/bucket/key?acl")).outcome).toBe("403 AccessDenied");
  expect((await bob.put("/bucket/key?tagging", tagging("red"))).outcome).toBe("403 AccessDenied");
  const acl = { "x-amz-acl": "private" };
  expect((await bob.put("/bucket/key?acl", "", acl)).outcome).toBe("403 AccessDenied");
  expect((await alice.get("/bucket/none?tagging")).outcome).toBe("404 NoSuchKey");
});

test("an object that goes while its tags are set is not there, whoever was first", async () => {
  const world = await startBucket("key");
  const { client } = world.gateway;
  const operate = client.operate.bind(client);
  const other = world.caller("alice", world.startGateway());
  let seen = 0;
  client.operate = async (at, steps, options) => {
    // Found by the first one, and removed before the second one can change it.
    const isAboutKey = steps.some((step) => step.type === "call");
    if (isAboutKey && seen++ === 1) await other.delete("/bucket/key");
    return await operate(at, steps, options);
  };
  const set = await world.caller().put("/bucket/key?tagging", tagging("red"));
  expect([set.outcome, seen]).toEqual(["404 NoSuchKey", 2]);
  expect(world.errors).toEqual([]);
});
