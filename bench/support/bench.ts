/** `full` produces the documented figures. `tiny` is a smoke test whose figures mean nothing. */
export type Scale = "full" | "tiny";

export interface Measurement {
  /** Label, such as "echo 4 KiB, 64 in flight". */
  readonly what: string;
  readonly value: number;
  /** Such as "messages/s" or "GB/s". "x" is a ratio of two figures from the same run. */
  readonly unit: string;
  /** Optional target. */
  readonly atLeast?: number;
  readonly atMost?: number;
  /** Minimum and maximum of the repetitions; `value` is their median. */
  readonly spread?: readonly [min: number, max: number];
}

export interface Bench {
  readonly name: string;
  readonly about: string;
  /** Returns the missing prerequisite, if any. */
  readonly unavailable?: () => string | undefined;
  /** Returns the parts that are skipped on this machine, with the reason. */
  readonly skippedParts?: () => readonly string[];
  /** `progress` receives a short description of the current step. */
  run(scale: Scale, progress: (step: string) => void): Promise<Measurement[]>;
}
