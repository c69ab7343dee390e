/**
 * Whether a cluster still has what it acknowledged: as a client sees it, on the disk of each member, and by a deep scrub. What
 * a scrub finds it also repairs, so whoever wants to know whether there was anything to repair looks at the disks first.
 */
import { setTimeout as delay } from "node:timers/promises";
import { expect } from "vitest";
import { present } from "../../../cluster/base/assert.ts";
import type { OsdId, PoolId } from "../../../cluster/base/ids.ts";
import type { ClusterClient } from "../../../cluster/client/cluster-client.ts";
import { locate } from "../../../cluster/client/locate.ts";
import type { OsdMap } from "../../../cluster/map/osd-map.ts";
import { formatPgId, type PgId } from "../../../cluster/map/pg-id.ts";
import { membersOf } from "../../../cluster/map/pg-interval.ts";
import { storeDirectory } from "../../../osd/daemon/data-directory.ts";
import { openLevelObjectStore } from "../../../osd/store/level-object-store.ts";
import type { ObjectKey, ObjectStore } from "../../../osd/store/object-store.ts";
import { expectPossible, type ObjectLoad, readContent } from "./object-load.ts";
import { type Content, isSame, summary } from "./object-record.ts";

export type Contents = ReadonlyMap<string, Content>;

const CLEAN_MS_MAX = 180_000;
const LOOKS_MAX = 1_200;
const POLL_MS = 100;

/** OSDs in processes, on one host or several. */
export interface AuditedCluster {
  readonly map: OsdMap;
  readonly osds: ReadonlyMap<OsdId, AuditedOsd>;
  activeAndClean(limitMs?: number): Promise<void>;
}

export interface AuditedOsd {
  readonly id: OsdId;
  readonly directory: string;
  kill(signal: NodeJS.Signals): Promise<void>;
}

/** What `describePg` says, as far as it is needed here. */
interface Described {
  readonly intervalSince: number;
  readonly lastScrub: { readonly deepMs: number };
  readonly inconsistent: readonly unknown[];
}

/** The load has ended. Afterwards the OSDs are stopped. */
export async function expectNothingLost(
  cluster: AuditedCluster,
  client: ClusterClient,
  load: ObjectLoad,
): Promise<void> {
  await cluster.activeAndClean(CLEAN_MS_MAX);
  const contents = await expectAcknowledged(client, load);
  const { map } = cluster;
  const osds = [...cluster.osds.values()];
  await Promise.all(osds.map((osd) => osd.kill("SIGTERM")));
  for (const osd of osds) await expectOnDisk(osd, { map, pool: load.pool, contents });
}

/** Every object is in its newest acknowledged state, or in one that was in doubt after it. */
export async function expectAcknowledged(
  client: ClusterClient,
  { records, pool }: Pick<ObjectLoad, "records" | "pool">,
): Promise<Contents> {
  const contents = new Map<string, Content>();
  for (const [name, record] of records) {
    const content = await readContent(client, pool, name);
    expectPossible(name, record, content);
    contents.set(name, content);
  }
  const there = [...contents].filter(([, content]) => content !== undefined);
  expect(await listed(client, pool)).toEqual(there.map(([name]) => name).toSorted());
  return contents;
}

/** All that an OSD is a member for, read from its disk while it does not run. */
export async function expectOnDisk(
  { id, directory }: Omit<AuditedOsd, "kill">,
  {
    map,
    pool,
    contents,
  }: { readonly map: OsdMap; readonly pool: PoolId; readonly contents: Contents },
): Promise<void> {
  const store = await openLevelObjectStore({ directory: storeDirectory(directory) });
  try {
    for (const [name, content] of contents) {
      const { hash, acting } = present(locate(map, pool, name), "the place of an object");
      if (!membersOf(acting).includes(id)) continue;
      const stored = await storedContent(store, { pool, hash, name });
      if (stored !== "damaged" && isSame(stored, content)) continue;
      const what = stored === "damaged" ? stored : summary(stored);
      throw new Error(`on osd.${id} ${name} is ${what}, and clients see ${summary(content)}`);
    }
  } finally {
    await store.close();
  }
}

/** Compares all copies, with their data; afterwards they are alike. */
export async function deepScrub(client: ClusterClient, pool: PoolId): Promise<void> {
  const { pools } = await client.ready();
  const { pgNum } = present(pools.get(pool), "the pool");
  const seeds = Array.from({ length: pgNum }, (_, seed) => seed);
  await Promise.all(seeds.map((seed) => deepScrubPg(client, { pool, seed })));
}

async function deepScrubPg(client: ClusterClient, pg: PgId): Promise<void> {
  const look = async () => JSON.parse(await client.describePg(pg)) as Described;
  const before = await look();
  let orderedIn: number | undefined;
  for (let looks = 0; looks < LOOKS_MAX; looks++) {
    const { lastScrub, inconsistent, intervalSince } = await look();
    if (lastScrub.deepMs > before.lastScrub.deepMs) {
      expect(inconsistent).toEqual([]);
      return;
    }
    // Whoever leads the PG next knows nothing of the order.
    if (orderedIn !== intervalSince) await client.orderPg(pg, "deep-scrub");
    orderedIn = intervalSince;
    await delay(POLL_MS);
  }
  const state = await client.describePg(pg);
  throw new Error(`PG ${formatPgId(pg)} is not scrubbed: ${state}`);
}

async function storedContent(store: ObjectStore, key: ObjectKey): Promise<Content | "damaged"> {
  const object = await store.open(key);
  try {
    if (object.head === undefined) return undefined;
    return await store.read(object, 0, object.head.size);
  } finally {
    object.close();
  }
}

async function listed(client: ClusterClient, pool: PoolId): Promise<readonly string[]> {
  const names: string[] = [];
  let page = await client.list(pool);
  names.push(...page.objects.map(({ name }) => name));
  while (page.cursor !== undefined) {
    page = await client.list(pool, { cursor: page.cursor });
    names.push(...page.objects.map(({ name }) => name));
  }
  return names.toSorted();
}
