/** Bucket notifications with real processes and a real receiver (invariant G17). */
import { expect, onTestFinished, test } from "vitest";
import { assertDefined } from "../../../cluster/base/assert.ts";
import { poolId } from "../../../cluster/base/ids.ts";
import { pgMappingOf } from "../../../cluster/map/pg-interval.ts";
import { OVERDUE_MS } from "../../../gateway/jobs/notification-sweep.ts";
import { TestCluster } from "../../harness/cluster/test-cluster.ts";
import { waitFor } from "../../harness/cluster/wait.ts";
import { sendHttp } from "../http/http-fixture.ts";
import { ENABLE_VERSIONING } from "../s3/handlers/gateway-fixture.ts";
import { S3Caller } from "../s3/handlers/s3-caller.ts";
import { configurationXml, parseEvent, ruleXml } from "./events.ts";
import { startReceiver } from "./receiver.ts";

const WRITES_PER_PHASE = 30;
const KEYS = [..."abcdefghijklmnopqrstuvwxyz"];

test("every write is notified, and nothing else, after kill -9 of an OSD and all gateways", {
  timeout: 240_000,
}, async () => {
  const cluster = await TestCluster.start({ osds: 2 });
  onTestFinished(() => cluster.close());
  await cluster.createGatewayPools({ pgNum: 1, size: 2, minSize: 1 });
  const credentials = await cluster.createUser("alice");
  const startGateway = async () => {
    const { daemon, port } = await cluster.addGateway();
    const host = `127.0.0.1:${port}`;
    const send = sendHttp.bind(undefined, host);
    return { daemon, s3: new S3Caller({ host, credentials, wallMs: Date.now, send }) };
  };
  const gateways = await Promise.all([startGateway(), startGateway()]);
  const notified = new Set<string>();
  let isDown = false;
  const url = await startReceiver((body, response) => {
    const { key, versionId } = parseEvent(body).s3.object;
    if (!isDown) notified.add(`${key} ${versionId}`);
    response.writeHead(isDown ? 503 : 200).end();
  });
  await cluster.kelp("bucket", "webhook", "add", "hook", url, "--allow", "alice");
  const [{ s3 }] = gateways;
  await s3.put("/bucket");
  await s3.put("/bucket?versioning", ENABLE_VERSIONING);
  const configured = await s3.put("/bucket?notification", configurationXml(ruleXml("hook")));
  expect(configured.outcome).toBe("200");

  const acknowledged: string[] = [];
  // Both gateways write the same keys. A writer ends when its gateway is killed.
  const writers = gateways.flatMap((gateway) =>
    [0, 5].map(async (first) => {
      for (let count = first; ; count++) {
        const key = KEYS[count % KEYS.length];
        const response = await gateway.s3.put(`/bucket/${key}`, "text").catch(() => undefined);
        if (response === undefined) return;
        if (response.status === 200) acknowledged.push(`${key} ${response.versionId}`);
      }
    }),
  );
  const waitForWrites = (count = acknowledged.length + WRITES_PER_PHASE) =>
    waitFor(`${count} writes are acknowledged`, () => acknowledged.length >= count);
  await waitFor("events arrive", () => notified.size >= WRITES_PER_PHASE);
  isDown = true;
  await waitForWrites();
  const indexPg = { pool: poolId(1), seed: 0 };
  const primary = assertDefined(pgMappingOf(cluster.map, indexPg)?.acting.primary, "the primary");
  await cluster.osd(primary).kill("SIGKILL");
  await waitForWrites();
  await Promise.all(gateways.map(({ daemon }) => daemon.kill("SIGKILL")));
  await Promise.all(writers);
  const killedAtMs = Date.now();
  expect(notified.size).toBeLessThan(acknowledged.length);

  await cluster.osd(primary).start();
  // The first sweep of the next gateway then finds all events.
  await waitFor("the events are overdue", () => Date.now() > killedAtMs + OVERDUE_MS);
  isDown = false;
  const successor = await startGateway();
  const stored: string[] = [];
  for (const key of KEYS) {
    const listing = await successor.s3.get(`/bucket?versions&prefix=${key}`);
    stored.push(...listing.all("VersionId").map((versionId) => `${key} ${versionId}`));
  }
  expect(stored).toEqual(expect.arrayContaining(acknowledged));
  await waitFor("all writes are notified", () => stored.every((write) => notified.has(write)));
  expect([...notified].sort()).toEqual(stored.sort());
});
