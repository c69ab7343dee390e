/** By which digests a request lets its body be checked, and how answers say the checksum of an object. */
import type { BodyForm } from "../auth/body-form.ts";
import type { HttpRequest } from "../protocol/http-request.ts";
import { S3Error } from "../protocol/s3-error.ts";
import { given, type XmlNode } from "../xml/xml-writer.ts";
import { CHECKSUM_ALGORITHMS, CHECKSUM_SIZES, type ChecksumAlgorithm } from "./checksums.ts";

type Headers = HttpRequest["headers"];

export type ChecksumType = "COMPOSITE" | "FULL_OBJECT";

/** What is stored of an object or a part, and said of it. */
export interface ObjectChecksum {
  readonly algorithm: ChecksumAlgorithm;
  readonly type: ChecksumType;
  /** In base64, with the number of parts behind a composite one. */
  readonly value: string;
}

export interface AnnouncedChecksum {
  readonly algorithm: ChecksumAlgorithm;
  /** Undefined if it comes in the trailer, or if the client leaves it to the server. */
  readonly value?: string;
}

/** What the body must have, once it is whole. */
export interface AnnouncedDigests {
  /** In base64. */
  readonly md5?: string | undefined;
  /** In hexadecimal digits. */
  readonly sha256?: string | undefined;
  readonly checksum?: AnnouncedChecksum | undefined;
}

const PREFIX = "x-amz-checksum-";
const SDK_ALGORITHM = "x-amz-sdk-checksum-algorithm";
/** Headers with that prefix that are no checksums. */
const ABOUT_CHECKSUMS = ["algorithm", "mode", "type"].map((name) => PREFIX + name);

/** Of PutObject, UploadPart and whatever else has a body. The fields of a form count as headers. */
export function announcedDigests(headers: Headers, form: BodyForm): AnnouncedDigests {
  return {
    md5: contentMd5(headers),
    sha256: form.type === "sha256" ? form.sha256 : undefined,
    checksum: announcedChecksum(headers, form),
  };
}

function contentMd5(headers: Headers): string | undefined {
  const md5 = headers["content-md5"];
  if (md5 === undefined || isBase64(md5, 16)) return md5;
  throw new S3Error("InvalidDigest", "The Content-MD5 that you gave is not valid.", {
    details: { "Content-MD5": md5 },
  });
}

function announcedChecksum(headers: Headers, form: BodyForm): AnnouncedChecksum | undefined {
  const trailerNames = (form.type === "chunked" && form.trailerNames) || [];
  const inTrailer = trailerNames.map(checksumInTrailer);
  const checksum = single<AnnouncedChecksum>([...checksumsIn(headers), ...inTrailer]);
  if (
    checksum?.value !== undefined &&
    !isBase64(checksum.value, CHECKSUM_SIZES[checksum.algorithm])
  ) {
    throw badChecksum(checksum.algorithm);
  }
  const algorithm = headers[SDK_ALGORITHM]?.toUpperCase() ?? "";
  if (algorithm === "" || algorithm === checksum?.algorithm) return checksum;
  throw checksum === undefined
    ? invalidRequest(`${SDK_ALGORITHM} needs a header ${PREFIX}* or x-amz-trailer with it.`)
    : invalidValue(SDK_ALGORITHM);
}

function checksumInTrailer(name: string): AnnouncedChecksum {
  const algorithm = name.startsWith(PREFIX) && algorithmOf(name.slice(PREFIX.length));
  if (algorithm) return { algorithm };
  throw invalidRequest("The value specified in the x-amz-trailer header is not supported");
}

/** The one that the headers hold, as it was written. */
export function checksumInHeaders(
  headers: Headers,
): Pick<ObjectChecksum, "algorithm" | "value"> | undefined {
  return single(checksumsIn(headers));
}

function checksumsIn(headers: Headers): { algorithm: ChecksumAlgorithm; value: string }[] {
  const names = Object.keys(headers).filter(
    (name) => name.startsWith(PREFIX) && !ABOUT_CHECKSUMS.includes(name),
  );
  return names.map((name) => {
    const algorithm = algorithmOf(name.slice(PREFIX.length));
    if (algorithm !== undefined) return { algorithm, value: headers[name] ?? "" };
    throw invalidRequest(`The algorithm type you specified in ${PREFIX} header is invalid.`);
  });
}

function single<T>(checksums: readonly T[]): T | undefined {
  if (checksums.length <= 1) return checksums[0];
  throw invalidRequest(
    `Expecting a single ${PREFIX} header. Multiple checksum Types are not allowed.`,
  );
}

function isBase64(text: string, size: number): boolean {
  const bytes = Buffer.from(text, "base64");
  return bytes.byteLength === size && bytes.toString("base64") === text;
}

/** In any case of its letters. */
export function algorithmOf(name: string): ChecksumAlgorithm | undefined {
  return CHECKSUM_ALGORITHMS.find((algorithm) => algorithm === name.toUpperCase());
}

/** Whether a GET or HEAD asks for it. Beside a mere range of the object it says nothing, and is left out. */
export function wantsChecksum(headers: Headers): boolean {
  const mode = headers[`${PREFIX}mode`];
  if (mode === undefined || mode === "") return false;
  if (mode.toUpperCase() === "ENABLED") return true;
  throw invalidValue(`${PREFIX}mode`);
}

export function checksumHeaders(checksum: ObjectChecksum | undefined): Record<string, string> {
  if (checksum === undefined) return {};
  const { algorithm, type, value } = checksum;
  return { [headerOf(algorithm)]: value, [`${PREFIX}type`]: type };
}

/** In a trailer as well. */
export function headerOf(algorithm: ChecksumAlgorithm): string {
  return PREFIX + algorithm.toLowerCase();
}

/** The elements of an object. Those of a part, in a list of parts, are without the type. */
export function checksumElements(
  checksum: ObjectChecksum | undefined,
  options: { readonly isPart?: boolean } = {},
): readonly XmlNode[] {
  if (checksum === undefined) return [];
  const type = options.isPart ? undefined : checksum.type;
  return [[`Checksum${checksum.algorithm}`, checksum.value], ...given("ChecksumType", type)];
}

export function badChecksum(algorithm: ChecksumAlgorithm): S3Error {
  const message = `The ${algorithm} you specified did not match the calculated checksum.`;
  return new S3Error("BadDigest", message);
}

export function invalidValue(header: string): S3Error {
  return invalidRequest(`Value for ${header} header is invalid.`);
}

export function invalidRequest(message: string): S3Error {
  return new S3Error("InvalidRequest", message);
}
