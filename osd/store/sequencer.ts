/**
 * Transactions on their way to the journal. Those of one lane come there in the order in which they were handed over, also where one
 * has to wait: for its large extents, for rows that it removes by range, or for room.
 */
import type { Write } from "../../cluster/kv/store.ts";
import type { ExtentStore } from "../blob/extent-store.ts";
import { ByteWindow } from "./byte-throttle.ts";
import type { Leftovers } from "./deferred-deletes.ts";
import type { Extent } from "./object-data.ts";
import type { OmapStore } from "./omap-store.ts";
import type { Undertaking } from "./transaction-context.ts";
import type { WriteAhead } from "./write-ahead-log.ts";

/** Transactions that are being written; others wait, so that the stores below never refuse one. */
const UNDER_WAY_BYTES_MAX = 64 << 20;
/** Extents of a transaction. */
const JOURNALED_BYTES_MAX = 32 << 10;
const NO_EXTENTS: readonly Extent[] = [];

export interface LanesParts {
  readonly extents: ExtentStore;
  readonly omaps: OmapStore;
  readonly writeAhead: WriteAhead;
  readonly leftovers: Leftovers;
  /** Throws if something could not be written: nothing goes on then. */
  readonly requireSound: () => void;
  /** Something could not be written; returns what failed first. */
  readonly fail: (error: unknown) => unknown;
}

export class Lanes {
  readonly #parts: LanesParts;
  readonly #window = new ByteWindow(UNDER_WAY_BYTES_MAX);
  /** Only lanes in which something waits. */
  readonly #busy = new Map<string, Promise<void>>();

  constructor(parts: LanesParts) {
    this.#parts = parts;
  }

  /** Resolves when it is durable. */
  carryOut(undertaking: Undertaking, ifDamaged = (): void => {}): Promise<void> {
    const { lane, scans, patches } = undertaking;
    undertaking.begin();
    for (const patch of patches) this.#parts.extents.patch(patch, ifDamaged);
    const before = this.#busy.get(lane);
    const room = this.#window.enter(undertaking.bytes);
    const journaled = fitsIntoJournal(undertaking) ? undertaking.extents : NO_EXTENTS;
    const isReady = journaled === undertaking.extents && scans.length === 0;
    if (isReady && before === undefined && room === undefined) {
      return this.#handOver(undertaking, journaled, []);
    }
    return new Promise((resolve, reject) => {
      const turn = this.#prepare(undertaking, journaled, { room, before })
        .then((first) => resolve(this.#handOver(undertaking, journaled, first)))
        .catch((error: unknown) => reject(this.#parts.fail(error)))
        .then(() => {
          if (this.#busy.get(lane) === turn) this.#busy.delete(lane);
        });
      this.#busy.set(lane, turn);
    });
  }

  /** Nobody waits for room any more. */
  abandon(): void {
    this.#window.open();
  }

  /** Resolves when everything that was handed over has come to the journal, or failed. */
  async idle(): Promise<void> {
    while (this.#busy.size > 0) await Promise.all(this.#busy.values());
  }

  /** Resolves when it is its turn, with deletes of what it removes by range. */
  async #prepare(
    { extents, scans }: Undertaking,
    journaled: readonly Extent[],
    { room, before }: Readonly<Record<"room" | "before", Promise<void> | undefined>>,
  ): Promise<readonly Write[]> {
    await room;
    this.#parts.requireSound();
    const written = journaled === extents ? undefined : this.#parts.extents.write(extents);
    const found = Promise.all(
      scans.map(({ number, range }) => this.#parts.omaps.removals(number, range)),
    );
    await Promise.all([written, found]);
    await before;
    return (await found).flat();
  }

  async #handOver(
    undertaking: Undertaking,
    extents: readonly Extent[],
    first: readonly Write[],
  ): Promise<void> {
    this.#parts.requireSound();
    const { bytes, namedExtents: named } = undertaking;
    const writes = undertaking.handOver(first);
    try {
      await this.#parts.writeAhead.submit({
        writes,
        extents,
        named,
        applied: () => undertaking.settle(this.#parts.leftovers),
      });
    } catch (error) {
      throw this.#parts.fail(error);
    }
    this.#window.leave(bytes);
    undertaking.durable();
  }
}

/** Whether its extents do. Larger ones would be written twice for nothing: what takes long is the writing, not the sync. */
function fitsIntoJournal({ extents, patches }: Undertaking): boolean {
  if (patches.length > 0) return false;
  let bytes = 0;
  for (const extent of extents) bytes += extent.bytes?.byteLength ?? 0;
  return bytes <= JOURNALED_BYTES_MAX;
}
