import { expect, onTestFinished, test } from "vitest";
import { Latch } from "../../../cluster/base/waiters.ts";
import { Secret } from "../../../cluster/config/config-value.ts";
import type { Webhook } from "../../../gateway/webhooks/webhook.ts";
import { WEBHOOK_TIMEOUT_MS, WebhookClient } from "../../../gateway/webhooks/webhook-client.ts";
import { createThirdPartyCa } from "../../harness/third-party-ca.ts";
import { FakeClock } from "../store/fake-cluster.ts";
import { startReceiver } from "./receiver.ts";

function post(url: string, settings: Partial<Webhook> = {}, clock = new FakeClock()) {
  const client = new WebhookClient(clock);
  onTestFinished(() => client.close());
  const message = { id: "msg_p5jXN8AQM9LWM0D4loKWxJek", body: '{"test": 2432232314}' };
  return client.post({ id: "1", name: "hook", owners: ["*"], url, ...settings }, message);
}

test("sends the token, and a signature that matches the Standard Webhooks test vector", async () => {
  const received: unknown[] = [];
  const url = await startReceiver((body, response, { method, url: path, headers }) => {
    received.push({ method, path, body, ...headers });
    response.writeHead(204).end();
  });
  const clock = new FakeClock();
  clock.wallMs = () => 1_614_265_330_000;
  const signingSecret = new Secret("whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw");
  await post(`${url}/events?a=b`, { token: new Secret("token"), signingSecret }, clock);
  expect(received).toMatchObject([
    {
      method: "POST",
      path: "/events?a=b",
      "content-length": "20",
      authorization: "Bearer token",
      "webhook-timestamp": "1614265330",
      "webhook-signature": "v1,g0hM9SsE+OTPJTGt/tmIKtSyZlE3uFJELVlNIOLJ1OE=",
    },
  ]);
});

test.each([307, 400, 500])("status %i is a failure, and is not followed", async (status) => {
  let count = 0;
  const url = await startReceiver((_, response) => {
    count += 1;
    response.writeHead(status, { location: "/other" }).end();
  });
  await expect(post(url)).rejects.toThrow(`HTTP status ${status}`);
  expect(count).toBe(1);
});

test.each(["", "garbage", "HTTP/1.1 101 OK\r\nconnection: upgrade\r\nupgrade: x\r\n\r\n"])(
  "the response %j is a failure",
  async (raw) => {
    const url = await startReceiver((_, { socket }) => socket?.end(raw));
    await expect(post(url)).rejects.toThrow();
  },
);

test("gives up on a server that does not respond", async () => {
  const arrived = new Latch();
  const clock = new FakeClock();
  const posted = post(await startReceiver(arrived.release), {}, clock);
  await arrived.released;
  clock.advance(WEBHOOK_TIMEOUT_MS);
  await expect(posted).rejects.toThrow("no response within 10 s");
});

test("does not wait for the end of a long response", async () => {
  const url = await startReceiver((_, response) => response.write("x".repeat(100_000)));
  await expect(post(url)).resolves.toBeUndefined();
});

test("verifies the server's certificate against the webhook's CA", async () => {
  const [ca, other] = await Promise.all([createThirdPartyCa("a"), createThirdPartyCa("b")]);
  const url = await startReceiver((_, response) => response.end(), await ca.issue("CN=hook"));
  await post(url, { ca: ca.pem });
  await expect(post(url, { ca: other.pem })).rejects.toThrow(/certificate/);
  await expect(post(url)).rejects.toThrow(/certificate/);
});
