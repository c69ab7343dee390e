/** The JSON of a policy, read so that nothing in it is passed over: a condition that does not count opens a bucket. */
import { utf8Size } from "../../../cluster/base/bytes.ts";
import { S3Error } from "../protocol/s3-error.ts";

export const POLICY_SIZE_MAX = 20 * 1024;

export type JsonObject = Readonly<Record<string, unknown>>;

export function malformedPolicy(reason: string, cause?: unknown): S3Error {
  return new S3Error("MalformedPolicy", reason, { cause });
}

export function readPolicyJson(text: string): JsonObject {
  if (utf8Size(text) > POLICY_SIZE_MAX) {
    throw malformedPolicy(`A policy has at most ${POLICY_SIZE_MAX} bytes.`);
  }
  let value: unknown;
  try {
    value = JSON.parse(text);
  } catch (cause) {
    throw malformedPolicy("The policy is not valid JSON.", cause);
  }
  checkKeysOccurOnce(text);
  return objectIn(value, "The policy");
}

const TOKENS = /"((?:[^"\\]|\\.)*)"(\s*:)?|[{}]|[^"{}]+/gy;

/** Of two conditions with the same operator, JSON.parse drops the first one. The text is valid JSON. */
function checkKeysOccurOnce(text: string): void {
  const open: Set<unknown>[] = [];
  for (const [token, written, colon] of text.matchAll(TOKENS)) {
    if (token === "{") open.push(new Set());
    else if (token === "}") open.pop();
    else if (colon !== undefined) {
      const key: unknown = JSON.parse(`"${written}"`);
      if (open.at(-1)?.has(key)) throw malformedPolicy(`"${key}" occurs twice in one object.`);
      open.at(-1)?.add(key);
    }
  }
}

export function objectIn(value: unknown, what: string): JsonObject {
  if (typeof value === "object" && value !== null && !Array.isArray(value)) {
    return value as JsonObject;
  }
  throw malformedPolicy(`${what} must be a JSON object.`);
}

/** One value may stand without its brackets. */
export function listIn(value: unknown): readonly unknown[] {
  return Array.isArray(value) ? value : [value];
}

export function textsIn(value: unknown, what: string): readonly string[] {
  const texts = listIn(value);
  if (texts.length > 0 && texts.every((text) => typeof text === "string")) return texts;
  throw malformedPolicy(`${what} must be a text or a list of texts.`);
}
