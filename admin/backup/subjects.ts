/**
 * Lists the subjects of backups, and names their series.
 *
 * A *subject* is a bucket, volume or file system. Its *series* is the set of its backups on the
 * remote, and is named `s3://BUCKET`, `fs:NAME` or, for a volume, just `NAME`. The *scope* is the
 * part of the backup plan that says which subjects are backed up.
 */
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
  /** By `ListedSubject.id`. A subject that has a backup here loses its default exclusion. */
  readonly results?: ReadonlyMap<string, Result | undefined>;
};

export interface ListedSubject {
  /** The name of the series. */
  readonly name: string;
  /**
   * The key of the subject's result, and the name of that znode. Unlike `name`, it is never reused.
   */
  readonly id: string;
  /** Why the subject is not backed up. Undefined if it is backed up, or if `error` is set. */
  readonly exclusion?: string | undefined;
  /** Set if the check for an exclusion has failed. The subject's backup then fails too. */
  readonly error?: string;
  readonly subject: BackupSubject;
}

/** Returns the kinds of subjects that a plan covers. A plan without `coversAll` is an old one. */
export function listKinds(plan: Scope): readonly HistoryKind[] {
  return plan.coversAll ? HISTORY_KINDS : ["volume"];
}

/**
 * Lists all subjects of one kind, including the excluded ones. Pass `repository` if you will call a
 * subject's `withSource`.
 */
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
  // Skip the default exclusions if the plan includes the subject, or if it has a backup. Otherwise
  // a stolen S3 key could end a bucket's backups, for example by emptying it (invariant P24).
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

/** Like `parseTarget`, but also accepts a plain volume name. */
export function parseSubjectPath(text: string) {
  return parseTarget(text.includes(":") ? text : `volume:${text}`);
}

/**
 * Parses `s3://BUCKET`, `fs:NAME`, `volume:NAME` or a plain volume name. In the result, `name` is
 * the subject's name and `series` is the name of its series.
 */
export function parseSeriesName(text: string) {
  const target = parseSubjectPath(text);
  if (target.path !== "") throw usageError(`expected a name without a path, but got ${text}`);
  return { ...target, series: formatSeriesName(target.kind, target.name) };
}

export function describeSeries(name: string): string {
  const kind = kindOfSeries(name);
  if (kind === "state") return "cluster state";
  return kind === "volume" ? `volume ${name}` : name;
}
