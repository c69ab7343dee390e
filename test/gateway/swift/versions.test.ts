import { expect, test } from "vitest";
import { identityPolicyJson } from "../s3/access/fixture.ts";
import { linesOf, startContainer, statusOf } from "./swift-caller.ts";

const VERSION_ID = "x-object-version-id";

async function startVersioned() {
  const started = await startContainer();
  await started.alice.post("/box", "", { "x-versions-enabled": "true" });
  const { versionId } = await started.s3.put("/box/a", "a", { "x-amz-meta-key": "wrapped" });
  return { ...started, byId: `/box/a?version-id=${versionId}` };
}

test("a read ACL does not expose deleted versions", async () => {
  const { alice, bob, anonymous, byId } = await startVersioned();
  await alice.post("/box", "", { "x-container-read": ".r:*,.rlistings,bob" });
  await alice.delete("/box/a");
  const statuses = [alice, bob, anonymous].map((caller) => statusOf(caller.get(byId)));
  expect(await Promise.all(statuses)).toEqual([200, 403, 401]);
});

test.each([
  [["s3:PutObject"], 403, "wrapped"],
  [["s3:PutObject", "s3:GetObject", "s3:DeleteObject"], 403, "wrapped"],
  [["s3:PutObject", "s3:GetObject", "s3:DeleteObjectVersion"], 202, undefined],
])("a POST to a version with %j gets %i", async (Action, status, metadata) => {
  const { fixture, alice, s3 } = await startVersioned();
  fixture.changeUser("alice", { policy: identityPolicyJson({ Action }) });
  expect(await statusOf(alice.post("/box/a"))).toBe(status);
  fixture.changeUser("alice", { policy: undefined });
  expect((await s3.head("/box/a")).headers["x-amz-meta-key"]).toBe(metadata);
});

test("G12: a large object can be neither created under object lock nor locked later", async () => {
  const { alice, s3 } = await startVersioned();
  const dynamic = { "x-object-manifest": "box/a" };
  const putManifests = () => [
    alice.put("/box/static?multipart-manifest=put", '[{"path":"/box/a"}]'),
    alice.put("/box/dynamic", "", dynamic),
  ];
  await Promise.all(putManifests());
  await s3.put(
    "/box?object-lock",
    "<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled></ObjectLockConfiguration>",
  );
  const hold = (key: string, status = "ON") =>
    s3.put(`/box/${key}?legal-hold`, `<LegalHold><Status>${status}</Status></LegalHold>`);
  const attempts = [
    ...putManifests(),
    alice.post("/box/a", "", dynamic),
    alice.put("/box/b?multipart-manifest=get", "", { "x-copy-from": "box/static" }),
    s3.put("/box/dynamic", "", {
      "x-amz-copy-source": "box/dynamic",
      "x-amz-storage-class": "STANDARD",
    }),
    hold("static"),
    hold("dynamic"),
  ];
  expect(await Promise.all(attempts.map(statusOf))).toEqual(attempts.map(() => 409));
  expect(await statusOf(hold("static", "OFF"))).toBe(200);
  await alice.put("/box/plain", "", { "x-copy-from": "box/static" });
  expect(await statusOf(hold("plain"))).toBe(200);
});

test("responses identify versions and delete markers", async () => {
  const { alice, byId } = await startVersioned();
  expect((await alice.get("/box/a")).headers["content-location"]).toBe(`/v1/AUTH_alice${byId}`);
  const marker = (await alice.delete("/box/a")).headers[VERSION_ID];
  expect(await alice.head(`/box/a?version-id=${marker}`)).toMatchObject({
    status: 404,
    headers: { [VERSION_ID]: marker, "content-type": expect.stringContaining("x-deleted") },
  });
  for (const key of ["a", "missing"]) expect(await statusOf(alice.delete(`/box/${key}`))).toBe(404);
});

test("an expired version stays readable by ID, and can be restored", async () => {
  const { fixture, alice, byId } = await startVersioned();
  await alice.post("/box/a", "", { "x-delete-after": "3" });
  fixture.clock.advance(3_000);
  expect(await statusOf(alice.get("/box/a"))).toBe(404);
  expect(JSON.parse((await alice.get("/box?versions")).text)).toHaveLength(1);
  await alice.put(byId);
  expect((await alice.get("/box/a")).text).toBe("a");
});

test("a write ACL covers POST and archiving, but gives no access to the archive", async () => {
  const { alice, bob } = await startContainer("a");
  await alice.put("/old");
  await alice.post("/box", "", { "x-versions-location": "old", "x-container-write": "bob" });
  expect(await statusOf(bob.put("/box/a", "new"))).toBe(201);
  expect(await statusOf(bob.post("/box/a"))).toBe(202);
  const archived = `/old/${await linesOf(alice.get("/old"))}`;
  const attempts = [bob.get(archived), bob.put(archived), bob.get("/box/a"), bob.delete("/box/a")];
  expect(await Promise.all(attempts.map(statusOf))).toEqual([403, 403, 403, 403]);
  expect((await alice.get(archived)).text).toBe("a");
});

test("pages through versions in reverse", async () => {
  const { alice } = await startVersioned();
  for (const key of "abbbc") await alice.put(`/box/${key}`);
  const list = async (query = "") =>
    JSON.parse((await alice.get(`/box?versions&reverse=on${query}`)).text);
  const all = await list();
  expect(all).toHaveLength(6);
  const after = (index: number) =>
    `&marker=${all[index].name}&version_marker=${all[index].version_id}`;
  for (const index of all.keys())
    expect(await list(`${after(index)}&limit=2`)).toEqual(all.slice(index + 1, index + 3));
  expect(await list(`${after(1)}&end_marker=a`)).toEqual(all.slice(2, 4));
  await alice.delete(`/box/b?version-id=${all[1].version_id}`);
  expect(await list(after(1))).toEqual(all.slice(2));
});

test("lists versions only as JSON", async () => {
  const { alice } = await startVersioned();
  expect(await statusOf(alice.get("/box?versions&format=xml"))).toBe(406);
  expect(await statusOf(alice.get("/box?versions", { accept: "text/plain" }))).toBe(406);
  const { text } = await alice.get("/box?versions", { accept: "text/plain, */*" });
  expect(JSON.parse(text)).toHaveLength(1);
});

test("history mode archives a deletion with version-id=null, and that of a missing object", async () => {
  const { alice } = await startContainer("a");
  await alice.put("/old");
  await alice.post("/box", "", { "x-history-location": "old" });
  expect(await statusOf(alice.delete("/box/a?version-id=null"))).toBe(204);
  expect(await statusOf(alice.delete("/box/missing"))).toBe(404);
  const marker = { content_type: expect.stringContaining("x-deleted") };
  const archived = JSON.parse((await alice.get("/old?format=json")).text);
  expect(archived).toMatchObject([{ bytes: 1 }, marker, marker]);
});
