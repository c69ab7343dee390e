/** OSDs as processes, as an operator starts and ends them. */
import { readdir, readFile } from "node:fs/promises";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { present } from "../../../cluster/base/assert.ts";
import { utf8 } from "../../../cluster/base/bytes.ts";
import { OsdCluster } from "../process/osd-cluster.ts";

const START_MS_MAX = 60_000;

describe("an OSD in a process", () => {
  let started: OsdCluster | undefined;
  const cluster = (): OsdCluster => present(started, "a cluster");

  beforeAll(async () => {
    started = await OsdCluster.start({ osds: 1 });
  }, START_MS_MAX);
  afterAll(() => started?.close());

  test("joins with an empty directory, and is who it was when it starts again", async () => {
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
    // A connection full of data must not make it look dead.
    expect(info?.heartbeatAddress).not.toBe(info?.address);
  });

  test("keeps what was written when it is killed", async () => {
    const pool = await cluster().createPool({ name: "data", pgNum: 4, size: 1 });
    const client = await cluster().client();
    const object = { pool, object: "greeting" };
    await client.operate(object, [{ type: "writeFull", length: 5 }], { data: utf8("hello") });
    await cluster().osd(0).kill("SIGKILL");
    await cluster().osd(0).start();
    const read = await client.operate(object, [{ type: "read", offset: 0, length: 10 }]);
    expect(read).toMatchObject({ type: "done", data: utf8("hello") });
  });

  test("shows how it is", async () => {
    const { http } = cluster().osd(0);
    const get = async (path: string) => (await fetch(`${http}${path}`)).text();
    expect(await get("/readyz")).toBe("ok\n");
    const metrics = await get("/metrics");
    expect(metrics).toContain("kelp_osd_serving 1");
    expect(metrics).toContain('kelp_osd_operations_total{kind="read"} 1');
    expect(JSON.parse(await get("/slow"))).toEqual({ inFlight: [], slowest: [] });
  });
});
