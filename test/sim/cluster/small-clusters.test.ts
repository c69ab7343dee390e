/** Clusters of up to three hosts, with default timeouts and an automatic pool (invariants C21, C22). */
import { expect, test } from "vitest";
import type { ClusterClient } from "../../../client/cluster-client.ts";
import { osdId, type PeerName, peerName, poolId } from "../../../cluster/base/ids.ts";
import { loadConfig } from "../../../cluster/config/config.ts";
import { membersOf } from "../../../cluster/map/pg-interval.ts";
import { controllerConfig } from "../../../controller/daemon/controller-config.ts";
import { monitorName } from "../../../monitor/daemon/monitor.ts";
import { osdConfig } from "../../../osd/config/osd-config.ts";
import {
  connectZooKeeper,
  osdName,
  runController,
  sendCommand,
  startMonitors,
} from "../controller/daemons.ts";
import { type SimEnv, type SimNode, sleep } from "../engine/process.ts";
import { IS_LONG_RUN, runSeeds } from "../engine/seeds.ts";
import type { Simulation } from "../engine/simulation.ts";
import { clientAddressOf } from "../monitor/member.ts";
import { connect, waitForPool } from "./client.ts";
import { type OsdNode, runOsd } from "./daemons.ts";
import { createPools } from "./operator.ts";

const pool = poolId(1);
const PG_NUM = 8;
const MAX_WRITE_MS = 20_000;
/** Long enough for a mark-down, the readmission delay, and a contested boot. */
const FAULT_MS = 30_000;
/** A short PG log, so that new replicas need backfill. */
const OSD_SETTINGS = { ...loadConfig(osdConfig, {}).values, pgLogEntries: 2, pgLogExtraEntries: 0 };

/** Hosts are numbered from 1, and host N runs monitor N. The client reaches all of them. */
class SmallCluster {
  readonly #simulation: Simulation;
  readonly #streams;
  readonly #coordinator: string;
  readonly #nodes = new Map<PeerName, { host: number; node: SimNode }>();
  readonly #osds: OsdNode[] = [];
  #env!: SimEnv<never>;
  #client!: ClusterClient;
  #objectCount = 0;
  #isDone = false;

  constructor(simulation: Simulation, monitors: number[], story: Story) {
    const streams = simulation.streamNetwork({ maxSegmentBytes: 64 << 10, resetsOnReboot: true });
    this.#simulation = simulation;
    this.#streams = streams;
    this.#coordinator = monitors.map(clientAddressOf).join();
    const nodes = startMonitors(simulation, streams, monitors);
    for (const [index, node] of nodes.entries())
      this.#nodes.set(monitorName(index + 1), { host: index + 1, node });
    this.#start(0, peerName("client.1"), async (env) => {
      this.#env = env;
      // An uncaught ClusterError, such as a timeout, would only restart this process.
      await story(this)
        .then(() => this.#readAll())
        .catch((error: unknown) => simulation.reportCrash(error));
      this.#isDone = true;
    });
  }

  isConverged(): boolean {
    return this.#isDone;
  }

  #start(host: number, name: PeerName, boot: (env: SimEnv<never>) => Promise<void>): void {
    const node = this.#simulation.process<never>({ name, streams: this.#streams, boot });
    this.#nodes.set(name, { host, node });
  }

  addController(host: number): void {
    const settings = loadConfig(controllerConfig, {}).values;
    this.#start(host, peerName(`controller.${host}`), async (env) => {
      await runController(env, { coordinator: this.#coordinator, settings });
    });
  }

  addDisks(host: number, count: number): void {
    for (let added = 0; added < count; added++) {
      const osd = osdId(this.#osds.length);
      const disk = { diskCount: 0, usedRatio: 0 } as const;
      const osdNode = { osd, host: `h${host}`, running: undefined, ...disk };
      this.#osds.push(osdNode);
      this.#start(host, osdName(osd), (env) =>
        runOsd(env, {
          osdNode,
          coordinator: this.#coordinator,
          settings: OSD_SETTINGS,
          onCorruptStore: (_, error) => env.exit(error),
        }),
      );
    }
  }

  /** The host of each OSD that is down. */
  get down(): string[] {
    return this.#osds.flatMap(({ osd, host }) => (this.#client.map?.osds.get(osd)?.up ? [] : host));
  }

  async createPool(): Promise<void> {
    while (this.#osds.some(({ running }) => !running?.osd.isUp)) await sleep(this.#env, 100);
    this.#client = connect(this.#env, this.#coordinator);
    const settings = { name: "data", pgNum: PG_NUM, application: "", confirm: false };
    await createPools(this.#env, this.#coordinator, [{ type: "poolCreate", ...settings }]);
    await waitForPool(this.#env, this.#client, "data");
  }

  async waitForSize(size: number): Promise<void> {
    while (this.#client.map?.poolSettings.get(pool)?.size !== size) await sleep(this.#env, 10);
  }

  async markOut(...ids: number[]): Promise<void> {
    const client = connectZooKeeper(this.#env, this.#coordinator);
    const response = await sendCommand(this.#env, client, { type: "osdOut", osds: ids.map(osdId) });
    expect(response.type).toBe("commandDone");
  }

  /** Writes new objects, each of which contains its name. */
  async write(count = PG_NUM): Promise<void> {
    const writes = Array.from({ length: count }, async () => {
      const object = `${this.#objectCount++}`;
      const options = { data: Buffer.from(object), timeoutMs: MAX_WRITE_MS };
      await this.#client.operate(
        { pool, object },
        [{ type: "writeFull", length: object.length }],
        options,
      );
    });
    await Promise.all(writes);
    await sleep(this.#env, 2_000);
  }

  async #readAll(): Promise<void> {
    for (let index = 0; index < this.#objectCount; index++) {
      const object = `${index}`;
      const result = await this.#client.operate({ pool, object }, [
        { type: "read", offset: 0, length: 8 },
      ]);
      expect(result.type === "done" && Buffer.from(result.data).toString()).toBe(object);
    }
  }

  /** Writes until every PG is clean with these settings, on this many hosts. */
  async writeUntil(size: number, minSize: number, hostCount: number): Promise<void> {
    const countFinished = () =>
      this.#osds
        .flatMap(({ running }) => [...(running?.osd.pgs ?? [])])
        .filter(({ primary, mapping }) => {
          const hosts = mapping
            ? membersOf(mapping.acting).map((osd) => this.#osds[osd]?.host)
            : [];
          const isSpread = hosts.length === size && new Set(hosts).size === hostCount;
          return primary?.isClean && mapping?.minSize === minSize && isSpread;
        }).length;
    while (this.down.length > 0 || countFinished() < PG_NUM) await this.write();
  }

  /** Writes during a fault, and checks that no OSD boots and exactly one storage host goes down. */
  async endure(): Promise<void> {
    const listBoots = () => this.#osds.map(({ osd }) => this.#client.map?.osds.get(osd)?.upFrom);
    const before = listBoots();
    const endMs = this.#env.clock.nowMs() + FAULT_MS;
    while (this.#env.clock.nowMs() < endMs) await this.write();
    expect(listBoots()).toEqual(before);
    const hosts = this.#osds.map(({ host }) => host);
    expect(this.down).toEqual(hosts.filter((host) => host === (this.down[0] ?? "h1")));
  }

  /** Cuts only the link between hosts 1 and 2. Returns a function that restores it. */
  partition(): () => void {
    const hostOf = (name: PeerName) => this.#nodes.get(name)?.host;
    this.#streams.addRule({
      name: "h1 - h2",
      action: "drop",
      matches: ({ from, to }) => [hostOf(from), hostOf(to)].sort().join() === "1,2",
    });
    return () => this.#streams.heal();
  }

  /** Returns a function that restores the power. */
  powerOff(target: number): () => void {
    const nodes = [...this.#nodes.values()].filter(({ host }) => host === target);
    for (const { node } of nodes) node.crash("silence");
    return () => {
      for (const { node } of nodes) node.start();
    };
  }
}

type Story = (cluster: SmallCluster) => Promise<void>;

function simulate(monitors: number[], story: Story) {
  const scenario = {
    name: "small-cluster",
    description: "up to three hosts",
    tolerates: [],
    faultPhaseMs: { min: 1, max: 1 },
    convergeMs: 150_000,
    build: (simulation: Simulation) => new SmallCluster(simulation, monitors, story),
  };
  return runSeeds(() => scenario, IS_LONG_RUN ? [2, 3] : [1]);
}

test.each([
  { disks: [4, 2, 2], sizes: [3, 4, 3], minSizes: [2, 2, 2] },
  { disks: [4, 1, 1], sizes: [3, 3, 3], minSizes: [2, 2, 2] },
  { disks: [1, 1, 1], sizes: [1, 2, 3], minSizes: [1, 1, 2] },
])("grows under writes as hosts with $disks disks join", async ({ disks, sizes, minSizes }) => {
  await simulate([1], async (cluster) => {
    cluster.addController(1);
    for (const [index, count] of disks.entries()) {
      cluster.addDisks(index + 1, count);
      if (index === 0) await cluster.createPool();
      await cluster.write(4 * PG_NUM);
      await cluster.writeUntil(sizes[index] ?? 0, minSizes[index] ?? 0, index + 1);
    }
  });
});

test("OSDs that are marked out keep serving while their data has nowhere to go", async () => {
  await simulate([1], async (cluster) => {
    cluster.addController(1);
    cluster.addDisks(1, 3);
    await cluster.createPool();
    await cluster.write(4 * PG_NUM);
    await cluster.markOut(0, 1);
    for (let round = 0; round < 3; round++) await cluster.write();
  });
});

test.runIf(IS_LONG_RUN).each([1, 2, 3])(
  "host %i loses power twice while a pool spreads to a third host",
  async (host) => {
    await simulate([1, 2, 3], async (cluster) => {
      cluster.addController(host);
      for (const each of [1, 2]) cluster.addDisks(each, 2);
      await cluster.createPool();
      cluster.addController((host % 3) + 1);
      await cluster.write(16 * PG_NUM);
      cluster.addDisks(3, 1);
      await cluster.waitForSize(3);
      for (let round = 0; round < 2; round++) {
        const powerOn = cluster.powerOff(host);
        await cluster.write();
        powerOn();
        await cluster.write();
      }
      await cluster.writeUntil(3, 2, 3);
    });
  },
);

/** Host 3 is the witness. Runs the story between two clean states. */
function simulatePair(first: number, second: number, controllerHost: number, story: Story) {
  return simulate([1, 2, 3], async (cluster) => {
    cluster.addController(controllerHost);
    cluster.addDisks(1, first);
    cluster.addDisks(2, second);
    await cluster.createPool();
    for (const host of [1, 2, 3]) if (host !== controllerHost) cluster.addController(host);
    const size = Math.min(first, 2) + Math.min(second, 2);
    const settle = () => cluster.writeUntil(size, size === 4 ? 2 : 1, 2);
    await settle();
    await story(cluster);
    await settle();
  });
}

const PAIRS = [
  [2, 3, 1],
  [2, 2, 3],
  [1, 1, 1],
  [1, 3, 1],
  [3, 1, 1],
  [1, 3, 3],
  [4, 4, 3],
] as const;

test.each(PAIRS.slice(0, IS_LONG_RUN ? undefined : 2))(
  "one side of a partition keeps serving, with %i and %i disks and the controller on host %i",
  async (first, second, controllerHost) => {
    await simulatePair(first, second, controllerHost, async (cluster) => {
      const heal = cluster.partition();
      await cluster.endure();
      heal();
    });
  },
);

test("the larger host loses power, and returns outdated and partitioned from the other", async () => {
  await simulatePair(2, 1, 3, async (cluster) => {
    const powerOn = cluster.powerOff(1);
    await cluster.write(4 * PG_NUM);
    const heal = cluster.partition();
    powerOn();
    await cluster.endure();
    heal();
  });
});
