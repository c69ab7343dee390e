/**
 * Protects backups from deletion with S3 Object Lock, in COMPLIANCE mode (invariant P22). The
 * retention (`keepMs`) is the time for which a backup must be kept. See series.ts for other terms.
 *
 * Backups reuse the objects of earlier ones, so each backup extends the locks that would end within
 * its retention. S3 listings do not show locks, so each page has a "receipt": an object that
 * records when they end. A receipt is written after the locks that it records, and losing it only
 * repeats the requests.
 */
import { ignoreStatus } from "../../client/s3/client-error.ts";
import { forEachConcurrently } from "../../cluster/base/concurrency.ts";
import { OperationError } from "../../cluster/base/operation-error.ts";
import { Semaphore } from "../../cluster/base/waiters.ts";
import { encode, map, str, tryDecode, u53 } from "../../cluster/wire/codec.ts";
import { versioned } from "../../cluster/wire/versioned.ts";
import type { ObjectStore, Repository } from "./repository.ts";
import { lockHeaders, type S3Store, type StoredVersion } from "./s3-store.ts";
import { forEachPage, LOCK_RECEIPT, type Manifest, PAGE_CHUNKS, type Series } from "./series.ts";
import { damagedBackup } from "./tree.ts";

/** The length of an upload's lock. It is short, because much data is soon replaced. */
const FIRST_LOCK_RETENTIONS = 1.25;
/** The length of a lock that a later backup extends. */
const EXTENDED_LOCK_RETENTIONS = 2;
/** The objects that are locked by their upload. `lockBackup` locks the manifests. */
const LOCKED_AT_UPLOAD = /-chunk-|-index-|\/inventory$/;
/** Shorter retentions are raised to this: the remote refuses a lock that has already ended. */
const MIN_RETENTION_MS = 10_000;
const MAX_REMEMBERED_LOCKS = 1 << 16;
const MAX_REQUESTS = 16;

/** Maps each version (see `identify`) to the time at which its lock ends. */
export const lockReceipt = versioned(1, map(str, u53, { max: PAGE_CHUNKS + 1 }));

export class LockingStore implements ObjectStore {
  readonly #store: S3Store;
  readonly #keepMs: number;
  readonly #slots = new Semaphore(MAX_REQUESTS);
  /** When the locks end of the uploads that are in no receipt yet, by version. */
  readonly #uploadLocks = new Map<string, number>();
  /**
   * When the locks of chunks in shared series end, by version. Each volume has its own receipts,
   * which do not show the locks that another volume's backup has extended.
   */
  readonly #sharedLocks = new Map<string, number>();

  constructor(store: S3Store, keepMs: number) {
    this.#store = store;
    this.#keepMs = Math.max(keepMs, MIN_RETENTION_MS);
  }

  readonly get: ObjectStore["get"] = (name) => this.#store.get(name);
  readonly list: ObjectStore["list"] = (...request) => this.#store.list(...request);
  readonly remove: ObjectStore["remove"] = (names) => this.#store.remove(names);

  async put(name: string, data: Uint8Array): Promise<string> {
    if (!LOCKED_AT_UPLOAD.test(name)) return await this.#store.put(name, data);
    const untilMs = await this.#timeAfter(FIRST_LOCK_RETENTIONS);
    const version = await this.#store.putVersion(name, data, lockHeaders(untilMs));
    if (this.#uploadLocks.size < MAX_REMEMBERED_LOCKS)
      this.#uploadLocks.set(identify(version), untilMs);
    return version.etag;
  }

  /**
   * Resolves once all of the backup is locked for its retention. Does nothing for a partial backup.
   * `isPinned` is for an earlier backup that is kept beyond its retention (see pins.ts).
   */
  async lockBackup(
    series: Series,
    { backup, earlier, pages }: Manifest,
    isPinned = false,
  ): Promise<void> {
    if (backup.kind === "partial") return;
    // Do not lock the last manifest of a removed subject, or its series could never be deleted.
    if (backup.kind === "absent" && earlier.length === 0) return;
    // A pinned backup has its own receipts, which are pruned with it.
    const receiptName = isPinned ? `${backup.id}-${LOCK_RECEIPT}` : LOCK_RECEIPT;
    await forEachPage(pages, ([page, index]) => this.#lockPage(series, page, index, receiptName));
    await this.#extendLock(
      series.pathOf("manifest", backup.id),
      await this.#timeAfter(FIRST_LOCK_RETENTIONS),
    );
  }

  /** Extends the locks of a page's index and chunks where necessary, and updates its receipt. */
  async #lockPage(series: Series, page: number, index: string, receiptName: string) {
    const path = series.pathOf(page, receiptName);
    const { needed, receipt } = await this.#requireVersions(series, page, index, receiptName);
    const data = receipt && (await series.repository.read(path));
    const known = data && tryDecode(lockReceipt, data);
    const minMs = await this.#timeAfter(1);
    const maxMs = await this.#timeAfter(EXTENDED_LOCK_RETENTIONS);
    const locks = new Map<string, number>();
    await forEachConcurrently(needed, this.#slots, async (version) => {
      const id = identify(version);
      const recordedMs = Math.max(this.#sharedLocks.get(id) ?? 0, known?.get(id) ?? 0);
      const untilMs = this.#uploadLocks.get(id) ?? recordedMs;
      this.#uploadLocks.delete(id);
      // Distrust a recorded end that is later than any lock that this would set. A forged receipt
      // could otherwise stop the extensions for ever.
      const isLocked = untilMs > minMs && untilMs <= maxMs + MIN_RETENTION_MS;
      if (!isLocked) await this.#extendLock(version.name, maxMs, version.versionId);
      const endMs = isLocked ? untilMs : maxMs;
      locks.set(id, endMs);
      const isShared = !version.name.startsWith(series.directory);
      const isNew = endMs !== known?.get(id);
      const hasRoom = this.#sharedLocks.size < MAX_REMEMBERED_LOCKS;
      if (isShared && isNew && hasRoom) this.#sharedLocks.set(id, endMs);
    });
    const isReceiptCurrent = [...locks].every(([id, untilMs]) => known?.get(id) === untilMs);
    if (isReceiptCurrent) return;
    if (receipt) await this.remove([path]);
    await series.repository.write(path, encode(lockReceipt, locks));
  }

  /**
   * Returns the versions of a page's index and chunks, with their full names, and a version of the
   * receipt if it exists. Throws if an object is missing or lacks its recorded ETag.
   */
  async #requireVersions(series: Series, page: number, index: string, receiptName: string) {
    const entries = await series.readIndex(page, index);
    if (entries === undefined) throw damagedBackup(`the index ${index}`);
    /** The ETags of the objects that have yet to be found, by path. The index has no recorded ETag. */
    const missing = new Map<string, string | undefined>([[series.pathOf(page, index), undefined]]);
    const directories = new Set([series.pathOf(page)]);
    for (const { object, shared } of entries) {
      const directory = series.holderOf({ shared }).pathOf(page);
      directories.add(directory);
      if (object) missing.set(directory + object.name, object.etag);
    }
    const isPinned = receiptName !== LOCK_RECEIPT;
    const needed: StoredVersion[] = [];
    let receipt: StoredVersion | undefined;
    for (const directory of directories) {
      for await (const version of this.#store.scan(directory)) {
        const name = directory + version.name;
        if (name === series.pathOf(page, receiptName)) receipt = version;
        if (!missing.has(name) || version.isDeleteMarker) continue;
        // Only a pinned backup may use an old version: a later backup may have uploaded its object
        // again.
        if (!version.isCurrent && !isPinned) continue;
        const recordedEtag = missing.get(name);
        if (recordedEtag !== undefined && recordedEtag !== version.etag) continue;
        missing.delete(name);
        needed.push({ ...version, name });
      }
    }
    const [lostName] = missing.keys();
    if (lostName !== undefined) throw damagedBackup(`the object ${lostName}`);
    return { needed, receipt };
  }

  /**
   * Locks a version until at least `untilMs`, or throws. A refusal is no failure if the version
   * already has a longer lock, for example from a longer retention or the bucket's default.
   */
  async #extendLock(name: string, untilMs: number, versionId?: string): Promise<void> {
    const response = await ignoreStatus(this.#store.putLock(name, untilMs, versionId), 400, 403);
    if (response) return;
    if ((await this.#store.readLock(name, versionId)) >= untilMs) return;
    const advice = "allow its key s3:PutObjectRetention, or run kelp backup enable --no-lock";
    throw new OperationError("REJECTED", `the remote refuses to lock ${name}; ${advice}`);
  }

  /**
   * Returns the remote's time plus this many retentions. It is rounded down, because some servers
   * store only whole seconds.
   */
  async #timeAfter(retentions: number): Promise<number> {
    const timeMs = (await this.#store.readClock()) + retentions * this.#keepMs;
    return Math.floor(timeMs / 1_000) * 1_000;
  }
}

/**
 * Returns a key for a version. Version IDs need not be unique in a bucket, but each upload has its
 * own nonce and so its own ETag.
 */
function identify({ etag, versionId }: Pick<StoredVersion, "etag" | "versionId">): string {
  return `${etag} ${versionId}`;
}

/**
 * Deletes old versions of the repository's top-level objects, which each run overwrites. Those of
 * the inventory stay for `keepMs` after they were replaced, for restores as of an earlier time.
 */
export async function removeSuperseded(store: S3Store, { directory }: Repository, keepMs: number) {
  if (!(await store.isVersioned())) return;
  const expiredMs = (await store.readClock()) - keepMs;
  let previous: StoredVersion | undefined;
  await store.removeVersions(directory, (version) => {
    // The versions of a name come newest first.
    const successor = previous;
    previous = version;
    if (successor?.name !== version.name || version.isCurrent) return false;
    return version.name !== "inventory" || successor.modifiedMs < expiredMs;
  });
}
