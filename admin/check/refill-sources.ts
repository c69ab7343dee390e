/** Chooses and orders the copies from which a bucket's lost keys are refilled (invariant L31). */

export interface RefillFacts {
  readonly isVersioned: boolean;
  /** The REMOTE or REMOTE/BUCKET that the operator has named as a copy. */
  readonly from: string | undefined;
  /** The destination of the bucket's replication rules, as REMOTE/BUCKET. */
  readonly replica: { readonly name: string; readonly hasAllObjects: boolean } | undefined;
}

export interface ReplicaSource {
  readonly type: "replica";
  readonly name: string;
  /** False if the replication rules select only some objects, so that it cannot end a loss. */
  readonly hasAllObjects: boolean;
}

export type RefillSource = ReplicaSource | { readonly type: "backups" };

export function chooseRefillSources(facts: RefillFacts): RefillSource[] {
  const backups = { type: "backups" } as const;
  const replica = chooseReplica(facts);
  if (replica === undefined) return [backups];
  // Without versioning, the first copy of a key stays, and only a backup reports an outdated one.
  return facts.isVersioned ? [backups, replica] : [replica, backups];
}

function chooseReplica({ from, replica }: RefillFacts): ReplicaSource | undefined {
  // The operator vouches for a copy that is named explicitly.
  if (from !== undefined) return { type: "replica", name: from, hasAllObjects: true };
  if (replica !== undefined) return { type: "replica", ...replica };
  return undefined;
}
