/**
 * A bucket's default storage class, and the progress of the scans that move its versions between
 * classes (jobs/transition-run.ts).
 *
 * The setting is the request. The progress is an xattr of the bucket object, and only saves work:
 * if it is missing or damaged, the scan starts again and skips the versions that have moved.
 */
import { utf8 } from "../../cluster/base/bytes.ts";
import {
  bool,
  bytes,
  optional,
  record,
  str,
  type TypeOf,
  tryDecode,
  u32,
  u53,
} from "../../cluster/wire/codec.ts";
import { versioned } from "../../cluster/wire/versioned.ts";
import { type BucketName, bucketObjectName } from "./bucket-record.ts";
import { markStep } from "./marks.ts";
import { attributesOf, type IndexPool, operateIfExists } from "./operation.ts";

export const PROGRESS_XATTR = "transition-progress";
/** Changes whenever an upload commits that a conversion may have missed. */
export const RESCAN_XATTR = "transition-rescan";

const conversion = record({
  /** The bucket's generation when the conversion was requested. */
  id: u32,
  startedAtMs: u53,
  /** Versions move to the present pool of their own class, instead of to the default class. */
  keepsClasses: bool,
});
export type Conversion = TypeOf<typeof conversion>;

export const storedClass = versioned(1, record({ name: str, conversion: optional(conversion) }));

/** The last version that a scan has finished, with what the rules need for the next older one. */
const scanCursor = record({ key: str, sequence: u53, modifiedAtMs: u53, noncurrentCount: u53 });
export type ScanCursor = TypeOf<typeof scanCursor>;

export const transitionProgress = versioned(
  1,
  record({
    conversionId: optional(u32),
    /** Whether a scan has ended without failures since the conversion began. */
    isConverted: bool,
    /** The pool of the default class, and the value of RESCAN_XATTR, when the scan began. */
    pool: optional(u32),
    rescanToken: bytes,
    isScanning: bool,
    cursor: optional(scanCursor),
    /** The versions up to the cursor, whether or not they had to move. */
    objects: u53,
    bytes: u53,
    /** The moved bytes of a large version after the cursor. */
    partialBytes: u53,
    failures: u53,
    firstFailure: optional(str),
    /** The error that keeps the scan from continuing. */
    blockedBy: optional(str),
    /** Consecutive scans that had failures. */
    failedScans: u32,
    /** When the job last worked on the bucket. */
    updatedAtMs: u53,
  }),
);
export type TransitionProgress = TypeOf<typeof transitionProgress>;

/** `progress` is undefined unless it belongs to `conversion`. */
export async function readProgress(
  { client, pool }: IndexPool,
  bucket: BucketName,
  conversion: Conversion | undefined,
) {
  const address = { pool, object: bucketObjectName(bucket) };
  const results = await operateIfExists(client, address, [{ type: "getAttributes" }]);
  const attributes = attributesOf(results?.[0]);
  const stored = attributes.get(PROGRESS_XATTR);
  const decoded = stored && tryDecode(transitionProgress, stored);
  const progress = decoded?.conversionId === conversion?.id ? decoded : undefined;
  return { stored, progress, rescanToken: attributes.get(RESCAN_XATTR) };
}

/** Makes the bucket's conversion scan once more. `token` must be unique. */
export async function requestRescan(
  { client, pool }: IndexPool,
  bucket: BucketName,
  token: string,
): Promise<void> {
  await operateIfExists(client, { pool, object: bucketObjectName(bucket) }, [
    { type: "assertExists" },
    { type: "setAttributes", attributes: new Map([[RESCAN_XATTR, utf8(token)]]) },
    markStep("transitions"),
  ]);
}
