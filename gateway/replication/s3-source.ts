/** Reads the versions of a bucket on any S3 server. */

import { MAX_PARTS } from "../../client/class/bucket-index/index-values.ts";
import { CHECKSUM_ALGORITHMS, checksumHeaderName } from "../../client/s3/checksums.ts";
import { ignoreStatus, S3ClientError } from "../../client/s3/client-error.ts";
import { headObject, headVersion } from "../../client/s3/download.ts";
import { listObjects, listVersions, type VersionEntry } from "../../client/s3/listing.ts";
import {
  DYNAMIC_MANIFEST,
  STATIC_MANIFEST,
  selectStoredHeaders,
} from "../../client/s3/protocol/object-headers.ts";
import type { Headers, S3Client } from "../../client/s3/s3-client.ts";
import type { HttpResponse } from "../../client/s3/transport.ts";
import type { ByteRange } from "../../client/striping.ts";
import { truncate } from "../../cluster/base/format.ts";
import { OperationError } from "../../cluster/base/operation-error.ts";
import { encryptionParameters } from "../s3/protocol/encryption.ts";
import { readLockHeaders } from "../s3/protocol/object-lock.ts";
import { MAX_OBJECT_TAGS, readTagging, type Tags } from "../s3/protocol/tagging.ts";
import type { DescribedVersion, ListedVersion, VersionPart, VersionSource } from "./versions.ts";

const WITH_CHECKSUM = { "x-amz-checksum-mode": "ENABLED" };
/** S3 allows 1,024 bytes for each of a key and a version ID. */
const MAX_KEY_AND_ID_LENGTH = 2_048;

export interface S3Version extends DescribedVersion {
  /** The server's name for the key of an SSE-KMS version. */
  readonly keyId?: string | undefined;
  readonly storageClass?: string | undefined;
  /** The server has metadata that it cannot send as headers. */
  readonly lacksMetadata?: boolean;
  readonly isSwiftManifest?: boolean;
}

export class S3Source implements VersionSource<ListedVersion, S3Version> {
  readonly #client: S3Client;
  readonly #bucket: string;
  #hasVersionApi = true;
  /** Not every server counts the tags in a HEAD response, so a missing count proves nothing at first. */
  #hasCountedTags = false;

  constructor(client: S3Client, bucket: string) {
    this.#client = client;
    this.#bucket = bucket;
  }

  async *list(): AsyncGenerator<readonly ListedVersion[]> {
    const pages = listVersions(this.#client, this.#bucket);
    const first = await ignoreStatus(pages.next(), 501);
    this.#hasVersionApi = first !== undefined;
    if (first === undefined) {
      for await (const page of listObjects(this.#client, { bucket: this.#bucket, key: "" }))
        yield page.map((object) => toListed({ versionId: "", isDeleteMarker: false, ...object }));
      return;
    }
    if (!first.done) yield readPage(first.value);
    for await (const page of pages) yield readPage(page);
  }

  /** Omits the parts, which take one request each. Throws S3Error for metadata that Kelp rejects. */
  async describe(listed: ListedVersion): Promise<S3Version | undefined> {
    const bare = { ...listed, headers: new Map(), tags: [] };
    if (listed.isDeleteMarker) return bare;
    const { query, ...object } = this.#address(listed);
    let headers: Headers | undefined;
    try {
      headers = await ignoreStatus(
        headObject(this.#client, object, query, WITH_CHECKSUM),
        404,
        405,
      );
    } catch (error) {
      if (needsCustomerKey(error)) return { encryption: "SSE-C", ...bare };
      throw error;
    }
    // A null version may have been replaced, and an empty one has no download that would notice.
    if (headers === undefined || (listed.size === 0 && Number(headers["content-length"]) > 0))
      return undefined;
    const { algorithm, keyId } = encryptionParameters(headers);
    const mode = algorithm?.startsWith("aws:kms") ? "SSE-KMS" : "SSE-S3";
    return {
      ...listed,
      headers: new Map(Object.entries(selectStoredHeaders(headers))),
      checksum: readChecksum(headers),
      tags: await this.#readTags(listed, headers),
      // Unlike in a request, the retention may have ended.
      lock: readLockHeaders(headers, 0),
      encryption: algorithm === undefined ? undefined : mode,
      keyId,
      storageClass: headers["x-amz-storage-class"],
      isSwiftManifest: STATIC_MANIFEST in headers || DYNAMIC_MANIFEST in headers,
      lacksMetadata: Number(headers["x-amz-missing-meta"]) > 0,
    };
  }

  async has({ key, id }: Pick<ListedVersion, "key" | "id">): Promise<boolean> {
    const versionId = this.#hasVersionApi ? id : undefined;
    return (await headVersion(this.#client, this.#bucket, { key, versionId })) !== undefined;
  }

  /** Resumes after a broken connection. Fails if a null version has been replaced since its listing. */
  async *read(version: ListedVersion, range: ByteRange): AsyncGenerator<Uint8Array> {
    const end = range.offset + range.length;
    for (let offset = range.offset, failures = 1; offset < end; failures++) {
      const headers = { range: `bytes=${offset}-${end - 1}`, "if-match": `"${version.etag}"` };
      const request = { method: "GET", headers, ...this.#address(version) } as const;
      let response: HttpResponse | undefined;
      try {
        response = await this.#client.open(request);
        checkRange(response, offset, end, version.size);
        for await (const chunk of this.#client.readBody(response)) {
          offset += chunk.byteLength;
          failures = 1;
          yield chunk;
        }
        if (offset !== end) throw new OperationError("FAILED", "the server sent incomplete data");
      } catch (error) {
        await this.#client.backOff(error, failures, request);
      } finally {
        if (response?.readableEnded === false) response.destroy();
      }
    }
  }

  /** Returns undefined if the version has no parts, or the server does not disclose their sizes. */
  async readParts(version: ListedVersion): Promise<VersionPart[] | undefined> {
    const count = Number(version.etag.split("-")[1]);
    if (!(count >= 1 && count <= MAX_PARTS)) return undefined;
    const parts: VersionPart[] = [];
    let unread = version.size;
    for (let number = 1; number < count; number++) {
      const address = this.#address(version, { partNumber: String(number) });
      const head = this.#client.send({ method: "HEAD", ...address });
      const { headers = {} } = (await ignoreStatus(head, 400, 416, 501)) ?? {};
      const size = Number(headers["content-length"]);
      if (headers["x-amz-mp-parts-count"] === undefined || !(size <= unread)) return undefined;
      parts.push({ number, size });
      unread -= size;
    }
    return [...parts, { number: count, size: unread }];
  }

  /** Throws unless the credential may read locks. A HEAD response would silently omit them. */
  async checkLockAccess(version: ListedVersion): Promise<void> {
    for (const subresource of ["retention", "legal-hold"]) {
      const address = this.#address(version, { [subresource]: "" });
      await ignoreStatus(this.#client.send({ method: "GET", ...address }), 400, 404);
    }
  }

  /** Returns undefined if the server has no object ACLs. */
  async readAcl(version: ListedVersion): Promise<Buffer | undefined> {
    const request = { method: "GET", ...this.#address(version, { acl: "" }) } as const;
    return (await ignoreStatus(this.#client.send(request), 405, 501))?.body;
  }

  async #readTags(version: ListedVersion, headers: Headers): Promise<Tags> {
    if (headers["x-amz-tagging-count"] !== undefined) this.#hasCountedTags = true;
    else if (this.#hasCountedTags) return [];
    const request = { method: "GET", ...this.#address(version, { tagging: "" }) } as const;
    const response = await ignoreStatus(this.#client.send(request), 501);
    return response === undefined ? [] : readTagging(response.body, MAX_OBJECT_TAGS);
  }

  #address({ key, id }: ListedVersion, more: Headers = {}) {
    const query = this.#hasVersionApi ? { versionId: id, ...more } : more;
    return { bucket: this.#bucket, key, query };
  }
}

/** A server that lists delete markers separately does not reveal the order of a key's versions. */
function readPage(page: readonly VersionEntry[]): ListedVersion[] {
  if (page.some(({ key, isLatest }, at) => isLatest && page[at - 1]?.key === key))
    throw new OperationError("FAILED", "the server does not list the newest version first");
  return page.map(toListed);
}

function toListed(entry: VersionEntry): ListedVersion {
  const { key, versionId, isDeleteMarker, modified } = entry;
  const { size, etag } = isDeleteMarker ? { size: 0, etag: "" } : entry;
  const modifiedAtMs = Date.parse(modified);
  const isValid =
    key.length + versionId.length <= MAX_KEY_AND_ID_LENGTH && /^[!-~]{0,128}$/.test(etag);
  // Without the copy, each string would keep its whole page in memory.
  if (isValid && Number.isSafeInteger(size) && size >= 0 && modifiedAtMs >= 0)
    return structuredClone({
      key,
      id: versionId || "null",
      isDeleteMarker,
      size,
      etag,
      modifiedAtMs,
    });
  const problem = `the server listed an invalid version of ${JSON.stringify(truncate(key, 200))}`;
  throw new OperationError("FAILED", problem);
}

function checkRange({ headers }: HttpResponse, start: number, end: number, size: number): void {
  const { "content-length": length, "content-range": range = `bytes 0-${size - 1}/${size}` } =
    headers;
  const expected = `bytes ${start}-${end - 1}/${size}`;
  if (range === expected && Number(length) === end - start) return;
  throw new OperationError("FAILED", `the server did not respond with ${expected}`);
}

/** S3 has no error code for this. */
function needsCustomerKey(error: unknown): boolean {
  if (!(error instanceof S3ClientError) || error.status !== 400) return false;
  return /Server Side Encryption|customer key/i.test(error.message);
}

function readChecksum(headers: Headers): DescribedVersion["checksum"] {
  for (const algorithm of CHECKSUM_ALGORITHMS) {
    const value = headers[checksumHeaderName(algorithm)];
    if (value) return { algorithm, type: value.includes("-") ? "COMPOSITE" : "FULL_OBJECT", value };
  }
  return undefined;
}
