/** Checks and repairs the volume catalog and the volumes, for `kelp check`. */
import { forEachConcurrently } from "../../cluster/base/concurrency.ts";
import type { PoolId } from "../../cluster/base/ids.ts";
import { Semaphore } from "../../cluster/base/waiters.ts";
import {
  type CheckContext,
  type Checker,
  isUnavailable,
  type Problem,
  type Subject,
} from "../../cluster/client/damage.ts";
import { CATALOG_OBJECT } from "../../cluster/client/record-catalog.ts";
import { Catalog } from "../volume/catalog.ts";
import type { BlockEnvironment } from "../volume/environment.ts";
import { isVolumeError } from "../volume/errors.ts";
import { VolumeLock } from "../volume/lock.ts";
import { CONCURRENCY, listPageNumbers, ObjectMap } from "../volume/object-map.ts";
import { restartPendingWork } from "../volume/record.ts";
import { describeFailure, RangeCheck } from "./ranges.ts";
import { rebuildPages, SurvivorSearch } from "./rebuild.ts";
import { isCatalogStale, restoreCatalog } from "./restore.ts";

export class VolumeChecker implements Checker {
  readonly #environment: BlockEnvironment;
  readonly #listPools: () => PoolId[];
  readonly #search = new SurvivorSearch();

  /** `listPools` returns the pools that may hold volumes. */
  constructor(environment: BlockEnvironment, listPools: () => PoolId[]) {
    this.#environment = environment;
    this.#listPools = listPools;
  }

  async *listSubjects(context: CheckContext): AsyncGenerator<Subject> {
    if (this.#environment.findPool() === undefined) return;
    const catalog = this.#openCatalog(context);
    yield catalog.subject;
    try {
      if (await catalog.isMissing()) return;
    } catch (error) {
      // The check of the catalog reports these failures.
      if (isUnavailable(error) || isVolumeError(error, "IO")) return;
      throw error;
    }
    for await (const { name } of catalog.list()) yield { kind: "volume", name };
  }

  async check(subject: Subject, context: CheckContext): Promise<void> {
    if (subject.kind === "catalog") {
      const problem = await this.#checkCatalog(context);
      if (problem !== undefined) context.report({ subject, location: { type: "all" }, ...problem });
      return;
    }
    const catalog = this.#openCatalog(context);
    const volume = await catalog.read(subject.name);
    if (volume === undefined) return;
    const check = new RangeCheck(context, catalog, volume);
    await check.run();
    this.#search.setMissingPages(volume, check.missingPages);
  }

  async repair({ kind, name }: Subject, context: CheckContext): Promise<void> {
    if (kind === "volume") await this.#repairVolume(name, context);
    else if ((await this.#findCatalogDamage(context)) !== undefined)
      await restoreCatalog(this.#environment, context, this.#listPools());
  }

  async #checkCatalog(context: CheckContext): Promise<Problem | undefined> {
    const catalog = this.#openCatalog(context);
    if (context.isSelected?.(catalog.requirePool(), CATALOG_OBJECT))
      return { state: "dependent", message: "the catalog, which all volumes need, is in this PG" };
    try {
      const message = await this.#findCatalogDamage(context);
      const repair =
        "restore the catalog, without grants, from its backup and the volumes' objects";
      return message === undefined ? undefined : { state: "damaged", message, repair };
    } catch (error) {
      return describeFailure("the catalog", error);
    }
  }

  async #findCatalogDamage(context: CheckContext): Promise<string | undefined> {
    const catalog = this.#openCatalog(context);
    if (await catalog.isMissing()) return "the catalog is missing";
    // A lost PG may have been recovered from an outdated replica.
    if (!context.isLost(catalog.requirePool(), CATALOG_OBJECT)) return undefined;
    const isStale = await isCatalogStale(context, catalog, this.#listPools());
    return isStale ? "the catalog has reverted to an older version" : undefined;
  }

  async #repairVolume(name: string, context: CheckContext): Promise<void> {
    const current = await this.#openCatalog(context).read(name);
    if (current?.pages === undefined) return;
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
    this.#search.setMissingPages(current, missing);
    // A listing can take minutes, during which the volume's client keeps the lock.
    const survivors = await this.#search.take(context, current);
    const { signal } = context;
    const { lock, volume } = await VolumeLock.acquire(this.#environment, current, { signal });
    try {
      // An unfinished flatten must replace the copies that were lost.
      await lock.update(restartPendingWork);
      await rebuildPages(context, new ObjectMap(lock.client, volume), volume, survivors);
    } finally {
      await lock.release();
    }
  }

  #openCatalog({ client }: CheckContext): Catalog {
    return new Catalog({ client, findPool: this.#environment.findPool });
  }
}
