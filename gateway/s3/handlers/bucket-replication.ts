/** The S3 API of a replication source: its configuration, and the status of each version. */
import { replicationStatus } from "../../../client/class/bucket-index/index-values.ts";
import { invalidArgument, S3Error } from "../../../client/s3/protocol/s3-error.ts";
import { allowsTarget } from "../../remotes/remote.ts";
import { configureReplication, removeReplication } from "../../service/sites.ts";
import { findRule, readReplication } from "../../store/bucket-replication.ts";
import type { Bucket } from "../../store/buckets.ts";
import { ANY_SUFFIX, hasExceptions } from "../access/policy.ts";
import { MAX_REPLICATION_BYTES, readReplicationXml } from "../protocol/replication-xml.ts";
import { type ApiCall, type Headers, NO_CONTENT, OK, type S3Response } from "./call.ts";
import type { FoundObject } from "./find-object.ts";
import { getAccessSettings } from "./stored-settings.ts";

const READ_ACTIONS = ["s3:GetObject", "s3:GetObjectVersion", "s3:GetObjectVersionTagging"] as const;

export async function getBucketReplication(call: ApiCall): Promise<S3Response> {
  const body = readReplication(await call.authorizeBucket())?.document;
  if (body === undefined) throw new S3Error("ReplicationConfigurationNotFoundError");
  return { status: 200, headers: { "content-type": "application/xml" }, body };
}

export async function putBucketReplication(call: ApiCall): Promise<S3Response> {
  const { gateway } = call;
  await call.authorizeBucket();
  const requested = readReplicationXml(await call.readDocument(MAX_REPLICATION_BYTES));
  const { remoteName: name, bucket: target, rules } = requested;
  const remote = await gateway.remotes.get(name);
  // Both cases get the same error, which hides the names of other users' remotes.
  if (remote === undefined || !allowsTarget(remote, call.requester, target)) {
    const message = `The role must name a remote on which you may use bucket ${target}.`;
    throw invalidArgument("Role", name, message);
  }
  await gateway.objects.configure(call, async (bucket) => {
    checkNotByOperator(bucket);
    if (call.requester.id !== bucket.owner)
      throw new S3Error("AccessDenied", "Only the bucket's owner can configure replication.");
    for (const { prefix } of rules) {
      authorizeExport(call, bucket, prefix);
      await call.nextTurn();
    }
    await configureReplication(gateway, bucket, { ...requested, remote, isByOperator: false });
  });
  return OK;
}

export async function deleteBucketReplication(call: ApiCall): Promise<S3Response> {
  await call.authorizeBucket();
  await call.gateway.objects.configure(call, (bucket) => {
    checkNotByOperator(bucket);
    return removeReplication(call.gateway, bucket);
  });
  return NO_CONTENT;
}

/** A stolen S3 key must not be able to end the protection that an operator has set up. */
function checkNotByOperator(bucket: Bucket): void {
  if (!readReplication(bucket)?.isByOperator) return;
  const message = "An operator manages this bucket's replication, with kelp bucket replicate.";
  throw new S3Error("AccessDenied", message);
}

/** Throws unless the owner's credentials can read every present and future version in a prefix. */
function authorizeExport(call: ApiCall, bucket: Bucket, prefix: string): void {
  const { policy } = getAccessSettings(bucket);
  // The bucket policy hides nothing from credentials that can replace it.
  const isBinding = policy !== undefined && !call.isAllowed(bucket, "s3:PutBucketPolicy");
  const policies = [...call.identityPolicies, ...(isBinding ? [policy] : [])];
  for (const action of READ_ACTIONS) {
    const readsAll =
      [prefix, prefix + ANY_SUFFIX].every((key) => call.isAllowed(bucket, action, { key })) &&
      !policies.some((each) => hasExceptions(each, action));
    if (readsAll) continue;
    const message = `Replication needs ${action} on ${bucket.name}/${prefix}*, without a condition or a Deny.`;
    throw new S3Error("AccessDenied", message);
  }
}

export function replicationHeader({
  bucket,
  key,
  tags,
  version,
}: FoundObject): Headers | undefined {
  const replication = readReplication(bucket);
  const isSelected = replication && findRule(replication.rules, key, tags);
  const status = replicationStatus(version, isSelected && String(replication.epoch));
  return status && { "x-amz-replication-status": status };
}
