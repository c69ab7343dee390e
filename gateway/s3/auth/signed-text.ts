/**
 * Keeps a signature from being valid for a second request (invariant G57).
 *
 * A string to sign joins its components with line breaks, colons and ampersands, and does not
 * escape them. HTTP keeps these separators out of real headers, but a decoded query can contain any.
 */
import { isValidHeader } from "../../../client/s3/protocol/object-headers.ts";
import { invalidArgument, S3Error } from "../../../client/s3/protocol/s3-error.ts";
import {
  type Headers,
  type QueryParameter,
  withoutPadding,
} from "../../../client/s3/protocol/signing.ts";

export function hasLineBreak(text: string): boolean {
  return /[\r\n]/.test(text);
}

/** Handlers read the first value of a repeated parameter, but the order of the values is not signed. */
export function rejectRepeatedParameters(parameters: readonly QueryParameter[]): void {
  if (parameters.length < 2) return;
  const values = new Map<string, string>();
  for (const { name, value = "" } of parameters) {
    if ((values.get(name) ?? value) !== value) {
      const message = "A signed query parameter has two different values. Send it only once.";
      throw invalidArgument(name, value, message);
    }
    values.set(name, value);
  }
}

/**
 * Clients sign the values of a repeated x-amz-* header joined with ",", but Node and proxies join
 * them with ", ". Returns the headers in the first form, or undefined if none of `names` changes.
 */
export function joinWithCommas(headers: Headers, names: readonly string[]): Headers | undefined {
  const lists = names.filter((name) => name.startsWith("x-amz-") && headers[name]?.includes(", "));
  if (lists.length === 0) return undefined;
  const joined = { ...headers };
  for (const name of new Set(lists)) joined[name] = headers[name]?.replace(/, +/g, ",");
  return joined;
}

/** Query parameters that belong to the signature and are not hoisted. */
const SIGNATURE_PARAMETERS = new Set([
  ...["x-amz-algorithm", "x-amz-credential", "x-amz-date", "x-amz-expires"],
  ...["x-amz-signature", "x-amz-signedheaders"],
]);
const HOISTED_CONTENT_HEADERS = new Set(["content-type", "content-md5"]);
/**
 * Checksum parameters that are not hoisted. SDKs put the checksum of an empty body into presigned
 * upload URLs, and S3 ignores it.
 */
const CHECKSUM_PARAMETER = /^x-amz-(?:sdk-checksum-|checksum-(?!(?:algorithm|mode|type)$))/;

function isHoisted(name: string): boolean {
  if (!name.startsWith("x-amz-")) return HOISTED_CONTENT_HEADERS.has(name);
  return !SIGNATURE_PARAMETERS.has(name) && !CHECKSUM_PARAMETER.test(name);
}

/**
 * Presigned URLs carry headers such as x-amz-acl and x-amz-meta-* as signed query parameters, and
 * SigV2 also carries Content-Type and Content-MD5. This adds them to the headers. Throws if one
 * could not be sent as a real header, or if the request also has it with another value.
 */
export function hoistHeaders(headers: Headers, parameters: readonly QueryParameter[]): Headers {
  const all: Record<string, string | undefined> = { ...headers };
  for (const parameter of parameters) {
    const name = parameter.name.toLowerCase();
    if (!isHoisted(name)) continue;
    const value = withoutPadding(parameter.value ?? "");
    if (!isValidHeader(name, value)) {
      const message = "A header in the query has a character that HTTP headers cannot contain.";
      throw invalidArgument(name, value, message);
    }
    if ((all[name] ?? value) !== value) {
      const message = `The request has two different values for ${name}. Send the one that was signed.`;
      throw new S3Error("SignatureDoesNotMatch", message);
    }
    all[name] = value;
  }
  return all;
}
