/** Compares the objects in the pools with an earlier snapshot of the metadata (invariant F4). */
import { forEachConcurrently } from "../../cluster/base/concurrency.ts";
import { Semaphore } from "../../cluster/base/waiters.ts";
import type { ClusterClient, ObjectAddress } from "../../cluster/client/cluster-client.ts";
import { readUsage } from "../store/journal.ts";
import { checkResult, type StoreClient } from "../store/objects.ts";
import {
  type Counters,
  dataAddress,
  extentTable,
  inodeTable,
  journalAddress,
  type Layout,
  shardAddress,
  shardOf,
} from "../store/schema.ts";
import type { FileExtent, ObjectUses } from "./metadata.ts";
import type { Problems } from "./problems.ts";
import { type Snapshot, withSnapshot } from "./snapshot.ts";

/** Few enough extents to check before the server trims the journal. */
const EXTENTS_PER_SNAPSHOT = 256;
const MAX_CONCURRENT_REQUESTS = 32;

export interface ObjectCheck {
  readonly client: Pick<ClusterClient, "operate" | "list">;
  readonly layout: Layout;
  readonly problems: Problems;
  /** The counters of the snapshot that `uses` comes from. */
  readonly counters: Counters;
  readonly uses: ObjectUses;
  readonly onPage: (objectCount: number) => void;
}

/** Returns the number of data objects that files use. */
export async function checkObjects(check: ObjectCheck): Promise<number> {
  const { client, layout, problems, uses } = check;
  const unverified = new Set([...uses.values()].filter((use) => typeof use !== "string"));
  const extentCount = unverified.size;
  const unknown: ObjectAddress[] = [];
  for await (const { address, size } of listObjects(check)) {
    const object = parseNumber(address, layout, dataAddress);
    const use = object === undefined ? undefined : uses.get(object);
    if (use === undefined) unknown.push(address);
    else if (typeof use !== "string" && size >= use.length) unverified.delete(use);
  }
  const latest = await readUsage(client, layout);
  for (const address of unknown)
    if (hasLeaked(check, address, latest))
      problems.add(
        "leaked-object",
        `object ${address.object} in pool ${address.pool} is not in use`,
      );
  for (const remaining = [...unverified]; remaining.length > 0; ) {
    const batch = remaining.splice(-EXTENTS_PER_SNAPSHOT);
    const damaged = await withSnapshot(client, layout, (snapshot) =>
      findDamaged(check, snapshot, batch),
    );
    for (const extent of damaged) reportDamaged(check, extent);
  }
  return extentCount;
}

async function* listObjects({ client, layout, onPage }: ObjectCheck) {
  for (const pool of new Set([layout.metadataPool, layout.dataPool])) {
    for (
      let page = await client.list(pool);
      ;
      page = await client.list(pool, { cursor: page.cursor })
    ) {
      const objects = page.objects.filter(({ name }) => name.startsWith(`${layout.id}.`));
      for (const { name, size } of objects) yield { address: { pool, object: name }, size };
      onPage(objects.length);
      if (page.cursor === undefined) break;
    }
  }
}

/** An object without a use must be metadata, or data that was reserved after the snapshot. */
function hasLeaked(
  { layout, counters }: ObjectCheck,
  address: ObjectAddress,
  latest: Counters,
): boolean {
  const object = parseNumber(address, layout, dataAddress);
  if (object !== undefined) return object < counters.nextObject || object >= latest.nextObject;
  const shard = parseNumber(address, layout, shardAddress);
  if (shard !== undefined) return shard > shardOf(inodeTable(latest.nextIno - 1));
  return !isSameAddress(address, journalAddress(layout));
}

interface MeasuredExtent extends FileExtent {
  /** Undefined if the object is missing. */
  readonly size: number | undefined;
}

/**
 * A listing also misses data that was truncated or removed after the first snapshot. An object is
 * damaged only if it is too short while its extent does not change.
 */
async function findDamaged(
  { client, layout }: ObjectCheck,
  snapshot: Snapshot,
  extents: readonly FileExtent[],
): Promise<MeasuredExtent[]> {
  const slots = new Semaphore(MAX_CONCURRENT_REQUESTS);
  const findRow = ({ ino, index }: FileExtent) => snapshot.get(extentTable(ino), index);
  await forEachConcurrently(extents, slots, ({ ino, index }) =>
    snapshot.loadRow(extentTable(ino), index),
  );
  await snapshot.catchUp();
  const suspects = new Map<MeasuredExtent, object>();
  await forEachConcurrently(extents, slots, async (extent) => {
    const row = findRow(extent);
    if (row === undefined) return;
    const size = await readSize(client, dataAddress(layout, row.object));
    if ((size ?? 0) < row.length) suspects.set({ ...extent, ...row, size }, row);
  });
  await snapshot.catchUp();
  return [...suspects.keys()].filter((extent) => findRow(extent) === suspects.get(extent));
}

function reportDamaged(
  { layout, problems }: ObjectCheck,
  { object, length, ino, index, size }: MeasuredExtent,
): void {
  const subject = `object ${dataAddress(layout, object).object} (extent ${index} of inode ${ino})`;
  if (size === undefined) problems.add("missing-object", `${subject} is missing`);
  else problems.add("short-object", `${subject} has ${size} bytes, expected ${length}`);
}

/** Returns undefined if the object is absent or unfound. */
async function readSize(client: StoreClient, address: ObjectAddress): Promise<number | undefined> {
  const result = await client.operate(address, [{ type: "stat" }]);
  if (result.type === "failed" && result.failure.code === "UNFOUND") return undefined;
  const stat = checkResult(result, "NOT_FOUND")?.results[0];
  return stat?.type === "stat" ? stat.size : undefined;
}

/** Returns the number for which `addressOf` gives this address, if there is one. */
function parseNumber(
  address: ObjectAddress,
  layout: Layout,
  addressOf: typeof dataAddress,
): number | undefined {
  const number = Number(address.object.slice(address.object.lastIndexOf(".") + 1));
  return number >= 0 && isSameAddress(address, addressOf(layout, number)) ? number : undefined;
}

function isSameAddress(left: ObjectAddress, right: ObjectAddress): boolean {
  return left.pool === right.pool && left.object === right.object;
}
