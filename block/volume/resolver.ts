/**
 * Finds the data object that backs each part of a volume or snapshot.
 *
 * A page of the object map is resolved once, across all layers and ancestors, and then cached. A
 * read therefore costs one OSD request, however many snapshots and clones lie beneath it.
 */

import type { ForkAddress } from "../../client/forks.ts";
import { OperationError } from "../../cluster/base/operation-error.ts";
import type { Catalog } from "./catalog.ts";
import { MissingObjectError, type ObjectClient } from "./environment.ts";
import { checkForHiddenData, type RevertContext } from "./hidden-data.ts";
import { findVisible, type Version, type View, viewOf } from "./layers.ts";
import {
  dataAddressOf,
  MAX_PAGES,
  type MapPage,
  type ObjectId,
  ObjectMap,
  PAGE_OBJECTS,
  pageOf,
  type VolumeLocation,
} from "./object-map.ts";
import {
  MAX_LINEAGE,
  MAX_OBJECTS,
  MAX_VOLUME_SIZE,
  type VolumeRecord,
  type VolumeRef,
} from "./record.ts";

/** A cached page takes about 5 KiB, or 9 KiB with forks, and, with the default object size, covers 1 GiB. */
const MAX_CACHED_PAGES = 8_192;
const HOLE = 0;
const OWN_DEPTH = 1;

/** A snapshot, or the volume itself if `layer` is undefined. Reading the volume needs its lock. */
export interface ViewRef extends VolumeRef {
  readonly layer: number | undefined;
  /** The writer's object map, which knows the pages that are newer than the record. */
  readonly map?: ObjectMap;
}

/** The view's own volume, followed by the parent snapshot of each clone. */
export type Lineage = readonly { readonly map: ObjectMap; readonly view: View }[];

export class ResolvedPage {
  /** The intents that the view's own volume had when the page was read. */
  readonly intents: readonly ObjectId[];
  /** A cached page outlives its writer. An object map would retain the writer's cluster client. */
  readonly #lineage: readonly { readonly location: VolumeLocation; readonly size: number }[];
  /** For each object, HOLE or one more than the position of its volume in the lineage. */
  readonly #depths = new Uint8Array(PAGE_OBJECTS);
  readonly #layers = new Uint32Array(PAGE_OBJECTS);
  /** For each fork, one more than its home. */
  #homes: Uint32Array | undefined;

  /** `pages` has the same page of each volume in the lineage. */
  constructor(lineage: Lineage, pages: readonly MapPage[]) {
    this.intents = pages[0]?.intents ?? [];
    this.#lineage = lineage.map(({ map, view }) => ({ location: map.location, size: view.size }));
    for (const [position, { view }] of [...lineage.entries()].reverse()) {
      const { number, versions } = pages[position] as MapPage;
      for (const [index, candidates] of versions) {
        const visible = findVisible(view, candidates);
        if (visible !== undefined) this.set(index, visible, position + OWN_DEPTH);
      }
      this.#depths.fill(HOLE, Math.max(0, view.objectCount - number * PAGE_OBJECTS));
    }
  }

  hasData(index: number): boolean {
    return this.#depths[index % PAGE_OBJECTS] !== HOLE;
  }

  /** Returns the version that has the object's data, if it belongs to the view's own volume. */
  findOwn(index: number): ObjectId | undefined {
    return this.#depths[index % PAGE_OBJECTS] === OWN_DEPTH ? this.#versionOf(index) : undefined;
  }

  /** Returns undefined for a hole. */
  addressOf(index: number): ForkAddress | undefined {
    const depth = this.#depths[index % PAGE_OBJECTS] as number;
    if (depth === HOLE) return undefined;
    const member = this.#lineage[depth - OWN_DEPTH];
    return member && dataAddressOf(member.location, this.#versionOf(index));
  }

  /**
   * Returns the volume offset at which the object's valid data ends. A shrink leaves old bytes in
   * the last object of a snapshot, which a larger clone must not see.
   */
  endOf(index: number): number {
    const depth = this.#depths[index % PAGE_OBJECTS] as number;
    let end = MAX_VOLUME_SIZE;
    for (let position = 0; position < depth; position++)
      end = Math.min(end, this.#lineage[position]?.size ?? end);
    return end;
  }

  set(index: number, { layer, hasData, home }: Version, depth = OWN_DEPTH): void {
    this.#depths[index % PAGE_OBJECTS] = hasData ? depth : HOLE;
    this.#layers[index % PAGE_OBJECTS] = layer;
    if (home !== undefined) this.#homes ??= new Uint32Array(PAGE_OBJECTS);
    if (this.#homes) this.#homes[index % PAGE_OBJECTS] = home === undefined ? 0 : home + 1;
  }

  #versionOf(index: number): ObjectId {
    const slot = index % PAGE_OBJECTS;
    const home = this.#homes?.[slot];
    return { index, layer: this.#layers[slot] as number, home: home ? home - 1 : undefined };
  }
}

/** The pages of all resolvers in a process. The oldest entry is evicted first. */
export class PageCache {
  readonly pages = new Map<number, Promise<ResolvedPage>>();
  #resolverCount = 0;

  /** Reserves a range of keys for one resolver, and returns the first. */
  reserveKeys(): number {
    return this.#resolverCount++ * MAX_PAGES;
  }

  add(key: number, page: Promise<ResolvedPage>): void {
    for (const oldest of this.pages.keys()) {
      if (this.pages.size < MAX_CACHED_PAGES) break;
      this.pages.delete(oldest);
    }
    this.pages.set(key, page);
    page.catch(() => this.pages.get(key) === page && this.pages.delete(key));
  }
}

export interface ReadContext extends RevertContext {
  readonly client: ObjectClient;
  readonly cache: PageCache;
}

export class Resolver {
  readonly #context: ReadContext;
  readonly #ref: ViewRef;
  readonly #firstKey: number;
  #lineage: Lineage | undefined;

  constructor(context: ReadContext, ref: ViewRef) {
    this.#context = context;
    this.#ref = ref;
    this.#firstKey = context.cache.reserveKeys();
  }

  page(number: number): Promise<ResolvedPage> {
    const { cache } = this.#context;
    const cached = cache.pages.get(this.#firstKey + number);
    if (cached !== undefined) return cached;
    const page = this.#load(number);
    cache.add(this.#firstKey + number, page);
    return page;
  }

  /** Applies a committed version to the cache. A page that is loaded later has it already. */
  async update(index: number, version: Version): Promise<void> {
    const cached = this.#context.cache.pages.get(this.#firstKey + pageOf(index));
    // A page that failed to load leaves the cache, and its readers get the error.
    (await cached?.catch(() => undefined))?.set(index, version);
  }

  invalidate(index: number): void {
    this.#context.cache.pages.delete(this.#firstKey + pageOf(index));
  }

  /**
   * A snapshot may be deleted, or a clone flattened, while its page is being read. The lineage is
   * therefore read again afterwards (invariant B3). Flattening can only make it shorter.
   */
  async #load(number: number): Promise<ResolvedPage> {
    for (;;) {
      const lineage = this.#lineage ?? (await readLineage(this.#context, this.#ref));
      const pages = Promise.all(lineage.map((member) => this.#readPage(member, number)));
      // A missing page is an error only if its volume is still part of the lineage.
      await pages.catch((error: unknown) => {
        if (!(error instanceof MissingObjectError)) throw error;
      });
      const isProtectedByLock = this.#ref.layer === undefined && lineage.length === 1;
      this.#lineage = isProtectedByLock ? lineage : await readLineage(this.#context, this.#ref);
      if (this.#lineage.length === lineage.length) return new ResolvedPage(lineage, await pages);
    }
  }

  async #readPage(member: Lineage[number], number: number): Promise<MapPage> {
    const page = await member.map.readPage(number);
    await checkForHiddenData(this.#context, member, page);
    return page;
  }
}

export async function readLineage(
  context: Pick<ReadContext, "client"> & { readonly catalog: Pick<Catalog, "find"> },
  top: ViewRef,
): Promise<Lineage> {
  const { client, catalog } = context;
  const lineage: Lineage[number][] = [];
  let child: ViewRef | undefined;
  for (let ref: ViewRef | undefined = top; ref !== undefined;) {
    const volume: VolumeRecord | undefined = await catalog.find(ref);
    const view = volume && findView(volume, ref);
    if (volume === undefined || view === undefined) {
      if (child === undefined)
        throw new OperationError("NOT_FOUND", `volume ${ref.name} or its snapshot was removed`);
      // The child was flattened or removed since it was read, unless the catalog is damaged.
      if ((await catalog.find(child))?.parent?.id !== ref.id)
        return await readLineage(context, top);
      throw new OperationError("IO", `the parent snapshot of volume ${child.name} is missing`);
    }
    if (lineage.length === MAX_LINEAGE)
      throw new OperationError("IO", `volume ${top.name} has too many ancestors`);
    await client.waitForEpoch(volume.fenceEpoch);
    lineage.push({ map: ref.map ?? new ObjectMap(client, volume), view });
    [child, ref] = [ref, volume.parent];
  }
  return lineage;
}

function findView(volume: VolumeRecord, { layer }: ViewRef): View | undefined {
  if (volume.isRemoving) return undefined;
  // Growing a volume has to see, and clear, what lies beyond its current size.
  if (layer === undefined)
    return { ...viewOf(volume), objectCount: MAX_OBJECTS, size: MAX_VOLUME_SIZE };
  const snapshot = volume.snapshots.find((each) => each.layer === layer);
  return snapshot && viewOf(volume, snapshot);
}
