import { expect, test, vi } from "vitest";
import { accountOfOwner, ownerOfAccount } from "../../../gateway/swift/names.ts";
import { startShardedBucket } from "../s3/handlers/gateway-fixture.ts";
import { linesOf, logIn, md5, startContainer, statusOf, swiftCaller } from "./swift-caller.ts";

test("an account lists the user's buckets with their usage", async () => {
  const { alice, s3, fixture } = await startContainer("a", "bc");
  await s3.put("/from-s3");
  await alice.put("/from-swift");
  await fixture.caller("bob").put("/bobs");
  const { text, headers } = await alice.get("/?format=json&limit=1");
  expect(JSON.parse(text)).toMatchObject([{ name: "box", count: 2, bytes: 3 }]);
  expect(headers).toMatchObject({ "x-account-container-count": "3", "x-account-bytes-used": "3" });
  expect(await linesOf(alice.get("/?reverse=on&marker=from-swift"))).toEqual(["from-s3", "box"]);
  expect(await linesOf(alice.get("/?delimiter=-"))).toEqual(["box", "from-"]);
  expect(await linesOf(alice.get("/?marker=box&end_marker=from-swift"))).toEqual(["from-s3"]);
  expect(await statusOf(alice.put("/bobs"))).toBe(409);
  expect(await statusOf(alice.get("/bobs"))).toBe(404);
});

test("a user ID that looks like a project ID has its own account name", () => {
  const hex = "0123456789abcdef".repeat(2);
  const owners = ["alice", "acme$carol", hex, `${hex}$${hex}`, `${hex}$other`];
  expect(owners.map(accountOfOwner).map(ownerOfAccount)).toEqual(owners);
  expect(ownerOfAccount(`AUTH_${hex}`)).toBe(`${hex}$${hex}`);
});

test.each([
  ["account", ""],
  ["container", "/box"],
])("%s metadata is merged, removed and limited", async (scope, path) => {
  const { alice, fixture } = await startContainer();
  const prefix = `x-${scope}-meta-`;
  await alice.post(path, "", { [`${prefix}a`]: "1", [`${prefix}b`]: "2", [`${prefix}c`]: "3" });
  await Promise.all([
    alice.post(path, "", { [`${prefix}a`]: "", [`x-remove-${scope}-meta-b`]: "x" }),
    alice.post(path, "", { [`${prefix}d_e`]: "4" }),
  ]);
  expect(await statusOf(alice.post(path, "", { [`${prefix}f`]: "x".repeat(257) }))).toBe(400);
  const tooMany = Array.from({ length: 89 }, (_, index) => [`${prefix}${index}`, "x"]);
  expect(await statusOf(alice.post(path, "", Object.fromEntries(tooMany)))).toBe(400);
  const { headers } = await (await logIn(fixture.startGateway(), "alice")).head(path);
  const metadata = Object.entries(headers).filter(([name]) => name.startsWith(prefix));
  expect(Object.fromEntries(metadata)).toEqual({ [`${prefix}c`]: "3", [`${prefix}d-e`]: "4" });
});

test("creates and deletes containers, also with names that S3 does not allow", async () => {
  const { alice, s3 } = await startContainer("a");
  expect(await statusOf(alice.put("/My_Box%20%C3%A9"))).toBe(201);
  expect(await statusOf(alice.put("/My_Box%20%C3%A9"))).toBe(202);
  expect((await s3.get("/My_Box%20%C3%A9")).outcome).toBe("400 InvalidBucketName");
  expect(await statusOf(alice.put(`/${"x".repeat(257)}`))).toBe(400);
  expect(await statusOf(alice.put("/a%1Bb"))).toBe(400);
  expect(await statusOf(alice.delete("/box"))).toBe(409);
  expect(await statusOf(alice.delete("/My_Box%20%C3%A9"))).toBe(204);
  expect(await linesOf(alice.get(""))).toEqual(["box"]);
});

test("lists with every parameter, across index shards", async () => {
  const alice = await logIn((await startShardedBucket("b/2", "d")).gateway, "alice");
  for (const key of ["a", "b/", "b/1", "b/2", "b/c/", "b/c/3", "b/d/4", "e"]) {
    await alice.put(`/bucket/${key}`, "");
  }
  const expected = {
    "limit=2": "a b/",
    "limit=0": "",
    "marker=b/c/3": "b/d/4 e",
    "end_marker=b/1": "a b/",
    "delimiter=/": "a b/ e",
    "delimiter=/&marker=b/&limit=1": "e",
    "prefix=b/&delimiter=/": "b/ b/1 b/2 b/c/ b/d/",
    "path=b": "b/1 b/2 b/c/",
    "path=": "a b/ e",
    "reverse=true&limit=2": "e b/d/4",
    "reverse=true&marker=b/2&end_marker=a": "b/1 b/",
    "reverse=true&delimiter=/": "e b/ a",
  };
  for (const [query, names] of Object.entries(expected)) {
    expect((await linesOf(alice.get(`/bucket?${query}`))).join(" "), query).toBe(names);
  }
  expect(await statusOf(alice.get("/bucket?limit=10001"))).toBe(412);
});

test("refuses a reverse listing that would scan too many entries", async () => {
  const { alice, fixture } = await startContainer();
  const { index } = await fixture.gateway.buckets.get({ tenant: "", name: "box" });
  const items = Array.from({ length: 1_000 }, () => ({ type: "commonPrefix", prefix: "a/" }));
  const endless = vi.spyOn(index, "callAt").mockResolvedValue({ items, end: Buffer.from("b") });
  const { status, text } = await alice.get("/box?reverse=on&delimiter=/&limit=1");
  expect([status, text]).toEqual([400, expect.stringContaining("Narrow it")]);
  expect(endless).toHaveBeenCalledTimes(51);
});

test("lists as text, JSON or XML", async () => {
  const { alice } = await startContainer("d/e");
  await alice.put("/box/a%3C", "x", { "content-type": "text/x" });
  const json = await alice.get("/box?delimiter=/", { accept: "text/xml;q=0.5, application/json" });
  expect(JSON.parse(json.text)).toEqual([
    {
      name: "a<",
      hash: md5("x"),
      bytes: 1,
      content_type: "text/x",
      last_modified: expect.stringMatching(/^\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d\.\d{6}$/),
    },
    { subdir: "d/" },
  ]);
  expect((await alice.get("/box?format=xml&delimiter=/")).all("name")).toEqual(["a&lt;", "d/"]);
  expect(await statusOf(alice.get("/box?prefix=z"))).toBe(204);
  expect(await statusOf(alice.get("/box", { accept: "image/png" }))).toBe(406);
});

test("enforces container quotas, also for a body of unknown length", async () => {
  const { alice, fixture } = await startContainer();
  const quota = { "x-container-meta-quota-bytes": "4", "x-container-meta-quota-count": "2" };
  expect(await statusOf(alice.post("/box", "", { "x-container-meta-quota-bytes": "x" }))).toBe(400);
  await alice.post("/box", "", quota);
  const chunked = { "content-length": "", "transfer-encoding": "chunked" };
  expect(await statusOf(alice.put("/box/a", "12345", chunked))).toBe(413);
  const racing = await Promise.all(["a", "b"].map((key) => alice.put(`/box/${key}`, "123")));
  expect(racing.map(({ status }) => status).sort()).toEqual([201, 413]);
  expect(await statusOf(alice.put("/box/c", ""))).toBe(201);
  expect(await statusOf(alice.put("/box/d", ""))).toBe(413);
  fixture.changeUser("alice", { quota: { bytesMax: 3 } });
  await alice.put("/other");
  expect(await statusOf(alice.put("/other/a", "1"))).toBe(413);
});

test("answers CORS requests from the container's metadata", async () => {
  const { alice, anonymous } = await startContainer("a");
  await alice.post("/box", "", { "x-container-meta-access-control-allow-origin": "http://a.test" });
  const preflight = (origin: string) =>
    anonymous.send("OPTIONS", "/box/a", "", { origin, "access-control-request-method": "PUT" });
  const allowed = { "access-control-allow-origin": "http://a.test" };
  expect((await preflight("http://a.test")).headers).toMatchObject(allowed);
  expect(await statusOf(preflight("http://b.test"))).toBe(401);
  expect((await alice.get("/box/a", { origin: "http://a.test" })).headers).toMatchObject(allowed);
  const { headers } = await alice.get("/box/a", { origin: "http://b.test" });
  expect(headers).not.toHaveProperty("access-control-allow-origin");
});

test.each([
  ["/box/link", "x-symlink-target"],
  ["/box/key", "x-amz-server-side-encryption"],
  ["/box/key", "x-static-large-object"],
  ["/box/key", "if-match"],
  ["/new", "x-container-sync-to"],
  ["/new", "x-container-meta-web-index"],
  ["/new", "x-storage-policy"],
])("refuses PUT %s with %s", async (path, header) => {
  const { alice } = await startContainer();
  const { status, text } = await alice.put(path, "", { [header]: "value" });
  expect([status, text]).toEqual([400, expect.stringContaining("is not supported")]);
  expect(await statusOf(alice.head(path))).toBe(404);
});

test("buckets named info and auth stay usable through S3", async () => {
  const { fixture, s3 } = await startContainer();
  const root = swiftCaller(fixture.gateway);
  for (const name of ["info", "auth"]) await s3.put(`/${name}`, "", { "x-amz-acl": "public-read" });
  await s3.put("/auth/v1.0", "object", { "x-amz-acl": "public-read" });
  expect((await s3.get("/info")).one("Name")).toBe("info");
  expect((await root.get("/info?list-type=2")).one("Name")).toBe("info");
  expect((await root.get("/auth/v1.0")).text).toBe("object");
  expect((await root.get("/info", { host: "auth.s3.test" })).outcome).toBe("404 NoSuchKey");
  const website = await root.get("/info", { host: `auth.${fixture.gateway.websiteDomain()}` });
  expect(website.status).toBe(404);
  expect(JSON.parse((await root.get("/info")).text)).toHaveProperty("slo");
  expect((await root.get("/healthcheck")).text).toBe("OK");
});

test("the account listing has the container's Last-Modified", async () => {
  const { fixture, alice } = await startContainer();
  fixture.clock.advance(1_234);
  await alice.put("/a");
  const [row] = JSON.parse((await alice.get("/?format=json")).text);
  const { headers } = await alice.head("/a");
  expect(Date.parse(`${row.last_modified}Z`)).toBe(Date.parse(`${headers["last-modified"]}`));
});

test("a name with NUL gets the exact response of Swift", async () => {
  const { alice } = await startContainer();
  for (const path of ["/a%00b", "/box/a%00b"]) {
    const { status, text } = await alice.put(path);
    expect([status, text]).toEqual([412, "Invalid UTF8 or contains NULL"]);
  }
});

test("a path without an account gets a 404, even if the rest is malformed", async () => {
  const { fixture } = await startContainer();
  expect(await statusOf(swiftCaller(fixture.gateway).get("/v1///a"))).toBe(404);
});
