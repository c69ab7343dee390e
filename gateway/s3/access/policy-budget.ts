/**
 * Bounds the CPU time of one policy evaluation.
 *
 * Wildcards, variables and multi-valued keys make the cost the product of the sizes of the policy
 * and the request, and one user can choose both. An evaluation that exceeds its budget denies the
 * request, because a statement that was not evaluated might be a Deny.
 */
import { S3Error } from "../protocol/s3-error.ts";

/** A step is about one character comparison, so this is in the order of 10 ms. */
const STEPS_MAX = 1_000_000;

export class PolicyBudget {
  #steps = 0;

  spend(steps: number): void {
    this.#steps += steps;
    if (this.#steps <= STEPS_MAX) return;
    throw new S3Error(
      "AccessDenied",
      "The bucket policy is too expensive to evaluate for this request. Simplify its wildcards and conditions, or shorten the key and headers.",
    );
  }
}
