/**
 * The way of transactions to the disk. Each stands in the journal first, with its small extents, and is durable then: one write
 * for all that have gathered. The two LevelDBs get many of them together, later, when nobody waits for it. So they sync and
 * compact little, and a start carries out again what they may lack.
 *
 * Everything is in one order, that in which it was handed over. What is too large for the journal waits until the stores have
 * all before it, and goes there at once.
 */
import { present } from "../../cluster/base/assert.ts";
import type { SealedStore } from "../../cluster/kv/checksummed-store.ts";
import { type KvStore, type Write, writeSize } from "../../cluster/kv/store.ts";
import { bytes, decode, list, record, u53, union } from "../../cluster/wire/codec.ts";
import { versioned } from "../../cluster/wire/versioned.ts";
import type { ExtentStore } from "../blob/extent-store.ts";
import { type Leftovers, leftoverRow } from "./deferred-deletes.ts";
import {
  type ExtentRange,
  type Numbering,
  namingRow,
  numberingRow,
  readNumbering,
} from "./id-allocator.ts";
import { type Journal, openJournal } from "./journal.ts";
import type { JournalFile } from "./journal-file.ts";
import { extentKey, numberedKey } from "./meta-keys.ts";
import type { Extent } from "./object-data.ts";
import { extentsReplaced } from "./row-values.ts";

const COUNT_MAX = 1 << 24;
const DURABLE = { durable: true };
/** What one entry of the journal gathers, at most, unless one transaction has more. */
const ENTRY_BYTES = 1 << 20;
/** So much gathers in the journal before the stores get it. Nothing depends on when they do. */
const APPLIED_COUNT = 128;
const APPLIED_BYTES = 1 << 20;
/** What an entry has besides its rows, and what each of them takes besides its bytes, at most. */
const ENTRY_OVERHEAD = 32;
const ROW_OVERHEAD = 16;

export const entryBody = versioned(
  1,
  record({
    /** Numbers before it may have been given. */
    used: u53,
    /** So many transactions went past the journal before it: without them, the stores must not get it. */
    bypassed: u53,
    named: list(record({ first: u53, end: u53 }), { max: COUNT_MAX }),
    extents: list(record({ number: u53, bytes }), { max: COUNT_MAX }),
    writes: list(
      union({
        put: { id: 1, body: record({ key: bytes, value: bytes }) },
        delete: { id: 2, body: record({ key: bytes }) },
      }),
      { max: COUNT_MAX },
    ),
  }),
);

export interface HandedOver {
  readonly writes: readonly Write[];
  /** Those that are not on the disk yet, all with their bytes. */
  readonly extents: readonly Extent[];
  /** All that the writes name. */
  readonly named: ExtentRange | undefined;
  /** The stores have it. */
  readonly applied: () => void;
}

/** Transactions that become durable together. */
class Gathering {
  readonly writes: Write[] = [];
  readonly extents: Extent[] = [];
  readonly named: ExtentRange[] = [];
  readonly applied: (() => void)[] = [];
  readonly waiting: { readonly resolve: () => void; readonly reject: (error: unknown) => void }[] =
    [];
  /** At least what an entry of the journal has of them. */
  bytes = ENTRY_OVERHEAD;

  add({ writes, extents, named, applied }: HandedOver, bytes: number): void {
    for (const write of writes) this.writes.push(write);
    for (const extent of extents) this.extents.push(extent);
    if (named !== undefined) this.named.push(named);
    this.applied.push(applied);
    this.bytes += bytes;
  }
}

export interface WriteAheadParts {
  readonly journal: Journal;
  readonly meta: KvStore;
  readonly extents: ExtentStore;
  readonly numbering: Numbering;
  readonly leftovers: Pick<Leftovers, "add">;
  /** Something was not written, perhaps when nobody waited for it. */
  readonly fail: (error: unknown) => unknown;
}

export class WriteAhead {
  readonly #parts: WriteAheadParts;
  /** What comes joins the last one. */
  readonly #queue: Gathering[] = [];
  #running: Promise<void> | undefined;
  /** In the journal, and not in the stores. */
  #behind: Gathering[] = [];
  #behindCount = 0;
  #behindBytes = 0;
  #applying: Promise<void> | undefined;
  /** Up to there entries are durable, and up to there the stores have them. */
  #durable: number;
  #applied: number;
  #failure: { readonly error: unknown } | undefined;

  constructor(parts: WriteAheadParts) {
    this.#parts = parts;
    this.#durable = parts.journal.sequence;
    this.#applied = this.#durable;
  }

  /** Resolves when it is durable. */
  submit(handedOver: HandedOver): Promise<void> {
    if (this.#failure !== undefined) return Promise.reject(this.#failure.error);
    const bytes = sizeOf(handedOver);
    let last = this.#queue.at(-1);
    if (last === undefined || last.bytes + bytes > ENTRY_BYTES) {
      last = new Gathering();
      this.#queue.push(last);
    }
    last.add(handedOver, bytes);
    const { waiting } = last;
    return new Promise((resolve, reject) => {
      waiting.push({ resolve, reject });
      this.#running ??= this.#run();
    });
  }

  /** Resolves when the stores have all that is durable by now. */
  async applied(): Promise<void> {
    const until = this.#durable;
    while (this.#applied < until) await this.#apply();
  }

  async close(): Promise<void> {
    await this.#running;
    try {
      if (this.#failure === undefined) await this.applied();
    } finally {
      await this.#parts.journal.close();
    }
  }

  async #run(): Promise<void> {
    // Callers that follow each other without waiting share the first entry as well.
    await Promise.resolve();
    for (let next = this.#queue.shift(); next !== undefined; next = this.#queue.shift()) {
      try {
        await this.#makeDurable(next);
        for (const { resolve } of next.waiting) resolve();
      } catch (error) {
        this.#fail(error);
        for (const { waiting } of [next, ...this.#queue.splice(0)]) {
          for (const { reject } of waiting) reject(error);
        }
      }
    }
    this.#running = undefined;
  }

  async #makeDurable(gathering: Gathering): Promise<void> {
    const { journal, numbering } = this.#parts;
    const { bytes: size, writes, extents, named } = gathering;
    if (size > journal.bodyBytesMax) {
      await this.applied();
      numbering.bypassJournal();
      await this.#store([gathering], this.#applied);
      return;
    }
    while (!journal.hasRoom(size)) await this.#apply();
    const { used, bypassed } = numbering;
    const rows = extents.map(rowOf);
    await journal.append(entryBody, { used, bypassed, named, extents: rows, writes });
    this.#durable = journal.sequence;
    this.#behind.push(gathering);
    this.#behindCount += gathering.waiting.length;
    this.#behindBytes += size;
    if (this.#behindCount < APPLIED_COUNT && this.#behindBytes < APPLIED_BYTES) return;
    this.#apply().catch(() => undefined); // It has been said, and whoever comes next hears it.
  }

  /** Gives the stores all that they lack, or waits for those who are about it. */
  #apply(): Promise<void> {
    if (this.#failure !== undefined) return Promise.reject(this.#failure.error);
    this.#applying ??= this.#applyBehind();
    return this.#applying;
  }

  async #applyBehind(): Promise<void> {
    const until = this.#durable;
    const behind = this.#behind;
    this.#behind = [];
    this.#behindCount = 0;
    this.#behindBytes = 0;
    try {
      await this.#store(behind, until);
    } catch (error) {
      this.#fail(error);
      throw error;
    }
    this.#parts.journal.release(until);
    this.#applying = undefined;
  }

  async #store(gathered: readonly Gathering[], until: number): Promise<void> {
    const { meta, extents, numbering, leftovers } = this.#parts;
    await extents.write(gathered.flatMap((each) => each.extents));
    const named = gathered.flatMap((each) => each.named);
    const writes = gathered.flatMap((each) => each.writes);
    const left = { extents: await extentsReplaced(meta, writes), omaps: [] };
    const leftKey = numberedKey("l", numbering.takeNumber());
    if (left.extents.length > 0) writes.push(leftoverRow(leftKey, left));
    writes.push(...numbering.rowsFor(named, until));
    await meta.batch(writes, DURABLE);
    this.#applied = until;
    if (left.extents.length > 0) leftovers.add(leftKey, left);
    for (const { applied } of gathered) for (const tell of applied) tell();
  }

  #fail(error: unknown): void {
    if (this.#failure !== undefined) return;
    this.#failure = { error };
    this.#parts.fail(error);
  }
}

export interface Recovery {
  readonly meta: SealedStore;
  readonly extents: KvStore;
}

/** The stores get what they lack of the journal. Throws STORE_CORRUPT if something durable is missing there. */
export async function recoverJournal(file: JournalFile, recovery: Recovery): Promise<Journal> {
  const { meta, extents } = recovery;
  let numbering = await readNumbering(meta);
  if (numbering.journal === 0n) {
    // Before anything stands in the journal: from then on none can take its place.
    numbering = { ...numbering, journal: file.id };
    await meta.batch([numberingRow(numbering)], DURABLE);
  }
  const { journal, entries, flaw } = await openJournal(file, numbering.applied);
  const isOther = numbering.journal !== file.id;
  if (isOther) throw meta.corrupt("its journal is missing, or that of another store");
  if (flaw !== undefined) throw meta.corrupt(flaw);
  const found = entries.map(({ body }) => decode(entryBody, body));
  if (found.some(({ bypassed }) => bypassed !== numbering.bypassed)) {
    throw meta.corrupt("a batch is missing that came before what its journal has");
  }
  if (found.length > 0) {
    const extentRows = found.flatMap((entry) => entry.extents.map(extentRow));
    if (extentRows.length > 0) await extents.batch(extentRows, DURABLE);
    const writes = found.flatMap((entry) => entry.writes);
    const left = { extents: await extentsReplaced(meta, writes), omaps: [] };
    // Beyond what any of them has given.
    const used = Math.max(numbering.used, ...found.map((entry) => entry.used));
    if (left.extents.length > 0) writes.push(leftoverRow(numberedKey("l", used), left));
    writes.push(...found.flatMap((entry) => entry.named.map(namingRow)));
    writes.push(numberingRow({ ...numbering, used: used + 1, applied: journal.sequence }));
    await meta.batch(writes, DURABLE);
  }
  journal.release(journal.sequence);
  return journal;
}

function sizeOf({ writes, extents }: HandedOver): number {
  let size = ROW_OVERHEAD;
  for (const write of writes) size += writeSize(write);
  for (const extent of extents) size += ROW_OVERHEAD + bytesOf(extent).byteLength;
  return size;
}

function extentRow({ number, bytes: value }: ReturnType<typeof rowOf>): Write {
  return { type: "put", key: extentKey(number), value };
}

function rowOf(extent: Extent): { readonly number: number; readonly bytes: Uint8Array } {
  return { number: extent.number, bytes: bytesOf(extent) };
}

function bytesOf({ bytes: found }: Extent): Uint8Array {
  return present(found, "the bytes of an extent that is to be written");
}
