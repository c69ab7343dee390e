/**
 * Verifies that a cluster kept every acknowledged write: through a client, and on each replica's
 * disk.
 */

import { expect } from "vitest";
import type { ClusterClient } from "../../../client/cluster-client.ts";
import { locate } from "../../../client/routing.ts";
import { assertDefined } from "../../../cluster/base/assert.ts";
import type { PoolId } from "../../../cluster/base/ids.ts";
import type { OsdMap } from "../../../cluster/map/osd-map.ts";
import { membersOf } from "../../../cluster/map/pg-interval.ts";
import { storeDirectory } from "../../../osd/daemon/data-directory.ts";
import { openLevelObjectStore } from "../../../osd/store/level-object-store.ts";
import type { ObjectKey, ObjectStore } from "../../../osd/store/object-store.ts";
import type { OsdProcess, TestCluster } from "../../harness/cluster/test-cluster.ts";
import { expectPossible, type ObjectLoad, readContent } from "./object-load.ts";
import { type Content, describeContent, isSame } from "./object-record.ts";

export type Contents = ReadonlyMap<string, Content>;

const CLEAN_TIMEOUT_MS = 180_000;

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
  const store = await openLevelObjectStore({
    directory: storeDirectory(directory),
  });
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
