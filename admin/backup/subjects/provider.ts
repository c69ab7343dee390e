/**
 * The interface between the backup code and its three *providers*: for buckets, volumes and file
 * systems. Each single bucket, volume or file system is a *subject*.
 *
 * A run calls `measure`, `hold`, `withSource` and `release` on a subject, in that order. A
 * *rebuild* is a restore by `kelp backup restore`, which adds what is missing and replaces nothing.
 */
import type { ByteString } from "../../../fs/store/schema.ts";
import type { Demand } from "../../cluster/restore-space.ts";
import type { RestoreInput, RestoreReport } from "../../history/provider.ts";
import type { Source } from "../../repository/image-writer.ts";
import type { Manifest, Series } from "../../repository/series.ts";
import type { TreeItem, TreeReader } from "../../repository/tree.ts";
import type { TreeSource } from "../../repository/tree-writer.ts";
import type { SavedVolume } from "./volume-clones.ts";
import type { RestoreOptions } from "./volume-images.ts";

/** The approximate size of an item's metadata in a backup. */
const MIN_ITEM_BYTES = 256;

/** Long methods report to the caller's `progress`, and stop at its `signal`. */
export interface BackupProvider {
  /** Reads only a catalog, and creates no pool. Throws rather than omit a live subject. */
  listSubjects(): AsyncIterable<BackupSubject>;
  /** Returns what a rebuild has yet to store. Reads no data, and needs no restored cluster state. */
  estimate(
    series: Series,
    manifest: Manifest,
    input: Pick<BackupRestoreInput, "name" | "pool" | "parent">,
  ): Promise<Demand>;
  /** Creates the destination if it is missing. Repeating a restore resumes it. */
  restore(series: Series, manifest: Manifest, input: BackupRestoreInput): Promise<RestoreReport>;
}

export interface BackupSubject {
  readonly name: string;
  /** Differs from that of every earlier subject with this name. */
  readonly id: string;
  readonly createdMs: number;
  /** Why the subject is left out, unless the plan includes it. */
  readonly exclusion?: string | undefined;
  /** Like `exclusion`, for reasons that depend on the contents. Undefined means "back it up". */
  findExclusion?(): Promise<string | undefined>;
  /** The subject is still being created, and has nothing to protect yet. */
  readonly isUnfinished?: boolean;
  /**
   * The shared series, which store the common data of clones, to which a backup of this subject may
   * upload. They must not be retired meanwhile (invariant P33).
   */
  readonly shared?: readonly string[];
  /** Returns the approximate size of the data. */
  measure(): Promise<number>;
  /**
   * The first call fixes the instant that `withSource` shows. Later calls renew the hold. Only
   * buckets have this; the other subjects take a snapshot in `withSource`.
   */
  hold?(): Promise<void>;
  /**
   * Removes the hold and any temporary snapshots, including those of abandoned runs. It is also
   * called for subjects that were never held.
   */
  release(): Promise<void>;
  /** The source shows one instant until `body` ends. `id` is unique among the subject's backups. */
  withSource<T>(id: number, body: (source: Source | OpenTree) => Promise<T>): Promise<T>;
}

/**
 * Returns the size by which a run orders a bucket or file system. Empty objects and files take time
 * too, so a tree of many must not count as small (invariant P30).
 */
export function estimateTreeSize(bytes: number, itemCount: number): number {
  return Math.max(bytes, itemCount * MIN_ITEM_BYTES);
}

/** A bucket or file system as of one instant. It is valid only during `withSource`. */
export interface OpenTree extends TreeSource {
  readonly createdMs: number;
  /** Names the object or file to which a damaged item belongs. */
  describeItem(item: TreeItem): string | Promise<string>;
  /** Reads a sample as a restore does, and throws unless it equals the source (invariant P21). */
  prove(reader: TreeReader, sample: Sample): Promise<void>;
}

/** Volumes and the cluster state are images. Buckets and file systems are trees. */
export function isImage(source: Source | OpenTree): source is Source {
  return "listChunks" in source;
}

/**
 * The part of a backup that a restore test reads. It starts with the object or file that has the
 * item `from`, and ends at either limit.
 */
export interface Sample {
  readonly from: ByteString;
  readonly maxItems: number;
  readonly maxBytes: number;
}

export interface BackupRestoreInput extends RestoreInput, Pick<RestoreOptions, "onDamage"> {
  /** The pool for a new volume's data. */
  readonly pool?: string | undefined;
  /** A new volume becomes a clone of this one, if that has been restored. */
  readonly parent?: SavedVolume | undefined;
  /** Set when a cluster is rebuilt: all that is missing comes back as it was, and nothing is replaced. */
  readonly rebuild?: {
    /** Translates a user's ID in the backup. Returns undefined if that user does not exist here. */
    mapUserId(id: string): string | undefined;
  };
}
