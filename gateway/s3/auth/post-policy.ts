/**
 * The policy of a form that a browser posts: whoever signed it says what may be in the form. Every field must be in a condition, and
 * every condition must hold.
 */
import { S3Error } from "../protocol/s3-error.ts";
import { parseExtended } from "./timestamp.ts";

/** By names in lower case: as nobody tells them apart by case, so neither do conditions. */
export type FormFields = ReadonlyMap<string, string>;

/** Both ends included. */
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
  readonly expiresMs: number;
  readonly conditions: readonly Condition[];
  readonly sizes: SizeRange;
}

/** What a signature is, and what it is over, and what only adds a check of the file. */
const FREE = new Set(["awsaccesskeyid", "file", "policy", "signature", "x-amz-signature"]);
const FREE_PREFIXES = ["x-ignore-", "x-amz-checksum-"];

/** Among the fields is the bucket, and it is that of the request. Returns how long the file may be. */
export function checkPolicy(encoded: string, fields: FormFields, nowMs: number): SizeRange {
  const { expiresMs, conditions, sizes } = parsePolicy(encoded);
  if (expiresMs < nowMs) throw violation("The policy has expired.");
  for (const condition of conditions) {
    if (holds(condition, fields)) continue;
    const { operator, field, value } = condition;
    const shown = [operator, `$${field}`, value].map((part) => JSON.stringify(part)).join(", ");
    throw violation(`Policy Condition failed: [${shown}]`);
  }
  const covered = new Set(conditions.map(({ field }) => field));
  const extra = [...fields.keys()].filter(
    (name) =>
      !covered.has(name) &&
      !FREE.has(name) &&
      !FREE_PREFIXES.some((prefix) => name.startsWith(prefix)),
  );
  if (extra.length > 0) throw violation(`Extra input fields: ${extra.join(", ")}`);
  return sizes;
}

/** To be called with the size of the whole file, and as soon as it is too long. */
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
  // One that is not in the form is as one that is empty.
  const given = fields.get(field) ?? "";
  if (operator === "eq") return given === value;
  const parts = field === "content-type" ? given.split(",") : [given];
  return parts.every((part) => part.trimStart().startsWith(value));
}

function parsePolicy(encoded: string): Policy {
  let document: unknown;
  try {
    document = JSON.parse(Buffer.from(encoded, "base64").toString());
  } catch (cause) {
    throw malformed("It is not JSON in base64.", cause);
  }
  if (!isObject(document)) throw malformed("It is no object.");
  const { expiration, conditions } = document;
  const expiresMs = typeof expiration === "string" ? parseExtended(expiration) : undefined;
  if (expiresMs === undefined) {
    throw malformed('It must have an expiration such as "2013-05-24T00:00:00Z".');
  }
  if (!Array.isArray(conditions)) throw malformed("It must have a list of conditions.");
  const ranges = conditions.filter(isRange).map(parseRange);
  return {
    expiresMs,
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
    throw malformed("A content-length-range must have two sizes.");
  }
  return { min, max };
}

function parseCondition(condition: unknown): Condition {
  if (isObject(condition)) {
    const [entry, ...others] = Object.entries(condition);
    if (entry === undefined || others.length > 0) {
      throw malformed("A condition that is an object must have exactly one property.");
    }
    const [field, value] = entry;
    if (typeof value !== "string") throw malformed("The value of a condition must be a string.");
    return { operator: "eq", field: field.toLowerCase(), value };
  }
  const parts: readonly unknown[] = Array.isArray(condition) ? condition : [];
  const [operator, field, value] = parts.map((part) => (typeof part === "string" ? part : ""));
  const name = operator?.toLowerCase();
  if (parts.length !== 3 || (name !== "eq" && name !== "starts-with")) {
    throw malformed("A condition that is a list must be eq, starts-with or content-length-range.");
  }
  if (!field?.startsWith("$") || typeof parts[2] !== "string") {
    throw malformed(`${name} needs a field such as "$key" and a string.`);
  }
  return { operator: name, field: field.slice(1).toLowerCase(), value: value ?? "" };
}

function violation(reason: string): S3Error {
  return new S3Error("AccessDenied", `Invalid according to Policy: ${reason}`);
}

function malformed(reason: string, cause?: unknown): S3Error {
  return new S3Error("InvalidPolicyDocument", `Invalid Policy: ${reason}`, { cause });
}
