/** The findings of a consistency check. */

/** Further problems are only counted. */
const MAX_LISTED_PROBLEMS = 1_000;

export type ProblemKind =
  | "unreadable"
  | "unreachable"
  | "link-count"
  | "parent"
  | "entry"
  | "directory-size"
  | "extent"
  | "counter"
  | "missing-object"
  | "short-object"
  | "leaked-object";

export interface Problem {
  readonly kind: ProblemKind;
  readonly message: string;
}

export class Problems {
  readonly listed: Problem[] = [];
  count = 0;

  add(kind: ProblemKind, message: string): void {
    if (this.count++ < MAX_LISTED_PROBLEMS) this.listed.push({ kind, message });
  }

  /** Adds a problem if a stored number differs from the one that the check has computed. */
  compare(kind: ProblemKind, subject: string, stored: number | undefined, expected: number): void {
    if (stored !== expected) this.add(kind, `${subject} is ${stored}, expected ${expected}`);
  }
}
