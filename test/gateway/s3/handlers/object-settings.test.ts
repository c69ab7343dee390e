import { expect, test } from "vitest";
import { writeXml } from "../../../../client/s3/protocol/xml-writer.ts";
import {
  readTagging,
  readTaggingHeader,
  taggingXml,
} from "../../../../gateway/s3/protocol/tagging.ts";
import { expectXml, withCode } from "../protocol/fixture.ts";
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
  const response = await alice.put(`/bucket/key?tagging&${oldVersion}`, tagging("blue"));
  expect([response.outcome, response.versionId]).toEqual(["200", old.versionId]);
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
  const other = fixture.newGatewayCaller();
  let indexCalls = 0;
  client.operate = async (at, steps, options) => {
    // Delete the object between the first lookup and the commit.
    const isIndexCall = steps.some((step) => step.type === "call");
    if (isIndexCall && indexCalls++ === 1) await other.delete("/bucket/key");
    return await operate(at, steps, options);
  };
  const response = await fixture.caller().put("/bucket/key?tagging", tagging("red"));
  expect([response.outcome, indexCalls]).toEqual(["404 NoSuchKey", 3]);
  expect(fixture.errors).toEqual([]);
});

const tagsOf = (count: number, key = "", value = "") =>
  Array.from({ length: count }, (_, index) => ({ key: `${index}${key}`, value }));
const tagsXml = (tags: ReturnType<typeof tagsOf>) => writeXml(taggingXml(tags));

test("sorts tags by key and round-trips them", () => {
  const tags = readTaggingHeader("foo=bar&a%20b=%C3%A9%3D&bar");
  expectXml(
    taggingXml(tags),
    `<Tagging xmlns><TagSet>
       <Tag><Key>a b</Key><Value>é=</Value></Tag>
       <Tag><Key>bar</Key><Value></Value></Tag>
       <Tag><Key>foo</Key><Value>bar</Value></Tag>
     </TagSet></Tagging>`,
  );
  expect(readTagging(tagsXml([...tags].reverse()), 10)).toEqual(tags);
});

test("a missing header and an empty TagSet both mean no tags", () => {
  expect(readTaggingHeader(undefined)).toEqual([]);
  expect(readTagging("<Tagging><TagSet/></Tagging>", 10)).toEqual([]);
});

test("accepts the maximum number and length of tags", () => {
  const tags = tagsOf(10, "k".repeat(127), "v".repeat(256));
  expect(readTagging(tagsXml(tags), 10)).toEqual(tags);
});

test.each([
  ["too many tags", tagsOf(11)],
  ["a long key", tagsOf(1, "k".repeat(128))],
  ["a long value", tagsOf(1, "", "v".repeat(257))],
  ["an empty key", [{ key: "", value: "a" }]],
  ["a duplicate key", [...tagsOf(1), ...tagsOf(1)]],
])("rejects %s in XML and in the header", (_, tags) => {
  const header = tags.map(({ key, value }) => `${key}=${value}`).join("&");
  const invalid = withCode("InvalidTag");
  expect(() => readTagging(tagsXml(tags), 10)).toThrow(invalid);
  expect(() => readTaggingHeader(header)).toThrow(invalid);
});

test("rejects a header with invalid percent-encoding", () => {
  expect(() => readTaggingHeader("a=%")).toThrow(withCode("InvalidArgument"));
});

test("a bucket's owner reads another user's object, but not its ACL", async () => {
  const fixture = await startBucket();
  const alice = fixture.caller();
  await alice.put("/bucket?acl", "", { "x-amz-grant-write": "id=bob" });
  await fixture.caller("bob").put("/bucket/key", "data");
  expect((await alice.get("/bucket/key")).text).toBe("data");
  expect((await alice.get("/bucket/key?acl")).outcome).toBe("403 AccessDenied");
});
