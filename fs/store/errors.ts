/** The NFS names of the errors. The journal stores an index, so add new codes only at the end. */
export const FILE_ERROR_CODES = [
  "PERM",
  "NOENT",
  "IO",
  "ACCES",
  "EXIST",
  "NOTDIR",
  "ISDIR",
  "INVAL",
  "FBIG",
  "NOSPC",
  "MLINK",
  "NAMETOOLONG",
  "NOTEMPTY",
  "DQUOT",
  "STALE",
  "NOT_SYNC",
  "NOTSUPP",
  "NOXATTR",
  "XATTR2BIG",
] as const;
export type FileErrorCode = (typeof FILE_ERROR_CODES)[number];

/**
 * An expected failure. Nothing has changed, except that a failed write may have cleared the setuid
 * and setgid bits, and may have stored data if the code is IO or STALE. A failed deallocation may
 * have zeroed a part of its range.
 */
export class FileError extends Error {
  override readonly name = "FileError";
  readonly code: FileErrorCode;

  constructor(code: FileErrorCode, message: string = code) {
    super(message);
    this.code = code;
  }
}

/** An I/O error that is caused by a missing or corrupt object. The server reports it as damage. */
export class DamageError extends FileError {
  constructor(message: string) {
    super("IO", message);
  }
}

/** A stored object has no room for a change to one of its forks. The writer copies the data instead. */
export class ForkLimitError extends FileError {
  constructor() {
    super("IO", "an object has too many forks");
  }
}

/** A conversion has moved the source of a restore, which has to start over. */
export class ExtentMovedError extends FileError {
  constructor() {
    super("IO", "the data has been moved");
  }
}

/** Turns a ForkLimitError into undefined. */
export function ignoreForkLimit(error: unknown): undefined {
  if (!(error instanceof ForkLimitError)) throw error;
}

/** Turns these errors into undefined. */
export function ignoring<T>(
  codes: readonly FileErrorCode[],
  result: Promise<T>,
): Promise<T | undefined> {
  return result.catch((error: unknown) => {
    if (error instanceof FileError && codes.includes(error.code)) return undefined;
    throw error;
  });
}
