/** The checksum of a multipart upload: chosen when it begins, computed of each part, and of the object when it is complete. */
import type { HttpRequest } from "../protocol/http-request.ts";
import {
  type AnnouncedDigests,
  algorithmOf,
  badChecksum,
  type ChecksumType,
  checksumInHeaders,
  invalidRequest,
  invalidValue,
  type ObjectChecksum,
} from "./checksum-headers.ts";
import {
  CHECKSUM_ALGORITHMS,
  type ChecksumAlgorithm,
  type ChecksummedPart,
  compositeChecksum,
  fullObjectChecksum,
  hasFullObjectChecksum,
} from "./checksums.ts";

type Headers = HttpRequest["headers"];

export interface UploadChecksum {
  readonly algorithm: ChecksumAlgorithm;
  readonly type: ChecksumType;
}

const ALGORITHM = "x-amz-checksum-algorithm";
const TYPE = "x-amz-checksum-type";

/** What CreateMultipartUpload asks for. */
export function uploadChecksum(headers: Headers): UploadChecksum | undefined {
  const type = checksumType(headers);
  const name = headers[ALGORITHM] ?? "";
  if (name === "") {
    if (type === undefined) return undefined;
    throw invalidRequest(`The ${TYPE} header can only be used with the ${ALGORITHM} header.`);
  }
  const algorithm = algorithmOf(name);
  if (algorithm === undefined) {
    const valid = CHECKSUM_ALGORITHMS.join(", ");
    throw invalidRequest(
      `Checksum algorithm provided is unsupported. Please try again with any of the valid types: [${valid}]`,
    );
  }
  if (type === undefined) {
    return { algorithm, type: algorithm === "CRC64NVME" ? "FULL_OBJECT" : "COMPOSITE" };
  }
  const isPossible =
    type === "FULL_OBJECT" ? hasFullObjectChecksum(algorithm) : algorithm !== "CRC64NVME";
  if (isPossible) return { algorithm, type };
  throw invalidRequest(
    `The ${type} checksum type cannot be used with the ${algorithm.toLowerCase()} checksum algorithm.`,
  );
}

function checksumType(headers: Headers): ChecksumType | undefined {
  const type = (headers[TYPE] ?? "").toUpperCase();
  if (type === "") return undefined;
  if (type === "COMPOSITE" || type === "FULL_OBJECT") return type;
  throw invalidValue(TYPE);
}

/**
 * What the body of a part is to be checked by. The upload's own checksum is computed whether or not the client announces it; an
 * upload without one takes parts with any.
 */
export function partDigests(
  announced: AnnouncedDigests,
  upload: UploadChecksum | undefined,
): AnnouncedDigests {
  if (upload === undefined) return announced;
  const { checksum = { algorithm: upload.algorithm } } = announced;
  checkSame(upload.algorithm, checksum.algorithm);
  return { ...announced, checksum };
}

/** Of the complete object, from its parts in their order. */
export function objectChecksum(
  { algorithm, type }: UploadChecksum,
  parts: readonly ChecksummedPart[],
): ObjectChecksum {
  const value =
    type === "FULL_OBJECT" && hasFullObjectChecksum(algorithm)
      ? fullObjectChecksum(algorithm, parts)
      : compositeChecksum(algorithm, parts);
  return { algorithm, type, value };
}

/** Compares it with what CompleteMultipartUpload expects: a composite one with or without the number of parts. */
export function checkObjectChecksum(headers: Headers, checksum: ObjectChecksum | undefined): void {
  const type = checksumType(headers);
  if (type !== undefined && checksum !== undefined && type !== checksum.type) {
    throw invalidRequest(
      `The upload was created using the ${checksum.type} checksum mode. The complete request must use the same checksum mode.`,
    );
  }
  const expected = checksumInHeaders(headers);
  if (expected === undefined) return;
  checkSame(checksum?.algorithm, expected.algorithm);
  const value = checksum?.value ?? "";
  if (expected.value !== value && expected.value !== value.replace(/-\d+$/, "")) {
    throw badChecksum(expected.algorithm);
  }
}

function checkSame(expected: ChecksumAlgorithm | undefined, actual: ChecksumAlgorithm): void {
  if (actual === expected) return;
  const names = [expected, actual].map((name) => name?.toLowerCase() ?? "null");
  throw invalidRequest(
    `Checksum Type mismatch occurred, expected checksum Type: ${names[0]}, actual checksum Type: ${names[1]}`,
  );
}
