/** Parses, validates and writes lifecycle configuration XML. */

import { S3Error } from "../../../client/s3/protocol/s3-error.ts";
import { formatIsoTime, parseTime } from "../../../client/s3/protocol/timestamp.ts";
import {
  checkChildren,
  childrenNamed,
  malformedXml,
  optionalChild,
  optionalText,
  readXml,
  requiredText,
  type XmlElement,
  type XmlSource,
} from "../../../client/s3/protocol/xml-reader.ts";
import { optionalNode, type XmlNode } from "../../../client/s3/protocol/xml-writer.ts";
import { DAY_MS } from "../../../cluster/base/units.ts";
import {
  type LifecycleFilter,
  type LifecycleRule,
  type LifecycleTransition,
  MAX_LIFECYCLE_RULES,
  MAX_RULE_TRANSITIONS,
} from "./lifecycle.ts";
import { MAX_BUCKET_TAGS, readTag, tagXml, validateTags } from "./tagging.ts";

const MAX_ID_LENGTH = 255;
const MAX_DAYS = 2 ** 31 - 1;

export function readLifecycle(body: XmlSource): readonly LifecycleRule[] {
  return readLifecycleRules(readXml(body, "LifecycleConfiguration"));
}

export function readLifecycleRules(root: XmlElement): readonly LifecycleRule[] {
  checkChildren(root, "Rule");
  const elements = childrenNamed(root, "Rule");
  if (elements.length === 0 || elements.length > MAX_LIFECYCLE_RULES) {
    throw malformedXml(`The configuration must have between 1 and ${MAX_LIFECYCLE_RULES} rules.`);
  }
  const ids = elements.map((element) => optionalText(element, "ID") || undefined);
  const usedIds = new Set(ids.filter((id) => id !== undefined));
  if (usedIds.size < ids.filter((id) => id !== undefined).length) {
    throw invalid("Rule ID must be unique. Found same ID for more than one rule");
  }
  return elements.map((element, index) =>
    readRule(element, ids[index] ?? generateId(usedIds, index + 1)),
  );
}

/** Generates an ID for a rule that has none. */
function generateId(usedIds: Set<string>, from: number): string {
  let number = from;
  while (usedIds.has(`rule-${number}`)) number += 1;
  usedIds.add(`rule-${number}`);
  return `rule-${number}`;
}

const ACTIONS = ["Expiration", "NoncurrentVersionExpiration", "AbortIncompleteMultipartUpload"];
const TRANSITIONS = ["Transition", "NoncurrentVersionTransition"];

function readRule(rule: XmlElement, id: string): LifecycleRule {
  checkChildren(rule, "ID", "Status", "Prefix", "Filter", ...ACTIONS, ...TRANSITIONS);
  if (id.length > MAX_ID_LENGTH) {
    throw invalid(`ID length should not exceed allowed limit of ${MAX_ID_LENGTH}`);
  }
  const status = requiredText(rule, "Status");
  if (status !== "Enabled" && status !== "Disabled") {
    throw malformedXml("Status must be Enabled or Disabled.");
  }
  const [prefix, filter] = [optionalText(rule, "Prefix"), optionalChild(rule, "Filter")];
  if ((prefix === undefined) === (filter === undefined)) {
    throw malformedXml("A Rule must have exactly one of Filter and Prefix.");
  }
  const parsed: LifecycleRule = {
    id,
    isEnabled: status === "Enabled",
    filter: filter === undefined ? { prefix, tags: [] } : readFilter(filter),
    hasLegacyPrefix: filter === undefined,
    ...readExpiration(optionalChild(rule, "Expiration")),
    ...readNoncurrent(optionalChild(rule, "NoncurrentVersionExpiration")),
    abortDays: readAbort(optionalChild(rule, "AbortIncompleteMultipartUpload")),
    transitions: readTransitions(rule),
  };
  if (!parsed.transitions && !ACTIONS.some((name) => optionalChild(rule, name) !== undefined)) {
    throw new S3Error("InvalidRequest", "At least one action needs to be specified in a rule.");
  }
  checkFilterAllowed(parsed);
  return parsed;
}

/**
 * AWS requires multiple conditions to be inside an <And> element. Like RGW, this also accepts them
 * directly under <Filter>.
 */
export function readFilter(filter: XmlElement): LifecycleFilter {
  const conditions = ["Prefix", "Tag", "ObjectSizeGreaterThan", "ObjectSizeLessThan"];
  checkChildren(filter, ...conditions, "And");
  const and = optionalChild(filter, "And");
  if (and !== undefined) checkChildren(and, ...conditions);
  const parents = and === undefined ? [filter] : [filter, and];
  const texts = (name: string) => parents.flatMap((parent) => optionalText(parent, name) ?? []);
  const sizes = (name: string) => texts(name).map((text) => readInteger(text, name));
  const [greater, less] = [sizes("ObjectSizeGreaterThan"), sizes("ObjectSizeLessThan")];
  // The tags keep their order, because Terraform waits until it reads back what it sent.
  const tags = parents.flatMap((parent) => childrenNamed(parent, "Tag").map(readTag));
  validateTags(tags, MAX_BUCKET_TAGS);
  return {
    prefix: longestPrefix(texts("Prefix")),
    tags,
    sizeGreaterThan: greater.length === 0 ? undefined : Math.max(...greater),
    sizeLessThan: less.length === 0 ? undefined : Math.min(...less),
  };
}

/** All prefixes must match, so each must be a prefix of the longest. */
function longestPrefix(prefixes: readonly string[]): string | undefined {
  const longest = prefixes.toSorted((left, right) => right.length - left.length)[0];
  if (prefixes.every((prefix) => longest?.startsWith(prefix))) return longest;
  throw invalid("The filter has conflicting prefixes.");
}

function readExpiration(element: XmlElement | undefined) {
  if (element === undefined) return { removesDeleteMarkers: false };
  checkChildren(element, "Days", "Date", "ExpiredObjectDeleteMarker");
  const [days, date] = [optionalText(element, "Days"), optionalText(element, "Date")];
  const marker = optionalText(element, "ExpiredObjectDeleteMarker");
  const removesDeleteMarkers = marker === "true";
  if (marker === "false" && days === undefined && date === undefined)
    return { removesDeleteMarkers, hasEmptyExpiration: true };
  if ([days !== undefined, date !== undefined, removesDeleteMarkers].filter(Boolean).length !== 1) {
    throw malformedXml(
      "Expiration must have exactly one of Days, Date and ExpiredObjectDeleteMarker.",
    );
  }
  return {
    expirationDays: days === undefined ? undefined : readDays(days, "'Days' for Expiration"),
    expiresAtMs: date === undefined ? undefined : readDate(date),
    removesDeleteMarkers,
  };
}

function readNoncurrent(
  element: XmlElement | undefined,
): Pick<LifecycleRule, "noncurrentDays" | "retainedVersions"> {
  if (element === undefined) return {};
  checkChildren(element, "NoncurrentDays", "NewerNoncurrentVersions");
  const days = "'NoncurrentDays' for NoncurrentVersionExpiration";
  const retained = optionalText(element, "NewerNoncurrentVersions");
  return {
    noncurrentDays: readDays(requiredText(element, "NoncurrentDays"), days),
    retainedVersions:
      retained === undefined ? undefined : readInteger(retained, "NewerNoncurrentVersions"),
  };
}

function readAbort(element: XmlElement | undefined): number | undefined {
  if (element === undefined) return undefined;
  checkChildren(element, "DaysAfterInitiation");
  const days = "'DaysAfterInitiation' for AbortIncompleteMultipartUpload";
  return readDays(requiredText(element, "DaysAfterInitiation"), days);
}

function readTransitions(rule: XmlElement): LifecycleRule["transitions"] {
  const transitions = [
    ...childrenNamed(rule, "Transition").map(readTransition),
    ...childrenNamed(rule, "NoncurrentVersionTransition").map(readNoncurrentTransition),
  ];
  if (transitions.length > MAX_RULE_TRANSITIONS)
    throw invalid(`A rule can have at most ${MAX_RULE_TRANSITIONS} transitions.`);
  const targets = new Set(transitions.map((each) => `${each.isNoncurrent} ${each.storageClass}`));
  if (targets.size < transitions.length)
    throw invalid("'StorageClass' must be different for the transitions of a rule.");
  return transitions.length === 0 ? undefined : transitions;
}

function readTransition(element: XmlElement): LifecycleTransition {
  checkChildren(element, "Days", "Date", "StorageClass");
  const [days, date] = [optionalText(element, "Days"), optionalText(element, "Date")];
  if ((days === undefined) === (date === undefined))
    throw malformedXml("Transition must have exactly one of Days and Date.");
  return {
    storageClass: requiredText(element, "StorageClass"),
    isNoncurrent: false,
    days: days === undefined ? undefined : readInteger(days, "Days"),
    atMs: date === undefined ? undefined : readDate(date),
  };
}

function readNoncurrentTransition(element: XmlElement): LifecycleTransition {
  checkChildren(element, "NoncurrentDays", "NewerNoncurrentVersions", "StorageClass");
  const retained = optionalText(element, "NewerNoncurrentVersions");
  return {
    storageClass: requiredText(element, "StorageClass"),
    isNoncurrent: true,
    days: readInteger(requiredText(element, "NoncurrentDays"), "NoncurrentDays"),
    retainedVersions:
      retained === undefined ? undefined : readInteger(retained, "NewerNoncurrentVersions"),
  };
}

/** Multipart uploads and delete markers have no tags or size to filter on. */
function checkFilterAllowed({ filter, abortDays, removesDeleteMarkers }: LifecycleRule): void {
  const { tags, sizeGreaterThan, sizeLessThan } = filter;
  if (tags.length === 0 && sizeGreaterThan === undefined && sizeLessThan === undefined) return;
  const action =
    abortDays !== undefined
      ? "AbortIncompleteMultipartUpload"
      : removesDeleteMarkers && "ExpiredObjectDeleteMarker";
  if (!action) return;
  throw new S3Error(
    "InvalidRequest",
    `${action} cannot be specified with Tags or object size filters.`,
  );
}

function readDays(text: string, field: string): number {
  const days = text.trim().startsWith("-") ? 0 : readInteger(text, field);
  if (days > 0 && days <= MAX_DAYS) return days;
  throw invalid(`${field} action must be a positive integer`);
}

function readDate(text: string): number {
  const ms = parseTime(text);
  if (ms === undefined) throw malformedXml("Date must be in ISO 8601 format.");
  if (ms >= 0 && ms % DAY_MS === 0) return ms;
  throw invalid("'Date' must be at midnight GMT");
}

function readInteger(text: string, field: string): number {
  if (/^\d{1,15}$/.test(text.trim())) return Number(text);
  throw malformedXml(`${field} must be a non-negative integer.`);
}

function invalid(message: string): S3Error {
  return new S3Error("InvalidArgument", message);
}

export function lifecycleXml(rules: readonly LifecycleRule[]): XmlNode {
  return ["LifecycleConfiguration", rules.map(ruleXml)];
}

function ruleXml(rule: LifecycleRule): XmlNode {
  const { expirationDays, expiresAtMs, removesDeleteMarkers, noncurrentDays } = rule;
  const expiration = [
    ...optionalNode("Days", expirationDays),
    ...optionalNode("Date", expiresAtMs === undefined ? undefined : formatIsoTime(expiresAtMs)),
    ...optionalNode("ExpiredObjectDeleteMarker", removesDeleteMarkers ? "true" : undefined),
    ...optionalNode("ExpiredObjectDeleteMarker", rule.hasEmptyExpiration ? "false" : undefined),
  ];
  const noncurrent = [
    ...optionalNode("NoncurrentDays", noncurrentDays),
    ...optionalNode("NewerNoncurrentVersions", rule.retainedVersions),
  ];
  const abort = optionalNode("DaysAfterInitiation", rule.abortDays);
  const content: readonly XmlNode[] = [
    ["ID", rule.id],
    rule.hasLegacyPrefix ? ["Prefix", rule.filter.prefix ?? ""] : filterXml(rule.filter),
    ["Status", rule.isEnabled ? "Enabled" : "Disabled"],
    ...(rule.transitions ?? []).map(transitionXml),
    ...optionalNode("Expiration", unlessEmpty(expiration)),
    ...optionalNode("NoncurrentVersionExpiration", unlessEmpty(noncurrent)),
    ...optionalNode("AbortIncompleteMultipartUpload", unlessEmpty(abort)),
  ];
  return ["Rule", content];
}

function transitionXml(transition: LifecycleTransition): XmlNode {
  const { storageClass, isNoncurrent, days, atMs, retainedVersions } = transition;
  const content: readonly XmlNode[] = [
    ...optionalNode(isNoncurrent ? "NoncurrentDays" : "Days", days),
    ...optionalNode("Date", atMs === undefined ? undefined : formatIsoTime(atMs)),
    ...optionalNode("NewerNoncurrentVersions", retainedVersions),
    ["StorageClass", storageClass],
  ];
  return [isNoncurrent ? "NoncurrentVersionTransition" : "Transition", content];
}

function filterXml({ prefix, tags, sizeGreaterThan, sizeLessThan }: LifecycleFilter): XmlNode {
  const conditions = [
    ...optionalNode("Prefix", prefix),
    ...tags.map(tagXml),
    ...optionalNode("ObjectSizeGreaterThan", sizeGreaterThan),
    ...optionalNode("ObjectSizeLessThan", sizeLessThan),
  ];
  return ["Filter", conditions.length > 1 ? [["And", conditions]] : conditions];
}

function unlessEmpty(content: readonly XmlNode[]): readonly XmlNode[] | undefined {
  return content.length === 0 ? undefined : content;
}
