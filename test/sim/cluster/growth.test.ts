/**
 * Counts the work per item of a simulated cluster, before and after a bucket grows a hundredfold.
 * The OSDs run the on-disk store without a cache. LevelDB is simulated, so compactions do not count.
 */
import { randomBytes } from "node:crypto";
import { expect, test } from "vitest";
import type { ClusterClient } from "../../../client/cluster-client.ts";
import { forEachConcurrently } from "../../../cluster/base/concurrency.ts";
import { peerName } from "../../../cluster/base/ids.ts";
import { Semaphore } from "../../../cluster/base/waiters.ts";
import { JobAlerts } from "../../../cluster/jobs/job-alerts.ts";
import { type KeyValue, type KvStore, writeSize } from "../../../cluster/kv/store.ts";
import type { PgId } from "../../../cluster/map/pg-id.ts";
import { S3Checker } from "../../../gateway/check/checker.ts";
import { expireHistory } from "../../../gateway/history/expiry.ts";
import { collectUnpinned } from "../../../gateway/store/collector.ts";
import type { GatewayPools } from "../../../gateway/store/pools.ts";
import { openLevelObjectStore } from "../../../osd/store/level-object-store.ts";
import {
  assembleGateway,
  callerTo,
  createUserIndex,
  KEYRING,
} from "../../gateway/http/assembled-gateway.ts";
import { createMemoryMarker } from "../../gateway/store/fake-cluster.ts";
import { createCheckContext } from "../../harness/check-context.ts";
import { STORE_PATH, simPlatform } from "../../osd/store/sim-platform.ts";
import { connectZooKeeper, poolCreateCommand, sendCommand } from "../controller/daemons.ts";
import { type SimEnv, type SimNode, sleep } from "../engine/process.ts";
import { runSimulation, type Simulation, type Workload } from "../engine/simulation.ts";
import { connect, waitForPool } from "./client.ts";
import {
  CONTROLLER_SETTINGS,
  hasJoined,
  type OsdNode,
  SINGLE_MONITOR,
  startSingleMonitorCluster,
} from "./daemons.ts";
import { createPools } from "./operator.ts";

const SMALL = 10;
const LARGE = 100 * SMALL;
/** Just too large to be stored in the index. */
const BODY = Buffer.alloc(17_000);
const HISTORY_MS = 30_000;

/** Operations are the OSDs' requests, lookups and scans. Bytes are those of files and databases. */
type Costs = Record<"operations" | "seeks" | "bytes", number>;

test("no cost per item doubles over a hundredfold growth", { timeout: 300_000 }, async () => {
  const [small, large] = [await measureCosts(SMALL), await measureCosts(LARGE)];
  for (const [work, costs] of small) {
    expect(costs.operations, work).toBeGreaterThan(0);
    for (const name of ["operations", "seeks", "bytes"] as const) {
      // Any cost may grow by one in the whole sample, such as the seek when a journal wraps around.
      const limit = Math.max(2 * costs[name], costs[name] + 1.5 / SMALL);
      expect.soft(large.get(work)?.[name], `${name} of ${work}`).toBeLessThan(limit);
    }
  }
});

async function measureCosts(count: number): Promise<Map<string, Costs>> {
  const cluster = new MeteredCluster();
  const { outcome, reason } = await runSimulation(1, {
    name: "growth",
    description: "costs at one size",
    tolerates: [],
    faultPhaseMs: { min: 1, max: 1 },
    convergeMs: 3_600_000,
    build: (simulation) => cluster.build(simulation, (env) => runWorkload(env, cluster, count)),
  });
  expect({ outcome, reason }).toEqual({ outcome: "passed", reason: "" });
  return cluster.costs;
}

async function runWorkload(env: SimEnv<never>, cluster: MeteredCluster, count: number) {
  const { clock, log } = env;
  await sleep(env, 5_000);
  const commands = ["index", "data"].map((name) => ({
    ...poolCreateCommand(name, 1, 1),
    minSize: 1,
  }));
  await createPools(env, SINGLE_MONITOR, commands);
  const client = connect(env, SINGLE_MONITOR);
  const pools = {
    index: await waitForPool(env, client, "index"),
    data: await waitForPool(env, client, "data"),
  };
  const parts = { client, clock, log, pools, pool: pools.index, marker: createMemoryMarker() };
  const gateway = assembleGateway({
    ...parts,
    name: "gateway",
    users: createUserIndex({ alice: "" }),
    reservedIds: 1_000,
    readDefaultHistory: async () => HISTORY_MS,
  });
  const alice = callerTo(gateway, "alice");
  const keys = Array.from({ length: count }, (_, at) => `${LARGE + at}`);
  const sample = keys.filter((_, at) => at % (count / SMALL) === 0);
  const send = (
    some: string[],
    inFlight: number,
    request: (key: string) => ReturnType<typeof alice.get>,
  ) =>
    forEachConcurrently(some, new Semaphore(inFlight), async (key) => {
      expect((await request(key)).outcome).toMatch(/^20/);
    });
  const put = (key: string) => alice.put(`/bucket/${key}`, BODY);
  const expire = async (): Promise<number> => {
    const historyClock = {
      runningMs: HISTORY_MS,
      steps: [{ runningMs: 0, wallMs: Math.floor(clock.wallMs()) }],
    };
    const options = { ...gateway, ...parts, historyClock, alerts: new JobAlerts() };
    await expireHistory(options, new AbortController().signal);
    let versions = 0;
    await collectUnpinned({ ...options, onDeleted: () => versions++ }, async () => new Set());
    return versions;
  };
  const waitForPgs = (isDone: (status: PgStatus) => boolean) => pollPgs(env, client, pools, isDone);
  const isClean = ({ state }: PgStatus) => state === "active+clean";

  await alice.put("/bucket");
  await send(keys, 32, put);
  await sleep(env, 2 * HISTORY_MS);
  await expire();
  // The logs of both sizes must be full, and the client's saved results must have expired.
  await send(Array.from({ length: 10 }, () => sample).flat(), 1, put);
  await sleep(env, 2 * HISTORY_MS);
  await expire();

  await cluster.stopOsds();
  await cluster.measure("start and peering", 1, async () => {
    cluster.startOsds();
    await waitForPgs(isClean);
  });
  const shuffled = sample.toReversed();
  await cluster.measure("GET", SMALL, () =>
    send(shuffled, 1, (key) => alice.get(`/bucket/${key}`)),
  );
  await cluster.measure("LIST", SMALL, () =>
    send(shuffled, 1, (key) => alice.get(`/bucket?marker=${key}&max-keys=2`)),
  );
  await cluster.measure("PUT", SMALL, () => send(shuffled, 1, put));
  await sleep(env, 2 * HISTORY_MS);
  await cluster.measure("history expiry", SMALL, async () => expect(await expire()).toBe(SMALL));
  await cluster.measure("idle jobs", 1, expire);
  await cluster.measure("check", count, async () => {
    const context = createCheckContext(client);
    const checker = new S3Checker({ ...parts, keyring: KEYRING, randomBytes });
    for await (const subject of checker.listSubjects(context))
      await checker.check(subject, context);
    expect(context.findings).toEqual([]);
  });
  for (const command of ["scrub", "deep-scrub"] as const) {
    await cluster.measure(command, count, async () => {
      for (const pg of listPgs(pools)) await client.commandPg(pg, command);
      await waitForPgs(({ isScrubRequested }) => !isScrubRequested);
    });
  }
  await cluster.measure("rebuild", count, async () => {
    const zookeeper = connectZooKeeper(env, SINGLE_MONITOR);
    for (const name of Object.keys(pools))
      await sendCommand(env, zookeeper, {
        type: "poolSet",
        name,
        size: 2,
        minSize: 1,
        confirm: true,
      });
    await waitForPgs((status) => isClean(status) && status.acting.length === 2);
  });
  await cluster.measure("DELETE", SMALL, () =>
    send(shuffled, 1, (key) => alice.delete(`/bucket/${key}`)),
  );
}

interface PgStatus {
  readonly state: string;
  readonly acting: readonly number[];
  readonly isScrubRequested: boolean;
}

function listPgs({ index, data }: GatewayPools): PgId[] {
  return [index, data].map((pool) => ({ pool, seed: 0 }));
}

async function pollPgs(
  env: SimEnv<never>,
  client: ClusterClient,
  pools: GatewayPools,
  isDone: (status: PgStatus) => boolean,
) {
  for (const pg of listPgs(pools))
    while (!isDone(JSON.parse(await client.describePg(pg)))) await sleep(env, 1_000);
}

class MeteredCluster {
  readonly costs = new Map<string, Costs>();
  readonly #totals = { operations: 0, bytes: 0 };
  #osds = new Map<OsdNode, SimNode>();

  build(simulation: Simulation, workload: (env: SimEnv<never>) => Promise<void>): Workload {
    const streams = simulation.streamNetwork({ maxSegmentBytes: 1 << 20 });
    this.#osds = startSingleMonitorCluster(simulation, streams, {
      osdCount: 4,
      controllerSettings: {
        ...CONTROLLER_SETTINGS,
        balancer: "off",
        autoscaler: "off",
        downOutInterval: 600_000,
      },
      openStore: (env, osdNode) => this.#openStore(env, osdNode),
      wrapHandler: (_, handler) => ({
        receive: (received) => handler.receive(received),
        handleRequest: (received, context) => {
          this.#totals.operations += 1;
          return handler.handleRequest(received, context);
        },
      }),
    }).osds;
    let isDone = false;
    const boot = async (env: SimEnv<never>) => {
      await workload(env);
      isDone = true;
    };
    simulation.process<never>({ name: peerName("client.gateway"), streams, boot });
    return { isConverged: () => isDone };
  }

  async stopOsds(): Promise<void> {
    for (const [{ running }, node] of this.#osds) {
      await running?.osd.close();
      await running?.store.close();
      node.crash("reset");
    }
  }

  startOsds(): void {
    for (const node of this.#osds.values()) node.start();
  }

  /** Includes the work that the OSDs have deferred. */
  async measure(name: string, items: number, work: () => Promise<unknown>): Promise<void> {
    const before = this.#readTotals();
    await work();
    for (const { running } of this.#osds.keys()) await running?.store.sweep();
    const costs = this.#readTotals();
    for (const cost of Object.keys(costs) as (keyof Costs)[])
      costs[cost] = (costs[cost] - before[cost]) / items;
    this.costs.set(name, costs);
  }

  #readTotals(): Costs {
    const totals = { seeks: 0, ...this.#totals };
    for (const { disk } of this.#osds.values()) {
      const { seeks, bytesRead, bytesWritten } = disk.files.costs;
      totals.seeks += seeks;
      totals.bytes += bytesRead + bytesWritten;
    }
    return totals;
  }

  #openStore(env: SimEnv<never>, osd: OsdNode) {
    const parts = {
      vfs: env.mountFiles(),
      clock: env.clock,
      store: countWork(env.store, this.#totals),
    };
    return openLevelObjectStore({
      directory: STORE_PATH,
      platform: simPlatform(parts, { maxPartitionBytes: 1 << 20, journalBytes: 64 << 10 }),
      memory: { cacheBytes: 0, metaBufferBytes: 0 },
      create: !hasJoined(osd),
    });
  }
}

function countWork(store: KvStore, totals: Omit<Costs, "seeks">): KvStore {
  const countBytes = <Part extends Uint8Array | undefined>(part: Part): Part => {
    totals.bytes += part?.byteLength ?? 0;
    return part;
  };
  const countEntry = ([key, value]: KeyValue): KeyValue => [countBytes(key), countBytes(value)];
  async function* countEntries(entries: AsyncIterable<KeyValue>) {
    for await (const entry of entries) yield countEntry(entry);
  }
  const counted = (operations = 1): KvStore => {
    totals.operations += operations;
    return store;
  };
  return {
    get: (key) => counted().get(key).then(countBytes),
    getMany: async (keys) => (await counted(keys.length).getMany(keys)).map(countBytes),
    getRange: async (range) => (await counted().getRange(range)).map(countEntry),
    iterate: (range) => countEntries(counted().iterate(range)),
    batch(writes, options) {
      for (const write of writes) totals.bytes += writeSize(write);
      return counted().batch(writes, options);
    },
    close: () => store.close(),
  };
}
