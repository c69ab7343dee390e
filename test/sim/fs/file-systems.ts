/**
 * The `fs` and `fs-memory` scenarios. Clients call servers that crash, pause and hand over, while an
 * operator runs the consistency check. They verify that:
 *
 * - names and attributes are linearizable (tree-model.ts), and reads are current (data-model.ts);
 * - every copy of a modifying call gets the same reply (transport.ts);
 * - the check never finds a problem, and no data object outlives its file (audit.ts).
 */
import { randomPick } from "../../../cluster/base/prng.ts";
import { OBJECT_SIZE } from "../../../fs/store/schema.ts";
import { randomExponential } from "../../harness/exponential.ts";
import { sleep } from "../engine/process.ts";
import type { Scenario, Workload } from "../engine/simulation.ts";
import { FAULTS_EXCEPT_CORRUPTION } from "../engine/swarm.ts";
import { audit, expectConsistent } from "./audit.ts";
import { FullFileCluster, MemoryFileCluster } from "./backend.ts";
import { Mount } from "./mount.ts";
import { ContendedWorkload, runBulkClient } from "./workload.ts";
import { type Server, World } from "./world.ts";

const SERVER_FAULT_MS_MEAN = 12_000;
const RESTART_MS_MEAN = 1_000;
const PAUSE_MS_MEAN = 8_000;
/** Metadata cache sizes, from no cache to one that never evicts. */
const CACHE_SIZES = [0, 4 << 10, 64 << 10, 64 << 20];
export const BURST_PERIOD_MS = 1_000;
const CHECK_PERIOD_MS = 4 * BURST_PERIOD_MS;
const BULK_THINK_MS_MEAN = 15_000;

export function fileSystems(): Scenario {
  return {
    name: "fs",
    description: "file system servers and clients on a full cluster",
    tolerates: FAULTS_EXCEPT_CORRUPTION,
    faultPhaseMs: { min: 25_000, max: 40_000 },
    intervalMs: { min: 10_000, max: 40_000 },
    driftPpm: [100, 1_000, 10_000],
    build: (simulation) =>
      startWorkload(
        new World(simulation, (streams) => new FullFileCluster(simulation, streams)),
        run,
      ),
  };
}

export function fileSystemsInMemory(): Scenario {
  return {
    name: "fs-memory",
    description: "file system servers and clients on an in-memory cluster with late requests",
    tolerates: ["crash", "pause", "full-disk", "wall-jump", "clock-drift"],
    faultPhaseMs: { min: 60_000, max: 120_000 },
    intervalMs: { min: 10_000, max: 60_000 },
    driftPpm: [100, 1_000, 10_000],
    build: (simulation) =>
      startWorkload(new World(simulation, () => new MemoryFileCluster(simulation)), run),
  };
}

export function startWorkload(world: World, body: (world: World) => Promise<void>): Workload {
  let isDone = false;
  void body(world).then(() => {
    isDone = true;
  });
  return {
    finish: () => world.backend.heal(),
    isConverged: () => isDone,
    check: () =>
      world.simulation.recordSummary(
        Array.from(world.counts, ([what, count]) => `${count} ${what}`),
      ),
  };
}

export function startServers(world: World): void {
  const { simulation, backend, servers } = world;
  for (let count = simulation.choose("servers", 2, 3); count > 0; count--)
    world.startServer(CACHE_SIZES[simulation.choose("cache size", 0, CACHE_SIZES.length - 1)]);
  backend.startFaults(servers.map(({ node }) => node));
  simulation.repeatFault(SERVER_FAULT_MS_MEAN, () => injectServerFault(world, servers));
}

async function run(world: World): Promise<void> {
  const { simulation, servers } = world;
  startServers(world);
  const hasBulk = simulation.choose("workload mix", 0, 2) === 0;
  const mounts = await Promise.all([runContended(world), ...(hasBulk ? [runBulk(world)] : [])]);
  // The audit must read from the OSDs, not from a cache.
  await Promise.all(servers.map((server) => server.restart()));
  await Promise.all(mounts.map(audit));
}

async function runContended(world: World): Promise<Mount> {
  const { simulation } = world;
  const length = simulation.choose("clients", 2, 4);
  const maxBytes = simulation.choose("quota", 0, 1) * 2 * OBJECT_SIZE;
  const mount = new Mount(world, await world.createFileSystem("contended", { maxBytes }));
  const workload = new ContendedWorkload(mount);
  await Promise.all([
    runChecks(mount),
    ...Array.from({ length }, () => workload.runClient(BURST_PERIOD_MS)),
  ]);
  return mount;
}

async function runBulk(world: World): Promise<Mount> {
  const mount = new Mount(world, await world.createFileSystem("bulk"));
  await Promise.all([runChecks(mount), runBulkClient(mount, BULK_THINK_MS_MEAN)]);
  return mount;
}

/** Each check starts together with a burst of calls. */
export function runChecks(mount: Mount): Promise<void> {
  const { isHealed, scheduler } = mount.world.simulation;
  return mount.world.runCommand(async (environment) => {
    while (!isHealed()) {
      await sleep(environment, CHECK_PERIOD_MS - (scheduler.nowMs % BURST_PERIOD_MS));
      await expectConsistent(mount, environment);
    }
  });
}

export function injectServerFault({ simulation }: World, servers: readonly Server[]): void {
  const { prng, scheduler } = simulation;
  const server = randomPick(prng, servers);
  const { node } = server;
  const fault = randomPick(prng, ["crash", "pause"] as const);
  if (!simulation.hasFault(fault)) void server.restart();
  else if (fault === "crash") {
    node.crash(randomPick(prng, ["reset", "silence"] as const));
    scheduler.after(randomExponential(prng, RESTART_MS_MEAN), () => node.start());
  } else {
    node.stop();
    scheduler.after(randomExponential(prng, PAUSE_MS_MEAN), () => node.resume());
  }
}
