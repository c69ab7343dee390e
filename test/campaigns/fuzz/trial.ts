/** Targets whose requests are function calls in this process. */
import { forkPrng, type Prng } from "../../../cluster/base/prng.ts";
import { type Codec, encode } from "../../../cluster/wire/codec.ts";
import { mutateRecord } from "./mutate.ts";
import type { Target } from "./runner.ts";

export interface Trial {
  readonly prng: Prng;
  /** The first trial of each operation in a session has valid input, and must succeed. */
  readonly isIntact: boolean;
  /** The input to save after a failure. */
  bytes: Uint8Array;
}

/** Resolves with whether the input was accepted. Rejects if it has found a bug. */
export type RunTrial = (trial: Trial) => Promise<boolean>;

export function trialTarget(operations: Readonly<Record<string, RunTrial>>): Target {
  return {
    weight: 1,
    requiredOperations: Object.keys(operations),
    *session(prng) {
      for (let isIntact = true; ; isIntact = false) {
        for (const [operation, run] of Object.entries(operations)) {
          const trial: Trial = { prng: forkPrng(prng), isIntact, bytes: new Uint8Array() };
          const send = async () => {
            // The daemons of other targets share this event loop.
            await new Promise(setImmediate);
            const isSuccess = await run(trial);
            if (isIntact && !isSuccess) throw new Error("valid input was rejected");
            return { status: isSuccess ? "accepted" : "rejected", isSuccess };
          };
          yield Object.assign(trial, { operation, send });
        }
      }
    },
  };
}

export function encodeInput<T>(trial: Trial, codec: Codec<T>, valid: T): Uint8Array {
  trial.bytes = trial.isIntact ? encode(codec, valid) : mutateRecord(trial.prng, codec, valid);
  return trial.bytes;
}

/** Resolves with false if `work` fails with an error of one of these classes. */
export async function succeeds(
  work: Promise<unknown>,
  ...rejections: (new (
    ...args: never[]
  ) => Error)[]
): Promise<boolean> {
  try {
    await work;
    return true;
  } catch (error) {
    if (rejections.some((type) => error instanceof type)) return false;
    throw error;
  }
}
