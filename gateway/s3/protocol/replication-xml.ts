/** The XML of PutBucketReplication, in both of its schemas: with Filter, and with a bare Prefix. */
import { S3Error } from "../../../client/s3/protocol/s3-error.ts";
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
} from "../../../client/s3/protocol/xml-reader.ts";
import { encodeXml, fieldsXml } from "../../../client/s3/protocol/xml-writer.ts";
import { MAX_REPLICATION_RULES, type ReplicationRule } from "../../store/bucket-replication.ts";
import { readFilter } from "./lifecycle-xml.ts";
import { MAX_OBJECT_TAGS, validateTags } from "./tagging.ts";

export const MAX_REPLICATION_BYTES = 64 << 10;

export function readReplicationXml(document: Uint8Array) {
  const root = readXml(document, "ReplicationConfiguration");
  checkChildren(root, "Role", "Rule");
  // SDKs require a role, and Terraform requires an ARN, whose last component names the remote.
  const remoteName = requiredText(root, "Role").split(/[:/]/).at(-1) ?? "";
  const all = childrenNamed(root, "Rule").map(readRule);
  const destination = all[0]?.destination;
  if (destination === undefined || all.length > MAX_REPLICATION_RULES)
    throw malformedXml(`The configuration must have 1 to ${MAX_REPLICATION_RULES} rules.`);
  if (new Set(all.map((each) => JSON.stringify(each.destination))).size > 1)
    throw new S3Error("InvalidRequest", "All rules must have the same destination.");
  const rules = all
    .filter(({ isEnabled }) => isEnabled)
    .sort((left, right) => right.priority - left.priority)
    .map(({ rule }) => rule);
  return { remoteName, ...destination, rules, document };
}

function readRule(element: XmlElement) {
  const switches = ["DeleteMarkerReplication", "ExistingObjectReplication", "DeleteReplication"];
  const selectors = ["Prefix", "Filter", "SourceSelectionCriteria"];
  checkChildren(element, "ID", "Priority", "Status", "Destination", ...selectors, ...switches);
  const criteria = optionalChild(element, "SourceSelectionCriteria");
  if (criteria) checkChildren(criteria, "SseKmsEncryptedObjects", "ReplicaModifications");
  requireStatus(criteria, "SseKmsEncryptedObjects", true);
  requireStatus(criteria, "ReplicaModifications", false);
  requireStatus(element, "ExistingObjectReplication", true);
  requireStatus(element, "DeleteReplication", false);
  const priority = optionalText(element, "Priority") ?? "0";
  if (!/^\d{1,10}$/.test(priority)) throw malformedXml("Priority must be a non-negative integer.");
  const destination = readDestination(requiredChild(element, "Destination"));
  const rule = readSelection(element);
  return { rule, destination, priority: Number(priority), isEnabled: isEnabled(element) };
}

function readSelection(rule: XmlElement): ReplicationRule {
  const [prefix, element] = [optionalText(rule, "Prefix"), optionalChild(rule, "Filter")];
  if (prefix !== undefined && element !== undefined)
    throw malformedXml("A Rule must not have both Filter and Prefix.");
  const filter = element && readFilter(element);
  if ((filter?.sizeGreaterThan ?? filter?.sizeLessThan) !== undefined)
    throw malformedXml("A replication rule cannot filter by size.");
  const tags = validateTags(filter?.tags ?? [], MAX_OBJECT_TAGS);
  const markers = optionalChild(rule, "DeleteMarkerReplication");
  const copiesDeleteMarkers = markers === undefined ? filter === undefined : isEnabled(markers);
  if (copiesDeleteMarkers && tags.length > 0)
    throw new S3Error("InvalidRequest", "A rule with a tag filter cannot copy delete markers.");
  return { prefix: filter?.prefix ?? prefix ?? "", tags, copiesDeleteMarkers };
}

function readDestination(element: XmlElement) {
  // The target's owner always owns the copies, and metrics are always collected.
  const ignored = ["Account", "AccessControlTranslation", "Metrics", "ReplicationTime"];
  checkChildren(element, "Bucket", "StorageClass", "EncryptionConfiguration", ...ignored);
  const bucket = /^arn:aws[\w-]*:s3:::(.+)$/.exec(requiredText(element, "Bucket"))?.[1];
  if (bucket === undefined)
    throw new S3Error("InvalidArgument", "The destination must have the form arn:aws:s3:::BUCKET.");
  const storageClass = optionalText(element, "StorageClass");
  const encryption = optionalChild(element, "EncryptionConfiguration");
  if (encryption) checkChildren(encryption, "ReplicaKmsKeyID");
  const keyId = encryption && requiredText(encryption, "ReplicaKmsKeyID");
  if ([storageClass, keyId].some((value) => value !== undefined && !/^[!-~]{1,256}$/.test(value)))
    throw new S3Error("InvalidArgument", "The destination's storage class or key ID is not valid.");
  return { bucket, storageClass, keyId };
}

function isEnabled(element: XmlElement): boolean {
  const status = requiredText(element, "Status");
  if (status === "Enabled" || status === "Disabled") return status === "Enabled";
  throw malformedXml(`The Status of ${element.name} must be Enabled or Disabled.`);
}

/** Rejects a switch that contradicts what Kelp always does. */
function requireStatus(parent: XmlElement | undefined, name: string, expected: boolean): void {
  const element = parent && optionalChild(parent, name);
  if (element === undefined || isEnabled(element) === expected) return;
  throw new S3Error("NotImplemented", `${name} must be ${formatStatus(expected)} or omitted.`);
}

function formatStatus(isOn: boolean): string {
  return isOn ? "Enabled" : "Disabled";
}

export function encodeReplicationXml(
  target: { readonly remote: string; readonly bucket: string },
  { prefix, copiesDeleteMarkers }: Omit<ReplicationRule, "tags">,
): Uint8Array {
  const rule = fieldsXml({
    ID: "kelp",
    Priority: 0,
    Filter: [["Prefix", prefix]],
    Status: "Enabled",
    Destination: [["Bucket", `arn:aws:s3:::${target.bucket}`]],
    DeleteMarkerReplication: [["Status", formatStatus(copiesDeleteMarkers)]],
  });
  const role = `arn:aws:iam:::role/${target.remote}`;
  return encodeXml(["ReplicationConfiguration", fieldsXml({ Role: role, Rule: rule })]);
}
