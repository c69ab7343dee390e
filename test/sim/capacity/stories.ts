/** The sequences of actions that lead a cluster into the states where space is hard to free. */
import { randomBetween, randomChance, randomPick } from "../../../cluster/base/prng.ts";
import { type SimEnv, sleep, sleepRandom } from "../engine/process.ts";
import type { Owner } from "./owner.ts";
import type { Workload } from "./workload.ts";

export interface Cast {
  readonly env: SimEnv<never>;
  readonly owner: Owner;
  readonly workload: Workload;
  readonly hasShortLogs: boolean;
}

type Story = (cast: Cast) => Promise<unknown>;

/** After this time, a PG that has lost a member serves clients again. */
const FAILOVER_MS = 2_500;

export const STORIES: readonly Story[] = [
  returnFullAfterPurge,
  returnFull,
  returnFull,
  addDisksWhileDegraded,
  addDisksWhileDegraded,
  rebuildWithoutRoom,
  rebuildWithLowRatios,
  ({ owner }) => owner.fill(),
];

const ACTIONS: readonly Story[] = [
  ({ owner }) => owner.fill(),
  freeSpace,
  ({ workload }) => workload.overwrite(0.3),
  ({ owner }) => owner.stop("host", "any"),
  ({ owner }) => owner.stop("disk", "full"),
  startAll,
  ({ owner }) => owner.addDisks("one host"),
  ({ owner }) => owner.markOut(),
  ({ owner }) => owner.markIn(),
];

/** Runs random actions, which interrupt the recovery and backfill that earlier ones have caused. */
export async function improvise(cast: Cast, actionCount: number): Promise<void> {
  for (let count = 0; count < actionCount; count++) {
    await randomPick(cast.env.prng, ACTIONS)(cast);
    await sleepRandom(cast.env, 300);
  }
}

/** A full disk is away while the others free their space. */
async function returnFull(cast: Cast): Promise<void> {
  const { env, owner, workload } = cast;
  await owner.fill();
  await owner.stop(randomChance(env.prng, 0.7) ? "host" : "disk", "full");
  await sleep(env, FAILOVER_MS);
  await freeSpace(cast);
  if (randomChance(env.prng, 0.3)) {
    // Overwrites are refused until the space has been reclaimed.
    await sleep(env, FAILOVER_MS);
    await workload.overwrite(0.7);
  }
  await startAll(cast);
}

/** A purge removes no object, so the returning disk frees nothing by merging the log. */
async function returnFullAfterPurge(cast: Cast): Promise<void> {
  const { env, owner, workload } = cast;
  await owner.fillTo(0.2);
  await owner.fill(["forked"]);
  await owner.stop("host", "full");
  await sleep(env, FAILOVER_MS);
  await workload.purge();
  await startAll(cast);
}

async function startAll({ owner, workload, hasShortLogs }: Cast): Promise<void> {
  if (hasShortLogs && owner.isDegraded) await workload.trimLogs();
  await owner.startAll();
}

/** The remaining hosts fill up while one is down, and each gets another disk. */
async function addDisksWhileDegraded({ env, owner }: Cast): Promise<void> {
  await owner.fillTo(randomBetween(env.prng, 0, 80) / 100);
  await owner.stop("host", "any");
  await sleep(env, FAILOVER_MS);
  await owner.fill();
  await owner.addDisks("each host");
  await owner.expectWritableIfFitting();
}

/** A disk of a cluster that is over half full is rebuilt, mostly on its neighbour. */
async function rebuildWithoutRoom({ env, owner, workload }: Cast): Promise<void> {
  await owner.fillTo(randomBetween(env.prng, 70, 88) / 100);
  await owner.stop("disk", "paired");
  await owner.markOut();
  await sleep(env, FAILOVER_MS);
  await workload.overwrite(0.2);
  if (randomChance(env.prng, 0.3)) await owner.fill();
}

/** The default ratios are less than one PG apart on these disks, so they would hide an excess. */
async function rebuildWithLowRatios({ env, owner }: Cast): Promise<void> {
  await owner.fillTo(0.88);
  const nearfull = randomBetween(env.prng, 35, 50) / 100;
  await owner.expectLimitedRebuild({ nearfull, backfillfull: nearfull + 0.2 });
}

/** Usually purges the history first, and deletes objects only if that is not enough. */
async function freeSpace({ env, owner, workload }: Cast): Promise<void> {
  const ratio = randomPick(env.prng, [0.4, 0.7, 0.88, 0.88]);
  env.log.info(`freeing space down to ${ratio}`);
  if (randomChance(env.prng, 0.75)) await workload.purge();
  if (owner.neededRatio > ratio) await workload.delete(1.1 - ratio / owner.neededRatio);
}
