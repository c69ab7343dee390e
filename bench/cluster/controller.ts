/**
 * Controller latencies on Kelp's monitors and on Apache ZooKeeper: map publication to many
 * subscribers, controller failover, and detection of a killed OSD. Also the duration of a balancer
 * round on a large map, and how long it blocks the event loop.
 */

import { monitorEventLoopDelay } from "node:perf_hooks";
import { setTimeout as delay } from "node:timers/promises";
import { SILENT_LOG } from "../../cluster/base/log.ts";
import { MapSubscription } from "../../cluster/coordination/map-subscription.ts";
import type { OsdMap } from "../../cluster/map/osd-map.ts";
import type { ZooKeeperClient } from "../../cluster/zookeeper/client/client.ts";
import { applyBalancerPlan } from "../../controller/commands/balancer-plan.ts";
import { BalancerThread, buildBalanceTask } from "../../controller/daemon/balancer-worker.ts";
import { buildOsdMap } from "../../test/cluster/map/osd-map-fixture.ts";
import { Ensemble } from "../../test/harness/cluster/ensemble.ts";
import {
  APACHE_AS_SHIPPED,
  BENCH_SETTINGS,
  checkApacheInstalled,
  KELP,
  type ServerKind,
} from "../../test/harness/cluster/server-kind.ts";
import { SESSION_TIMEOUT_MS, TestCluster } from "../../test/harness/cluster/test-cluster.ts";
import {
  type Bench,
  type Measurement,
  type Progress,
  type Scale,
  summarize,
} from "../support/bench.ts";

const SIZES = {
  full: {
    monitorCount: 3,
    subscriberCount: 100,
    changeCount: 100,
    killCount: 3,
    osdCount: 10_000,
    pgCount: 100_000,
  },
  tiny: {
    monitorCount: 1,
    subscriberCount: 3,
    changeCount: 3,
    killCount: 1,
    osdCount: 64,
    pgCount: 256,
  },
} as const;
type Sizes = (typeof SIZES)[Scale];

const MAX_PUBLISH_MS = 30;
const MAX_DOWN_MS = 6_000;
/** Apache ZooKeeper rounds session expiry up to a tick. */
const APACHE_TICK_MS = 2_000;
const MAX_BALANCE_MS = 30_000;
const MAX_STALL_MS = 50;

export const controllerBench: Bench = {
  name: "controller",
  about: "map publication, controller failover, OSD failure detection and balancer rounds",
  async run(scale, progress) {
    const measurements: Measurement[] = [];
    for (const kind of scale === "tiny" ? [KELP] : [KELP, APACHE_AS_SHIPPED]) {
      if (kind !== KELP && checkApacheInstalled() !== undefined) continue;
      measurements.push(...(await measureCoordinator(kind, SIZES[scale], progress)));
    }
    progress("running a balancer round");
    // Worker threads need compiled files, and the tiny scale runs from source.
    if (scale === "full") measurements.push(...(await measureBalancerRound(SIZES[scale])));
    return measurements;
  },
};

async function measureCoordinator(
  kind: ServerKind,
  size: Sizes,
  progress: Progress,
): Promise<Measurement[]> {
  const { KELP_BENCH_DIR: parent } = process.env;
  const ensemble = await Ensemble.start({
    kind,
    size: size.monitorCount,
    settings: BENCH_SETTINGS,
    parent,
  });
  const cluster = await TestCluster.start({ coordinator: ensemble.connectString });
  const slackMs = kind === KELP ? 0 : 2 * APACHE_TICK_MS;
  try {
    progress(`${kind.name}: publishing`);
    await cluster.addController("a");
    const publish = await measurePublishTimes(cluster, size);
    progress(`${kind.name}: killing an OSD`);
    const markDownTimes = await measureMarkDownTimes(cluster, size);
    progress(`${kind.name}: killing the controller`);
    const failoverTimes = await measureFailoverTimes(cluster, size);
    return [
      {
        what: `${kind.name}: command to last of ${size.subscriberCount} subscribers, p50`,
        ...summarize(publish),
        unit: "ms",
        atMost: MAX_PUBLISH_MS,
      },
      {
        what: `${kind.name}: kill -9 of an OSD to down`,
        ...summarize(markDownTimes),
        unit: "ms",
        atMost: MAX_DOWN_MS + slackMs,
      },
      {
        what: `${kind.name}: kill -9 of the controller to the next change`,
        ...summarize(failoverTimes),
        unit: "ms",
        atMost: SESSION_TIMEOUT_MS + slackMs + 1_000,
      },
    ];
  } finally {
    await cluster.close();
    await ensemble.close();
  }
}

async function measurePublishTimes(cluster: TestCluster, size: Sizes): Promise<number[]> {
  const subscribers = Array.from({ length: size.subscriberCount }, () => new Subscriber(cluster));
  await cluster.until("a map exists", ({ epoch }) => epoch >= 1);
  const times: number[] = [];
  for (let change = 0; change < size.changeCount; change++) {
    const startMs = performance.now();
    const type = change % 2 === 0 ? "flagSet" : "flagUnset";
    const { epoch } = await cluster.runCommand({ type, flags: ["noscrub"] });
    const receiveTimes = await Promise.all(
      subscribers.map((subscriber) => subscriber.waitForEpoch(epoch)),
    );
    times.push(Math.max(...receiveTimes) - startMs);
  }
  await Promise.all(subscribers.map((subscriber) => subscriber.close()));
  return times;
}

class Subscriber {
  readonly #client: ZooKeeperClient;
  readonly #subscription: MapSubscription;
  readonly #receivedAtMs = new Map<number, number>();
  #wake: () => void = () => {};

  constructor(cluster: TestCluster) {
    this.#client = cluster.openSession();
    this.#subscription = new MapSubscription({
      client: this.#client,
      log: SILENT_LOG,
      onMap: (map: OsdMap) => {
        this.#receivedAtMs.set(map.epoch, performance.now());
        this.#wake();
      },
      onFailure: () => {},
    });
  }

  /** Resolves with the time at which the subscriber received the epoch. */
  async waitForEpoch(epoch: number): Promise<number> {
    for (;;) {
      const receivedAtMs = this.#receivedAtMs.get(epoch);
      if (receivedAtMs !== undefined) return receivedAtMs;
      await new Promise<void>((resolve) => {
        this.#wake = resolve;
      });
    }
  }

  async close(): Promise<void> {
    await this.#subscription.stop();
    await this.#client.close();
  }
}

async function measureMarkDownTimes(cluster: TestCluster, { killCount }: Sizes): Promise<number[]> {
  let runningCount = killCount + 3;
  const osds = await Promise.all(
    Array.from({ length: runningCount }, (_, host) => cluster.addStubOsd(`h${host}`)),
  );
  const times: number[] = [];
  for (const victim of osds.slice(0, killCount)) {
    await cluster.until("the running OSDs are up", (map) => upCount(map) === runningCount);
    const startMs = performance.now();
    await victim.kill("SIGKILL");
    runningCount -= 1;
    await cluster.until("the killed OSD is down", (map) => upCount(map) === runningCount);
    times.push(performance.now() - startMs);
  }
  return times;
}

async function measureFailoverTimes(cluster: TestCluster, { killCount }: Sizes): Promise<number[]> {
  const times: number[] = [];
  for (let round = 0; round < killCount; round++) {
    await cluster.addController(`next${round}`);
    // A controller joins the election shortly after it starts listening.
    await delay(500);
    const leader = await cluster.activeController();
    const startMs = performance.now();
    await leader.kill("SIGKILL");
    await cluster.sendCommand({
      type: round % 2 === 0 ? "flagSet" : "flagUnset",
      flags: ["noout"],
    });
    times.push(performance.now() - startMs);
  }
  return times;
}

function upCount({ osds }: OsdMap): number {
  return [...osds.values()].filter(({ up }) => up).length;
}

async function measureBalancerRound({ osdCount, pgCount }: Sizes): Promise<Measurement[]> {
  const map = buildOsdMap(
    { racks: Math.ceil(osdCount / 400), hosts: 20, osds: Math.min(20, osdCount) },
    { pools: [{ pgNum: pgCount, size: 3, minSize: 2 }] },
  );
  const pool = new BalancerThread();
  const loop = monitorEventLoopDelay({ resolution: 1 });
  try {
    loop.enable();
    const startMs = performance.now();
    const changes = await pool.run(buildBalanceTask(map));
    const durationMs = performance.now() - startMs;
    applyBalancerPlan(map, map, changes);
    // Let the delay monitor sample the current event-loop turn.
    await delay(10);
    loop.disable();
    const pgs = `${map.osds.size} OSDs, ${pgCount} PGs, ${changes.set.length} changes`;
    return [
      { what: `balancer round: ${pgs}`, value: durationMs, unit: "ms", atMost: MAX_BALANCE_MS },
      {
        what: "longest event-loop stall during the round",
        value: loop.max / 1e6,
        unit: "ms",
        atMost: MAX_STALL_MS,
      },
    ];
  } finally {
    await pool.close();
  }
}
