/** Lifecycle rules as documents, with what S3 refuses. */

import {
  all,
  checkChildren,
  malformedXml,
  only,
  onlyText,
  optional,
  optionalText,
  readXml,
  type XmlElement,
  type XmlSource,
} from "../xml/xml-reader.ts";
import { given, type XmlNode } from "../xml/xml-writer.ts";
import { type LifecycleFilter, type LifecycleRule, RULES_MAX } from "./lifecycle.ts";
import { S3Error } from "./s3-error.ts";
import { BUCKET_TAGS_MAX, checkedTags, readTag, tagXml } from "./tagging.ts";
import { DAY_MS, isoTime, readTime } from "./timestamp.ts";

const ID_LENGTH_MAX = 255;
const DAYS_MAX = 2 ** 31 - 1;

export function readLifecycle(body: XmlSource): readonly LifecycleRule[] {
  const root = readXml(body, "LifecycleConfiguration");
  checkChildren(root, "Rule");
  const elements = all(root, "Rule");
  if (elements.length === 0 || elements.length > RULES_MAX) {
    throw malformedXml(`It does not have between 1 and ${RULES_MAX} rules.`);
  }
  const ids = elements.map((element) => optionalText(element, "ID") || undefined);
  const taken = new Set(ids.filter((id) => id !== undefined));
  if (taken.size < ids.filter((id) => id !== undefined).length) {
    throw invalid("Rule ID must be unique. Found same ID for more than one rule");
  }
  return elements.map((element, index) =>
    readRule(element, ids[index] ?? freeId(taken, index + 1)),
  );
}

/** Clients name a rule by its id, so one that came without gets one. */
function freeId(taken: Set<string>, from: number): string {
  let number = from;
  while (taken.has(`rule-${number}`)) number += 1;
  taken.add(`rule-${number}`);
  return `rule-${number}`;
}

const ACTIONS = ["Expiration", "NoncurrentVersionExpiration", "AbortIncompleteMultipartUpload"];
const TRANSITIONS = ["Transition", "NoncurrentVersionTransition"];

function readRule(rule: XmlElement, id: string): LifecycleRule {
  checkChildren(rule, "ID", "Status", "Prefix", "Filter", ...ACTIONS, ...TRANSITIONS);
  if (id.length > ID_LENGTH_MAX) {
    throw invalid(`ID length should not exceed allowed limit of ${ID_LENGTH_MAX}`);
  }
  const status = onlyText(rule, "Status");
  if (status !== "Enabled" && status !== "Disabled") {
    throw malformedXml("Status is neither Enabled nor Disabled.");
  }
  const [prefix, filter] = [optionalText(rule, "Prefix"), optional(rule, "Filter")];
  if ((prefix === undefined) === (filter === undefined)) {
    throw malformedXml("A Rule has either a Filter or a Prefix.");
  }
  const read: LifecycleRule = {
    id,
    isEnabled: status === "Enabled",
    filter: filter === undefined ? { prefix, tags: [] } : readFilter(filter),
    hasOldForm: filter === undefined,
    ...readExpiration(optional(rule, "Expiration")),
    ...readNoncurrent(optional(rule, "NoncurrentVersionExpiration")),
    abortDays: readAbort(optional(rule, "AbortIncompleteMultipartUpload")),
  };
  checkTransitions(rule);
  if (!ACTIONS.some((name) => optional(rule, name) !== undefined)) {
    throw new S3Error("InvalidRequest", "At least one action needs to be specified in a rule.");
  }
  checkFilterFits(read);
  return read;
}

/** AWS wants several conditions inside And. Ceph's gateway takes them side by side too, and clients of both rely on it. */
function readFilter(filter: XmlElement): LifecycleFilter {
  const conditions = ["Prefix", "Tag", "ObjectSizeGreaterThan", "ObjectSizeLessThan"];
  checkChildren(filter, ...conditions, "And");
  const and = optional(filter, "And");
  if (and !== undefined) checkChildren(and, ...conditions);
  const places = and === undefined ? [filter] : [filter, and];
  const texts = (name: string) => places.flatMap((place) => optionalText(place, name) ?? []);
  const sizes = (name: string) => texts(name).map((text) => wholeNumber(text, name));
  const [greater, less] = [sizes("ObjectSizeGreaterThan"), sizes("ObjectSizeLessThan")];
  return {
    prefix: longestPrefix(texts("Prefix")),
    tags: checkedTags(
      places.flatMap((place) => all(place, "Tag").map(readTag)),
      BUCKET_TAGS_MAX,
    ),
    sizeGreaterThan: greater.length === 0 ? undefined : Math.max(...greater),
    sizeLessThan: less.length === 0 ? undefined : Math.min(...less),
  };
}

/** If the longest does not begin with all others, no key has them all. */
function longestPrefix(prefixes: readonly string[]): string | undefined {
  const longest = prefixes.toSorted((left, right) => right.length - left.length)[0];
  if (prefixes.every((prefix) => longest?.startsWith(prefix))) return longest;
  throw invalid("The prefixes of a filter exclude each other.");
}

type Expiration = Pick<LifecycleRule, "expirationDays" | "expirationMs" | "removesDeleteMarkers">;

function readExpiration(element: XmlElement | undefined): Expiration {
  if (element === undefined) return { removesDeleteMarkers: false };
  checkChildren(element, "Days", "Date", "ExpiredObjectDeleteMarker");
  const [days, date] = [optionalText(element, "Days"), optionalText(element, "Date")];
  const removesDeleteMarkers = optionalText(element, "ExpiredObjectDeleteMarker") === "true";
  if ([days !== undefined, date !== undefined, removesDeleteMarkers].filter(Boolean).length !== 1) {
    throw malformedXml("An Expiration has one of Days, Date and ExpiredObjectDeleteMarker.");
  }
  return {
    expirationDays: days === undefined ? undefined : readDays(days, "'Days' for Expiration"),
    expirationMs: date === undefined ? undefined : readDate(date),
    removesDeleteMarkers,
  };
}

function readNoncurrent(
  element: XmlElement | undefined,
): Pick<LifecycleRule, "noncurrentDays" | "noncurrentKept"> {
  if (element === undefined) return {};
  checkChildren(element, "NoncurrentDays", "NewerNoncurrentVersions");
  const days = "'NoncurrentDays' for NoncurrentVersionExpiration";
  const kept = optionalText(element, "NewerNoncurrentVersions");
  return {
    noncurrentDays: readDays(onlyText(element, "NoncurrentDays"), days),
    noncurrentKept: kept === undefined ? undefined : wholeNumber(kept, "NewerNoncurrentVersions"),
  };
}

function readAbort(element: XmlElement | undefined): number | undefined {
  if (element === undefined) return undefined;
  checkChildren(element, "DaysAfterInitiation");
  const days = "'DaysAfterInitiation' for AbortIncompleteMultipartUpload";
  return readDays(onlyText(element, "DaysAfterInitiation"), days);
}

/** There is nowhere to move an object to. What is wrong even so is said first. */
function checkTransitions(rule: XmlElement): void {
  const transitions = TRANSITIONS.flatMap((name) => all(rule, name));
  for (const transition of transitions) {
    const date = optionalText(transition, "Date");
    if (date !== undefined) readDate(date);
    only(transition, "StorageClass");
  }
  if (transitions.length === 0) return;
  throw new S3Error("NotImplemented", "There is no storage class that objects could move to.");
}

/** An upload has neither tags nor a size, and neither has a delete marker. */
function checkFilterFits({ filter, abortDays, removesDeleteMarkers }: LifecycleRule): void {
  const { tags, sizeGreaterThan, sizeLessThan } = filter;
  if (tags.length === 0 && sizeGreaterThan === undefined && sizeLessThan === undefined) return;
  const action =
    abortDays !== undefined
      ? "AbortIncompleteMultipartUpload"
      : removesDeleteMarkers && "ExpiredObjectDeleteMarker";
  if (!action) return;
  throw new S3Error("InvalidRequest", `${action} cannot be specified with tags or sizes.`);
}

function readDays(text: string, what: string): number {
  const days = text.trim().startsWith("-") ? 0 : wholeNumber(text, what);
  if (days > 0 && days <= DAYS_MAX) return days;
  throw invalid(`${what} action must be a positive integer`);
}

function readDate(text: string): number {
  const ms = readTime(text);
  if (ms === undefined) throw malformedXml("A Date is not in the ISO 8601 format.");
  if (ms >= 0 && ms % DAY_MS === 0) return ms;
  throw invalid("'Date' must be at midnight GMT");
}

function wholeNumber(text: string, what: string): number {
  if (/^\d{1,15}$/.test(text.trim())) return Number(text);
  throw malformedXml(`${what} is no number.`);
}

function invalid(message: string): S3Error {
  return new S3Error("InvalidArgument", message);
}

export function lifecycleXml(rules: readonly LifecycleRule[]): XmlNode {
  return ["LifecycleConfiguration", rules.map(ruleXml)];
}

function ruleXml(rule: LifecycleRule): XmlNode {
  const { expirationDays, expirationMs, removesDeleteMarkers, noncurrentDays } = rule;
  const expiration = [
    ...given("Days", expirationDays),
    ...given("Date", expirationMs === undefined ? undefined : isoTime(expirationMs)),
    ...given("ExpiredObjectDeleteMarker", removesDeleteMarkers ? "true" : undefined),
  ];
  const noncurrent = [
    ...given("NoncurrentDays", noncurrentDays),
    ...given("NewerNoncurrentVersions", rule.noncurrentKept),
  ];
  const abort = given("DaysAfterInitiation", rule.abortDays);
  const content: readonly XmlNode[] = [
    ["ID", rule.id],
    rule.hasOldForm ? ["Prefix", rule.filter.prefix ?? ""] : filterXml(rule.filter),
    ["Status", rule.isEnabled ? "Enabled" : "Disabled"],
    ...given("Expiration", unlessEmpty(expiration)),
    ...given("NoncurrentVersionExpiration", unlessEmpty(noncurrent)),
    ...given("AbortIncompleteMultipartUpload", unlessEmpty(abort)),
  ];
  return ["Rule", content];
}

function filterXml({ prefix, tags, sizeGreaterThan, sizeLessThan }: LifecycleFilter): XmlNode {
  const conditions = [
    ...given("Prefix", prefix),
    ...tags.map(tagXml),
    ...given("ObjectSizeGreaterThan", sizeGreaterThan),
    ...given("ObjectSizeLessThan", sizeLessThan),
  ];
  return ["Filter", conditions.length > 1 ? [["And", conditions]] : conditions];
}

function unlessEmpty(content: readonly XmlNode[]): readonly XmlNode[] | undefined {
  return content.length === 0 ? undefined : content;
}
