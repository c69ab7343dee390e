/**
 * Stores the objects of a backup repository under a prefix of a bucket on a "remote", another S3
 * server. The remote is not trusted, so this bounds the size of everything that it lists.
 *
 * The ETags that this returns are short hashes of the remote's, and can only be compared.
 */
import { hash } from "node:crypto";
import { ignoreStatus, isLockError } from "../../client/s3/client-error.ts";
import { createBucket } from "../../client/s3/create-bucket.ts";
import { deleteObjects } from "../../client/s3/deletion.ts";
import {
  listEntries,
  listVersionEntries,
  type ObjectVersion,
  type VersionEntry,
} from "../../client/s3/listing.ts";
import { encodeXml, fieldsXml } from "../../client/s3/protocol/xml-writer.ts";
import {
  type Headers,
  type S3Client,
  type S3ClientOptions,
  type S3Request,
  textOf,
} from "../../client/s3/s3-client.ts";
import type { Clock } from "../../cluster/base/clock.ts";
import { isOperationError, OperationError } from "../../cluster/base/operation-error.ts";
import { connectRemote, parseRemotePath, type Remote } from "../../gateway/remotes/remote.ts";
import type { ObjectStore, StoredObject } from "./repository.ts";

/**
 * Limit for one directory: about twice the objects of a page that every kept backup has rewritten.
 */
export const MAX_LISTED_OBJECTS = 1 << 20;
/** Maximum responses in one listing. Unlike the limit on objects, it also counts empty ones. */
const MAX_LISTING_PAGES = 1 << 14;
const MAX_NAME_LENGTH = 64;
const MAX_VERSION_ID_LENGTH = 1_024;
/** The limit that S3 applies to signatures. */
const MAX_CLOCK_SKEW_MS = 15 * 60_000;
/** The statuses with which servers refuse a request that is forbidden or unsupported. */
export const REFUSALS = [400, 403, 405, 409, 501];

export interface StoredVersion extends StoredObject {
  readonly versionId: string | undefined;
  /** NaN for a subdirectory. */
  readonly modifiedMs: number;
  readonly isDeleteMarker: boolean;
  /** Whether a request without a version ID returns this data. */
  readonly isCurrent: boolean;
}

export class S3Store implements ObjectStore {
  readonly client: S3Client;
  /** If set, not even a listing may change the remote (see as-of.ts). */
  readonly isReadOnly: boolean;
  /** Called after each request, with the size of its body and of the response. */
  onTransfer: ((bytes: number) => void) | undefined;
  readonly #bucket: string;
  readonly #prefix: string;
  readonly #clock: Clock;
  /** The remote's time minus the monotonic clock. */
  #offsetMs: number | undefined;
  #isVersioned: boolean | undefined;

  /** `target` is REMOTE/BUCKET[/PREFIX]. The caller must close `client`. */
  constructor(remote: Remote, target: string, options: S3ClientOptions & { isReadOnly?: boolean }) {
    const { bucket, prefix } = parseRemotePath(target);
    this.client = connectRemote(remote, options);
    this.isReadOnly = options.isReadOnly ?? false;
    this.#bucket = bucket;
    this.#prefix = prefix && `${prefix}/`;
    this.#clock = options.clock;
  }

  async ensureBucket(options?: { hasObjectLock: boolean }): Promise<void> {
    const listing = await ignoreStatus(this.#listOne(), 404);
    if (listing) return;
    await createBucket(this.client, this.#bucket, { declinesHistory: true, ...options });
  }

  /**
   * Whether the bucket has versions, even if versioning is suspended. False if the key may not list
   * them. The result is cached.
   */
  async isVersioned(): Promise<boolean> {
    const check = async () => {
      const { body } = await this.send({ method: "GET", query: { versioning: "" } });
      if (!body.includes("<Status>")) return false;
      await this.#listOne({ versions: "" });
      return true;
    };
    this.#isVersioned ??= (await ignoreStatus(check(), ...REFUSALS)) ?? false;
    return this.#isVersioned;
  }

  /**
   * Returns the remote's time, from an offset that is measured once. Throws if it differs too much
   * from this host's, so that a single wrong clock cannot lock data for years.
   */
  async readClock(): Promise<number> {
    const clock = this.#clock;
    this.#offsetMs ??= Date.parse((await this.#listOne()).headers.date ?? "") - clock.nowMs();
    const timeMs = Math.floor(this.#offsetMs + clock.nowMs());
    if (Math.abs(timeMs - clock.wallMs()) <= MAX_CLOCK_SKEW_MS) return timeMs;
    const problem = `the remote's time (${new Date(timeMs).toUTCString()}) differs from this host's`;
    throw new OperationError("REJECTED", `${problem}; check both clocks`);
  }

  async put(name: string, data: Uint8Array): Promise<string> {
    return (await this.putVersion(name, data)).etag;
  }

  async putVersion(key: string, data: Uint8Array, headers: Headers = {}) {
    const request = { method: "PUT", key, headers, isPayloadUnsigned: true } as const;
    const result = (await this.send(request, data)).headers;
    return {
      etag: shortenEtag(result.etag ?? ""),
      versionId: result["x-amz-version-id"]?.toString(),
    };
  }

  async get(key: string, versionId?: string): Promise<Uint8Array | undefined> {
    try {
      const response = this.send({ method: "GET", key, query: versionId ? { versionId } : {} });
      return (await ignoreStatus(response, 404))?.body;
    } catch (error) {
      if (isOperationError(error) && error.reason === "ResponseTooLarge") return undefined;
      throw error;
    }
  }

  putLock(key: string, untilMs: number, versionId?: string) {
    const fields = { Mode: "COMPLIANCE", RetainUntilDate: new Date(untilMs).toISOString() };
    const query = { retention: "", ...(versionId && { versionId }) };
    return this.send({ method: "PUT", key, query }, encodeXml(["Retention", fieldsXml(fields)]));
  }

  /** Returns when the COMPLIANCE lock ends, or NaN. */
  async readLock(name: string, versionId?: string): Promise<number> {
    const query = { retention: "", ...(versionId && { versionId }) };
    const request = { method: "GET", ...this.#locate(name), query } as const;
    const date = this.client.sendForXml(request, "Retention", (root) =>
      textOf(root, "Mode") === "COMPLIANCE" ? textOf(root, "RetainUntilDate") : "",
    );
    return Date.parse((await ignoreStatus(date, 404, ...REFUSALS)) ?? "");
  }

  async list(directory: string, includesDeleted = false): Promise<StoredObject[]> {
    const objects: StoredObject[] = [];
    for await (const { name, etag } of this.scan(directory, { includesDeleted })) {
      if (name !== objects.at(-1)?.name) objects.push({ name, etag });
      if (objects.length > MAX_LISTED_OBJECTS) throw tooManyObjects(directory);
    }
    return objects;
  }

  /**
   * Yields the subdirectories and each name's versions, newest first, and returns their number.
   * Skips names that are too long to be Kelp's.
   *
   * - `includesDeleted`: if false, lists only current objects.
   * - `initial`: lists only the names that start with this.
   * - `isUnlimited`: does not count responses that have entries towards MAX_LISTING_PAGES.
   */
  async *scan(
    directory: string,
    { includesDeleted = true, initial = "", isUnlimited = false } = {},
  ): AsyncGenerator<StoredVersion, number> {
    const listsVersions = includesDeleted && (await this.isVersioned());
    const list = listsVersions ? listVersionEntries : listEntries;
    let count = 0;
    let pageCount = 0;
    for await (const page of list(this.client, this.#locate(directory + initial), "/")) {
      // Empty pages always count, so that a faulty server cannot stall an unlimited scan.
      if (!isUnlimited || page.length === 0) pageCount += 1;
      if (pageCount > MAX_LISTING_PAGES) throw tooManyObjects(directory);
      for (const entry of page) {
        const { etag = "", modified = "", versionId }: Partial<VersionEntry> = entry;
        const { isDeleteMarker = false, isLatest = true }: Partial<VersionEntry> = entry;
        const name = copyString(entry.key.slice(this.#prefix.length + directory.length));
        if (name === "" || name.length > MAX_NAME_LENGTH) continue;
        count += 1;
        yield {
          name,
          etag: shortenEtag(etag),
          versionId: versionId && copyString(versionId.slice(0, MAX_VERSION_ID_LENGTH)),
          modifiedMs: Date.parse(modified),
          isDeleteMarker,
          isCurrent: isLatest && !isDeleteMarker,
        };
      }
    }
    return count;
  }

  /**
   * Deletes all versions of the objects. Locked versions stay, without an error. If the key may not
   * delete versions, this adds delete markers instead.
   */
  async remove(names: readonly string[]): Promise<void> {
    for (const directory of new Set(names.map(directoryOf))) {
      let rest = names.filter((name) => directoryOf(name) === directory);
      const doomed = new Set(rest);
      if (await this.isVersioned()) {
        const isDoomed = ({ name }: StoredVersion) => doomed.has(directory + name);
        const isPermitted = await this.removeVersions(directory, isDoomed);
        if (isPermitted) continue;
        // Delete only the names that are still visible, so that delete markers do not pile up.
        rest = (await this.list(directory)).map(({ name }) => directory + name);
      }
      const pages = [rest.filter((name) => doomed.has(name)).map((name) => this.#locate(name))];
      await deleteObjects(this.client, this.#bucket, pages, { headers: {}, onDeleted: () => {} });
    }
  }

  /**
   * Deletes the versions in a directory for which `selects` is true, at most MAX_LISTED_OBJECTS.
   * Returns false if a deletion was refused for another reason than a lock.
   */
  async removeVersions(directory: string, selects: (version: StoredVersion) => boolean) {
    const versions: ObjectVersion[] = [];
    for await (const version of this.scan(directory)) {
      const { name, versionId } = version;
      // `selects` may keep state, so it must see every version.
      const isSelected = selects(version);
      if (!isSelected || !versionId || versions.length >= MAX_LISTED_OBJECTS) continue;
      versions.push({ ...this.#locate(directory + name), versionId });
    }
    let isPermitted = true;
    await deleteObjects(this.client, this.#bucket, [versions], {
      headers: {},
      onDeleted: () => {},
      onRefused({ code, message }) {
        isPermitted &&= isLockError(code, message);
      },
    });
    return isPermitted;
  }

  /** `key` is relative to the prefix. A request without one addresses the bucket. */
  async send({ key, ...request }: S3Request, data?: Uint8Array) {
    // A write to the bucket itself may enable versioning, so forget the cached answer.
    if (key === undefined && data) this.#isVersioned = undefined;
    const response = await this.client.send({
      ...request,
      ...(key === undefined ? { bucket: this.#bucket } : this.#locate(key)),
      // Buckets with object lock require a checksum.
      headers: { ...request.headers, ...(data && { "content-md5": hash("md5", data, "base64") }) },
      body: data ? [data] : [],
    });
    this.onTransfer?.((data?.byteLength ?? 0) + response.body.byteLength);
    return response;
  }

  #listOne(query = {}) {
    return this.send({ method: "GET", query: { prefix: this.#prefix, "max-keys": "1", ...query } });
  }

  #locate(name: string) {
    return { bucket: this.#bucket, key: this.#prefix + name };
  }
}

export const directoryOf = (name: string) => name.slice(0, name.lastIndexOf("/") + 1);

export const lockHeaders = (untilMs: number): Headers => ({
  "x-amz-object-lock-mode": "COMPLIANCE",
  "x-amz-object-lock-retain-until-date": new Date(untilMs).toISOString(),
});

export const tooManyObjects = (directory: string) =>
  new OperationError("FAILED", `the remote lists too many objects in ${directory}`);

/** Copies a substring, which would otherwise keep the whole response in memory. */
const copyString = (text: string) => Buffer.from(text).toString();

/** Hashes an ETag to a fixed length, because the remote could send one of any size. */
function shortenEtag(etag: string): string {
  return hash("sha256", etag.replaceAll('"', ""), "base64").slice(0, 12);
}
