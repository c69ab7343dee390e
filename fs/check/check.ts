/** Reports the paths of a file system that are damaged or unavailable, or depend on a PG. */
import type { ObjectAddress } from "../../client/cluster-client.ts";
import type { CheckContext, Finding, Problem } from "../../client/damage.ts";
import {
  dataAddress,
  entryTable,
  inodeTable,
  journalAddress,
  OBJECT_SIZE,
  shardAddress,
  shardOf,
} from "../store/schema.ts";
import { type Inspection, inspect, type Target } from "./inspection.ts";
import type { Metadata, MetadataProblem } from "./metadata.ts";
import { confirmFaults, type FaultyExtent, findFaultyExtents } from "./objects.ts";
import { classifyFault, type Fault } from "./snapshot.ts";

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

export function checkFileSystem(target: Target, context: CheckContext): Promise<void> {
  return new FileSystemCheck(target, context).run();
}

class FileSystemCheck {
  readonly #target: Target;
  readonly #context: CheckContext;
  /** An inode gets at most one finding of each state. */
  readonly #reported = new Set<`${Finding["state"]} ${number}`>();
  #hasRepair = false;

  constructor(target: Target, context: CheckContext) {
    this.#target = target;
    this.#context = context;
  }

  async run(): Promise<void> {
    if (this.#isSelected(journalAddress(this.#target)))
      this.#report({ state: "dependent", message: "the journal is in this PG" });
    const inspection = await inspect(this.#context, this.#target).catch(classifyFault);
    if (inspection === undefined) return;
    if (typeof inspection === "string")
      return this.#report(describeMetadataFault("the journal", inspection));
    const { metadata, shards, listingError } = inspection;
    if (this.#context.isSelected) this.#reportDependents(metadata);
    // The contents of an unreadable shard would look lost.
    const isComplete = [...shards.values()].every((fault) => (fault ?? "missing") === "missing");
    if (isComplete) this.#reportProblems(inspection);
    else if (inspection.journalProblem)
      this.#report({ state: "damaged", message: inspection.journalProblem });
    this.#reportShards(inspection, isComplete);
    await this.#reportData(inspection);
    if (listingError && this.#hasRepair)
      this.#report({
        state: "unavailable",
        message: `cannot search for orphans: ${listingError.message}`,
      });
  }

  #reportDependents(metadata: Metadata): void {
    const { snapshot, extents } = metadata;
    const report = (ino: number, what: string) =>
      this.#reportInode(metadata, ino, { state: "dependent", message: `${what} is in this PG` });
    const affected = new Set<number>();
    for (const { ino } of snapshot.listInodes()) {
      if (!this.#isSelected(shardAddress(this.#target, shardOf(inodeTable(ino))))) continue;
      affected.add(ino);
      report(ino, "the inode");
    }
    for (const { ino, object } of extents.values())
      if (this.#isSelected(dataAddress(this.#target, object))) report(ino, "file data");
    for (const ino of affected) {
      report(ino, "a parent directory");
      for (const [, entry] of snapshot.listItems(entryTable(ino))) affected.add(entry.ino);
    }
  }

  #reportProblems({ metadata, shards, journalProblem, orphanObjects }: Inspection): void {
    const state = "damaged";
    const report = ({ ino, ...problem }: MetadataProblem) =>
      ino === undefined
        ? this.#report({ state, ...problem })
        : this.#reportInode(metadata, ino, { state, ...problem });
    if (journalProblem !== undefined) {
      const repair = "reset the journal, which loses the changes since the last checkpoint";
      this.#report({ state, message: journalProblem, repair });
    }
    for (const loss of metadata.losses) if (loss.repair) report(loss);
    // A loss causes mismatches in intact files, which its repair also corrects.
    if (!this.#hasRepair && ![...shards.values()].includes("missing"))
      for (const mismatch of metadata.mismatches) report(mismatch);
    for (const loss of metadata.losses) if (!loss.repair) report(loss);
    const problem = {
      state,
      message: "the data belongs to no file",
      repair: "move it to lost+found",
    } as const;
    for (const object of orphanObjects.keys()) this.#report(problem, `<object ${object}>`);
  }

  #reportShards({ metadata, shards }: Inspection, isRepairable: boolean): void {
    const faulty = new Map<number, Problem>();
    const repair = isRepairable && { repair: "recreate the shard" };
    for (const [shard, fault] of shards)
      if (fault)
        faulty.set(shard, { ...describeMetadataFault(`shard ${shard}`, fault), ...repair });
    const unnamed = new Map(faulty);
    for (const { ino } of metadata.snapshot.listInodes()) {
      const shard = shardOf(inodeTable(ino));
      const problem = faulty.get(shard);
      if (problem !== undefined) this.#reportInode(metadata, ino, problem);
      unnamed.delete(shard);
    }
    for (const [shard, problem] of unnamed) this.#report(problem, `<shard ${shard}>`);
  }

  async #reportData({ metadata, unverified, journalProblem }: Inspection): Promise<void> {
    const visible = [...unverified].filter(
      ({ ino, index }) => index * OBJECT_SIZE < (metadata.snapshot.findInode(ino)?.size ?? 0),
    );
    const suspects = await findFaultyExtents(this.#context, this.#target, visible);
    const faulty = journalProblem
      ? suspects
      : await confirmFaults(this.#context, this.#target, suspects);
    for (const { ino, index, fault } of faulty.sort((a, b) => a.ino - b.ino || a.index - b.index))
      this.#reportInode(
        metadata,
        ino,
        describeFault(`the data at offset ${index * OBJECT_SIZE}`, fault),
      );
  }

  #reportInode(metadata: Metadata, ino: number, problem: Problem): void {
    const key = `${problem.state} ${ino}` as const;
    const isFirstRepair = problem.repair !== undefined && !this.#hasRepair;
    if (this.#reported.has(key) && !isFirstRepair) return;
    this.#reported.add(key);
    for (const path of metadata.listPaths(ino)) this.#report(problem, path);
  }

  #report(problem: Problem, path?: string): void {
    this.#hasRepair ||= problem.repair !== undefined;
    this.#context.report({
      subject: { kind: "file-system", name: this.#target.name },
      location: path === undefined ? { type: "all" } : { type: "path", path },
      ...problem,
    });
  }

  #isSelected({ pool, object }: ObjectAddress): boolean {
    return this.#context.isSelected?.(pool, object) === true;
  }
}
