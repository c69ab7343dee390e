/**
 * Reads that take long keep what they read (G7). What was deleted stays for some minutes in any case. Of a read that is older than a few
 * of them its gateway writes down since when it runs, every minute, until it has ended; and what that read could still need stays, too.
 * A gateway that dies writes nothing more, and is forgotten soon.
 */

import { EMPTY_BYTES, textOf, utf8 } from "../../cluster/base/bytes.ts";
import type { Clock, Timer } from "../../cluster/base/clock.ts";
import type { PoolId } from "../../cluster/base/ids.ts";
import type { Log } from "../../cluster/base/log.ts";
import { indexClass } from "../../cluster/client/class/bucket-index/index-class.ts";
import type { ObjectData } from "../../cluster/client/class/bucket-index/index-rows.ts";
import { decode, encode, record, u53 } from "../../cluster/wire/codec.ts";
import { versioned } from "../../cluster/wire/versioned.ts";
import { Signal } from "../../cluster/zookeeper/recipe/signal.ts";
import { callIndex, failed, type Operating } from "./operation.ts";

const LONG_MS = 5 * 60_000;
const NEWS_EVERY_MS = 60_000;
const NEWS_LAST_MS = 5 * 60_000;
/** By so much clocks may differ. */
const SKEW_MS = 60_000;
/** Who reads for longer is cut off: nothing is kept for ever. */
const HELD_MS_MAX = 24 * 3_600_000;
const GATEWAYS_MAX = 1_000;
/** An object with a row for each gateway that has a long read. */
const READERS = "readers";

const longRead = versioned(1, record({ sinceMs: u53, untilMs: u53 }));

export interface ReadersPlace {
  readonly client: Operating;
  readonly clock: Clock;
  /** Of the index. */
  readonly pool: PoolId;
}

export interface ReadersOptions extends ReadersPlace {
  /** Of this gateway, and of no other. */
  readonly name: string;
  readonly log: Log;
}

/** A GET or a copy, from before its index lookup until its last stripe is read. */
export interface Read {
  readonly sinceMs: number;
  /** ID of the version's first stripes, which identifies its deferred-delete row. */
  stripes: string | undefined;
  /** Raised when the lookup ends. Created only if `pinnedStripes` has to wait for that. */
  lookedUp: Signal | undefined;
}

export class Readers {
  readonly #options: ReadersOptions;
  /** Reads that do not know yet which version they will get. */
  readonly #lookups = new Set<Read>();
  /** Reads of striped versions. */
  readonly #running = new Set<Read>();
  #timer: Timer | undefined;

  constructor(options: ReadersOptions) {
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

  /** Starts a placeholder that is recorded like any long read if it lasts for several minutes. */
  beginPlaceholder(): Read {
    const read = this.#newRead();
    this.#track(read);
    return read;
  }

  end(read: Read): void {
    this.#endLookup(read);
    this.#running.delete(read);
    if (this.#running.size > 0) return;
    this.#timer?.cancel();
    this.#timer = undefined;
  }

  /** Ends the read with its response body. The caller must start iterating. */
  async *held(read: Read, pieces: AsyncIterable<Uint8Array>): AsyncGenerator<Uint8Array> {
    try {
      yield* pieces;
    } finally {
      this.end(read);
    }
  }

  /** Runs a copy as one read. */
  async during<T>(work: (read: Read) => Promise<T>): Promise<T> {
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
      read.lookedUp ??= new Signal();
      return read.lookedUp.raised;
    });
    await Promise.all(lookups);
    return [...new Set([...this.#running].flatMap(({ stripes }) => stripes ?? []))];
  }

  #newRead(): Read {
    const sinceMs = Math.floor(this.#options.clock.wallMs());
    return { sinceMs, stripes: undefined, lookedUp: undefined };
  }

  #track(read: Read): void {
    this.#running.add(read);
    this.#timer ??= this.#wait();
  }

  #endLookup(read: Read): void {
    this.#lookups.delete(read);
    read.lookedUp?.raise();
  }

  #wait(): Timer {
    const { clock, log } = this.#options;
    return clock.after(NEWS_EVERY_MS, () => {
      this.#timer = this.#wait();
      this.#tell().catch((error) => log.warn("long reads are not written down", { error }));
    });
  }

  async #tell(): Promise<void> {
    const { client, clock, pool, name } = this.#options;
    const nowMs = Math.floor(clock.wallMs());
    let sinceMs = nowMs;
    for (const read of this.#running) sinceMs = Math.min(sinceMs, read.sinceMs);
    if (nowMs - sinceMs < LONG_MS) return;
    const value = encode(longRead, { sinceMs, untilMs: nowMs + NEWS_LAST_MS });
    const at = { pool, object: READERS };
    await callIndex(client, at, indexClass.setRowEvenIfFull, { key: utf8(name), value });
  }
}

/** How long ago something must have been deleted so that nobody reads it any more. */
export async function unreadAfterMs(place: ReadersPlace): Promise<number> {
  const ages = [...(await longReadAges(place)).values()];
  return Math.min(Math.max(0, ...ages.map((ageMs) => ageMs + SKEW_MS)), HELD_MS_MAX);
}

/** The age of the oldest read of each gateway that has recorded a long one. */
export async function longReadAges({
  client,
  clock,
  pool,
}: ReadersPlace): Promise<Map<string, number>> {
  const at = { pool, object: READERS };
  const result = await client.operate(at, [
    { type: "getRange", from: EMPTY_BYTES, limit: GATEWAYS_MAX },
  ]);
  if (result.type === "failed") {
    if (result.failure.code === "NOT_FOUND") return new Map();
    throw failed(result.failure, at);
  }
  const [found] = result.results;
  const rows = found?.type === "rows" ? found.rows : [];
  const nowMs = clock.wallMs();
  const ages = new Map<string, number>();
  const over: Uint8Array[] = [];
  for (const { key, value } of rows) {
    const { sinceMs, untilMs } = decode(longRead, value);
    if (untilMs < nowMs) over.push(key);
    else ages.set(textOf(key), nowMs - sinceMs);
  }
  if (over.length > 0) await client.operate(at, [{ type: "removeRows", keys: over }]);
  return ages;
}
