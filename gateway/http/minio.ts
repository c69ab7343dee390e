/**
 * Recognizes MinIO's health probes, and refuses its admin API and extensions with an error that
 * names the Kelp equivalent. Paths under /minio/ are also valid keys in a bucket named "minio", so
 * the path alone never decides.
 */
import { S3Error } from "../../client/s3/protocol/s3-error.ts";
import { toS3Error } from "../s3/error-mapping.ts";
import type { S3Response } from "../s3/handlers/call.ts";
import type { Gateway } from "../s3/handlers/gateway.ts";
import { type HttpRequest, isRead } from "../s3/protocol/request.ts";
import type { Route } from "../s3/protocol/route.ts";
import type { Ticket } from "../ticket.ts";

const PROBE_PATH = /^\/minio\/health\/(?:live|ready|cluster|cluster\/read)$/;
const PROBE_PARAMETERS = ["maintenance", "deployment-type", "distributed"];

const ADMIN_PATH = /^\/minio\/(?:admin|kms)\/v\d\//;
/** Identifies the admin clients that have the User-Agent of an S3 SDK. */
const ADMIN_QUERY = /(?:^|&)(?:accessKey|bucket|group|name|policyName)=/;
/** The first pattern that matches the path applies. */
const ADMIN_EQUIVALENTS: readonly (readonly [RegExp, string])[] = [
  [/polic/, "kelp user policy, kelp bucket grant or kelp user key create --bucket"],
  [/service-account|access-key/, "kelp user key"],
  [/group/, "kelp user set --groups"],
  [/idp/, "kelp user oidc"],
  [/user/, "kelp user"],
  [/quota/, "kelp bucket set --quota"],
  [/kms/, "kelp gateway kms"],
  [/tier/, "kelp gateway class"],
  [/remote-target|replication/, "kelp remote and kelp bucket replicate"],
  [/config/, "kelp config"],
  [/info|heal/, "kelp status or kelp health"],
];

/** Never consults the bucket, whose owner could otherwise forge the result (invariant G47). */
export function isProbe(request: HttpRequest, { bucket, hostBucket, query }: Route): boolean {
  if (bucket !== "minio" || hostBucket !== undefined || !isRead(request)) return false;
  return (
    PROBE_PATH.test(request.rawPath) &&
    !("authorization" in request.headers) &&
    [...query.keys()].every((name) => PROBE_PARAMETERS.includes(name))
  );
}

/** The caller is anonymous, so the response gives no reason. */
export async function respondToProbe(
  gateway: Gateway,
  route: Route,
  ticket: Ticket,
): Promise<S3Response> {
  if (route.query.get("maintenance") === "true")
    throw unsupported("maintenance probe", "Use kelp host maintenance enter.");
  const status = (await runProbe(gateway, route, ticket)) ? 200 : 503;
  return { status, headers: { "cache-control": "no-store" } };
}

async function runProbe({ health }: Gateway, { key }: Route, ticket: Ticket): Promise<boolean> {
  if (key === "health/live") return true;
  if (!health.isReady()) return false;
  if (key === "health/ready") return true;
  await ticket.admit(undefined);
  const availability = await health.checkStorage();
  return key === "health/cluster" ? availability === "writable" : availability !== "unavailable";
}

/** Prevents `mc admin user add` from storing an object and reporting success (invariant G41). */
export function rejectAdminClient({ rawPath, rawQuery, headers }: HttpRequest): void {
  if (!ADMIN_PATH.test(rawPath)) return;
  if (headers["user-agent"]?.includes("madmin-go") || ADMIN_QUERY.test(rawQuery))
    throw adminError(rawPath);
}

/** Replaces the error of a request to an admin path that cannot have addressed an object. */
export function explainAdminFailure({ rawPath }: HttpRequest, error: unknown): unknown {
  const code = ADMIN_PATH.test(rawPath) && toS3Error(error)?.code;
  return code === "NoSuchBucket" || code === "MethodNotAllowed" ? adminError(rawPath) : error;
}

export function rejectExtensions({ headers }: HttpRequest, { key, query }: Route): void {
  if (headers["x-minio-extract"] === "true")
    throw unsupported("access to ZIP archives", "Download the archive with kelp s3 cp.");
  if (headers["x-amz-meta-snowball-auto-extract"] === "true")
    throw unsupported("extraction of tar archives", "Upload the files with kelp s3 cp.");
  if (key !== undefined && headers["x-minio-force-delete"] === "true")
    throw unsupported("forced deletion", "Use kelp s3 rm, or mc rm --versions.");
  if (key === undefined && query.has("events"))
    throw unsupported("event stream", "Send events to a webhook with kelp bucket notify.");
  if (key === undefined && query.has("replication-metrics"))
    throw unsupported("replication metrics", "Use kelp bucket replicate.");
}

function adminError(path: string): S3Error {
  const [, command = "the kelp command; see kelp --help"] =
    ADMIN_EQUIVALENTS.find(([pattern]) => pattern.test(path)) ?? [];
  return unsupported("admin API", `Use ${command}.`);
}

/** The code is not NotImplemented, because mc would replace the message with its own. */
function unsupported(feature: string, advice: string): S3Error {
  return new S3Error("UnsupportedExtension", `Kelp does not support MinIO's ${feature}. ${advice}`);
}
