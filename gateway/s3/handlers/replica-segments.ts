/**
 * Authorizes the segments of a replicated Swift manifest (invariant X42). The bucket's owner reads
 * and deletes whatever a manifest names, so the sender may name only objects that it can read.
 */
import { S3Error } from "../../../client/s3/protocol/s3-error.ts";
import { decodeUri } from "../../../client/s3/protocol/uri.ts";
import { SEGMENT_PATH, type Segment } from "../../service/static-manifest.ts";
import { isServiceError } from "../../service-error.ts";
import { ANY_SUFFIX, hasExceptions } from "../access/policy.ts";
import type { ApiCall } from "./call.ts";
import { getAccessSettings } from "./stored-settings.ts";

export async function authorizeStaticSegments(call: ApiCall, segments: readonly Segment[]) {
  if (hasFullControl(call)) return;
  for (const segment of segments) {
    if ("data" in segment) continue;
    if (segment.sub_slo)
      throw new S3Error("AccessDenied", "Only the target's owner may send a nested manifest.");
    const [, container = "", key = ""] = SEGMENT_PATH.exec(segment.name) ?? [];
    await call.nextTurn();
    await authorizeKeys(call, container, [key]);
  }
}

export async function authorizeDynamicSegments(call: ApiCall, header: string): Promise<void> {
  const [, container, prefix = ""] = SEGMENT_PATH.exec(`/${decodeUri(header)}`) ?? [];
  if (container === undefined)
    throw new S3Error("InvalidRequest", "X-Object-Manifest must name a container and a prefix.");
  if (hasFullControl(call)) return;
  const bucket = await authorizeKeys(call, container, [prefix, prefix + ANY_SUFFIX]);
  // Requires permission to list the prefix.
  call.authorizeMissing(bucket, "s3:GetObject", { key: prefix, parameters: {} });
}

export function hasFullControl({ options, boundBucket, identityPolicies }: ApiCall): boolean {
  return options.user?.id === boundBucket.owner && identityPolicies.length === 0;
}

/** Segments can arrive after their manifest, so the permission must not depend on the objects. */
async function authorizeKeys(call: ApiCall, container: string, keys: readonly string[]) {
  const { owner, tenant } = call.boundBucket;
  const bucket = await call.findBucket({ bucket: container, tenant }).catch((error: unknown) => {
    if (!isServiceError(error, "BUCKET_NOT_FOUND")) throw error;
  });
  if (bucket?.owner === owner) {
    const policies = [...call.identityPolicies, getAccessSettings(bucket).policy];
    const isRestricted = policies.some((policy) => policy && hasExceptions(policy, "s3:GetObject"));
    const reads = (key: string) => call.isAllowed(bucket, "s3:GetObject", { key, parameters: {} });
    if (!isRestricted && keys.every(reads)) return bucket;
  }
  const message = `A manifest needs s3:GetObject on its segments in ${container}, without a condition or a Deny.`;
  throw new S3Error("AccessDenied", message);
}
