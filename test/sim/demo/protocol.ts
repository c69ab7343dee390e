/** Messages, log format and injectable bugs of the replicated counter. */

import { assert } from "../../../cluster/base/assert.ts";
import { equalBytes } from "../../../cluster/base/bytes.ts";
import type { KvStore, Write } from "../../../cluster/kv/store.ts";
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

export const MAX_APPEND_ENTRIES = 64;

/** One increment. A retry reuses the session and request number, so it is counted once. */
const entryCodec = record({ session: u32, request: u53 });
export type Entry = TypeOf<typeof entryCodec>;

export const counterRegistry = createRegistry({
  increment: { id: 0x0100, body: versioned(1, entryCodec) },
  read: { id: 0x0101, body: versioned(1, record({})) },
  /** Response to `increment` and `read`: the value of the counter. */
  counted: { id: 0x0102, body: versioned(1, record({ count: u53 })) },
  /** Primary to backup: the entries that follow position `after`. */
  append: {
    id: 0x0103,
    body: versioned(
      1,
      record({ after: u53, entries: list(entryCodec, { max: MAX_APPEND_ENTRIES }) }),
    ),
  },
  /** Backup to primary: its first `count` entries are durable. */
  appended: { id: 0x0104, body: versioned(1, record({ count: u53 })) },
});
export type CounterMessage = MessageOf<typeof counterRegistry>;

/** Keys are big-endian log positions, starting at 1. The counter is the number of entries. */
export function entryWrite(position: number, entry: Entry): Write {
  return { type: "put", key: keyOf(position), value: encode(entryCodec, entry) };
}

export async function readEntries(store: KvStore): Promise<Entry[]> {
  const entries: Entry[] = [];
  for await (const [key, value] of store.iterate({})) {
    assert(equalBytes(key, keyOf(entries.length + 1)), "the log has a gap");
    entries.push(decode(entryCodec, value));
  }
  return entries;
}

function keyOf(position: number): Uint8Array {
  const key = new Uint8Array(4);
  new DataView(key.buffer).setUint32(0, position);
  return key;
}

/**
 * Deliberate bugs that the simulator's own tests must find:
 *
 * - primary-answers-early: the primary responds before the entry is durable anywhere.
 * - primary-replicates-early: the primary replicates an entry before it is durable locally.
 * - backup-acks-early: a backup acknowledges an entry before it is durable.
 * - primary-never-resends: the primary does not retransmit lost entries.
 */
export const INJECTED_BUGS = [
  "primary-answers-early",
  "primary-replicates-early",
  "backup-acks-early",
  "primary-never-resends",
] as const;
export type InjectedBug = (typeof INJECTED_BUGS)[number] | "none";
