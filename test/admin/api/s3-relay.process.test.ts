/** The dashboard's S3 requests, which the admin API relays to a gateway (invariant A21). */
import { once } from "node:events";
import { createServer, type RequestListener } from "node:http";
import type { AddressInfo } from "node:net";
import { hostname } from "node:os";
import { setTimeout as delay } from "node:timers/promises";
import { beforeAll, expect, onTestFinished, test, vi } from "vitest";
import { MAX_RELAYS_PER_USER } from "../../../admin/api/s3-relay.ts";
import { withCluster } from "../../../cli/connect/coordinator.ts";
import { registerDaemon } from "../../../cluster/coordination/registration.ts";
import { useLocalCluster } from "../../harness/cluster/local-cluster.ts";
import { apiKeyOf, basicHeader, CookieClient, createUser, keyPairOf } from "./api-client.ts";

const cluster = useLocalCluster("--monitors", "1", "--osds", "1");
const POLL = { timeout: 30_000 };
const bucket = "photos";
let bob: CookieClient;

async function signIn(): Promise<CookieClient> {
  const client = new CookieClient(cluster.info.dashboard);
  await client.signIn(keyPairOf("bob"));
  return client;
}

async function pathOf(method: string, target: object = {}, client = bob): Promise<string> {
  const body = { method, bucket, key: "a", ...target };
  const { json } = await client.send("POST", "/v1/s3/presigned-urls", body);
  return json.url.slice(client.origin.length);
}

const statusOf = async (...args: Parameters<CookieClient["send"]>) =>
  (await bob.send(...args)).status;
const changeBucket = async (change: object) =>
  (await bob.send("POST", "/v1/s3/bucket-changes", { method: "PUT", bucket, ...change })).json
    .status;

beforeAll(async () => {
  await createUser(cluster, "bob");
  bob = await signIn();
  await vi.waitUntil(async () => (await changeBucket({})) === 200, { ...POLL, interval: 1_000 });
  expect(await statusOf("PUT", await pathOf("PUT"), ["hello"])).toBe(200);
}, 120_000);

test("a URL works for one request, from the dashboard, for as long as its session lasts", async () => {
  const other = await signIn();
  const [path, otherPath] = [await pathOf("GET"), await pathOf("GET", {}, other)];
  const asPlayer = { "x-session-secret": undefined, range: "bytes=2-6" };
  expect(await bob.send("GET", `${path}&acl`, undefined, asPlayer)).toMatchObject({
    status: 206,
    content: "hello",
  });
  for (const headers of [
    { cookie: undefined },
    { "sec-fetch-site": "same-site" },
    { host: "evil.test" },
    basicHeader(apiKeyOf("bob")),
  ])
    expect(await statusOf("GET", path, undefined, headers)).toBe(403);
  for (const each of [otherPath, path.slice(0, -4), `${path.split("=")[0]}=`, "/v1/s3/relay"])
    expect(await statusOf("GET", each)).toBe(403);
  expect(await statusOf("DELETE", path)).toBe(403);
  expect(await statusOf("GET", path, [], { "transfer-encoding": "chunked" })).toBe(400);
  const cookie = other.cookieHeader;
  expect(await statusOf("GET", otherPath, undefined, { cookie })).toBe(200);
  await other.send("DELETE", "/v1/session");
  expect(await statusOf("GET", otherPath, undefined, { cookie })).toBe(403);
});

test("serves every type as an inert attachment", async () => {
  for (const [type, served] of Object.entries({
    "text/javascript": "application/octet-stream",
    "application/pdf": "application/octet-stream",
    "image/png, text/javascript": "image/png",
  })) {
    const query = { "response-content-type": type, "response-content-disposition": "inline" };
    expect((await bob.send("GET", await pathOf("GET", { query }))).headers).toMatchObject({
      "content-type": served,
      "content-disposition": "attachment",
      "content-security-policy": expect.stringMatching(/; sandbox$/),
      "x-content-type-options": "nosniff",
      "cache-control": "no-store",
    });
  }
});

test("policies see the browser's address and scheme, which it cannot forge", async () => {
  const deny = (key: string, Condition: object) => ({
    Effect: "Deny",
    Principal: "*",
    Action: "s3:PutObject",
    Resource: `arn:aws:s3:::${bucket}/${key}`,
    Condition,
  });
  const Statement = [
    deny("internal", { NotIpAddress: { "aws:SourceIp": "127.0.0.1/32" } }),
    deny("secure", { Bool: { "aws:SecureTransport": "false" } }),
  ];
  expect(await changeBucket({ setting: "policy", document: JSON.stringify({ Statement }) })).toBe(
    204,
  );
  const forged = { "x-forwarded-for": "127.0.0.1", "x-forwarded-proto": "https" };
  const put = async (key: string) => statusOf("PUT", await pathOf("PUT", { key }), [], forged);
  expect([await put("internal"), await put("secure")]).toEqual([200, 403]);
  bob.localAddress = "127.0.0.9";
  expect([await put("internal"), await put("other")]).toEqual([403, 200]);
});

test("a client that sends a large body before it reads gets the gateway's error", async () => {
  const { request, response } = bob.open("PUT", await pathOf("PUT", { bucket: "missing" }), {
    connection: "keep-alive",
  });
  await once(request.end(Buffer.alloc(16 << 20)), "finish");
  expect((await response).resume().statusCode).toBe(404);
});

test("cancelled transfers do not disturb other requests", async () => {
  const events = bob.open("GET", "/v1/events");
  events.request.end();
  const stream = (await events.response).on("error", () => {}).resume();
  const body = Buffer.alloc(256 << 10);
  for (const method of ["PUT", "GET"]) {
    const path = await pathOf(method, { key: "cancelled" });
    for (let delayMs = 0; delayMs < 60; delayMs += 2) {
      const { request, response } = bob.open(method, path);
      request.on("error", () => {}).end(method === "PUT" ? body : undefined);
      await Promise.race([response, delay(delayMs)]);
      request.destroy();
    }
    expect(await statusOf(method, path, method === "PUT" ? [...body] : undefined)).toBe(200);
  }
  expect(stream.destroyed).toBe(false);
  stream.destroy();
});

test("an upload outlasts the timeout of other requests", { timeout: 120_000 }, async () => {
  const headers = { "content-length": "1000" };
  const upload = bob.open("PUT", await pathOf("PUT", { key: "slow" }), headers);
  let sentBytes = 0;
  const sendByte = () => {
    upload.request.write("a");
    sentBytes += 1;
  };
  sendByte();
  await pathOf("GET");
  const other = bob.open("POST", "/v1/account/keys", headers);
  other.request.on("error", () => {});
  const timer = setInterval(() => {
    sendByte();
    other.request.write(" ");
  }, 700);
  const outcome = await other.response.then(
    ({ statusCode }) => statusCode,
    ({ code }) => code,
  );
  clearInterval(timer);
  expect([408, "ECONNRESET", "EPIPE"]).toContain(outcome);
  upload.request.end("a".repeat(1_000 - sentBytes));
  expect((await upload.response).resume().statusCode).toBe(200);
});

test("an admin's upload as another user ends when the admin is suspended", async () => {
  await createUser(cluster, "root", "--admin");
  const root = new CookieClient(cluster.info.dashboard);
  await root.signIn(apiKeyOf("root"));
  const path = await pathOf("PUT", { key: "late", user: "bob" }, root);
  const upload = root.open("PUT", path, { "content-length": "2" });
  const ended = upload.response.then((response) => response.resume(), String);
  upload.request.on("error", () => {}).write("a");
  await cluster.kelp("user", "set", "root", "--suspend");
  const signInStatus = async () => (await root.signIn(apiKeyOf("root"))).status;
  await expect.poll(signInStatus, { ...POLL, interval: 2_000 }).toBe(403);
  upload.request.end("b");
  await ended;
  expect(await statusOf("GET", await pathOf("GET", { key: "late" }))).toBe(404);
});

test("a hostile gateway gets no cookie, sets no header, and holds a bounded number of requests", () =>
  withCluster({ dir: cluster.directory }, async ({ client }) => {
    let respond: RequestListener = (_, response) => response.end("not a gateway");
    const server = createServer((...args) => respond(...args)).listen(0, "127.0.0.1");
    onTestFinished(() => server.close().closeAllConnections());
    await once(server, "listening");
    const address = `127.0.0.1:${(server.address() as AddressInfo).port}`;
    const daemon = {
      address,
      nonce: 0,
      host: hostname().split(".")[0] ?? "",
      version: "",
      uuid: "0",
    };
    registerDaemon({ client, kind: "gateway", name: "0", daemon, onFailure: () => {} });
    const path = await pathOf("GET");
    await expect.poll(async () => (await bob.send("GET", path)).json?.code, POLL).toBe("NoGateway");

    const hostile = {
      location: "/",
      refresh: "0",
      "set-cookie": "a=b",
      "service-worker-allowed": "/",
    };
    respond = ({ url, headers }, response) =>
      response
        .writeHead(302, { ...hostile, "x-kelp-relayed": "true" })
        .end([url, ...Object.keys(headers).toSorted()].join(" "));
    const { headers, content } = await bob.send("GET", path);
    expect(content).toBe("/ authorization connection host");
    expect(Object.keys(hostile).filter((name) => name in headers)).toEqual([]);

    let heldCount = 0;
    respond = (_, response) => {
      heldCount += 1;
      response.on("close", () => (heldCount -= 1));
    };
    const held = Array.from({ length: MAX_RELAYS_PER_USER }, () => bob.open("GET", path));
    for (const { request } of held) request.end();
    await expect.poll(() => heldCount, POLL).toBe(MAX_RELAYS_PER_USER);
    expect(await statusOf("GET", path)).toBe(429);
    for (const { request } of held) request.destroy();
    await Promise.allSettled(held.map(({ response }) => response));
    await expect.poll(() => heldCount, POLL).toBe(0);
    respond = ({ socket }) => socket.destroy();
    expect(await statusOf("GET", path)).toBe(503);
  }));
