/**
 * Restores objects from a bucket's history (invariant H6).
 *
 * Each key is one ordinary write, so the target's history keeps what it replaces. Keys that already
 * have the old content are skipped, so repeating a restore resumes it. In place, a restore reads only
 * the changed keys, and takes retained data back without copying it.
 */
import { indexClass } from "../../client/class/bucket-index/index-class.ts";
import {
  type IndexedVersion,
  type ObjectData,
  originalStripesId,
} from "../../client/class/bucket-index/index-values.ts";
import { assertDefined } from "../../cluster/base/assert.ts";
import { equalBytes, utf8 } from "../../cluster/base/bytes.ts";
import { forEachConcurrently } from "../../cluster/base/concurrency.ts";
import { isOperationError, OperationError } from "../../cluster/base/operation-error.ts";
import { Semaphore } from "../../cluster/base/waiters.ts";
import { decode, encode } from "../../cluster/wire/codec.ts";
import { checkKey } from "../s3/protocol/names.ts";
import { checkBinding, hasDefaultEncryption, rebind } from "../service/encryption.ts";
import { checkNotManifest, hasObjectLock } from "../service/object-lock.ts";
import { objectMetadata } from "../service/object-metadata.ts";
import type { ObjectServiceOptions } from "../service/object-service.ts";
import { CIPHERTEXT } from "../service/segment-copier.ts";
import { retryOnConflict, ServiceError, type ServiceErrorCode } from "../service-error.ts";
import { readHistory } from "../store/bucket-history.ts";
import { checkWritable } from "../store/bucket-replication.ts";
import type { Bucket } from "../store/buckets.ts";
import { isIndexError, toServiceError } from "../store/operation.ts";
import { type DataPool, readSmallRange, requireStripes } from "../store/stripes.ts";
import {
  type KeyRange,
  listChangedKeys,
  listCurrent,
  listPast,
  type PastKey,
  rangeOfKey,
  rangeOfPath,
  readPast,
} from "./past.ts";
import { MAX_REMOTE_KEYS, RemoteCopier } from "./remote-copy.ts";
import { type HistoryStore, HOLD_MS, holdHistory, releaseHistory } from "./retention.ts";
import { type ReadSegment, type StoredVersion, VersionWriter } from "./version-writer.ts";

const CONCURRENCY = 8;
/** A survey of this many keys counts as one request, like a page of ListObjects. */
const KEYS_PER_LISTING = 1_000;
/** These errors concern one key. Any other ends the restore. */
const KEY_ERRORS: readonly ServiceErrorCode[] = [
  "COPY_REJECTED",
  "DATA_DAMAGED",
  "DECRYPTION_FAILED",
  "MANIFEST_NOT_LOCKABLE",
  "OBJECT_LOCKED",
  "UPLOAD_NOT_ENCRYPTED",
  // An S3 client or a lifecycle rule has interfered with the upload of a multipart copy.
  "PART_NOT_FOUND",
  "UPLOAD_NOT_FOUND",
];

export interface RestoreRequest {
  readonly source: Bucket;
  readonly path: string;
  readonly atMs: number;
  /** Restores only this version, which need not have been current. */
  readonly version?: PastVersion | undefined;
  /** Replaces the history of `source`, for a restore from a backup. */
  readonly listExternal?: ((range: KeyRange) => AsyncGenerator<ExternalVersion>) | undefined;
  /** A live bucket. In a dry run, it can also be deleted, or undefined if it does not exist yet. */
  readonly target: Bucket | undefined;
  /** Replaces `path` at the start of each key. */
  readonly targetPath: string;
  readonly deletesNewer: boolean;
  readonly isDryRun: boolean;
  /** Data may be lost, so even the keys without changes are checked (invariant H17). */
  readonly checksData?: boolean | undefined;
  readonly signal?: AbortSignal | undefined;
  /** Called before each key and each listed page. It can delay or end the restore. */
  admitRequest?(): Promise<void>;
  /** Called before data is copied. It can delay or end the restore. */
  admitBytes?(bytes: number): Promise<void>;
  onKey(result: KeyResult): void;
  /** Reports the start of each read of a key's data. */
  onData?(key: string, bytes: number): void;
  /** A dry run calls this for each version whose data would be copied. */
  onCopy?(key: string, version: StoredVersion): void;
}

export interface KeyResult {
  /** The key in the target. */
  readonly key: string;
  readonly outcome: "restored" | "unchanged" | "deleted" | "failed";
  readonly bytes: number;
  readonly problem?: string;
}

export type PastVersion = Pick<PastKey, "key" | "from"> & { readonly version: IndexedVersion };

export interface ExternalVersion {
  readonly key: string;
  readonly size: number;
  open(): Promise<Content>;
}

type Content = StoredVersion & { holder?: number | undefined; readSegment?: ReadSegment };

export function isKeyError(error: unknown): error is Error {
  if (error instanceof ServiceError) return KEY_ERRORS.includes(error.code);
  if (!isOperationError(error)) return false;
  return error.reason === "DamagedBackup" || error.reason === "NOT_IN_HISTORY";
}

export class BucketRestore {
  /** The size of the versions that `survey` has listed. */
  surveyedBytes = 0;
  /** After a dry run, what the restore would add to the usage that quotas limit. */
  readonly growth = { objects: 0, bytes: 0 };
  readonly #gateway: ObjectServiceOptions & HistoryStore;
  readonly #request: RestoreRequest;
  readonly #isInPlace: boolean;
  /** The room in the quota that this restore has made and not used. The stored usage lags behind. */
  readonly #room = { objects: 0, bytes: 0 };
  readonly #copier = new RemoteCopier();
  readonly #holder: string;
  #heldAtMs: number | undefined;

  constructor(gateway: ObjectServiceOptions & HistoryStore, request: RestoreRequest) {
    const { source, path, target, targetPath } = request;
    this.#gateway = gateway;
    this.#request = request;
    this.#holder = `restore ${gateway.newId()}`;
    this.#isInPlace = source.id === target?.id && path === targetPath && !request.listExternal;
    if (target === undefined) return;
    checkWritable(target);
    if (readHistory(target).periodMs > 0 || target.versioning === "enabled") return;
    const message = `bucket ${target.name} keeps no history, so a restore into it could not be undone; turn it on with kelp bucket set --history, or restore to a new bucket`;
    throw new OperationError("REJECTED", message);
  }

  /** Counts the keys to compare. Call it first: it throws if a shard's history starts too late. */
  async survey(): Promise<number> {
    let count = 0;
    for await (const past of this.#listVersions()) {
      this.#request.signal?.throwIfAborted();
      if (count % KEYS_PER_LISTING === 0) await this.#request.admitRequest?.();
      checkKey(this.#toTargetKey(past.key));
      this.surveyedBytes += "open" in past ? past.size : past.version.summary.size;
      count += 1;
    }
    return count;
  }

  async run(): Promise<void> {
    const { source, deletesNewer } = this.#request;
    try {
      // The listings must come after the hold, to prove that it was in time (invariant H4).
      await this.#proceed();
      // Deleting first makes room in the quota.
      if (deletesNewer) await this.#forEach(this.#listNewer(), (key) => this.#delete(key));
      await this.#forEach(this.#listVersions(), (past) => this.restoreVersion(past));
    } finally {
      // A hold that cannot be released lapses.
      if (this.#heldAtMs !== undefined)
        await releaseHistory(this.#gateway, source, this.#holder).catch(() => {});
    }
  }

  /** Also accepts the version of any listed change, with the change's sequence number as `from`. */
  restoreVersion(past: PastVersion | ExternalVersion): Promise<void> {
    const { readers } = this.#gateway;
    const key = this.#toTargetKey(past.key);
    if ("open" in past)
      return this.#report(key, past.size, async () => this.#write(key, past, await past.open()));
    return this.#report(key, past.version.summary.size, () =>
      readers.withRead(async (read) => {
        const content = await readPast(this.#request.source, past);
        readers.pin(read, content.data);
        return await this.#write(key, past, { ...content, extras: past.version.extras });
      }),
    );
  }

  async *#listVersions(): AsyncGenerator<PastVersion | ExternalVersion> {
    const { source, path, atMs, listExternal } = this.#request;
    if (listExternal !== undefined) return yield* listExternal(rangeOfPath(path));
    if (this.#request.version !== undefined) return yield this.#request.version;
    const list = this.#isInPlace && !this.#request.checksData ? listChangedKeys : listPast;
    for await (const { key, version, from } of list(source, rangeOfPath(path), atMs))
      if (version !== undefined) yield { key, version, from };
  }

  /** Yields the target's keys that the source did not have. */
  async *#listNewer(): AsyncGenerator<string> {
    const { source, path, atMs, target, targetPath } = this.#request;
    if (this.#isInPlace) {
      for await (const { key, version, isChanged } of listChangedKeys(
        source,
        rangeOfPath(path),
        atMs,
      ))
        if (isChanged && version === undefined) yield key;
      return;
    }
    for await (const { items } of target ? listCurrent(target, rangeOfPath(targetPath)) : []) {
      for (const { key } of items) {
        const original = rangeOfKey(path + key.slice(targetPath.length));
        const found = this.#request.listExternal?.(original) ?? listPast(source, original, atMs);
        if ((await found.next()).done) yield key;
      }
    }
  }

  #toTargetKey(key: string): string {
    return this.#request.targetPath + key.slice(this.#request.path.length);
  }

  #forEach<T>(items: AsyncIterable<T>, apply: (item: T) => Promise<void>): Promise<void> {
    const slots = new Semaphore(this.#request.listExternal ? MAX_REMOTE_KEYS : CONCURRENCY);
    return forEachConcurrently(items, slots, async (item) => {
      await this.#request.admitRequest?.();
      await this.#proceed();
      await apply(item);
    });
  }

  /** Throws if the restore was cancelled, and holds the history if it is about to expire. */
  async #proceed(): Promise<void> {
    const { source, atMs, isDryRun, signal, listExternal } = this.#request;
    const { clock } = this.#gateway;
    signal?.throwIfAborted();
    const remainingMs = atMs + readHistory(source).periodMs - clock.wallMs();
    const isHeld = clock.nowMs() - (this.#heldAtMs ?? -Infinity) < HOLD_MS / 2;
    if (listExternal || isDryRun || isHeld || remainingMs > HOLD_MS) return;
    this.#heldAtMs = clock.nowMs();
    await holdHistory(this.#gateway, source, this.#holder, atMs);
  }

  async #report(key: string, bytes: number, attempt: () => Promise<KeyResult["outcome"]>) {
    try {
      this.#request.onKey({ key, bytes, outcome: await retryOnConflict(attempt) });
    } catch (cause) {
      const error = toServiceError(cause, key);
      if (!isKeyError(error)) throw error;
      this.#request.onKey({ key, bytes, outcome: "failed", problem: error.message });
    }
  }

  async #delete(key: string): Promise<void> {
    const { buckets } = this.#gateway;
    const current = await this.#findCurrent(key);
    if (current === undefined) return;
    await this.#report(key, current.summary.size, async () => {
      if (this.#request.isDryRun) return this.#plan(key, undefined, current);
      const bucket = await buckets.refresh(assertDefined(this.#request.target, "the target"));
      this.#request.signal?.throwIfAborted();
      await buckets.mutate(bucket, indexClass.remove, key, {
        selector: { type: "current" },
        owner: bucket.owner,
      });
      if (current.isNull && bucket.versioning !== "enabled")
        this.#takeRoom(-1, -current.summary.size);
      return "deleted";
    });
  }

  /** Accounts for a write or a deletion that a dry run skips. */
  #plan(key: string, added: Content | undefined, current?: IndexedVersion): KeyResult["outcome"] {
    const { target, onCopy } = this.#request;
    const replaced = current?.isNull && target?.versioning !== "enabled" ? current : undefined;
    this.growth.objects += Number(added !== undefined) - Number(replaced !== undefined);
    this.growth.bytes += (added?.summary.size ?? 0) - (replaced?.summary.size ?? 0);
    if (added && (!this.#isInPlace || added.holder === undefined)) onCopy?.(key, added);
    return added ? "restored" : "deleted";
  }

  /** Returns false if there is too little. Negative amounts add room. */
  #takeRoom(objects: number, bytes: number): boolean {
    if (objects > this.#room.objects || bytes > this.#room.bytes) return false;
    this.#room.objects -= objects;
    this.#room.bytes -= bytes;
    return true;
  }

  async #findCurrent(key: string): Promise<(StoredVersion & IndexedVersion) | undefined> {
    try {
      const found = await this.#request.target?.index.callByKey(indexClass.get, key, {
        selector: { type: "current" },
      });
      return found?.stored && { extras: undefined, ...found.version, ...found.stored };
    } catch (error) {
      if (!isIndexError(error, "NO_KEY", "CLOSING")) throw error;
      return undefined;
    }
  }

  async #write(key: string, past: Pick<PastKey, "key">, content: Content) {
    const { keys, clock, quotas, users, stripes } = this.#gateway;
    const { source, target, isDryRun } = this.#request;
    if (target === undefined) return this.#plan(key, content);
    const {
      envelope,
      updatedAtMs: _,
      ...fields
    } = decode(objectMetadata, content.details.metadata);
    const { expiresAtMs = 0, contentType, largeObject } = content.extras ?? {};
    const extras = {
      contentType,
      largeObject,
      expiresAtMs: expiresAtMs > clock.wallMs() ? expiresAtMs : undefined,
    };
    if (hasObjectLock(target)) checkNotManifest(fields.headers, extras);
    if (envelope !== undefined) checkBinding(keys, envelope, source, past.key);
    else if (target.id !== source.id && hasDefaultEncryption(target))
      throw new ServiceError("UPLOAD_NOT_ENCRYPTED", "The target bucket needs encrypted objects.");
    const metadata = encode(objectMetadata, {
      ...fields,
      envelope: envelope && rebind(keys, envelope, target, key),
    });
    const version = { ...content, extras, details: { ...content.details, metadata } };
    const current = await this.#findCurrent(key);
    const isSame = current !== undefined && hasSameContent(current, version);
    if (isSame && !(await isDataLost(stripes, current.data))) return "unchanged";
    if (isSame && !content.readSegment && (await isDataLost(stripes, content.data)))
      throw new ServiceError("DATA_DAMAGED", "Its data is lost, also in the history.");
    if (isDryRun) return this.#plan(key, content, current);
    // Taking data back does not read it, so lost data could replace a readable version.
    if (content.holder !== undefined && content.data.type === "striped")
      for (const segment of content.data.segments) await requireStripes(stripes, segment);
    const replaced = current?.isNull && target.versioning !== "enabled" ? current : undefined;
    const growth = version.summary.size - (replaced?.summary.size ?? 0);
    const getOwner = () => users.byId(target.owner);
    const { splitNeed } = await quotas.withBucketReservation(
      target,
      getOwner,
      replaced ? 0 : 1,
      async (reserve) => {
        const quota = this.#takeRoom(replaced ? 0 : 1, Math.max(0, growth));
        const allowance = this.#isInPlace && content.holder !== undefined;
        await reserve(Math.max(0, growth), { quota, allowance });
        if (content.data.type === "inline") await this.#request.admitBytes?.(version.summary.size);
        this.#request.signal?.throwIfAborted();
        const writer = new VersionWriter(this.#gateway, target, key, version);
        if (this.#isInPlace && content.holder !== undefined)
          return await writer.revive(content.holder);
        const read: ReadSegment = async (segment, range) => {
          await this.#request.admitBytes?.(range.length);
          await this.#proceed();
          this.#request.onData?.(key, range.length);
          if (content.readSegment) return await content.readSegment(segment, range);
          return await readSmallRange(stripes, [segment], range, envelope && CIPHERTEXT);
        };
        const isRemote = content.readSegment !== undefined;
        return await (isRemote ? this.#copier.copy(writer, version, read) : writer.copy(read));
      },
    );
    this.#takeRoom(0, Math.min(0, growth));
    // The next write repeats a split that fails.
    if (splitNeed !== "none") await target.index.split(key).catch(() => {});
    return "restored";
  }
}

export async function isDataLost(pool: DataPool, data: ObjectData): Promise<boolean> {
  try {
    for (const each of data.type === "striped" ? data.segments : [])
      await requireStripes(pool, each);
    return false;
  } catch (error) {
    if (!isKeyError(error)) throw error;
    return true;
  }
}

function hasSameContent(current: StoredVersion, restored: StoredVersion): boolean {
  const { updatedAtMs: _, ...metadata } = decode(objectMetadata, current.details.metadata);
  return (
    current.summary.etag === restored.summary.etag &&
    current.extras?.expiresAtMs === restored.extras?.expiresAtMs &&
    equalBytes(identifyData(current.data), identifyData(restored.data)) &&
    equalBytes(encode(objectMetadata, metadata), restored.details.metadata) &&
    equalBytes(current.details.tags, restored.details.tags)
  );
}

/** Copies keep the original IDs of their segments (invariant G31). */
export function identifyData(data: ObjectData): Uint8Array {
  if (data.type === "inline") return data.bytes;
  return utf8(data.segments.map(({ stripes }) => originalStripesId(stripes)).join());
}
