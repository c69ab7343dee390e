/** Reports the paths of a file system that are damaged or unavailable, or depend on a PG. */
import type { ObjectAddress } from "../../client/cluster-client.ts";
import { type CheckContext, type Problem, recordIfRevertible } from "../../client/damage.ts";
import { listStoredParts } from "../store/layers.ts";
import {
  END_KEY,
  type Extent,
  entryTable,
  forkAddress,
  inodeTable,
  journalAddress,
  OBJECT_SIZE,
  shardAddress,
  shardOf,
} from "../store/schema.ts";
import { SparseArray } from "./compact-tables.ts";
import { findSpan, intersect, isEmpty, type Span } from "./history.ts";
import { type Inspection, inspect, type Target } from "./inspection.ts";
import { type FileExtent, type Metadata, type MetadataProblem, VERIFIED } from "./metadata.ts";
import { classifyFault, type Fault } from "./metadata-copy.ts";
import {
  confirmFaults,
  dropMoved,
  type FaultyExtent,
  findFaultyExtents,
  listSnapshotIds,
} from "./objects.ts";
import type { SharedListing } from "./shared-listing.ts";

const STATE_BITS = { damaged: 1, unavailable: 2, dependent: 4, degraded: 8 };

function describeFault(object: string, fault: FaultyExtent["fault"]): Problem {
  const advice = fault === "unfound" ? "; see kelp health" : "";
  return {
    state: fault === "unavailable" ? fault : "damaged",
    message: `${object} is ${fault}${advice}`,
  };
}

function describeMetadataFault(object: string, fault: Fault): Problem {
  if (fault !== "unfound") return describeFault(object, fault);
  const message = `${object} is unfound; before a repair, run kelp pg give-up-unfound on the PG that kelp health names`;
  return { state: "damaged", message, isRepairBlocked: true };
}

function isInCurrentFile({ copy }: Metadata, { ino, index, end }: FileExtent): boolean {
  return end === END_KEY && index * OBJECT_SIZE < (copy.findInode(ino)?.size ?? 0);
}

/** Returns the snapshots in which an extent is within the size of a file that has a name. */
function listVisibleSpans({ history }: Metadata, extent: FileExtent): Span[] {
  const span = findSpan(history.snapshots, extent.ino, extent, extent.end);
  return history
    .listInodes(extent.ino)
    .filter(({ item }) => item.nlink > 0 && extent.index * OBJECT_SIZE < item.size)
    .map((inode) => intersect(inode, span))
    .filter((visible) => !isEmpty(visible));
}

/** Yields the readable extents whose objects the listing did not show in full. */
async function* listUnverified(metadata: Metadata): AsyncGenerator<FileExtent> {
  for await (const { ino, key, item, end } of metadata.history.list<Extent>("extents")) {
    const parts = listStoredParts(item);
    if (parts.every(({ object }) => metadata.extentLengths.get(object) === VERIFIED)) continue;
    const extent = { ino, index: key, end, ...item };
    if (isInCurrentFile(metadata, extent) || listVisibleSpans(metadata, extent).length > 0)
      yield extent;
  }
}

export function checkFileSystem(
  target: Target,
  context: CheckContext,
  shared?: SharedListing,
): Promise<void> {
  return new FileSystemCheck(target, context).run(shared);
}

class FileSystemCheck {
  readonly #target: Target;
  readonly #context: CheckContext;
  /** An inode gets at most one finding of each state. */
  readonly #reported = new SparseArray(Uint8Array);
  readonly #snapshotProblems = new Map<string, { ino: number; span: Span; problem: Problem }>();
  #hasRepair = false;

  constructor(target: Target, context: CheckContext) {
    this.#target = target;
    this.#context = context;
  }

  async run(shared: SharedListing | undefined): Promise<void> {
    if (this.#isSelected(journalAddress(this.#target)))
      this.#report({ state: "dependent", message: "the journal is in this PG" });
    const inspection = await inspect(this.#context, this.#target, { shared }).catch(classifyFault);
    const subject = { kind: "file-system", name: this.#target.name } as const;
    await recordIfRevertible(this.#context, journalAddress(this.#target), subject);
    if (inspection === undefined) return;
    if (typeof inspection === "string")
      return this.#report(describeMetadataFault("the journal", inspection));
    const { metadata, shards, listingError } = inspection;
    for (const shard of shards.keys())
      await recordIfRevertible(this.#context, shardAddress(this.#target, shard), subject);
    for await (const { item } of metadata.history.list<Extent>("extents"))
      for (const address of this.#listAddresses(item))
        await recordIfRevertible(this.#context, address, subject);
    if (this.#context.isSelected) await this.#reportDependents(metadata);
    // The contents of an unreadable shard would look lost.
    const isComplete = [...shards.values()].every((fault) => (fault ?? "missing") === "missing");
    if (isComplete) await this.#reportProblems(inspection);
    else if (inspection.journalProblem)
      this.#report({ state: "damaged", message: inspection.journalProblem });
    await this.#reportShards(inspection, isComplete);
    await this.#reportData(inspection);
    await this.#reportSnapshots(inspection);
    if (listingError && this.#hasRepair)
      this.#report({
        state: "unavailable",
        message: `cannot search for orphans: ${listingError.message}`,
      });
  }

  async #reportDependents(metadata: Metadata): Promise<void> {
    const { copy, history } = metadata;
    const report = async (ino: number, what: string, version?: Span & { end: number }) => {
      const problem = { state: "dependent", message: `${what} is in this PG` } as const;
      if (version && version.end !== END_KEY) this.#addSnapshotProblem(ino, version, problem);
      else await this.#reportInode(metadata, ino, problem);
    };
    const isShardSelected = (ino: number) =>
      this.#isSelected(shardAddress(this.#target, shardOf(inodeTable(ino))));
    const affected = new Set<number>();
    for await (const [ino] of copy.list("inodes")) {
      if (!isShardSelected(ino)) continue;
      if (metadata.isDirectory(ino)) affected.add(ino);
      await report(ino, "the inode");
    }
    for await (const [ino] of copy.list("inodeVersions"))
      if (isShardSelected(ino))
        for (const version of history.listInodes(ino)) await report(ino, "the inode", version);
    for await (const extent of history.list<Extent>("extents"))
      if (this.#listAddresses(extent.item).some((address) => this.#isSelected(address)))
        await report(extent.ino, "file data", extent);
    for (const directory of affected) {
      for await (const [, { ino }] of copy.list(entryTable(directory))) {
        if (metadata.isDirectory(ino)) affected.add(ino);
        await report(ino, "a parent directory");
      }
    }
  }

  async #reportProblems({
    metadata,
    shards,
    journalProblem,
    orphanObjects,
  }: Inspection): Promise<void> {
    const state = "damaged";
    const report = async ({ ino, ...problem }: MetadataProblem) =>
      ino === undefined
        ? this.#report({ state, ...problem })
        : await this.#reportInode(metadata, ino, { state, ...problem });
    if (journalProblem !== undefined) {
      const repair = "reset the journal, which loses the changes since the last checkpoint";
      this.#report({ state, message: journalProblem, repair });
    }
    for (const loss of metadata.losses) if (loss.repair) await report(loss);
    // A loss causes mismatches in intact files, which its repair also corrects.
    if (!this.#hasRepair && ![...shards.values()].includes("missing"))
      for (const mismatch of metadata.mismatches) await report(mismatch);
    for (const loss of metadata.losses) if (!loss.repair) await report(loss);
    for (const { ino, from, until, ...loss } of metadata.trees.losses)
      this.#addSnapshotProblem(ino, { from, until }, { state, ...loss });
    const problem = {
      state,
      message: "the data belongs to no file",
      repair: "move it to lost+found",
    } as const;
    for (const object of orphanObjects.keys()) this.#report(problem, `<object ${object}>`);
  }

  async #reportShards({ metadata, shards }: Inspection, isRepairable: boolean): Promise<void> {
    const faulty = new Map<number, Problem>();
    const repair = isRepairable && { repair: "recreate the shard" };
    for (const [shard, fault] of shards)
      if (fault)
        faulty.set(shard, { ...describeMetadataFault(`shard ${shard}`, fault), ...repair });
    if (faulty.size === 0) return;
    const unnamed = new Map(faulty);
    for await (const [ino] of metadata.copy.list("inodes")) {
      const shard = shardOf(inodeTable(ino));
      const problem = faulty.get(shard);
      if (problem !== undefined) await this.#reportInode(metadata, ino, problem);
      unnamed.delete(shard);
    }
    for (const [shard, problem] of unnamed) this.#report(problem, `<shard ${shard}>`);
  }

  async #reportData({ metadata, journalProblem }: Inspection): Promise<void> {
    const found = await findFaultyExtents(this.#context, this.#target, listUnverified(metadata));
    const suspects = journalProblem ? found : await dropMoved(this.#context, this.#target, found);
    const byOffset = (a: FileExtent, b: FileExtent) => a.ino - b.ino || a.index - b.index;
    const describe = ({ index, fault }: FaultyExtent) =>
      describeFault(`the data at offset ${index * OBJECT_SIZE}`, fault);
    const current: FaultyExtent[] = [];
    for (const extent of suspects.sort(byOffset)) {
      if (isInCurrentFile(metadata, extent)) current.push(extent);
      for (const span of listVisibleSpans(metadata, extent))
        this.#addSnapshotProblem(extent.ino, span, describe(extent));
      await this.#context.yieldTurn();
    }
    const faulty = journalProblem
      ? current
      : await confirmFaults(this.#context, this.#target, current);
    for (const extent of faulty.sort(byOffset))
      await this.#reportInode(metadata, extent.ino, describe(extent));
  }

  #addSnapshotProblem(ino: number, span: Span, problem: Problem): void {
    const id = `${problem.state}.${ino}.${span.from}.${span.until}`;
    if (!this.#snapshotProblems.has(id)) this.#snapshotProblems.set(id, { ino, span, problem });
  }

  /** Skips the snapshots that were deleted during the check, because their objects may be gone. */
  async #reportSnapshots({ metadata: { history }, journalProblem }: Inspection): Promise<void> {
    const problems = [...this.#snapshotProblems.values()];
    if (problems.length === 0) return;
    const ids = journalProblem ? undefined : await listSnapshotIds(this.#context, this.#target);
    const listPaths = await history.indexPaths(problems.map(({ ino }) => ino));
    for (const { ino, span, problem } of problems) {
      const [first, ...later] = history.snapshots
        .slice(span.from, span.until)
        .filter(({ id }) => ids?.has(id) ?? true);
      if (first === undefined) continue;
      const range = later.length > 0 ? `in each snapshot up to ${later.at(-1)?.name}, ` : "";
      for (const path of listPaths(ino, history.snapshots.indexOf(first)))
        this.#report({ ...problem, message: range + problem.message }, path);
      await this.#context.yieldTurn();
    }
  }

  async #reportInode(metadata: Metadata, ino: number, problem: Problem): Promise<void> {
    const reported = this.#reported.get(ino);
    const isFirstRepair = problem.repair !== undefined && !this.#hasRepair;
    if ((reported & STATE_BITS[problem.state]) !== 0 && !isFirstRepair) return;
    this.#reported.set(ino, reported | STATE_BITS[problem.state]);
    for (const path of metadata.listPaths(ino)) this.#report(problem, path);
    await this.#context.yieldTurn();
  }

  #report(problem: Problem, path?: string): void {
    this.#hasRepair ||= problem.repair !== undefined;
    this.#context.report({
      subject: { kind: "file-system", name: this.#target.name },
      location: path === undefined ? { type: "all" } : { type: "path", path },
      ...problem,
    });
  }

  #listAddresses(extent: Extent): ObjectAddress[] {
    return listStoredParts(extent).map((part) => forkAddress(this.#target, part));
  }

  #isSelected({ pool, object }: ObjectAddress): boolean {
    return this.#context.isSelected?.(pool, object) === true;
  }
}
