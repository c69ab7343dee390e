/** The scenario of the scale benchmark: an election, normal operation, a rack failure, balancing. */
import { setFlagsFromString } from "node:v8";
import { runInNewContext } from "node:vm";
import { assert } from "../../cluster/base/assert.ts";
import { pgState } from "../../cluster/map/pg-state.ts";
import { MAX_PG_COUNT } from "../../cluster/map/validate.ts";
import { encodeCheckpoint } from "../../osd/daemon/map-store.ts";
import { osdCountOf, type Tree } from "../../test/cluster/map/placement-fixture.ts";
import type { Progress } from "../support/bench.ts";
import { POOL_SIZE } from "./pg-model.ts";
import { Site } from "./site.ts";

const REPLICAS_PER_OSD = 100;
/** Every OSD sends one full statistics report in this time. */
const IDLE_MS = 10_000;
const BUSY_MS = 2_000;
/** Replaces the default of ten minutes, which would only add idle time. */
const DOWN_OUT_INTERVAL_MS = 3_000;
const CLEAN = pgState("active", "clean");
/** In a smaller cluster, the controller's memory is within the noise of the heap size. */
const MIN_OSDS_FOR_MEMORY = 500;
const MIB = 2 ** 20;

export interface Figure {
  readonly label: string;
  readonly value: number;
  readonly unit: string;
  /** The figure must grow no faster than the number of OSDs. */
  readonly isCost: boolean;
}

export async function measureRackFailure(tree: Tree, progress: Progress): Promise<Figure[]> {
  const idealPgNum = (osdCountOf(tree) * REPLICAS_PER_OSD) / POOL_SIZE;
  const pgNum = Math.min(2 ** Math.round(Math.log2(idealPgNum)), MAX_PG_COUNT);
  progress("building the cluster");
  const run = new Run(await Site.open(tree, pgNum), pgNum, progress);
  return [
    count("PGs", pgNum),
    ...(await run.measureHealthyCluster()),
    ...(await run.measureFailure()),
    ...(await run.measureBalancerRound()),
  ];
}

class Run {
  readonly #site: Site;
  readonly #pgNum: number;
  readonly #progress: Progress;

  constructor(site: Site, pgNum: number, progress: Progress) {
    this.#site = site;
    this.#pgNum = pgNum;
    this.#progress = progress;
  }

  async measureHealthyCluster(): Promise<Figure[]> {
    const site = this.#site;
    const bytesBefore = measureLiveBytes();
    site.meter.take();
    await site.startController();
    await this.#waitFor("the first statistics", () => this.#isHealthy());
    const election = site.meter.take().controller;
    const idleMsPerSecond = await this.#measureSteadyState("idle", IDLE_MS);
    site.osds.hasClientWrites = true;
    const busyMsPerSecond = await this.#measureSteadyState("client writes", BUSY_MS);
    site.osds.hasClientWrites = false;
    const memory = cost("controller memory", (measureLiveBytes() - bytesBefore) / MIB, "MiB");
    return [
      cost("full map", encodeCheckpoint(site.leader.pipeline.published).length / MIB, "MiB"),
      ...(site.leader.osds.up >= MIN_OSDS_FOR_MEMORY ? [memory] : []),
      cost("election: controller CPU", election.totalMs / 1_000, "s"),
      cost("election: longest stall", election.longestEventMs, "ms"),
      cost("idle: controller CPU", idleMsPerSecond, "ms/s"),
      cost("client writes: controller CPU", busyMsPerSecond, "ms/s"),
    ];
  }

  async measureFailure(): Promise<Figure[]> {
    const site = this.#site;
    const { leader, rack, scheduler, traffic, port } = site;
    const survivorCount = leader.osds.up - rack.length;
    const before = { epoch: leader.pipeline.published.epoch, ...traffic };
    const failedAtMs = scheduler.nowMs;
    site.meter.take();
    site.configure({ downOutInterval: DOWN_OUT_INTERVAL_MS });
    site.powerOffRack();
    await this.#waitFor("the mark-down", () => leader.osds.up === survivorCount);
    const downAtMs = scheduler.nowMs;
    await this.#waitFor("peering", () => this.#areAllActive());
    const activeAtMs = scheduler.nowMs;
    // By default a rack that is entirely down is not marked out. The operator lifts that limit.
    await this.#waitFor("the subtree limit", () => this.#hasCheck("OSD_OUT_BRAKE"));
    site.configure({ downOutSubtreeLimit: "none" });
    await this.#waitFor("the mark-out", () => leader.osds.in === survivorCount);
    const outAtMs = scheduler.nowMs;
    await this.#waitFor("backfill", () => this.#isHealthy());
    assert(leader.osds.up === survivorCount, "only the rack's OSDs may be marked down");
    assert(
      leader.membership.sessions.registered.size === survivorCount,
      "the controller must have noticed the lost sessions",
    );
    const { controller, osd } = site.meter.take();
    const epochCount = leader.pipeline.published.epoch - before.epoch;
    const subscriberBytes = traffic.subscriberBytes - before.subscriberBytes;
    const requestCount = (port.counts.get("upThru") ?? 0) + (port.counts.get("pgTemp") ?? 0);
    return [
      count("failure: PGs backfilled", site.osds.pgs.backfillCount),
      count("failure: failure reports", port.counts.get("failure") ?? 0),
      count("failure: up_thru and pg_temp", requestCount),
      cost("failure: controller CPU", controller.totalMs / 1_000, "s"),
      cost("failure: CPU in the peak second", Math.max(...controller.bySecond.values()), "ms"),
      cost("failure: longest stall", controller.longestEventMs, "ms"),
      cost("failure: epochs", epochCount, "count"),
      cost("failure: published", (traffic.publishedBytes - before.publishedBytes) / MIB, "MiB"),
      cost("failure: sent to all OSDs", (subscriberBytes * survivorCount) / MIB, "MiB"),
      cost("failure: CPU of one OSD", osd.totalMs, "ms"),
      cost("failure: OSD CPU per epoch", osd.totalMs / epochCount, "ms"),
      cost("power loss to all down", (downAtMs - failedAtMs) / 1_000, "sim s"),
      cost("all down to all PGs active", (activeAtMs - downAtMs) / 1_000, "sim s"),
      cost("mark-out to HEALTH_OK", (scheduler.nowMs - outAtMs) / 1_000, "sim s"),
    ];
  }

  async measureBalancerRound(): Promise<Figure[]> {
    const site = this.#site;
    const { backfillCount } = site.osds.pgs;
    site.meter.take();
    site.configure({ balancer: "on", balancerInterval: 1_000 });
    await this.#waitFor("the balancer", () => site.balancerRounds > 0);
    site.configure({ balancer: "off" });
    await this.#waitFor("the upmaps", () => site.osds.pgs.uncleanCount > 0);
    await this.#waitFor("rebalancing", () => this.#isHealthy());
    const { balancer, controller } = site.meter.take();
    return [
      count("balancer round: PGs moved", site.osds.pgs.backfillCount - backfillCount),
      cost("balancer round: worker CPU", balancer.totalMs / 1_000, "s"),
      cost("balancer round: longest stall", controller.longestEventMs, "ms"),
    ];
  }

  /** Returns the controller's CPU time in milliseconds per simulated second. */
  async #measureSteadyState(what: string, durationMs: number): Promise<number> {
    const { scheduler, meter } = this.#site;
    const untilMs = scheduler.nowMs + durationMs;
    await this.#waitFor(what, () => scheduler.nowMs >= untilMs);
    return meter.take().controller.totalMs / (durationMs / 1_000);
  }

  async #waitFor(what: string, isDone: () => boolean): Promise<void> {
    const site = this.#site;
    let shownSecond = -1;
    await site.runUntil(what, () => {
      const second = Math.floor(site.scheduler.nowMs / 1_000);
      if (second !== shownSecond)
        this.#progress(`${what}, second ${second}, ${site.osds.pgs.uncleanCount} PGs unclean`);
      shownSecond = second;
      return isDone();
    });
  }

  /** The number of PGs by state, according to the controller. */
  get #stateCounts(): ReadonlyMap<number, number> {
    const [pool] = this.#site.leader.pgs.pools.values();
    return pool?.counts ?? new Map();
  }

  /** Whether the controller knows of all degraded PGs, and that they serve I/O. */
  #areAllActive(): boolean {
    const cleanCount = this.#pgNum - this.#site.osds.pgs.uncleanCount;
    const degraded = pgState("active", "undersized", "degraded");
    const counts = this.#stateCounts;
    return counts.size === 2 && counts.get(CLEAN) === cleanCount && counts.has(degraded);
  }

  #isHealthy(): boolean {
    const { osds, leader } = this.#site;
    const isClean = osds.pgs.uncleanCount === 0 && this.#stateCounts.get(CLEAN) === this.#pgNum;
    return isClean && leader.health.status === "HEALTH_OK";
  }

  #hasCheck(code: string): boolean {
    return this.#site.leader.health.checks.some((check) => check.code === code);
  }
}

function cost(label: string, value: number, unit: string): Figure {
  return { label, value, unit, isCost: true };
}

function count(label: string, value: number): Figure {
  return { label, value, unit: "count", isCost: false };
}

function measureLiveBytes(): number {
  setFlagsFromString("--expose-gc");
  runInNewContext("gc")();
  const { heapUsed, arrayBuffers } = process.memoryUsage();
  return heapUsed + arrayBuffers;
}
