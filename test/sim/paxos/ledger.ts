/**
 * A minimal replicated state machine: an append-only list without duplicates. Like the znode tree,
 * it ignores a batch that does not directly follow its predecessor (invariant M2).
 */
import { assert } from "../../../cluster/base/assert.ts";
import { equalBytes, utf8 } from "../../../cluster/base/bytes.ts";
import type { KeyValue, Write } from "../../../cluster/kv/store.ts";
import {
  decode,
  encode,
  list,
  record,
  type TypeOf,
  u32,
  u53,
} from "../../../cluster/wire/codec.ts";
import { createRegistry, type MessageOf } from "../../../cluster/wire/registry.ts";
import { versioned } from "../../../cluster/wire/versioned.ts";
import { CONSENSUS_MESSAGES } from "../../../monitor/message/paxos.ts";
import { SNAPSHOT_MESSAGES } from "../../../monitor/message/registry.ts";
import type {
  BatchHeader,
  DecodeFailure,
  SnapshotLoader,
  StateMachine,
} from "../../../monitor/replica/state-machine.ts";
import type { DiskFormat } from "./acceptor-disk.ts";

/** A retry reuses the session and request number, so it is appended once. */
export const entryCodec = record({ session: u32, request: u53 });
export type Entry = TypeOf<typeof entryCodec>;

/** Messages between the members of a simulated ensemble and their clients. */
export const ledgerRegistry = createRegistry({
  ...CONSENSUS_MESSAGES,
  ...SNAPSHOT_MESSAGES,
  append: { id: 0x0800, body: versioned(1, entryCodec) },
  read: { id: 0x0801, body: versioned(1, record({})) },
  /** The position of the appended entry or, for a read, the length of the list. */
  position: { id: 0x0802, body: versioned(1, record({ position: u53 })) },
});
export type LedgerMessage = MessageOf<typeof ledgerRegistry>;

const batchCodec = record({
  epoch: u53,
  index: u53,
  wallMs: u53,
  entries: list(entryCodec, { max: 10_000 }),
});
const headCodec = record({ slot: u53, epoch: u53, index: u53, count: u53 });
const HEAD_KEY = utf8("t");

export const LEDGER_FORMAT: DiskFormat = {
  unwrap: (stored) => stored,
  snapshotKey: HEAD_KEY,
  snapshotSlot: (value) => decode(headCodec, value).slot,
};

/** A no-op entry. A read proposes one and waits for it to be applied. */
export const NO_OP: Entry = { session: 0, request: 0 };

/** Callbacks for checkers. */
export interface LedgerObserver {
  applied(slot: number, value: Uint8Array): void;
  /** Called if a request is applied without the previous request of its session. */
  skipped(entry: Entry): void;
}

export class Ledger implements StateMachine<Entry> {
  entries: Entry[] = [];
  /** The latest request number of each session. */
  readonly lastRequests = new Map<number, number>();
  readonly #positions = new Map<string, number>();
  #epoch = 0;
  #index = 0;
  #writtenCount = 0;
  #digest = 0;
  readonly #observer: LedgerObserver;

  constructor(observer: LedgerObserver) {
    this.#observer = observer;
  }

  /** Returns the entry's position, starting at 1, or undefined if it has not been applied. */
  positionOf({ session, request }: Entry): number | undefined {
    return this.#positions.get(`${session}/${request}`);
  }

  get dirtyCount(): number {
    return this.entries.length - this.#writtenCount;
  }

  encode(header: BatchHeader, entries: readonly Entry[]): Uint8Array {
    return encode(batchCodec, { ...header, entries });
  }

  apply(slot: number, value: Uint8Array): DecodeFailure | undefined {
    this.#observer.applied(slot, value);
    const { epoch, index, entries } = decode(batchCodec, value);
    const isInOrder =
      epoch === this.#epoch ? index === this.#index + 1 : epoch > this.#epoch && index === 0;
    if (!isInOrder) return undefined;
    this.#epoch = epoch;
    this.#index = index;
    for (const entry of entries) this.#append(entry);
    return undefined;
  }

  digest(): number {
    return this.#digest;
  }

  takeCheckpoint(slot: number): Write[] {
    const head = { slot, epoch: this.#epoch, index: this.#index, count: this.entries.length };
    const writes: Write[] = [{ type: "put", key: HEAD_KEY, value: encode(headCodec, head) }];
    for (let position = this.#writtenCount + 1; position <= this.entries.length; position++) {
      const entry = this.entries[position - 1];
      assert(entry !== undefined, "position is beyond the end of the ledger");
      writes.push({ type: "put", key: keyOf(position), value: encode(entryCodec, entry) });
    }
    this.#writtenCount = this.entries.length;
    return writes;
  }

  load(): SnapshotLoader {
    const entries: Entry[] = [];
    let head = { slot: 0, epoch: 0, index: 0, count: 0 };
    return {
      get slot() {
        return head.slot;
      },
      add([key, value]: KeyValue) {
        if (equalBytes(key, HEAD_KEY)) head = decode(headCodec, value);
        else entries.push(decode(entryCodec, value));
      },
      finish: () => {
        // Detects a snapshot that mixes state from different slots (invariant M6).
        assert(
          entries.length === head.count,
          `snapshot header says ${head.count} entries, found ${entries.length}`,
        );
        this.#replace(entries, head);
      },
    };
  }

  #replace(entries: readonly Entry[], head: { epoch: number; index: number }): void {
    this.entries = [];
    this.lastRequests.clear();
    this.#positions.clear();
    this.#digest = 0;
    for (const entry of entries) this.#append(entry);
    this.#epoch = head.epoch;
    this.#index = head.index;
    this.#writtenCount = entries.length;
  }

  #append(entry: Entry): void {
    if (entry.session === NO_OP.session) return;
    const lastRequest = this.lastRequests.get(entry.session) ?? 0;
    if (entry.request <= lastRequest) return;
    if (entry.request !== lastRequest + 1) this.#observer.skipped(entry);
    this.entries.push(entry);
    this.lastRequests.set(entry.session, entry.request);
    this.#positions.set(`${entry.session}/${entry.request}`, this.entries.length);
    this.#digest = (this.#digest * 31 + entry.session + entry.request) % 2 ** 32;
  }
}

/** Entry keys sort after HEAD_KEY. */
function keyOf(position: number): Uint8Array {
  const key = new Uint8Array(5);
  key[0] = 0x7a;
  new DataView(key.buffer).setUint32(1, position);
  return key;
}
