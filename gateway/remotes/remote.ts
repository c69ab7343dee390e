/** Remotes: the S3 servers that Kelp replicates to, imports from and backs up to. */

import { S3Client, type S3ClientOptions } from "../../client/s3/s3-client.ts";
import { toHttpServer } from "../../client/s3/transport.ts";
import { usageError } from "../../cluster/base/operation-error.ts";
import {
  bool,
  list,
  oneOf,
  optional,
  record,
  str,
  type TypeOf,
  u53,
} from "../../cluster/wire/codec.ts";
import { extendedRecord } from "../../cluster/wire/versioned.ts";
import { type GrantRecipient, granteeIdsOf } from "../store/bucket-grants.ts";
import { secret } from "../users/user.ts";
import { findUrlProblem } from "../webhooks/webhook.ts";

export const MAX_REMOTES = 100;
export const MAX_REMOTE_GRANTS = 100;

const remoteGrant = record({
  type: oneOf("user", "group"),
  name: str,
  /** The result of `userGranteeId` or `groupGranteeId`. Only this decides who has the grant. */
  granteeId: str,
  /** The name of a bucket on the remote, or a non-empty prefix followed by `*`. */
  buckets: str,
});

export const remoteRecord = extendedRecord(
  {
    /** Never reused, so a new remote does not get the data of a removed one of the same name. */
    id: str,
    name: str,
    url: str,
    region: str,
    /** PEM certificates that replace the default CAs. */
    ca: optional(str),
    accessKey: str,
    secretKey: secret,
    grants: list(remoteGrant, { max: MAX_REMOTE_GRANTS }),
    bytesPerSecond: optional(u53),
  },
  {
    /** Whether gateways are unable to read the secret key. */
    isKeyHidden: optional(bool),
  },
);
export type Remote = TypeOf<typeof remoteRecord>;
export type RemoteSettings = Omit<Remote, "id">;

/**
 * Decides whether a user may replicate to a bucket of the remote (invariant A19). All users share
 * the remote's credential, so the remote server cannot keep them apart. Operators need no grant.
 */
export function allowsTarget({ grants }: Remote, user: GrantRecipient, bucket: string): boolean {
  const ids = granteeIdsOf(user);
  return (
    isRemoteBucketName(bucket) &&
    grants.some((grant) => ids.includes(grant.granteeId) && coversBucket(grant, bucket))
  );
}

/** Finds a grant on the bucket for another user, or for a group, whose members can change. */
export function findForeignGrant({ grants }: RemoteSettings, userId: string, bucket: string) {
  const isOwn = (id: string) => id.slice(0, id.lastIndexOf(":")) === `user:${userId}`;
  return grants.find((grant) => coversBucket(grant, bucket) && !isOwn(grant.granteeId));
}

export function coversBucket({ buckets }: TypeOf<typeof remoteGrant>, bucket: string): boolean {
  return buckets.endsWith("*") ? bucket.startsWith(buckets.slice(0, -1)) : bucket === buckets;
}

export function isRemoteName(name: string): boolean {
  return /^\w[\w-]{0,63}$/.test(name);
}

/** Accepts the legacy names that other servers allow, but no path and no tenant. */
function isRemoteBucketName(name: string): boolean {
  return /^\w[\w.-]{0,254}$/.test(name);
}

/** Parses `REMOTE[/BUCKET[/PREFIX]]`. Absent parts are empty. */
export function parseRemotePath(path: string) {
  const [remote = "", bucket = "", ...rest] = path.split("/");
  const isValid = bucket === "" ? rest.length === 0 : isRemoteBucketName(bucket);
  if (isRemoteName(remote) && isValid) return { remote, bucket, prefix: rest.join("/") };
  throw usageError(`${JSON.stringify(path)} is not of the form REMOTE/BUCKET; see kelp remote ls`);
}

/** Throws a usage error for the first invalid setting, without revealing a secret. */
export function checkRemote(settings: RemoteSettings): void {
  const problem = findUrlProblem(settings) ?? findSettingProblem(settings);
  if (problem !== undefined) throw usageError(problem);
}

function findSettingProblem(settings: RemoteSettings): string | undefined {
  const { name, region, accessKey, secretKey, grants } = settings;
  const url = new URL(settings.url);
  if (!isRemoteName(name)) {
    return `invalid remote name "${name}": use up to 64 letters, digits, hyphens and underscores`;
  }
  if (url.href !== `${url.origin}/`) return `the URL must not have a path; use ${url.origin}`;
  if (!/^[\w-]{1,64}$/.test(region)) return `invalid region "${region}"`;
  if (!/^[!-~]{1,256}$/.test(accessKey) || !/^\P{Cc}{1,256}$/u.test(secretKey.reveal())) {
    return "the access key and the secret key must each have 1 to 256 printable characters";
  }
  const grant = grants.find(({ buckets }) => !isRemoteBucketName(buckets.replace(/\*$/, "")));
  return grant && `invalid buckets "${grant.buckets}": use a name, or a prefix such as team-*`;
}

const CHECK_KEYS = "Check the remote's --access-key and --secret-key.";
const CHECK_REGION = "Check the remote's URL and --region.";
const CHECK_CA = "Give the remote its CA's certificate with --ca-file.";
const HINTS = new Map([
  ["InvalidAccessKeyId", CHECK_KEYS],
  ["SignatureDoesNotMatch", CHECK_KEYS],
  ["AuthorizationHeaderMalformed", CHECK_REGION],
  ["PermanentRedirect", CHECK_REGION],
  ["RequestTimeTooSkewed", "Check the clocks of this host and the remote server."],
  ["UNABLE_TO_VERIFY_LEAF_SIGNATURE", CHECK_CA],
  ["DEPTH_ZERO_SELF_SIGNED_CERT", CHECK_CA],
  ["SELF_SIGNED_CERT_IN_CHAIN", CHECK_CA],
]);

/** The caller must close the client. */
export function connectRemote(remote: RemoteSettings, options: S3ClientOptions): S3Client {
  const url = new URL(remote.url);
  const endpoint = {
    ...toHttpServer(url, remote.ca),
    region: remote.region,
    accessKey: remote.accessKey,
    secretKey: remote.secretKey.reveal(),
    sessionToken: undefined,
  };
  return new S3Client(url, endpoint, HINTS, { bytesPerSecond: remote.bytesPerSecond, ...options });
}
