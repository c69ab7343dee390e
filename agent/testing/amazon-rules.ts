/**
 * The requests that Amazon S3 refuses and Kelp accepts. "Differences from a real cluster" in
 * docs/reference/test-server.md lists them with their sources.
 */
import { DEFAULT_REGION } from "../../client/s3/protocol/signing.ts";
import { isAmazonLocation, readBucketConfiguration } from "../../gateway/s3/protocol/bucket-xml.ts";
import type { HttpRequest } from "../../gateway/s3/protocol/request.ts";
import type { Route } from "../../gateway/s3/protocol/route.ts";
import { errorReply, errorXml, type Reply, xmlReply } from "./exchange.ts";

export interface Facts {
  readonly headers: HttpRequest["headers"];
  readonly route: Pick<Route, "operation" | "query">;
  /** The request body, which is needed only for CreateBucket and PutBucketPolicy. */
  readonly body: Buffer | undefined;
  /** Undefined if the bucket does not exist, or its region is unknown. */
  readonly bucketRegion: string | undefined;
}

const UPLOADS: readonly string[] = ["PutObject", "UploadPart"];
const PUBLIC_ACLS = ["public-read", "public-read-write", "authenticated-read"];
const CHECKSUM_HEADER =
  /^(?:content-md5|x-amz-trailer|x-amz-sdk-checksum-algorithm|x-amz-checksum-(?:crc|sha|md5|xxhash).*)$/;

/** Returns Amazon's error response, or undefined if the gateway should decide. */
export function findRefusal(facts: Facts): Reply | undefined {
  if (facts.route.operation === "CreateBucket")
    return checkLocation(facts) ?? checkBucketAcl(facts);
  return checkRegion(facts) ?? checkLength(facts) ?? checkChecksum(facts) ?? checkPolicy(facts);
}

/** Returns the LocationConstraint of a CreateBucket. The gateway refuses a malformed body. */
export function readLocation(body: Buffer | undefined): string | undefined {
  try {
    return readBucketConfiguration(body ?? Buffer.alloc(0)).location || undefined;
  } catch {
    return undefined;
  }
}

/** Returns undefined for anonymous requests and Signature Version 2. */
function readSigningRegion({ headers, route }: Facts): string | undefined {
  const { authorization = "" } = headers;
  const inHeader = /Credential=([^,\s]+)/.exec(authorization)?.[1];
  return (inHeader ?? route.query.get("X-Amz-Credential"))?.split("/").at(-3);
}

function checkLocation(facts: Facts): Reply | undefined {
  const location = readLocation(facts.body);
  if (location === DEFAULT_REGION) {
    const message = `To create a bucket in ${DEFAULT_REGION}, omit the location constraint.`;
    return errorReply(400, "InvalidLocationConstraint", message);
  }
  const region = readSigningRegion(facts) ?? DEFAULT_REGION;
  // The global endpoint is in us-east-1, and creates buckets in any region.
  if (region === DEFAULT_REGION || !isAmazonLocation(region)) return undefined;
  if (location !== undefined && toRegion(location) === region) return undefined;
  const message = `The ${location ?? "unspecified"} location constraint is incompatible with ${region}, to which this request was sent.`;
  return errorReply(400, "IllegalLocationConstraintException", message);
}

/** "EU" is the former name of eu-west-1. */
export function toRegion(location: string): string {
  return location === "EU" ? "eu-west-1" : location;
}

/** The defaults of a new bucket already apply to the ACL with which it is created. */
function checkBucketAcl({ headers }: Facts): Reply | undefined {
  const { "x-amz-acl": acl = "private", "x-amz-object-ownership": ownership } = headers;
  const hasGrants = Object.keys(headers).some((name) => name.startsWith("x-amz-grant-"));
  if (ownership === undefined && (hasGrants || PUBLIC_ACLS.includes(acl))) {
    const message = "A new bucket has ACLs disabled, unless x-amz-object-ownership enables them.";
    return errorReply(400, "InvalidBucketAclWithObjectOwnership", message);
  }
  if (!PUBLIC_ACLS.includes(acl)) return undefined;
  const message = "A new bucket blocks public access, so it cannot have a public ACL.";
  return errorReply(400, "InvalidBucketAclWithBlockPublicAccessError", message);
}

/** SDKs that follow region redirects read the header or the element. */
function checkRegion(facts: Facts): Reply | undefined {
  const { bucketRegion, route, headers } = facts;
  if (bucketRegion === undefined || route.operation === "GetBucketLocation") return undefined;
  const region = readSigningRegion(facts);
  if (region === undefined || region === bucketRegion) return undefined;
  const isPresigned = !("authorization" in headers);
  const error = errorXml({
    Code: isPresigned ? "AuthorizationQueryParametersError" : "AuthorizationHeaderMalformed",
    Message: `The region '${region}' is wrong; expecting '${bucketRegion}'`,
    Region: bucketRegion,
  });
  return xmlReply(400, error, ["x-amz-bucket-region", bucketRegion]);
}

function checkLength({ route, headers }: Facts): Reply | undefined {
  if (!UPLOADS.includes(route.operation)) return undefined;
  if ("content-length" in headers || "x-amz-decoded-content-length" in headers) return undefined;
  return errorReply(411, "MissingContentLength", "An upload must state its length in advance.");
}

function checkChecksum({ route: { operation, query }, headers }: Facts): Reply | undefined {
  const isLocked = operation === "PutObject" && "x-amz-object-lock-retain-until-date" in headers;
  if (operation !== "DeleteObjects" && !isLocked) return undefined;
  // A presigned URL carries headers in its query.
  const names = [...Object.keys(headers), ...query.keys()];
  if (names.some((name) => CHECKSUM_HEADER.test(name))) return undefined;
  const message = "Missing required header for this request: Content-MD5 or x-amz-checksum-*";
  return errorReply(400, "InvalidRequest", message);
}

function checkPolicy({ route, body }: Facts): Reply | undefined {
  if (route.operation !== "PutBucketPolicy" || !hasNoStatements(body)) return undefined;
  return errorReply(400, "MalformedPolicy", "A policy needs at least one statement.");
}

function hasNoStatements(policy: Buffer | undefined): boolean {
  try {
    return JSON.parse(String(policy)).Statement.length === 0;
  } catch {
    return false;
  }
}
