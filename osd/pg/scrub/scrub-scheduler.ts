/**
 * Decides when to scrub a PG: periodically, staggered across PGs, or at an operator's request.
 * Keeps the result of the last scrub.
 */

import type { ActiveContext } from "../recovery/recovery.ts";
import { Scrub, type ScrubOptions, type ScrubResult } from "./scrub.ts";

export class ScrubScheduler {
  runningScrub: ScrubOptions | undefined;
  lastResult: ScrubResult | undefined;
  readonly #context: ActiveContext;
  readonly #scrub: Scrub;
  #requested: ScrubOptions | undefined;

  constructor(context: ActiveContext) {
    this.#context = context;
    this.#scrub = new Scrub(context);
  }

  get errorCount(): number {
    return this.lastResult?.inconsistentCount ?? 0;
  }

  /** Whether a requested scrub has yet to finish. */
  get isRequested(): boolean {
    return this.#requested !== undefined;
  }

  /** Requests a scrub, which starts once the PG is clean. */
  request(options: ScrubOptions): void {
    this.#requested = options;
  }

  /** Runs a scrub if one is requested or due. */
  async runDue(): Promise<void> {
    const { host, local, interval, peers } = this.#context;
    if (local.info.lastScrub.shallowMs === 0) await this.#recordScrubTime({ isDeep: true });
    const options = this.#requested ?? this.#findDueScrub();
    if (options === undefined) return;
    const osds = peers.map(({ osd }) => osd);
    const release = await host.reserve(interval, local.pg, { kind: "scrub", osds });
    try {
      this.runningScrub = options;
      const result = await this.#scrub.run(options);
      if (result === undefined) return;
      this.lastResult = result;
      // A request that arrived during this scrub is still pending.
      if (this.#requested === options) this.#requested = undefined;
      await this.#recordScrubTime(options);
      if (result.inconsistentCount === 0) return;
      const summary = `${result.inconsistentCount} inconsistent objects`;
      host.log.error(
        `PG ${local.name}: ${summary}; run kelp pg inconsistent ${local.name} to list them`,
      );
    } finally {
      this.runningScrub = undefined;
      release();
    }
  }

  /** Records the current time as the last scrub time. A new PG also counts as just scrubbed. */
  async #recordScrubTime({ isDeep }: Pick<ScrubOptions, "isDeep">): Promise<void> {
    const { host, local, writer } = this.#context;
    const nowMs = Math.max(1, Math.floor(host.clock.wallMs()));
    const { deepMs } = local.info.lastScrub;
    const lastScrub = { shallowMs: nowMs, deepMs: isDeep ? nowMs : deepMs };
    await writer.updateInfo({ lastScrub });
  }

  #findDueScrub(): ScrubOptions | undefined {
    const { host, local } = this.#context;
    const { scrubInterval, deepScrubInterval } = host.settings;
    const { flags } = host.map;
    const { shallowMs, deepMs } = local.info.lastScrub;
    const nowMs = host.clock.wallMs();
    if (flags.has("noscrub")) return undefined;
    // A timestamp in the future, from a clock that was ahead, must not postpone scrubbing.
    const isDue = (lastMs: number, intervalMs: number): boolean =>
      intervalMs > 0 && (lastMs > nowMs || nowMs - lastMs >= intervalMs * this.#jitter);
    if (isDue(deepMs, deepScrubInterval) && !flags.has("nodeep-scrub")) {
      return { isDeep: true, trustPrimary: false };
    }
    return isDue(shallowMs, scrubInterval) ? { isDeep: false, trustPrimary: false } : undefined;
  }

  /** A per-PG factor from 0.75 to 1.25, so that PGs created together are not scrubbed together. */
  get #jitter(): number {
    const { seed, pool } = this.#context.local.pg;
    return 0.75 + (((seed * 2_654_435_761 + pool * 40_503) >>> 0) % 512) / 1024;
  }
}
