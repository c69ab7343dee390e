/**
 * The condition keys of policies. Each key yields its values for a request: none if it does
 * not apply, and possibly several for a multivalued key.
 */

import type { ObjectLock } from "../../../client/class/bucket-index/index-values.ts";
import { DAY_MS, parseTime } from "../../../client/s3/protocol/timestamp.ts";
import type { User } from "../../users/user.ts";
import { readCopySource } from "../protocol/names.ts";
import { lockHeaders } from "../protocol/object-lock.ts";
import { type Query, readQuery } from "../protocol/request.ts";
import type { PolicyBudget } from "./wildcard.ts";

export type Requester = Pick<User, "id" | "name" | "tenant">;

export interface SignatureInfo {
  readonly scheme: "v4" | "v2" | "anonymous";
  readonly via: "header" | "query" | "form";
  /** The signed request time. Undefined for anonymous requests. */
  readonly signedAtMs: number | undefined;
}

export interface RequestContext {
  /** Names are lowercase. For PostObject, these are the form fields. */
  readonly headers: Readonly<Record<string, string | undefined>>;
  readonly query: Query;
  readonly remoteAddress: string;
  readonly isSecure: boolean;
  readonly nowMs: number;
  readonly signature: SignatureInfo;
  /** Tags from the request body or form. If undefined, x-amz-tagging is used. */
  readonly tags?: ReadonlyMap<string, string>;
  /** The lock from the request body or the upload. If undefined, the lock headers are used. */
  readonly lock?: ObjectLock | undefined;
}

export interface ConditionContext {
  readonly requester: Requester | undefined;
  readonly request: RequestContext;
  /** Set by evaluatePolicy for the duration of one evaluation. */
  readonly budget?: PolicyBudget;
  /** Evaluated lazily, only for s3:ExistingObjectTag. */
  readonly objectTags?: (() => ReadonlyMap<string, string>) | undefined;
}

export type KeyValues = (context: ConditionContext) => readonly string[];

const AUTH_TYPES = { header: "REST-HEADER", query: "REST-QUERY-STRING", form: "POST" } as const;
const SIGNATURE_VERSIONS = { v4: ["AWS4-HMAC-SHA256"], v2: ["AWS"], anonymous: [] } as const;

const NONE: KeyValues = () => [];

const KEYS: Readonly<Record<string, KeyValues>> = {
  "aws:currenttime": ({ request }) => [String(request.nowMs / 1000)],
  "aws:epochtime": ({ request }) => [String(Math.floor(request.nowMs / 1000))],
  "aws:principalaccount": ({ requester }) =>
    requester === undefined ? [] : [requester.tenant || requester.id],
  "aws:principalarn": ({ requester }) => (requester === undefined ? [] : [arnOf(requester)]),
  "aws:principaltype": ({ requester }) => [requester === undefined ? "Anonymous" : "User"],
  "aws:referer": header("referer"),
  "aws:securetransport": ({ request }) => [String(request.isSecure)],
  "aws:sourceip": ({ request }) => [request.remoteAddress],
  "aws:useragent": header("user-agent"),
  "aws:userid": ({ requester }) => toValueList(requester?.id),
  "aws:username": ({ requester }) => toValueList(requester?.name),
  "s3:authtype": ({ request: { signature } }) =>
    signature.scheme === "anonymous" ? [] : [AUTH_TYPES[signature.via]],
  "s3:delimiter": parameter("delimiter"),
  "s3:if-match": header("if-match"),
  "s3:if-none-match": header("if-none-match"),
  "s3:max-keys": parameter("max-keys"),
  "s3:object-lock-legal-hold": lockHeader("legal-hold"),
  "s3:object-lock-mode": lockHeader("mode"),
  "s3:object-lock-remaining-retention-days": (context) =>
    lockHeader("retain-until-date")(context)
      .flatMap((date) => toValueList(parseTime(date)))
      .map((untilMs) => String(Math.ceil((untilMs - context.request.nowMs) / DAY_MS))),
  "s3:object-lock-retain-until-date": lockHeader("retain-until-date"),
  "s3:prefix": parameter("prefix"),
  "s3:requestobjecttagkeys": (context) => [...requestTags(context).keys()],
  "s3:signatureage": ({ request: { signature, nowMs } }) =>
    toValueList(signature.signedAtMs).map((signedAtMs) => String(nowMs - signedAtMs)),
  "s3:signatureversion": ({ request }) => SIGNATURE_VERSIONS[request.signature.scheme],
  "s3:versionid": parameter("versionId"),
  "s3:x-amz-copy-source": (context) =>
    toValueList(headerToParse(context, "x-amz-copy-source")).map(normalizeCopySource),
};

const HEADERS = [
  "x-amz-acl",
  "x-amz-content-sha256",
  "x-amz-grant-full-control",
  "x-amz-grant-read",
  "x-amz-grant-read-acp",
  "x-amz-grant-write",
  "x-amz-grant-write-acp",
  "x-amz-metadata-directive",
  "x-amz-object-ownership",
  "x-amz-server-side-encryption",
  "x-amz-server-side-encryption-aws-kms-key-id",
  "x-amz-server-side-encryption-customer-algorithm",
  "x-amz-storage-class",
  "x-amz-website-redirect-location",
];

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
      return (context) => toValueList(requestTags(context).get(tag));
    }
    return undefined;
  }
  if (ALWAYS_ABSENT_KEYS.includes(plain)) return NONE;
  const headerName = plain.slice("s3:".length);
  if (plain.startsWith("s3:") && HEADERS.includes(headerName)) return header(headerName);
  return Object.hasOwn(KEYS, plain) ? KEYS[plain] : undefined;
}

export function arnOf({ id, tenant }: Requester): string {
  return `arn:aws:iam::${tenant}:user/${tenant === "" ? id : id.slice(tenant.length + 1)}`;
}

function toValueList<T>(value: T | undefined): readonly T[] {
  return value === undefined ? [] : [value];
}

function header(name: string): KeyValues {
  return ({ request }) => toValueList(request.headers[name]);
}

function lockHeader(suffix: string): KeyValues {
  return ({ request: { lock, headers } }) =>
    toValueList((lock === undefined ? headers : lockHeaders(lock))[`x-amz-object-lock-${suffix}`]);
}

function parameter(name: string): KeyValues {
  return ({ request }) => toValueList(request.query.get(name));
}

function requestTags(context: ConditionContext): ReadonlyMap<string, string> {
  return context.request.tags ?? readQuery(headerToParse(context, "x-amz-tagging") ?? "");
}

const PARSE_STEPS_PER_BYTE = 4;

/** Returns a header that is parsed on every lookup, and charges the policy budget for it. */
function headerToParse({ request, budget }: ConditionContext, name: string): string | undefined {
  const value = request.headers[name];
  budget?.spend((value?.length ?? 0) * PARSE_STEPS_PER_BYTE);
  return value;
}

/** Normalizes x-amz-copy-source to the `bucket/key` form that policies use. */
function normalizeCopySource(value: string): string {
  const { bucket, key, tenant } = readCopySource(value);
  return tenant === undefined ? `${bucket}/${key}` : `${tenant}:${bucket}/${key}`;
}
