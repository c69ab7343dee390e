/**
 * Assertions are always enabled: a process that has violated an invariant must stop before bad
 * state reaches a disk or a peer. Do not use them to validate input from peers, files or users;
 * throw a ClusterError or return a result instead.
 */
export class AssertionError extends Error {
  override readonly name = "AssertionError";
}

export function assert(condition: boolean, message: string): asserts condition {
  if (!condition) throw new AssertionError(message);
}

/** Exhaustiveness check: adding a member to the union makes the caller fail to compile. */
export function unreachable(value: never, what: string): never {
  const shown = JSON.stringify(value, (_, part) => (typeof part === "bigint" ? `${part}n` : part));
  throw new AssertionError(`${what}: unexpected ${shown}`);
}

/** Returns `value`, asserting that it is not undefined. */
export function assertDefined<T>(value: T | undefined, what: string): T {
  if (value === undefined) throw new AssertionError(`${what} is missing`);
  return value;
}
