import { expect, onTestFinished, test, vi } from "vitest";
import { STRIPE_BYTES } from "../../../client/class/bucket-index/index-values.ts";
import { S3Error } from "../../../client/s3/protocol/s3-error.ts";
import { ClusterError } from "../../../cluster/base/error.ts";
import { Metrics } from "../../../cluster/runtime/metrics.ts";
import { addGatewayMetrics } from "../../../gateway/daemon/gateway-metrics.ts";
import { errorXml } from "../../../gateway/http/respond.ts";
import { httpRequest, signV4 } from "../s3/auth/signer.ts";
import { runUntilDone, startBucket } from "../s3/handlers/gateway-fixture.ts";
import { expectXml } from "../s3/protocol/fixture.ts";
import { DATA_POOL } from "../store/fake-cluster.ts";
import { HttpFixture, headerText } from "./http-fixture.ts";

const CORS =
  "<CORSConfiguration><CORSRule><AllowedMethod>GET</AllowedMethod><AllowedOrigin>http://web.test</AllowedOrigin></CORSRule></CORSConfiguration>";

test("adds CORS headers to error responses", async () => {
  const fixture = await startBucket();
  const [alice, browser] = [fixture.caller(), fixture.caller("")];
  await alice.put("/bucket?cors", CORS);
  const origin = "http://web.test";
  const denied = await browser.get("/bucket/key", { origin });
  expect(denied.outcome).toBe("403 AccessDenied");
  expect(denied.headers).toMatchObject({ "access-control-allow-origin": origin });
  const other = await browser.get("/bucket/key", { origin: "http://other.test" });
  expect(other.headers).not.toHaveProperty("access-control-allow-origin");
  const preflight = { origin, "access-control-request-method": "GET" };
  expect((await browser.send("OPTIONS", "/bucket/key", "", preflight)).status).toBe(200);
  const put = { ...preflight, "access-control-request-method": "PUT" };
  const rejected = await browser.send("OPTIONS", "/bucket/key", "", put);
  expect(rejected.outcome).toBe("403 AccessForbidden");
  expect((await browser.send("OPTIONS", "/none/key", "", preflight)).status).toBe(404);
});

test("returns SlowDown for timeouts, and logs but does not disclose other errors", async () => {
  const fixture = await startBucket("key");
  const alice = fixture.caller();
  fixture.gateway.client.dropResponseTo(() => true);
  expect((await alice.get("/bucket/key")).outcome).toBe("503 SlowDown");
  const broken = {
    ...fixture.gateway,
    buckets: Object.assign(Object.create(fixture.gateway.buckets), {
      get: () => Promise.reject(new ClusterError("REMOTE_FAILED", "secret detail")),
    }),
  };
  const failed = await fixture.caller("alice", broken).get("/bucket/key");
  expect(failed.outcome).toBe("500 InternalError");
  expect(failed.text).not.toContain("secret");
  expect(fixture.errors.at(-1)).toContain("secret detail");
});

test("authorizes unimplemented operations before responding to them", async () => {
  const fixture = await startBucket("key");
  const [alice, bob] = [fixture.caller(), fixture.caller("bob")];
  expect((await alice.put("/bucket?logging", "<x/>")).outcome).toBe("501 NotImplemented");
  expect((await bob.get("/bucket?logging")).outcome).toBe("403 AccessDenied");
  expect((await alice.get("/bucket?logging")).outcome).toBe("200");
  expect(fixture.errors).toEqual([]);
});

test("an error response to HEAD has no body", async () => {
  const alice = (await startBucket()).caller();
  const denied = await alice.head("/bucket/none");
  expect([denied.status, denied.text]).toEqual([404, ""]);
});

test("error responses include the request ID", async () => {
  const alice = (await startBucket()).caller();
  const denied = await alice.get("/bucket/none");
  expect([denied.one("RequestId"), denied.one("HostId")]).toEqual(["request", "host"]);
  expect(denied.headers["content-type"]).toBe("application/xml");
});

test("a gateway that has cached a deleted bucket returns NoSuchBucket for every operation", async () => {
  const fixture = await startBucket();
  const other = fixture.newGatewayCaller();
  await other.head("/bucket");
  await fixture.caller().delete("/bucket");
  for (const send of [
    () => other.get("/bucket"),
    () => other.get("/bucket/key"),
    () => other.delete("/bucket/key"),
    () => other.put("/bucket/key", "text"),
    () => other.put("/bucket/key", Buffer.alloc(100_000)),
    () => other.post("/bucket/key?uploads"),
  ]) {
    expect((await send()).outcome).toBe("404 NoSuchBucket");
  }
  expect(fixture.errors).toEqual([]);
});

test("a 503 does not wait for a second timeout to look up CORS rules", async () => {
  const fixture = await startBucket();
  const gateway = fixture.startGateway();
  gateway.client.operate = () =>
    new Promise((_, reject) => {
      fixture.clock.after(5_000, () => reject(new ClusterError("TIMEOUT", "no response")));
    });
  const startMs = fixture.clock.nowMs();
  const request = fixture.caller("alice", gateway).get("/bucket", { origin: "http://web.test" });
  expect((await runUntilDone(fixture, request)).status).toBe(503);
  expect(fixture.clock.nowMs() - startMs).toBeLessThan(7_000);
});

test("an upload whose commit timed out but took effect keeps its data", async () => {
  const fixture = await startBucket();
  const body = "x".repeat(100_000);
  fixture.gateway.client.dropResponseTo(([step]) => step?.type === "call" && step.method === "put");
  expect((await fixture.caller().put("/bucket/key", body)).status).toBe(503);
  await fixture.collectAfter(3_600_000, 2);
  expect((await fixture.caller().get("/bucket/key")).text).toBe(body);
});

async function startWithTwoStripes() {
  const fixture = await HttpFixture.start();
  onTestFinished(() => fixture.close());
  await fixture.caller().put("/bucket/key", Buffer.alloc(STRIPE_BYTES + 1));
  const removeStripe = (index: number) => {
    const object = fixture.cluster.namesIn(DATA_POOL)[index] ?? "";
    return fixture.gateway.client.operate({ pool: DATA_POOL, object }, [{ type: "remove" }]);
  };
  return { fixture, removeStripe, observe: vi.spyOn(fixture.gateway, "observe") };
}

test("a failed read of the first stripe returns an S3 error, logged and counted", async () => {
  const { fixture, removeStripe, observe } = await startWithTwoStripes();
  await removeStripe(0);
  const response = await fixture.client().get("/bucket/key");
  expect([response.outcome, response.etag]).toEqual(["500 InternalError", ""]);
  expect(fixture.errors).toEqual([expect.stringContaining("gateway0.00000002.0")]);
  expect(observe.mock.calls).toMatchObject([[{ operation: "GetObject", status: 500 }]]);
});

test("a failed read of a later stripe resets the connection, logged and counted", async () => {
  const { fixture, removeStripe, observe } = await startWithTwoStripes();
  await removeStripe(1);
  await expect(fixture.client().get("/bucket/key")).rejects.toMatchObject({ code: "ECONNRESET" });
  expect(fixture.errors).toEqual([
    expect.stringMatching(/response aborted.*gateway0\.00000002\.1/),
  ]);
  expect(observe).toHaveBeenLastCalledWith({ operation: "GetObject", isAborted: true });
});

test("releases the read if the client disconnects before the first stripe arrives", async () => {
  const { fixture } = await startWithTwoStripes();
  const connection = await fixture.connect();
  const released = new Promise<void>((resolve) => {
    vi.spyOn(fixture.gateway.readers, "endAfter").mockImplementation(async function* () {
      try {
        connection.socket.resetAndDestroy();
        // A round trip on another connection lets the server notice the reset.
        await fixture.client().head("/bucket");
        for (;;) yield Buffer.alloc(1 << 16);
      } finally {
        resolve();
      }
    });
  });
  const request = httpRequest("GET", `http://${fixture.host}/bucket/key`);
  connection.write(
    headerText(signV4(request, { accessKey: "alice", secretKey: "alice", nowMs: Date.now() })),
  );
  await released;
  expect(fixture.errors).toEqual([]);
});

test("the error document has the code, message, details and request IDs", () => {
  const error = new S3Error("NoSuchKey", undefined, { details: { Key: "a<b" } });
  expectXml(
    errorXml(error, { requestId: "r", hostId: "h" }),
    `<Error>
       <Code>NoSuchKey</Code><Message>The specified key does not exist.</Message><Key>a&lt;b</Key>
       <RequestId>r</RequestId><HostId>h</HostId>
     </Error>`,
  );
});

test("the metrics count each request and record its latency", async () => {
  const metrics = new Metrics();
  const observe = addGatewayMetrics(metrics);
  observe({ operation: "PutObject", status: 200, latencyMs: 4 });
  observe({ operation: "PutObject", status: 412, latencyMs: 4 });
  const { text } = await metrics.expose();
  expect(text).toContain('kelp_s3_requests_total{operation="PutObject",status="412"} 1\n');
  expect(text).toContain('kelp_s3_request_seconds_bucket{le="0.005",operation="PutObject"} 2\n');
  expect(text).toContain('kelp_s3_request_seconds_bucket{le="0.002",operation="PutObject"} 0\n');
});

test("the metrics count an aborted response without counting its request again", async () => {
  const metrics = new Metrics();
  addGatewayMetrics(metrics)({ operation: "GetObject", isAborted: true });
  const { text } = await metrics.expose();
  expect(text).toContain('kelp_s3_aborted_responses_total{operation="GetObject"} 1\n');
  expect(text).not.toContain("kelp_s3_requests_total{");
});
