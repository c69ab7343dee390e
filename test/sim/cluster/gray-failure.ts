/**
 * Liveness under a single gray failure, with default settings. While the fault lasts:
 *
 * - no write waits longer than 15 s;
 * - only OSDs at one end of the fault are marked down;
 * - those stay down, even if they or the controller restart.
 *
 * Afterwards they must come back by themselves. The `cluster` scenario checks safety under the same
 * faults, mixed with all others.
 */

import type { ClusterClient, ObjectAddress } from "../../../client/cluster-client.ts";
import { type OsdId, peerName } from "../../../cluster/base/ids.ts";
import { randomBetween, randomPick } from "../../../cluster/base/prng.ts";
import { loadConfig } from "../../../cluster/config/config.ts";
import { controllerConfig } from "../../../controller/daemon/controller-config.ts";
import { osdConfig } from "../../../osd/config/osd-config.ts";
import { poolCreateCommand } from "../controller/daemons.ts";
import { type SimEnv, type SimNode, sleep } from "../engine/process.ts";
import type { Scenario, Simulation, Workload } from "../engine/simulation.ts";
import type { SimStreamNetwork } from "../engine/stream-network.ts";
import { connect, waitForPool } from "./client.ts";
import { type OsdNode, SINGLE_MONITOR, startSingleMonitorCluster } from "./daemons.ts";
import { drawGrayFault, type GrayFault, type GrayFaultChoice } from "./gray-faults.ts";
import { createPools } from "./operator.ts";

const POOL = poolCreateCommand("data", 16);
const OBJECT_COUNT = 16;
const WRITE_INTERVAL_MS = 2_000;
const MAX_WRITE_MS = 15_000;
const RESTART_AFTER_MS = 16_000;
/** The fault starts within the first few seconds and ends at this time. */
const HEAL_AT_MS = 40_000;

export function grayFailure(choice: GrayFaultChoice = {}): Scenario {
  return {
    name: "gray-failure",
    description: "writes resume while an OSD is partly unreachable",
    tolerates: [],
    faultPhaseMs: { min: HEAL_AT_MS, max: HEAL_AT_MS },
    build: (simulation) => new GrayFailure(simulation, choice),
  };
}

class GrayFailure implements Workload {
  readonly #simulation: Simulation;
  readonly #streams: SimStreamNetwork;
  readonly #controller: SimNode;
  readonly #osdNodes: ReadonlyMap<OsdNode, SimNode>;
  readonly #fault: GrayFault;
  #downIds: readonly OsdId[] = [];
  #isDone = false;

  constructor(simulation: Simulation, choice: GrayFaultChoice) {
    const streams = simulation.streamNetwork({ maxSegmentBytes: 64 << 10 });
    this.#simulation = simulation;
    this.#streams = streams;
    const { controller, osds } = startSingleMonitorCluster(simulation, streams, {
      controllerSettings: loadConfig(controllerConfig, {}).values,
      osdSettings: loadConfig(osdConfig, {}).values,
    });
    this.#controller = controller;
    this.#osdNodes = osds;
    this.#fault = drawGrayFault(simulation.prng, [...this.#osdNodes.keys()], choice);
    simulation.process<never>({
      name: peerName("client.1"),
      streams,
      boot: (env) => this.#run(env),
    });
  }

  isConverged(): boolean {
    return this.#isDone && this.#downIds.length === 0;
  }

  async #run(env: SimEnv<never>): Promise<void> {
    const cluster = connect(env, SINGLE_MONITOR);
    while ((await this.#downOsds(cluster)).length > 0) await sleep(env, 100);
    await createPools(env, SINGLE_MONITOR, [POOL]);
    const pool = await waitForPool(env, cluster, POOL.name);
    await this.#writeAll(cluster, pool);
    await sleep(env, randomBetween(env.prng, 0, 3_000));
    this.#streams.addRule(this.#fault);
    this.#simulation.scheduler.after(RESTART_AFTER_MS, () => this.#restartOne());
    void this.#watchMaps(cluster);
    while (!this.#simulation.isHealed() || this.#downIds.length > 0) {
      await this.#writeAll(cluster, pool);
      await sleep(env, WRITE_INTERVAL_MS);
    }
    this.#isDone = true;
  }

  async #writeAll(cluster: ClusterClient, pool: ObjectAddress["pool"]): Promise<void> {
    const options = { data: Buffer.from("x"), timeoutMs: MAX_WRITE_MS };
    const writes = Array.from({ length: OBJECT_COUNT }, (_, index) =>
      cluster.operate({ pool, object: `${index}` }, [{ type: "writeFull", length: 1 }], options),
    );
    await Promise.all(writes).catch((error: unknown) => this.#fail(String(error)));
  }

  async #watchMaps(cluster: ClusterClient): Promise<void> {
    for (;;) {
      await cluster.nextMap();
      const down = await this.#downOsds(cluster);
      const readmitted = this.#downIds.filter((osd) => !down.includes(osd));
      if (readmitted.length > 0 && !this.#simulation.isHealed())
        this.#fail(`OSDs [${readmitted}] came back up`);
      if (!this.#fault.isolatingSets.some((osds) => down.every((osd) => osds.includes(osd)))) {
        this.#fail(`the wrong OSDs are down: [${down}]`);
      }
      this.#downIds = down;
    }
  }

  async #downOsds(cluster: ClusterClient): Promise<OsdId[]> {
    const { osds } = await cluster.ready();
    return [...this.#osdNodes.keys()].map(({ osd }) => osd).filter((osd) => !osds.get(osd)?.up);
  }

  #restartOne(): void {
    // A broken link between OSDs that share no PG may go undetected, and blocks no write.
    const isLink = this.#fault.isolatingSets.length > 1;
    if (this.#downIds.length === 0 && !isLink) this.#fail("no OSD was marked down");
    const down = [...this.#osdNodes].filter(([{ osd }]) => this.#downIds.includes(osd));
    const processes = [this.#controller, ...down.map(([, process]) => process)];
    const process = randomPick(this.#simulation.prng, processes);
    process.crash("reset");
    process.start();
  }

  #fail(problem: string): void {
    this.#simulation.reportLivenessFailure(`${this.#fault.action} ${this.#fault.name}: ${problem}`);
  }
}
