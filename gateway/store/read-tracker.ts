/**
 * Tracks reads in flight, so that garbage collection does not delete their stripes (invariant G7).
 *
 * Deleted data is always kept for a grace period, which covers short reads. While a gateway has a
 * longer read, it keeps a lease on the OSDs, which expires if the gateway crashes. The lease lists the
 * stripes of the long reads, and has the start time of the oldest other read. The collector keeps
 * those stripes and everything that was deleted after that time, so a lease also covers the reads
 * that begin before its renewal.
 */

import { indexClass } from "../../client/class/bucket-index/index-class.ts";
import {
  type ObjectData,
  originalStripesId,
} from "../../client/class/bucket-index/index-values.ts";
import { decodeUtf8, utf8 } from "../../cluster/base/bytes.ts";
import type { Clock, Timer } from "../../cluster/base/clock.ts";
import type { PoolId } from "../../cluster/base/ids.ts";
import type { Log } from "../../cluster/base/log.ts";
import { Latch } from "../../cluster/base/waiters.ts";
import { decode, encode, list, optional, str, u53 } from "../../cluster/wire/codec.ts";
import { extendedRecord } from "../../cluster/wire/versioned.ts";
import { callIndex, listOmapEntries, type OsdClient, operateIfExists } from "./operation.ts";

/**
 * Together, these are half of the shortest grace period. They do not follow the setting, so gateways
 * need not agree on it, and it can be lowered during a read.
 */
const LONG_READ_MS = 10_000;
const CHECK_INTERVAL_MS = 5_000;
const RENEW_INTERVAL_MS = 60_000;
const LEASE_MS = 5 * 60_000;
/** Allowance for clock skew between OSDs. */
const SKEW_MS = 60_000;
/** A read is protected for at most this long. After that, the read may fail. */
const MAX_HOLD_MS = 24 * 3_600_000;
/** Maximum stripe IDs in a lease. Its start time covers any further reads. */
export const MAX_LEASED_STRIPES = 1_000;
/** Name of the object that has one omap entry for each gateway with a long read. */
const LONG_READS_OBJECT = "readers";

const longRead = extendedRecord(
  { startedAtMs: u53, expiresAtMs: u53 },
  { pinned: optional(list(str, { max: MAX_LEASED_STRIPES })) },
);

export interface LongReadStore {
  readonly client: OsdClient;
  readonly clock: Clock;
  /** The index pool. */
  readonly pool: PoolId;
}

export interface ReadTrackerOptions extends LongReadStore {
  /** The unique name of this gateway. */
  readonly name: string;
  readonly log: Log;
}

/** A GET or a copy, from before its index lookup until its last stripe is read. */
export interface Read {
  /** On the monotonic clock. */
  readonly startedAtMs: number;
  /** Original ID of the first segment. The collector matches it against deferred deletes. */
  stripes: string | undefined;
  /** Released when the index lookup ends. Created only if `pinnedStripes` waits for it. */
  lookupDone: Latch | undefined;
}

export class ReadTracker {
  readonly #options: ReadTrackerOptions;
  /** Reads whose index lookup is still in flight. */
  readonly #lookups = new Set<Read>();
  /** Reads of striped versions. */
  readonly #stripedReads = new Set<Read>();
  #timer: Timer | undefined;
  /** When the lease was last written, on the monotonic clock. Undefined if there is no lease. */
  #renewedAtMs: number | undefined;
  #isUpdating = false;

  constructor(options: ReadTrackerOptions) {
    this.#options = options;
  }

  /** Call before the index lookup: the version may be deleted while the response is in flight. */
  begin(): Read {
    const read = this.#newRead();
    this.#lookups.add(read);
    return read;
  }

  /** Records the result of the lookup. A read of inline data needs no `end` afterwards. */
  pin(read: Read, data: ObjectData): void {
    if (data.type === "striped") {
      const [first] = data.segments;
      read.stripes = first && originalStripesId(first.stripes);
      this.#track(read);
    }
    this.#endLookup(read);
  }

  /** Starts a dummy read. Like any long read it causes a lease, but it pins no stripes. */
  beginPlaceholder(): Read {
    const read = this.#newRead();
    this.#track(read);
    return read;
  }

  end(read: Read): void {
    this.#endLookup(read);
    this.#stripedReads.delete(read);
    if (this.#stripedReads.size > 0) return;
    this.#timer?.cancel();
    this.#timer = undefined;
    if (this.#renewedAtMs !== undefined) void this.#updateLease();
  }

  /** Yields `chunks`, then ends the read. The read never ends unless iteration starts. */
  async *endAfter(read: Read, chunks: AsyncIterable<Uint8Array>): AsyncGenerator<Uint8Array> {
    try {
      yield* chunks;
    } finally {
      this.end(read);
    }
  }

  /** Runs a copy as one read. */
  async withRead<T>(work: (read: Read) => Promise<T>): Promise<T> {
    const read = this.begin();
    try {
      return await work(read);
    } finally {
      this.end(read);
    }
  }

  /** The stripes in use. Covers every read that began before this call. */
  async pinnedStripes(): Promise<string[]> {
    const lookups = [...this.#lookups].map((read) => {
      read.lookupDone ??= new Latch();
      return read.lookupDone.released;
    });
    await Promise.all(lookups);
    return [...new Set([...this.#stripedReads].flatMap(({ stripes }) => stripes ?? []))];
  }

  #newRead(): Read {
    const startedAtMs = this.#options.clock.nowMs();
    return { startedAtMs, stripes: undefined, lookupDone: undefined };
  }

  #track(read: Read): void {
    this.#stripedReads.add(read);
    this.#timer ??= this.#scheduleRenewal();
  }

  #endLookup(read: Read): void {
    this.#lookups.delete(read);
    read.lookupDone?.release();
  }

  #scheduleRenewal(): Timer {
    return this.#options.clock.after(CHECK_INTERVAL_MS, () => {
      this.#timer = this.#scheduleRenewal();
      void this.#updateLease();
    });
  }

  /** Updates run one at a time, so that a release cannot overtake a newer lease. */
  async #updateLease(): Promise<void> {
    if (this.#isUpdating) return;
    this.#isUpdating = true;
    try {
      while (await this.#changeLease());
    } catch (error) {
      this.#options.log.warn("failed to record long-running reads", { error });
    } finally {
      this.#isUpdating = false;
    }
  }

  /** Returns false if the lease is up to date. */
  async #changeLease(): Promise<boolean> {
    const { client, clock, pool, name } = this.#options;
    const nowMs = clock.nowMs();
    if (![...this.#stripedReads].some(({ startedAtMs }) => nowMs - startedAtMs >= LONG_READ_MS)) {
      if (this.#renewedAtMs === undefined) return false;
      this.#renewedAtMs = undefined;
      const release = { type: "removeOmapKeys", keys: [utf8(name)] } as const;
      await operateIfExists(client, { pool, object: LONG_READS_OBJECT }, [release]);
      return true;
    }
    if (nowMs - (this.#renewedAtMs ?? -Infinity) < RENEW_INTERVAL_MS) return false;
    await this.#writeLease();
    this.#renewedAtMs = nowMs;
    return true;
  }

  /** Returns the stripes of the long reads, and the age of the oldest read that they do not cover. */
  #summarizeReads() {
    const nowMs = this.#options.clock.nowMs();
    const pinned = new Set<string>();
    let oldestAgeMs = 0;
    for (const read of this.#lookups) oldestAgeMs = Math.max(oldestAgeMs, nowMs - read.startedAtMs);
    for (const { stripes, startedAtMs } of this.#stripedReads) {
      const ageMs = nowMs - startedAtMs;
      if (stripes === undefined || ageMs > MAX_HOLD_MS) continue;
      if (ageMs >= LONG_READ_MS && pinned.size < MAX_LEASED_STRIPES) pinned.add(stripes);
      else oldestAgeMs = Math.max(oldestAgeMs, ageMs);
    }
    return { pinned: [...pinned], oldestAgeMs };
  }

  async #writeLease(): Promise<void> {
    const { client, pool, name } = this.#options;
    const address = { pool, object: LONG_READS_OBJECT };
    const { wallMs, earliestMs } = await callIndex(client, address, indexClass.clusterTime, {});
    const { pinned, oldestAgeMs } = this.#summarizeReads();
    const value = encode(longRead, {
      pinned,
      startedAtMs: Math.max(0, Math.floor(earliestMs - oldestAgeMs)),
      expiresAtMs: wallMs + LEASE_MS,
    });
    await callIndex(client, address, indexClass.setRowEvenIfFull, { key: utf8(name), value });
  }
}

/** The combined leases of all gateways. */
export interface ReadLeases {
  readonly gateways: string[];
  readonly pinned: Set<string>;
  /** A deferred delete of this age affects no long read, unless its stripes are pinned. */
  minSafeAgeMs: number;
}

/** Reads the leases of all gateways, and removes those that have expired. */
export async function loadReadLeases({ client, pool }: LongReadStore): Promise<ReadLeases> {
  const address = { pool, object: LONG_READS_OBJECT };
  const leases: ReadLeases = { gateways: [], pinned: new Set(), minSafeAgeMs: 0 };
  let nowMs: number | undefined;
  for await (const { key, value } of listOmapEntries(client, address)) {
    nowMs ??= (await callIndex(client, address, indexClass.clusterTime, {})).earliestMs;
    const { startedAtMs, expiresAtMs, pinned = [] } = decode(longRead, value);
    if (expiresAtMs < nowMs) {
      await client.operate(address, [
        { type: "compareOmapValue", key, value },
        { type: "removeOmapKeys", keys: [key] },
      ]);
      continue;
    }
    leases.gateways.push(decodeUtf8(key));
    for (const id of pinned) leases.pinned.add(id);
    const ageMs = Math.min(nowMs - startedAtMs + SKEW_MS, MAX_HOLD_MS);
    leases.minSafeAgeMs = Math.max(leases.minSafeAgeMs, ageMs);
  }
  return leases;
}
