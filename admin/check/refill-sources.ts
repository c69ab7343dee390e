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
  // A replica may have its own version IDs. Its versions are also matched by ETag, but those of a
  // backup only by ID, so the backups would add duplicates if they came second.
  if (facts.isVersioned) return [backups, replica];
  // Without versioning, the first copy of a key stays, and the replica's is usually the newer one.
  // If it is not, the backups report that. In the other order, an outdated key would go unnoticed.
  return [replica, backups];
}

function chooseReplica({ from, replica }: RefillFacts): ReplicaSource | undefined {
  // The operator vouches for a copy that is named explicitly.
  if (from !== undefined) return { type: "replica", name: from, hasAllObjects: true };
  if (replica !== undefined) return { type: "replica", ...replica };
  return undefined;
}
