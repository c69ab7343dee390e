/**
 * Numbers for extents, and for omaps and whatever else needs one. None is ever given twice on one store, so that what is left of
 * an old thing can never be taken for a new one.
 *
 * An extent becomes durable before the transaction that names it (R3), so a crash can leave extents that nobody names. To find
 * them without reading every head, a mark moves along behind which every extent belongs to a transaction that the stores have.
 * Those that are named before the mark can pass them leave a row that says which. A start then removes what is from the mark on
 * and in no such row.
 *
 *   "m"                      { used, mark, and how far the journal is here }
 *   "n" | u64 first extent   { end }
 *
 * All this relies on the order of batches in `meta`: if one survives a crash, so do those before it.
 */
import type { KvStore, Write } from "../../cluster/kv/store.ts";
import { decode, encode, record, type TypeOf, u53, u64 } from "../../cluster/wire/codec.ts";
import { versioned } from "../../cluster/wire/versioned.ts";
import {
  extentKey,
  kindRange,
  NUMBERING_KEY,
  numberedKey,
  numberOfExtent,
  numberOfKey,
} from "./meta-keys.ts";

const DELETES_PER_BATCH = 10_000;
const DURABLE = { durable: true };

/** Version 1 had no journal, and values of rows without what says where they are. */
export const numbering = versioned(
  2,
  record({
    /** Nothing has this number or a later one, extents aside. */
    used: u53,
    /** Every extent before it is named, or listed as left over. */
    mark: u53,
    /** The id of the journal that belongs to this store. */
    journal: u64,
    /** Up to this entry of the journal, all is here. */
    applied: u53,
    /** So many transactions were too large for the journal, and are here too. */
    bypassed: u53,
  }),
);
type NumberingRow = TypeOf<typeof numbering>;
const naming = versioned(1, record({ end: u53 }));

/** The extents of one transaction, from `first` on and before `end`. */
export interface ExtentRange {
  readonly first: number;
  readonly end: number;
}

export class Numbering {
  /** Extents that a crash left unreferenced and that `open` deleted. */
  readonly orphans: readonly ExtentRange[];
  readonly #journal: bigint;
  #bypassed: number;
  #next: number;
  #nextExtent: number;
  #mark: number;
  /** First extents of transactions that the stores do not have yet, ascending. */
  readonly #open = new Set<number>();
  /** Extents from the mark on that have a row. */
  #named: ExtentRange[] = [];

  private constructor(
    { used, mark, journal, bypassed }: NumberingRow,
    orphans: readonly ExtentRange[],
  ) {
    this.orphans = orphans;
    this.#journal = journal;
    this.#bypassed = bypassed;
    this.#next = used;
    this.#nextExtent = mark;
    this.#mark = mark;
  }

  /** Removes extents that nobody names. */
  static async open(meta: KvStore, extents: KvStore): Promise<Numbering> {
    const found = await readNumbering(meta);
    const { mark } = found;
    const named: ExtentRange[] = [];
    for await (const [key, value] of meta.iterate(kindRange("n"))) {
      named.push({ first: numberOfKey(key), end: decode(naming, value).end });
    }
    const last = await lastExtent(extents);
    const next = Math.max(mark, last + 1, ...named.map(({ end }) => end));
    const unnamed = gaps(named, { first: mark, end: last + 1 });
    await removeExtents(extents, unnamed);
    const moved = { ...found, mark: next };
    if (next > mark) await meta.batch([...named.map(deletion), numberingRow(moved)], DURABLE);
    return new Numbering(moved, unnamed);
  }

  /** For whatever is no extent. */
  takeNumber(): number {
    this.#next += 1;
    return this.#next - 1;
  }

  /** All numbers that were given are before it. */
  get used(): number {
    return this.#next;
  }

  /** Transactions that the stores have and the journal never had. */
  get bypassed(): number {
    return this.#bypassed;
  }

  /** The next batch of `meta` has one that is too large for the journal. */
  bypassJournal(): void {
    this.#bypassed += 1;
  }

  takeExtent(): number {
    this.#nextExtent += 1;
    return this.#nextExtent - 1;
  }

  /** What `takeExtent` will give. */
  get nextExtent(): number {
    return this.#nextExtent;
  }

  /** A transaction has taken extents from this one on; until the stores have it, the mark stays before them. */
  begin(first: number): void {
    this.#open.add(first);
  }

  /** Rows for the batch of `meta` that names these ranges, and with which it has the journal up to `applied`. */
  rowsFor(ranges: readonly ExtentRange[], applied: number): Write[] {
    for (const { first } of ranges) this.#open.delete(first);
    const [mark = this.#nextExtent] = this.#open;
    const isBehind = ({ first }: ExtentRange): boolean => first >= mark;
    const added = ranges.filter(isBehind);
    const rows = added.map(namingRow);
    if (mark > this.#mark && this.#named.length > 0) {
      rows.push(...this.#named.filter(({ first }) => first < mark).map(deletion));
      this.#named = this.#named.filter(isBehind);
    }
    this.#mark = mark;
    this.#named.push(...added);
    const [journal, bypassed] = [this.#journal, this.#bypassed];
    rows.push(numberingRow({ used: this.#next, mark, journal, applied, bypassed }));
    return rows;
  }
}

/** Extents before it that nobody names are no trace of a crash. */
export async function markOf(meta: KvStore): Promise<number> {
  return (await readNumbering(meta)).mark;
}

export async function readNumbering(meta: KvStore): Promise<NumberingRow> {
  const row = await meta.get(NUMBERING_KEY);
  return row === undefined ? FIRST : decode(numbering, row);
}

const FIRST = { used: 1, mark: 1, journal: 0n, applied: 0, bypassed: 0 };

export function numberingRow(value: NumberingRow): Write {
  return { type: "put", key: NUMBERING_KEY, value: encode(numbering, value) };
}

export function namingRow({ first, end }: ExtentRange): Write {
  return { type: "put", key: numberedKey("n", first), value: encode(naming, { end }) };
}

function deletion({ first }: ExtentRange): Write {
  return { type: "delete", key: numberedKey("n", first) };
}

async function lastExtent(extents: KvStore): Promise<number> {
  for await (const [key] of extents.iterate({ reverse: true, limit: 1 })) {
    return numberOfExtent(key);
  }
  return 0;
}

/** What of the range is in none of the named ones, which ascend. */
export function gaps(named: readonly ExtentRange[], range: ExtentRange): ExtentRange[] {
  const found: ExtentRange[] = [];
  let { first } = range;
  for (const { first: from, end } of [...named, { first: range.end, end: range.end }]) {
    if (from > first) found.push({ first, end: Math.min(from, range.end) });
    first = Math.max(first, end);
    if (first >= range.end) break;
  }
  return found;
}

async function removeExtents(extents: KvStore, ranges: readonly ExtentRange[]): Promise<void> {
  let writes: Write[] = [];
  for (const { first, end } of ranges) {
    for (let number = first; number < end; number++) {
      writes.push({ type: "delete", key: extentKey(number) });
      if (writes.length < DELETES_PER_BATCH) continue;
      await extents.batch(writes, DURABLE);
      writes = [];
    }
  }
  if (writes.length > 0) await extents.batch(writes, DURABLE);
}
