/**
 * What conditions of policies can ask about a request. Each key gives the values that it has in this request: none where the
 * request does not say, several for the keys of tags.
 */

import type { User } from "../../users/user.ts";
import { readCopySource } from "../protocol/copy-source.ts";
import { type Query, readQuery } from "../protocol/uri.ts";
import type { PolicyBudget } from "./policy-budget.ts";

export type Requester = Pick<User, "id" | "name" | "tenant">;

export interface SignatureFacts {
  readonly scheme: "v4" | "v2" | "anonymous";
  readonly via: "header" | "query" | "form";
  /** When the client signed, by its own account; undefined for anonymous requests. */
  readonly signedMs: number | undefined;
}

export interface RequestFacts {
  /** As HttpRequest has them; the fields of a POST form stand for the headers of the same meaning. */
  readonly headers: Readonly<Record<string, string | undefined>>;
  readonly query: Query;
  readonly remoteAddress: string;
  readonly isSecure: boolean;
  readonly nowMs: number;
  readonly signature: SignatureFacts;
  /** Those that a body or a form puts on the object; a header is read here. */
  readonly tags?: ReadonlyMap<string, string>;
}

export interface ConditionFacts {
  readonly requester: Requester | undefined;
  readonly request: RequestFacts;
  /** Set by evaluatePolicy for the duration of one evaluation. */
  readonly budget?: PolicyBudget;
  /** Asked for only by conditions on them. */
  readonly objectTags?: (() => ReadonlyMap<string, string>) | undefined;
}

export type KeyValues = (facts: ConditionFacts) => readonly string[];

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
  "aws:userid": ({ requester }) => present(requester?.id),
  "aws:username": ({ requester }) => present(requester?.name),
  "s3:authtype": ({ request: { signature } }) =>
    signature.scheme === "anonymous" ? [] : [AUTH_TYPES[signature.via]],
  "s3:delimiter": parameter("delimiter"),
  "s3:if-match": header("if-match"),
  "s3:if-none-match": header("if-none-match"),
  "s3:max-keys": parameter("max-keys"),
  "s3:object-lock-legal-hold": header("x-amz-object-lock-legal-hold"),
  "s3:object-lock-mode": header("x-amz-object-lock-mode"),
  "s3:object-lock-retain-until-date": header("x-amz-object-lock-retain-until-date"),
  "s3:prefix": parameter("prefix"),
  "s3:requestobjecttagkeys": (facts) => [...requestTags(facts).keys()],
  "s3:signatureage": ({ request: { signature, nowMs } }) =>
    present(signature.signedMs).map((signedMs) => String(nowMs - signedMs)),
  "s3:signatureversion": ({ request }) => SIGNATURE_VERSIONS[request.signature.scheme],
  "s3:versionid": parameter("versionId"),
  "s3:x-amz-copy-source": (facts) =>
    present(headerToParse(facts, "x-amz-copy-source")).map(copySourceOf),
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

/** They are about things that are not here, such as a VPC, and so no request has them: just what AWS finds without such a thing. */
const ABSENT = [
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

/** Undefined if there is no such key. Capitals do not matter, but in tags. */
export function conditionKey(name: string): KeyValues | undefined {
  const [, tag] = /^[^/]*\/(.+)$/s.exec(name) ?? [];
  const plain = tag === undefined ? name.toLowerCase() : name.slice(0, -tag.length).toLowerCase();
  if (tag !== undefined) {
    if (plain === "s3:existingobjecttag/")
      return ({ objectTags }) => present(objectTags?.().get(tag));
    if (plain === "s3:requestobjecttag/") {
      return (facts) => present(requestTags(facts).get(tag));
    }
    return undefined;
  }
  if (ABSENT.includes(plain)) return NONE;
  const headerName = plain.slice("s3:".length);
  if (plain.startsWith("s3:") && HEADERS.includes(headerName)) return header(headerName);
  return Object.hasOwn(KEYS, plain) ? KEYS[plain] : undefined;
}

export function arnOf({ id, tenant }: Requester): string {
  return `arn:aws:iam::${tenant}:user/${tenant === "" ? id : id.slice(tenant.length + 1)}`;
}

function present<T>(value: T | undefined): readonly T[] {
  return value === undefined ? [] : [value];
}

function header(name: string): KeyValues {
  return ({ request }) => present(request.headers[name]);
}

function parameter(name: string): KeyValues {
  return ({ request }) => present(request.query.get(name));
}

function requestTags(facts: ConditionFacts): ReadonlyMap<string, string> {
  return facts.request.tags ?? readQuery(headerToParse(facts, "x-amz-tagging") ?? "");
}

const PARSE_STEPS_PER_BYTE = 4;

/** Returns a header that is parsed on every lookup, and charges the policy budget for that. */
function headerToParse({ request, budget }: ConditionFacts, name: string): string | undefined {
  const value = request.headers[name];
  budget?.spend((value?.length ?? 0) * PARSE_STEPS_PER_BYTE);
  return value;
}

/** Clients write it with and without a slash in front, and encoded as they like: policies say bucket/key. */
function copySourceOf(value: string): string {
  const { bucket, key, tenant } = readCopySource(value);
  return tenant === undefined ? `${bucket}/${key}` : `${tenant}:${bucket}/${key}`;
}
