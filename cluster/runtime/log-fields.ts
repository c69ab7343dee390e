/**
 * Sanitizes log fields, which may hold anything from library errors to client requests. The result
 * is a copy that is:
 *
 * - redacted: values with a secret-like name, or following such a name in a list, are hidden at any
 *   depth;
 * - bounded in size;
 * - plain JSON, even if the input has cycles, bytes, bigints or throwing getters.
 *
 * Redaction goes by name only, so never put a secret in a log message.
 */
import { toHex } from "../base/bytes.ts";
import { mapStackTrace } from "./installation.ts";

export const MAX_TEXT_LENGTH = 4096;
export const MAX_BYTES_SHOWN = 32;
export const MAX_DEPTH = 8;
/** Maximum entries logged per object or array. */
export const MAX_ITEMS = 64;
/** Maximum values logged per line. */
export const MAX_VALUES = 1024;

export const REDACTED = "[redacted]";

/**
 * Matched against names ignoring case, dashes and underscores: `secretKey`, `X-Amz-Security-Token`,
 * `set-cookie`. "auth", "token" and "signature" match only as suffixes, which leaves `author` and
 * `tokenCount` visible. Key IDs are not secret.
 */
const SECRET_NAMES = [
  /secret|pass(word|wd|phrase|code)|pwd|authorization|bearer|cookie|credential/,
  /(api|auth|cluster|customer|(en|de)cryption|hmac|master|private|session|shared|signing)key(?!(ids?|s?count|md5)$)/,
  /(auth|authentication|signature|token)s?(value|header|string|text)?$/,
];
/** Distinguishes a header or flag name from a sentence that mentions one. */
const NAME = /^[\w-]+$/;

export interface SanitizedFields {
  [name: string]: unknown;
}

export function sanitizeFields(fields: Readonly<Record<string, unknown>>): SanitizedFields {
  return new FieldSanitizer().entries(fields, 0);
}

/** Truncates long text and appends its original length. */
export function truncateText(text: string): string {
  return text.length <= MAX_TEXT_LENGTH
    ? text
    : `${text.slice(0, MAX_TEXT_LENGTH)}... (${text.length} characters)`;
}

class FieldSanitizer {
  #valueCount = 0;
  readonly #ancestors = new Set<object>();

  entries(source: object, depth: number): SanitizedFields {
    const names = Object.keys(source);
    const sanitized: [string, unknown][] = names.slice(0, MAX_ITEMS).map((name) => {
      const value = isSecretName(name) ? REDACTED : this.#property(source, name, depth);
      return [truncateText(name), value];
    });
    if (names.length > MAX_ITEMS) sanitized.push(["...", `${names.length} fields`]);
    return Object.fromEntries(sanitized);
  }

  #property(source: object, name: string, depth: number): unknown {
    try {
      return this.#value((source as SanitizedFields)[name], depth + 1);
    } catch {
      return "[unreadable]"; // A throwing getter must not prevent logging.
    }
  }

  #value(value: unknown, depth: number): unknown {
    this.#valueCount += 1;
    if (this.#valueCount > MAX_VALUES) return "...";
    switch (typeof value) {
      case "string":
        return truncateText(value);
      case "number":
        return Number.isFinite(value) ? value : String(value);
      case "bigint":
      case "symbol":
        return truncateText(String(value));
      case "function":
        return "[function]";
      case "object":
        return value === null ? null : this.#object(value, depth);
      default:
        return value;
    }
  }

  #object(value: object, depth: number): unknown {
    if (ArrayBuffer.isView(value)) return formatBytes(value);
    if (this.#ancestors.has(value)) return "[circular]";
    if (depth > MAX_DEPTH) return "...";
    this.#ancestors.add(value);
    try {
      return this.#composite(value, depth);
    } finally {
      this.#ancestors.delete(value);
    }
  }

  #composite(value: object, depth: number): unknown {
    if (value instanceof Error) return this.#error(value, depth);
    if (Array.isArray(value) || value instanceof Set) return this.#items([...value], depth);
    if (value instanceof Map) {
      const named = Array.from(value, ([key, item]) => [String(key), item]);
      return this.entries(Object.fromEntries(named), depth);
    }
    // Respect toJSON (Date, URL, Secret).
    if ("toJSON" in value && typeof value.toJSON === "function") {
      const shown: unknown = value.toJSON();
      return shown === value ? "[circular]" : this.#value(shown, depth + 1);
    }
    return this.entries(value, depth);
  }

  /** Raw headers and argv are flat lists, so redact any item that follows a secret-like name. */
  #items(items: readonly unknown[], depth: number): unknown[] {
    const sanitized = items.slice(0, MAX_ITEMS).map((item, index) => {
      const before = items[index - 1];
      const isHidden = typeof before === "string" && NAME.test(before) && isSecretName(before);
      return isHidden ? REDACTED : (this.#value(item, depth + 1) ?? null);
    });
    if (items.length > MAX_ITEMS) sanitized.push(`... (${items.length} items)`);
    return sanitized;
  }

  /** Includes the error's own fields (code, syscall, address) and its causes. */
  #error(error: Error, depth: number): SanitizedFields {
    const { cause } = error;
    return {
      type: error.name,
      message: truncateText(error.message),
      stack: mapStackTrace(truncateText(error.stack ?? "")),
      ...this.entries(error, depth),
      ...(cause === undefined ? {} : { cause: this.#value(cause, depth + 1) }),
      ...(error instanceof AggregateError ? { errors: this.#items(error.errors, depth) } : {}),
    };
  }
}

function isSecretName(name: string): boolean {
  const normalized = name.slice(0, MAX_TEXT_LENGTH).toLowerCase().replaceAll(/[-_]/g, "");
  return SECRET_NAMES.some((pattern) => pattern.test(normalized));
}

function formatBytes(view: ArrayBufferView): string {
  const shown = Math.min(view.byteLength, MAX_BYTES_SHOWN);
  const hex = toHex(new Uint8Array(view.buffer, view.byteOffset, shown));
  return `${hex}${shown < view.byteLength ? "..." : ""} (${view.byteLength} bytes)`;
}
