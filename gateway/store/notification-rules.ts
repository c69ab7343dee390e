/**
 * A bucket's notification rules, and the choice of the event that a mutation must record.
 *
 * The rules are a fenced setting, so a mutation commits only with the event that the current rules
 * require (invariants G1 and G17). Rules never overlap, so a mutation has at most one event.
 */
import type {
  KeyMutation,
  VersionRole,
  VersionSelector,
} from "../../client/class/bucket-index/index-class.ts";
import { type NewEvent, webhookRef } from "../../client/class/bucket-index/index-values.ts";
import { list, optional, record, str, type TypeOf } from "../../cluster/wire/codec.ts";
import { versioned } from "../../cluster/wire/versioned.ts";
import type { BucketName, BucketRecord } from "./bucket-record.ts";

/** The S3 event types that Kelp emits. */
export const EVENT_TYPES = [
  "ObjectCreated:Put",
  "ObjectCreated:Post",
  "ObjectCreated:Copy",
  "ObjectCreated:CompleteMultipartUpload",
  "ObjectRemoved:Delete",
  "ObjectRemoved:DeleteMarkerCreated",
  "ObjectTagging:Put",
  "ObjectTagging:Delete",
  "ObjectAcl:Put",
  "LifecycleExpiration:Delete",
  "LifecycleExpiration:DeleteMarkerCreated",
] as const;
export type EventType = (typeof EVENT_TYPES)[number];

export const MAX_NOTIFICATION_RULES = 100;

const notificationRule = record({
  id: str,
  /** The destination as the client wrote it. */
  arn: str,
  webhook: webhookRef,
  /** Event types, or groups such as "ObjectCreated:*". */
  events: list(str, { max: 2 * EVENT_TYPES.length }),
  /** `written` is URL-encoded, as the client wrote it. `text` is compared with keys. */
  prefix: optional(record({ written: str, text: str })),
  suffix: optional(record({ written: str, text: str })),
});
export type NotificationRule = TypeOf<typeof notificationRule>;
export const storedNotification = versioned(
  1,
  list(notificationRule, { max: MAX_NOTIFICATION_RULES }),
);

/** The fields of an event that describe the request that caused it. */
export interface RequestDetails {
  /** The requester's user ID. */
  readonly principal?: string | undefined;
  readonly sourceAddress?: string | undefined;
  readonly requestId?: string | undefined;
  /** Selects an event type other than "ObjectCreated:Put" or "ObjectTagging:Put". */
  readonly subtype?: "Post" | "Copy" | "Delete" | undefined;
}

export interface EventSource {
  /** Called only if the bucket has notification rules, or the request changes its settings. */
  describeRequest?(): RequestDetails;
}

/** A call of an index method. Only some methods have the optional fields. */
interface Mutation extends KeyMutation {
  readonly method: string;
  readonly selector?: VersionSelector;
  readonly role?: VersionRole;
  readonly tags?: Uint8Array | undefined;
}

export function coversEventType(pattern: string, type: EventType): boolean {
  return pattern.endsWith(":*") ? type.startsWith(pattern.slice(0, -1)) : pattern === type;
}

/** Returns undefined if no rule matches the mutation. */
export function selectEvent(
  bucket: BucketName & Pick<BucketRecord, "owner">,
  rules: readonly NotificationRule[],
  mutation: Mutation,
  { subtype, principal = "", sourceAddress = "", requestId = "" }: RequestDetails = {},
): NewEvent | undefined {
  const type = eventTypeOf(mutation, subtype);
  if (type === undefined) return undefined;
  const { key } = mutation;
  const rule = rules.find(
    ({ events, prefix, suffix }) =>
      key.startsWith(prefix?.text ?? "") &&
      key.endsWith(suffix?.text ?? "") &&
      events.some((pattern) => coversEventType(pattern, type)),
  );
  if (rule === undefined) return undefined;
  const { tenant, name: bucketName, owner } = bucket;
  const request = { principal, sourceAddress, requestId };
  return { webhook: rule.webhook, rule: rule.id, type, tenant, bucketName, owner, ...request };
}

/** Relies on the mutation's versioning state: a shard with another state rejects the mutation. */
function eventTypeOf(
  { method, versioning, selector, role, tags }: Mutation,
  subtype: RequestDetails["subtype"],
): EventType | undefined {
  const isCurrent = method === "removeExpired" || (selector ?? role)?.type === "current";
  const addsMarker = versioning !== "off" && isCurrent;
  const removal = addsMarker ? "DeleteMarkerCreated" : "Delete";
  switch (method) {
    case "put":
      return `ObjectCreated:${subtype === "Post" || subtype === "Copy" ? subtype : "Put"}`;
    case "revive":
      return "ObjectCreated:Put";
    case "completeUpload":
      return "ObjectCreated:CompleteMultipartUpload";
    case "remove":
      return `ObjectRemoved:${removal}`;
    case "expireVersion":
    case "removeExpired":
      return `LifecycleExpiration:${removal}`;
    case "amend":
      if (tags === undefined) return "ObjectAcl:Put";
      return subtype === "Delete" ? "ObjectTagging:Delete" : "ObjectTagging:Put";
    default:
      return undefined;
  }
}
