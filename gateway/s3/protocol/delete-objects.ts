/** Request and response XML of DeleteObjects, which reports a separate result for each key. */

import { S3Error } from "../../../client/s3/protocol/s3-error.ts";
import {
  checkChildren,
  childrenNamed,
  malformedXml,
  optionalText,
  readXml,
  requiredText,
  type XmlElement,
  type XmlSource,
} from "../../../client/s3/protocol/xml-reader.ts";
import { fieldsXml, optionalNode, type XmlNode } from "../../../client/s3/protocol/xml-writer.ts";
import { type DeleteCondition, parseDeleteCondition } from "./conditions.ts";
import { MAX_KEY_BYTES } from "./names.ts";

const MAX_OBJECTS = 1000;
/** Maximum total length of keys and version IDs. The response repeats even invalid ones. */
const MAX_NAMES_LENGTH = MAX_OBJECTS * (MAX_KEY_BYTES + 64);

export interface ObjectToDelete {
  /** Not validated here: an invalid key fails only its own deletion. */
  readonly key: string;
  readonly versionId: string | undefined;
  readonly condition: DeleteCondition;
}

export interface DeleteRequest {
  readonly objects: readonly ObjectToDelete[];
  /** Report only failures. */
  readonly isQuiet: boolean;
}

export function readDelete(body: XmlSource): DeleteRequest {
  const root = readXml(body, "Delete");
  checkChildren(root, "Object", "Quiet");
  const objects = childrenNamed(root, "Object");
  if (objects.length === 0 || objects.length > MAX_OBJECTS) {
    throw malformedXml(`The request must list between 1 and ${MAX_OBJECTS} objects.`);
  }
  const isQuiet = optionalText(root, "Quiet")?.trim().toLowerCase() === "true";
  const parsed = objects.map(readObject);
  const length = parsed.reduce(
    (sum, { key, versionId = "" }) => sum + key.length + versionId.length,
    0,
  );
  if (length > MAX_NAMES_LENGTH)
    throw malformedXml("The keys and version IDs are too long in total.");
  return { objects: parsed, isQuiet };
}

function readObject(element: XmlElement): ObjectToDelete {
  checkChildren(element, "Key", "VersionId", "ETag", "LastModifiedTime", "Size");
  return {
    key: requiredText(element, "Key"),
    versionId: optionalText(element, "VersionId") || undefined,
    condition: parseDeleteCondition({
      etag: optionalText(element, "ETag"),
      modified: optionalText(element, "LastModifiedTime"),
      size: optionalText(element, "Size")?.trim(),
    }),
  };
}

export interface Deletion {
  readonly key: string;
  /** Echoed from the request. */
  readonly versionId: string | undefined;
  /** The version ID of any delete marker that was created or removed, or the error. */
  readonly outcome: { readonly deleteMarker?: string } | S3Error;
}

export function deletedXml(deletions: readonly Deletion[], isQuiet: boolean): XmlNode {
  const reported = deletions.filter(({ outcome }) => !isQuiet || outcome instanceof S3Error);
  return ["DeleteResult", reported.map(deletionXml)];
}

function deletionXml({ key, versionId, outcome }: Deletion): XmlNode {
  const object: readonly XmlNode[] = [["Key", key], ...optionalNode("VersionId", versionId)];
  if (outcome instanceof S3Error) {
    return ["Error", [...object, ["Code", outcome.code], ["Message", outcome.message]]];
  }
  if (outcome.deleteMarker === undefined) return ["Deleted", object];
  const marker = fieldsXml({ DeleteMarker: "true", DeleteMarkerVersionId: outcome.deleteMarker });
  return ["Deleted", [...object, ...marker]];
}
