/** Bounds the unflushed changes and saved replies of all file systems that a server has open. */

const MAX_DIRTY_BYTES = 32 << 20;
const MAX_REPLIES = 150_000;
const MAX_REPLIES_PER_FILE_SYSTEM = 100_000;

interface StoreUsage {
  readonly dirtyBytes: number;
  readonly replyCount: number;
}

/** A store may always use an equal share, and more while the others leave it unused. */
export class StoreBudget {
  readonly #maxReplies: number;
  readonly #usage = new Map<object, StoreUsage>();
  #dirtyBytes = 0;
  #replyCount = 0;

  constructor(maxReplies = MAX_REPLIES) {
    this.#maxReplies = maxReplies;
  }

  /** Pass undefined when the store has stopped. */
  report(store: object, usage: StoreUsage | undefined): void {
    const previous = this.#usage.get(store);
    this.#dirtyBytes += (usage?.dirtyBytes ?? 0) - (previous?.dirtyBytes ?? 0);
    this.#replyCount += (usage?.replyCount ?? 0) - (previous?.replyCount ?? 0);
    if (usage === undefined) this.#usage.delete(store);
    else this.#usage.set(store, usage);
  }

  /** The limit on each store's dirty bytes, in addition to its own. */
  get maxDirtyBytes(): number {
    if (this.#dirtyBytes < MAX_DIRTY_BYTES) return Number.POSITIVE_INFINITY;
    return MAX_DIRTY_BYTES / this.#usage.size;
  }

  maxReplies(store: object): number {
    const ofOthers = this.#replyCount - (this.#usage.get(store)?.replyCount ?? 0);
    const share = Math.max(this.#maxReplies / this.#usage.size, this.#maxReplies - ofOthers);
    return Math.min(MAX_REPLIES_PER_FILE_SYSTEM, share);
  }
}
