/** Caches the contents of a file that the operator may replace while the process runs. */
import type { Log } from "../base/log.ts";

/** Minimum time between two reads of the file. */
const RELOAD_INTERVAL_MS = 1_000;

export interface ReloadOptions<T> {
  /** Returns `previous` if the file is unchanged. Rejects if the file is unusable. */
  readonly load: (previous: T) => Promise<T>;
  /** Names the contents in log messages, such as "certificate". */
  readonly kind: string;
  readonly path: string;
  readonly log: Log;
}

export class ReloadingFile<T> {
  readonly #options: ReloadOptions<T>;
  #current: Promise<T>;
  #readAtMs = Number.NEGATIVE_INFINITY;
  #loggedProblem: string | undefined;

  constructor(first: T, options: ReloadOptions<T>) {
    this.#options = options;
    this.#current = Promise.resolve(first);
  }

  /** Returns the same value until the file has new, usable contents. Never rejects. */
  current(): Promise<T> {
    if (performance.now() - this.#readAtMs >= RELOAD_INTERVAL_MS) {
      this.#readAtMs = performance.now();
      this.#current = this.#current.then((previous) => this.#reload(previous));
    }
    return this.#current;
  }

  async #reload(previous: T): Promise<T> {
    const { load, kind, path, log } = this.#options;
    try {
      const next = await load(previous);
      if (next !== previous) log.info(`reloaded the ${kind} ${path}`);
      this.#loggedProblem = undefined;
      return next;
    } catch (error) {
      const { message } = error as Error;
      if (message !== this.#loggedProblem) log.warn(`keeping the old ${kind}: ${message}`);
      this.#loggedProblem = message;
      return previous;
    }
  }
}
