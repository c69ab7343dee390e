/** Injected source of randomness: the operating system in production, a seed in the simulator. */
export interface RandomSource {
  /** Generates secrets, nonces and IDs, so only the simulator may seed it (invariant P10). */
  readonly randomBytes: (size: number) => Buffer;
}
