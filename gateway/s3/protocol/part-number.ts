/** Parts of an upload, and of what became of it, are numbered from 1 to 10,000. */
import { S3Error } from "./s3-error.ts";
import type { Query } from "./uri.ts";

export const PARTS_MAX = 10_000;

/** Undefined if the query has none. */
export function readPartNumber(query: Query): number | undefined {
  const text = query.get("partNumber");
  if (text === undefined) return undefined;
  const number = /^\d{1,5}$/.test(text) ? Number(text) : 0;
  if (number >= 1 && number <= PARTS_MAX) return number;
  const range = `Part number must be an integer between 1 and ${PARTS_MAX}, inclusive`;
  const details = { ArgumentName: "partNumber", ArgumentValue: text };
  throw new S3Error("InvalidArgument", range, { details });
}
