import { expect, test } from "vitest";
import { writeXml } from "../../../../client/s3/protocol/xml-writer.ts";
import {
  bucketsXml,
  checkLocation,
  locationXml,
  readBucketConfiguration,
  readVersioning,
  usageXml,
  versioningXml,
} from "../../../../gateway/s3/protocol/bucket-xml.ts";
import { encodeToken } from "../../../../gateway/s3/protocol/listing-query.ts";
import { expectXml, withCode } from "../protocol/fixture.ts";
import { ENABLE_VERSIONING, startBucket, startFixture } from "./gateway-fixture.ts";

test("only the owner can repeat CreateBucket, and only with the same ACL", async () => {
  const fixture = await startBucket("key");
  const [alice, bob] = [fixture.caller(), fixture.caller("bob")];
  expect((await alice.put("/bucket")).outcome).toBe("200");
  expect((await alice.get("/bucket/key")).text).toBe("key");
  const other = await alice.put("/bucket", "", { "x-amz-acl": "public-read" });
  expect(other.outcome).toBe("409 BucketAlreadyExists");
  expect((await bob.put("/bucket")).outcome).toBe("409 BucketAlreadyExists");
  expect((await bob.get("/")).all("Name")).toEqual([]);
  expect((await alice.get("/")).all("Name")).toEqual(["bucket"]);
});

test("exactly one user wins concurrent CreateBucket requests", async () => {
  const fixture = startFixture();
  const outcomes = await Promise.all(
    Array.from({ length: 10 }, async (_, index) => {
      const name = index % 2 === 0 ? "alice" : "bob";
      const { outcome } = await fixture.newGatewayCaller(name).put("/bucket");
      return { name, outcome };
    }),
  );
  const winners = new Set(
    outcomes.filter(({ outcome }) => outcome === "200").map(({ name }) => name),
  );
  expect(winners.size).toBe(1);
  for (const name of ["alice", "bob"] as const) {
    const listed = (await fixture.caller(name).get("/")).all("Name");
    expect(listed).toEqual(winners.has(name) ? ["bucket"] : []);
  }
});

test("paginates ListBuckets", async () => {
  const alice = startFixture().caller();
  for (const name of ["b-2", "a-1", "b-1", "b-3"]) await alice.put(`/${name}`);
  const first = await alice.get("/?prefix=b-&max-buckets=2");
  expect(first.all("Name")).toEqual(["b-1", "b-2"]);
  expect(first.all("BucketRegion")).toEqual(["us-east-1", "us-east-1"]);
  expect((await alice.get("/")).all("BucketRegion")).toEqual([]);
  const token = encodeURIComponent(first.one("ContinuationToken"));
  const rest = await alice.get(`/?prefix=b-&max-buckets=2&continuation-token=${token}`);
  expect([rest.all("Name"), rest.one("ContinuationToken")]).toEqual([["b-3"], ""]);
  expect((await alice.get("/?bucket-region=us-east-1")).all("Name")).toHaveLength(4);
  expect((await alice.get("/?bucket-region=eu-west-1")).all("Name")).toEqual([]);
});

test("validates and reports the bucket location", async () => {
  const alice = startFixture().caller();
  const at = (region: string) =>
    `<CreateBucketConfiguration><LocationConstraint>${region}</LocationConstraint></CreateBucketConfiguration>`;
  expect((await alice.put("/bucket", at("mars"))).status).toBe(400);
  expect((await alice.put("/bucket", at("us-east-1"))).outcome).toBe("200");
  expect((await alice.put("/west", at("us-west-2"))).outcome).toBe("200");
  expect((await alice.put("/west", at("us-west-2"))).outcome).toBe("409 BucketAlreadyOwnedByYou");
  expect((await alice.get("/bucket?location")).outcome).toBe("200");
  expect((await alice.head("/bucket")).headers["x-amz-bucket-region"]).toBe("us-east-1");
  expect((await alice.head("/other")).status).toBe(404);
});

test("reports usage, and deletes a bucket only when it is empty", async () => {
  const alice = (await startBucket("a", "bcd")).caller();
  const usage = await alice.head("/bucket?read-stats=true");
  expect(usage.headers).toMatchObject({ "x-rgw-object-count": "2", "x-rgw-bytes-used": "4" });
  expect((await alice.get("/?usage")).one("TotalBytes")).toBe("4");
  expect((await alice.delete("/bucket")).outcome).toBe("409 BucketNotEmpty");
  // The failed deletion has left the bucket usable.
  expect((await alice.put("/bucket/a", "new")).outcome).toBe("200");
  for (const key of ["a", "bcd"]) await alice.delete(`/bucket/${key}`);
  expect((await alice.delete("/bucket")).outcome).toBe("204");
  expect((await alice.get("/bucket")).outcome).toBe("404 NoSuchBucket");
  expect((await alice.get("/")).all("Name")).toEqual([]);
});

test("a gateway with stale settings still preserves versions after versioning is enabled", async () => {
  const fixture = await startBucket("key");
  const [alice, other] = [fixture.caller(), fixture.newGatewayCaller()];
  expect((await other.get("/bucket?versioning")).all("Status")).toEqual([]);
  await alice.put("/bucket?versioning", ENABLE_VERSIONING);
  // The other gateway has cached the bucket as unversioned.
  await other.put("/bucket/key", "new");
  expect((await alice.get("/bucket/key?versionId=null")).text).toBe("key");
  expect((await alice.get("/bucket/key")).text).toBe("new");
  await alice.put("/bucket?versioning", ENABLE_VERSIONING.replace("Enabled", "Suspended"));
  expect((await alice.get("/bucket?versioning")).one("Status")).toBe("Suspended");
});

const owner = { id: "u1", displayName: "Ann" };

test("writes ListBuckets with a continuation token, and with no buckets", () => {
  const page = { owner, buckets: [{ name: "abc", createdMs: 0 }], next: "abc", prefix: "a" };
  expectXml(
    bucketsXml(page),
    `<ListAllMyBucketsResult xmlns>
       <Owner><ID>u1</ID><DisplayName>Ann</DisplayName></Owner>
       <Buckets>
         <Bucket><Name>abc</Name><CreationDate>1970-01-01T00:00:00.000Z</CreationDate></Bucket>
       </Buckets>
       <Prefix>a</Prefix>
       <ContinuationToken>${encodeToken({ key: "abc", isCommonPrefix: false })}</ContinuationToken>
     </ListAllMyBucketsResult>`,
  );
  expectXml(
    bucketsXml({ owner, buckets: [], next: undefined, prefix: undefined }),
    `<ListAllMyBucketsResult xmlns>
       <Owner><ID>u1</ID><DisplayName>Ann</DisplayName></Owner><Buckets></Buckets>
     </ListAllMyBucketsResult>`,
  );
});

test("reports an unlimited quota as -1", () => {
  const usage = { bytes: 5, objects: 2, bucketsMax: 1000, bytesMax: 9, objectsMax: undefined };
  expectXml(
    usageXml(usage),
    `<Usage><Summary>
       <QuotaMaxBytes>9</QuotaMaxBytes><QuotaMaxBuckets>1000</QuotaMaxBuckets>
       <QuotaMaxObjCount>-1</QuotaMaxObjCount>
       <QuotaMaxBytesPerBucket>-1</QuotaMaxBytesPerBucket>
       <QuotaMaxObjCountPerBucket>-1</QuotaMaxObjCountPerBucket>
       <TotalBytes>5</TotalBytes><TotalEntries>2</TotalEntries>
     </Summary></Usage>`,
  );
});

test("parses an optional CreateBucket configuration with a location and tags", () => {
  expect(readBucketConfiguration("")).toEqual({ location: undefined, tags: [] });
  const body = `<CreateBucketConfiguration>
    <LocationConstraint>default</LocationConstraint>
    <Tags><Tag><Key>a</Key><Value>b</Value></Tag></Tags>
  </CreateBucketConfiguration>`;
  expect(readBucketConfiguration(body)).toEqual({
    location: "default",
    tags: [{ key: "a", value: "b" }],
  });
});

test("rejects a directory bucket configuration", () => {
  const body =
    "<CreateBucketConfiguration><Bucket><Type>Directory</Type></Bucket></CreateBucketConfiguration>";
  expect(() => readBucketConfiguration(body)).toThrow(withCode("MalformedXML"));
});

test("validates the location, and reports us-east-1 as empty", () => {
  expect(() => checkLocation(undefined, "default")).not.toThrow();
  expect(() => checkLocation("default", "default")).not.toThrow();
  expect(() => checkLocation("eu-west-9", "default")).toThrow(
    withCode("InvalidLocationConstraint"),
  );
  expectXml(locationXml("default"), "<LocationConstraint xmlns>default</LocationConstraint>");
  expectXml(locationXml("us-east-1"), "<LocationConstraint xmlns></LocationConstraint>");
});

test("round-trips the versioning status", () => {
  for (const versioning of ["Enabled", "Suspended"] as const) {
    expect(readVersioning(writeXml(versioningXml(versioning)))).toBe(versioning);
  }
  expectXml(versioningXml(undefined), "<VersioningConfiguration xmlns></VersioningConfiguration>");
});

test.each([
  ["", "IllegalVersioningConfigurationException"],
  ["<Status>enabled</Status>", "IllegalVersioningConfigurationException"],
  ["<Status>Enabled</Status><MfaDelete>Enabled</MfaDelete>", "NotImplemented"],
  ["<Status>Enabled</Status><Other/>", "MalformedXML"],
])("rejects the versioning configuration %j with %s", (content, code) => {
  const body = `<VersioningConfiguration>${content}</VersioningConfiguration>`;
  expect(() => readVersioning(body)).toThrow(withCode(code));
});
