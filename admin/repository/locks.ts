/**
 * Locks the versions that a backup needs, in COMPLIANCE mode (invariant P22).
 *
 * S3 listings do not show locks, so each page has a receipt that records them. A backup sends a
 * request only for the versions whose locks would end within its retention. A receipt is written
 * after the locks that it records, and losing it only repeats those requests.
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

/** In retentions. The first lock is shorter, because much data is replaced soon after its upload. */
const FIRST_LOCK = 1.25;
/** In retentions. */
const EXTENDED_LOCK = 2;
/** The objects that are locked by their upload. `lockBackup` locks the manifests. */
const LOCKED_AT_UPLOAD = /-chunk-|-index-|\/inventory$/;
/** The remote refuses a lock that has ended when the request arrives. */
const MIN_RETENTION_MS = 10_000;
const MAX_REMEMBERED_LOCKS = 1 << 16;
const MAX_REQUESTS = 16;

/** When each version's lock ends, by `identify`. */
export const lockReceipt = versioned(1, map(str, u53, { max: PAGE_CHUNKS + 1 }));

export class LockingStore implements ObjectStore {
  readonly #store: S3Store;
  readonly #keepMs: number;
  readonly #slots = new Semaphore(MAX_REQUESTS);
  /** The locks of uploads that are in no receipt yet. */
  readonly #uploads = new Map<string, number>();
  /** The locks of chunks in shared series, which the receipts of the other clones may lack. */
  readonly #shared = new Map<string, number>();

  constructor(store: S3Store, keepMs: number) {
    this.#store = store;
    this.#keepMs = Math.max(keepMs, MIN_RETENTION_MS);
  }

  readonly get: ObjectStore["get"] = (name) => this.#store.get(name);
  readonly list: ObjectStore["list"] = (...request) => this.#store.list(...request);
  readonly remove: ObjectStore["remove"] = (names) => this.#store.remove(names);

  async put(name: string, data: Uint8Array): Promise<string> {
    if (!LOCKED_AT_UPLOAD.test(name)) return await this.#store.put(name, data);
    const untilMs = await this.#timeAfter(FIRST_LOCK);
    const version = await this.#store.putVersion(name, data, lockHeaders(untilMs));
    if (this.#uploads.size < MAX_REMEMBERED_LOCKS) this.#uploads.set(identify(version), untilMs);
    return version.etag;
  }

  /** Resolves once all of the backup is locked for its retention. */
  async lockBackup(
    series: Series,
    { backup, earlier, pages }: Manifest,
    isPinned = false,
  ): Promise<void> {
    if (backup.kind === "partial") return;
    // The last manifest of a retired series must be deletable, or the series would never end.
    if (backup.kind === "absent" && earlier.length === 0) return;
    // A pinned backup has its own receipts, which are pruned with it.
    const receiptName = isPinned ? `${backup.id}-${LOCK_RECEIPT}` : LOCK_RECEIPT;
    await forEachPage(pages, ([page, index]) => this.#lockPage(series, page, index, receiptName));
    await this.#extend(series.pathOf("manifest", backup.id), await this.#timeAfter(FIRST_LOCK));
  }

  async #lockPage(series: Series, page: number, index: string, receiptName: string) {
    const path = series.pathOf(page, receiptName);
    const { needed, receipt } = await this.#findVersions(series, page, index, receiptName);
    const data = receipt && (await series.repository.read(path));
    const known = data && tryDecode(lockReceipt, data);
    const minMs = await this.#timeAfter(1);
    const maxMs = await this.#timeAfter(EXTENDED_LOCK);
    const locks = new Map<string, number>();
    await forEachConcurrently(needed, this.#slots, async (version) => {
      const id = identify(version);
      const recordedMs = Math.max(this.#shared.get(id) ?? 0, known?.get(id) ?? 0);
      const untilMs = this.#uploads.get(id) ?? recordedMs;
      this.#uploads.delete(id);
      // The upper limit keeps a forged receipt from suspending the locks for ever.
      const isLocked = untilMs > minMs && untilMs <= maxMs + MIN_RETENTION_MS;
      if (!isLocked) await this.#extend(version.name, maxMs, version.versionId);
      const endMs = isLocked ? untilMs : maxMs;
      locks.set(id, endMs);
      const isShared = !version.name.startsWith(series.directory);
      const isNew = endMs !== known?.get(id);
      const hasRoom = this.#shared.size < MAX_REMEMBERED_LOCKS;
      if (isShared && isNew && hasRoom) this.#shared.set(id, endMs);
    });
    const isReceiptCurrent = [...locks].every(([id, untilMs]) => known?.get(id) === untilMs);
    if (isReceiptCurrent) return;
    if (receipt) await this.remove([path]);
    await series.repository.write(path, encode(lockReceipt, locks));
  }

  /** Throws unless the page's current versions are the ones that the index has recorded. Returns full names. */
  async #findVersions(series: Series, page: number, index: string, receiptName: string) {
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
        // A later backup may have uploaded an object of a pinned one again.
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

  /** The remote refuses to shorten a lock, as from a longer retention or the bucket's default. */
  async #extend(name: string, untilMs: number, versionId?: string): Promise<void> {
    const response = await ignoreStatus(this.#store.putLock(name, untilMs, versionId), 400, 403);
    if (response) return;
    if ((await this.#store.readLock(name, versionId)) >= untilMs) return;
    const advice = "allow its key s3:PutObjectRetention, or run kelp backup enable --no-lock";
    throw new OperationError("REJECTED", `the remote refuses to lock ${name}; ${advice}`);
  }

  /** Some servers store only whole seconds. */
  async #timeAfter(retentions: number): Promise<number> {
    const timeMs = (await this.#store.readClock()) + retentions * this.#keepMs;
    return Math.floor(timeMs / 1_000) * 1_000;
  }
}

/** Version IDs need not be unique in a bucket, but each upload has its own nonce and so its own ETag. */
function identify({ etag, versionId }: Pick<StoredVersion, "etag" | "versionId">): string {
  return `${etag} ${versionId}`;
}

/** Deletes old versions of the objects that each run overwrites. Restores need those of the inventory for `keepMs`. */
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
