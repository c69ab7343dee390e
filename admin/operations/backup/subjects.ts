/** Names the series of buckets, volumes and file systems, and applies the plan's scope to them. */
import { checkName } from "../../../block/volume/record.ts";
import { usageError } from "../../../cluster/base/operation-error.ts";
import { openBucketBackups } from "../../backup/buckets/provider.ts";
import { openFileBackups } from "../../backup/files/provider.ts";
import type { Plan } from "../../backup/plan.ts";
import type { Repository } from "../../backup/repository.ts";
import { STATE } from "../../backup/series.ts";
import type { BackupSubject } from "../../backup/subjects/provider.ts";
import { openVolumeBackups } from "../../backup/subjects/volumes.ts";
import { formatTarget, HISTORY_KINDS, type HistoryKind, parseTarget } from "../../view/history.ts";
import type { OperationContext } from "../context.ts";

export const PROVIDERS = {
  bucket: openBucketBackups,
  volume: openVolumeBackups,
  fs: openFileBackups,
};
export const NOUNS = { bucket: "bucket", volume: "volume", fs: "file system" } as const;

export type Scope = Pick<Plan, "coversAll" | "excluded" | "included">;

export interface ListedSubject {
  /** The name of the series. */
  readonly name: string;
  /** The name of the result's znode. */
  readonly id: string;
  readonly exclusion?: string | undefined;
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
  for await (const subject of (await PROVIDERS[kind](context, repository)).listSubjects()) {
    const name = formatSeriesName(kind, subject.name);
    const byDefault = plan?.included?.includes(name) ? undefined : subject.exclusion;
    const exclusion = plan?.excluded.includes(name) ? "by the schedule" : byDefault;
    const id = kind === "volume" ? subject.id : `${kind}.${subject.id}`;
    all.push({ name, id, exclusion, subject });
  }
  return all;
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
  if (name === STATE) return "cluster state";
  return name.includes(":") ? name : `volume ${name}`;
}
