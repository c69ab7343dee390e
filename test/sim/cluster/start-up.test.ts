/** The production start-up code runs in the simulator, where the seed determines all that it does. */
import { expect, test } from "vitest";
import { utf8 } from "../../../cluster/base/bytes.ts";
import { peerName } from "../../../cluster/base/ids.ts";
import { loadConfig } from "../../../cluster/config/config.ts";
import { initCluster } from "../../../cluster/coordination/cluster-node.ts";
import { Shutdown } from "../../../cluster/runtime/shutdown.ts";
import { buildBalanceTask, work } from "../../../controller/daemon/balancer-worker.ts";
import { startController } from "../../../controller/daemon/start-controller.ts";
import { parseZooCfg } from "../../../monitor/config/zoo-cfg.ts";
import { startMonitor } from "../../../monitor/daemon/start-monitor.ts";
import { osdConfig } from "../../../osd/config/osd-config.ts";
import { memoryDisk } from "../../../osd/daemon/osd-disk.ts";
import { startOsd } from "../../../osd/daemon/start-osd.ts";
import { uuidOf } from "../../harness/uuid-of.ts";
import { connectZooKeeper, KEYRING, poolCreateCommand, withRetry } from "../controller/daemons.ts";
import { machineOf, type SimEnv } from "../engine/process.ts";
import { runSimulation, type Simulation, type Workload } from "../engine/simulation.ts";
import { connect, waitForPool } from "./client.ts";
import { createPools } from "./operator.ts";

const MONITOR = { host: "mon.1", port: 2181 };
const COORDINATOR = `${MONITOR.host}:${MONITOR.port}`;

test("a cluster starts and stores an object, with the same trace for the same seed", async () => {
  const scenario = {
    name: "start-up",
    description: "the production start-up code",
    tolerates: [],
    faultPhaseMs: { min: 1, max: 1 },
    build,
  };
  const first = await runSimulation(1, scenario);
  expect(first).toMatchObject({ outcome: "passed", reason: "" });
  expect((await runSimulation(1, scenario)).digest).toBe(first.digest);
  expect((await runSimulation(2, scenario)).digest).not.toBe(first.digest);
});

function build(simulation: Simulation): Workload {
  const streams = simulation.streamNetwork({ maxSegmentBytes: 64 << 10 });
  const start = (name: string, boot: (env: SimEnv<never>) => Promise<unknown>): void => {
    const process = { name: peerName(name), streams };
    simulation.process<never>({ ...process, boot: async (env) => void (await boot(env)) });
  };
  start(MONITOR.host, bootMonitor);
  start("controller.1", bootController);
  for (const id of [0, 1, 2]) start(`osd.${id}`, (env) => bootOsd(env, id));
  let isStored = false;
  start("client.1", async (env) => {
    const client = connectZooKeeper(env, COORDINATOR);
    await withRetry(env, () => initCluster(client, { id: "simulated", wallMs: 1 }));
    await createPools(env, COORDINATOR, [poolCreateCommand("data", 4)]);
    const cluster = connect(env, COORDINATOR);
    const pool = await waitForPool(env, cluster, "data");
    const steps = [{ type: "writeFull", length: 4 }] as const;
    const result = await cluster.operate({ pool, object: "a" }, steps, { data: utf8("data") });
    isStored = result.type === "done";
  });
  return { isConverged: () => isStored };
}

function daemonOptions(env: SimEnv<never>) {
  const { log, exit: fail } = env;
  const session = { coordinator: COORDINATOR, keyring: KEYRING, sessionTimeoutMs: 10_000 };
  return {
    ...session,
    machine: machineOf(env),
    version: "0",
    log,
    shutdown: new Shutdown(log),
    fail,
  };
}

function bootMonitor(env: SimEnv<never>) {
  const cfg = parseZooCfg({ path: "zoo.cfg", text: "dataDir=/nowhere\nclientPort=2181\n" });
  return startMonitor({
    ...daemonOptions(env),
    config: { cfg, member: { id: 1, client: MONITOR } },
    store: env.store,
    memoryBudgetBytes: 64 << 20,
    processInfo: {
      runtime: "the simulator",
      hostName: env.name,
      listEnvironment: () => [],
      sample: async () => ({ dataBytes: 0, openFileCount: 0 }),
    },
  });
}

function bootController(env: SimEnv<never>) {
  return startController({
    ...daemonOptions(env),
    name: "1",
    listen: `${env.name}:0`,
    balance: async (map, request) => work(buildBalanceTask(map, request)),
  });
}

function bootOsd(env: SimEnv<never>, id: number) {
  return startOsd({
    ...daemonOptions(env),
    disk: memoryDisk(env.name, { uuid: uuidOf(id), totalBytes: 2 ** 40 }),
    listen: `${env.name}:0`,
    heartbeatListen: `${env.name}:0`,
    host: `host${id}`,
    deviceClass: "",
    config: loadConfig(osdConfig, {}),
  });
}
