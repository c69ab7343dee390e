/** Strict parsing of policy JSON: a condition that is silently ignored can expose a bucket. */

import { S3Error } from "../../../client/s3/protocol/s3-error.ts";
import { utf8Size } from "../../../cluster/base/bytes.ts";

export const MAX_POLICY_BYTES = 20 * 1024;

export type JsonObject = Readonly<Record<string, unknown>>;

export function malformedPolicy(reason: string, cause?: unknown): S3Error {
  return new S3Error("MalformedPolicy", reason, { cause });
}

export function readPolicyJson(text: string): JsonObject {
  if (utf8Size(text) > MAX_POLICY_BYTES) {
    throw malformedPolicy(`Policies must not be larger than ${MAX_POLICY_BYTES} bytes.`);
  }
  let value: unknown;
  try {
    value = JSON.parse(text);
  } catch (cause) {
    throw malformedPolicy("The policy is not valid JSON.", cause);
  }
  checkNoDuplicateKeys(text);
  return asObject(value, "The policy");
}

const TOKENS = /"((?:[^"\\]|\\.)*)"(\s*:)?|[{}]|[^"{}]+/gy;

/**
 * Rejects duplicate keys, because JSON.parse keeps only the last one and could drop a condition.
 * `text` must be valid JSON.
 */
function checkNoDuplicateKeys(text: string): void {
  const open: Set<unknown>[] = [];
  for (const [token, rawKey, colon] of text.matchAll(TOKENS)) {
    if (token === "{") open.push(new Set());
    else if (token === "}") open.pop();
    else if (colon !== undefined) {
      const key: unknown = JSON.parse(`"${rawKey}"`);
      if (open.at(-1)?.has(key)) throw malformedPolicy(`"${key}" occurs twice in one object.`);
      open.at(-1)?.add(key);
    }
  }
}

/** Removes the whitespace between tokens. `text` must be valid JSON. */
export function compactJson(text: string): string {
  return text.replace(TOKENS, (token, content?: string, colon?: string) =>
    content === undefined ? token.replace(/\s/g, "") : `"${content}"${colon ? ":" : ""}`,
  );
}

export function asObject(value: unknown, field: string): JsonObject {
  if (typeof value === "object" && value !== null && !Array.isArray(value)) {
    return value as JsonObject;
  }
  throw malformedPolicy(`${field} must be a JSON object.`);
}

/** A single value is equivalent to a list that contains it. */
export function asList(value: unknown): readonly unknown[] {
  return Array.isArray(value) ? value : [value];
}

export function asStrings(value: unknown, field: string): readonly string[] {
  const texts = asList(value);
  if (texts.length > 0 && texts.every((text) => typeof text === "string")) return texts;
  throw malformedPolicy(`${field} must be a string or a list of strings.`);
}
