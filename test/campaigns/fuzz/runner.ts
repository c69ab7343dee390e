/**
 * The protocol-neutral part of the fuzzer.
 *
 * A run consists of sessions. A session is a sequence of requests on one connection that depends
 * only on the seed, the session number and the responses, so it can be replayed on its own.
 */
import { createPrng, type Prng, randomPick } from "../../../cluster/base/prng.ts";

const CONCURRENT_SESSIONS = 8;
export const SESSION_REQUESTS = 250;
/** The system is restarted after this many sessions, which bounds the data that it stores. */
export const SESSIONS_PER_SYSTEM = 200;
/** In a run of at least this many requests, every required operation must succeed at least once. */
export const MIN_COVERAGE_REQUESTS = 10_000;

export interface Outcome {
  /** A short label for statistics, such as a status code. */
  readonly status: string;
  readonly isSuccess: boolean;
}

export interface FuzzRequest {
  readonly operation: string;
  /** A request may build its bytes as late as in `send`. */
  readonly bytes: Uint8Array;
  /** Rejects if the response shows a bug. */
  send(): Promise<Outcome>;
}

/** A protocol to fuzz. */
export interface Target {
  /** Relative share of the sessions, as an integer. */
  readonly weight: number;
  readonly requiredOperations: readonly string[];
  /** Yields an endless sequence of requests. Each completes before the next one is generated. */
  session(prng: Prng, number: number): Iterable<FuzzRequest>;
}

export interface System {
  readonly targets: readonly Target[];
  /** Reports any failure that is still pending, then stops all processes. */
  stop(): Promise<void>;
}

export interface SentRequest extends Omit<FuzzRequest, "send"> {
  readonly session: number;
}

export interface Failure {
  readonly reason: string;
  /** The request that failed or, if the process failed, the latest requests of each session. */
  readonly suspects: readonly SentRequest[];
}

export interface RunOptions {
  readonly seed: number;
  readonly firstSession: number;
  readonly requests: number;
  readonly durationMs: number;
  readonly start: (onFailure: (reason: string) => void) => Promise<System>;
}

export class FuzzRun {
  readonly operations = new Map<string, { sent: number; succeeded: number }>();
  readonly statuses = new Map<string, number>();
  sent = 0;
  readonly #options: RunOptions;
  #deadlineMs: number | undefined;
  /** The last two requests of each worker, because a stall is reported after its response. */
  readonly #recent: SentRequest[][] = Array.from({ length: CONCURRENT_SESSIONS }, () => []);
  #sessionCount = 0;
  #failure: Failure | undefined;

  constructor(options: RunOptions) {
    this.#options = options;
  }

  /** Stops at the first failure and returns it. */
  async run(): Promise<Failure | undefined> {
    let required: readonly string[] = [];
    while (this.#canStartSession()) {
      const system = await this.#options.start((reason) => this.#fail(reason));
      // A slow startup must not use up the time, or the run would pass without a request.
      this.#deadlineMs ??= performance.now() + this.#options.durationMs;
      required = system.targets.flatMap((target) => target.requiredOperations);
      const targets = system.targets.flatMap((target) => Array<Target>(target.weight).fill(target));
      const end = this.#sessionCount + SESSIONS_PER_SYSTEM;
      const runWorker = async (recent: SentRequest[]) => {
        while (this.#sessionCount < end && this.#canStartSession())
          await this.#runSession(targets, recent);
      };
      await Promise.all(this.#recent.map(runWorker)).finally(() => system.stop());
    }
    const missed = required.filter((name) => !this.operations.get(name)?.succeeded);
    if (this.sent >= MIN_COVERAGE_REQUESTS && missed.length > 0) {
      this.#fail(`operations that never succeeded: ${missed.join(", ")}`, []);
    }
    return this.#failure;
  }

  #canStartSession(): boolean {
    return !this.#isOver() && this.#sessionCount * SESSION_REQUESTS < this.#options.requests;
  }

  #isOver(): boolean {
    return this.#failure !== undefined || performance.now() > (this.#deadlineMs ?? Infinity);
  }

  #fail(reason: string, suspects = this.#recent.flat()): void {
    this.#failure ??= { reason, suspects };
  }

  async #runSession(targets: readonly Target[], recent: SentRequest[]): Promise<void> {
    const { seed, firstSession, requests } = this.#options;
    let remaining = Math.min(SESSION_REQUESTS, requests - this.#sessionCount * SESSION_REQUESTS);
    const session = firstSession + this.#sessionCount++;
    const prng = createPrng((BigInt(seed) << 32n) + BigInt(session));
    // The first sessions go through all targets, so that a short run misses none.
    const target = targets[session] ?? randomPick(prng, targets);
    for (const generated of target.session(prng, session)) {
      const { operation, send } = generated;
      const request = { session, operation, bytes: generated.bytes };
      if (recent.push(request) > 2) recent.shift();
      this.sent += 1;
      try {
        this.#count(operation, await send());
      } catch (error) {
        // The system may have logged the same failure already, without identifying the request.
        if (this.#failure?.suspects.length === 1) return;
        const earlier = this.#failure === undefined ? "" : `${this.#failure.reason}\n`;
        const suspects = [{ ...request, bytes: generated.bytes }];
        this.#failure = { reason: `${earlier}${operation}: ${error}`, suspects };
      }
      if (--remaining === 0 || this.#isOver()) return;
    }
  }

  #count(operation: string, { status, isSuccess }: Outcome): void {
    const { sent = 0, succeeded = 0 } = this.operations.get(operation) ?? {};
    this.operations.set(operation, { sent: sent + 1, succeeded: succeeded + Number(isSuccess) });
    this.statuses.set(status, (this.statuses.get(status) ?? 0) + 1);
  }
}
