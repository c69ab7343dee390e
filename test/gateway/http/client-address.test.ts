import type { IncomingMessage } from "node:http";
import { expect, onTestFinished, test } from "vitest";
import { gatewayConfig } from "../../../gateway/daemon/gateway-config.ts";
import { resolveClient } from "../../../gateway/http/client-address.ts";
import { HttpFixture } from "./http-fixture.ts";

const { parse } = gatewayConfig.trustedProxies;

test.each([
  ["192.0.2.9", "192.0.2.1", "192.0.2.9"],
  ["10.0.0.1", undefined, "10.0.0.1"],
  ["::ffff:10.0.0.1", "192.0.2.1", "192.0.2.1"],
  ["10.0.0.1", "198.51.100.1, 10.0.0.3, 192.0.2.1, 10.0.0.2", "192.0.2.1"],
  ["10.0.0.1", "192.0.2.1:4711", "192.0.2.1"],
  ["fd00::1", "[2001:DB8::1]:4711", "2001:db8::1"],
  ["10.0.0.1", "192.0.2.1, unix:", "unknown"],
  ["10.0.0.1", "fe80::1%text", "unknown"],
])("peer %s with X-Forwarded-For %s is client %s", (remoteAddress, forwarded, client) => {
  const message = { socket: { remoteAddress }, headers: { "x-forwarded-for": forwarded } };
  const resolved = resolveClient(
    message as unknown as IncomingMessage,
    parse("10.0.0.0/8, fd00::/8"),
  );
  expect(resolved.remoteAddress).toBe(client);
});

test.each(["", "10.0.0.1,", "proxy.example", "10.0.0.0/33", `${"::1,".repeat(64)}::1`])(
  "rejects invalid range list %#",
  (text) => expect(parse(text)).toBeUndefined(),
);

test("policies and the access log see the client only through a trusted proxy", async () => {
  const fixture = await HttpFixture.start();
  onTestFinished(() => fixture.close());
  const Condition = {
    IpAddress: { "aws:SourceIp": "192.0.2.0/24" },
    Bool: { "aws:SecureTransport": "true" },
  };
  const Statement = {
    Effect: "Allow",
    Principal: "*",
    Action: "s3:GetObject",
    Resource: "arn:aws:s3:::bucket/*",
    Condition,
  };
  await fixture.caller().put("/bucket/key", "data");
  await fixture
    .caller()
    .put("/bucket?policy", JSON.stringify({ Version: "2012-10-17", Statement }));
  const get = async (address: string, scheme: string) => {
    const headers = { "x-forwarded-for": address, "x-forwarded-proto": scheme };
    return (await fixture.client("").get("/bucket/key", headers)).status;
  };
  expect(await get("192.0.2.1", "https")).toBe(403);
  fixture.trustedProxies = parse("127.0.0.1");
  expect(await get("192.0.2.1, 198.51.100.1", "https")).toBe(403);
  expect(await get("192.0.2.1", "https, http")).toBe(403);
  fixture.isLogging = true;
  expect(await get("192.0.2.1", "https")).toBe(200);
  await expect
    .poll(() => fixture.accessLines.map((line) => JSON.parse(line).remoteAddress))
    .toEqual(["192.0.2.1"]);
});
