/** A bucket's notification configuration as XML. It is validated as Amazon S3 validates it. */

import { invalidArgument, S3Error } from "../../../client/s3/protocol/s3-error.ts";
import {
  checkChildren,
  childrenNamed,
  leafText,
  malformedXml,
  optionalChild,
  optionalText,
  readXml,
  requiredText,
  type XmlElement,
  type XmlSource,
} from "../../../client/s3/protocol/xml-reader.ts";
import { fieldsXml, type XmlNode } from "../../../client/s3/protocol/xml-writer.ts";
import {
  coversEventType,
  EVENT_TYPES,
  MAX_NOTIFICATION_RULES,
  type NotificationRule,
} from "../../store/notification-rules.ts";

export const MAX_NOTIFICATION_BYTES = 256 << 10;
const MAX_ID_LENGTH = 255;
const MAX_FILTER_LENGTH = 1_024;
const UNSUPPORTED = ["CloudFunctionConfiguration", "EventBridgeConfiguration"];
/** The region and the account may be anything, because some tools require them. */
const ARN = /^arn:aws:(sns|sqs):[\w-]{0,64}:\w{0,64}:(\w[\w-]{0,63})$/;

/** A rule whose webhook has not been looked up yet. */
export interface RequestedRule extends Omit<NotificationRule, "webhook"> {
  readonly webhookName: string;
}

/** `newId` supplies the ID of a rule that has none. */
export function readNotification(body: XmlSource, newId: () => string): readonly RequestedRule[] {
  const root = readXml(body, "NotificationConfiguration");
  const unsupported = root.children.find(({ name }) => UNSUPPORTED.includes(name));
  if (unsupported !== undefined) {
    const message = `${unsupported.name} is not implemented. Name a webhook in a TopicConfiguration.`;
    throw new S3Error("NotImplemented", message);
  }
  checkChildren(root, "TopicConfiguration", "QueueConfiguration");
  if (root.children.length > MAX_NOTIFICATION_RULES) {
    throw malformedXml(`A bucket can have at most ${MAX_NOTIFICATION_RULES} notification rules.`);
  }
  const rules = root.children.map((element) => readRule(element, newId));
  checkDistinct(rules);
  return rules;
}

function readRule(rule: XmlElement, newId: () => string): RequestedRule {
  const isTopic = rule.name === "TopicConfiguration";
  const destination = isTopic ? "Topic" : "Queue";
  checkChildren(rule, "Id", destination, "Event", "Filter");
  const id = optionalText(rule, "Id") || newId();
  if (id.length > MAX_ID_LENGTH) {
    throw invalidArgument("Id", id, `The ID must not be longer than ${MAX_ID_LENGTH} characters.`);
  }
  const arn = requiredText(rule, destination);
  const expected = isTopic ? "sns" : "sqs";
  const [, service, webhookName] = ARN.exec(arn) ?? [];
  if (service !== expected || webhookName === undefined) {
    const message = `The ARN must have the form arn:aws:${expected}:::WEBHOOK.`;
    throw invalidArgument(destination, arn, message);
  }
  const events = [...new Set(childrenNamed(rule, "Event").map(readEvent))];
  if (events.length === 0) throw malformedXml(`${rule.name} is missing Event.`);
  return { id, arn, webhookName, events, ...readFilter(optionalChild(rule, "Filter")) };
}

function readEvent(element: XmlElement): string {
  const text = leafText(element);
  const pattern = text.startsWith("s3:") ? text.slice("s3:".length) : "";
  if (EVENT_TYPES.some((type) => coversEventType(pattern, type))) return pattern;
  throw invalidArgument("Event", text, "The event is not supported for notifications.");
}

function readFilter(filter: XmlElement | undefined): Pick<NotificationRule, "prefix" | "suffix"> {
  if (filter === undefined) return {};
  checkChildren(filter, "S3Key");
  const key = optionalChild(filter, "S3Key");
  if (key === undefined) return {};
  checkChildren(key, "FilterRule");
  const found: Partial<Record<"prefix" | "suffix", NotificationRule["prefix"]>> = {};
  for (const rule of key.children) {
    checkChildren(rule, "Name", "Value");
    const name = requiredText(rule, "Name").toLowerCase();
    if (name !== "prefix" && name !== "suffix") {
      throw invalidArgument("Name", name, "A filter rule's name must be either prefix or suffix.");
    }
    if (name in found) {
      throw invalidArgument("Name", name, `A filter cannot have more than one ${name} rule.`);
    }
    const written = requiredText(rule, "Value");
    found[name] = { written, text: decodeFilterValue(written) };
  }
  return found;
}

/** Filter values are URL-encoded like the keys in events, with "+" for a space. */
function decodeFilterValue(written: string): string {
  if (written.length > MAX_FILTER_LENGTH) {
    const message = `A filter value must not be longer than ${MAX_FILTER_LENGTH} characters.`;
    throw invalidArgument("Value", written, message);
  }
  try {
    return decodeURIComponent(written.replaceAll("+", " "));
  } catch (cause) {
    throw notEncodedError(written, cause);
  }
}

function notEncodedError(value: string, cause: unknown): S3Error {
  const details = { ArgumentName: "Value", ArgumentValue: value };
  return new S3Error("InvalidArgument", "A filter value must be URL-encoded.", { cause, details });
}

/** Rejects two rules that have the same ID, or that could match the same event. */
function checkDistinct(rules: readonly RequestedRule[]): void {
  const expanded = rules.map(({ id, events, prefix, suffix }) => ({
    id,
    prefix: prefix?.text ?? "",
    suffix: suffix?.text ?? "",
    types: EVENT_TYPES.filter((type) => events.some((pattern) => coversEventType(pattern, type))),
  }));
  for (const [index, { id, prefix, suffix, types }] of expanded.entries()) {
    for (const other of expanded.slice(0, index)) {
      if (other.id === id) throw invalidArgument("Id", id, "Two rules have the same ID.");
      const overlaps =
        types.some((type) => other.types.includes(type)) &&
        (prefix.startsWith(other.prefix) || other.prefix.startsWith(prefix)) &&
        (suffix.endsWith(other.suffix) || other.suffix.endsWith(suffix));
      if (!overlaps) continue;
      const message = `Rules ${other.id} and ${id} overlap: they have an event type in common, and a key can match both filters.`;
      throw invalidArgument("Id", id, message);
    }
  }
}

export function notificationXml(rules: readonly Omit<NotificationRule, "webhook">[]): XmlNode {
  return ["NotificationConfiguration", rules.map(ruleXml)];
}

function ruleXml({ id, arn, events, prefix, suffix }: Omit<NotificationRule, "webhook">): XmlNode {
  const destination = arn.startsWith("arn:aws:sns:") ? "Topic" : "Queue";
  const filters = Object.entries({ Prefix: prefix, Suffix: suffix }).flatMap(
    ([Name, value]): XmlNode[] =>
      value === undefined ? [] : [["FilterRule", fieldsXml({ Name, Value: value.written })]],
  );
  return [
    `${destination}Configuration`,
    [
      ...fieldsXml({ Id: id, [destination]: arn }),
      ...events.map((event): XmlNode => ["Event", `s3:${event}`]),
      ...fieldsXml({ Filter: filters.length === 0 ? undefined : [["S3Key", filters]] }),
    ],
  ];
}
