/** The checks of stored state. */
import { readForks } from "../../../client/forks.ts";
import type { PoolId } from "../../../cluster/base/ids.ts";
import { countBlocks, ORIGINAL_FORK } from "../../../cluster/message/fork-index.ts";
import type { FileSystemEnvironment } from "../../../fs/catalog/environment.ts";
import { checkFileSystem } from "../../../fs/check/check.ts";
import { inspect } from "../../../fs/check/inspection.ts";
import { listObjects } from "../../../fs/check/objects.ts";
import { readUsage } from "../../../fs/store/journal.ts";
import { dataAddress, ROOT_INO } from "../../../fs/store/schema.ts";
import { createCheckContext } from "../../harness/check-context.ts";
import { ZEROS } from "./data-model.ts";
import type { Mount } from "./mount.ts";
import { callForEach } from "./workload.ts";

const REPEATED_CALLS = 50;
/** Exceeds the delay after which a server retries a failed deletion. */
const RESTART_AFTER_MS = 12_000;
const COLLECTION_TIMEOUT_MS = 25_000;
const POLL_MS = 500;

type Subject = Pick<Mount, "world" | "record">;

/** The consistency check must find no problem, whatever the servers are doing. */
export async function expectConsistent(
  { world, record }: Subject,
  { client }: FileSystemEnvironment,
) {
  const context = createCheckContext(client);
  await checkFileSystem(record, context);
  for (const { location, message } of context.findings)
    world.simulation.reportViolation(`${record.name}: ${JSON.stringify(location)}: ${message}`);
  world.count("checks");
}

/** Reads and removes every file, and checks that nothing remains. No other call may be running. */
export async function audit(mount: Mount): Promise<void> {
  const { world, transport } = mount;
  mount.isOrdered = true;
  await callForEach(transport.repeats.slice(-REPEATED_CALLS), (repeat) => repeat());
  await readTree(mount, ROOT_INO);
  await world.runCommand((environment) => expectConsistent(mount, environment));
  await emptyDirectory(mount, ROOT_INO);
  mount.checkHistory();
  await expectEmpty(mount);
}

/** Waits for garbage collection, after which only the root directory may remain. */
export async function expectEmpty(mount: Subject): Promise<void> {
  const { world, record } = mount;
  const { reportViolation } = world.simulation;
  await world.runCommand(async (environment) => {
    const pools = [record.dataPool, ...(record.basePools ?? [])];
    await waitForCollection(mount, () => findObject(mount, environment, pools));
    await expectConsistent(mount, environment);
    const { inodeCount, usedBytes } = await readUsage(environment.client, record);
    if (inodeCount !== 1 || usedBytes !== 0)
      reportViolation(`${record.name} still has ${inodeCount} inodes and ${usedBytes} bytes`);
  });
}

/** Waits for the deletion of all snapshots, after which only the data of files may be stored. */
export function expectOnlyCurrentData(mount: Subject): Promise<void> {
  return mount.world.runCommand((environment) =>
    waitForCollection(mount, () => findOldData(mount, environment)),
  );
}

export async function waitForCollection(
  { world, record }: Subject,
  findLeak: () => Promise<string | undefined>,
  timeoutMs = COLLECTION_TIMEOUT_MS,
) {
  for (let waitedMs = 0; ; waitedMs += POLL_MS) {
    const leak = await findLeak();
    if (leak === undefined) return;
    if (waitedMs > timeoutMs) return world.simulation.reportViolation(`${leak} has leaked`);
    // Only the next tenure deletes an object whose creation has timed out.
    if (waitedMs === RESTART_AFTER_MS)
      await world.servers.find((server) => server.findOpen(record.name))?.restart();
    await world.sleep(POLL_MS);
  }
}

async function findOldData({ record }: Subject, { client }: FileSystemEnvironment) {
  const { snapshotRevision, snapshotBytes } = await readUsage(client, record);
  if (snapshotRevision !== undefined || snapshotBytes) return `a snapshot of ${record.name}`;
  const context = createCheckContext(client);
  const used = (await inspect(context, record))?.metadata.extentLengths;
  for await (const { id, kind, number, size } of listObjects(context, record.dataPool)) {
    if (id !== record.id || kind !== "data") continue;
    const address = dataAddress(record, number);
    const forks = (await readForks(client, address)) ?? [{ id: ORIGINAL_FORK, size }];
    const unused = forks.find((fork) => !used?.get(fork.id === ORIGINAL_FORK ? number : fork.id));
    if (unused !== undefined) return `fork ${unused.id} of ${address.object}`;
    const neededBlocks = forks.reduce((sum, fork) => sum + countBlocks(fork.size), 0);
    if (countBlocks(size) > neededBlocks) return `a block of ${address.object}`;
  }
  return undefined;
}

/** Reads all attributes, and every range that a client has tried to write. */
export async function readTree(mount: Mount, ino: number): Promise<void> {
  if (`${await mount.getAttributes(ino)}`.startsWith("directory")) {
    await callForEach((await mount.list(ino, 200)).values(), (child) => readTree(mount, child));
    return;
  }
  const writes = mount.data.changes.filter((each) => each.ino === ino && each.pattern !== ZEROS);
  await callForEach(writes, ({ from, until }) => mount.read(ino, from, until - from));
}

async function emptyDirectory(mount: Mount, directory: number): Promise<void> {
  await callForEach(await mount.list(directory, 200), async ([name, ino]) => {
    if ((await mount.remove({ directory, name })) !== "ISDIR") return;
    await emptyDirectory(mount, ino);
    await mount.remove({ directory, name }, true);
  });
}

/** Returns the name of a data object or base of the file system in one of the pools. */
export async function findObject(
  { record }: Subject,
  { client }: FileSystemEnvironment,
  pools: readonly PoolId[],
) {
  for (const pool of pools)
    for (
      let page = await client.list(pool);
      ;
      page = await client.list(pool, { cursor: page.cursor })
    ) {
      const found = page.objects.find(({ name }) => name.startsWith(`${record.id}.data.`));
      if (found !== undefined) return found.name;
      if (page.cursor === undefined) break;
    }
  return undefined;
}
