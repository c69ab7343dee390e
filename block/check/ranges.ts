/**
 * Finds the byte ranges of a volume and its snapshots that a client cannot read. It resolves each
 * page as a reader does, and then asks for the status of every data object that the page refers to.
 */
import {
  type CheckContext,
  isUnavailable,
  type Problem,
  recordIfRevertible,
  type Subject,
} from "../../client/damage.ts";
import { type ForkAddress, formatFork, inFork } from "../../client/forks.ts";
import { forEachConcurrently } from "../../cluster/base/concurrency.ts";
import { isClusterError } from "../../cluster/base/error.ts";
import { formatTime } from "../../cluster/base/format.ts";
import { isOperationError } from "../../cluster/base/operation-error.ts";
import { Semaphore } from "../../cluster/base/waiters.ts";
import type { Catalog } from "../volume/catalog.ts";
import { checkResult, MissingObjectError } from "../volume/environment.ts";
import { viewOf } from "../volume/layers.ts";
import {
  CONCURRENCY,
  listPageNumbers,
  type MapPage,
  ObjectMap,
  PAGE_OBJECTS,
} from "../volume/object-map.ts";
import {
  isHistoryPoint,
  isRemoved,
  listVisibleSnapshots,
  type VolumeRecord,
} from "../volume/record.ts";
import { type Lineage, ResolvedPage, readLineage } from "../volume/resolver.ts";

/**
 * The check takes no lock, so a writer may delete an object, and even recreate it, between two
 * requests. An object is reported only if it is referenced and missing this many times in a row.
 */
const CONFIRMATIONS = 8;

interface ProblemRange {
  readonly snapshot: string | undefined;
  readonly offset: number;
  end: number;
  readonly problem: Problem;
}

/** Converts the failure to read `what` into a problem. Rethrows unexpected errors. */
function describeFailure(what: string, error: unknown): Problem {
  if (isUnavailable(error)) return { state: "unavailable", message: `${what} is unavailable` };
  if (error instanceof MissingObjectError)
    return { state: "damaged", message: `${what} is missing` };
  if (isClusterError(error, "POOL_MISSING"))
    return { state: "damaged", message: "its pool was deleted" };
  if (isOperationError(error, "IO")) return { state: "damaged", message: error.message };
  throw error;
}

export class RangeCheck {
  /** The volume's own pages that are missing. */
  readonly missingPages = new Set<number>();
  readonly #context: CheckContext;
  readonly #catalog: Pick<Catalog, "find" | "require">;
  readonly #subject: Subject;
  #volume: VolumeRecord;
  #ancestors: Lineage = [];
  /** The last range of each view, which the next one may extend. */
  readonly #openRanges = new Map<string | undefined, ProblemRange>();

  constructor(
    context: CheckContext,
    catalog: Pick<Catalog, "find" | "require">,
    volume: VolumeRecord,
  ) {
    this.#context = context;
    this.#catalog = catalog;
    this.#subject = { kind: "volume", name: volume.name };
    this.#volume = volume;
  }

  async run(): Promise<void> {
    try {
      await this.#reload();
      for (const number of listPageNumbers(this.#volume)) await this.#checkPage(number);
    } catch (error) {
      // NOT_FOUND means that the volume has been removed meanwhile.
      if (isOperationError(error, "NOT_FOUND")) return;
      const problem = describeFailure("the catalog", error);
      this.#context.report({ subject: this.#subject, location: { type: "all" }, ...problem });
    }
    for (const range of this.#openRanges.values()) this.#report(range);
  }

  /** Reads the volume's record last, so that it has the pages that a completed flatten has added. */
  async #reload(): Promise<void> {
    const { name, id, parent, isRemoving } = this.#volume;
    if (parent !== undefined && !isRemoving) {
      const access = { client: this.#context.client, catalog: this.#catalog };
      this.#ancestors = (await readLineage(access, { name, id, layer: undefined })).slice(1);
    }
    this.#volume = await this.#catalog.require({ name, id });
  }

  async #checkPage(number: number): Promise<void> {
    this.#context.signal.throwIfAborted();
    let suspects: ReadonlyMap<string, Problem> | undefined;
    for (let round = 1; ; round++) {
      const { pages, problems } = await this.#readPages(number);
      const objects = problems.length > 0 ? [] : this.#resolve(number, pages);
      suspects = await this.#checkObjects(objects, suspects);
      const isDamaged = [...problems, ...suspects.values()].some(
        ({ state }) => state === "damaged",
      );
      if (isDamaged && round < CONFIRMATIONS) {
        if (problems.length > 0) suspects = undefined;
        await this.#reload();
        continue;
      }
      for (const problem of problems) {
        if (problem.repair !== undefined) this.missingPages.add(number);
        this.#addPage(number, problem);
      }
      for (const { address, ...range } of objects) {
        const problem = suspects.get(formatFork(address));
        if (problem !== undefined) this.#add({ problem, ...range });
      }
      return;
    }
  }

  /** Reads one page of the volume and of each ancestor. A client needs them all. */
  async #readPages(number: number) {
    const own = new ObjectMap(this.#context.client, this.#volume);
    const pages: MapPage[] = [];
    const problems: Problem[] = [];
    for (const map of [own, ...this.#ancestors.map((ancestor) => ancestor.map)]) {
      const what = map === own ? "the object map" : "the object map of a parent";
      if (map.usesPage(number) && this.#isSelected(map.pageAddress(number))) {
        problems.push({ state: "dependent", message: `${what} is in this PG` });
        continue;
      }
      try {
        pages.push(await map.readPage(number));
        if (map.usesPage(number))
          await recordIfRevertible(this.#context, map.pageAddress(number), this.#subject);
      } catch (error) {
        const isRepairable = map === own && error instanceof MissingObjectError;
        const repair = "rebuild the map from the surviving objects";
        const isCorrupt = isOperationError(error, "IO") && !(error instanceof MissingObjectError);
        problems.push({
          ...describeFailure(what, error),
          ...(isRepairable && { repair }),
          ...(isCorrupt && { isRepairBlocked: true }),
        });
      }
    }
    return { pages, problems };
  }

  /** Returns the data objects that each view reads in this page. */
  #resolve(number: number, pages: readonly MapPage[]) {
    if (pages.every(({ versions }) => versions.size === 0)) return [];
    const { objectSize } = this.#volume;
    const map = new ObjectMap(this.#context.client, this.#volume);
    const indexes = Array.from({ length: PAGE_OBJECTS }, (_, step) => number * PAGE_OBJECTS + step);
    return this.#listViews().flatMap(({ snapshot, layer, size }) => {
      const view = viewOf(this.#volume, { layer, size });
      const page = new ResolvedPage([{ map, view }, ...this.#ancestors], pages);
      return indexes.flatMap((index) => {
        const address = page.addressOf(index);
        const offset = index * objectSize;
        return address
          ? { address, snapshot, offset, end: Math.min(size, offset + objectSize) }
          : [];
      });
    });
  }

  /** Returns the problems by object name. With `suspects`, it examines only those objects. */
  async #checkObjects(
    objects: readonly { readonly address: ForkAddress }[],
    suspects: ReadonlyMap<string, Problem> | undefined,
  ): Promise<Map<string, Problem>> {
    const addresses = new Map<string, ForkAddress>();
    for (const { address } of objects)
      if (suspects?.has(formatFork(address)) ?? true) addresses.set(formatFork(address), address);
    const problems = new Map<string, Problem>();
    await forEachConcurrently(addresses, new Semaphore(CONCURRENCY), async ([name, address]) => {
      const problem = await this.#checkObject(address);
      if (problem !== undefined) problems.set(name, problem);
      if (suspects === undefined) this.#context.onProgress(1);
    });
    return problems;
  }

  async #checkObject(address: ForkAddress): Promise<Problem | undefined> {
    if (this.#isSelected(address)) return { state: "dependent", message: "the data is in this PG" };
    try {
      const result = await this.#context.client.operate(
        address,
        inFork(address, [{ type: "stat" }]),
      );
      await recordIfRevertible(this.#context, address, this.#subject);
      if (checkResult(result, "NOT_FOUND")) return undefined;
      return { state: "damaged", message: "the data is lost" };
    } catch (error) {
      return describeFailure("the data", error);
    }
  }

  #isSelected({ pool, object }: ForkAddress): boolean {
    return this.#context.isSelected?.(pool, object) ?? false;
  }

  /** Omits the views that only clones need. Those report the damage that they can see. */
  #listViews() {
    const { layer, size } = this.#volume;
    const frozen = listVisibleSnapshots(this.#volume).map((each) => ({
      snapshot: each.name,
      ...each,
    }));
    for (const each of this.#volume.snapshots.filter(isHistoryPoint))
      frozen.push({ snapshot: `history of ${formatTime(each.createdMs)} UTC`, ...each });
    return isRemoved(this.#volume) ? frozen : [{ snapshot: undefined, layer, size }, ...frozen];
  }

  #addPage(number: number, problem: Problem): void {
    const pageSize = PAGE_OBJECTS * this.#volume.objectSize;
    const offset = number * pageSize;
    const views = this.#listViews().filter(({ size }) => size > offset);
    for (const { snapshot, size } of views)
      this.#add({ snapshot, offset, end: Math.min(size, offset + pageSize), problem });
    // Garbage collection also needs the pages that no view reads.
    if (views.length === 0 && problem.repair !== undefined)
      this.#report({ snapshot: undefined, offset, end: offset + pageSize, problem });
  }

  #add(range: ProblemRange): void {
    const open = this.#openRanges.get(range.snapshot);
    if (open?.end === range.offset && open.problem.message === range.problem.message) {
      open.end = range.end;
      return;
    }
    if (open !== undefined) this.#report(open);
    this.#openRanges.set(range.snapshot, range);
  }

  #report({ snapshot, offset, end, problem }: ProblemRange): void {
    const range = { offset, length: end - offset, ...(snapshot !== undefined && { snapshot }) };
    const location = { type: "byte-range", ...range } as const;
    this.#context.report({ subject: this.#subject, location, ...problem });
  }
}
