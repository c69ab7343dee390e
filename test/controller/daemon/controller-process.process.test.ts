/** One controller process with one monitor. See also controller-process.interop.test.ts. */

import { afterAll, beforeAll, describe, expect, onTestFinished, test } from "vitest";
import { assertDefined } from "../../../cluster/base/assert.ts";
import { Ensemble } from "../../harness/cluster/ensemble.ts";
import { TestCluster } from "../../harness/cluster/test-cluster.ts";

const MAX_START_MS = 60_000;

describe("a controller process", () => {
  let monitors: Ensemble | undefined;
  let started: TestCluster | undefined;
  const cluster = (): TestCluster => assertDefined(started, "a cluster");

  async function epochNow(): Promise<number> {
    const response = await cluster().request({ type: "queryStatus" });
    if (response.type !== "status") throw new Error(`expected a status, got ${response.type}`);
    return response.status.epoch;
  }

  beforeAll(async () => {
    monitors = await Ensemble.start({ size: 1, settings: { tickTime: 200 } });
    started = await TestCluster.start({ coordinator: monitors.connectString });
  }, MAX_START_MS);
  afterAll(async () => {
    await started?.close();
    await monitors?.close();
  });

  test("creates the initial map and reports status with the monitors", async () => {
    await cluster().addController("a");
    const map = await cluster().until("a map exists", ({ epoch }) => epoch === 1);
    expect([...map.crush.ruleNames.values()]).toEqual(["replicated_rule"]);
    const status = await cluster().request({ type: "queryStatus" });
    expect(status).toMatchObject({
      type: "status",
      status: { controller: { name: "controller.a" }, monitors: [{ isLeader: true }] },
    });
  });

  test("follows the central configuration without a restart", async () => {
    const create = { type: "poolCreate", pgNum: 1, application: "", confirm: true } as const;

    await cluster().sendCommand({ ...create, name: "before" });
    await cluster().set("controller", "pool-default-size", "2");
    // The new value takes a moment to reach the controller.
    for (let attempt = 0; ; attempt++) {
      const response = await cluster().sendCommand({ ...create, name: `after${attempt}` });
      expect(response.type).toBe("commandDone");
      const settings = [...cluster().map.poolSettings.values()];
      if (settings.some(({ size }) => size === 2)) break;
    }
    const sizes = [...cluster().map.poolSettings.values()].map(({ size }) => size);
    expect(sizes[0]).toBe(1);
  });

  test("rejects an invalid command without changing the map", async () => {
    const before = await epochNow();
    const response = await cluster().sendCommand({ type: "poolRename", from: "befor", to: "x" });
    expect(response).toMatchObject({
      type: "rejected",
      code: "NOT_FOUND",
      message: expect.stringContaining('pool "befor" does not exist'),
    });
    expect(await epochNow()).toBe(before);
  });

  test("hands over to the next controller on SIGTERM", async () => {
    await cluster().addController("b");
    const leader = await cluster().activeController();
    await leader.kill("SIGTERM");
    const response = await cluster().sendCommand({ type: "flagSet", flags: ["noout"] });
    expect(response.type).toBe("commandDone");
    const records = await cluster().history();
    expect(records.at(-1)?.controller).toBe("controller.b");
  });
});

test("a monitor runs an embedded controller if it is configured to", async () => {
  const cluster = await TestCluster.start();
  onTestFinished(() => cluster.close());
  const [first] = await cluster.history();
  expect(first?.controller).toBe("controller.mon.1");
});
