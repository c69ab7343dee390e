/** Checks and repairs the volume catalog and the volumes, for `kelp check`. */
import { CatalogChecker } from "../../client/catalog-checker.ts";
import type { CheckContext, Checker } from "../../client/damage.ts";
import { forEachConcurrently } from "../../cluster/base/concurrency.ts";
import type { PoolId } from "../../cluster/base/ids.ts";
import { isOperationError } from "../../cluster/base/operation-error.ts";
import { Semaphore } from "../../cluster/base/waiters.ts";
import { Catalog } from "../volume/catalog.ts";
import type { BlockEnvironment } from "../volume/environment.ts";
import { VolumeLock } from "../volume/lock.ts";
import { CONCURRENCY, listPageNumbers, ObjectMap } from "../volume/object-map.ts";
import { restartPendingWork, type VolumeRecord } from "../volume/record.ts";
import { RangeCheck } from "./ranges.ts";
import { rebuildPages, SurvivorSearch } from "./rebuild.ts";
import {
  isCatalogStale,
  listDroppedGrants,
  planRecords,
  readCatalog,
  restoreCatalog,
} from "./restore.ts";
import { UnrecordedObjects } from "./unrecorded.ts";

/** `listPools` returns the pools that may hold volumes. */
export function createVolumeChecker(
  environment: BlockEnvironment,
  listPools: () => PoolId[],
): Checker {
  const { findPool } = environment;
  const search = new SurvivorSearch();
  const unrecorded = new UnrecordedObjects();
  const openCatalog = ({ client }: CheckContext) =>
    new Catalog({ client, findPool, bypassesJournal: true });
  const isStale = (context: CheckContext) =>
    isCatalogStale(context, openCatalog(context), listPools());
  return new CatalogChecker<VolumeRecord>({
    kind: "volume",
    openCatalog: (context) => (findPool() === undefined ? undefined : openCatalog(context)),
    isCorrupt: (error) => isOperationError(error, "IO"),

    async planRestore(context, state) {
      if (state === "suspect" && !(await isStale(context))) return undefined;
      const catalog = openCatalog(context);
      const saved = await catalog.readBackup(context);
      const current = state === "missing" ? [] : (await readCatalog(catalog)).values();
      return await planRecords(environment, context, listPools(), [...saved, ...current]);
    },

    describeRestore: () => "restore the catalog from its backup and the volumes' objects",
    listDiscarded: (context, state) => listDroppedGrants(context, openCatalog(context), state),

    async restore(context, state) {
      if (state !== "suspect" || (await isStale(context)))
        await restoreCatalog(environment, context, listPools());
    },

    async checkRecord(volume, context, catalog) {
      const check = new RangeCheck(context, catalog, volume);
      await check.run();
      search.setMissingPages(volume, check.missingPages);
      await unrecorded.report(context, volume);
    },

    async repairRecord(name, context) {
      const volume = await openCatalog(context).read(name);
      if (volume === undefined) return;
      await unrecorded.adopt(environment, context, volume);
      if (volume.pages !== undefined)
        await repairMissingPages(environment, context, search, volume);
    },
  });
}

async function repairMissingPages(
  environment: BlockEnvironment,
  context: CheckContext,
  search: SurvivorSearch,
  current: VolumeRecord,
): Promise<void> {
  const map = new ObjectMap(context.client, current);
  const missing = new Set<number>();
  await forEachConcurrently(
    listPageNumbers(current),
    new Semaphore(CONCURRENCY),
    async (number) => {
      if (map.usesPage(number) && (await map.readRecords(number)) === undefined)
        missing.add(number);
    },
  );
  if (missing.size === 0) return;
  await context.recordLoss({ kind: "volume", name: current.name }, "part of its map was lost");
  search.setMissingPages(current, missing);
  // A listing can take minutes, during which the volume's client keeps the lock.
  for await (const survivors of search.take(context, current)) {
    const { signal } = context;
    const { lock, volume } = await VolumeLock.acquire(environment, current, { signal });
    try {
      // An unfinished flatten must replace the copies that were lost.
      await lock.update(restartPendingWork);
      await rebuildPages(context, new ObjectMap(lock.client, volume), volume, survivors);
    } finally {
      await lock.release();
    }
  }
}
