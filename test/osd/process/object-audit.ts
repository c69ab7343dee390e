/**
 * Verifies that a cluster kept every acknowledged write: through a client, on each replica's disk,
 * and by deep scrub. A scrub repairs what it finds, so check the disks first.
 */

import { setTimeout as delay } from "node:timers/promises";
import { expect } from "vitest";
import { assertDefined } from "../../../cluster/base/assert.ts";
import type { PoolId } from "../../../cluster/base/ids.ts";
import type { ClusterClient } from "../../../cluster/client/cluster-client.ts";
import { locate } from "../../../cluster/client/routing.ts";
import type { OsdMap } from "../../../cluster/map/osd-map.ts";
import { formatPgId, type PgId } from "../../../cluster/map/pg-id.ts";
import { membersOf } from "../../../cluster/map/pg-interval.ts";
import { readIdentity, storeDirectory } from "../../../osd/daemon/data-directory.ts";
import { openLevelObjectStore } from "../../../osd/store/level-object-store.ts";
import type { ObjectKey, ObjectStore } from "../../../osd/store/object-store.ts";
import type { OsdProcess, TestCluster } from "../../support/cluster/test-cluster.ts";
import { expectPossible, type ObjectLoad, readContent } from "./object-load.ts";
import { type Content, describeContent, isSame } from "./object-record.ts";

export type Contents = ReadonlyMap<string, Content>;

const CLEAN_TIMEOUT_MS = 180_000;
const MAX_POLLS = 1_200;
const POLL_MS = 100;

/** The fields of a `describePg` response that this module uses. */
interface PgQueryResult {
  readonly intervalSince: number;
  readonly lastScrub: { readonly deepMs: number };
  readonly inconsistent: readonly unknown[];
}

/** Call after the load has stopped. Stops the OSDs. */
export async function expectNothingLost(
  cluster: TestCluster,
  client: ClusterClient,
  load: ObjectLoad,
): Promise<void> {
  await cluster.activeAndClean(CLEAN_TIMEOUT_MS);
  const contents = await expectAcknowledged(client, load);
  const { map } = cluster;
  const osds = [...cluster.osds.values()];
  await Promise.all(osds.map((osd) => osd.kill("SIGTERM")));
  for (const osd of osds) await expectOnDisk(osd, map, load.pool, contents);
}

/** Checks that each object is in its last acknowledged state or a later indeterminate one. */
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
  const existing = [...contents].filter(([, content]) => content !== undefined);
  expect(await listNames(client, pool)).toEqual(existing.map(([name]) => name).toSorted());
  return contents;
}

/** Checks a stopped OSD's copy of every object that maps to it. */
export async function expectOnDisk(
  { id, directory }: Pick<OsdProcess, "id" | "directory">,
  map: OsdMap,
  pool: PoolId,
  contents: Contents,
): Promise<void> {
  const blobStore = (await readIdentity(directory))?.blobStore;
  const store = await openLevelObjectStore({ directory: storeDirectory(directory), blobStore });
  try {
    for (const [name, content] of contents) {
      const { hash, acting } = assertDefined(locate(map, pool, name), "the object's location");
      if (!membersOf(acting).includes(id)) continue;
      const stored = await readStoredContent(store, { pool, hash, name });
      if (stored !== "corrupt" && isSame(stored, content)) continue;
      const what = stored === "corrupt" ? stored : describeContent(stored);
      throw new Error(
        `on osd.${id} ${name} is ${what}, and clients see ${describeContent(content)}`,
      );
    }
  } finally {
    await store.close();
  }
}

/** Deep-scrubs every PG of the pool and checks that no inconsistency remains. */
export async function deepScrub(client: ClusterClient, pool: PoolId): Promise<void> {
  const { pools } = await client.ready();
  const { pgNum } = assertDefined(pools.get(pool), "the pool");
  const seeds = Array.from({ length: pgNum }, (_, seed) => seed);
  await Promise.all(seeds.map((seed) => deepScrubPg(client, { pool, seed })));
}

async function deepScrubPg(client: ClusterClient, pg: PgId): Promise<void> {
  const queryPg = async () => JSON.parse(await client.describePg(pg)) as PgQueryResult;
  const before = await queryPg();
  let requestedIn: number | undefined;
  for (let polls = 0; polls < MAX_POLLS; polls++) {
    const { lastScrub, inconsistent, intervalSince } = await queryPg();
    if (lastScrub.deepMs > before.lastScrub.deepMs) {
      expect(inconsistent).toEqual([]);
      return;
    }
    // A new primary does not know about the request, so repeat it in each interval.
    if (requestedIn !== intervalSince) await client.commandPg(pg, "deep-scrub");
    requestedIn = intervalSince;
    await delay(POLL_MS);
  }
  const state = await client.describePg(pg);
  throw new Error(`PG ${formatPgId(pg)} was not scrubbed in time: ${state}`);
}

async function readStoredContent(store: ObjectStore, key: ObjectKey): Promise<Content | "corrupt"> {
  const object = await store.open(key);
  try {
    if (object.head === undefined) return undefined;
    return await store.read(object, 0, object.head.size);
  } finally {
    object.close();
  }
}

async function listNames(client: ClusterClient, pool: PoolId): Promise<readonly string[]> {
  const names: string[] = [];
  let page = await client.list(pool);
  names.push(...page.objects.map(({ name }) => name));
  while (page.cursor !== undefined) {
    page = await client.list(pool, { cursor: page.cursor });
    names.push(...page.objects.map(({ name }) => name));
  }
  return names.toSorted();
}
