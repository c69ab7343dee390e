/** The one test in `npm test` that runs the shipped bundles: a monitor, two OSDs and a gateway. */
import { randomBytes } from "node:crypto";
import { Agent } from "node:http";
import { expect, onTestFinished, test } from "vitest";
import { STRIPE_BYTES } from "../client/class/bucket-index/index-values.ts";
import { sendHttp } from "./gateway/http/http-fixture.ts";
import { S3Caller } from "./gateway/s3/handlers/s3-caller.ts";
import { TestCluster } from "./harness/cluster/test-cluster.ts";

test("stores an object, heals a replaced disk, and reads the object from that disk", async () => {
  const cluster = await TestCluster.start({ osds: 2 });
  onTestFinished(() => cluster.close());
  await cluster.createGatewayPools({ pgNum: 2, size: 2, minSize: 1 });
  const credentials = await cluster.createUser("alice");
  const { host } = new URL((await cluster.addGateway()).url);
  const s3 = new S3Caller({
    host,
    credentials,
    wallMs: Date.now,
    send: (request, body) => sendHttp(host, request, body, new Agent()),
  });
  const data = randomBytes(STRIPE_BYTES + 1);
  expect((await s3.put("/bucket")).outcome).toBe("200");
  expect((await s3.put("/bucket/key", data)).outcome).toBe("200");

  await cluster.osd(0).wipe();
  await cluster.osd(0).start();
  await cluster.activeAndClean();
  await cluster.osd(1).kill("SIGTERM");

  const { outcome, bytes } = await s3.get("/bucket/key");
  expect(outcome).toBe("200");
  expect(data.equals(bytes)).toBe(true);
});
