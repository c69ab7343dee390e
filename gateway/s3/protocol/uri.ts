/** Percent-encoding as S3 has it in paths, queries and the headers that hold either. */
import { S3Error } from "./s3-error.ts";

/** By name, decoded. Where a name came twice, the first value counts, as at AWS. */
export type Query = ReadonlyMap<string, string>;

/** Some clients put bytes above 127 into a header as they are, which node:http hands over as a character each: they are UTF-8 too. */
export function decodeUri(text: string): string {
  const escaped = text.replace(/[\u0080-\u00ff]/g, (byte) => `%${byte.charCodeAt(0).toString(16)}`);
  try {
    return decodeURIComponent(escaped);
  } catch (cause) {
    throw invalidUri(cause);
  }
}

export function invalidUri(cause?: unknown): S3Error {
  return new S3Error("InvalidURI", "Couldn't parse the specified URI.", { cause });
}

/** As a form encodes it: "+" is a space. */
export function decodeForm(text: string): string {
  return decodeUri(text.replaceAll("+", " "));
}

export function readQuery(rawQuery: string): Query {
  const query = new Map<string, string>();
  for (const [name, value] of formFields(rawQuery)) if (!query.has(name)) query.set(name, value);
  return query;
}

/** Of `a=1&b`, in their order. */
export function formFields(text: string): readonly (readonly [name: string, value: string])[] {
  const fields = text.split("&").filter((field) => field !== "");
  return fields.map((field) => {
    const [name = "", ...value] = field.split("=");
    return [decodeForm(name), decodeForm(value.join("="))];
  });
}

/** For encoding-type=url and headers that hold a key: slashes stay readable. */
export function encodeUri(text: string): string {
  return encodeURIComponent(text).replace(/%2F|[!'()*]/g, (found) =>
    found === "%2F" ? "/" : `%${found.charCodeAt(0).toString(16).toUpperCase()}`,
  );
}
