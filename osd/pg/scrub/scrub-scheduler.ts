/**
 * Decides when to scrub a PG: periodically, staggered across PGs, at an operator's request, or as
 * soon as a member has found signs of damage.
 *
 * Also maintains the PG's scrub errors on all members. An error is cleared only by a deep comparison
 * of its object, which is repeated whenever the object may have changed (invariant O13).
 */

import type { OsdId } from "../../../cluster/base/ids.ts";
import { rangeOfObject } from "../backend/chunk.ts";
import { requestHeader } from "../backend/pg-context.ts";
import type { ActiveContext } from "../recovery/recovery.ts";
import {
  countScrubErrors,
  type InconsistentObject,
  isUnverified,
  mergeScrubErrors,
  type PgDamage,
  type ScrubErrors,
} from "../state/pg-damage.ts";
import { Scrub, type ScrubOptions } from "./scrub.ts";

/** Minimum delay between comparisons of an inconsistent object that clients keep writing to. */
const RECHECK_MS = 5_000;
const RECHECK: ScrubOptions = { isDeep: true, breaksTies: false, isReportOnly: true };

export class ScrubScheduler {
  runningScrub: ScrubOptions | undefined;
  readonly #context: ActiveContext;
  readonly #scrub: Scrub;
  #requested: ScrubOptions | undefined;
  #statusSequence = 0;
  #nextRecheckAtMs = 0;

  constructor(context: ActiveContext) {
    this.#context = context;
    this.#scrub = new Scrub(context);
  }

  /** Whether any member's copy of the PG needs a deep scrub before it can be relied on. */
  get hasUnverifiedCopy(): boolean {
    const { local, peers } = this.#context;
    return isUnverified(local.damage) || peers.some(({ damage }) => isUnverified(damage));
  }

  /** Handles a replica's request for a deep scrub. */
  noteFaults(osd: OsdId, faults: number): void {
    const peer = this.#context.peers.find((each) => each.osd === osd);
    if (peer !== undefined && faults > peer.damage.faults) peer.damage = { ...peer.damage, faults };
  }

  /** Gives all members the union of their scrub errors. Called once, after activation. */
  async adoptErrors(): Promise<void> {
    const { local, peers } = this.#context;
    local.confirmedErrors.clear();
    await this.#saveStatus(
      mergeScrubErrors([...peers, local].map(({ damage }) => damage.scrubErrors)),
    );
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
    await this.#recheckErrors();
    const options = this.#requested ?? this.#findDueScrub();
    if (options === undefined) return;
    const osds = peers.map(({ osd }) => osd);
    const release = await host.reserve(interval, local.pg, { kind: "scrub", osds });
    try {
      this.runningScrub = options;
      const members = [{ osd: host.self, damage: local.damage }, ...peers];
      const unverified = members.filter(({ damage }) => isUnverified(damage));
      const faults = new Map(unverified.map(({ osd, damage }) => [osd, damage.faults]));
      const result = await this.#scrub.run(options);
      if (result === undefined) return;
      const { inconsistent: listed, inconsistentCount } = result;
      const found = { listed, unlistedCount: inconsistentCount - listed.length };
      const errors = mergeScrubErrors(options.isDeep ? [found] : [local.damage.scrubErrors, found]);
      await this.#saveStatus(errors, options.isDeep && !options.isReportOnly ? faults : undefined);
      // Objects may have been written or repaired since the scrub passed them.
      local.confirmedErrors.clear();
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

  /** Makes the objects that a scrub found corrupt on every replica unfound, as a read would. */
  async markCorruptUnfound(): Promise<void> {
    const { local, locks, recovery } = this.#context;
    for (const { object, hash } of local.damage.scrubErrors.listed.filter(hasNoReadableCopy)) {
      await locks.acquire(object, true);
      try {
        // A client may have replaced the object since the scrub.
        const found = await this.#scrub.scrubChunk(rangeOfObject({ object, hash }), RECHECK);
        if (!found?.some(hasNoReadableCopy)) continue;
        await recovery.markCorrupt({ object, hash });
        await recovery.recover({ object, hash });
      } finally {
        locks.release(object);
      }
    }
  }

  /** Clears the errors of objects that have been repaired, overwritten or deleted. */
  async #recheckErrors(): Promise<void> {
    const { host, local, recovery } = this.#context;
    const { listed, unlistedCount } = local.damage.scrubErrors;
    const changed = listed.filter(({ object }) => !local.confirmedErrors.has(object));
    if (changed.length === 0 || host.clock.nowMs() < this.#nextRecheckAtMs) return;
    const remaining = new Set(listed);
    for (const error of changed) {
      if (recovery.isDegraded(error.object)) continue;
      local.confirmedErrors.add(error.object);
      const found = await this.#scrub.scrubChunk(rangeOfObject(error), RECHECK);
      if (found?.length === 0) remaining.delete(error);
    }
    this.#nextRecheckAtMs = host.clock.nowMs() + RECHECK_MS;
    if (remaining.size < listed.length)
      await this.#saveStatus({ listed: [...remaining], unlistedCount });
  }

  /** Stores the errors on every member. `scrubbed` has the fault counts that a scrub has covered. */
  async #saveStatus(
    scrubErrors: ScrubErrors,
    scrubbed: ReadonlyMap<OsdId, number> = new Map(),
  ): Promise<void> {
    const { host, local, writer, interval, peers } = this.#context;
    const errorCount = countScrubErrors(scrubErrors) + countScrubErrors(local.damage.scrubErrors);
    if (errorCount === 0 && scrubbed.size === 0) return;
    interval.throwIfEnded();
    this.#statusSequence += 1;
    const header = { ...requestHeader(this.#context), sequence: this.#statusSequence };
    const statusOf = (osd: OsdId, { scrubbedFaults }: PgDamage) => ({
      scrubErrors,
      scrubbedFaults: scrubbed.get(osd) ?? scrubbedFaults,
    });
    await Promise.all([
      writer.write([local.updateDamage(statusOf(host.self, local.damage))]),
      ...peers.map((peer) => {
        const status = statusOf(peer.osd, peer.damage);
        peer.damage = { ...peer.damage, ...status };
        return host.call(interval, peer.osd, { type: "scrubStatus", ...header, ...status }, "done");
      }),
    ]);
    interval.throwIfEnded();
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
    const { listed, unlistedCount } = local.damage.scrubErrors;
    const isUrgent = this.hasUnverifiedCopy || (listed.length === 0 && unlistedCount > 0);
    if ((isUrgent || isDue(deepMs, deepScrubInterval)) && !flags.has("nodeep-scrub")) {
      return { isDeep: true, breaksTies: false };
    }
    return isDue(shallowMs, scrubInterval) ? { isDeep: false, breaksTies: false } : undefined;
  }

  /** A per-PG factor from 0.75 to 1.25, so that PGs created together are not scrubbed together. */
  get #jitter(): number {
    const { seed, pool } = this.#context.local.pg;
    return 0.75 + (((seed * 2_654_435_761 + pool * 40_503) >>> 0) % 512) / 1024;
  }
}

function hasNoReadableCopy({ copies }: InconsistentObject): boolean {
  return copies.every(({ copy }) => copy === undefined || copy.isCorrupt);
}
