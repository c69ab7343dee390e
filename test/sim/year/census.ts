/** Measures every table of a cluster, to find those that grow although the data does not. */
import type { ZooKeeperClient } from "../../../cluster/zookeeper/client/client.ts";
import { ignoreError } from "../../../cluster/zookeeper/recipe/retry.ts";
import { readNode } from "../../../cluster/zookeeper/recipe/update-node.ts";
import type { World } from "./world.ts";

const [KIB, MIB] = [1 << 10, 1 << 20];
/** These bounds do not depend on the length of the run. Any other table gets DEFAULT_BOUND. */
const BOUNDS: Readonly<Record<string, number>> = {
  // The data of the usual workload, with its versions and history.
  "pool gateway.data": 10 * MIB,
  "pool filesystems": 4 * MIB,
  "pool volumes": 8 * MIB,
  "OSD extents": 3 * 26 * MIB,
  "OSD keys o": 256 * KIB,
  // Up to 60 locked backups, each with a changed volume of 4 MiB.
  remote: 60 * 4 * MIB,
  // Mostly the charts, which keep a year.
  "pool gateway.index": 5 * MIB,
  "OSD keys r": 8 * MIB,
  // The PG log has 1,000 entries on each of three OSDs.
  "OSD keys c, per PG": MIB,
  "OSD keys l": 256 * KIB,
  // The Paxos log, and the checkpoint of the tree.
  "monitor keys c": 4 * MIB,
  "monitor keys r": 2 * MIB,
  // The last 1,000 events, and the last 500 to 1,000 epochs.
  "znodes in /kelp/event": 256 * KIB,
  "znodes in /kelp/map": MIB,
  "znodes in /kelp/security": 64 * KIB,
};
/** The erasure-coded file system adds this much to the bounds. */
const MEDIA_BOUNDS: Readonly<Record<string, number>> = {
  // Two files, those that they have replaced within the history, and their patches.
  "pool media": 7 * MIB,
  "pool filesystems": MIB,
  "OSD extents": 1.5 * 7 * MIB + 3 * MIB,
  remote: 60 * 2.2 * MIB,
};
const DEFAULT_BOUND = 16 * KIB;
/** An empty znode still costs memory. */
const ZNODE_BYTES = 100;
/** The three object heads of an average photo, per byte of it. */
const HEAD_BYTES_PER_BYTE = 0.01;

/** Call this once deleted data has expired, except for the given amounts. */
export async function listOversizedTables(
  world: World,
  { remoteBytes, orphanBytes }: { remoteBytes: number; orphanBytes: number },
): Promise<string[]> {
  const census = await takeCensus(world);
  const subtract = (table: string, bytes: number) =>
    census.set(table, (census.get(table) ?? 0) - bytes);
  subtract("remote", remoteBytes);
  subtract("pool gateway.data", orphanBytes);
  subtract("OSD extents", 3 * orphanBytes);
  subtract("OSD keys o", HEAD_BYTES_PER_BYTE * orphanBytes);
  const lines = Array.from(census, ([table, bytes]) => ({
    line: `${table}: ${Math.round(bytes / KIB)} KiB`,
    isOver: bytes > (BOUNDS[table] ?? DEFAULT_BOUND) + ((world.media && MEDIA_BOUNDS[table]) ?? 0),
  }));
  world.trace(lines.map(({ line }) => line).join(", "));
  return lines.filter(({ isOver }) => isOver).map(({ line }) => line);
}

/** Returns the bytes of each table. */
async function takeCensus({ site, remote }: World): Promise<Map<string, number>> {
  const census = new Map<string, number>();
  const [{ status }, { rows: pools }] = await site.withContext((context) =>
    Promise.all([
      context.request({ type: "queryStatus" }, "status"),
      context.request({ type: "queryPoolDf" }, "poolDf"),
    ]),
  );
  const add = (table: string, bytes: number) => census.set(table, (census.get(table) ?? 0) + bytes);
  await site.withContext(async ({ session }) => {
    for await (const { path, bytes } of walk(session.client, "/kelp"))
      add(`znodes in ${path.split("/", 3).join("/")}`, ZNODE_BYTES + bytes);
  });
  // The first byte of a key tells its kind.
  for (const [key, bytes] of site.monitorStore.sizes) add(`monitor keys ${key[0]}`, bytes);
  for (const { stores } of site.disks) {
    for (const [key, bytes] of stores.meta.sizes) {
      if (key.startsWith("c")) add("OSD keys c, per PG", bytes / status.pgCount);
      else add(`OSD keys ${key[0]}`, bytes);
    }
    add("OSD extents", stores.extents.bytes);
  }
  for (const { name, storedBytes } of pools) add(`pool ${name}`, storedBytes);
  for (const { ownBytes } of remote.disks) add("remote", ownBytes);
  return census;
}

async function* walk(
  client: ZooKeeperClient,
  path: string,
): AsyncGenerator<{ path: string; bytes: number }> {
  yield { path, bytes: (await readNode(client, path))?.data.byteLength ?? 0 };
  const { children = [] } = (await ignoreError("NONODE", client.getChildren(path))) ?? {};
  for (const child of children) yield* walk(client, `${path}/${child}`);
}
