/** The stored records that later builds must decode, and a generator of samples for them. */

import { createHash } from "node:crypto";
import { backupPlan } from "../../admin/off-site/plan.ts";
import { backupInventory } from "../../admin/off-site/repository.ts";
import { backupIndex, backupManifest } from "../../admin/off-site/series.ts";
import { clusterState } from "../../admin/state/archive.ts";
import { pathHeartbeat } from "../../block/volume/heartbeats.ts";
import { volumeRecord } from "../../block/volume/record.ts";
import { shardHeader } from "../../client/class/bucket-index/index-values.ts";
import { credentialRecord } from "../../cluster/coordination/credential-store.ts";
import { hostRecord } from "../../cluster/coordination/host-store.ts";
import { tokenRecord } from "../../cluster/coordination/join-tokens.ts";
import { checkpointHeader, epochNode } from "../../cluster/coordination/map-nodes.ts";
import { registeredDaemon } from "../../cluster/coordination/registration.ts";
import { epochRecord, undoRecord } from "../../cluster/map/epoch-record.ts";
import { osdInfo } from "../../cluster/map/osd-info.ts";
import { poolInfo, poolScaling, poolSettings } from "../../cluster/map/pool-info.ts";
import { controllerAddress } from "../../cluster/message/controller.ts";
import { jobReport } from "../../cluster/message/job-report.ts";
import { type Codec, decode, encode } from "../../cluster/wire/codec.ts";
import { CodecError } from "../../cluster/wire/codec-error.ts";
import { Reader } from "../../cluster/wire/reader.ts";
import { fileSystemRecord } from "../../fs/catalog/record.ts";
import { groupRecord } from "../../fs/catalog/server-group.ts";
import { storedClient } from "../../fs/server/client-store.ts";
import { nfsCandidate } from "../../fs/server/link-check.ts";
import { inodeCodec } from "../../fs/store/schema.ts";
import { storedImport } from "../../gateway/import/settings.ts";
import { providerList } from "../../gateway/oidc/provider.ts";
import { remoteRecord } from "../../gateway/remotes/remote.ts";
import { storedLifecycle } from "../../gateway/s3/protocol/lifecycle.ts";
import { lockConfiguration } from "../../gateway/service/object-lock.ts";
import { objectMetadata, uploadMetadata } from "../../gateway/service/object-metadata.ts";
import { storedClass, transitionProgress } from "../../gateway/store/bucket-class.ts";
import { bucketRecord, ownedBucket } from "../../gateway/store/bucket-record.ts";
import { storedReplication, storedSite } from "../../gateway/store/bucket-replication.ts";
import { masterKeyRecord } from "../../gateway/store/key-store.ts";
import { reservationRecord } from "../../gateway/store/reservations.ts";
import { stripeOwner } from "../../gateway/store/stripes.ts";
import { userRecord, userRecordV2 } from "../../gateway/users/user.ts";
import { webhookRecord } from "../../gateway/webhooks/webhook.ts";
import { batch } from "../../monitor/tree/batch.ts";
import { metaRecord } from "../../monitor/tree/snapshot.ts";
import {
  aliasCodec,
  deferredCodec,
  expiryCodec,
  entryCodec as indexEntryCodec,
  noncurrentCodec,
  pendingCodec,
} from "../../osd/class/bucket-index/key-versions.ts";
import { uploadCodec } from "../../osd/class/bucket-index/listings.ts";
import { intentCodec } from "../../osd/class/bucket-index/objects.ts";
import { partCodec } from "../../osd/class/bucket-index/uploads.ts";
import { pgInfo } from "../../osd/pg/state/pg-info.ts";
import { entryCodec } from "../../osd/pg/state/pg-log.ts";

/** Each seed tries one variant of every union. */
const MAX_VARIANT_ID = 99;

const RECORDS: Record<string, Codec<unknown>> = {
  aliasCodec,
  backupIndex,
  backupInventory,
  backupManifest,
  backupPlan,
  batch,
  bucketRecord,
  checkpointHeader,
  controllerAddress,
  credentialRecord,
  deferredCodec,
  entryCodec,
  epochNode,
  epochRecord,
  expiryCodec,
  fileSystemRecord,
  groupRecord,
  hostRecord,
  indexEntryCodec,
  infoCodec: pgInfo,
  inodeCodec,
  intentCodec,
  jobReport,
  lockConfiguration,
  masterKeyRecord,
  metaRecord,
  nfsCandidate,
  pathHeartbeat,
  noncurrentCodec,
  objectMetadata,
  osdInfo,
  ownedBucket,
  partCodec,
  pendingCodec,
  poolInfo,
  poolScaling,
  poolSettings,
  registeredDaemon,
  remoteRecord,
  reservationRecord,
  shardHeader,
  storedClass,
  storedClient,
  storedImport,
  storedLifecycle,
  storedReplication,
  storedSite,
  stripeOwner,
  tokenRecord,
  transitionProgress,
  undoRecord,
  uploadMetadata,
  uploadCodec,
  userRecord: userRecordV2,
  clusterState,
  providerList,
  userRecordV3: userRecord,
  volumeRecord,
  webhookRecord,
};

export interface Format {
  decode(bytes: Uint8Array): unknown;
  encode(value: unknown): Uint8Array;
}

function formatOf(codec: Codec<unknown>): Format {
  return { decode: (bytes) => decode(codec, bytes), encode: (value) => encode(codec, value) };
}

export function listFormats(): Map<string, Format> {
  return new Map(Object.entries(RECORDS).map(([name, codec]) => [name, formatOf(codec)]));
}

function toJson(value: unknown): string {
  return JSON.stringify(value, (_, field: unknown) => {
    if (typeof field === "bigint") return `${field}`;
    return field instanceof Map || field instanceof Uint8Array ? [...field] : field;
  });
}

/** Covers the names of the fields, so that swapping two of the same type is detected. */
export function digestValue(value: unknown): string {
  return createHash("sha256").update(toJson(value)).digest("hex").slice(0, 8);
}

/** Returns values that together contain the union variants and enum literals that were reached. */
export function generateSamples(format: Format): unknown[] {
  const samples: unknown[] = [];
  const seen = new Set<string>();
  for (let seed = 0; seed <= MAX_VARIANT_ID; seed++) {
    const value = generateValue(format, seed);
    if (value === undefined && seed === 0) break;
    const words = [...(toJson(value ?? null).match(/"\w+":"[\w-]*"|"\w+":/g) ?? []), "{}"];
    if (value === undefined || words.every((word) => seen.has(word))) continue;
    for (const word of words) seen.add(word);
    samples.push(value);
  }
  return samples;
}

/**
 * Runs the decoder on a Reader that invents its input. When the decoder rejects a value, the run is
 * repeated with the next candidate for that value.
 */
function generateValue(format: Format, seed: number): unknown {
  const attempts: number[] = [];
  let position = 0;
  let isExhausted = false;
  const draw = (candidates: readonly unknown[]) => () => {
    const attempt = attempts[position++] ?? 0;
    isExhausted = attempt + 1 >= candidates.length;
    return candidates[attempt];
  };
  const original = Object.getOwnPropertyDescriptors(Reader.prototype);
  const methods = {
    u8: draw([seed, 1, 0, ...Array(MAX_VARIANT_ID).keys()]),
    bool: () => draw([seed % 4 !== 3 || position % 2 === 0])(),
    bytes: draw([3, 16, 32].map((size) => new Uint8Array(size).fill(size))),
    str: draw(["osd.1", "a", "/a"]),
    ...Object.fromEntries(
      ["u16", "u32", "i32", "u53", "f64"].map((name) => [name, draw([1, 2, 0])]),
    ),
    ...Object.fromEntries(["u64", "i64"].map((name) => [name, draw([1n])])),
  };
  Object.assign(Reader.prototype, methods);
  // NaN is neither too short for a list nor a trailing byte.
  Object.defineProperty(Reader.prototype, "remaining", { get: () => Number.NaN });
  try {
    for (; ; position = 0) {
      try {
        return format.decode(new Uint8Array());
      } catch (error) {
        if (!(error instanceof CodecError)) throw error;
        if (position === 0 || isExhausted) return undefined;
        attempts[position - 1] = (attempts[position - 1] ?? 0) + 1;
      }
    }
  } finally {
    Object.defineProperties(Reader.prototype, original);
  }
}
