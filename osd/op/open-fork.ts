/**
 * Presents one fork of an object as if it were the whole object (invariant O18).
 *
 * An operation is planned against the fork as usual, and `translate` turns the result into a change
 * of the stored data and its index. Replication, recovery and scrub see an ordinary object.
 */
import { type ByteRange, splitRange } from "../../client/striping.ts";
import { concatBytes, equalBytes } from "../../cluster/base/bytes.ts";
import { ClusterError } from "../../cluster/base/error.ts";
import {
  FORK_BLOCK_SIZE as BLOCK_SIZE,
  countBlocks,
  decodeForks,
  encodeForks,
  FORK_ATTRIBUTE,
  type Fork,
  MAX_FORK_SIZE,
  MAX_FORKS,
  NO_SLOT,
  ORIGINAL_FORK,
} from "../../cluster/message/fork-index.ts";
import type { ObjectStep } from "../../cluster/message/osd-op.ts";
import { EXTENT_BYTES } from "../store/object-data.ts";
import type { ObjectHead, ObjectStore, OpenObject, ReadMode } from "../store/object-store.ts";
import { countSlots, ForkLayout } from "./fork-layout.ts";
import { type DataWrite, type DraftedChange, ObjectDraft } from "./object-draft.ts";
import type { OmapReader } from "./omap-draft.ts";
import { checkLimit, fail } from "./step-failure.ts";
import type { StepType } from "./step-handlers.ts";

/**
 * Recovery copies an object whole, and each write replicates its index. At these limits, a writer
 * that needs a new fork starts another object instead.
 */
const SOFT_LIMITS = { forks: 192, otherSlots: 512, indexBytes: 8 << 10 };
/** These leave room to rewrite the newest fork, and to create forks that need no space. */
const HARD_LIMITS = { forks: MAX_FORKS, otherSlots: 2_048, indexBytes: 32 << 10 };

const ZERO_BLOCK = new Uint8Array(BLOCK_SIZE);
/** The offset of a range that has no slot. */
const HOLE_OFFSET = NO_SLOT * BLOCK_SIZE;

const WRITE_STEPS: readonly StepType[] = ["write", "writeFull", "append", "zero"];
/** The steps that address the original fork by default. They never see the slots themselves. */
const DATA_STEPS = new Set([...WRITE_STEPS, "assertMinSize", "read", "stat", "truncate", "remove"]);

type ForkStore = OmapReader & Pick<ObjectStore, "readParts">;

/** Returns the fork that the steps address, or undefined if they address the stored object. */
export function openFork(object: OpenObject, steps: readonly ObjectStep[], store: ForkStore) {
  const { head } = object;
  const index = head?.attributes.get(FORK_ATTRIBUTE);
  const step = steps.find(isForkStep);
  if (step !== steps.findLast(isForkStep)) fail("INVALID", "an operation can use only one fork");
  if (step === undefined && !(index && steps.some(({ type }) => DATA_STEPS.has(type))))
    return undefined;
  if (head === undefined) return fail("NOT_FOUND", "object does not exist");
  const id = step?.id ?? ORIGINAL_FORK;
  const source = step?.type === "createFork" ? step.source : id;
  if (step?.type === "createFork" && source === id) fail("INVALID", `fork ${id} is its own source`);
  if (index === undefined && id === ORIGINAL_FORK && source === id) return undefined;
  for (const fork of decodeForks(index, head.size))
    if (fork.id === source) return new OpenFork(object, store, fork, id);
  return fail("NOT_FOUND", `object has no fork ${source}`);
}

function isForkStep(step: ObjectStep) {
  return step.type === "useFork" || step.type === "createFork";
}

export class OpenFork {
  readonly #object: OpenObject;
  readonly #head: ObjectHead;
  readonly #store: ForkStore;
  readonly #source: Fork;
  readonly #id: number;

  /** If `id` is not that of `source`, the operation creates a fork. */
  constructor(object: OpenObject, store: ForkStore, source: Fork, id: number) {
    this.#object = object;
    this.#head = object.head as ObjectHead;
    this.#store = store;
    this.#source = source;
    this.#id = id;
  }

  get size(): number {
    return this.#source.size;
  }

  async read(range: ByteRange, mode: ReadMode | undefined): Promise<readonly Uint8Array[]> {
    const runs = locate(this.#source, range);
    const [first] = runs;
    if (runs.length === 1 && first && endOf(first) <= this.#head.size)
      return await this.#readStored(first, mode);
    // A stored checksum cannot cover data that is assembled from several runs (invariant D18).
    return await this.#readRuns(runs, mode === "unverified" ? "cached" : mode);
  }

  /** A full OSD accepts a removal or truncation, although freeing its slots can move other blocks. */
  isShrunkBy({ exists, data }: ObjectDraft): boolean {
    return !exists || (data.size < this.size && data.writes.length === 0);
  }

  /** Returns the change to the stored object that has the effect of `draft` on the fork. */
  async translate(
    draft: ObjectDraft,
    steps: readonly ObjectStep[],
    isNearlyFull: (() => boolean) | undefined,
  ): Promise<DraftedChange> {
    const drafted = draft.finish();
    const { exists, resetsObject, attributes, omapEntries, removedRanges } = drafted.change;
    if (exists && (resetsObject || [...attributes, ...omapEntries, ...removedRanges].length > 0))
      fail("INVALID", "an operation on a fork can change only data");
    const fork = this.#resize(drafted.change);
    const forks = this.#replace(exists ? fork : undefined);
    if (forks.length === 0) return drafted;

    const writes = [...this.#zeroTail(drafted.change), ...draft.data.writes];
    const layout = new ForkLayout(forks, countBlocks(this.#head.size));
    if (fork.id !== this.#source.id && steps.some(({ type }) => WRITE_STEPS.includes(type)))
      checkRoom(SOFT_LIMITS, layout, fork, this.#head.attributes.get(FORK_ATTRIBUTE));
    for (const write of writes)
      for (const { index, length } of splitRange(rangeOf(write), BLOCK_SIZE))
        layout.claim(fork, index, length < Math.min(BLOCK_SIZE, fork.size - index * BLOCK_SIZE));
    // Any other change must work on a full OSD without writing data.
    const mayPack = writes.length > 0 || this.isShrunkBy(draft);
    if (mayPack && writes.length === 0 && layout.hasManyFreeSlots) {
      // Packing would leave the last of the history in the slots of the holes.
      const isSparseRemainder = forks.length === 1 && forks[0]?.slots.includes(NO_SLOT);
      if (isSparseRemainder || isNearlyFull?.()) return await this.#compact(forks);
    }
    if (mayPack && (layout.isWasteful || (writes.length > 0 && layout.isScattered))) layout.pack();
    const index = encodeForks(forks);
    if (exists) checkRoom(HARD_LIMITS, layout, fork, index);

    const stored = await this.#copySlots(layout);
    for (const write of writes) {
      let taken = 0;
      for (const { offset, length } of locate(fork, rangeOf(write))) {
        stored.data.write(offset, write.bytes.subarray(taken, taken + length));
        taken += length;
      }
    }
    stored.setAttributes([[FORK_ATTRIBUTE, index]]);
    return stored.finish();
  }

  #resize({ keepBytes, size }: DraftedChange["change"]): Fork {
    checkLimit("fork too large", size, MAX_FORK_SIZE);
    const slots = new Uint16Array(countBlocks(size)).fill(NO_SLOT);
    slots.set(this.#source.slots.subarray(0, countBlocks(keepBytes)));
    return { id: this.#id, size, slots };
  }

  /** Returns all forks, with this one added, replaced or removed. */
  #replace(fork: Fork | undefined): Fork[] {
    const all = [...decodeForks(this.#head.attributes.get(FORK_ATTRIBUTE), this.#head.size)];
    const others = all.filter(({ id }) => id !== this.#id);
    if (fork === undefined) return others;
    if (fork.id === this.#source.id) return all.map((each) => (each.id === fork.id ? fork : each));
    if (others.length >= MAX_FORKS) fail("FORK_LIMIT", `object has ${others.length} forks`);
    return [fork, ...others];
  }

  /** A slot can have old bytes beyond the fork's end, which must not reappear when it grows. */
  #zeroTail({ keepBytes, size }: DraftedChange["change"]): DataWrite[] {
    const length = Math.min(size, countBlocks(keepBytes) * BLOCK_SIZE) - keepBytes;
    return length > 0 ? [{ offset: keepBytes, bytes: ZERO_BLOCK.subarray(0, length) }] : [];
  }

  /**
   * Rewrites the object without free slots and zero blocks. Packing writes less, but can take more
   * disk space than it frees, because the store keeps partly overwritten extents (invariant O19).
   */
  async #compact(forks: readonly Fork[]): Promise<DraftedChange> {
    const used = new Set<number>();
    for (const { slots } of forks) for (const slot of slots) used.add(slot);
    const sources = [...used];
    const targets = new Map<number, number>();
    const stored = new ObjectDraft(this.#object, this.#store);
    stored.data.truncate(0);
    for (const [position, block] of (await this.#readSlots(sources)).entries()) {
      if (isZero(block)) continue;
      stored.data.write(targets.size * BLOCK_SIZE, block);
      targets.set(sources[position] as number, targets.size);
    }
    for (const { slots } of forks) slots.set(slots.map((old) => targets.get(old) ?? NO_SLOT));
    stored.setAttributes([[FORK_ATTRIBUTE, encodeForks(forks)]]);
    return stored.finish();
  }

  async #copySlots(layout: ForkLayout): Promise<ObjectDraft> {
    const copies = layout.listCopies();
    const blocks = await this.#readSlots(copies.map(({ source }) => source));
    const stored = new ObjectDraft(this.#object, this.#store);
    stored.data.truncate(Math.min(this.#head.size, layout.keptSlots * BLOCK_SIZE));
    for (const [position, { target }] of copies.entries()) {
      const write = { offset: target * BLOCK_SIZE, bytes: blocks[position] as Uint8Array };
      // The holes of a sparse object have slots too, but must not come to take space.
      const isHole = write.offset >= stored.data.size && isZero(write.bytes);
      if (isHole) stored.data.truncate(endOf(rangeOf(write)));
      else stored.data.write(write.offset, write.bytes);
    }
    return stored;
  }

  #readSlots(slots: readonly number[]): Promise<Uint8Array[]> {
    const runs = slots.map((slot) => {
      const offset = slot * BLOCK_SIZE;
      const isLast = slot === countBlocks(this.#head.size) - 1;
      return { offset, length: isLast ? this.#head.size - offset : BLOCK_SIZE };
    });
    return this.#readRuns(runs, undefined);
  }

  /** Reads each chunk of the store once. Returns a buffer for each run and chunk that it touches. */
  async #readRuns(runs: readonly ByteRange[], mode: ReadMode | undefined): Promise<Uint8Array[]> {
    const parts = runs.flatMap((run) => [...splitRange(run, EXTENT_BYTES)]);
    const spans = new Map<number, { from: number; until: number; bytes?: Uint8Array }>();
    for (const { index, offset, length } of parts) {
      if (index * EXTENT_BYTES + offset >= HOLE_OFFSET) continue;
      const { from = offset, until = 0 } = spans.get(index) ?? {};
      spans.set(index, { from: Math.min(from, offset), until: Math.max(until, offset + length) });
    }
    const reads = Array.from(spans, async ([index, span]) => {
      const range = { offset: index * EXTENT_BYTES + span.from, length: span.until - span.from };
      span.bytes = concatBytes(...(await this.#readStored(range, mode)));
    });
    await Promise.all(reads);
    return parts.map(({ index, offset, length }) => {
      const { from = offset, bytes = ZERO_BLOCK } = spans.get(index) ?? {};
      return bytes.subarray(offset - from, offset - from + length);
    });
  }

  async #readStored(range: ByteRange, mode: ReadMode | undefined) {
    if (endOf(range) > this.#head.size) fail("INVALID", "a fork has blocks beyond the stored data");
    const parts = await this.#store.readParts(this.#object, range.offset, range.length, mode);
    if (parts === "corrupt") throw new ClusterError("STORE_CORRUPT", "object data is corrupt");
    return parts;
  }
}

function checkRoom(limits: typeof SOFT_LIMITS, layout: ForkLayout, fork: Fork, index?: Uint8Array) {
  const otherSlots = layout.usedSlots - countSlots(fork.slots);
  const { length } = layout.forks;
  if (
    length > limits.forks ||
    otherSlots >= limits.otherSlots ||
    (index?.byteLength ?? 0) > limits.indexBytes
  )
    fail("FORK_LIMIT", `object has ${length - 1} other forks with ${otherSlots} blocks`);
}

/** Maps a range of a fork to runs of stored bytes. Each block without a slot is its own run. */
function locate({ slots }: Fork, range: ByteRange): ByteRange[] {
  const runs: { offset: number; length: number }[] = [];
  for (const { index, offset, length } of splitRange(range, BLOCK_SIZE)) {
    const start = (slots[index] as number) * BLOCK_SIZE + offset;
    const last = runs.at(-1);
    if (last !== undefined && endOf(last) === start) last.length += length;
    else runs.push({ offset: start, length });
  }
  return runs;
}

const isZero = (block: Uint8Array) => equalBytes(block, ZERO_BLOCK.subarray(0, block.byteLength));
const rangeOf = ({ offset, bytes }: DataWrite): ByteRange => ({ offset, length: bytes.byteLength });
const endOf = ({ offset, length }: ByteRange) => offset + length;
