/**
 * The journal: a circular log of checksummed entries, like the journal of Ceph's FileStore.
 *
 * An entry is durable once `append` resolves and is kept until it is released. Entries have
 * consecutive sequence numbers and are written one at a time, so a crash can lose only the newest
 * one, and only if it is above the file's commit mark. Any other gap in the unapplied entries is
 * corruption (invariant D4).
 *
 *   0           8        16              20             28
 *   | u64 xxh64 | u64 id | u32 body size | u53 sequence | body | padding to the next block
 *
 * The checksum covers the rest of the header and the body.
 */
import { assert } from "../../cluster/base/assert.ts";
import { xxh64 } from "../../cluster/wire/checksum.ts";
import type { Codec } from "../../cluster/wire/codec.ts";
import { Reader } from "../../cluster/wire/reader.ts";
import { Writer } from "../../cluster/wire/writer.ts";
import { BLOCK_BYTES, roundUpToBlock } from "./journal-block.ts";
import type { JournalFile } from "./journal-file.ts";

const CHECKSUM_SIZE = 8;
const HEADER_SIZE = 28;
/** Largest share of the file that one entry may take, so appends can continue during a flush. */
const MAX_ENTRY_SHARE = 1 / 4;

export interface JournalEntry {
  readonly sequence: number;
  readonly body: Uint8Array;
}

interface EntryLocation {
  readonly sequence: number;
  readonly from: number;
  readonly end: number;
}

export class Journal {
  readonly #file: JournalFile;
  readonly #out = new Writer(1 << 20);
  /**
   * Entries that must not be overwritten. Includes the newest released one, which proves at startup
   * that the journal is not older than the store.
   */
  #retained: EntryLocation[];
  #newestSequence: number;
  #end: number;

  /** `retained` lists the entries that must not be overwritten, oldest first. */
  constructor(file: JournalFile, newest: number, retained: EntryLocation[]) {
    this.#file = file;
    this.#newestSequence = newest;
    this.#retained = retained;
    this.#end = retained.at(-1)?.end ?? 0;
  }

  /** Sequence number of the newest entry. */
  get sequence(): number {
    return this.#newestSequence;
  }

  get maxBodyBytes(): number {
    return this.#file.size * MAX_ENTRY_SHARE - HEADER_SIZE;
  }

  /** Whether a body of this size can be appended without releasing entries first. */
  hasSpace(bytes: number): boolean {
    return this.#findOffset(HEADER_SIZE + bytes) !== undefined;
  }

  /** Resolves when the entry is durable. Check `hasSpace` first. Calls must not overlap. */
  async append<T>(codec: Codec<T>, value: T): Promise<void> {
    const out = this.#out;
    out.skip(HEADER_SIZE);
    codec.encode(out, value);
    const size = out.length;
    const sequence = this.#newestSequence + 1;
    out.rewrite(CHECKSUM_SIZE, () => {
      out.u64(this.#file.id);
      out.u32(size - HEADER_SIZE);
      out.u53(sequence);
    });
    const checksum = xxh64(out.written(CHECKSUM_SIZE, size));
    out.rewrite(0, () => out.u64(checksum));
    const from = this.#findOffset(size);
    assert(from !== undefined, `no space in the journal for an entry of ${size} bytes`);
    const end = from + roundUpToBlock(size);
    this.#newestSequence = sequence;
    this.#retained.push({ sequence, from, end });
    this.#end = end;
    await this.#file.write(from, out.written(0, size));
    this.#file.markCommitted?.(sequence);
    out.reset();
  }

  /** Marks the entries up to and including `sequence` as applied, so their space can be reused. */
  release(sequence: number): void {
    this.#retained = this.#retained.filter((entry) => entry.sequence >= sequence);
  }

  close(): Promise<void> {
    return this.#file.close();
  }

  /**
   * Returns the offset for a new entry, wrapping to the start of the file if necessary, or
   * undefined if the journal is full.
   */
  #findOffset(size: number): number | undefined {
    const end = this.#end + roundUpToBlock(size);
    const [oldest] = this.#retained;
    if (oldest !== undefined && this.#end <= oldest.from) {
      return end <= oldest.from ? this.#end : undefined;
    }
    if (end <= this.#file.size) return this.#end;
    return roundUpToBlock(size) <= (oldest?.from ?? this.#file.size) ? 0 : undefined;
  }
}

export interface OpenedJournal {
  readonly journal: Journal;
  /** The entries after `released`, in order. */
  readonly entries: readonly JournalEntry[];
  /** Describes the problem if durable entries are missing. */
  readonly problem: string | undefined;
}

/** `released` is the sequence number of the last entry that has been applied. */
export async function openJournal(file: JournalFile, released: number): Promise<OpenedJournal> {
  const bytes = await file.read();
  const found = findEntries(bytes, file.id);
  const newest = Math.max(found.at(-1)?.sequence ?? 0, file.commitMark ?? 0);
  const entries = found.filter(({ sequence }) => sequence > released);
  const retained = found.filter(({ sequence }) => sequence >= released);
  const journal = new Journal(file, Math.max(newest, released), retained);
  const problem = checkForLostEntries(newest, released, entries.length);
  const last = entries.at(-1);
  // An entry whose sync failed can be readable without being durable. Applying it would put the
  // store ahead of its journal. A second sync would skip its pages, so it is written again.
  if (problem === undefined && last !== undefined && last.sequence > (file.commitMark ?? newest))
    await file.write(last.from, bytes.subarray(last.from, last.end));
  return { journal, entries, problem };
}

function checkForLostEntries(newest: number, released: number, count: number): string | undefined {
  if (newest < released) return "the journal is corrupt or older than the store";
  return count < newest - released ? "a journal entry is corrupt" : undefined;
}

/** Returns all entries with a valid checksum, in sequence order. */
export function findEntries(
  bytes: Uint8Array,
  id: bigint,
): readonly (JournalEntry & EntryLocation)[] {
  const found: (JournalEntry & EntryLocation)[] = [];
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength);
  for (let from = 0; from < bytes.byteLength; from += BLOCK_BYTES) {
    if (view.getBigUint64(from + CHECKSUM_SIZE, true) !== id) continue;
    const entry = decodeEntry(bytes.subarray(from));
    if (entry === undefined) continue;
    found.push({ ...entry, from, end: from + roundUpToBlock(HEADER_SIZE + entry.body.byteLength) });
  }
  return found.sort((left, right) => left.sequence - right.sequence);
}

function decodeEntry(bytes: Uint8Array): JournalEntry | undefined {
  const header = new Reader(bytes.subarray(0, HEADER_SIZE));
  const checksum = header.u64();
  header.u64();
  const end = HEADER_SIZE + header.u32();
  if (end > bytes.byteLength) return undefined;
  if (xxh64(bytes.subarray(CHECKSUM_SIZE, end)) !== checksum) return undefined;
  return { sequence: header.u53(), body: bytes.subarray(HEADER_SIZE, end) };
}
