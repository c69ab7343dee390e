/** A mutant is a deliberate bug in production code, and the check that must detect it. */

/** Selects the tests in the file `test` whose full name contains `title`. */
export interface TestKiller {
  readonly test: string;
  readonly title: string;
}

/** A simulation scenario and a seed on which it fails under the mutant. */
export interface SeedKiller {
  readonly scenario: string;
  readonly seed: number;
}

export interface Mutant {
  /** `area/what-goes-wrong`, unique in the catalog. */
  readonly name: string;
  /** The invariant that the mutant violates. */
  readonly invariant: string;
  readonly file: string;
  /** Source text that occurs exactly once in `file`. */
  readonly find: string;
  readonly replace: string;
  readonly killedBy: TestKiller | SeedKiller;
}

/** Returns the mutated source. Throws if the mutant does not apply. */
export function mutateSource(source: string, { name, file, find, replace }: Mutant): string {
  const parts = source.split(find);
  if (parts.length === 2) return parts.join(replace);
  throw new Error(
    `mutant ${name} does not apply: expected 1 match in ${file}, found ${parts.length - 1}; ` +
      `update its "find" text:\n${find}`,
  );
}
