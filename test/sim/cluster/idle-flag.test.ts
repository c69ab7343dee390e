/** The controller publishes the idle flag from the reports of real OSDs. */
import { expect, test } from "vitest";
import { peerName, poolId } from "../../../cluster/base/ids.ts";
import { IDLE_PATH } from "../../../cluster/coordination/paths.ts";
import { connectZooKeeper } from "../controller/daemons.ts";
import { type SimEnv, sleep } from "../engine/process.ts";
import { runSeeds } from "../engine/seeds.ts";
import type { Simulation } from "../engine/simulation.ts";
import { connect, waitForPool } from "./client.ts";
import { SINGLE_MONITOR, startSingleMonitorCluster } from "./daemons.ts";
import { createPools } from "./operator.ts";

/** Returns whether the flag exists shortly after a write, a minute later, and after another write. */
async function observeFlag(env: SimEnv<never>): Promise<boolean[]> {
  const [client, zookeeper] = [connect(env, SINGLE_MONITOR), connectZooKeeper(env, SINGLE_MONITOR)];
  const settings = { name: "data", pgNum: 1, application: "test", confirm: false };
  await createPools(env, SINGLE_MONITOR, [{ type: "poolCreate", ...settings }]);
  await waitForPool(env, client, "data");
  const write = (object: string) =>
    client.operate({ pool: poolId(1), object }, [{ type: "writeFull", length: 1 }], {
      data: Uint8Array.of(1),
    });
  const existsAfter = async (delayMs: number) => {
    await sleep(env, delayMs);
    return (await zookeeper.exists(IDLE_PATH)) !== undefined;
  };
  await write("a");
  const flags = [await existsAfter(10_000), await existsAfter(60_000)];
  await write("b");
  return [...flags, await existsAfter(10_000)];
}

test("the flag appears after a time without writes, and disappears with the next one", async () => {
  let flags: boolean[] | undefined;
  const build = (simulation: Simulation) => {
    const streams = simulation.streamNetwork({ maxSegmentBytes: 64 << 10, resetsOnReboot: true });
    startSingleMonitorCluster(simulation, streams, { osdCount: 4 });
    const boot = async (env: SimEnv<never>) => {
      flags = await observeFlag(env);
    };
    simulation.process<never>({ name: peerName("client.1"), streams, boot });
    return { isConverged: () => flags !== undefined };
  };
  const limits = { faultPhaseMs: { min: 1, max: 1 }, convergeMs: 300_000 };
  const scenario = { name: "idle-flag", description: "a write, and a pause", tolerates: [], build };
  await runSeeds(() => ({ ...scenario, ...limits }), [1]);
  expect(flags).toEqual([false, true, false]);
});
