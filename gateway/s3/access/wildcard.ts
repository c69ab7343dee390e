/**
 * Texts in which * stands for any characters and ? for one. They come from users, so no regular expression is made of them: the
 * last * alone is tried again, which takes at most the product of both sizes and nearly always their sum.
 */
import type { PolicyBudget } from "./policy-budget.ts";

/** Halves of characters, which no text that was sent has: what a client sends is never taken for a wildcard. */
const ANY = "\udc00";
const ONE = "\udc01";
const ANY_CODE = ANY.charCodeAt(0);
const ONE_CODE = ONE.charCodeAt(0);

export function withWildcards(text: string): string {
  return text.replaceAll("*", ANY).replaceAll("?", ONE);
}

export function hasWildcards(pattern: string): boolean {
  return pattern.includes(ANY) || pattern.includes(ONE);
}

/** The pattern is what withWildcards made, perhaps with other texts in it that are meant as they are. */
export function matchesWildcards(pattern: string, text: string, budget?: PolicyBudget): boolean {
  let at = 0;
  let next = 0;
  let retryAt = 0;
  let retryNext = -1;
  while (at < text.length) {
    const wanted = pattern.charCodeAt(next);
    if (wanted === ANY_CODE) {
      next += 1;
      retryAt = at;
      retryNext = next;
    } else if (wanted === text.charCodeAt(at)) {
      at += 1;
      next += 1;
    } else if (wanted === ONE_CODE) {
      at += isPair(text, at) ? 2 : 1;
      next += 1;
    } else if (retryNext >= 0) {
      budget?.spend(next - retryNext + 1);
      retryAt += 1;
      at = retryAt;
      next = retryNext;
    } else {
      return false;
    }
  }
  while (pattern.charCodeAt(next) === ANY_CODE) next += 1;
  return next === pattern.length;
}

/** A character beyond the first 65,536 is two of a JavaScript string. */
function isPair(text: string, at: number): boolean {
  return (text.codePointAt(at) ?? 0) > 0xffff;
}
