/**
 * The `fs-snapshots` scenario. Operators take and delete snapshots while clients change files and
 * servers fail over. Each snapshot counts as a read of the whole file system at its creation, which
 * the models check. It is read again before its deletion, and must be the same.
 */
import { isDeepStrictEqual } from "node:util";
import { concatBytes } from "../../../cluster/base/bytes.ts";
import { isOperationError } from "../../../cluster/base/operation-error.ts";
import { randomChance, randomInt, randomPick } from "../../../cluster/base/prng.ts";
import type { ObjectStep, OperationFailure } from "../../../cluster/message/osd-op.ts";
import type { FileReader } from "../../../fs/core/file-reader.ts";
import type { FileSystem } from "../../../fs/core/file-system.ts";
import { ReadAheadBudget } from "../../../fs/core/read-ahead.ts";
import { DirectSource } from "../../../fs/core/snapshot-source.ts";
import { SnapshotView } from "../../../fs/core/snapshot-view.ts";
import { FileError } from "../../../fs/store/errors.ts";
import { PageCache } from "../../../fs/store/page-cache.ts";
import { ROOT_INO, type Snapshot } from "../../../fs/store/schema.ts";
import { randomExponential } from "../../harness/exponential.ts";
import type { Scenario } from "../engine/simulation.ts";
import { audit, expectConsistent, expectEmpty, expectOnlyCurrentData } from "./audit.ts";
import { MemoryFileCluster } from "./backend.ts";
import {
  BURST_PERIOD_MS,
  fileSystemsInMemory,
  runChecks,
  startServers,
  startWorkload,
} from "./file-systems.ts";
import { Mount, type SnapshotContents } from "./mount.ts";
import { checkRestore, damageFiles, removeFiles } from "./restores.ts";
import { ROOT } from "./transport.ts";
import { describeAttributes, describeEntries } from "./tree-model.ts";
import { ContendedWorkload, runImageClient, ZONE_SIZE, ZONES } from "./workload.ts";
import { World } from "./world.ts";

/** Each operator has one snapshot at a time. */
const OPERATOR_COUNT = 4;
const LIFETIMES_MS_MEAN = [50, 3_000, 8_000];
const FORK_LIMIT_CHANCE = 0.05;

export function fileSystemSnapshots(): Scenario {
  return {
    ...fileSystemsInMemory(),
    name: "fs-snapshots",
    description: "file system snapshots under load and failovers, on an in-memory cluster",
    faultPhaseMs: { min: 20_000, max: 40_000 },
    intervalMs: { min: 5_000, max: 30_000 },
    build(simulation) {
      const backend = new MemoryFileCluster(simulation);
      const world = new World(simulation, () => backend);
      backend.onRequest = (steps) => observeForks(world, steps);
      return startWorkload(world, run);
    },
  };
}

/** Counts the new forks. A run is too short to fill an object, so some requests get FORK_LIMIT. */
function observeForks(world: World, steps: readonly ObjectStep[]): OperationFailure | undefined {
  const has = (type: ObjectStep["type"]) => steps.some((step) => step.type === type);
  const needsRoom = has("createFork") || (has("useFork") && has("write"));
  if (needsRoom && randomChance(world.simulation.prng, FORK_LIMIT_CHANCE)) return "FORK_LIMIT";
  if (has("createFork")) world.count(has("write") ? "forking writes" : "restored extents");
  return undefined;
}

async function run(world: World): Promise<void> {
  startServers(world);
  const mount = new Mount(world, await world.createFileSystem("contended"));
  const copy = new Mount(world, await world.createFileSystem("copy"));
  const workload = new ContendedWorkload(mount);
  const length = world.simulation.choose("clients", 2, 3);
  await Promise.all([
    runChecks(mount),
    runImageClient(mount, BURST_PERIOD_MS),
    ...Array.from({ length }, () => workload.runClient(BURST_PERIOD_MS)),
    ...Array.from({ length: OPERATOR_COUNT }, () => runOperator(mount)),
    runOperator(mount, copy),
  ]);
  await Promise.all(world.servers.map((server) => server.restart()));
  await world.runCommand((environment) => expectConsistent(copy, environment));
  for (const each of [mount, copy]) await expireSnapshots(each);
  await audit(mount);
  await removeFiles(copy);
  await expectEmpty(copy);
}

export async function expireSnapshots(mount: Mount): Promise<void> {
  // A delayed copy of a request can have created a deleted snapshot again.
  for (const { id } of await call(mount, (fs) => fs.snapshots.list()))
    await call(mount, (fs) => fs.snapshots.delete(id));
  await expectOnlyCurrentData(mount);
}

async function runOperator(mount: Mount, copy?: Mount): Promise<void> {
  const { world } = mount;
  const { prng, scheduler, isHealed, reportViolation } = world.simulation;
  while (!isHealed()) {
    // Start within a burst of calls.
    await world.sleep(BURST_PERIOD_MS - (scheduler.nowMs % BURST_PERIOD_MS) + randomInt(prng, 40));
    const name = world.newId();
    const { result: snapshot, verify } = await mount.recordSnapshot(() =>
      call(mount, (fs) => takeSnapshot(fs, name)),
    );
    if (snapshot === undefined) continue;
    // A read settles timed-out writes and fills caches, so it must not always come at once.
    if (randomChance(prng, 0.5)) await world.sleep(randomInt(prng, 2 * BURST_PERIOD_MS));
    const contents = await readSnapshot(mount, snapshot);
    verify(contents);
    if (copy !== undefined) await runRestores(mount, snapshot, copy);
    const meanMs = randomPick(prng, LIFETIMES_MS_MEAN);
    await world.sleep(Math.min(randomExponential(prng, meanMs), 2 * meanMs));
    if (!isDeepStrictEqual(await readSnapshot(mount, snapshot), contents))
      reportViolation(`snapshot ${name} has changed`);
    await call(mount, (fs) => fs.snapshots.delete(snapshot.id));
    world.count("snapshots");
  }
}

async function runRestores(mount: Mount, snapshot: Snapshot, copy: Mount): Promise<void> {
  await checkRestore(mount, snapshot, copy);
  const name = copy.world.newId();
  const own = await call(copy, (fs) => takeSnapshot(fs, name));
  if (own === undefined) return;
  const { prng, reportViolation } = copy.world.simulation;
  const contents = await readSnapshot(copy, own);
  await randomPick(prng, [damageFiles, removeFiles])(copy);
  await checkRestore(copy, own, copy);
  await damageFiles(copy);
  if (!isDeepStrictEqual(await readSnapshot(copy, own), contents))
    reportViolation(`snapshot ${name} has changed with the files that were restored from it`);
  if (randomChance(prng, 0.5)) await call(copy, (fs) => fs.snapshots.delete(own.id));
}

/** Retries after an injected read error. The transport reports every other I/O error. */
export async function call<T>(
  { transport }: Mount,
  body: (fs: FileSystem) => Promise<T>,
): Promise<T> {
  for (;;) {
    const reply = await transport.send(body);
    if (!(reply instanceof FileError)) return reply;
    if (reply.code !== "IO") throw reply;
  }
}

/** Returns undefined if the cluster is full. */
export async function takeSnapshot({ snapshots }: FileSystem, name: string) {
  try {
    return await snapshots.create(name);
  } catch (error) {
    if (!isOperationError(error, "EXISTS") && !isOperationError(error, "FULL")) throw error;
    return (await snapshots.list()).find((each) => each.name === name);
  }
}

/** Reads through a server, or directly from the OSDs. */
function readSnapshot(mount: Mount, snapshot: Snapshot): Promise<SnapshotContents> {
  const { world, record: layout } = mount;
  if (randomChance(world.simulation.prng, 0.5))
    return call(mount, async (fs) => await readContents(await fs.snapshots.open(snapshot.id)));
  return world.runCommand(async ({ client, clock }) => {
    const source = new DirectSource(client, layout);
    await source.listSnapshots();
    const caches = { cache: new PageCache(), readAhead: new ReadAheadBudget() };
    return await readContents(new SnapshotView(source, snapshot, { layout, clock, ...caches }));
  });
}

async function readContents(files: FileReader): Promise<SnapshotContents> {
  const contents: SnapshotContents = { nodes: [], ranges: [] };
  const inos = new Set([ROOT_INO]);
  for (const ino of inos) {
    const inode = await files.getAttributes(ino);
    const entries = new Map<string, number>();
    if (inode.type === "directory") {
      const listing = await files.list(ROOT, ino, { cookie: 2, limit: 100, withInodes: false });
      for (const entry of listing.entries) entries.set(entry.name, entry.ino);
    }
    for (const child of entries.values()) inos.add(child);
    contents.nodes.push(`${ino} ${describeAttributes(inode)} ${describeEntries(entries)}`);
    for (const offset of new Set(
      ZONES.filter((zone) => inode.type === "file" && zone < inode.size),
    )) {
      const { parts } = await files.read(ROOT, ino, { offset, length: 2 * ZONE_SIZE });
      contents.ranges.push({ ino, offset, data: Uint8Array.from(concatBytes(...parts)) });
    }
  }
  return contents;
}
