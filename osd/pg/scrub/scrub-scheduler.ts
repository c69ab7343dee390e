/**
 * When a PG is scrubbed: by itself when it is time, at another moment than others, or because somebody asks. What the last
 * scrub found is kept until the next one.
 */

import type { Interval } from "../backend/interval.ts";
import type { CopyWriter } from "../backend/pg-writer.ts";
import { Scrub, type ScrubParts, type ScrubResult } from "./scrub.ts";

export interface ScrubOrder {
  /** With the data of the objects. */
  readonly isDeep: boolean;
  /** Where nobody can tell which copy is right, that of the primary counts. */
  readonly forces: boolean;
}

export interface ScrubbingParts extends ScrubParts {
  readonly writer: CopyWriter;
  readonly interval: Interval;
}

export class Scrubbing {
  running: ScrubOrder | undefined;
  last: ScrubResult | undefined;
  readonly #parts: ScrubbingParts;
  readonly #scrub: Scrub;
  #ordered: ScrubOrder | undefined;

  constructor(parts: ScrubbingParts) {
    this.#parts = parts;
    this.#scrub = new Scrub(parts);
  }

  get errorCount(): number {
    return this.last?.inconsistentCount ?? 0;
  }

  /** It begins when the PG is clean. */
  order(order: ScrubOrder): void {
    this.#ordered = order;
  }

  /** Does what is due, if anything is. */
  async runDue(): Promise<void> {
    const { host, copy, interval, members } = this.#parts;
    if (copy.info.scrubbed.shallowMs === 0) await this.#note({ isDeep: true });
    const order = this.#ordered ?? this.#due();
    if (order === undefined) return;
    const osds = members.map(({ osd }) => osd);
    const release = await host.reserve(interval, copy.pg, { kind: "scrub", osds });
    try {
      this.running = order;
      const result = await this.#scrub.run(order);
      if (result === undefined) return;
      this.last = result;
      this.#ordered = undefined;
      await this.#note(order);
      if (result.inconsistentCount === 0) return;
      const what = `${result.inconsistentCount} objects differ between OSDs`;
      host.log.error(`PG ${copy.name}: ${what}; kelp pg inconsistent ${copy.name} lists them`);
    } finally {
      this.running = undefined;
      release();
    }
  }

  /** That it was done now; a PG that was just made has nothing that could have changed. */
  async #note({ isDeep }: Pick<ScrubOrder, "isDeep">): Promise<void> {
    const { host, copy, writer } = this.#parts;
    const nowMs = Math.max(1, Math.floor(host.clock.wallMs()));
    const { deepMs } = copy.info.scrubbed;
    const scrubbed = { shallowMs: nowMs, deepMs: isDeep ? nowMs : deepMs };
    await writer.set({ scrubbed });
  }

  #due(): ScrubOrder | undefined {
    const { host, copy } = this.#parts;
    const { scrubInterval, deepScrubInterval } = host.settings;
    const { flags } = host.map;
    const { shallowMs, deepMs } = copy.info.scrubbed;
    const nowMs = host.clock.wallMs();
    if (flags.has("noscrub")) return undefined;
    // A clock that was ahead once must not put scrubs off until it is right again.
    const isDue = (lastMs: number, intervalMs: number): boolean =>
      intervalMs > 0 && (lastMs > nowMs || nowMs - lastMs >= intervalMs * this.#share);
    if (isDue(deepMs, deepScrubInterval) && !flags.has("nodeep-scrub")) {
      return { isDeep: true, forces: false };
    }
    return isDue(shallowMs, scrubInterval) ? { isDeep: false, forces: false } : undefined;
  }

  /** Of the interval, so that PGs that were made together are not scrubbed together: 3/4 to 5/4. */
  get #share(): number {
    const { seed, pool } = this.#parts.copy.pg;
    return 0.75 + (((seed * 2_654_435_761 + pool * 40_503) >>> 0) % 512) / 1024;
  }
}
