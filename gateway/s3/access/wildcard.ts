/**
 * Matches the wildcards * and ?, and bounds the CPU time of a policy evaluation.
 *
 * Patterns come from users, so they are not compiled to regular expressions. Only the most recent *
 * backtracks, which takes O(pattern × text) steps at worst and is usually linear.
 */
import { S3Error } from "../../../client/s3/protocol/s3-error.ts";

/** Budget of one evaluation, roughly 10 ms. A step is about one character comparison. */
const MAX_STEPS = 1_000_000;

/**
 * Bounds the CPU time of one policy evaluation.
 *
 * Wildcards, variables and multivalued keys make the cost the product of the sizes of the policy
 * and the request, and one user can choose both. An evaluation that exceeds its budget denies the
 * request, because a statement that was not evaluated might be a Deny.
 */
export class PolicyBudget {
  #steps = 0;

  spend(steps: number): void {
    this.#steps += steps;
    if (this.#steps <= MAX_STEPS) return;
    throw new S3Error(
      "AccessDenied",
      "A policy is too expensive to evaluate for this request. Simplify its wildcards and conditions, or shorten the key and headers.",
    );
  }
}

/** Wildcards are encoded as lone surrogates, which cannot occur in text from a request. */
const ANY = "\udc00";
const ONE = "\udc01";
const ANY_CODE = ANY.charCodeAt(0);
const ONE_CODE = ONE.charCodeAt(0);

export function encodeWildcards(text: string): string {
  return text.replaceAll("*", ANY).replaceAll("?", ONE);
}

export function hasWildcards(pattern: string): boolean {
  return pattern.includes(ANY) || pattern.includes(ONE);
}

/** `pattern` is the output of `encodeWildcards`, possibly concatenated with literal text. */
export function matchesWildcards(pattern: string, text: string, budget?: PolicyBudget): boolean {
  let textAt = 0;
  let patternAt = 0;
  let retryTextAt = 0;
  let retryPatternAt = -1;
  while (textAt < text.length) {
    const expected = pattern.charCodeAt(patternAt);
    if (expected === ANY_CODE) {
      patternAt += 1;
      retryTextAt = textAt;
      retryPatternAt = patternAt;
    } else if (expected === text.charCodeAt(textAt)) {
      textAt += 1;
      patternAt += 1;
    } else if (expected === ONE_CODE) {
      textAt += isSurrogatePair(text, textAt) ? 2 : 1;
      patternAt += 1;
    } else if (retryPatternAt >= 0) {
      budget?.spend(patternAt - retryPatternAt + 1);
      retryTextAt += 1;
      textAt = retryTextAt;
      patternAt = retryPatternAt;
    } else {
      return false;
    }
  }
  while (pattern.charCodeAt(patternAt) === ANY_CODE) patternAt += 1;
  return patternAt === pattern.length;
}

/** Characters outside the BMP take two UTF-16 code units. */
function isSurrogatePair(text: string, textAt: number): boolean {
  return (text.codePointAt(textAt) ?? 0) > 0xffff;
}
