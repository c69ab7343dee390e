/** The failure of one of the year's checks, as opposed to an unexpected exception. */
export class Violation extends Error {
  override readonly name = "Violation";
}

export function check(condition: boolean, problem: string): asserts condition {
  if (!condition) throw new Violation(problem);
}

export function checkNone(items: readonly unknown[], problem: string): void {
  check(items.length === 0, `${problem}: ${items.join(", ")}`);
}
