/**
 * Two runners compete for the lock of the backups, while subjects change, disappear, and are cloned or
 * replaced. Runners crash and are deposed, the monitors fail over, and the OSDs return to earlier images.
 * oracle.ts has the invariant.
 */
import { HISTORY_KINDS } from "../../../admin/view/history.ts";
import { isClusterError, messageOf } from "../../../cluster/base/error.ts";
import { peerName } from "../../../cluster/base/ids.ts";
import { isOperationError } from "../../../cluster/base/operation-error.ts";
import { randomBetween, randomChance, randomPick } from "../../../cluster/base/prng.ts";
import { isZooKeeperError } from "../../../cluster/zookeeper/protocol/errors.ts";
import { SESSION_TIMEOUT_MS } from "../controller/daemons.ts";
import { WALL_START_MS } from "../engine/incarnation.ts";
import { type SimEnv, type SimNode, sleepRandom } from "../engine/process.ts";
import type { Scenario, Simulation, Workload } from "../engine/simulation.ts";
import { PROCESS_AND_STREAM_FAULTS } from "../engine/swarm.ts";
import { BackupWorld } from "./runner.ts";
import { describeContents, seriesOf } from "./subjects.ts";

const INTERVAL_MS = 2_000;

export function backup(): Scenario {
  return {
    name: "backup",
    description: "off-site backups of model subjects, with real monitors and a faulty remote",
    tolerates: PROCESS_AND_STREAM_FAULTS,
    faultPhaseMs: { min: 20_000, max: 50_000 },
    intervalMs: { min: 4_000, max: 20_000 },
    convergeMs: 180_000,
    build,
  };
}

function build(simulation: Simulation): Workload {
  const hasLocks = simulation.choose("object lock", 0, 1) === 1;
  // Locks are computed from a retention of at least five intervals, so shorter ones leave slack.
  const keepMs = INTERVAL_MS * simulation.choose("kept intervals", 1, hasLocks ? 5 : 3);
  const hasFailovers = simulation.choose("failovers", 0, 1) === 1;
  const monitorCount = hasFailovers ? 3 : 1;
  const world = new BackupWorld(simulation, {
    intervalMs: INTERVAL_MS,
    keepMs,
    hasLocks,
    monitorCount,
  });
  const counts = { runs: 0, lostLocks: 0, rollbacks: 0, failovers: 0 };
  let hasCleanRun = false;
  let activeCount = 2;
  const boot = async (env: SimEnv<never>): Promise<void> => {
    while (!hasCleanRun) {
      const isLast = simulation.isHealed();
      try {
        const { problems } = await world.run(env, !isLast && randomChance(env.prng, 0.8));
        counts.runs += 1;
        hasCleanRun ||= isLast && problems.length === 0;
      } catch (error) {
        if (!isOperationError(error) && !isClusterError(error) && !isZooKeeperError(error))
          throw error;
        counts.lostLocks += 1;
        env.log.info("the run ended early", { error: messageOf(error) });
      }
      await sleepRandom(env, INTERVAL_MS);
    }
    activeCount -= 1;
  };
  const runners = [1, 2].map((number) =>
    simulation.process<never>({
      name: peerName(`client.runner${number}`),
      streams: world.streams,
      boot,
    }),
  );
  startWorkload(simulation, world);
  if (hasFailovers) world.ensemble.startFailovers(() => counts.failovers++);
  if (simulation.choose("depositions", 0, 1) === 1) startDepositions(simulation, runners);
  if (simulation.choose("rollbacks", 0, 1) === 1)
    startRollbacks(simulation, world, runners, () => counts.rollbacks++);
  return {
    finish() {
      for (const runner of runners) runner.jumpWallClock(0);
    },
    isConverged: () => activeCount === 0,
    check() {
      checkFinalState(simulation, world);
      const { oracle, remote } = world;
      const all = { ...counts, ...oracle.counts, ...remote.counts, ...remote.bucket.counts };
      simulation.recordSummary(Object.entries(all).map(([name, count]) => `${count} ${name}`));
    },
  };
}

function startWorkload(simulation: Simulation, { subjects }: BackupWorld): void {
  const { prng, scheduler } = simulation;
  const hasClones = simulation.choose("clones", 0, 1) === 1;
  const slots = Array.from({ length: simulation.choose("subjects", 2, 4) }, (_, number) => ({
    name: `subject${number}`,
    kind: hasClones && number === 0 ? "volume" : randomPick(prng, HISTORY_KINDS),
  }));
  const drawDetails = () => ({
    createdMs: Math.floor(WALL_START_MS + scheduler.nowMs),
    isLarge: randomChance(prng, 0.5),
    isIdle: randomChance(prng, 0.25),
  });
  const create = (slot: (typeof slots)[number]) => subjects.create({ ...slot, ...drawDetails() });
  for (const slot of slots) create(slot);
  simulation.repeatFault(1_000, () => subjects.write());
  simulation.repeatFault(8_000, () => create(randomPick(prng, slots)));
  simulation.repeatFault(15_000, () => subjects.remove(randomPick(prng, slots).name));
  if (!hasClones) return;
  const pickName = () => randomPick(prng, slots.slice(1)).name;
  const clone = (parent: string) => subjects.clone(parent, { name: pickName(), ...drawDetails() });
  clone("subject0");
  simulation.repeatFault(6_000, () => clone(randomChance(prng, 0.7) ? "subject0" : pickName()));
  simulation.repeatFault(6_000, () => subjects.flatten(pickName()));
}

/** Stops a runner until its session has expired. It then continues where it was. */
function startDepositions(simulation: Simulation, runners: readonly SimNode[]): void {
  const { prng, scheduler } = simulation;
  simulation.repeatFault(6_000, () => {
    const runner = randomPick(prng, runners);
    runner.stop();
    scheduler.after(SESSION_TIMEOUT_MS + randomBetween(prng, 0, 8_000), () => runner.resume());
  });
}

/** Restores an image of the OSDs, which restarts all processes (invariant P10). */
function startRollbacks(
  simulation: Simulation,
  { subjects }: BackupWorld,
  runners: readonly SimNode[],
  onRollback: () => void,
): void {
  let { image } = subjects;
  simulation.repeatFault(4_000, () => {
    image = subjects.image;
  });
  simulation.repeatFault(12_000, () => {
    simulation.trace.record(simulation.scheduler.nowMs, "nemesis", "rollback", "OSDs");
    for (const runner of runners) runner.crash("reset");
    subjects.image = image;
    // These writes repeat some of the counters that the backups have seen.
    for (let count = 0; count < 3; count++) subjects.write();
    for (const runner of runners) runner.start();
    onRollback();
  });
}

function checkFinalState(simulation: Simulation, { subjects, oracle, protectedMs }: BackupWorld) {
  for (const subject of subjects.image.subjects) {
    const [name, newestMs = 0] = [seriesOf(subject), protectedMs.get(subject.id)?.at(-1)];
    if (oracle.contentsAt(name, newestMs) !== describeContents(subject))
      simulation.reportViolation(`a run without problems has left ${name} unprotected`);
    if (subjects.heldIds.has(subject.id)) simulation.reportViolation(`${name} is still held`);
  }
}
