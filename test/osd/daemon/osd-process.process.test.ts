/** Tests an OSD as a real child process. */

import { readdir, readFile } from "node:fs/promises";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { assertDefined } from "../../../cluster/base/assert.ts";
import { utf8 } from "../../../cluster/base/bytes.ts";
import { TestCluster } from "../../harness/cluster/test-cluster.ts";

const START_TIMEOUT_MS = 60_000;

describe("an OSD process", () => {
  let started: TestCluster | undefined;
  const cluster = (): TestCluster => assertDefined(started, "a cluster");

  beforeAll(async () => {
    started = await TestCluster.start({ osds: 1 });
  }, START_TIMEOUT_MS);
  afterAll(() => started?.close());

  test("joins with an empty directory and keeps its identity across restarts", async () => {
    const osd = cluster().osd(0);
    const file = join(osd.directory, "osd.json");
    const identity = JSON.parse(await readFile(file, "utf8"));
    expect(identity).toMatchObject({ cluster: cluster().id, osd: 0 });
    expect((await readdir(osd.directory)).toSorted()).toEqual(["osd.json", "store"]);
    // The test's map subscription can lag behind the OSD's own.
    const untilUp = (up: boolean) =>
      cluster().until(`up is ${up}`, ({ osds }) => osds.get(osd.id)?.up === up);
    await untilUp(true);
    await osd.kill("SIGTERM");
    await untilUp(false);
    await osd.start();
    const info = (await untilUp(true)).osds.get(osd.id);
    expect(info).toMatchObject({ up: true, uuid: identity.uuid });
    // Heartbeats use a separate port, so that a saturated data connection does not delay them.
    expect(info?.heartbeatAddress).not.toBe(info?.address);
  });

  test("keeps written data after SIGKILL", async () => {
    const pool = await cluster().createPool({ name: "data", pgNum: 4, size: 1 });
    const client = await cluster().client();
    const object = { pool, object: "greeting" };
    await client.operate(object, [{ type: "writeFull", length: 5 }], { data: utf8("hello") });
    await cluster().osd(0).kill("SIGKILL");
    await cluster().osd(0).start();
    const read = await client.operate(object, [{ type: "read", offset: 0, length: 10 }]);
    expect(read).toMatchObject({ type: "done", data: utf8("hello") });
  });

  test("serves /readyz, /metrics, /status and /slow", async () => {
    const { http } = cluster().osd(0);
    const get = async (path: string) => (await fetch(`${http}${path}`)).text();
    expect(await get("/readyz")).toBe("ok\n");
    const metrics = await get("/metrics");
    expect(metrics).toContain("kelp_osd_serving 1");
    expect(metrics).toContain('kelp_osd_operations_total{kind="read"} 1');
    expect(JSON.parse(await get("/status"))).toMatchObject({ osd: 0 });
    expect(JSON.parse(await get("/slow"))).toEqual({ inFlight: [], slowest: [] });
  });
});
