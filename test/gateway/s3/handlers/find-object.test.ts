import { expect, test } from "vitest";
import { ENABLE_VERSIONING, startBucket } from "./gateway-fixture.ts";

test("returns NoSuchKey only to requesters who can list the bucket", async () => {
  const fixture = await startBucket();
  const [alice, bob] = [fixture.caller(), fixture.caller("bob")];
  expect((await alice.get("/bucket/none")).outcome).toBe("404 NoSuchKey");
  expect((await bob.get("/bucket/none")).outcome).toBe("403 AccessDenied");
  await alice.put("/bucket?acl", "", { "x-amz-acl": "public-read" });
  fixture.clock.advance(1_000);
  expect((await bob.get("/bucket/none")).outcome).toBe("404 NoSuchKey");
});

test("a delete marker hides the object and cannot be read or modified", async () => {
  const alice = (await startBucket()).caller();
  await alice.put("/bucket?versioning", ENABLE_VERSIONING);
  const created = await alice.put("/bucket/key", "text");
  const marker = await alice.delete("/bucket/key");
  expect(marker.headers).toMatchObject({ "x-amz-delete-marker": "true" });
  const hidden = await alice.get("/bucket/key");
  expect(hidden.outcome).toBe("404 NoSuchKey");
  const headers = { "x-amz-delete-marker": "true", "x-amz-version-id": marker.versionId };
  expect(hidden.headers).toMatchObject(headers);
  const itself = await alice.get(`/bucket/key?versionId=${marker.versionId}`);
  expect(itself.outcome).toBe("405 MethodNotAllowed");
  for (const setting of ["acl", "tagging"]) {
    expect((await alice.get(`/bucket/key?${setting}`)).outcome).toBe("404 NoSuchKey");
    expect((await alice.put(`/bucket/key?${setting}`)).outcome).toBe("405 MethodNotAllowed");
  }
  expect((await alice.get(`/bucket/key?versionId=${created.versionId}`)).text).toBe("text");
  const unknown = "0000000000000999";
  expect((await alice.get(`/bucket/key?versionId=${unknown}`)).outcome).toBe("404 NoSuchVersion");
});
