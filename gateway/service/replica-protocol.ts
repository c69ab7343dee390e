/**
 * Replication between Kelp clusters: signed S3 requests that need s3:ReplicateObject.
 *
 *   GET  /bucket?versioning        A Kelp gateway responds with REPLICA_HEADER, as it does to GET /.
 *   POST /bucket?kelp-replica      The handshake. Responds with the bucket's ID in REPLICA_HEADER.
 *   PUT  /bucket/key?kelp-replica  A `replicaVersion`, followed by its data. Idempotent.
 *
 * Parts use the standard multipart requests, and the PUT completes the upload. Each request after
 * the handshake names the target's ID and the term's token in REPLICA_HEADER (invariant X36).
 * The response to the PUT also has the bucket's ID.
 */
import { createHash } from "node:crypto";
import { id, MAX_PARTS, objectLock } from "../../client/class/bucket-index/index-values.ts";
import { boundedString } from "../../client/class/class-method.ts";
import { CHECKSUM_ALGORITHMS } from "../../client/s3/checksums.ts";
import type { S3Client, S3Response } from "../../client/s3/s3-client.ts";
import { OperationError } from "../../cluster/base/operation-error.ts";
import {
  encode,
  list,
  map,
  oneOf,
  optional,
  record,
  str,
  type TypeOf,
  u16,
  u53,
  union,
} from "../../cluster/wire/codec.ts";
import { versioned } from "../../cluster/wire/versioned.ts";
import { objectTags, type Site, storedSite } from "../store/bucket-replication.ts";
import { CHECKSUM_TYPES } from "./object-metadata.ts";

export const REPLICA_HEADER = "x-amz-kelp-replica";
/** The size and SHA-256 of the `replicaVersion`, so that it is signed even if the data is not. */
export const DESCRIPTOR_HEADER = "x-amz-kelp-descriptor";
/** A handshake with the source's last checkpoint advances it. Each response has the target's. */
export const CHECKPOINT_HEADER = "x-kelp-checkpoint";
/** In a handshake's response, "false" if the sender may not make the target a source. */
export const HANDOVER_HEADER = "x-kelp-handover";
const QUERY = { "kelp-replica": "" };

export const replicaHandshake = versioned(
  1,
  record({
    senderId: id,
    site: storedSite,
    /** Ends a failback: the target, which must have this ID, becomes the source. */
    successorId: optional(id),
  }),
);
export type ReplicaHandshake = TypeOf<typeof replicaHandshake>;

const digest = boundedString(128);

export const replicaVersion = versioned(
  1,
  record({
    /** The S3 version ID. */
    id: boundedString(1_024),
    sequence: u53,
    revision: u53,
    modifiedAtMs: u53,
    size: u53,
    etag: digest,
    headers: map(str, str, { max: 2_048 }),
    checksum: optional(
      record({
        algorithm: oneOf(...CHECKSUM_ALGORITHMS),
        type: oneOf(...CHECKSUM_TYPES),
        value: digest,
      }),
    ),
    tags: objectTags,
    lock: optional(objectLock),
    updatedAtMs: optional(u53),
    expiresAtMs: optional(u53),
    largeObject: optional(record({ size: u53, etag: digest })),
    content: union({
      deleteMarker: { id: 0, body: record({}) },
      /** Updates an earlier copy. Fails with NoSuchVersion if there is none. */
      update: { id: 1, body: record({}) },
      /** The data follows. The target verifies `md5`, which is in hex. */
      data: { id: 2, body: record({ md5: optional(digest) }) },
      upload: {
        id: 3,
        body: record({
          uploadId: id,
          parts: list(record({ number: u16, etag: digest, checksum: optional(digest) }), {
            max: MAX_PARTS,
          }),
        }),
      },
    }),
  }),
);
export type ReplicaVersion = TypeOf<typeof replicaVersion>;

/** Makes the target a replica if it may become one. Targets of earlier builds have no checkpoint. */
export async function sendHandshake(
  client: Pick<S3Client, "send">,
  bucket: string,
  handshake: ReplicaHandshake,
  advanceFrom?: number,
) {
  const body = [encode(replicaHandshake, handshake)];
  const headers = advanceFrom === undefined ? {} : { [CHECKPOINT_HEADER]: `${advanceFrom}` };
  const response = await client.send({ method: "POST", bucket, query: QUERY, headers, body });
  const [targetId, checkpoint] = [checkAcknowledged(response), readCheckpoint(response.headers)];
  return { targetId, checkpoint, allowsHandover: response.headers[HANDOVER_HEADER] !== "false" };
}

export function readCheckpoint(headers: Readonly<Record<string, unknown>>): number | undefined {
  const text = String(headers[CHECKPOINT_HEADER]);
  return /^\d{1,15}$/.test(text) ? Number(text) : undefined;
}

/** Returns the target's ID. Status 200 alone could be a proxy's maintenance page (invariant X38). */
export function checkAcknowledged({ headers }: S3Response): string {
  const targetId = headers[REPLICA_HEADER];
  if (targetId) return String(targetId).slice(0, 64);
  const advice = "check any proxy in front of the target, and its version of Kelp";
  throw new OperationError("FAILED", `the response lacks ${REPLICA_HEADER}; ${advice}`);
}

export function streamHeaders(targetId: string, { tokens }: Site) {
  return { [REPLICA_HEADER]: `${targetId} ${tokens[0]}` };
}

export function descriptorHeader(descriptor: Uint8Array): string {
  return `${descriptor.byteLength} ${createHash("sha256").update(descriptor).digest("hex")}`;
}

/** The request's body is `descriptor`, followed by any data. It also needs `streamHeaders`. */
export function encodeVersionRequest(version: ReplicaVersion) {
  const descriptor = encode(replicaVersion, version);
  const headers = { [DESCRIPTOR_HEADER]: descriptorHeader(descriptor) };
  return { method: "PUT", query: QUERY, headers, descriptor } as const;
}
