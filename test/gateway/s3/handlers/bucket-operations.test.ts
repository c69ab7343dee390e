import { expect, test } from "vitest";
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
      const { outcome } = await fixture.caller(name, fixture.startGateway()).put("/bucket");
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
  const [alice, other] = [fixture.caller(), fixture.caller("alice", fixture.startGateway())];
  expect((await other.get("/bucket?versioning")).all("Status")).toEqual([]);
  await alice.put("/bucket?versioning", ENABLE_VERSIONING);
  // The other gateway has cached the bucket as unversioned.
  await other.put("/bucket/key", "new");
  expect((await alice.get("/bucket/key?versionId=null")).text).toBe("key");
  expect((await alice.get("/bucket/key")).text).toBe("new");
  await alice.put("/bucket?versioning", ENABLE_VERSIONING.replace("Enabled", "Suspended"));
  expect((await alice.get("/bucket?versioning")).one("Status")).toBe("Suspended");
});
