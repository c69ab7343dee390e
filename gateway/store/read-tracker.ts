/**
 * Tracks reads in flight, so that garbage collection does not delete their stripes (invariant G7).
 *
 * Deleted data is always kept for a grace period, which covers short reads. While a gateway has a
 * longer read, it records the start time of its oldest read on the OSDs, and the
 * collector keeps everything that was deleted after that time. The record is a lease: it expires if
 * the gateway crashes.
 */

import { indexClass } from "../../client/class/bucket-index/index-class.ts";
import type { ObjectData } from "../../client/class/bucket-index/index-values.ts";
import { decodeUtf8, EMPTY_BYTES, utf8 } from "../../cluster/base/bytes.ts";
import type { Clock, Timer } from "../../cluster/base/clock.ts";
import type { PoolId } from "../../cluster/base/ids.ts";
import type { Log } from "../../cluster/base/log.ts";
import { Latch } from "../../cluster/base/waiters.ts";
import { decode, encode, record, u53 } from "../../cluster/wire/codec.ts";
import { versioned } from "../../cluster/wire/versioned.ts";
import { callIndex, type OsdClient, omapEntriesOf, operateIfExists } from "./operation.ts";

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
/** A read delays garbage collection for at most this long. After that, the read may fail. */
const MAX_HOLD_MS = 24 * 3_600_000;
const MAX_GATEWAYS = 1_000;
/** Name of the object that has one omap entry for each gateway with a long read. */
const LONG_READS_OBJECT = "readers";

const longRead = versioned(1, record({ startedAtMs: u53, expiresAtMs: u53 }));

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
  /** Stripe ID of the first segment. The collector matches it against deferred deletes. */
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
  /** The lease that this gateway holds, on the monotonic clock. */
  #lease: { readonly startedAtMs: number; readonly renewedAtMs: number } | undefined;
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
      read.stripes = data.segments[0]?.stripes;
      this.#track(read);
    }
    this.#endLookup(read);
  }

  /** Starts a dummy read. If it lasts for several minutes, it is recorded like any long read. */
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
    if (this.#lease !== undefined) void this.#updateLease();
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
    const lease = this.#lease;
    const nowMs = clock.nowMs();
    let startedAtMs = nowMs;
    for (const read of this.#stripedReads) startedAtMs = Math.min(startedAtMs, read.startedAtMs);
    if (nowMs - startedAtMs < LONG_READ_MS) {
      if (lease === undefined) return false;
      this.#lease = undefined;
      const release = { type: "removeOmapKeys", keys: [utf8(name)] } as const;
      await operateIfExists(client, { pool, object: LONG_READS_OBJECT }, [release]);
      return true;
    }
    const isCovered = lease !== undefined && lease.startedAtMs <= startedAtMs;
    if (isCovered && nowMs - lease.renewedAtMs < RENEW_INTERVAL_MS) return false;
    await this.#writeLease(startedAtMs);
    this.#lease = { startedAtMs, renewedAtMs: nowMs };
    return true;
  }

  async #writeLease(startedAtMs: number): Promise<void> {
    const { client, clock, pool, name } = this.#options;
    const address = { pool, object: LONG_READS_OBJECT };
    const { wallMs, earliestMs } = await callIndex(client, address, indexClass.clusterTime, {});
    const value = encode(longRead, {
      startedAtMs: Math.max(0, Math.floor(earliestMs - (clock.nowMs() - startedAtMs))),
      expiresAtMs: wallMs + LEASE_MS,
    });
    await callIndex(client, address, indexClass.setRowEvenIfFull, { key: utf8(name), value });
  }
}

/** Returns the minimum age at which a deferred delete cannot affect any long read. */
export async function minSafeAgeMs(store: LongReadStore): Promise<number> {
  const ages = [...(await readLongReadAges(store)).values()];
  return Math.min(Math.max(0, ...ages.map((ageMs) => ageMs + SKEW_MS)), MAX_HOLD_MS);
}

/** Returns the age of the oldest read of each gateway that holds a long-read lease. */
export async function readLongReadAges({
  client,
  pool,
}: LongReadStore): Promise<Map<string, number>> {
  const address = { pool, object: LONG_READS_OBJECT };
  const step = { type: "getRange", from: EMPTY_BYTES, limit: MAX_GATEWAYS } as const;
  const entries = omapEntriesOf((await operateIfExists(client, address, [step]))?.[0]);
  const ages = new Map<string, number>();
  if (entries.length === 0) return ages;
  const { earliestMs: nowMs } = await callIndex(client, address, indexClass.clusterTime, {});
  const expired: Uint8Array[] = [];
  for (const { key, value } of entries) {
    const { startedAtMs, expiresAtMs } = decode(longRead, value);
    if (expiresAtMs < nowMs) expired.push(key);
    else ages.set(decodeUtf8(key), nowMs - startedAtMs);
  }
  if (expired.length > 0)
    await client.operate(address, [{ type: "removeOmapKeys", keys: expired }]);
  return ages;
}
