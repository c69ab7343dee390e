/** Detects the data objects that a reverted map page or catalog hides (invariant B18). */

import type { ObjectAddress } from "../../client/cluster-client.ts";
import { forEachConcurrently } from "../../cluster/base/concurrency.ts";
import { Semaphore } from "../../cluster/base/waiters.ts";
import type { Catalog } from "./catalog.ts";
import { revertedError } from "./environment.ts";
import { findVisible, listLayers, type View } from "./layers.ts";
import { CONCURRENCY, type MapPage, type ObjectMap, PAGE_OBJECTS } from "./object-map.ts";

/** A view with more layers is too expensive to probe, and cannot use a suspect page. */
const MAX_PROBED_LAYERS = 32;

export interface RevertContext {
  readonly catalog: Catalog;
  /** Must use the cluster map of the client that has read the page. */
  readonly mayHaveReverted: (address: ObjectAddress) => boolean;
}

/** Throws if the page may lack data of the view. Sends no request unless a PG has been lost. */
export async function checkForHiddenData(
  { catalog, mayHaveReverted }: RevertContext,
  { map, view }: { readonly map: ObjectMap; readonly view: View },
  page: MapPage,
): Promise<void> {
  const address = map.pageAddress(page.number);
  const isCatalogSuspect = mayHaveReverted(catalog.address);
  if (mayHaveReverted(address) && (isCatalogSuspect || map.usesPage(page.number))) {
    if (await mayLackObjects(map, view, page)) throw revertedError(address);
  }
  const copies = isCatalogSuspect ? await map.readRecords(page.number) : undefined;
  if (copies === undefined) return;
  // A reverted record can have a snapshot whose data was deleted, and can lack this whole page.
  const top = Math.max(...view.ranges.flat());
  const wasRemoved = copies.some(
    ({ layer, snapshots }) => layer > top && !snapshots.some((each) => each.layer === top),
  );
  if (wasRemoved || (page.versions.size === 0 && (await mayLackObjects(map, view, page))))
    throw revertedError(catalog.address);
}

/** Probes every object and fork that the view would prefer to the version in the page. */
async function mayLackObjects(map: ObjectMap, view: View, { number, versions }: MapPage) {
  const layers = listLayers(view);
  const indexes = Array.from({ length: PAGE_OBJECTS }, (_, slot) => number * PAGE_OBJECTS + slot);
  if (layers.length > MAX_PROBED_LAYERS) return true;
  let isFound = false;
  await forEachConcurrently(indexes, new Semaphore(CONCURRENCY), async (index) => {
    const visible = findVisible(view, versions.get(index) ?? []);
    const preferred = layers.filter((each) => each >= (visible?.layer ?? 0));
    for (const home of preferred.concat(visible?.home ?? []))
      for (const object of isFound ? [] : await map.listStored(index, home)) {
        const version = object.layer === visible?.layer ? visible : undefined;
        if (preferred.includes(object.layer) && (await map.isUnrecorded(object, version)))
          isFound = true;
      }
  });
  return isFound;
}
