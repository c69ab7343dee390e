/** A replica on any S3 server. The server assigns IDs and times, and orders versions by arrival. */
import {
  mergeRetention,
  type ObjectLock,
  type Retention,
} from "../../client/class/bucket-index/index-values.ts";
import { ignoreStatus } from "../../client/s3/client-error.ts";
import { headVersion } from "../../client/s3/download.ts";
import {
  DYNAMIC_MANIFEST,
  isValidHeader,
  METADATA_PREFIX,
} from "../../client/s3/protocol/object-headers.ts";
import { encodeXml, fieldsXml, type XmlNode } from "../../client/s3/protocol/xml-writer.ts";
import type { Headers, S3Response } from "../../client/s3/s3-client.ts";
import { type Clock, MAX_CLOCK_SKEW_MS } from "../../cluster/base/clock.ts";
import {
  legalHoldXml,
  lockHeaders,
  readLockHeaders,
  retentionXml,
} from "../s3/protocol/object-lock.ts";
import { formatTagQuery, taggingXml } from "../s3/protocol/tagging.ts";
import { inspectTarget } from "./destination.ts";
import type { LocalVersion } from "./local-source.ts";
import {
  checkId,
  md5Of,
  needsParts,
  type ReplicaTarget,
  SSE_HEADER,
  sendParts,
  sendWhole,
  storageHeaders,
  type TargetOptions,
} from "./transfer.ts";
import { type ReadRange, UncopyableError } from "./versions.ts";

const NOT_ENCRYPTED =
  "the target ignores requests for encryption; fix it, then restart the gateways";

export class PlainTarget implements ReplicaTarget {
  readonly keepsOrder = false;
  readonly #options: TargetOptions;
  readonly #clock: Clock;
  /** Never reset, because each further attempt would store a version in plaintext. */
  #ignoresEncryption = false;

  constructor(options: TargetOptions, clock: Clock) {
    this.#options = options;
    this.#clock = clock;
  }

  async put(version: LocalVersion, read: ReadRange): Promise<string> {
    if (version.encryption && this.#ignoresEncryption) throw new UncopyableError(NOT_ENCRYPTED);
    const { headers } = await this.#write(version, read);
    const id = headers["x-amz-version-id"] ?? "null";
    if (id === "null") await this.#checkUnversioned(version);
    if (version.encryption && !headers[SSE_HEADER] && !needsParts(version)) {
      this.#ignoresEncryption = true;
      throw new UncopyableError(NOT_ENCRYPTED);
    }
    // A resumed upload has the tags and the lock with which it began.
    if (version.receipt.uploadId && !(await this.update(version, checkId(id))))
      throw new Error("the key changed during the upload");
    return checkId(id);
  }

  async update(version: LocalVersion, versionId: string): Promise<boolean> {
    const {
      client,
      replication: { bucket },
    } = this.#options;
    const { key, tags } = version;
    // A receipt from an earlier target can be "null", which here names an unrelated object.
    if (versionId === "null") return false;
    const found = await headVersion(client, bucket, { key, versionId });
    if (found === undefined) return false;
    const readCurrent = () => ignoreStatus(client.send({ method: "HEAD", bucket, key }), 404, 405);
    if (version.isDeleteMarker) return !version.isCurrent || !(await readCurrent());
    if (hasOtherMetadata(version, found)) return false;
    const set = async (subresource: string, document: XmlNode) => {
      const body = [encodeXml(document)];
      const headers = { "content-md5": (await md5Of(body)).toString("base64") };
      const query = { versionId, [subresource]: "" };
      await client.send({ method: "PUT", bucket, key, query, headers, body });
    };
    const [ours, theirs] = [this.#lockOf(version), readLockHeaders(found, -Infinity)];
    const retention = extendRetention(theirs?.retention, ours.retention, this.#clock.wallMs());
    if (retention !== undefined) await set("retention", retentionXml(retention));
    if (ours.hasLegalHold !== undefined && ours.hasLegalHold !== (theirs?.hasLegalHold ?? false))
      await set("legal-hold", legalHoldXml(ours.hasLegalHold));
    // Some servers do not implement tags.
    await ignoreStatus(set("tagging", taggingXml(tags)), ...(tags.length === 0 ? [501] : []));
    if (!version.isCurrent) return true;
    // After the source has deleted a newer version, this copy is noncurrent and could expire (X35).
    return (await readCurrent())?.headers["x-amz-version-id"] === versionId;
  }

  /** MinIO does not version directory markers, and creates no delete marker for a key that it lacks. */
  async #checkUnversioned({ key, size, isDeleteMarker }: LocalVersion): Promise<void> {
    const isExpected = isDeleteMarker || (key.endsWith("/") && size === 0);
    if (!isExpected) throw new Error("the target did not create a version");
    await inspectTarget(this.#options.client, this.#options.replication.bucket);
  }

  async #write(version: LocalVersion, read: ReadRange): Promise<S3Response> {
    const { client, replication } = this.#options;
    const object = { bucket: replication.bucket, key: version.key };
    // A server that normalizes paths would write to another bucket of the remote (invariant A19).
    if (version.key.split("/").includes(".."))
      throw new UncopyableError('only a Kelp target can safely store a key with a ".." segment');
    if (version.isDeleteMarker) return await client.send({ method: "DELETE", ...object });
    if (version.indexed.extras?.largeObject || version.headers.has(DYNAMIC_MANIFEST))
      throw new UncopyableError(
        "only a Kelp target can store the manifest of a Swift large object",
      );
    const headers = {
      ...Object.fromEntries([...version.headers].filter((header) => isValidHeader(...header))),
      ...(version.tags.length > 0 && { "x-amz-tagging": formatTagQuery(version.tags) }),
      ...lockHeaders(this.#lockOf(version)),
      ...storageHeaders(replication, version),
    };
    if (!needsParts(version)) {
      return await sendWhole(this.#options, version, read, (body, md5) => {
        const all = { "content-md5": md5.toString("base64"), ...headers };
        return client.send({ method: "PUT", headers: all, body, ...object });
      });
    }
    const { uploadId, parts } = await sendParts(this.#options, version, read, {
      first: headers,
      all: {},
    });
    const listed = parts.map(
      ({ number, etag }): XmlNode => ["Part", fieldsXml({ PartNumber: number, ETag: `"${etag}"` })],
    );
    const body = [encodeXml(["CompleteMultipartUpload", listed])];
    return await client.send({ method: "POST", query: { uploadId }, body, ...object });
  }

  /** Servers reject a retention date in their past, and some round it down to a second. */
  #lockOf({ lock: { retention, hasLegalHold } = {} }: LocalVersion): ObjectLock {
    const nowMs = this.#clock.wallMs();
    if (retention === undefined || retention.untilMs <= nowMs) return { hasLegalHold };
    const untilMs =
      1_000 * Math.ceil(Math.max(retention.untilMs, nowMs + MAX_CLOCK_SKEW_MS) / 1_000);
    return { hasLegalHold, retention: { mode: retention.mode, untilMs } };
  }
}

/** Returns the retention that a copy needs, or undefined if it keeps its own. */
export function extendRetention(
  copy: Retention | undefined,
  source: Retention | undefined,
  nowMs: number,
): Retention | undefined {
  if (source === undefined || source.untilMs <= nowMs) return undefined;
  if (copy === undefined || copy.untilMs <= nowMs) return source;
  const { mode, untilMs } = mergeRetention(copy, source) ?? copy;
  return mode === copy.mode && untilMs === copy.untilMs ? undefined : { mode, untilMs };
}

/** Swift can replace the metadata of a version. In S3, that takes a new version. */
function hasOtherMetadata({ content, headers }: LocalVersion, found: Headers): boolean {
  if (content?.metadata.updatedAtMs === undefined) return false;
  const theirs = Object.keys(found).filter((name) => name.startsWith(METADATA_PREFIX));
  return [...headers.keys(), ...theirs].some((name) => headers.get(name) !== found[name]);
}
