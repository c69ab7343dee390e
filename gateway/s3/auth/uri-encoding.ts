/**
 * Paths and queries as signatures see them: decoded and encoded again, so that it does not matter which characters the client
 * escaped and in which case it wrote the digits. Texts have a character for each byte, as Node gives paths and headers.
 */

const PLAIN = /^[A-Za-z0-9\-._~]*$/;
const PLAIN_PATH = /^[A-Za-z0-9\-._~/]*$/;

export interface QueryParameter {
  /** Decoded, as is the value. */
  readonly name: string;
  /** Undefined without a "=". */
  readonly value: string | undefined;
}

/** In the order of the request. A plus is a space, as it is to those who read the parameters. */
export function parseQuery(rawQuery: string): QueryParameter[] {
  return rawQuery
    .split("&")
    .filter((part) => part !== "")
    .map((part) => {
      const equals = part.indexOf("=");
      if (equals < 0) return { name: decodeForm(part), value: undefined };
      return { name: decodeForm(part.slice(0, equals)), value: decodeForm(part.slice(equals + 1)) };
    });
}

/** Sorted by encoded name, then by encoded value. */
export function canonicalQuery(parameters: readonly QueryParameter[]): string {
  return parameters
    .map(({ name, value = "" }) => [encode(name), encode(value)] as const)
    .sort(([nameA, valueA], [nameB, valueB]) => order(nameA, nameB) || order(valueA, valueB))
    .map(([name, value]) => `${name}=${value}`)
    .join("&");
}

/** Encoded once, and neither "//" nor ".." mean anything: both are specific to S3. */
export function canonicalPath(rawPath: string): string {
  if (PLAIN_PATH.test(rawPath)) return rawPath;
  return rawPath
    .split("/")
    .map((part) => encode(decode(part)))
    .join("/");
}

function order(a: string, b: string): number {
  if (a === b) return 0;
  return a < b ? -1 : 1;
}

function decodeForm(text: string): string {
  return PLAIN.test(text) ? text : decode(text.replaceAll("+", " "));
}

/** What is no escape stays as it is. */
function decode(text: string): string {
  return text.replace(/%([0-9A-Fa-f]{2})/g, (_, digits: string) =>
    String.fromCharCode(Number.parseInt(digits, 16)),
  );
}

function encode(text: string): string {
  if (PLAIN.test(text)) return text;
  return text.replace(/[^A-Za-z0-9\-._~]/g, (character) => {
    const byte = character.charCodeAt(0) & 0xff;
    return `%${byte.toString(16).toUpperCase().padStart(2, "0")}`;
  });
}
