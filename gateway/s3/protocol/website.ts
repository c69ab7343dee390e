/** Static website hosting: the bucket's configuration, its routing rules and the host names. */

import { invalidArgument } from "../../../client/s3/protocol/s3-error.ts";
import { decodeUri, invalidUri } from "../../../client/s3/protocol/uri.ts";
import {
  checkChildren,
  childrenNamed,
  malformedXml,
  optionalChild,
  optionalText,
  readXml,
  requiredChild,
  requiredText,
  type XmlElement,
  type XmlSource,
} from "../../../client/s3/protocol/xml-reader.ts";
import { optionalNode, type XmlNode } from "../../../client/s3/protocol/xml-writer.ts";
import { list, optional, record, str, type TypeOf, u16 } from "../../../cluster/wire/codec.ts";
import { versioned } from "../../../cluster/wire/versioned.ts";
import { checkBucketName, checkKey } from "./names.ts";
import type { HttpRequest } from "./request.ts";
import { findHostBucket, type Route } from "./route.ts";

export const MAX_WEBSITE_BYTES = 128 << 10;
const MAX_ROUTING_RULES = 50;
const HOST_NAME = /^[\w.-]{1,253}(?::\d{1,5})?$/;

const redirect = record({
  protocol: optional(str),
  host: optional(str),
  /** Replaces the prefix that the rule's condition matched. */
  keyPrefix: optional(str),
  /** Replaces the whole key. */
  key: optional(str),
  status: optional(u16),
});
export type Redirect = TypeOf<typeof redirect>;

const routingRule = record({ prefix: optional(str), errorStatus: optional(u16), redirect });
export type RoutingRule = TypeOf<typeof routingRule>;

/** Has either `redirectAll` alone, or `indexSuffix`. */
export const storedWebsite = versioned(
  1,
  record({
    redirectAll: optional(redirect),
    indexSuffix: optional(str),
    errorKey: optional(str),
    rules: list(routingRule, { max: MAX_ROUTING_RULES }),
  }),
);
export type Website = TypeOf<typeof storedWebsite>;

/**
 * Returns the route of a request to `bucket.domain` or `tenant_bucket.domain`, and undefined for
 * any other host. A website ignores the query.
 */
export function routeWebsite(
  { method, rawPath, headers: { host = "" } }: HttpRequest,
  domain: string,
): Route | undefined {
  // This runs on every request, so rule out most hosts without parsing them.
  if (host.length <= domain.length) return undefined;
  const hostBucket = findHostBucket(host, [domain]);
  if (hostBucket === undefined) return undefined;
  const separator = hostBucket.lastIndexOf("_");
  const bucket = hostBucket.slice(separator + 1);
  checkBucketName(bucket);
  if (!rawPath.startsWith("/")) throw invalidUri();
  const key = decodeUri(rawPath.slice(1));
  if (key !== "") checkKey(key);
  const operation =
    method === "OPTIONS" ? "Preflight" : method === "HEAD" ? "HeadObject" : "GetObject";
  const tenant = hostBucket.slice(0, Math.max(0, separator));
  return { operation, bucket, tenant, key, hostBucket, query: new Map() };
}

/** The inverse of `routeWebsite`. The website has the scheme and port of the S3 endpoint. */
export function formatWebsiteUrl(
  endpoint: string,
  { tenant, name }: { readonly tenant: string; readonly name: string },
  domain: string,
): string {
  const { protocol, port } = new URL(endpoint);
  return `${protocol}//${tenant && `${tenant}_`}${name}.${domain}${port && `:${port}`}/`;
}

/** Finds the first rule for a key, before the lookup or, with `errorStatus`, after it failed. */
export function findRule(
  { rules }: Website,
  key: string,
  errorStatus?: number,
): RoutingRule | undefined {
  return rules.find(
    (rule) => rule.errorStatus === errorStatus && key.startsWith(rule.prefix ?? ""),
  );
}

export function readWebsite(body: XmlSource): Website {
  const root = readXml(body, "WebsiteConfiguration");
  const all = optionalChild(root, "RedirectAllRequestsTo");
  if (all !== undefined) {
    checkChildren(root, "RedirectAllRequestsTo");
    checkChildren(all, "HostName", "Protocol");
    requiredChild(all, "HostName");
    return { redirectAll: readRedirect(all), rules: [] };
  }
  checkChildren(root, "IndexDocument", "ErrorDocument", "RoutingRules");
  const indexSuffix = readKey(requiredChild(root, "IndexDocument"), "Suffix");
  if (indexSuffix.includes("/")) {
    throw invalidArgument("Suffix", indexSuffix, "The index document must not contain a slash.");
  }
  const errorDocument = optionalChild(root, "ErrorDocument");
  const rules = optionalChild(root, "RoutingRules");
  return {
    indexSuffix,
    errorKey: errorDocument && readKey(errorDocument, "Key"),
    rules: rules === undefined ? [] : readRules(rules),
  };
}

function readKey(parent: XmlElement, name: string): string {
  checkChildren(parent, name);
  const key = requiredText(parent, name);
  if (key === "") throw invalidArgument(name, key, `${parent.name} must not be empty.`);
  checkKey(key);
  return key;
}

function readRules(parent: XmlElement): RoutingRule[] {
  checkChildren(parent, "RoutingRule");
  const rules = childrenNamed(parent, "RoutingRule");
  if (rules.length === 0 || rules.length > MAX_ROUTING_RULES) {
    throw malformedXml(`RoutingRules must have between 1 and ${MAX_ROUTING_RULES} rules.`);
  }
  return rules.map((rule) => {
    checkChildren(rule, "Condition", "Redirect");
    const condition = optionalChild(rule, "Condition");
    if (condition) checkChildren(condition, "KeyPrefixEquals", "HttpErrorCodeReturnedEquals");
    return {
      prefix: condition && optionalText(condition, "KeyPrefixEquals"),
      errorStatus: condition && readStatus(condition, "HttpErrorCodeReturnedEquals", /^4\d\d$/),
      redirect: readRedirect(requiredChild(rule, "Redirect")),
    };
  });
}

function readRedirect(element: XmlElement): Redirect {
  const keyField = optionalChild(element, "ReplaceKeyWith")?.name ?? "ReplaceKeyPrefixWith";
  checkChildren(element, "Protocol", "HostName", "HttpRedirectCode", keyField);
  if (element.children.length === 0) throw malformedXml("Redirect must not be empty.");
  const [protocol, host] = [optionalText(element, "Protocol"), optionalText(element, "HostName")];
  if (protocol !== undefined && protocol !== "http" && protocol !== "https") {
    throw invalidArgument("Protocol", protocol, "The protocol must be http or https.");
  }
  if (host !== undefined && !HOST_NAME.test(host)) {
    throw invalidArgument("HostName", host, "Expected a host name with an optional port.");
  }
  return {
    protocol,
    host,
    keyPrefix: optionalText(element, "ReplaceKeyPrefixWith"),
    key: optionalText(element, "ReplaceKeyWith"),
    status: readStatus(element, "HttpRedirectCode", /^30[12378]$/),
  };
}

function readStatus(parent: XmlElement, name: string, allowed: RegExp): number | undefined {
  const text = optionalText(parent, name);
  if (text === undefined) return undefined;
  if (allowed.test(text)) return Number(text);
  throw invalidArgument(name, text, `This status is not supported in ${name}.`);
}

export function websiteXml({ redirectAll, indexSuffix, errorKey, rules }: Website): XmlNode {
  const content = [
    ...nonEmpty("RedirectAllRequestsTo", redirectAll ? redirectXml(redirectAll) : []),
    ...nonEmpty("IndexDocument", optionalNode("Suffix", indexSuffix)),
    ...nonEmpty("ErrorDocument", optionalNode("Key", errorKey)),
    ...nonEmpty("RoutingRules", rules.map(ruleXml)),
  ];
  return ["WebsiteConfiguration", content];
}

function ruleXml({ prefix, errorStatus, redirect }: RoutingRule): XmlNode {
  const condition = [
    ...optionalNode("HttpErrorCodeReturnedEquals", errorStatus?.toString()),
    ...optionalNode("KeyPrefixEquals", prefix),
  ];
  return [
    "RoutingRule",
    [...nonEmpty("Condition", condition), ["Redirect", redirectXml(redirect)]],
  ];
}

function redirectXml({ protocol, host, keyPrefix, key, status }: Redirect): XmlNode[] {
  return [
    ...optionalNode("HostName", host),
    ...optionalNode("HttpRedirectCode", status?.toString()),
    ...optionalNode("Protocol", protocol),
    ...optionalNode("ReplaceKeyPrefixWith", keyPrefix),
    ...optionalNode("ReplaceKeyWith", key),
  ];
}

function nonEmpty(name: string, children: readonly XmlNode[]): XmlNode[] {
  return children.length === 0 ? [] : [[name, children]];
}
