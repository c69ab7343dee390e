/** The `part-number` parameter, which selects one segment of a static large object. */
import type { HttpRange } from "../s3/protocol/conditions.ts";
import { rangeOf } from "../service/static-manifest.ts";
import type { SwiftCall } from "./call.ts";
import { appearsStatic, manifestBytes, readManifest, wantsManifest } from "./large-objects.ts";
import type { FoundObject } from "./objects.ts";
import { SwiftError } from "./swift-error.ts";

export interface Part {
  /** Undefined if the object has fewer parts than the requested number. */
  readonly range: HttpRange | undefined;
  readonly partCount: number;
}

/** As in Swift, the parameter has no effect on other objects, or on a request for the manifest. */
export async function findPart(call: SwiftCall, object: FoundObject): Promise<Part | undefined> {
  const text = call.route.query.get("part-number");
  if (text === undefined || !appearsStatic(object) || wantsManifest(call)) return undefined;
  if (!/^\d+$/.test(text) || Number(text) === 0)
    throw new SwiftError(400, "Part number must be an integer greater than 0");
  if ("range" in call.headers) throw new SwiftError(400, "Specify either Range or part-number.");
  const sizes = (await readManifest(call, object)).map((segment) => rangeOf(segment).length);
  call.ticket.release(manifestBytes(object));
  // An object from an S3 multipart upload has no segments, and counts as one part.
  if (sizes.length === 0) sizes.push(object.version.summary.size);
  const ranges: HttpRange[] = [];
  let first = 0;
  for (const size of sizes) {
    // Content-Range cannot describe an empty segment.
    if (size > 0) ranges.push({ first, last: first + size - 1 });
    first += size;
  }
  return { range: ranges[Number(text) - 1], partCount: ranges.length };
}

/** Throws a 416 error with `headers` if the part does not exist. */
export function requirePartRange({ range }: Part, headers = {}): HttpRange {
  if (range !== undefined) return range;
  throw new SwiftError(416, "The requested part number is not satisfiable", { headers });
}
