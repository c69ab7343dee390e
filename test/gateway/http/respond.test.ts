import { expect, test } from "vitest";
import { ClusterError } from "../../../cluster/base/error.ts";
import { during, startBucket } from "../s3/handlers/gateway-fixture.ts";

const CORS =
  "<CORSConfiguration><CORSRule><AllowedMethod>GET</AllowedMethod><AllowedOrigin>http://web.test</AllowedOrigin></CORSRule></CORSConfiguration>";

test("a browser may read refusals, too", async () => {
  const world = await startBucket();
  const [alice, browser] = [world.caller(), world.caller("")];
  await alice.put("/bucket?cors", CORS);
  const origin = "http://web.test";
  const refused = await browser.get("/bucket/key", { origin });
  expect(refused.outcome).toBe("403 AccessDenied");
  expect(refused.headers).toMatchObject({ "access-control-allow-origin": origin });
  const other = await browser.get("/bucket/key", { origin: "http://other.test" });
  expect(other.headers).not.toHaveProperty("access-control-allow-origin");
  const asking = { origin, "access-control-request-method": "GET" };
  expect((await browser.send("OPTIONS", "/bucket/key", "", asking)).status).toBe(200);
  const put = { ...asking, "access-control-request-method": "PUT" };
  const refusal = await browser.send("OPTIONS", "/bucket/key", "", put);
  expect(refusal.outcome).toBe("403 AccessForbidden");
  expect((await browser.send("OPTIONS", "/none/key", "", asking)).status).toBe(404);
});

test("a cluster that is busy slows clients down; anything else is an operator's business", async () => {
  const world = await startBucket("key");
  const alice = world.caller();
  world.gateway.client.loseAnswerTo(() => true);
  expect((await alice.get("/bucket/key")).outcome).toBe("503 SlowDown");
  const broken = {
    ...world.gateway,
    buckets: Object.assign(Object.create(world.gateway.buckets), {
      get: () => Promise.reject(new ClusterError("REMOTE_FAILED", "secret words")),
    }),
  };
  const failed = await world.caller("alice", broken).get("/bucket/key");
  expect(failed.outcome).toBe("500 InternalError");
  expect(failed.text).not.toContain("secret");
  expect(world.errors.at(-1)).toContain("secret words");
});

test("what is not built says so, to who may know", async () => {
  const world = await startBucket("key");
  const [alice, bob] = [world.caller(), world.caller("bob")];
  expect((await alice.put("/bucket?website", "<x/>")).outcome).toBe("501 NotImplemented");
  expect((await alice.get("/bucket?website")).outcome).toBe("404 NoSuchWebsiteConfiguration");
  expect((await bob.get("/bucket?website")).outcome).toBe("403 AccessDenied");
  expect((await alice.get("/bucket?logging")).outcome).toBe("200");
  expect(world.errors).toEqual([]);
});

test("a refused HEAD has no body", async () => {
  const alice = (await startBucket()).caller();
  const refused = await alice.head("/bucket/none");
  expect([refused.status, refused.text]).toEqual([404, ""]);
});

test("every refusal names its request", async () => {
  const alice = (await startBucket()).caller();
  const refused = await alice.get("/bucket/none");
  expect([refused.one("RequestId"), refused.one("HostId")]).toEqual(["request", "host"]);
  expect(refused.headers["content-type"]).toBe("application/xml");
});

test("a bucket that was deleted a moment ago is gone, whatever another gateway is asked", async () => {
  const world = await startBucket();
  const other = world.caller("alice", world.startGateway());
  await other.head("/bucket");
  await world.caller().delete("/bucket");
  for (const ask of [
    () => other.get("/bucket"),
    () => other.get("/bucket/key"),
    () => other.delete("/bucket/key"),
    () => other.put("/bucket/key", "text"),
    () => other.put("/bucket/key", Buffer.alloc(100_000)),
    () => other.post("/bucket/key?uploads"),
  ]) {
    expect((await ask()).outcome).toBe("404 NoSuchBucket");
  }
  expect(world.errors).toEqual([]);
});

test("a 503 does not wait for a second timeout to look up CORS rules", async () => {
  const world = await startBucket();
  const gateway = world.startGateway();
  gateway.client.operate = () =>
    new Promise((_, reject) => {
      world.clock.after(5_000, () => reject(new ClusterError("TIMEOUT", "no response")));
    });
  const startMs = world.clock.nowMs();
  const request = world.caller("alice", gateway).get("/bucket", { origin: "http://web.test" });
  expect((await during(world, request)).status).toBe(503);
  expect(world.clock.nowMs() - startMs).toBeLessThan(7_000);
});

test("an upload whose commit timed out but took effect keeps its data", async () => {
  const world = await startBucket();
  const body = "x".repeat(100_000);
  world.gateway.client.loseAnswerTo(([step]) => step?.type === "call" && step.method === "put");
  expect((await world.caller().put("/bucket/key", body)).status).toBe(503);
  for (const _ of [1, 2]) {
    world.clock.pass(3_600_000);
    await world.collect();
  }
  expect((await world.caller().get("/bucket/key")).text).toBe(body);
});
