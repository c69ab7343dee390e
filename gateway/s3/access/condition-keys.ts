/**
 * The condition keys of policies. Each key yields its values for a request: none if it does
 * not apply, and possibly several for a multivalued key.
 */

import { formatIsoTime } from "../../../client/s3/protocol/timestamp.ts";
import { DAY_MS } from "../../../cluster/base/units.ts";
import type { GrantRecipient } from "../../store/bucket-grants.ts";
import type { User } from "../../users/user.ts";
import { formatPayloadMode, type PayloadMode } from "../auth/payload-mode.ts";
import { quoteEtag } from "../protocol/conditions.ts";
import type { HttpRequest } from "../protocol/request.ts";
import { ACL_HEADERS } from "./acl-headers.ts";
import type { OperationParameters } from "./operation-parameters.ts";
import type { PolicyBudget } from "./wildcard.ts";

export type Requester = GrantRecipient & Pick<User, "name" | "tenant">;

export interface SignatureInfo {
  readonly scheme: "v4" | "v2" | "swift" | "anonymous";
  readonly via: "header" | "query" | "form";
  /** The signed request time. Undefined for anonymous requests. */
  readonly signedAtMs: number | undefined;
  readonly body: PayloadMode;
}

export interface RequestContext {
  readonly parameters: OperationParameters;
  readonly referer: string | undefined;
  readonly userAgent: string | undefined;
  readonly region: string;
  readonly tlsVersion: string | undefined;
  readonly remoteAddress: string;
  readonly isSecure: boolean;
  readonly nowMs: number;
  readonly signature: SignatureInfo;
}

/** S3 and Swift both use this, so that a condition sees the same values in either protocol. */
export function createRequestContext(
  { headers, tlsVersion, remoteAddress }: HttpRequest,
  details: Pick<RequestContext, "parameters" | "region" | "isSecure" | "nowMs" | "signature">,
): RequestContext {
  const { referer, "user-agent": userAgent } = headers;
  return { referer, userAgent, tlsVersion, remoteAddress, ...details };
}

export interface ConditionContext {
  readonly requester: Requester | undefined;
  readonly request: RequestContext;
  /** Has no ACL if the bucket does not exist yet. */
  readonly bucket?:
    | { readonly tenant: string; readonly acl?: { readonly owner: string } }
    | undefined;
  /** Set by evaluatePolicy for the duration of one evaluation. */
  readonly budget?: PolicyBudget;
  /** Evaluated lazily, only for s3:ExistingObjectTag. */
  readonly objectTags?: (() => ReadonlyMap<string, string>) | undefined;
}

export type KeyValues = (context: ConditionContext) => readonly string[];

const AUTH_TYPES = { header: "REST-HEADER", query: "REST-QUERY-STRING", form: "POST" } as const;
const SIGNATURE_VERSIONS = {
  v4: ["AWS4-HMAC-SHA256"],
  v2: ["AWS"],
  swift: [],
  anonymous: [],
} as const;

const NONE: KeyValues = () => [];

const KEYS: Readonly<Record<string, KeyValues>> = {
  "aws:currenttime": ({ request }) => [String(request.nowMs / 1000)],
  "aws:epochtime": ({ request }) => [String(Math.floor(request.nowMs / 1000))],
  "aws:principalaccount": ({ requester }) =>
    requester === undefined ? [] : [requester.tenant || requester.id],
  "aws:principalarn": ({ requester }) => (requester === undefined ? [] : [arnOf(requester)]),
  "aws:principaltype": ({ requester }) => [requester === undefined ? "Anonymous" : "User"],
  "aws:referer": ({ request }) => toValueList(request.referer),
  "aws:requestedregion": ({ request }) => [request.region],
  "aws:resourceaccount": resourceAccount,
  "aws:securetransport": ({ request }) => [String(request.isSecure)],
  "aws:sourceip": ({ request }) => [request.remoteAddress],
  "aws:useragent": ({ request }) => toValueList(request.userAgent),
  "aws:userid": ({ requester }) => toValueList(requester?.id),
  "aws:username": ({ requester }) => toValueList(requester?.name),
  "s3:authtype": ({ request: { signature } }) =>
    signature.scheme === "anonymous" ? [] : [AUTH_TYPES[signature.via]],
  "s3:delimiter": parameter(({ listing }) => listing?.delimiter || undefined),
  "s3:if-match": parameter(({ condition: { ifMatch } = {} }) =>
    ifMatch === "*" ? ifMatch : ifMatch?.map(quoteEtag).join(", "),
  ),
  // A list of ETags does not prevent an overwrite.
  "s3:if-none-match": parameter(({ condition }) =>
    condition?.ifNoneMatch === "*" ? "*" : undefined,
  ),
  "s3:max-keys": parameter(({ listing }) => listing?.limit),
  "s3:object-lock-legal-hold": ({ request }) =>
    toValueList(request.parameters.lock?.hasLegalHold).map((isOn) => (isOn ? "ON" : "OFF")),
  "s3:object-lock-mode": parameter(({ lock }) => lock?.retention?.mode),
  "s3:object-lock-remaining-retention-days": parameter(
    ({ lock }, { request }) =>
      lock?.retention && Math.ceil((lock.retention.untilMs - request.nowMs) / DAY_MS),
  ),
  "s3:object-lock-retain-until-date": parameter(
    ({ lock }) => lock?.retention && formatIsoTime(lock.retention.untilMs),
  ),
  "s3:objectcreationoperation": parameter(({ createsObject }) => createsObject),
  "s3:prefix": parameter(({ listing }) => listing?.prefix),
  "s3:requestobjecttagkeys": ({ request }) => request.parameters.tags?.map(({ key }) => key) ?? [],
  "s3:resourceaccount": resourceAccount,
  "s3:signatureage": ({ request: { signature, nowMs } }) =>
    toValueList(signature.signedAtMs).map((signedAtMs) => String(nowMs - signedAtMs)),
  "s3:signatureversion": ({ request }) => SIGNATURE_VERSIONS[request.signature.scheme],
  "s3:tlsversion": ({ request }) => toValueList(request.tlsVersion),
  "s3:versionid": parameter(({ versionId }) => versionId),
  "s3:x-amz-content-sha256": ({ request }) => [formatPayloadMode(request.signature.body)],
  "s3:x-amz-copy-source": parameter(
    ({ copySource: source }) =>
      source && `${source.bucket.tenant}:${source.bucket.name}/${source.key}`,
  ),
  "s3:x-amz-metadata-directive": parameter(({ metadataDirective }) => metadataDirective),
  "s3:x-amz-object-ownership": parameter(({ ownership }) => ownership),
  "s3:x-amz-server-side-encryption": parameter(({ encryption }) => encryption?.algorithm),
  "s3:x-amz-server-side-encryption-aws-kms-key-id": parameter(
    ({ encryption }) => encryption?.keyId,
  ),
  "s3:x-amz-server-side-encryption-customer-algorithm": parameter(
    ({ encryption }) => encryption?.customerAlgorithm,
  ),
  "s3:x-amz-storage-class": parameter(({ storageClass }) => storageClass),
  "s3:x-amz-website-redirect-location": parameter(({ redirectLocation }) => redirectLocation),
  ...Object.fromEntries(
    ACL_HEADERS.map((name) => [`s3:${name}`, parameter(({ acl }) => acl?.get(name))]),
  ),
};

/** Keys for AWS features such as VPCs. They are valid in a policy but absent from every request. */
const ALWAYS_ABSENT_KEYS = [
  "aws:multifactorauthage",
  "aws:multifactorauthpresent",
  "aws:principalisawsservice",
  "aws:principalorgid",
  "aws:principalorgpaths",
  "aws:principalservicename",
  "aws:sourceaccount",
  "aws:sourcearn",
  "aws:sourceorgid",
  "aws:sourceowner",
  "aws:sourcevpc",
  "aws:sourcevpce",
  "aws:viaawsservice",
  "aws:vpcsourceip",
  "s3:accesspointnetworkorigin",
  "s3:dataaccesspointaccount",
  "s3:dataaccesspointarn",
];

/** Returns undefined for an unknown key. Names are case-insensitive, except for the tag key. */
export function conditionKey(name: string): KeyValues | undefined {
  const [, tag] = /^[^/]*\/(.+)$/s.exec(name) ?? [];
  const plain = tag === undefined ? name.toLowerCase() : name.slice(0, -tag.length).toLowerCase();
  if (tag !== undefined) {
    if (plain === "s3:existingobjecttag/")
      return ({ objectTags }) => toValueList(objectTags?.().get(tag));
    if (plain === "s3:requestobjecttag/") {
      return parameter(({ tags }) => tags?.find(({ key }) => key === tag)?.value);
    }
    return undefined;
  }
  if (ALWAYS_ABSENT_KEYS.includes(plain)) return NONE;
  return Object.hasOwn(KEYS, plain) ? KEYS[plain] : undefined;
}

export function arnOf({ id, tenant }: Requester): string {
  return `arn:aws:iam::${tenant}:user/${tenant === "" ? id : id.slice(tenant.length + 1)}`;
}

function toValueList<T>(value: T | undefined): readonly T[] {
  return value === undefined ? [] : [value];
}

function parameter(
  select: (
    parameters: OperationParameters,
    context: ConditionContext,
  ) => string | number | boolean | undefined,
): KeyValues {
  return (context) => toValueList(select(context.request.parameters, context)).map(String);
}

/** An account is a tenant, or a user who has none. */
function resourceAccount({ bucket, requester }: ConditionContext): readonly string[] {
  if (bucket?.acl !== undefined) return [bucket.tenant || bucket.acl.owner];
  return toValueList(requester?.tenant || requester?.id);
}
