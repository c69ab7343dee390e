/**
 * Runs controller and storeless OSD processes against Kelp's monitors and against Apache ZooKeeper.
 * Behavior must be identical.
 */

import { randomUUID } from "node:crypto";
import { afterEach, expect, test } from "vitest";
import { assertDefined } from "../../../cluster/base/assert.ts";
import { osdId } from "../../../cluster/base/ids.ts";
import type { OsdMap } from "../../../cluster/map/osd-map.ts";
import type { Command } from "../../../cluster/message/command.ts";
import type { ControllerMessage } from "../../../cluster/message/controller.ts";
import { TestCluster } from "../../harness/cluster/test-cluster.ts";
import { eachServer } from "../../interop/zookeeper/each-server.ts";

const CHANGES = 100;
const WORKERS = 5;
const TEST_MS = 120_000;
/** Longer than a coordinator election on a busy machine. */
const LONG_SESSION_MS = 30_000;

eachServer({ name: "a cluster", size: 3, tools: [] }, (ensemble) => {
  let cluster: TestCluster | undefined;
  afterEach(() => cluster?.close());

  async function start({
    controllers = ["a"],
    osds = 0,
    sessionTimeoutMs = undefined as number | undefined,
  } = {}): Promise<TestCluster> {
    const started = await TestCluster.start({
      coordinator: ensemble().connectString,
      sessionTimeoutMs,
    });
    cluster = started;
    for (const name of controllers) await started.addController(name);
    await Promise.all(Array.from({ length: osds }, (_, host) => started.addStubOsd(`h${host}`)));
    return started;
  }

  const upCount = ({ osds }: OsdMap): number => [...osds.values()].filter(({ up }) => up).length;

  test("marks a killed OSD down and then out", { timeout: TEST_MS }, async () => {
    const testCluster = await start({ osds: 3 });
    const victim = await testCluster.addStubOsd("h3");
    await testCluster.set("controller", "down-out-interval", "2s");
    await testCluster.until(
      "four OSDs are up and in",
      (map) => upCount(map) === 4 && [...map.reweights.values()].every(isIn),
    );
    await victim.kill("SIGKILL");
    const down = await testCluster.until("three OSDs are up", (map) => upCount(map) === 3);
    const [downOsd] = [...down.osds].find(([, { up }]) => !up) ?? [];
    const osd = assertDefined(downOsd, "the down OSD");
    const out = await testCluster.until(
      "the OSD is out",
      (map) => map.reweights.get(osd)?.weight === 0,
    );
    expect(out.osds.get(osd)?.weightBeforeOut).toBe(0x10000);
    expect(upCount(out)).toBe(3);
    const causes = (await testCluster.history()).flatMap((record) => record.causes);
    const cause = assertDefined(
      causes.find(({ what }) => what.startsWith(`osd.${osd} marked down`)),
      "the cause of the mark-down",
    );
    expect(cause.what).toMatch(/no session|connection refused|no heartbeat/);
  });

  test("applies every command exactly once when the controller is killed", {
    timeout: TEST_MS,
  }, async () => {
    const testCluster = await start({ controllers: ["a", "b"] });
    await testCluster.until("a map exists", ({ epoch }) => epoch >= 1);
    await testCluster.sendCommand({ type: "osdNew", uuid: randomUUID(), osd: osdId(0) });
    const responses = new Map<string, ControllerMessage>();
    const halfDone = createLatch();
    const killStarted = createLatch();
    const sendCommands = async (worker: number): Promise<void> => {
      for (let index = worker; index < CHANGES; index += WORKERS) {
        // The second half is sent while the controller is being killed.
        if (index === worker + CHANGES / 2) await killStarted.promise;
        const request = `${randomUUID()} ${index}`;
        responses.set(request, await testCluster.sendCommand(changeOf(index), request));
        if (responses.size === CHANGES / 2) halfDone.resolve();
      }
    };
    const requesting = Promise.all(
      Array.from({ length: WORKERS }, (_, worker) => sendCommands(worker)),
    );
    await halfDone.promise;
    const leader = await testCluster.activeController();
    killStarted.resolve();
    await leader.kill("SIGKILL");
    expect(responses.size).toBeLessThan(CHANGES);
    await requesting;
    expect(responses.size).toBe(CHANGES);

    const records = await testCluster.history();
    expect(records.map(({ epoch }) => epoch)).toEqual(records.map((_, index) => index + 1));
    const epochOf = new Map<string, number>();
    for (const { epoch, requests: ids } of records) {
      for (const id of ids) {
        expect(epochOf.has(id)).toBe(false);
        epochOf.set(id, epoch);
      }
    }
    for (const [request, response] of responses) {
      expect(response.type).toBe("commandDone");
      if (response.type !== "commandDone") continue;
      const done = epochOf.get(request);
      // Setting a flag that is already set needs no epoch; creating a pool always does.
      if (done !== undefined || isPool(request)) expect(done).toBe(response.epoch);
    }
    const { poolSettings } = await testCluster.until(
      "the last epoch arrives",
      ({ epoch }) => epoch === records.length,
    );
    expect(poolSettings.size).toBe(CHANGES / 2);
    expect(new Set(records.map(({ controller }) => controller)).size).toBe(2);
  });

  test("keeps publishing when the coordinator's leader is killed", {
    timeout: TEST_MS,
  }, async () => {
    const testCluster = await start({ osds: 3, sessionTimeoutMs: LONG_SESSION_MS });
    await testCluster.until("three OSDs are up", (map) => upCount(map) === 3);
    let index = 0;
    let isOver = false;
    const publishing = (async () => {
      while (!isOver) {
        index += 1;
        const response = await testCluster.sendCommand(flagOf(index));
        expect(response.type).toBe("commandDone");
      }
    })();
    await testCluster.until("epochs are being published", ({ epoch }) => epoch > 12);
    const leader = await ensemble().leader();
    await leader.kill();
    const { epoch: at } = testCluster.map;
    await testCluster.until("ten more epochs are published", ({ epoch }) => epoch > at + 10);
    isOver = true;
    await publishing;
    leader.start();
    await leader.untilServing();
    const records = await testCluster.history();
    expect(records.map(({ epoch }) => epoch)).toEqual(records.map((_, index) => index + 1));
    // No OSD was marked down, since heartbeats continued.
    expect(upCount(testCluster.map)).toBe(3);
    expect(
      records.flatMap(({ causes }) => causes).filter(({ what }) => / down/.test(what)),
    ).toEqual([]);
  });
});

/** Request IDs end with the command's index. */
function isPool(request: string): boolean {
  return Number(request.split(" ")[1]) % 2 === 0;
}

function isIn({ weight }: { readonly weight: number }): boolean {
  return weight > 0;
}

/** Every other command creates a pool, which would fail if it were applied twice. */
function changeOf(index: number): Command {
  if (index % 2 === 1) return flagOf(index);
  const settings = { pgNum: 1, size: 1, minSize: 1, application: "", confirm: true };
  return { type: "poolCreate", name: `pool${index}`, ...settings };
}

function flagOf(index: number): Command {
  const flags = ["noout"] as const;
  return index % 4 < 2 ? { type: "flagSet", flags } : { type: "flagUnset", flags };
}

function createLatch(): { readonly promise: Promise<void>; resolve(): void } {
  let resolve: () => void = () => {};
  const promise = new Promise<void>((callback) => {
    resolve = callback;
  });
  return { promise, resolve };
}
