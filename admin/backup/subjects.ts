/** Names the series of buckets, volumes and file systems, and applies the plan's scope to them. */
import { readAhead } from "../../block/transfer/changes.ts";
import { checkName } from "../../block/volume/record.ts";
import { messageOf } from "../../cluster/base/error.ts";
import { usageError } from "../../cluster/base/operation-error.ts";
import type { OperationContext } from "../core/context.ts";
import type { Plan, Result } from "../repository/plan.ts";
import type { Repository } from "../repository/repository.ts";
import { kindOfSeries } from "../repository/series.ts";
import { formatTarget, HISTORY_KINDS, type HistoryKind, parseTarget } from "../view/history.ts";
import { openBucketBackups } from "./buckets/provider.ts";
import { openFileBackups } from "./files/provider.ts";
import type { BackupSubject } from "./subjects/provider.ts";
import { openVolumeBackups } from "./subjects/volumes.ts";

export const PROVIDERS = {
  bucket: openBucketBackups,
  volume: openVolumeBackups,
  fs: openFileBackups,
};
export const NOUNS = { bucket: "bucket", volume: "volume", fs: "file system" } as const;

export type Scope = Pick<Plan, "coversAll" | "excluded" | "included"> & {
  readonly results?: ReadonlyMap<string, Result | undefined>;
};

export interface ListedSubject {
  /** The name of the series. */
  readonly name: string;
  /** The name of the result's znode. */
  readonly id: string;
  readonly exclusion?: string | undefined;
  /** Why it is unknown whether the subject is excluded. */
  readonly error?: string;
  readonly subject: BackupSubject;
}

export function listKinds(plan: Scope): readonly HistoryKind[] {
  return plan.coversAll ? HISTORY_KINDS : ["volume"];
}

/** Only a run needs to give `repository`. */
export async function listSubjects(
  context: OperationContext,
  kind: HistoryKind,
  plan: Scope | undefined,
  repository?: Repository,
) {
  const all: ListedSubject[] = [];
  const subjects = (await PROVIDERS[kind](context, repository)).listSubjects();
  for await (const each of readAhead(subjects, (subject) => applyScope(kind, subject, plan)))
    all.push(each);
  return all;
}

async function applyScope(kind: HistoryKind, subject: BackupSubject, scope: Scope | undefined) {
  const name = formatSeriesName(kind, subject.name);
  const id = kind === "volume" ? subject.id : `${kind}.${subject.id}`;
  const listed: ListedSubject = { name, id, subject };
  if (scope?.excluded.includes(name)) return { ...listed, exclusion: "by the schedule" };
  // Only the operator can exclude a subject that has a backup (invariant P24).
  if (scope?.included?.includes(name) || scope?.results?.get(id)?.newestMs) return listed;
  try {
    return { ...listed, exclusion: subject.exclusion ?? (await subject.findExclusion?.()) };
  } catch (error) {
    return { ...listed, error: messageOf(error) };
  }
}

export function formatSeriesName(kind: HistoryKind, name: string): string {
  return kind === "volume" ? checkName("volume", name) : formatTarget({ kind, name });
}

/** A name without a scheme is a volume's. */
export function parseSeriesName(text: string) {
  const target = parseTarget(text.includes(":") ? text : `volume:${text}`);
  if (target.path !== "") throw usageError(`expected a name without a path, but got ${text}`);
  return { ...target, series: formatSeriesName(target.kind, target.name) };
}

export function describeSeries(name: string): string {
  const kind = kindOfSeries(name);
  if (kind === "state") return "cluster state";
  return kind === "volume" ? `volume ${name}` : name;
}
