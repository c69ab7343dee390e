import { expect, test } from "vitest";
import { ENABLE_VERSIONING, startBucket } from "./gateway-fixture.ts";

test("deletion is idempotent, and its conditions apply only to an existing object", async () => {
  const alice = (await startBucket("key")).caller();
  const { etag } = await alice.head("/bucket/key");
  const refused = await alice.delete("/bucket/key", { "if-match": '"x"' });
  expect(refused.outcome).toBe("412 PreconditionFailed");
  expect((await alice.delete("/bucket/key", { "if-match": etag })).outcome).toBe("204");
  for (const headers of [{}, { "if-match": etag }]) {
    expect((await alice.delete("/bucket/key", headers)).outcome).toBe("204");
  }
});

test("deleting a delete marker restores the previous version", async () => {
  const alice = (await startBucket()).caller();
  await alice.put("/bucket?versioning", ENABLE_VERSIONING);
  const { versionId } = await alice.put("/bucket/key", "text");
  const marker = await alice.delete("/bucket/key");
  const removed = await alice.delete(`/bucket/key?versionId=${marker.versionId}`);
  expect(removed.headers).toMatchObject({
    "x-amz-version-id": marker.versionId,
    "x-amz-delete-marker": "true",
  });
  expect((await alice.get("/bucket/key")).text).toBe("text");
  await alice.delete(`/bucket/key?versionId=${versionId}`);
  expect((await alice.get("/bucket?versions")).all("Key")).toEqual([]);
});

test("DeleteObjects reports a result for each key", async () => {
  const fixture = await startBucket("a", "b", "c&d");
  const alice = fixture.caller();
  const { etag } = await alice.head("/bucket/a");
  const keys = [
    "<Key>a</Key><ETag>x</ETag>",
    "<Key>c&amp;d</Key>",
    "<Key>none</Key>",
    `<Key>${"k".repeat(1_025)}</Key>`,
    "<Key>b</Key><VersionId>what</VersionId>",
  ];
  const objects = keys.map((key) => `<Object>${key}</Object>`).join("");
  const response = await alice.post("/bucket?delete", `<Delete>${objects}</Delete>`);
  expect(response.status).toBe(200);
  expect(response.all("Code")).toEqual(["PreconditionFailed", "KeyTooLongError", "NoSuchVersion"]);
  const deleted = [...response.text.matchAll(/<Deleted><Key>([^<]*)/g)].map(([, key]) => key);
  expect(deleted).toEqual(["c&amp;d", "none"]);
  expect((await alice.get("/bucket")).all("Key")).toEqual(["a", "b"]);
  const quiet = `<Delete><Quiet>true</Quiet><Object><Key>a</Key><ETag>${etag}</ETag></Object></Delete>`;
  expect((await alice.post("/bucket?delete", quiet)).text).not.toContain("Deleted");
  expect((await alice.get("/bucket")).all("Key")).toEqual(["b"]);
});

test("DeleteObjects takes up to 1,000 keys and authorizes each one", async () => {
  const fixture = await startBucket("b");
  const [alice, bob] = [fixture.caller(), fixture.caller("bob")];
  const listed = (count: number) =>
    `<Delete>${Array.from({ length: count }, (_, at) => `<Object><Key>${at}</Key></Object>`).join("")}</Delete>`;
  expect((await alice.post("/bucket?delete", listed(1_000))).all("Key")).toHaveLength(1_000);
  expect((await alice.post("/bucket?delete", listed(1_001))).outcome).toBe("400 MalformedXML");
  expect((await bob.post("/bucket?delete", listed(2))).all("Code")).toEqual([
    "AccessDenied",
    "AccessDenied",
  ]);
});
