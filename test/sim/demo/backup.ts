/**
 * State machine of a backup. Its log is a prefix of the primary's, and it acknowledges only durable
 * entries.
 */
import { assert } from "../../../cluster/base/assert.ts";
import type { PeerName } from "../../../cluster/base/ids.ts";
import type { Write } from "../../../cluster/kv/store.ts";
import type { Persist, Tick } from "../../../cluster/runtime/core.ts";
import type { CounterMessage, Entry, InjectedBug } from "./protocol.ts";
import { entryWrite } from "./protocol.ts";

export interface BackupState {
  readonly entries: Entry[];
  readonly injectedBug: InjectedBug;
}

export interface BackupEvent {
  readonly type: "append";
  readonly from: PeerName;
  readonly after: number;
  readonly entries: readonly Entry[];
}

export interface BackupEffect {
  readonly type: "send";
  readonly to: PeerName;
  readonly message: CounterMessage;
}

export function stepBackup(
  state: BackupState,
  event: BackupEvent | Tick,
): (BackupEffect | Persist<BackupEffect>)[] {
  if (event.type === "tick") return [];
  const { entries } = state;
  const writes: Write[] = [];
  for (const entry of selectNewEntries(entries, event)) {
    entries.push(entry);
    writes.push(entryWrite(entries.length, entry));
  }
  const message: CounterMessage = { type: "appended", count: entries.length };
  const ack: BackupEffect = { type: "send", to: event.from, message };
  return state.injectedBug === "backup-acks-early"
    ? [ack, { type: "persist", writes, then: [] }]
    : [{ type: "persist", writes, then: [ack] }];
}

function selectNewEntries(
  localEntries: readonly Entry[],
  { after, entries }: BackupEvent,
): readonly Entry[] {
  // Ignore entries after a gap. The acknowledgement tells the primary where to resume.
  if (after > localEntries.length) return [];
  const knownCount = localEntries.length - after;
  for (const [index, entry] of entries.slice(0, knownCount).entries()) {
    const known = localEntries[after + index];
    assert(known?.session === entry.session, "backup log diverges from the primary's");
    assert(known.request === entry.request, "backup log diverges from the primary's");
  }
  return entries.slice(knownCount);
}
