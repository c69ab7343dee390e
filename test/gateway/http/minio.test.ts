import { expect, test } from "vitest";
import { customerKeyHeaders } from "../s3/handlers/customer-key.ts";
import { ENABLE_VERSIONING, startBucket } from "../s3/handlers/gateway-fixture.ts";

const REFUSED = "501 UnsupportedExtension";
const LABELS = { "x-amz-meta-colour": "red", "x-amz-meta-a!": "b", "x-amz-tagging": "a=b%20c" };

test.each([
  [true, "writable", [200, 200, 200, 200]],
  [true, "readable", [200, 200, 200, 503]],
  [true, "unavailable", [200, 200, 503, 503]],
  [false, "writable", [200, 503, 503, 503]],
] as const)("probes with readiness %s and %s storage", async (isReady, storage, expected) => {
  const fixture = await startBucket();
  const health = { isReady: () => isReady, checkStorage: async () => storage };
  const anonymous = fixture.caller("", { ...fixture.gateway, health });
  const probe = async (name: string) => (await anonymous.head(`/minio/health/${name}`)).status;
  expect(await Promise.all(["live", "ready", "cluster/read", "cluster"].map(probe))).toEqual(
    expected,
  );
  expect(await probe("cluster?maintenance=true")).toBe(501);
  expect(fixture.errors).toEqual([]);
});

test.each(["health/live", "admin/v3/info"])("the bucket minio keeps its keys: %s", async (key) => {
  const fixture = await startBucket();
  const [alice, anonymous] = [fixture.caller(), fixture.caller("")];
  await alice.put("/minio");
  expect((await alice.get(`/minio/${key}`)).outcome).toBe("404 NoSuchKey");
  await alice.put(`/minio/${key}`, "data", { "x-amz-acl": "public-read" });
  expect((await alice.get(`/minio/${key}`)).text).toBe("data");
  expect((await anonymous.get(`/minio/${key}?v=1`)).text).toBe("data");
  expect((await anonymous.get(`/${key}`, { host: "minio.s3.test" })).text).toBe("data");
  expect(await anonymous.get("/minio/health/live")).toMatchObject({ status: 200, text: "" });
});

test("an admin request stores nothing", async () => {
  const alice = (await startBucket()).caller();
  expect((await alice.get("/minio/admin/v3/info")).outcome).toBe(REFUSED);
  await alice.put("/minio");
  const mc = { "user-agent": "MinIO (linux; amd64) madmin-go/3.0.70" };
  expect((await alice.put("/minio/admin/v3/add-service-account", "a", mc)).outcome).toBe(REFUSED);
  expect((await alice.put("/minio/admin/v3/add-user?accessKey=web", "a")).outcome).toBe(REFUSED);
  expect((await alice.get("/minio")).all("Key")).toEqual([]);
});

test.each([
  ["GET", "/bucket?events=b&events=a&ping=10", {}],
  ["GET", "/bucket?replication-metrics=2", {}],
  ["GET", "/bucket?prefix=a.zip/", { "x-minio-extract": "true" }],
  ["PUT", "/bucket/a.tar", { "x-amz-meta-snowball-auto-extract": "true" }],
  ["DELETE", "/bucket/key", { "x-minio-force-delete": "true" }],
])("refuses %s %s %j", async (method, path, headers) => {
  const alice = (await startBucket()).caller();
  expect((await alice.send(method, path, "", headers)).outcome).toBe(REFUSED);
});

test.each(["list-type=2", "versions"])("?%s shows what the caller may read", async (query) => {
  const fixture = await startBucket();
  const alice = fixture.caller();
  await alice.put("/bucket?versioning", ENABLE_VERSIONING);
  await alice.put("/bucket?acl", "", { "x-amz-acl": "public-read" });
  await alice.put("/bucket/private", "", LABELS);
  await alice.put("/bucket/public", "", { ...LABELS, "x-amz-acl": "public-read" });
  await alice.put("/bucket/sealed", "", { ...LABELS, ...customerKeyHeaders("a") });
  await alice.delete("/bucket/marker");
  const list = async (name: "alice" | "bob", metadata = true) => {
    const listing = await fixture.caller(name).get(`/bucket?${query}&metadata=${metadata}`);
    expect(listing.text).not.toContain("!");
    return [listing.all("X-Amz-Meta-Colour"), listing.all("UserTags")];
  };
  expect(await list("alice")).toEqual([["red", "red"], Array(3).fill("a=b%20c")]);
  expect(await list("bob")).toEqual([["red"], []]);
  expect(await list("alice", false)).toEqual([[], []]);
});

test("a listing with metadata has short pages", async () => {
  const keys = Array.from({ length: 101 }, (_, index) => `${index}`);
  const page = await (await startBucket(...keys)).caller().get("/bucket?list-type=2&metadata=true");
  expect([page.all("Key").length, page.one("IsTruncated")]).toEqual([100, "true"]);
});
