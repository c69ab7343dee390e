/**
 * The `listings` scenario: clients list a pool while its primaries recover, scrub, backfill and
 * split (invariant O17). The races last about one disk write, so the `cluster` scenario rarely hits
 * them. Here each round starts with clean PGs, and aims a burst of listings at one fault.
 */

import type { ClusterClient } from "../../../client/cluster-client.ts";
import { type ListPageOptions, listPage } from "../../../client/list-page.ts";
import { assertDefined } from "../../../cluster/base/assert.ts";
import { EMPTY_BYTES } from "../../../cluster/base/bytes.ts";
import { type OsdId, peerName } from "../../../cluster/base/ids.ts";
import { randomChance, randomPick, randomShuffle } from "../../../cluster/base/prng.ts";
import { placementOf } from "../../../cluster/map/osd-map-placement.ts";
import { kindRange } from "../../../osd/store/meta-keys.ts";
import { randomExponential } from "../../harness/exponential.ts";
import { listNames } from "../cluster/client.ts";
import { PAGE_SIZES } from "../cluster/lister.ts";
import { REMOVAL, randomCreate } from "../cluster/random-operation.ts";
import type { Scenario, Simulation, Workload } from "../engine/simulation.ts";
import { SimPgCluster } from "../erasure/sim-pg-cluster.ts";
import { Clients } from "../erasure/workload.ts";

const OBJECTS = [..."abcdefgh"];
const LISTER = peerName("client.lister");
const ROUNDS = 8;
const LISTINGS_PER_ROUND = 6;
const MAX_PGS = 3;
/** Chance of a split before each page of a listing, and before each request for it. */
const SPLIT_CHANCE = 0.01;
const RETRY_MS = 5;
const TIMEOUT_MS = 700;
const FAULTS = ["outage", "outage", "staleHeads", "staleHeads", "remap"] as const;

export function listings(): Scenario {
  return {
    name: "listings",
    description: "listings during recovery, scrub repair, backfill and splits",
    tolerates: ["slow-network"],
    faultPhaseMs: { min: 20_000, max: 20_000 },
    build: (simulation) => new ListedPool(simulation),
  };
}

class ListedPool implements Workload {
  readonly #simulation: Simulation;
  readonly #cluster: SimPgCluster;
  readonly #clients: Clients;
  #isDone = false;

  constructor(simulation: Simulation) {
    const isErasureCoded = simulation.choose("erasure-coded", 0, 1) === 1;
    const options = isErasureCoded ? { osds: 5, erasure: { k: 2, m: 2 } } : { osds: 4 };
    this.#simulation = simulation;
    this.#cluster = new SimPgCluster(simulation, options);
    this.#clients = new Clients(simulation, this.#cluster);
    void this.#run();
  }

  isConverged(): boolean {
    return this.#isDone;
  }

  check(): void {
    const { history } = this.#clients;
    for (const problem of history.violations()) this.#simulation.reportViolation(problem);
    this.#simulation.recordSummary([`${history.listingCount} listings`]);
  }

  async #run(): Promise<void> {
    const cluster = this.#cluster;
    const { prng } = this.#simulation;
    await cluster.boot();
    await this.#write(1);
    for (let round = 0; round < ROUNDS; round++) {
      const fault = randomPick(prng, FAULTS);
      cluster.record("nemesis", fault);
      await this.#injectors[fault](assertDefined(cluster.acting[0], "the primary"));
      const tasks = [this.#write(0.1)];
      for (let count = 0; count < LISTINGS_PER_ROUND; count++) {
        await cluster.sleep(randomExponential(prng, 2));
        tasks.push(this.#clients.history.recordListing(LISTER, OBJECTS, () => this.#list()));
      }
      await Promise.all(tasks);
      await this.#untilIdle();
    }
    // Idle OSDs would renew their leases until the fault phase ends.
    for (const osd of [...cluster.osds.keys()]) cluster.kill(osd);
    this.#isDone = true;
  }

  /** Each injector resolves when the listings should begin. */
  readonly #injectors: Record<(typeof FAULTS)[number], (primary: OsdId) => Promise<void>> = {
    outage: async (primary) => {
      this.#cluster.stop(primary);
      await this.#write(0.7);
      await this.#cluster.restart(primary);
      await this.#untilBackgroundWork();
    },
    // As after the loss of a LevelDB table, new heads are hidden and deleted ones resurface.
    staleHeads: async (primary) => {
      const { meta } = this.#cluster.diskOf(primary);
      const readHeads = async () => {
        await this.#cluster.flushJournal(primary);
        return await meta.getRange(kindRange("o"));
      };
      const oldHeads = await readHeads();
      await this.#write(1);
      for (const [key] of await readHeads()) await meta.damage({ type: "delete", key });
      for (const [key, value] of oldHeads) await meta.damage({ type: "put", key, value });
      await this.#cluster.primary?.runCommand("deep-scrub");
      await this.#untilBackgroundWork();
    },
    remap: async () => {
      const osds = randomShuffle(this.#simulation.prng, [...this.#cluster.osds.keys()]);
      this.#cluster.remap(osds.slice(1));
      await this.#untilBackgroundWork();
    },
  };

  /** Resolves when an OSD starts to recover, backfill or scrub, or if there is nothing to do. */
  #untilBackgroundWork(): Promise<void> {
    const started = new Promise<void>((resolve) => {
      this.#cluster.admit = async () => resolve();
    });
    return Promise.race([started, this.#untilIdle()]);
  }

  #untilIdle(): Promise<void> {
    const cluster = this.#cluster;
    return cluster.until("idle PGs", () => cluster.isClean && cluster.primary?.isIdle === true);
  }

  /** Creates or deletes about this share of the objects. */
  async #write(share: number): Promise<void> {
    const { prng } = this.#simulation;
    const writes = OBJECTS.filter(() => randomChance(prng, share)).map((object) => {
      const operation = randomChance(prng, 0.5) ? REMOVAL : randomCreate(prng, object, false);
      return this.#clients.perform(object, operation);
    });
    await Promise.all(writes);
  }

  #maybeSplit(): void {
    const pgNum = this.#cluster.pgs.length;
    if (pgNum < MAX_PGS && randomChance(this.#simulation.prng, SPLIT_CHANCE))
      this.#cluster.split(pgNum + 1);
  }

  async #list(): Promise<string[]> {
    const cluster = this.#cluster;
    const list: ClusterClient["list"] = (pool, page) => {
      this.#maybeSplit();
      return listPage({ ...page, pool, pgNum: () => cluster.pgs.length, listPg: this.#listPg });
    };
    const limit = randomPick(this.#simulation.prng, PAGE_SIZES);
    const names = await listNames({ list }, cluster.pg.pool, limit);
    cluster.record(LISTER, `listed ${names.join(" ")} in pages of ${limit}`);
    return names;
  }

  readonly #listPg: ListPageOptions["listPg"] = async (pg, page) => {
    const cluster = this.#cluster;
    this.#maybeSplit();
    for (;;) {
      const primary = assertDefined(placementOf(cluster.map).pgToActing(pg).primary, "a primary");
      const message = { type: "listObjects", pg, epoch: cluster.map.epoch, ...page } as const;
      const request = { message, payload: EMPTY_BYTES };
      const response = (await cluster.request(LISTER, primary, request, TIMEOUT_MS))?.message;
      if (response?.type === "objectList") return { cursor: undefined, ...response };
      await cluster.sleep(RETRY_MS);
    }
  };
}
