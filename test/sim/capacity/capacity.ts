/**
 * The `capacity` scenario: a cluster whose small disks really fill. The OSDs measure their disks,
 * and no flag is set by hand. Its owner follows a story (stories.ts), and then it checks that:
 *
 * - a cluster whose data fits (fit.ts) becomes clean and writable without an operator (owner.ts);
 * - a full cluster accepts every removal, and each object equals the model (client.ts);
 * - no complete copy of a PG is released before its replacement is complete (copies.ts);
 * - a rebuild that cannot finish stops at the nearfull ratio (rebuild.ts).
 */
import { peerName } from "../../../cluster/base/ids.ts";
import { randomPick } from "../../../cluster/base/prng.ts";
import type { CommandOf } from "../../../cluster/message/command.ts";
import { connect, waitForPool } from "../cluster/client.ts";
import {
  CONTROLLER_SETTINGS,
  OSD_SETTINGS,
  SINGLE_MONITOR,
  startController,
} from "../cluster/daemons.ts";
import { createPools } from "../cluster/operator.ts";
import { connectZooKeeper, poolCreateCommand, startMonitors } from "../controller/daemons.ts";
import { type SimEnv, sleep } from "../engine/process.ts";
import type { Scenario, Simulation } from "../engine/simulation.ts";
import { ModelClient } from "./client.ts";
import { CopyChecker } from "./copies.ts";
import { Hardware } from "./hardware.ts";
import { KINDS, type Kind } from "./model.ts";
import { DANGERS, Owner } from "./owner.ts";
import { improvise, STORIES } from "./stories.ts";
import { Workload } from "./workload.ts";

const MIB = 1 << 20;
/**
 * The store's reserve is a third of these sizes, and half of it is ballast. The rest must hold the
 * journal's contents, the cleaner's copy of a partition, and each client's rewrite of a forked object.
 */
const EQUAL_DISK_BYTES = 4.5 * MIB;
const UNEQUAL_DISK_BYTES = [4 * MIB, 4.5 * MIB, 6 * MIB];
const MIXES: readonly (readonly Kind[])[] = [
  KINDS,
  [...KINDS, ...Array<Kind>(20).fill("forked")],
  [...KINDS, "erasure", "erasure", "erasure", "plain", "plain"],
];

export function capacity(): Scenario {
  return {
    name: "capacity",
    description: "a cluster whose disks fill up, while hosts stop and return and disks are added",
    // The story injects the faults, and has a deadline for each of its steps.
    tolerates: [],
    faultPhaseMs: { min: 0, max: 0 },
    convergeMs: 600_000,
    build(simulation) {
      let isOver = false;
      const run = new CapacityRun(simulation);
      const boot = async (env: SimEnv<never>): Promise<void> => {
        // A ClusterError would restart the process, and with it the story.
        await run.play(env).catch((error) => simulation.reportCrash(error));
        isOver = true;
      };
      simulation.process<never>({ name: peerName("client.owner"), streams: run.streams, boot });
      return { isConverged: () => isOver };
    },
  };
}

class CapacityRun {
  readonly streams: ReturnType<Simulation["streamNetwork"]>;
  readonly #simulation: Simulation;
  readonly #hardware: Hardware;
  readonly #hostCount: number;
  readonly #hasUnequalDisks: boolean;
  readonly #hasShortLogs: boolean;

  constructor(simulation: Simulation) {
    this.#simulation = simulation;
    const streams = simulation.streamNetwork({ maxSegmentBytes: 1 << 20, resetsOnReboot: true });
    this.streams = streams;
    startMonitors(simulation, streams, [1]);
    const downOutInterval = simulation.choose("automatic mark-out", 0, 2) === 0 ? 4_000 : 0;
    const controller = { ...CONTROLLER_SETTINGS, downOutInterval, autoscaler: "off" } as const;
    this.#hasShortLogs = simulation.choose("short logs", 0, 2) === 2;
    const pgLogEntries = this.#hasShortLogs ? 1 : 1_000;
    const settings = { ...OSD_SETTINGS, pgLogEntries };
    const syncMsMean = simulation.choose("sync ms", 1, 4);
    this.#hardware = new Hardware({ simulation, streams, settings, syncMsMean });
    const interceptor = this.#hardware.weightScaler;
    startController(simulation, { streams, coordinator: SINGLE_MONITOR, interceptor }, controller);
    this.#hostCount = simulation.choose("extra host", 0, 2) === 2 ? 4 : 3;
    this.#hasUnequalDisks = simulation.choose("unequal disks", 0, 1) === 1;
  }

  async play(env: SimEnv<never>): Promise<void> {
    const simulation = this.#simulation;
    const { reportViolation } = simulation;
    const hardware = this.#hardware;
    await this.#buildCluster(env);
    const cluster = connect(env, SINGLE_MONITOR);
    const replicated = await waitForPool(env, cluster, "replicated");
    const erasure = await waitForPool(env, cluster, "erasure");
    const client = new ModelClient({
      env,
      cluster,
      pools: { replicated, erasure },
      reportViolation,
    });
    const mix = MIXES[simulation.choose("mix", 0, MIXES.length - 1)] ?? KINDS;
    const workerCount = simulation.choose("workers", 1, 3);
    const workload = new Workload({ env, client, mix, workerCount });
    const copies = new CopyChecker(simulation, hardware.disks);
    const owner = new Owner({
      ...{ simulation, env, cluster, hardware, client, workload, copies },
      coordinator: connectZooKeeper(env, SINGLE_MONITOR),
      drawDiskBytes: () => this.#drawDiskBytes(),
    });
    await owner.waitUntilClean();
    const cast = { env, owner, workload, hasShortLogs: this.#hasShortLogs };
    await STORIES[simulation.choose("story", 0, STORIES.length - 1)]?.(cast);
    await improvise(
      cast,
      simulation.choose("improvises", 0, 1) * simulation.choose("actions", 1, 6),
    );
    await owner.expectRecovery();
    env.log.info(await owner.describeSpace());
    simulation.recordSummary([
      ...Object.entries(client.counts).map(([outcome, count]) => `${count} ${outcome}`),
      `${copies.releaseCount} released copies`,
      ...DANGERS.map((danger) => `${Number(owner.dangers.has(danger))} ${danger}`),
    ]);
  }

  /** The pools are created once the OSDs are up, so that their PGs do not start out misplaced. */
  async #buildCluster(env: SimEnv<never>): Promise<void> {
    const hardware = this.#hardware;
    const diskCount = this.#hostCount + this.#simulation.choose("second disks", 0, 3);
    for (let index = 0; index < diskCount; index++)
      hardware.addDisk(`h${index % this.#hostCount}`, this.#drawDiskBytes());
    while (!hardware.disks.every(({ running }) => running?.osd.isUp)) await sleep(env, 100);
    await createPools(env, SINGLE_MONITOR, [
      poolCreateCommand("replicated", this.#hasShortLogs ? 4 : 8),
      this.#erasurePool(),
    ]);
  }

  #erasurePool(): CommandOf<"poolCreate"> {
    const m = this.#simulation.choose("m", 1, this.#hostCount - 2);
    const layout = { erasure: { k: 2, m }, failureDomain: "host", fragmentsPerDomain: 1 };
    return { ...poolCreateCommand("erasure", 4), size: undefined, minSize: undefined, ...layout };
  }

  #drawDiskBytes(): number {
    const { prng } = this.#simulation;
    return this.#hasUnequalDisks ? randomPick(prng, UNEQUAL_DISK_BYTES) : EQUAL_DISK_BYTES;
  }
}
