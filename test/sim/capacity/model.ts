/**
 * The objects of the capacity scenario, and the changes that clients make to them.
 *
 * An object consists of parts: its data, its forks or its omap values. A part is a list of blocks.
 * Each written block repeats a unique number, so the model stores only the numbers, and a block that
 * forks share counts once towards the object's size.
 */
import { utf8 } from "../../../cluster/base/bytes.ts";
import { type Prng, randomBetween, randomChance } from "../../../cluster/base/prng.ts";
import type { PgId } from "../../../cluster/map/pg-id.ts";
import { FORK_BLOCK_SIZE } from "../../../cluster/message/fork-index.ts";
import type { ObjectStep } from "../../../cluster/message/osd-op.ts";

export const KINDS = ["plain", "sparse", "omap", "forked", "erasure"] as const;
export type Kind = (typeof KINDS)[number];

/** An omap value of one block is stored inline, and a longer one in an extent. */
const OMAP_BLOCK_BYTES = 1_024;
const MAX_OMAP_KEYS = 48;
const MIN_BLOCKS = 8;
const MAX_BLOCKS = 24;
const MAX_FORK_BLOCKS = 16;
const MAX_HOLE_BLOCKS = 32;
const HOLE = 0;

/** The blocks of each fork or omap key, by its number. Empty if the object does not exist. */
export type Content = ReadonlyMap<number, readonly number[]>;
export const ABSENT: Content = new Map();

export interface ModelObject {
  readonly name: string;
  readonly kind: Kind;
  readonly pg: PgId;
  content: Content;
  /** The result of a change that is in flight, or whose outcome is unknown. */
  pending: Content | undefined;
}

export interface Change {
  readonly steps: readonly ObjectStep[];
  /** The blocks of the payload. */
  readonly blocks: readonly number[];
  readonly result: Content;
  /** Whether the change only frees space, so that a full cluster must accept it. */
  readonly isRemoval?: boolean;
}

export function blockBytesOf(kind: Kind): number {
  return kind === "omap" ? OMAP_BLOCK_BYTES : FORK_BLOCK_SIZE;
}

/** The bytes that the cluster may have to keep for one copy of the whole object. */
export function measureObject({ kind, content, pending = ABSENT }: ModelObject): number {
  const blocks = new Set([...content.values(), ...pending.values()].flat());
  blocks.delete(HOLE);
  return blocks.size * blockBytesOf(kind);
}

export function encodeBlocks(kind: Kind, blocks: readonly number[]): Uint8Array {
  const words = blockBytesOf(kind) / 4;
  const data = new Uint32Array(blocks.length * words);
  for (const [index, block] of blocks.entries())
    data.fill(block, index * words, (index + 1) * words);
  return new Uint8Array(data.buffer);
}

/** A block that is incomplete or does not repeat one number becomes NaN. */
export function decodeBlocks(kind: Kind, data: Uint8Array): number[] {
  const blocks: number[] = [];
  const blockBytes = blockBytesOf(kind);
  for (let offset = 0; offset < data.byteLength; offset += blockBytes) {
    const block = Buffer.from(data.subarray(offset, offset + blockBytes));
    const isIntact = block.length === blockBytes && block.subarray(4).equals(block.subarray(0, -4));
    blocks.push(isIntact ? block.readUInt32LE() : Number.NaN);
  }
  return blocks;
}

export function formatContent(content: Content): string {
  const parts = [...content].sort(([left], [right]) => left - right);
  return parts.map(([part, blocks]) => `${part}: [${blocks}]`).join(", ") || "nothing";
}

export function removeObject({ kind }: ModelObject): Change {
  const steps = [{ type: kind === "forked" ? "removeForks" : "remove" } as const];
  return { steps, blocks: [], result: ABSENT, isRemoval: true };
}

/** Removes the oldest fork or omap key. The object must have another. */
export function removeOldestPart({ kind, content }: ModelObject): Change {
  const part = Math.min(...content.keys());
  const steps: ObjectStep[] =
    kind === "omap"
      ? [{ type: "removeOmapKeys", keys: [utf8(String(part))] }]
      : [{ type: "useFork", id: part }, { type: "remove" }];
  const result = new Map([...content].filter(([each]) => each !== part));
  return { steps, blocks: [], result, isRemoval: true };
}

/** Draws the changes that write data. */
export class ChangeGenerator {
  readonly #prng: Prng;
  #lastBlock = HOLE;

  constructor(prng: Prng) {
    this.#prng = prng;
  }

  /** Creates the object, or adds a fork or omap keys to it. */
  grow(object: ModelObject): Change {
    if (object.kind === "omap") return this.#setOmapKeys(object, 16);
    if (object.kind === "forked" && object.content.size > 0) return this.#writeFork(object, true);
    if (object.kind === "sparse") return this.#writeSparse();
    const maxBlocks = object.kind === "forked" ? MAX_FORK_BLOCKS : MAX_BLOCKS;
    return this.writeWhole(randomBetween(this.#prng, MIN_BLOCKS, maxBlocks));
  }

  /** Overwrites an existing object of the replicated pool. */
  overwrite(object: ModelObject): Change {
    if (object.kind === "omap") return this.#setOmapKeys(object, 1);
    if (object.kind === "forked") return this.#writeFork(object, false);
    if (object.kind === "sparse") return this.#writeSparse();
    return this.writeWhole(randomBetween(this.#prng, 1, object.content.get(0)?.length ?? 1));
  }

  writeWhole(blockCount: number): Change {
    const blocks = this.#newBlocks(blockCount);
    const steps = [{ type: "writeFull", length: blockCount * FORK_BLOCK_SIZE } as const];
    return { steps, blocks, result: new Map([[0, blocks]]) };
  }

  /** Replaces the object with one that starts with a hole. */
  #writeSparse(): Change {
    const hole = Array<number>(randomBetween(this.#prng, 1, MAX_HOLE_BLOCKS)).fill(HOLE);
    const blocks = this.#newBlocks(MIN_BLOCKS);
    const steps: ObjectStep[] = [
      { type: "writeFull", length: 0 },
      {
        type: "write",
        offset: hole.length * FORK_BLOCK_SIZE,
        length: MIN_BLOCKS * FORK_BLOCK_SIZE,
      },
    ];
    return { steps, blocks, result: new Map([[0, [...hole, ...blocks]]]) };
  }

  #setOmapKeys({ content }: ModelObject, count: number): Change {
    const values = new Map<number, number[]>();
    while (values.size < count) {
      const key = randomBetween(this.#prng, 1, MAX_OMAP_KEYS);
      values.set(key, this.#newBlocks(randomChance(this.#prng, 0.5) ? 1 : 4));
    }
    const entries = Array.from(values, ([key, blocks]) => ({
      key: utf8(String(key)),
      value: encodeBlocks("omap", blocks),
    }));
    const result = new Map([...content, ...values]);
    return { steps: [{ type: "setOmapValues", entries }], blocks: [], result };
  }

  /** A volume writes to a new fork after a snapshot, and otherwise to its newest one. */
  #writeFork({ content }: ModelObject, isAfterSnapshot: boolean): Change {
    const source = Math.max(...content.keys());
    const old = content.get(source) ?? [];
    const count = isAfterSnapshot ? randomBetween(this.#prng, old.length >> 1, old.length) : 1;
    const first = randomBetween(this.#prng, 0, old.length - count);
    const blocks = this.#newBlocks(count);
    const id = isAfterSnapshot ? source + 1 : source;
    const steps: ObjectStep[] = [
      isAfterSnapshot ? { type: "createFork", id, source } : { type: "useFork", id },
      { type: "write", offset: first * FORK_BLOCK_SIZE, length: count * FORK_BLOCK_SIZE },
    ];
    const result = new Map(content).set(id, old.toSpliced(first, count, ...blocks));
    return { steps, blocks, result };
  }

  #newBlocks(count: number): number[] {
    return Array.from({ length: count }, () => ++this.#lastBlock);
  }
}
