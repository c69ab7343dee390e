/**
 * Decides what `kelp backup restore` does with the cluster state and with each subject. restore.ts
 * performs the I/O, and defines the terms.
 */
import type { VolumeRecord } from "../../block/volume/record.ts";
import type { History } from "../repository/listing.ts";
import { kindOfSeries, type Manifest } from "../repository/series.ts";
import { chooseParents, type SavedVolume } from "./subjects/volume-clones.ts";
import { parseSeriesName } from "./subjects.ts";

/**
 * - "merge": the state is restored, or previewed in a dry run.
 * - "mapUsers": the state is only read, to find the local users that own the subject's data. Its
 *   problems do not fail the restore.
 * - "ignore": the state is not read.
 */
export type StateMode = "merge" | "mapUsers" | "ignore";

export function chooseStateMode(input: {
  readonly state?: boolean | undefined;
  readonly name?: string | undefined;
  readonly as?: string | undefined;
}): StateMode {
  if (input.state || input.name === undefined) return "merge";
  // A copy of a volume has no owner, and so needs no users.
  return input.as === undefined ? "mapUsers" : "ignore";
}

/** Returns the highest ID that the state's backup may have, given `--id`. Undefined is no limit. */
export function chooseStateId(
  stateMode: StateMode,
  id: number | undefined,
  { backups }: Pick<History, "backups">,
): number | undefined {
  if (id === undefined) return undefined;
  if (stateMode === "merge") return id;
  // IDs start at 1, so there is no subject that needs users.
  if (id === 0) return id;
  // A subject's pinned backup can be older than every kept state, and still needs the users.
  const oldestId = backups[0]?.id ?? 0;
  return Math.max(id, oldestId);
}

export interface SelectedSubject {
  readonly type: "selected";
  readonly history: History;
  /** The backup to restore. Undefined if the subject did not exist at the selected time. */
  readonly manifest: Manifest | undefined;
  /** The volume of which this one becomes a clone. `planClones` sets it. */
  readonly parent?: SavedVolume | undefined;
}

/** The outcome of selecting the backup of one subject. */
export type Selection =
  SelectedSubject | { readonly type: "failed"; readonly history: History; readonly error: unknown };

/**
 * Chooses a parent for each volume that shares data with another, so that it is restored as a clone
 * (invariant P34). Returns all subjects in the order of their restores: first the ones that share
 * no data, in their given order, and then the others, each parent before its clones.
 */
export function planClones(selections: readonly Selection[]): Selection[] {
  const sharing: SavedVolume[] = [];
  for (const { history, manifest } of selections.filter((each) => each.type === "selected"))
    if (manifest?.shared) sharing.push({ series: history.series, manifest });
  const parents = chooseParents(sharing);
  const ranks = new Map([...parents.keys()].map((name, rank) => [name, rank]));
  const rankOf = ({ history }: Selection) => ranks.get(history.name) ?? -1;
  return selections
    .map((each) =>
      each.type === "selected" ? { ...each, parent: parents.get(each.history.name) } : each,
    )
    .sort((left, right) => rankOf(left) - rankOf(right));
}

export interface SubjectFacts {
  readonly subject: SelectedSubject;
  /** The local volume with the destination's name, if the subject is a volume. */
  readonly volume: Pick<VolumeRecord, "transfer"> | undefined;
  /** If false, the provider decides what happens to a subject that the cluster has. */
  readonly skipsExisting: boolean;
  /** The saved buckets that the cluster still has. Undefined if the state could not be read. */
  readonly survivingBuckets: readonly string[] | undefined;
  /** A dry run has left out the merge of the state that the real restore would do first. */
  readonly isMergePending: boolean;
  /** The series whose restores have failed so far. */
  readonly failedNames: ReadonlySet<string>;
}

export type SubjectPlan =
  | { readonly type: "deleted" | "existing" | "lacksState" }
  | { readonly type: "lacksParent"; readonly parentName: string }
  /** "list" reports the backup as restored, without a dry run of its provider. */
  | { readonly type: "restore" | "list"; readonly manifest: Manifest };

export function planSubject(facts: SubjectFacts): SubjectPlan {
  const { history, manifest, parent } = facts.subject;
  const kind = kindOfSeries(history.name);
  if (manifest === undefined) return { type: "deleted" };
  if (kind === "bucket" && facts.survivingBuckets === undefined) return { type: "lacksState" };
  if (facts.skipsExisting && existsLocally(facts)) return { type: "existing" };

  // Only the creation of a clone needs its parent. An unfinished restore resumes without it.
  const parentName = facts.volume === undefined ? parent?.manifest.name : undefined;
  if (parentName !== undefined && facts.failedNames.has(parentName))
    return { type: "lacksParent", parentName };

  // The provider of a bucket or file system needs the merged state, even for a dry run.
  if (facts.isMergePending && kind !== "volume") return { type: "list", manifest };
  return { type: "restore", manifest };
}

function existsLocally({ subject, volume, survivingBuckets = [] }: SubjectFacts): boolean {
  const { kind, name } = parseSeriesName(subject.history.name);
  switch (kind) {
    case "bucket":
      return survivingBuckets.includes(name);
    case "volume":
      // A volume with `transfer` is an unfinished import, which the restore resumes.
      return volume !== undefined && volume.transfer === undefined;
    case "fs":
      // The provider decides whether it may fill an existing file system.
      return false;
  }
}
