/** Optimistic concurrency control: read, check, commit if nothing changed, otherwise start over. */
import { S3Error } from "../s3/protocol/s3-error.ts";

export const MAX_COMMIT_ATTEMPTS = 16;

/** A mutation was not applied because the state it was checked against has changed. */
export class ConflictError extends S3Error {
  constructor(message: string, options: ErrorOptions = {}) {
    super("OperationAborted", message, options);
  }
}

/** `attempt` must read and check its preconditions again each time it is called. */
export async function retryOnConflict<T>(attempt: () => Promise<T>): Promise<T> {
  for (let count = 1; ; count++) {
    try {
      return await attempt();
    } catch (error) {
      if (!(error instanceof ConflictError) || count === MAX_COMMIT_ATTEMPTS) throw error;
    }
  }
}
