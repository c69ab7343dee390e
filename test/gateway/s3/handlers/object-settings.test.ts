import { expect, test } from "vitest";
import { ENABLE_VERSIONING, startBucket } from "./gateway-fixture.ts";

const tagging = (value: string) =>
  `<Tagging><TagSet><Tag><Key>color</Key><Value>${value}</Value></Tag></TagSet></Tagging>`;

test("changing tags or the ACL affects one version and nothing else", async () => {
  const fixture = await startBucket();
  const [alice, anonymous] = [fixture.caller(), fixture.caller("")];
  await alice.put("/bucket?versioning", ENABLE_VERSIONING);
  const old = await alice.put("/bucket/key", "old", { "x-amz-tagging": "color=red" });
  await alice.put("/bucket/key", "new");
  const oldVersion = `versionId=${old.versionId}`;
  const before = await alice.head(`/bucket/key?${oldVersion}`);
  fixture.clock.advance(60_000);
  expect((await alice.get(`/bucket/key?tagging&${oldVersion}`)).all("Value")).toEqual(["red"]);
  const set = await alice.put(`/bucket/key?tagging&${oldVersion}`, tagging("blue"));
  expect([set.outcome, set.versionId]).toEqual(["200", old.versionId]);
  await alice.put(`/bucket/key?acl&${oldVersion}`, "", { "x-amz-acl": "public-read" });
  expect((await alice.head(`/bucket/key?${oldVersion}`)).headers).toEqual(before.headers);
  expect((await alice.get(`/bucket/key?tagging&${oldVersion}`)).all("Value")).toEqual(["blue"]);
  expect((await alice.get("/bucket/key?tagging")).all("Value")).toEqual([]);
  expect((await anonymous.get(`/bucket/key?${oldVersion}`)).text).toBe("old");
  expect((await anonymous.get("/bucket/key")).outcome).toBe("403 AccessDenied");
  expect((await alice.get(`/bucket/key?acl&${oldVersion}`)).all("Permission")).toContain("READ");
  expect((await alice.delete(`/bucket/key?tagging&${oldVersion}`)).outcome).toBe("204");
  expect((await alice.head(`/bucket/key?${oldVersion}`)).headers).not.toHaveProperty(
    "x-amz-tagging-count",
  );
});

test("read permission does not allow changing tags or the ACL", async () => {
  const fixture = await startBucket();
  const [alice, bob] = [fixture.caller(), fixture.caller("bob")];
  await alice.put("/bucket/key", "text", { "x-amz-acl": "public-read" });
  expect((await bob.get("/bucket/key")).text).toBe("text");
  expect((await bob.get("/bucket/key?acl")).outcome).toBe("403 AccessDenied");
  expect((await bob.put("/bucket/key?tagging", tagging("red"))).outcome).toBe("403 AccessDenied");
  const acl = { "x-amz-acl": "private" };
  expect((await bob.put("/bucket/key?acl", "", acl)).outcome).toBe("403 AccessDenied");
  expect((await alice.get("/bucket/none?tagging")).outcome).toBe("404 NoSuchKey");
});

test("PutObjectTagging returns NoSuchKey if the object is deleted concurrently", async () => {
  const fixture = await startBucket("key");
  const { client } = fixture.gateway;
  const operate = client.operate.bind(client);
  const other = fixture.caller("alice", fixture.startGateway());
  let seen = 0;
  client.operate = async (at, steps, options) => {
    // Delete the object between the first lookup and the commit.
    const isIndexCall = steps.some((step) => step.type === "call");
    if (isIndexCall && seen++ === 1) await other.delete("/bucket/key");
    return await operate(at, steps, options);
  };
  const set = await fixture.caller().put("/bucket/key?tagging", tagging("red"));
  expect([set.outcome, seen]).toEqual(["404 NoSuchKey", 2]);
  expect(fixture.errors).toEqual([]);
});
