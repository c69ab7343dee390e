import { randomBytes } from "node:crypto";
import { Readable } from "node:stream";
import { gzipSync } from "node:zlib";
import { describe, expect, test } from "vitest";
import { respond } from "../../../gateway/http/respond.ts";
import type { SwiftGateway } from "../../../gateway/swift/gateway.ts";
import { REQUEST_IDS } from "../http/assembled-gateway.ts";
import { httpRequest } from "../s3/auth/signer.ts";
import { startOnePartUpload } from "../s3/handlers/s3-caller.ts";
import {
  linesOf,
  md5,
  requestToken,
  startContainer,
  statusOf,
  TAR_END,
  tarEntry,
} from "./swift-caller.ts";

const JSON_REPORT = { accept: "application/json" };

/** Sends a request as alice, and returns the response without reading its body. */
async function send(
  gateway: SwiftGateway,
  body: Readable,
  method: string,
  path: string,
  more = {},
) {
  const { "x-auth-token": token = "" } = (await requestToken(gateway, "alice")).headers;
  const headers = { "x-auth-token": token, ...more };
  const request = httpRequest(method, `http://s3.test/v1/AUTH_alice${path}`, headers);
  return await respond(gateway, { ...REQUEST_IDS, request, body });
}

test("S3 and Swift share an object's data, ETag and metadata", async () => {
  const { alice, s3 } = await startContainer();
  const data = randomBytes(100_000);
  const put = await alice.put("/box/a", data, { "x-object-meta-color": "red", etag: md5(data) });
  expect([put.status, put.etag]).toEqual([201, md5(data)]);
  const { bytes, headers } = await s3.get("/box/a");
  expect(md5(bytes)).toBe(md5(data));
  expect(headers).toMatchObject({ etag: `"${md5(data)}"`, "x-amz-meta-color": "red" });
  await s3.put("/box/b", "b", { "x-amz-meta-shape": "round" });
  const expected = { etag: md5("b"), "x-object-meta-shape": "round" };
  expect((await alice.get("/box/b")).headers).toMatchObject(expected);
  expect(md5((await alice.get("/box/a")).bytes)).toBe(md5(data));
});

test("a wrong ETag or a failed condition stores nothing", async () => {
  const { alice } = await startContainer("a");
  expect(await statusOf(alice.put("/box/a", "new", { etag: md5("other") }))).toBe(422);
  expect(await statusOf(alice.put("/box/a", "new", { "if-none-match": "*" }))).toBe(412);
  expect((await alice.get("/box/a")).text).toBe("a");
  expect(await statusOf(alice.delete("/box/a"))).toBe(204);
  expect(await statusOf(alice.delete("/box/a"))).toBe(404);
});

test("POST replaces the metadata and keeps the content type", async () => {
  const { alice } = await startContainer();
  await alice.put("/box/a", "a", { "content-type": "text/x", "x-object-meta-old": "1" });
  expect(await statusOf(alice.post("/box/a", "", { "x-object-meta-new": "2" }))).toBe(202);
  const { headers, text } = await alice.get("/box/a");
  expect(headers).toMatchObject({ "content-type": "text/x", "x-object-meta-new": "2" });
  expect([text, headers["x-object-meta-old"]]).toEqual(["a", undefined]);
  expect(await statusOf(alice.post("/box/missing"))).toBe(404);
});

test("serves conditions, ranges and multiple ranges", async () => {
  const { alice } = await startContainer("0123456789");
  const get = (headers: Record<string, string>) => alice.get("/box/0123456789", headers);
  const etag = md5("0123456789");
  expect(await get({ "if-none-match": etag })).toMatchObject({ status: 304, headers: { etag } });
  expect(await get({ "if-match": "other" })).toMatchObject({ status: 412, headers: { etag } });
  expect(await statusOf(get({ "if-modified-since": "Fri, 01 Jan 2100 00:00:00 GMT" }))).toBe(304);
  expect((await get({ range: "BYTES = 1 - 2" })).text).toBe("12");
  expect((await get({ range: "bytes=-3", "if-range": etag })).text).toBe("789");
  expect(await statusOf(get({ range: "bytes=-3", "if-range": "other" }))).toBe(200);
  expect(await get({ range: "bytes=10-" })).toMatchObject({ status: 416, headers: { etag } });
  expect(await statusOf(get({ range: "bytes=0-,0-,0-" }))).toBe(416);
  const { text, headers } = await get({ range: "bytes=0-1,20-,8-" });
  const boundary = headers["content-type"]?.split("=")[1];
  const part = (range: string, data: string) =>
    `--${boundary}\r\nContent-Type: application/octet-stream\r\nContent-Range: bytes ${range}/10\r\n\r\n${data}\r\n`;
  expect(text).toBe(`${part("0-1", "01")}${part("8-9", "89")}--${boundary}--`);
  expect(headers["content-length"]).toBe(String(text.length));
});

test("copies with COPY and X-Copy-From", async () => {
  const { alice } = await startContainer();
  const data = randomBytes(100_000);
  await alice.put("/box/a", data, { "x-object-meta-a": "1" });
  await alice.send("COPY", "/box/a", "", { destination: "box/b", "x-object-meta-b": "2" });
  const copied = await alice.get("/box/b");
  expect(copied.headers).toMatchObject({ "x-object-meta-a": "1", "x-object-meta-b": "2" });
  expect(md5(copied.bytes)).toBe(md5(data));
  const fresh = { "x-copy-from": "/box/a", "x-fresh-metadata": "true", range: "bytes=5-9" };
  expect((await alice.put("/box/c", "", fresh)).etag).toBe(md5(data.subarray(5, 10)));
  expect((await alice.head("/box/c")).headers).not.toHaveProperty("x-object-meta-a");
  expect(await statusOf(alice.put("/box/d", "", { "x-copy-from": "box" }))).toBe(412);
});

test("lists a content type as UTF-8", async () => {
  const { alice } = await startContainer();
  await alice.put("/box/a", "a", { "content-type": Buffer.from("text/é").toString("latin1") });
  const listing = JSON.parse((await alice.get("/box?format=json")).text);
  expect(listing).toMatchObject([{ content_type: "text/é" }]);
});

test("an expired object is neither read nor listed", async () => {
  const { alice, fixture, s3 } = await startContainer("b", "c");
  expect(await statusOf(alice.put("/box/a", "a", { "x-delete-at": "1" }))).toBe(400);
  await alice.put("/box/a", "a", { "x-delete-after": "10" });
  await alice.post("/box/b", "", { "x-delete-after": "10" });
  await alice.post("/box/b");
  expect((await alice.head("/box/a")).headers).toHaveProperty("x-delete-at");
  fixture.clock.advance(10_000);
  expect([await statusOf(alice.get("/box/a")), await statusOf(s3.get("/box/a"))]).toEqual([
    404, 404,
  ]);
  expect(await linesOf(alice.get("/box?limit=1"))).toEqual(["b"]);
});

test("expired objects do not prevent the deletion of their container", async () => {
  const { alice, fixture } = await startContainer();
  await alice.put("/box/a", "a", { "x-delete-after": "10" });
  await alice.put("/box/b", "b", { "x-delete-after": "20" });
  fixture.clock.advance(10_000);
  expect(await statusOf(alice.delete("/box"))).toBe(409);
  expect(await linesOf(alice.get("/box"))).toEqual(["b"]);
  fixture.clock.advance(10_000);
  expect(await statusOf(alice.delete("/box"))).toBe(204);
});

describe("large objects", () => {
  const manifest = (...segments: object[]) => JSON.stringify(segments);

  test("only the raw form of a manifest has the object's content type", async () => {
    const { alice } = await startContainer("a");
    const body = manifest({ path: "box/a" });
    await alice.put("/box/m?multipart-manifest=put", body, { "content-type": "image/png" });
    const typeOf = async (query: string) =>
      (await alice.get(`/box/m?multipart-manifest=get${query}`)).headers["content-type"];
    expect(await typeOf("")).toBe("application/json; charset=utf-8");
    expect(await typeOf("&format=raw")).toBe("image/png");
  });

  test("a static manifest concatenates objects, ranges, data and other manifests", async () => {
    const { alice, s3 } = await startContainer("abc", "defg");
    const inner = manifest(
      { path: "/box/abc", etag: md5("abc"), size_bytes: 3 },
      { path: "box/defg" },
    );
    const etag = md5(md5("abc") + md5("defg"));
    expect((await alice.put("/box/inner?multipart-manifest=put", inner)).etag).toBe(`"${etag}"`);
    const outer = manifest(
      { path: "/box/inner", range: "1-4" },
      { data: "Kw==" },
      { path: "/box/abc" },
    );
    await alice.put("/box/outer?multipart-manifest=put", outer);
    expect((await alice.get("/box/outer")).text).toBe("bcde+abc");
    expect((await alice.get("/box/outer", { range: "bytes=3-5" })).text).toBe("e+a");
    const [listed] = JSON.parse((await alice.get("/box?format=json&prefix=inner")).text);
    expect(listed).toMatchObject({ bytes: 7, slo_etag: `"${etag}"` });
    const stored = await alice.get("/box/inner?multipart-manifest=get");
    expect(JSON.parse(stored.text)).toMatchObject([{ name: "/box/abc", bytes: 3 }, { bytes: 4 }]);
    expect((await s3.get("/box/inner")).text).toBe(stored.text);
    await alice.put("/box/flat", "", { "x-copy-from": "box/outer" });
    const deleted = await alice.delete("/box/outer?multipart-manifest=delete", JSON_REPORT);
    expect(JSON.parse(deleted.text)).toMatchObject({ "Number Deleted": 4, Errors: [] });
    expect(await linesOf(alice.get("/box"))).toEqual(["flat"]);
    expect((await alice.get("/box/flat")).etag).toBe(md5("bcde+abc"));
  });

  test.each([
    "{",
    "[]",
    "[null]",
    '[{"path":"/box/a","unknown":1}]',
    '[{"path":"/box/missing"}]',
    '[{"path":"/box/a","etag":"wrong"}]',
    '[{"path":"/box/a","size_bytes":2}]',
    '[{"path":"/box/a","range":"1-"}]',
    '[{"path":"/box/a"},{"data":"*"}]',
    '[{"path":"/box/\\ud800"}]',
  ])("rejects the manifest %s", async (text) => {
    const { alice } = await startContainer("a");
    expect(await statusOf(alice.put("/box/large?multipart-manifest=put", text))).toBe(400);
    expect(await statusOf(alice.head("/box/large"))).toBe(404);
  });

  test("a small range does not keep its whole segment in memory", async () => {
    const { alice, fixture } = await startContainer();
    await alice.put("/box/a", Buffer.alloc(10_000));
    const data = Buffer.alloc(10_000).toString("base64");
    const segments = manifest({ path: "/box/a", range: "0-0" }, { data });
    await alice.put("/box/large?multipart-manifest=put", segments);
    const range = { range: "bytes=0-1" };
    const { body } = await send(fixture.gateway, Readable.from([]), "GET", "/box/large", range);
    const sizes: number[] = [];
    for await (const chunk of body as AsyncIterable<Uint8Array>)
      sizes.push(chunk.buffer.byteLength);
    expect(sizes).toEqual([1, 1]);
  });

  test("a copy stops when its client disconnects", async () => {
    const { alice, fixture } = await startContainer("a");
    await alice.put("/box/large?multipart-manifest=put", manifest({ path: "/box/a" }));
    const aborted = Readable.from([]).destroy();
    await send(fixture.gateway, aborted, "COPY", "/box/large", { destination: "box/flat" });
    expect(await statusOf(alice.head("/box/flat"))).toBe(404);
  });

  test("a changed segment is an error, never other bytes", async () => {
    const { alice } = await startContainer("a", "b");
    await alice.put(
      "/box/large?multipart-manifest=put",
      manifest({ path: "/box/a" }, { path: "/box/b" }),
    );
    await alice.put("/box/b", "x");
    await expect(alice.get("/box/large")).rejects.toMatchObject({
      status: 409,
      message: expect.stringContaining("/box/b"),
    });
    expect(await statusOf(alice.get("/box/large", { range: "bytes=1-" }))).toBe(409);
  });

  test("a dynamic manifest lists its segments on each read", async () => {
    const { alice } = await startContainer("s/1", "s/2", "t");
    await alice.put("/box/large", "", { "x-object-manifest": "box/s/" });
    expect((await alice.head("/box/large")).etag).toBe(`"${md5(md5("s/1") + md5("s/2"))}"`);
    await alice.put("/box/s/3", "!");
    expect((await alice.get("/box/large")).text).toBe("s/1s/2!");
    expect((await alice.get("/box/large?multipart-manifest=get")).text).toBe("");
    expect(await statusOf(alice.put("/box/bad", "", { "x-object-manifest": "box" }))).toBe(400);
  });

  test("an S3 multipart object appears as a large object without segments", async () => {
    const { alice, s3 } = await startContainer();
    const { path, completion } = await startOnePartUpload(s3, "/box/parts");
    await s3.post(path, completion);
    const { text, headers } = await alice.get("/box/parts");
    expect([text, headers["x-static-large-object"]]).toEqual(["part", "True"]);
    expect((await alice.get("/box/parts?multipart-manifest=get")).text).toBe("[]");
  });
});

describe("versioning", () => {
  test("X-Versions-Enabled is the bucket's versioning", async () => {
    const { alice, s3 } = await startContainer();
    await alice.post("/box", "", { "x-versions-enabled": "true" });
    expect((await s3.get("/box?versioning")).one("Status")).toBe("Enabled");
    const id = (await alice.put("/box/a", "1")).headers["x-object-version-id"];
    await alice.put("/box/a", "2");
    await alice.delete("/box/a");
    const list = async (query: string) =>
      JSON.parse((await alice.get(`/box?versions${query}`)).text);
    const versions = await list("");
    expect(versions).toMatchObject([
      { is_latest: true, hash: md5("") },
      { hash: md5("2") },
      { version_id: id },
    ]);
    expect(await list(`&marker=a&version_marker=${versions[1].version_id}`)).toEqual([versions[2]]);
    expect((await s3.get(`/box/a?versionId=${id}`)).text).toBe("1");
    await alice.put(`/box/a?version-id=${id}`);
    await alice.delete(`/box/a?version-id=${id}`);
    expect(await statusOf(alice.get(`/box/a?version-id=${id}`))).toBe(404);
    expect((await alice.get("/box/a")).text).toBe("1");
    expect(await statusOf(alice.post("/box", "", { "x-versions-location": "old" }))).toBe(400);
  });

  test("with X-Versions-Location, DELETE restores the previous version", async () => {
    const { alice } = await startContainer("a");
    await alice.post("/box", "", { "x-versions-location": "old" });
    expect(await statusOf(alice.put("/box/a", "2"))).toBe(412);
    await alice.put("/old");
    for (const text of ["2", "3"]) await alice.put("/box/a", text);
    for (const text of ["3", "2", "a"]) {
      expect((await alice.get("/box/a")).text).toBe(text);
      await alice.delete("/box/a");
    }
    expect((await alice.head("")).headers["x-account-object-count"]).toBe("0");
  });

  test("with X-History-Location, DELETE archives the object and a marker", async () => {
    const { alice } = await startContainer("a");
    await alice.put("/old");
    await alice.post("/box", "", { "x-history-location": "old" });
    await alice.delete("/box/a");
    expect(await statusOf(alice.get("/box/a"))).toBe(404);
    expect(JSON.parse((await alice.get("/old?format=json")).text)).toMatchObject([
      { name: expect.stringMatching(/^001a\/\d{10}\.\d{5}$/), hash: md5("a") },
      { content_type: "application/x-deleted;swift_versions_deleted=1" },
    ]);
  });

  test("after a change to X-Versions-Location, DELETE steps back through a marker", async () => {
    const { alice } = await startContainer("a");
    await alice.put("/old");
    await alice.post("/box", "", { "x-history-location": "old" });
    await alice.delete("/box/a");
    await alice.post("/box", "", { "x-versions-location": "old" });
    await alice.put("/box/a", "new");
    await alice.delete("/box/a");
    expect(await statusOf(alice.get("/box/a"))).toBe(404);
    await alice.delete("/box/a");
    expect((await alice.get("/box/a")).text).toBe("a");
    expect(await statusOf(alice.get("/old"))).toBe(204);
  });
});

test("bulk delete reports each outcome", async () => {
  const { alice } = await startContainer("a", "b%20c");
  await alice.put("/full");
  await alice.put("/full/a", "a");
  const { text } = await alice.post(
    "/?bulk-delete",
    "box\n/box/a\r\nbox/b%20c\nbox/z\nfull",
    JSON_REPORT,
  );
  expect(JSON.parse(text)).toMatchObject({
    "Number Deleted": 3,
    "Number Not Found": 1,
    "Response Status": "400 Bad Request",
    Errors: [["full", "409 Conflict"]],
  });
  expect(await statusOf(alice.post("/?bulk-delete", "full/a\n".repeat(10_001)))).toBe(413);
  expect(await linesOf(alice.get("/full"))).toEqual(["a"]);
});

describe("archive extraction", () => {
  const large = "x".repeat(300_000);
  const archive = Buffer.concat([
    tarEntry("dir/", "", "5"),
    tarEntry("./dir/a", large),
    tarEntry("pax", "17 path=dir/long\n", "x"),
    tarEntry("short", "b"),
    TAR_END,
  ]);

  test.each(["tar", "tar.gz"])("stores the files of a %s archive", async (format) => {
    const { alice } = await startContainer();
    const body = format === "tar" ? archive : gzipSync(archive);
    const { text } = await alice.put(`/?extract-archive=${format}`, body, JSON_REPORT);
    expect(JSON.parse(text)).toMatchObject({ "Number Files Created": 2, Errors: [] });
    expect((await alice.get("/dir/a")).etag).toBe(md5(large));
    expect((await alice.get("/dir/long")).text).toBe("b");
  });

  test("reports a wrong gzip checksum", async () => {
    const { alice } = await startContainer();
    const body = gzipSync(Buffer.concat([tarEntry("a", "a"), Buffer.alloc(1 << 18)]));
    body.writeUInt32LE(0, body.length - 8);
    const { text } = await alice.put("/box?extract-archive=tar.gz", body);
    expect(text).toContain("Response Status: 400 Bad Request");
  });

  test.each([
    ["truncated", archive.subarray(0, 200_000)],
    ["corrupt", Buffer.from(archive).fill(1, 0, 1)],
    [
      "pax-sized",
      Buffer.concat([tarEntry("pax", "19 size=9000000000\n", "x"), tarEntry("a", ""), TAR_END]),
    ],
    ["malformed pax", Buffer.concat([tarEntry("pax", "0 path=a\n", "x"), archive])],
  ])("stores nothing from a %s archive", async (_name, body) => {
    const { alice } = await startContainer();
    const { text } = await alice.put("/box?extract-archive=tar", body);
    expect(text).toContain("Response Status: 400 Bad Request");
    expect(await linesOf(alice.get("/box"))).toEqual([]);
  });
});

test("rejects a condition on an archive", async () => {
  const { alice } = await startContainer("a");
  const archive = Buffer.concat([tarEntry("a", "new"), TAR_END]);
  const exclusive = { "if-none-match": "*" };
  expect(await statusOf(alice.put("/box?extract-archive=tar", archive, exclusive))).toBe(400);
});

test.each([
  ["index.HTML", {}, "text/html"],
  ["html", {}, "application/octet-stream"],
  ["a.css", { "content-type": "text/x" }, "text/x"],
  ["a.css", { "content-type": "text/x", "x-detect-content-type": "true" }, "text/css"],
])("stores %s with %j as %s", async (key, headers, type) => {
  const { alice } = await startContainer();
  await alice.put(`/box/${key}`, "", headers);
  expect((await alice.head(`/box/${key}`)).headers["content-type"]).toBe(type);
});

test("a POST invalidates cached copies", async () => {
  const { fixture, alice } = await startContainer("a");
  const since = {
    "if-modified-since": (await alice.head("/box/a")).headers["last-modified"] ?? "",
  };
  fixture.clock.advance(2_000);
  expect(await statusOf(alice.get("/box/a", since))).toBe(304);
  await alice.post("/box/a", "", { "content-type": "text/x" });
  expect(await statusOf(alice.get("/box/a", since))).toBe(200);
});

test("a copy expires with its source, unless it has fresh metadata", async () => {
  const { fixture, alice } = await startContainer();
  await alice.put("/box/a", "a", { "x-delete-after": "3" });
  await alice.put("/box/copy", "", { "x-copy-from": "box/a" });
  await alice.put("/box/fresh", "", { "x-copy-from": "box/a", "x-fresh-metadata": "true" });
  fixture.clock.advance(3_000);
  expect((await alice.get("/box")).text).toBe("fresh\n");
});

test("the paths of a bulk delete start at the account", async () => {
  const { alice } = await startContainer("a", "box/a");
  await alice.post("/box?bulk-delete", "box/a");
  expect((await alice.get("/box")).text).toBe("box/a\n");
});

test("multipart-manifest=delete keeps a plain object", async () => {
  const { alice } = await startContainer("a");
  const { text } = await alice.delete("/box/a?multipart-manifest=delete&format=json");
  expect(JSON.parse(text).Errors).toEqual([["/box/a", "400 Bad Request"]]);
  expect(await statusOf(alice.head("/box/a"))).toBe(200);
});

test("rejects NUL in a name, and ignores a limit that is not a number", async () => {
  const { alice } = await startContainer("a");
  expect(await statusOf(alice.put("/box/a%00b"))).toBe(412);
  expect((await alice.get("/box?limit=all")).text).toBe("a\n");
});

test("If-Unmodified-Since applies even if If-Match holds", async () => {
  const { alice } = await startContainer("a");
  const headers = { "if-match": md5("a"), "if-unmodified-since": new Date(0).toUTCString() };
  expect(await statusOf(alice.get("/box/a", headers))).toBe(412);
});

test("a bulk delete that is sent to an object deletes only the listed paths", async () => {
  const { alice } = await startContainer("a", "b");
  await alice.post("/box/a?bulk-delete", "box/b");
  expect(await linesOf(alice.get("/box"))).toEqual(["a"]);
});
