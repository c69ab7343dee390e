/** DeleteObjects: up to 1,000 at once, each with its own outcome. */

import {
  all,
  checkChildren,
  malformedXml,
  onlyText,
  optionalText,
  readXml,
  type XmlElement,
  type XmlSource,
} from "../xml/xml-reader.ts";
import { given, type XmlNode } from "../xml/xml-writer.ts";
import { KEY_SIZE_MAX } from "./object-key.ts";
import { S3Error } from "./s3-error.ts";
import { type DeleteCondition, deleteCondition } from "./write-condition.ts";

const OBJECTS_MAX = 1000;
/** Total length of keys and version IDs. The response repeats them even if they are invalid. */
const NAMES_LENGTH_MAX = OBJECTS_MAX * (KEY_SIZE_MAX + 64);

export interface ObjectToDelete {
  /** Not checked: a key that cannot be is the failure of this one, not of all. */
  readonly key: string;
  readonly versionId: string | undefined;
  readonly condition: DeleteCondition;
}

export interface DeleteRequest {
  readonly objects: readonly ObjectToDelete[];
  /** Only failures are to be reported. */
  readonly isQuiet: boolean;
}

export function readDelete(body: XmlSource): DeleteRequest {
  const root = readXml(body, "Delete");
  checkChildren(root, "Object", "Quiet");
  const objects = all(root, "Object");
  if (objects.length === 0 || objects.length > OBJECTS_MAX) {
    throw malformedXml(`It does not have between 1 and ${OBJECTS_MAX} objects.`);
  }
  const isQuiet = optionalText(root, "Quiet")?.trim().toLowerCase() === "true";
  const parsed = objects.map(readObject);
  const length = parsed.reduce(
    (sum, { key, versionId = "" }) => sum + key.length + versionId.length,
    0,
  );
  if (length > NAMES_LENGTH_MAX) throw malformedXml("Its keys and version IDs are too long.");
  return { objects: parsed, isQuiet };
}

function readObject(element: XmlElement): ObjectToDelete {
  checkChildren(element, "Key", "VersionId", "ETag", "LastModifiedTime", "Size");
  return {
    key: onlyText(element, "Key"),
    versionId: optionalText(element, "VersionId") || undefined,
    condition: deleteCondition({
      etag: optionalText(element, "ETag"),
      modified: optionalText(element, "LastModifiedTime"),
      size: optionalText(element, "Size")?.trim(),
    }),
  };
}

export interface Deletion {
  readonly key: string;
  /** As it was asked for. */
  readonly versionId: string | undefined;
  /** The version of the delete marker that was created or removed, or why nothing was. */
  readonly outcome: { readonly deleteMarker?: string } | S3Error;
}

export function deletedXml(deletions: readonly Deletion[], isQuiet: boolean): XmlNode {
  const shown = deletions.filter(({ outcome }) => !isQuiet || outcome instanceof S3Error);
  return ["DeleteResult", shown.map(deletionXml)];
}

function deletionXml({ key, versionId, outcome }: Deletion): XmlNode {
  const object: readonly XmlNode[] = [["Key", key], ...given("VersionId", versionId)];
  if (outcome instanceof S3Error) {
    return ["Error", [...object, ["Code", outcome.code], ["Message", outcome.message]]];
  }
  const { deleteMarker } = outcome;
  const marker: readonly XmlNode[] =
    deleteMarker === undefined
      ? []
      : [
          ["DeleteMarker", "true"],
          ["DeleteMarkerVersionId", deleteMarker],
        ];
  return ["Deleted", [...object, ...marker]];
}
