/** Admission control over real sockets, with a clock that only the tests advance. */
import { Agent } from "node:http";
import { connect, type Socket } from "node:net";
import { expect, onTestFinished, test, vi } from "vitest";
import { Latch } from "../../../cluster/base/waiters.ts";
import { parseAddress } from "../../../cluster/net/address.ts";
import { parseIpRange } from "../../../cluster/net/ip-range.ts";
import { userPrincipal } from "../../../cluster/net/ledger.ts";
import { RateLimiter, type RateUsage } from "../../../cluster/net/rate-limiter.ts";
import { Admission } from "../../../gateway/http/admission.ts";
import { S3Server } from "../../../gateway/http/server.ts";
import { MAX_WAIT_MS } from "../../../gateway/http/throttle.ts";
import { FLOOD_LIMIT_MS, FLOOD_REQUESTS } from "../../../gateway/http/work-slots.ts";
import { httpRequest } from "../s3/auth/signer.ts";
import { startFixture } from "../s3/handlers/gateway-fixture.ts";
import { FakeClock } from "../store/fake-cluster.ts";
import { FakeKeystone, tokenBody } from "../swift/fake-keystone.ts";
import { logIn, requestToken, statusOf } from "../swift/swift-caller.ts";
import { callerTo, createCaller } from "./assembled-gateway.ts";
import { headerText, sendHttp } from "./http-fixture.ts";

const MIB = 1 << 20;
const LARGE = Buffer.alloc(24 * MIB, "large");
const PROJECT = "a".repeat(32);
const until = (check: () => unknown) => vi.waitFor(check, { interval: 5, timeout: 10_000 });
const times = <T>(length: number, create: (index: number) => T) =>
  Array.from({ length }, (_, index) => create(index));

/** All clients connect from 127.0.0.1, which is a trusted proxy. */
async function start(memoryMiB: number) {
  const fixture = startFixture();
  const keystone = new FakeKeystone();
  const gateway = fixture.startGateway(fixture.clock, keystone);
  const clock = Object.assign(new FakeClock(), { soon: setImmediate });
  const events: string[] = [];
  const observe = (outcome: string, resource: string) => events.push(`${outcome} ${resource}`);
  const admission = new Admission({
    clock,
    users: gateway.users,
    observe,
    memoryBytes: memoryMiB * MIB,
  });
  const trustedProxies = () => [parseIpRange("127.0.0.1") ?? expect.unreachable()];
  const server = new S3Server({ gateway, admission, trustedProxies, listen: "127.0.0.1:0" });
  const address = await server.listen();
  const agent = new Agent();
  const sockets: Socket[] = [];
  onTestFinished(async () => {
    for (const each of [agent, ...sockets]) each.destroy();
    await server.close();
    await until(() => expect(admission.memory.budget.used).toBe(0));
  });
  const as = (name: string) =>
    createCaller(gateway, name, (request, body) => sendHttp(address, request, body, agent));
  /** Sends the text, and reads nothing. */
  const stall = (text: string) => {
    const socket = connect(parseAddress(address)).on("error", () => {});
    socket.pause().write(text);
    sockets.push(socket);
    return socket;
  };
  /** A client that sends no request body and reads no response. */
  const stalledAs = (name: string) =>
    createCaller(gateway, name, (request) => new Promise(() => stall(headerText(request))));
  const owner = callerTo(gateway, "alice");
  await owner.put("/box", "", { "x-amz-acl": "public-read-write" });
  // Fills the bucket and shard caches, so that concurrent requests do not share one lookup.
  await owner.put("/box/first", "");
  const waits = vi.spyOn(admission.memory.budget, "wait");
  return {
    fixture,
    gateway,
    keystone,
    clock,
    events,
    admission,
    waits,
    as,
    stall,
    stalledAs,
    sockets,
  };
}

/** Adds /box/large, which is too large for the socket buffers of a stalled download. */
async function startWithLargeObject(memoryMiB: number) {
  const started = await start(memoryMiB);
  await callerTo(started.gateway, "alice").put("/box/large", LARGE, { "x-amz-acl": "public-read" });
  return started;
}

test("idle downloads leave memory for users and other clients of the same proxy", async () => {
  const { admission, clock, events, waits, as, stalledAs } = await startWithLargeObject(4);
  times(40, () => stalledAs("").get("/box/large", { "x-forwarded-for": "203.0.113.1" }));
  await until(() => expect(waits.mock.calls.length).toBeGreaterThanOrEqual(28));
  // Anonymous clients together have 3 MiB.
  expect(admission.memory.budget.used).toBeLessThan(3 * MIB);
  for (const [name, from] of [
    ["bob", "203.0.113.1"],
    ["", "203.0.113.2"],
  ] as const) {
    const { bytes } = await as(name).get("/box/large", { "x-forwarded-for": from });
    expect(LARGE.equals(bytes)).toBe(true);
  }
  clock.advance(MAX_WAIT_MS);
  clock.advance(60_000);
  expect(new Set(events)).toEqual(new Set(["refused memory"]));
});

test("anonymous clients from many addresses neither block nor evict a user", async () => {
  const { admission, clock, waits, as, stalledAs } = await startWithLargeObject(8);
  const slowUser = { principal: userPrincipal("slow"), stalledSinceMs: () => 0, close: vi.fn() };
  admission.memory.budget.charge(slowUser, 1);
  times(40, (host) => stalledAs("").get("/box/large", { "x-forwarded-for": `203.0.113.${host}` }));
  await until(() => expect(waits.mock.calls.length).toBeGreaterThanOrEqual(8));
  expect(admission.memory.budget.used).toBeLessThan(7.5 * MIB);
  expect(await statusOf(as("bob").put("/box/small", Buffer.alloc(100_000)))).toBe(200);
  times(8, () => clock.advance(1_000));
  expect(slowUser.close).not.toHaveBeenCalled();
  admission.memory.budget.release(slowUser, 1);
});

test.each(["GET", "PUT"])(
  "a stalled %s is evicted only when another user waits",
  async (method) => {
    const { admission, clock, events, waits, as, stalledAs } = await startWithLargeObject(0.25);
    void stalledAs("alice").send(method, "/box/large", method === "PUT" ? Buffer.alloc(MIB) : "");
    await until(() => expect(admission.memory.budget.used).toBeGreaterThan(0));
    clock.advance(600_000);
    expect(events).toEqual([]);
    const put = async (): Promise<number> => {
      const status = await statusOf(as("bob").put("/box/small", Buffer.alloc(100_000)));
      return status === 503 ? await put() : status;
    };
    const status = put();
    await until(() => expect(waits).toHaveBeenCalled());
    await until(() => {
      clock.advance(1_000);
      expect(events).toContain("evicted memory");
    });
    expect(await status).toBe(200);
  },
);

test("nested manifests are charged, and fail instead of waiting for each other", async () => {
  const { gateway, admission, events, as, stalledAs } = await startWithLargeObject(8);
  const swift = await logIn(gateway, "alice");
  await swift.post("/box", "", { "x-container-read": ".r:*" });
  for (let depth = 0; depth < 9; depth++) {
    const manifest = [
      { path: depth ? `/box/m${depth - 1}` : "/box/large" },
      { data: "A".repeat(200_000) },
    ];
    await swift.put(`/box/m${depth}?multipart-manifest=put`, JSON.stringify(manifest));
  }
  const path = "/v1/AUTH_alice/box/m8";
  expect((await as("").get(path)).bytes.length).toBe(LARGE.length + 9 * 150_000);
  times(6, () => stalledAs("").get(path));
  await until(() => expect(events).toContain("refused memory"));
  expect(admission.memory.budget.used).toBeLessThan(8 * MIB);
});

test("an idle gateway refuses a reservation above its capacity", async () => {
  const { gateway, events, as } = await startWithLargeObject(1);
  const swift = await logIn(gateway, "alice");
  await swift.post("/box", "", { "x-container-read": ".r:*" });
  const manifest = [{ path: "/box/large", range: "0-0" }, { data: "A".repeat(MIB) }];
  await swift.put("/box/m?multipart-manifest=put", JSON.stringify(manifest));
  expect(await statusOf(as("").get("/v1/AUTH_alice/box/m"))).toBe(503);
  expect(events).toEqual(["refused memory"]);
});

test("more copies than fit in memory all complete", async () => {
  const { admission, as, waits } = await start(1);
  await as("alice").put("/box/source", LARGE.subarray(0, MIB));
  const headers = { "x-amz-copy-source": "box/source" };
  const other = { principal: "other", stalledSinceMs: () => Infinity, close() {} };
  admission.memory.budget.charge(other, MIB);
  const copies = times(20, (index) => statusOf(as("alice").put(`/box/${index}`, "", headers)));
  await until(() => expect(waits).toHaveBeenCalledTimes(20));
  admission.memory.budget.release(other, MIB);
  expect(new Set(await Promise.all(copies))).toEqual(new Set([200]));
});

test("a completion is authorized before its body is read", async () => {
  const { stall } = await start(16);
  const request = httpRequest("POST", "http://s3.test/nosuch/k?uploadId=x", {
    "content-length": "4000000",
  });
  const socket = stall(headerText(request));
  await until(() => expect(String(socket.read())).toMatch(/^HTTP.1.1 404/));
});

test("stalled documents do not block another user's large document", async () => {
  const { as, stalledAs, waits } = await start(16);
  times(64, () => stalledAs("bob").post("/box?delete", "", { "content-length": `${MIB}` }));
  await until(() => expect(waits).toHaveBeenCalledTimes(52));
  const keys = times(100, (index) => `<Object><Key>${"k".repeat(500)}${index}</Key></Object>`);
  const response = await as("alice").post("/box?delete", `<Delete>${keys.join("")}</Delete>`);
  expect(response.all("Key")).toHaveLength(100);
});

test("listings that wait for an OSD give up their slots", async () => {
  const { gateway, clock, as } = await start(128);
  const outage = new Latch();
  const { client } = gateway;
  const operate = client.operate.bind(client);
  const stuck = vi
    .spyOn(client, "operate")
    .mockImplementation((...args) => outage.released.then(() => operate(...args)));
  const listings = times(20, () => statusOf(as("alice").get("/box")));
  await until(() => {
    clock.advance(250);
    expect(stuck).toHaveBeenCalledTimes(20);
  });
  outage.release();
  expect(new Set(await Promise.all(listings))).toEqual(new Set([200]));
});

test("a flood is limited only while another user is active", async () => {
  const { gateway, admission, clock, as } = await startWithLargeObject(1);
  await as("alice").head("/box/large");
  await as("bob").put("/other");
  await as("bob").head("/other");
  clock.advance(FLOOD_LIMIT_MS);
  const outage = new Latch();
  onTestFinished(() => outage.release());
  const operate = gateway.client.operate.bind(gateway.client);
  const stuck = vi
    .spyOn(gateway.client, "operate")
    .mockImplementation((...args) => outage.released.then(() => operate(...args)));
  const statuses: Promise<number>[] = [];
  const send = async (name: string, count: number, startedCount: number, waitingCount: number) => {
    const bucket = name === "alice" ? "box" : "other";
    stuck.mockClear();
    times(count, () => statuses.push(statusOf(as(name).head(`/${bucket}/${statuses.length}`))));
    await until(() => {
      expect(stuck.mock.calls.flatMap(([, steps]) => steps)).toHaveLength(startedCount);
      expect(admission.work.budgets.flood.countWaiting(userPrincipal("alice"))).toBe(waitingCount);
    });
  };
  await send("alice", FLOOD_REQUESTS + 10, FLOOD_REQUESTS + 10, 0);
  await send("bob", 1, 1, 0);
  await send("alice", 10, 6, 4);
  await send("bob", 10, 10, 4);
  clock.advance(FLOOD_LIMIT_MS);
  await send("alice", 10, 10 + 4, 0);
  outage.release();
  expect(new Set(await Promise.all(statuses))).toEqual(new Set([404]));
  await as("bob").head("/other");
  expect(admission.work.mustYield(userPrincipal("alice"))).toBe(false);
});

test("a user can transfer while other users hold all the memory", async () => {
  const { admission, as } = await start(16);
  const other = { principal: userPrincipal("other"), stalledSinceMs: () => Infinity, close() {} };
  admission.memory.budget.charge(other, 16 * MIB);
  const data = LARGE.subarray(0, MIB);
  expect(await statusOf(as("alice").put("/box/key", data))).toBe(200);
  expect(data.equals((await as("alice").get("/box/key")).bytes)).toBe(true);
  admission.memory.budget.release(other, 16 * MIB);
});

test("pipelined requests are charged", async () => {
  const { keystone, stall, events } = await startWithLargeObject(1);
  keystone.state = "hanging";
  const request = httpRequest("GET", "http://s3.test/box/large", { padding: "x".repeat(30_000) });
  const blocker = httpRequest("HEAD", `http://s3.test/v1/AUTH_${PROJECT}`, {
    "x-auth-token": "slow",
  });
  stall(headerText(blocker) + headerText(request).repeat(90));
  await until(() => expect(events).toContain("evicted memory"));
});

test("guessed Keystone tokens delay neither other addresses nor known tokens", async () => {
  const { fixture, keystone, admission, as } = await start(1);
  for (const token of ["known", "new"])
    keystone.tokens.set(token, tokenBody(PROJECT, "u", ["member"]));
  const head = (token: string, from = "203.0.113.1") =>
    statusOf(
      as("").head(`/v1/AUTH_${PROJECT}`, { "x-auth-token": token, "x-forwarded-for": from }),
    );
  await head("known");
  fixture.clock.advance(61_000);
  keystone.state = "hanging";
  const waits = vi.spyOn(admission.work.budgets.keystone, "wait");
  void Promise.all(times(70, (index) => head(`guess${index}`).catch(() => {})));
  await until(() => expect(waits).toHaveBeenCalledTimes(70 - 48));
  await until(() => expect(keystone.requests).toHaveLength(2 + 48));
  keystone.state = "up";
  const statuses = Promise.all([head("known"), head("new", "203.0.113.2")]).catch(() => []);
  await until(() => expect(keystone.requests).toHaveLength(2 + 48 + 2));
  expect(await statuses).toEqual([204, 204]);
});

test("forged RGW admin calls take no slots from Keystone", async () => {
  const { fixture, gateway, admission, stall } = await start(1);
  const apiKeys = [{ accessKey: "MANAGER", secretHash: "", createdMs: 0, rgwSecret: "sealed" }];
  fixture.changeUser("alice", { apiKeys });
  const stalled = new Latch();
  const readAuthorities = vi.fn(() => stalled.released.then(() => ""));
  const dashboard = { unwrap: () => undefined, listUrls: () => [], readAuthorities };
  Object.assign(gateway, { dashboard });
  stall("GET /admin/bucket HTTP/1.1\r\nhost: s3.test\r\nauthorization: AWS MANAGER:x\r\n\r\n");
  await until(() => expect(readAuthorities).toHaveBeenCalled());
  const { used } = admission.work.budgets.keystone;
  stalled.release();
  expect(used).toBe(0);
});

test("S3 and Swift share a user's request limit, which delays and then refuses", async () => {
  const { fixture, gateway, clock, events, as } = await start(1);
  const { "x-auth-token": token = "" } = (await requestToken(gateway, "alice")).headers;
  fixture.changeUser("alice", { rateLimit: { requestsPerSecond: 1 } });
  let successCount = 0;
  void Promise.all(
    times(20, async (index) => {
      const { status } = await (index % 2
        ? as("alice").head("/box")
        : as("").head("/v1/AUTH_alice/box", { "x-auth-token": token }));
      if (status < 300) successCount += 1;
    }),
  );
  await until(() => expect([successCount, events.length]).toEqual([1, 8]));
  expect(await statusOf(as("bob").head("/box"))).toBe(200);
  clock.advance(11_000);
  await until(() => expect(successCount).toBe(12));
});

test.each([60_000, MIB])("the bandwidth limit delays both transfers of %i bytes", async (size) => {
  const { fixture, clock, as } = await start(16);
  fixture.changeUser("alice", { rateLimit: { bytesPerSecond: size / 4 } });
  const startMs = clock.nowMs();
  const after = clock.after.bind(clock);
  clock.after = (delayMs, callback) => {
    // Shorter timers are the leases of reads.
    if (delayMs >= 1_000) setImmediate(() => clock.advance(delayMs));
    return after(delayMs, callback);
  };
  await as("alice").put("/box/key", Buffer.alloc(size));
  expect((await as("alice").get("/box/key")).bytes).toHaveLength(size);
  // Each transfer costs 4 s, and the burst is 1 s.
  expect(clock.nowMs() - startMs).toBe(7_000);
});

test("an aborted download does not leave its user in debt for unsent bytes", async () => {
  const { fixture, admission, sockets, as, stalledAs } = await startWithLargeObject(16);
  fixture.changeUser("alice", { rateLimit: { bytesPerSecond: 1_000 } });
  const spend = vi.spyOn(admission.rates, "spend");
  void stalledAs("alice").get("/box/large");
  await until(() => expect(spend).toHaveBeenCalled());
  sockets[0]?.resetAndDestroy();
  await until(() => expect(admission.memory.budget.used).toBe(0));
  expect(await statusOf(as("alice").put("/box/empty", ""))).toBe(200);
});

test("the workers of a gateway share a limit", () => {
  const clock = new FakeClock();
  const listeners: ((usage: RateUsage) => void)[] = [];
  const [first, second] = times(
    2,
    (index) =>
      new RateLimiter(clock, {
        publish: (usage) => listeners[1 - index]?.(usage),
        subscribe: (listener) => listeners.push(listener),
      }),
  );
  first?.spend("alice", 30, 10);
  clock.advance(100);
  expect([second?.delayMs("alice"), second?.delayMs("bob")]).toEqual([2_000, 0]);
});
