/** A replica on another Kelp cluster (service/replica-protocol.ts). Every request is idempotent. */

import { MAX_INLINE_BYTES } from "../../client/class/bucket-index/index-class.ts";
import { isRecentAlgorithm } from "../../client/s3/checksums.ts";
import { S3ClientError } from "../../client/s3/client-error.ts";
import type { Headers } from "../../client/s3/s3-client.ts";
import {
  checkAcknowledged,
  encodeVersionRequest,
  type ReplicaVersion,
} from "../service/replica-protocol.ts";
import type { LocalVersion } from "./local-source.ts";
import {
  type Body,
  needsParts,
  type ReplicaTarget,
  sendParts,
  sendWhole,
  storageHeaders,
  type TargetOptions,
} from "./transfer.ts";
import type { ReadRange } from "./versions.ts";

export class KelpTarget implements ReplicaTarget {
  readonly keepsOrder = true;
  readonly #options: TargetOptions;
  readonly #streamHeaders: Headers;

  constructor(options: TargetOptions, streamHeaders: Headers) {
    this.#options = options;
    this.#streamHeaders = streamHeaders;
  }

  async put(version: LocalVersion, read: ReadRange): Promise<string> {
    if (version.isDeleteMarker) return await this.#send(version, { type: "deleteMarker" });
    // In a failback, the target already has most of the versions that came from it.
    // It also has a version that has failed because of its retention.
    const { receivedAtMs, delivery } = version.indexed;
    const mayExist =
      (receivedAtMs ?? delivery?.error) !== undefined && version.size > MAX_INLINE_BYTES;
    if ((mayExist || needsParts(version)) && (await this.update(version))) return version.id;
    if (!needsParts(version)) {
      return await sendWhole(this.#options, version, read, (body, md5) =>
        this.#send(version, { type: "data", md5: md5.toString("hex") }, body),
      );
    }
    const headers = {
      first: storageHeaders(this.#options.replication, version),
      all: this.#streamHeaders,
    };
    const upload = await sendParts(this.#options, version, read, headers);
    return await this.#send(version, { type: "upload", ...upload });
  }

  async update(version: LocalVersion): Promise<boolean> {
    if (version.isDeleteMarker) return false;
    try {
      await this.#send(version, { type: "update" });
      return true;
    } catch (error) {
      if (error instanceof S3ClientError && error.s3Code === "NoSuchVersion") return false;
      throw error;
    }
  }

  /** A target that lacks the checksum's algorithm gets a copy without it, rather than none. */
  async #send(version: LocalVersion, content: ReplicaVersion["content"], data: Body = []) {
    try {
      return await this.#sendOnce(version, content, data);
    } catch (error) {
      const code = error instanceof S3ClientError && error.s3Code;
      const isRefused = code === "InvalidRequest" || code === "NotImplemented";
      if (!(isRefused && version.checksum && isRecentAlgorithm(version.checksum.algorithm)))
        throw error;
      return await this.#sendOnce({ ...version, checksum: undefined }, content, data);
    }
  }

  async #sendOnce(version: LocalVersion, content: ReplicaVersion["content"], data: Body) {
    const { client, replication } = this.#options;
    const { content: stored, indexed, ...fields } = version;
    const { descriptor, headers, ...request } = encodeVersionRequest({
      content,
      updatedAtMs: stored?.metadata.updatedAtMs,
      expiresAtMs: indexed.extras?.expiresAtMs,
      largeObject: indexed.extras?.largeObject,
      ...fields,
    });
    const response = await client.send({
      bucket: replication.bucket,
      key: version.key,
      headers: { ...headers, ...this.#streamHeaders, ...storageHeaders(replication, version) },
      body: prepend(descriptor, data),
      ...request,
    });
    checkAcknowledged(response);
    return version.id;
  }
}

function prepend(first: Uint8Array, body: Body): Body {
  if (!("open" in body)) return [first, ...body];
  return {
    size: first.byteLength + body.size,
    async *open() {
      yield first;
      yield* body.open();
    },
  };
}
