/**
 * Authenticates browser-based POST uploads. The form contains a policy document and its signature.
 * Every field must be covered by a condition of the policy, and every condition must hold.
 */

import { invalidArgument, S3Error } from "../../../client/s3/protocol/s3-error.ts";
import { hmacHex } from "../../../client/s3/protocol/signing.ts";
import { parseBasic, parseExtended } from "../../../client/s3/protocol/timestamp.ts";
import { isSameSecret } from "../../../cluster/auth/secrets.ts";
import { hmacSha1 } from "./signature-v2.ts";
import { checkAlgorithm, parseCredential } from "./signature-v4.ts";
import { type SigningKeys, signatureDoesNotMatch } from "./signing-keys.ts";

/** Names are lowercase, because conditions match them case-insensitively. */
export type FormFields = ReadonlyMap<string, string>;

/** Both ends are inclusive. */
export interface SizeRange {
  readonly min: number;
  readonly max: number;
}

export const ANY_SIZE: SizeRange = { min: 0, max: Number.POSITIVE_INFINITY };

interface Condition {
  readonly operator: "eq" | "starts-with";
  readonly field: string;
  readonly value: string;
}

interface Policy {
  readonly expiresAtMs: number;
  readonly conditions: readonly Condition[];
  readonly sizes: SizeRange;
}

/** Fields that need no condition: the signature, the policy, the file and its checksums. */
const EXEMPT_FIELDS = new Set(["awsaccesskeyid", "file", "policy", "signature", "x-amz-signature"]);
const EXEMPT_PREFIXES = ["x-ignore-", "x-amz-checksum-"];

/** `fields` must include the request's bucket. Returns the allowed file sizes. */
export function checkPolicy(encoded: string, fields: FormFields, nowMs: number): SizeRange {
  const { expiresAtMs, conditions, sizes } = parsePolicy(encoded);
  if (expiresAtMs < nowMs) throw violation("Policy expired.");
  for (const condition of conditions) {
    if (holds(condition, fields)) continue;
    const { operator, field, value } = condition;
    const formatted = [operator, `$${field}`, value].map((part) => JSON.stringify(part)).join(", ");
    throw violation(`Policy Condition failed: [${formatted}]`);
  }
  const covered = new Set(conditions.map(({ field }) => field));
  const extra = [...fields.keys()].filter(
    (name) =>
      !covered.has(name) &&
      !EXEMPT_FIELDS.has(name) &&
      !EXEMPT_PREFIXES.some((prefix) => name.startsWith(prefix)),
  );
  if (extra.length > 0) throw violation(`Extra input fields: ${extra.join(", ")}`);
  return sizes;
}

/** Checks the size of the complete file against the policy. */
export function checkFileSize(size: number, { min, max }: SizeRange): void {
  if (size > max) {
    const details = { ProposedSize: String(size), MaxSizeAllowed: String(max) };
    throw new S3Error("EntityTooLarge", undefined, { details });
  }
  if (size < min) {
    const details = { ProposedSize: String(size), MinSizeAllowed: String(min) };
    throw new S3Error("EntityTooSmall", undefined, { details });
  }
}

function holds({ operator, field, value }: Condition, fields: FormFields): boolean {
  // A missing field is treated as empty.
  const actual = fields.get(field) ?? "";
  if (operator === "eq") return actual === value;
  if (field !== "content-type") return actual.startsWith(value);
  return actual.split(",").every((part) => part.trimStart().startsWith(value));
}

function parsePolicy(encoded: string): Policy {
  // The HMAC reads only the low byte of each character, and the decoder may skip other characters.
  if (/[^\w+/= \t\r\n-]/.test(encoded)) throw malformed("The policy is not valid base64.");
  let document: unknown;
  try {
    document = JSON.parse(Buffer.from(encoded, "base64").toString());
  } catch (cause) {
    throw malformed("The policy is not base64-encoded JSON.", cause);
  }
  if (!isObject(document)) throw malformed("The policy must be a JSON object.");
  const { expiration, conditions } = document;
  const expiresAtMs = typeof expiration === "string" ? parseExtended(expiration) : undefined;
  if (expiresAtMs === undefined) {
    throw malformed('The policy must have an expiration such as "2013-05-24T00:00:00Z".');
  }
  if (!Array.isArray(conditions)) throw malformed("The policy must have a list of conditions.");
  const ranges = conditions.filter(isRange).map(parseRange);
  return {
    expiresAtMs,
    conditions: conditions.filter((condition) => !isRange(condition)).map(parseCondition),
    sizes: {
      min: Math.max(ANY_SIZE.min, ...ranges.map(({ min }) => min)),
      max: Math.min(ANY_SIZE.max, ...ranges.map(({ max }) => max)),
    },
  };
}

function isObject(value: unknown): value is Readonly<Record<string, unknown>> {
  return typeof value === "object" && value !== null && !Array.isArray(value);
}

/** Returns "" for arrays and objects: String() throws on some, such as `{"toString": 0}`. */
function scalarText(value: unknown): string {
  return typeof value === "object" ? "" : String(value);
}

function isRange(condition: unknown): condition is readonly unknown[] {
  return (
    Array.isArray(condition) && scalarText(condition[0]).toLowerCase() === "content-length-range"
  );
}

function parseRange(condition: readonly unknown[]): SizeRange {
  const [min = -1, max = -1] = condition
    .slice(1)
    .map((bound) => (/^\d{1,15}$/.test(scalarText(bound)) ? Number(bound) : -1));
  if (condition.length !== 3 || min < 0 || max < 0) {
    throw malformed("content-length-range must have a minimum and a maximum.");
  }
  return { min, max };
}

function parseCondition(condition: unknown): Condition {
  if (isObject(condition)) {
    const [entry, ...others] = Object.entries(condition);
    if (entry === undefined || others.length > 0) {
      throw malformed("An exact-match condition must have exactly one property.");
    }
    const [field, value] = entry;
    if (typeof value !== "string") throw malformed("The value of a condition must be a string.");
    return { operator: "eq", field: field.toLowerCase(), value };
  }
  const parts: readonly unknown[] = Array.isArray(condition) ? condition : [];
  const [operator, field, value] = parts.map((part) => (typeof part === "string" ? part : ""));
  const name = operator?.toLowerCase();
  if (parts.length !== 3 || (name !== "eq" && name !== "starts-with")) {
    throw malformed("The operator of a condition must be eq, starts-with or content-length-range.");
  }
  if (!field?.startsWith("$") || typeof parts[2] !== "string") {
    throw malformed(`${name} requires a field such as "$key" and a string value.`);
  }
  return { operator: name, field: field.slice(1).toLowerCase(), value: value ?? "" };
}

function violation(reason: string): S3Error {
  return new S3Error("AccessDenied", `Invalid according to Policy: ${reason}`);
}

function malformed(reason: string, cause?: unknown): S3Error {
  return new S3Error("InvalidPolicyDocument", `Invalid Policy: ${reason}`, { cause });
}

export interface PostForm {
  /** The fields before the file. Names are lowercase, and ${filename} has been substituted. */
  readonly fields: FormFields;
  /** The bucket in the request URL, as `tenant:name` if the URL has a tenant. It overrides a "bucket" field. */
  readonly bucket: string;
  readonly nowMs: number;
}

export interface FormIdentity {
  /** Undefined for anonymous uploads. */
  readonly accessKey: string | undefined;
  readonly scheme: "v4" | "v2" | "anonymous";
  readonly via: "form";
  /** From x-amz-date, which the signed policy covers. Undefined for SigV2. */
  readonly signedAtMs: number | undefined;
  /** The allowed file sizes, for `checkFileSize`. */
  readonly sizes: SizeRange;
}

const FIELDS_V4 = ["x-amz-algorithm", "x-amz-credential", "x-amz-date", "x-amz-signature"];
const FIELDS_V2 = ["awsaccesskeyid", "signature"];

/** Throws an S3Error unless the form is correctly signed or anonymous. */
export function authenticateForm(
  { fields, bucket, nowMs }: PostForm,
  getSecret: (accessKey: string) => string,
  keys: SigningKeys,
): FormIdentity {
  const isV4 = FIELDS_V4.some((name) => fields.has(name));
  if (!isV4 && !FIELDS_V2.some((name) => fields.has(name))) {
    const [accessKey, signedAtMs] = [undefined, undefined];
    return { accessKey, scheme: "anonymous", via: "form", signedAtMs, sizes: ANY_SIZE };
  }
  const [policy = "", ...values] = requireFields(fields, [
    "policy",
    ...(isV4 ? FIELDS_V4 : FIELDS_V2),
  ]);
  const signPolicy = isV4 ? signPolicyV4 : signPolicyV2;
  const { accessKey, signature, expected } = signPolicy(policy, values, getSecret, keys);
  if (!isSameSecret(signature, expected)) {
    throw signatureDoesNotMatch({ accessKey, signature, stringToSign: policy });
  }
  const sizes = checkPolicy(policy, new Map([...fields, ["bucket", bucket]]), nowMs);
  const signedAtMs = isV4 ? parseBasic(fields.get("x-amz-date") ?? "") : undefined;
  return { accessKey, scheme: isV4 ? "v4" : "v2", via: "form", signedAtMs, sizes };
}

function requireFields(fields: FormFields, names: readonly string[]): string[] {
  return names.map((name) => {
    const value = fields.get(name);
    if (value !== undefined) return value;
    const message = `Bucket POST must contain a field named '${name}'. If it is specified, please check the order of the fields.`;
    throw invalidArgument(name, "", message);
  });
}

/** Returns the form's access key and signature, and the signature that it should have. */
function signPolicyV4(
  policy: string,
  [algorithm = "", credential = "", , signature = ""]: readonly string[],
  getSecret: (accessKey: string) => string,
  keys: SigningKeys,
) {
  const invalid = (reason: string) =>
    new S3Error("InvalidArgument", `The form signature is not valid; ${reason}`);
  checkAlgorithm(algorithm, invalid);
  const { accessKey, scope } = parseCredential(credential, invalid);
  const key = keys.getOrDerive(getSecret(accessKey), scope);
  return { accessKey, signature, expected: hmacHex(key, policy) };
}

function signPolicyV2(
  policy: string,
  [accessKey = "", signature = ""]: readonly string[],
  getSecret: (accessKey: string) => string,
) {
  return { accessKey, signature, expected: hmacSha1(getSecret(accessKey), policy) };
}
