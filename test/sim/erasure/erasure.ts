/**
 * The `erasure-memory` scenario: the PG code and object stores of an erasure-coded pool, without
 * monitors, heartbeats or a real transport. Each fault interrupts a burst of operations.
 */

import { assertDefined } from "../../../cluster/base/assert.ts";
import { randomBetween, randomChance, randomPick } from "../../../cluster/base/prng.ts";
import { formatVersion } from "../../../cluster/message/object-version.ts";
import { describePg } from "../../../osd/daemon/pg-status.ts";
import { randomExponential } from "../../harness/exponential.ts";
import { READ_WITHOUT_OMAP, REMOVAL } from "../cluster/random-operation.ts";
import type { Scenario, Simulation, Workload } from "../engine/simulation.ts";
import { Faults } from "./faults.ts";
import { findWrongFragment, MAX_OBJECTS } from "./fragments.ts";
import { SimPgCluster } from "./sim-pg-cluster.ts";
import { Clients } from "./workload.ts";

const MAX_FAULTS = 30;
/** From the middle of peering to the expiry of a read lease. */
const PAUSES_MS = [2, 10, 30, 100, 100, 300, 1_500];
/** Enough operations to trim a log, so that absent OSDs need backfill. */
const FLOOD_OPERATIONS = 160;
/** Time for which recovery may look for an unfound object once all OSDs are up. */
const SEARCH_MS = 2_000;

export function erasureInMemory(): Scenario {
  return {
    name: "erasure-memory",
    description: "erasure-coded PGs with a fake controller and network",
    tolerates: ["slow-network"],
    faultPhaseMs: { min: 20_000, max: 20_000 },
    build: (simulation) => new ErasurePool(simulation),
  };
}

class ErasurePool implements Workload {
  readonly #simulation: Simulation;
  readonly #cluster: SimPgCluster;
  readonly #clients: Clients;
  readonly #faults: Faults;
  #unfoundCount = 0;
  #isAudited = false;

  constructor(simulation: Simulation) {
    const erasure = { k: simulation.choose("k", 2, 4), m: simulation.choose("m", 1, 3) };
    const osds = erasure.k + erasure.m + simulation.choose("spare OSDs", 0, 3);
    this.#simulation = simulation;
    this.#cluster = new SimPgCluster(simulation, { erasure, osds, logEntries: 3 });
    this.#clients = new Clients(simulation, this.#cluster);
    this.#faults = new Faults(simulation, this.#cluster, erasure);
    void this.#run();
  }

  isConverged(): boolean {
    return this.#isAudited;
  }

  check(): void {
    const { history, directReadCount } = this.#clients;
    for (const problem of history.violations()) this.#simulation.reportViolation(problem);
    this.#simulation.recordSummary([
      `${history.callCount} operations, ${history.unknownCount} unknown`,
      `${directReadCount} direct reads`,
      `${this.#faults.wipeCount} wipes, ${this.#faults.rotCount} corruptions`,
      `${this.#unfoundCount} unfound`,
    ]);
  }

  async #run(): Promise<void> {
    const [cluster, clients] = [this.#cluster, this.#clients];
    const { prng, isHealed } = this.#simulation;
    await cluster.boot();
    // Until its first write, a PG assigns its positions anew in each interval.
    const idleFaults = randomPick(prng, [0, 0, 3, 10]);
    for (let count = 0; count < MAX_FAULTS && !isHealed(); count++) {
      const burst = randomChance(prng, 0.07) ? FLOOD_OPERATIONS : randomBetween(prng, 1, 6);
      for (let index = 0; index < burst && count >= idleFaults; index++) {
        void clients.performRandom();
        await cluster.sleep(randomExponential(prng, 1));
      }
      await this.#faults.injectOne();
      await cluster.sleep(randomExponential(prng, randomPick(prng, PAUSES_MS)));
    }
    await this.#faults.heal();
    await cluster.until("idle clients", () => clients.pendingCount === 0);
    await this.#untilClean();
    await this.#audit();
    // Idle OSDs would renew their leases until the fault phase ends.
    for (const osd of [...cluster.osds.keys()]) cluster.kill(osd);
    this.#isAudited = true;
  }

  get #primaries() {
    const pgs = [...this.#cluster.osds.values()].flatMap((osd) => [...osd.pgs]);
    return pgs.flatMap(({ local, primary }) =>
      primary ? { local, primary, isCreating: false } : [],
    );
  }

  async #untilClean(): Promise<void> {
    const cluster = this.#cluster;
    for (;;) {
      const endMs = cluster.scheduler.nowMs + SEARCH_MS;
      await cluster.until("clean PGs", () => cluster.isClean || cluster.scheduler.nowMs > endMs);
      if (cluster.isClean) return;
      for (const pg of this.#primaries.filter(({ primary }) => !primary.isClean)) {
        cluster.record("audit", `waiting: ${JSON.stringify(describePg(pg))}`);
        for (const { object, need } of [...pg.local.missing]) {
          if (pg.primary.unfound.includes(object))
            await this.#removeUnfound(object, formatVersion(need));
        }
      }
    }
  }

  /**
   * An object may be unfound only after an interrupted delete (invariant E1), or if its create was
   * interrupted and disk damage has destroyed the proof of that (invariant E4).
   */
  async #removeUnfound(object: string, version: string): Promise<void> {
    const { partlyDeleted, acknowledgedVersions } = this.#clients;
    const hasDamage = this.#faults.wipeCount + this.#faults.rotCount > 0;
    const isAcknowledged = acknowledgedVersions.has(`${object} ${version}`);
    if (!partlyDeleted.has(object) && (isAcknowledged || !hasDamage)) {
      const state = isAcknowledged ? "acknowledged" : "unacknowledged";
      this.#simulation.reportViolation(`${state} version ${version} of ${object} is unfound`);
    }
    this.#unfoundCount += 1;
    await this.#clients.perform(object, REMOVAL);
  }

  async #audit(): Promise<void> {
    const [cluster, clients] = [this.#cluster, this.#clients];
    const { reportViolation } = this.#simulation;
    for (const { primary } of this.#primaries) await primary.runCommand("deep-scrub");
    await cluster.until("scrubs", () =>
      this.#primaries.every(({ primary }) => !primary.scrubScheduler?.isRequested),
    );
    for (const { id, repairs } of this.#faults.rotCount > 0 ? [] : cluster.osds.values()) {
      if (repairs.count > 0) reportViolation(`osd.${id} needed repairs without corruption`);
    }
    const wrong = await findWrongFragment(cluster.map, (osd) => cluster.osd(osd).store);
    if (wrong !== undefined) reportViolation(wrong);
    let objectCount = 0;
    const read = async (object: string): Promise<void> => {
      const outcome = await clients.perform(object, READ_WITHOUT_OMAP);
      if (outcome?.type === "failed") return;
      objectCount += 1;
      if (outcome === undefined || !(await clients.readDirectly(object)))
        reportViolation(`${object} cannot be read although its PG is clean`);
    };
    await Promise.all(clients.names.map(read));
    await this.#checkAccounting(objectCount);
  }

  /** Checks that no other fragments remain, and that the primaries count objects and bytes exactly. */
  async #checkAccounting(objectCount: number): Promise<void> {
    const cluster = this.#cluster;
    const { reportViolation } = this.#simulation;
    const { k, m } = assertDefined(cluster.options.erasure, "the profile");
    const osds = [...cluster.osds.values()];
    cluster.record("audit", "waiting for the removal of strays");
    await cluster.until(
      "no strays",
      () => osds.flatMap(({ pgs }) => [...pgs]).length === cluster.pgs.length * (k + m),
    );
    const range = { pool: cluster.pg.pool, limit: MAX_OBJECTS };
    const stored = (await Promise.all(osds.map(({ store }) => store.list(range)))).flat();
    if (stored.length !== objectCount * (k + m))
      reportViolation(`${stored.length} fragments remain of ${objectCount} objects`);
    await cluster.until("recounts", () =>
      this.#primaries.every(({ local }) => !local.info.counts.isEstimate),
    );
    const counts = this.#primaries.map(({ local }) => local.info.counts);
    const counted = `${sum(counts.map(({ objects }) => objects))} objects of ${sum(counts.map(({ bytes }) => bytes))} bytes`;
    const actual = `${objectCount} objects of ${sum(stored.map(({ size }) => size)) / (k + m)} bytes`;
    if (counted !== actual && this.#faults.rotCount === 0)
      reportViolation(`the PGs count ${counted}, but have ${actual}`);
  }
}

function sum(values: readonly number[]): number {
  return values.reduce((total, value) => total + value, 0);
}
