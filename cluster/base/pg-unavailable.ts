/**
 * An operation was not executed and never will be, because its PG is unavailable. The caller can
 * release its locks and memory, wait, and start again. Unlike a ClusterError, this is no reason to
 * give up a volume or file system.
 */
export class PgUnavailableError extends Error {
  override readonly name = "PgUnavailableError";
  /** Resolves when another attempt may have a different result, or when `signal` aborts. */
  readonly untilAvailable: (signal?: AbortSignal) => Promise<void>;

  constructor(message: string, untilAvailable: PgUnavailableError["untilAvailable"]) {
    super(message);
    this.untilAvailable = untilAvailable;
  }
}
