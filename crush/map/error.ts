/**
 * Errors in parsing, decoding, validating or editing a CRUSH map. Callers compare codes. Messages
 * start with the location, if there is one.
 */
const CRUSH_ERRORS = {
  SYNTAX: "the text has a syntax error",
  MALFORMED: "the binary map is malformed or truncated",
  UNKNOWN: "a name or ID does not exist in the map",
  DUPLICATE: "a name or ID is defined twice",
  LOOP: "a bucket would contain itself",
  WEIGHT: "a weight is negative, too large, or invalid for the bucket",
  LIMIT: "a limit is exceeded",
  MISPLACED: "the item is of the wrong kind for this use",
  IN_USE: "the item is still in use",
} as const;

export type CrushErrorCode = keyof typeof CRUSH_ERRORS;

/** Lines and columns count from 1, offsets from 0. */
export type CrushErrorLocation =
  { readonly line: number; readonly column: number } | { readonly offset: number };

export class CrushError extends Error {
  override readonly name = "CrushError";
  readonly code: CrushErrorCode;
  readonly location: CrushErrorLocation | undefined;

  constructor(code: CrushErrorCode, message: string, location?: CrushErrorLocation) {
    super(location === undefined ? message : `${formatLocation(location)}: ${message}`);
    this.code = code;
    this.location = location;
  }

  /** Returns a copy of this error with a location. */
  at(location: CrushErrorLocation): CrushError {
    return new CrushError(this.code, this.message, location);
  }
}

function formatLocation(location: CrushErrorLocation): string {
  return "offset" in location
    ? `at byte ${location.offset}`
    : `line ${location.line}, column ${location.column}`;
}

/** Runs `body`, and adds `location` to any CrushError that lacks one. */
export function locateErrors<T>(location: () => CrushErrorLocation, body: () => T): T {
  try {
    return body();
  } catch (error) {
    throw error instanceof CrushError && error.location === undefined
      ? error.at(location())
      : error;
  }
}
