/**
 * Restores for the `fs-snapshots` scenario. Snapshots that the models have verified are restored to
 * a second file system, which is then damaged and restored in place. Servers crash at any step.
 */
import { isDeepStrictEqual } from "node:util";
import { randomInt, randomPick } from "../../../cluster/base/prng.ts";
import type { FileSystem } from "../../../fs/core/file-system.ts";
import { FileError } from "../../../fs/store/errors.ts";
import { ROOT_INO, type Snapshot } from "../../../fs/store/schema.ts";
import { describeTree, emptyDirectory, runRestore } from "../../fs/snapshots/restore-fixture.ts";
import { injectServerFault } from "./file-systems.ts";
import { type Mount, NAMES } from "./mount.ts";
import { ROOT } from "./transport.ts";
import { ZONES } from "./workload.ts";

export async function checkRestore(source: Mount, { id }: Snapshot, target: Mount): Promise<void> {
  const { world, record } = target;
  const { prng, reportViolation } = world.simulation;
  const expected = await runOnce(source, async (fs) => describeTree(await fs.snapshots.open(id)));
  const origin = { ...source.record, snapshotId: id };
  if (randomInt(prng, 3) === 0)
    world.simulation.scheduleFault(randomInt(prng, 100), () => {
      const { server } = target.transport;
      if (server !== undefined) injectServerFault(world, [server]);
    });
  const actual = await runOnce(target, async (fs) => {
    world.count("restore attempts");
    const outcomes = await runRestore(fs, { origin, fileSystem: record.id, deletesNewer: true });
    if (Object.values(outcomes).includes("IO")) throw new FileError("IO");
    return await describeTree(fs);
  });
  if (!isDeepStrictEqual(actual, expected))
    reportViolation(`the restore of snapshot ${id} of ${source.record.name} differs from it`);
  world.count("restores");
}

export async function damageFiles(mount: Mount): Promise<void> {
  const { prng } = mount.world.simulation;
  const pick = () => ({ directory: ROOT_INO, name: randomPick(prng, [...NAMES, "image"]) });
  for (let count = 0; count < 3; count++)
    await runOnce(mount, async (fs) => {
      const { ino = ROOT_INO } = (await fs.lookup(ROOT, pick())).inode ?? {};
      const change = randomPick(prng, [
        () => fs.write(ROOT, ino, randomPick(prng, ZONES), Uint8Array.of(1)),
        () => fs.setAttributes(ROOT, ino, { size: randomPick(prng, ZONES) }),
        () => fs.link(ROOT, ino, pick()),
        () => fs.rename(ROOT, pick(), pick()),
        () => fs.removeAny(ROOT, pick()),
      ]);
      await Promise.allSettled([change()]);
    });
}

export async function removeFiles(mount: Mount): Promise<void> {
  await runOnce(mount, (fs) => emptyDirectory(fs, ROOT_INO));
}

/** As with the polls of a restore, a retransmission joins the attempt that is running. */
export async function runOnce<T>(
  { transport, world }: Mount,
  body: (fs: FileSystem) => Promise<T>,
) {
  const attempts = new Map<FileSystem, Promise<T>>();
  let isDone = false;
  const join = async (fs: FileSystem) => {
    if (isDone) throw new FileError("IO");
    const attempt = attempts.get(fs) ?? fs.snapshots.restores.run(() => body(fs));
    attempts.set(fs, attempt);
    return await attempt.catch((error: unknown) => {
      attempts.delete(fs);
      throw isDone ? new FileError("IO") : error;
    });
  };
  for (; ; await world.sleep(500)) {
    const reply = await transport.send(join);
    if (reply instanceof FileError) continue;
    isDone = true;
    return reply;
  }
}
