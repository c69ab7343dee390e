/** Versions as clients name them: "null", or a number that says nothing to them. */
import type {
  NamedVersion,
  WhichVersion,
} from "../../../cluster/client/class/bucket-index/index-class.ts";
import { S3Error } from "../protocol/s3-error.ts";

const LENGTH = 16;

export function versionIdOf({ sequence, isNull }: Omit<NamedVersion, "isDeleteMarker">): string {
  return isNull ? "null" : sequence.toString(16).padStart(LENGTH, "0");
}

/** Throws InvalidArgument if no version has such an id. */
export function whichVersion(versionId: string | undefined): WhichVersion {
  const which = readVersionId(versionId);
  if (which !== undefined) return which;
  throw new S3Error("InvalidArgument", "Invalid version id specified", {
    details: { ArgumentName: "versionId", ArgumentValue: versionId ?? "" },
  });
}

/** Without an id it is the current one. Undefined if no version has such an id. */
export function readVersionId(versionId: string | undefined): WhichVersion | undefined {
  if (versionId === undefined) return { type: "current" };
  if (versionId === "null") return { type: "null" };
  const sequence = Number.parseInt(versionId, 16);
  const isOurs = Number.isSafeInteger(sequence) && sequence > 0;
  if (!isOurs || versionIdOf({ sequence, isNull: false }) !== versionId) return undefined;
  return { type: "sequence", sequence };
}
