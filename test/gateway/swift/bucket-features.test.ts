/** The S3 features of a bucket also apply to Swift requests. */
import { randomBytes } from "node:crypto";
import { expect, test } from "vitest";
import { customerKeyHeaders, SSE } from "../s3/handlers/customer-key.ts";
import { configurationXml, parseEvent, ruleXml } from "../webhooks/events.ts";
import { md5, startContainer, statusOf } from "./swift-caller.ts";

test("default encryption applies, and survives a POST and an archive copy", async () => {
  const { alice, s3 } = await startContainer();
  const defaults = "ApplyServerSideEncryptionByDefault";
  const rule = `<Rule><${defaults}><SSEAlgorithm>AES256</SSEAlgorithm></${defaults}></Rule>`;
  const root = "ServerSideEncryptionConfiguration";
  await s3.put("/box?encryption", `<${root}>${rule}</${root}>`);
  const data = randomBytes(100_000);
  expect((await alice.put("/box/a", data)).etag).toBe(md5(data));
  await alice.post("/box/a", "", { "x-object-meta-a": "1" });
  expect((await s3.head("/box/a")).headers[SSE]).toBe("AES256");
  await alice.put("/box/large?multipart-manifest=put", '[{"path":"/box/a","range":"70000-"}]');
  expect(md5((await alice.get("/box/large")).bytes)).toBe(md5(data.subarray(70_000)));
  await alice.put("/old");
  await alice.post("/box", "", { "x-versions-location": "old" });
  await alice.put("/box/a", "new");
  const archived = await s3.get(`/old/${(await s3.get("/old")).one("Key")}`);
  expect([archived.headers[SSE], md5(archived.bytes)]).toEqual(["AES256", md5(data)]);
});

test("a copy keeps the encryption of its source", async () => {
  const { alice, s3 } = await startContainer();
  await alice.post("/box", "", { "x-versions-enabled": "true" });
  const { versionId } = await s3.put("/box/a", "secret", { [SSE]: "AES256" });
  await alice.put(`/box/a?version-id=${versionId}`);
  await alice.put("/box/b", "", { "x-copy-from": "box/a" });
  expect((await s3.get("/box?versions")).all("Key")).toEqual(["a", "a", "b"]);
  for (const key of ["a", "b"]) expect((await s3.head(`/box/${key}`)).headers[SSE]).toBe("AES256");
});

test("an S3 copy cannot replace a large object with its manifest", async () => {
  const { alice, s3 } = await startContainer();
  await alice.put("/box/a", "data");
  await alice.put("/box/large?multipart-manifest=put", '[{"path":"/box/a"}]');
  const headers = { "x-amz-copy-source": "box/large", "x-amz-storage-class": "STANDARD_IA" };
  expect((await s3.put("/box/large", "", headers)).outcome).toBe("400 InvalidRequest");
  expect((await alice.get("/box/large")).text).toBe("data");
});

test("an SSE-C object can be neither read nor changed", async () => {
  const { alice, s3 } = await startContainer();
  await s3.put("/box/a", "a", customerKeyHeaders("key"));
  expect((await alice.get("/box/a")).text).toContain("customer key");
  const attempts = [
    alice.head("/box/a"),
    alice.post("/box/a"),
    alice.put("/box/b", "", { "x-copy-from": "box/a" }),
  ];
  expect(await Promise.all(attempts.map(statusOf))).toEqual([400, 400, 400]);
  expect(await statusOf(alice.delete("/box/a"))).toBe(204);
});

test("writes and deletes cause notifications", async () => {
  const { fixture, alice, s3 } = await startContainer();
  await fixture.gateway.webhooks.add({ name: "hook", url: "http://hook", owners: ["*"] });
  await s3.put(
    "/box?notification",
    configurationXml(ruleXml("hook", "ObjectCreated:* ObjectRemoved:*")),
  );
  const events: object[] = [];
  fixture.post = async (_, { body }) => void events.push(parseEvent(body));
  await alice.put("/box/a", "a");
  await alice.put("/box/a", "", { "x-copy-from": "box/a" });
  await alice.delete("/box/a");
  const names = ["ObjectCreated:Put", "ObjectCreated:Copy", "ObjectRemoved:Delete"];
  const userIdentity = { principalId: "alice" };
  await expect
    .poll(() => events)
    .toMatchObject(names.map((eventName) => ({ eventName, userIdentity })));
});
