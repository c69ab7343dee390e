/**
 * Finds the live and deleted buckets whose history a caller may use (invariant H13). Several
 * buckets can have had the same name, at different times and with different owners.
 *
 * Only the role "apiUser" is restricted here, to its own buckets. Every other role sees all
 * buckets, so each operation must decide for itself which roles it allows.
 */
import { formatVersionId } from "../../client/class/bucket-index/version-id.ts";
import { utf8Size } from "../../cluster/base/bytes.ts";
import {
  isOperationError,
  OperationError,
  usageError,
} from "../../cluster/base/operation-error.ts";
import { listChanges, listPast, rangeOfKey, rangeOfPath } from "../../gateway/history/past.ts";
import type { PastVersion } from "../../gateway/history/restore.ts";
import { findLive, type HistoryStore, listDeleted } from "../../gateway/history/retention.ts";
import { MAX_KEY_BYTES } from "../../gateway/s3/protocol/names.ts";
import { ignoreMissingBucket } from "../../gateway/store/bucket-errors.ts";
import { readHistory, readIndexTime } from "../../gateway/store/bucket-history.ts";
import type { BucketName } from "../../gateway/store/bucket-record.ts";
import type { Bucket } from "../../gateway/store/buckets.ts";
import type { User } from "../../gateway/users/user.ts";
import type { OperationContext } from "../core/context.ts";
import { openIndex } from "../s3/gateway.ts";
import { openUsers } from "../s3/users.ts";
import { parseBucketName } from "../view/buckets.ts";
import { formatInstant } from "../view/history.ts";
import type { HistoryTarget } from "./provider.ts";

/** A bucket, and the time of one of its earlier states. */
export interface PastState {
  readonly source: Bucket;
  readonly atMs: number;
  /** The requested path had no objects at that time. */
  readonly isEmpty?: boolean;
  /** Set if one version was selected by its ID. */
  readonly version?: PastVersion;
}

export async function openVisibleBuckets(context: OperationContext): Promise<VisibleBuckets> {
  const { role, userId = "" } = context.caller;
  const { client, index, buckets } = await openIndex(context);
  await client.ready();
  const user = role === "apiUser" ? await openUsers(context).get(userId) : undefined;
  return new VisibleBuckets({ ...index, buckets }, user);
}

export class VisibleBuckets {
  readonly store: HistoryStore;
  /** Undefined for an administrator. */
  readonly #user: User | undefined;

  constructor(store: HistoryStore, user: User | undefined) {
    this.store = store;
    this.#user = user;
  }

  /**
   * Whether the caller may use the bucket's history at `atMs`, by default at its deletion or now.
   * Anything before the user's creation belongs to an earlier user with the same ID.
   */
  has(bucket: Bucket, atMs = readHistory(bucket).deletedAtMs ?? Infinity): boolean {
    const user = this.#user;
    return user === undefined || (bucket.owner === user.id && atMs >= user.createdMs);
  }

  /** Returns the bucket that has the name now, even if it is not visible. */
  async findHolder(name: BucketName): Promise<Bucket | undefined> {
    const get = () => this.store.buckets.get(name).catch(ignoreMissingBucket);
    const cached = await get();
    if (cached === undefined) return undefined;
    const live = await findLive(this.store, cached);
    if (live !== undefined) return live;
    // The cached bucket has been deleted, and another one may have taken its name.
    return await get();
  }

  /** Yields the visible buckets, first the live and then the deleted ones. */
  async *list(name?: string): AsyncGenerator<Bucket> {
    const { buckets } = this.store;
    const only = name === undefined ? undefined : parseBucketName(name);
    const all = this.#user ? buckets.listOwnedBy(this.#user.id) : buckets.listAll();
    for await (const each of only ? [only] : all) {
      const bucket = await this.findHolder(each);
      if (bucket !== undefined && this.has(bucket)) yield bucket;
    }
    for await (const bucket of listDeleted(this.store, only, this.#user?.id))
      if (this.has(bucket)) yield bucket;
  }

  /** Returns the buckets that have had the name, oldest first. Throws if there is none. */
  async require({ name, path }: HistoryTarget): Promise<Bucket[]> {
    if (utf8Size(path) > MAX_KEY_BYTES) throw usageError(`the key exceeds ${MAX_KEY_BYTES} bytes`);
    const found: Bucket[] = [];
    for await (const bucket of this.list(name)) found.push(bucket);
    if (found.length > 0) return found.sort((left, right) => left.createdMs - right.createdMs);
    throw new OperationError("NOT_FOUND", `found no bucket ${name}, live or deleted`);
  }

  /**
   * Finds the bucket that had objects at the path at `atMs`. If none had, returns one that was not
   * yet deleted then, with `isEmpty`. Throws if no bucket's history covers that time.
   *
   * It searches for objects because lifetimes can overlap, once a deleted bucket has been brought
   * back. Only one bucket of a name has objects at any time.
   */
  async findAt(target: HistoryTarget, atMs: number): Promise<PastState> {
    const time = formatInstant(atMs);
    const problem = `found no bucket ${target.name} at ${time}; see kelp history for other times`;
    let failure = new OperationError("NOT_FOUND", problem);
    let empty: PastState | undefined;
    for (const source of (await this.require(target)).reverse()) {
      const { wallMs } = await readIndexTime(this.store, source);
      if (atMs > wallMs)
        throw usageError(
          `${time} is in the future; the cluster's time is ${formatInstant(wallMs)}`,
        );
      if (!this.has(source, atMs)) continue;
      try {
        const hasObjects = await hasAny(listPast(source, rangeOfPath(target.path), atMs));
        if (hasObjects) return { source, atMs };
        const { deletedAtMs = Infinity } = readHistory(source);
        if (atMs < deletedAtMs) empty ??= { source, atMs, isEmpty: true };
      } catch (error) {
        if (!isOperationError(error) || error.reason !== "BEFORE_HISTORY") throw error;
        failure = error;
      }
    }
    if (empty === undefined) throw failure;
    return empty;
  }

  /**
   * Finds a version in the history of a key, and the time just before it was replaced. If several
   * versions have had the ID, as with "null", it returns the last.
   */
  async findVersion(target: HistoryTarget, id: string): Promise<PastState> {
    let found: PastState | undefined;
    for (const source of await this.require(target)) {
      for await (const { key, sequence, change } of listChanges(source, rangeOfKey(target.path))) {
        const { version, atMs } = change;
        if (!version || version.isDeleteMarker || formatVersionId(version) !== id) continue;
        if (this.has(source, atMs))
          found = { source, atMs: atMs - 1, version: { key, version, from: sequence } };
      }
    }
    if (found !== undefined) return found;
    throw new OperationError("NOT_FOUND", `the history of this key has no version ${id}`);
  }
}

/** Consumes the first item, and does not close the iterator. */
export async function hasAny(items: AsyncIterator<unknown>): Promise<boolean> {
  return !(await items.next()).done;
}
