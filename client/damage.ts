/** The interface between `kelp check` and the checkers of buckets, volumes and file systems. */
import { type ClusterError, isClusterError } from "../cluster/base/error.ts";
import type { PoolId } from "../cluster/base/ids.ts";
import type { ErasureProfile } from "../cluster/erasure/profile.ts";
import type { OmapEntry } from "../cluster/message/osd-op.ts";
import type { ClusterClient, ListOptions, ObjectAddress } from "./cluster-client.ts";
import type { ListCursor } from "./list-page.ts";

/** A unit that is checked, repaired and reported to `kelp health` as a whole. */
export interface Subject {
  readonly kind: "bucket" | "volume" | "file-system" | "catalog" | "key-store";
  readonly name: string;
}

/** The part of a subject that a finding concerns, as its users address it. */
export type Location =
  | { readonly type: "all" }
  | { readonly type: "key"; readonly key: string; readonly versionId?: string }
  | { readonly type: "history"; readonly key: string }
  /** S3 keys whose names are unknown. `until` is exclusive, and absent at the end of the bucket. */
  | { readonly type: "key-range"; readonly from: string; readonly until?: string | undefined }
  | {
      readonly type: "byte-range";
      readonly offset: number;
      readonly length: number;
      readonly snapshot?: string;
    }
  | { readonly type: "path"; readonly path: string };

export interface Finding {
  readonly subject: Subject;
  readonly location: Location;
  /**
   * - `damaged`: an active PG reports the data as missing, or as corrupt on every replica.
   * - `unavailable`: a PG did not respond, so nothing is known. A repair never acts on this.
   * - `degraded`: the data is readable, but some of its erasure-coded fragments are not.
   * - `dependent`: the data is stored in the PG that `CheckContext.isSelected` selects.
   */
  readonly state: "damaged" | "unavailable" | "degraded" | "dependent";
  /** For example "index shard 3 is missing". */
  readonly message: string;
  /** What a repair would do, for example "reset the journal". Absent if it would do nothing. */
  readonly repair?: string;
  /** The object is corrupt on every replica, and can be rebuilt once the operator has deleted it. */
  readonly isRepairBlocked?: true;
}

/** A finding that has no subject and location yet. */
export type Problem = Omit<Finding, "subject" | "location">;

/** The contents of a catalog or of the key store. */
export interface ObjectBackup {
  readonly entries: readonly OmapEntry[];
}

export interface FragmentCount extends ErasureProfile {
  readonly found: number;
}

export interface CheckContext {
  /**
   * Rejects with UNAVAILABLE if a PG does not respond, or if a down OSD may have the object. Any
   * operation on an object that is corrupt on every replica fails with UNFOUND.
   */
  readonly client: Pick<ClusterClient, "operate" | "waitForEpoch"> & {
    /** Counts the fragment positions that the PG's OSDs hold. Undefined for a replicated pool. */
    readonly countFragments: (address: ObjectAddress) => Promise<FragmentCount | undefined>;
    /** Corrupt and unfound objects are listed with size 0. */
    readonly list: (
      pool: PoolId,
      options?: ListOptions & { readonly skipsUnavailable?: boolean },
    ) => ReturnType<ClusterClient["list"]>;
  };
  /** Whether the name belongs to a PG that was declared lost and has not been repaired since. */
  readonly isLost: (pool: PoolId, object: string) => boolean;
  /** Like `isLost`, but includes the earlier losses since the last check that found no damage. */
  readonly wasLost: (pool: PoolId, object: string) => boolean;
  readonly readBackup: (address: ObjectAddress) => Promise<ObjectBackup | undefined>;
  /**
   * Set by `kelp check --pg`. The checker then also reports what depends on the selected objects,
   * without waiting for their PG.
   */
  readonly isSelected?: ((pool: PoolId, object: string) => boolean) | undefined;
  /** Receives each finding at once, so that a checker does not have to retain it. */
  readonly report: (finding: Finding) => void;
  /** Resolves once the record is durable. Call it before a repair hides the loss (invariant L30). */
  readonly recordLoss: (subject: Subject, message: string, location?: Location) => Promise<void>;
  /** Called with the number of items examined since the previous call. */
  readonly onProgress: (count: number) => void;
  /**
   * Runs `check`, unless an interrupted check has found the subject with this ID intact. `check` may
   * skip the items before `start`. It calls `advance` once it has reported all findings before a position.
   */
  readonly resume: (
    id: string,
    check: (start?: Uint8Array, advance?: (position: Uint8Array) => Promise<void>) => Promise<void>,
  ) => Promise<void>;
  /** Lets the event loop run during a long computation, so that sessions and leases are renewed. */
  readonly yieldTurn: () => Promise<void>;
  /** Makes the call reject with the signal's reason. */
  readonly signal: AbortSignal;
}

export interface Checker {
  /** Yields the catalog or key store first, then the subjects that can be listed. */
  listSubjects(context: CheckContext): AsyncIterable<Subject>;
  /** Changes no data, and is safe while clients write. */
  check(subject: Subject, context: CheckContext): Promise<void>;
  /**
   * Fences the subject's owner, confirms the damage again and salvages what survived. Rejects if
   * anything that it needs is unavailable. It can be repeated after an interruption.
   */
  repair(subject: Subject, context: CheckContext): Promise<void>;
  /** Rebuilds the lookup hints of an intact subject. Wrong hints are not reported as damage. */
  rebuildHints?(subject: Subject, context: CheckContext): Promise<void>;
}

/** Called by a daemon that finds a required object missing. Raises a health check. */
export type ReportDamage = (subject: Subject, message: string) => void;

/** An object that survived in a lost PG may be outdated, which no check can rule out. */
export async function recordIfRevertible(
  { isLost, recordLoss }: CheckContext,
  { pool, object }: ObjectAddress,
  subject: Subject,
  location?: Location,
): Promise<void> {
  const message = "part of it was in a lost PG, and may be missing or outdated";
  if (isLost(pool, object)) await recordLoss(subject, message, location);
}

export function isUnavailable(error: unknown): error is ClusterError & { code: "UNAVAILABLE" } {
  return isClusterError(error, "UNAVAILABLE");
}

export function formatSubject({ kind, name }: Subject): string {
  if (kind === "key-store") return "key store";
  if (kind === "catalog") return `catalog of ${name.replace("-", " ")}`;
  return `${kind.replace("-", " ")} ${name}`;
}

/** Yields the objects of a pool whose names `parseName` recognizes, and reports the progress. */
export async function* listParsedObjects<Parsed extends object>(
  { client, onProgress, signal }: CheckContext,
  pool: PoolId,
  parseName: (name: string) => Parsed | undefined,
): AsyncGenerator<Parsed & { readonly size: number }> {
  let cursor: ListCursor | undefined;
  do {
    signal.throwIfAborted();
    const page = await client.list(pool, cursor && { cursor });
    for (const { name, size } of page.objects) {
      const parsed = parseName(name);
      if (parsed !== undefined) yield { size, ...parsed };
    }
    onProgress(page.objects.length);
    cursor = page.cursor;
  } while (cursor !== undefined);
}
