/** The request and response headers that carry S3 checksums. */

import {
  CHECKSUM_ALGORITHMS,
  CHECKSUM_SIZES,
  type ChecksumAlgorithm,
  type ChecksummedPart,
  checksumHeaderName,
  compositeChecksum,
  fullObjectChecksum,
  hasFullObjectChecksum,
} from "../../../client/s3/checksums.ts";
import { S3Error } from "../../../client/s3/protocol/s3-error.ts";
import type { ChecksumType } from "../../service/object-metadata.ts";
import type { PayloadMode } from "../auth/payload-mode.ts";
import type { HttpRequest } from "../protocol/request.ts";

type Headers = HttpRequest["headers"];

/** The stored checksum of an object or part. */
export interface ObjectChecksum {
  readonly algorithm: ChecksumAlgorithm;
  readonly type: ChecksumType;
  /** Base64. A composite checksum ends in "-<number of parts>". */
  readonly value: string;
}

export interface DeclaredChecksum {
  readonly algorithm: ChecksumAlgorithm;
  /** Undefined if the value is in the trailer, or if the server only computes it. */
  readonly value?: string;
}

/** The digests that the complete body must have. */
export interface DeclaredDigests {
  /** Base64. */
  readonly md5?: string | undefined;
  /** Hex. */
  readonly sha256?: string | undefined;
  readonly checksum?: DeclaredChecksum | undefined;
}

const PREFIX = "x-amz-checksum-";
const SDK_ALGORITHM = "x-amz-sdk-checksum-algorithm";
/** Headers that have the prefix but carry options, not checksum values. */
const OPTION_HEADERS = ["algorithm", "mode", "type"].map((name) => PREFIX + name);

/** Reads the digests that a request declares. For PostObject, `headers` are the form fields. */
export function readDeclaredDigests(headers: Headers, payload: PayloadMode): DeclaredDigests {
  return {
    md5: contentMd5(headers),
    sha256: payload.type === "sha256" ? payload.sha256 : undefined,
    checksum: readDeclaredChecksum(headers, payload),
  };
}

function contentMd5(headers: Headers): string | undefined {
  const md5 = headers["content-md5"];
  if (md5 === undefined || isBase64(md5, 16)) return md5;
  throw new S3Error("InvalidDigest", "The Content-MD5 you specified was invalid.", {
    details: { "Content-MD5": md5 },
  });
}

function readDeclaredChecksum(
  headers: Headers,
  payload: PayloadMode,
): DeclaredChecksum | undefined {
  const trailerNames = (payload.type === "chunked" && payload.trailerNames) || [];
  const inTrailer = trailerNames.map(checksumInTrailer);
  const checksum = atMostOneChecksum<DeclaredChecksum>([...checksumsIn(headers), ...inTrailer]);
  if (
    checksum?.value !== undefined &&
    !isBase64(checksum.value, CHECKSUM_SIZES[checksum.algorithm])
  ) {
    throw badChecksum(checksum.algorithm);
  }
  const algorithm = headers[SDK_ALGORITHM]?.toUpperCase() ?? "";
  if (algorithm === "" || algorithm === checksum?.algorithm) return checksum;
  throw checksum === undefined
    ? invalidRequest(
        `${SDK_ALGORITHM} specified, but no corresponding ${PREFIX}* or x-amz-trailer headers were found.`,
      )
    : invalidValue(SDK_ALGORITHM);
}

function checksumInTrailer(name: string): DeclaredChecksum {
  const algorithm = name.startsWith(PREFIX) && parseAlgorithm(name.slice(PREFIX.length));
  if (algorithm) return { algorithm };
  throw invalidRequest("The value specified in the x-amz-trailer header is not supported");
}

/** Returns the checksum header, if any, without validating its value. */
function checksumInHeaders(
  headers: Headers,
): Pick<ObjectChecksum, "algorithm" | "value"> | undefined {
  return atMostOneChecksum(checksumsIn(headers));
}

function checksumsIn(headers: Headers): { algorithm: ChecksumAlgorithm; value: string }[] {
  const names = Object.keys(headers).filter(
    (name) => name.startsWith(PREFIX) && !OPTION_HEADERS.includes(name),
  );
  return names.map((name) => {
    const algorithm = parseAlgorithm(name.slice(PREFIX.length));
    if (algorithm !== undefined) return { algorithm, value: headers[name] ?? "" };
    throw invalidRequest(`The algorithm type you specified in ${PREFIX} header is invalid.`);
  });
}

function atMostOneChecksum<T>(checksums: readonly T[]): T | undefined {
  if (checksums.length <= 1) return checksums[0];
  throw invalidRequest(
    `Expecting a single ${PREFIX} header. Multiple checksum Types are not allowed.`,
  );
}

function isBase64(text: string, size: number): boolean {
  const bytes = Buffer.from(text, "base64");
  return bytes.byteLength === size && bytes.toString("base64") === text;
}

/** Case-insensitive. Throws NotImplemented for an algorithm that only Amazon S3 has. */
export function parseAlgorithm(name: string): ChecksumAlgorithm | undefined {
  if (/^XXHASH(?:3|128)$/i.test(name))
    throw new S3Error("NotImplemented", `The checksum ${name} is not implemented. Use XXHASH64.`);
  return CHECKSUM_ALGORITHMS.find((algorithm) => algorithm === name.toUpperCase());
}

/** Whether a GET or HEAD requests the checksum with x-amz-checksum-mode. */
export function wantsChecksum(headers: Headers): boolean {
  const mode = headers[`${PREFIX}mode`];
  if (mode === undefined || mode === "") return false;
  if (mode.toUpperCase() === "ENABLED") return true;
  throw invalidValue(`${PREFIX}mode`);
}

export function checksumHeaders(checksum: ObjectChecksum | undefined): Record<string, string> {
  if (checksum === undefined) return {};
  const { algorithm, type, value } = checksum;
  return { [checksumHeaderName(algorithm)]: value, [`${PREFIX}type`]: type };
}

export function badChecksum(algorithm: ChecksumAlgorithm): S3Error {
  const message = `The ${algorithm} you specified did not match the calculated checksum.`;
  return new S3Error("BadDigest", message);
}

export function invalidValue(header: string): S3Error {
  return invalidRequest(`Value for ${header} header is invalid.`);
}

function invalidRequest(message: string): S3Error {
  return new S3Error("InvalidRequest", message);
}

export interface UploadChecksum {
  readonly algorithm: ChecksumAlgorithm;
  readonly type: ChecksumType;
}

const ALGORITHM = "x-amz-checksum-algorithm";
const TYPE = "x-amz-checksum-type";

/** Parses the checksum options of CreateMultipartUpload. */
export function readUploadChecksum(headers: Headers): UploadChecksum | undefined {
  const type = readChecksumType(headers);
  const name = headers[ALGORITHM] ?? "";
  if (name === "") {
    if (type === undefined) return undefined;
    throw invalidRequest(`The ${TYPE} header can only be used with the ${ALGORITHM} header.`);
  }
  const algorithm = parseAlgorithm(name);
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

function readChecksumType(headers: Headers): ChecksumType | undefined {
  const type = (headers[TYPE] ?? "").toUpperCase();
  if (type === "") return undefined;
  if (type === "COMPOSITE" || type === "FULL_OBJECT") return type;
  throw invalidValue(TYPE);
}

/**
 * Returns the digests to verify for a part. The upload's checksum is computed even if the client
 * does not send one. If the upload has no checksum algorithm, a part may use any.
 */
export function partDigests(
  declared: DeclaredDigests,
  upload: UploadChecksum | undefined,
): DeclaredDigests {
  if (upload === undefined) return declared;
  const { checksum = { algorithm: upload.algorithm } } = declared;
  checkSameAlgorithm(upload.algorithm, checksum.algorithm);
  return { ...declared, checksum };
}

/** Computes the checksum of a completed upload from its parts, in order. */
export function combinePartChecksums(
  { algorithm, type }: UploadChecksum,
  parts: readonly ChecksummedPart[],
): ObjectChecksum {
  const value =
    type === "FULL_OBJECT" && hasFullObjectChecksum(algorithm)
      ? fullObjectChecksum(algorithm, parts)
      : compositeChecksum(algorithm, parts);
  return { algorithm, type, value };
}

/** Verifies the checksum headers of CompleteMultipartUpload. The "-<parts>" suffix is optional. */
export function checkObjectChecksum(headers: Headers, checksum: ObjectChecksum | undefined): void {
  const type = readChecksumType(headers);
  if (type !== undefined && checksum !== undefined && type !== checksum.type) {
    throw invalidRequest(
      `The upload was created using the ${checksum.type} checksum mode. The complete request must use the same checksum mode.`,
    );
  }
  const expected = checksumInHeaders(headers);
  if (expected === undefined) return;
  checkSameAlgorithm(checksum?.algorithm, expected.algorithm);
  const value = checksum?.value ?? "";
  if (expected.value !== value && expected.value !== value.replace(/-\d+$/, "")) {
    throw badChecksum(expected.algorithm);
  }
}

function checkSameAlgorithm(
  expected: ChecksumAlgorithm | undefined,
  actual: ChecksumAlgorithm,
): void {
  if (actual === expected) return;
  const names = [expected, actual].map((name) => name?.toLowerCase() ?? "null");
  throw invalidRequest(
    `Checksum Type mismatch occurred, expected checksum Type: ${names[0]}, actual checksum Type: ${names[1]}`,
  );
}
