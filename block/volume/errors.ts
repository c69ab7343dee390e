import type { ObjectAddress } from "../../client/cluster-client.ts";
import { OperationError } from "../../cluster/base/operation-error.ts";

/** A data object or a page of the object map is lost (invariant B8). */
export class MissingObjectError extends OperationError {
  readonly problem: string;

  constructor({ pool, object }: ObjectAddress) {
    const problem = `object ${object} is missing from pool ${pool}`;
    super("IO", `${problem}; run kelp check`);
    this.problem = problem;
  }
}

/** The error for work that could destroy data if the catalog or a page is outdated (invariant C15). */
export function revertedError({ pool, object }: ObjectAddress): OperationError {
  const problem = `object ${object} in pool ${pool} may be outdated, because its PG was declared lost`;
  return new OperationError("IO", `${problem}; run kelp check`);
}
