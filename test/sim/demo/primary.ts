/**
 * State machine of the primary. It appends each increment to its log, and responds once the entry
 * is durable locally and on every backup.
 *
 * - Entries are replicated only after they are durable locally. A backup's log is therefore always
 *   a prefix of the primary's, and a restarted primary needs no recovery protocol.
 * - A read returns the log length at its arrival, once that prefix is committed. The result
 *   therefore includes every earlier response.
 */
import { assert } from "../../../cluster/base/assert.ts";
import type { PeerName } from "../../../cluster/base/ids.ts";
import type { Persist, Tick } from "../../../cluster/runtime/core.ts";
import type { InjectedBug } from "./protocol.ts";
import { type CounterMessage, type Entry, entryWrite, MAX_APPEND_ENTRIES } from "./protocol.ts";

/** Maximum log length. Further increments are rejected. */
const MAX_ENTRIES = 1 << 20;
const RESEND_MS = 100;

interface Backup {
  readonly name: PeerName;
  ackedCount: number;
  sentCount: number;
  sentAtMs: number;
}

/** A request that waits for the first `count` entries to commit. */
interface PendingRequest {
  readonly callId: number;
  readonly count: number;
}

export interface PrimaryState {
  readonly entries: Entry[];
  durableCount: number;
  readonly backups: readonly Backup[];
  /** Deduplication table: each session's latest request and its result. */
  readonly lastRequests: Map<number, { readonly request: number; readonly count: number }>;
  pendingRequests: PendingRequest[];
  readonly injectedBug: InjectedBug;
}

export type PrimaryEvent =
  | { readonly type: "increment"; readonly callId: number; readonly entry: Entry }
  | { readonly type: "read"; readonly callId: number }
  | { readonly type: "persisted"; readonly count: number }
  | { readonly type: "appended"; readonly from: PeerName; readonly count: number };

export type PrimaryEffect =
  | { readonly type: "send"; readonly to: PeerName; readonly message: CounterMessage }
  | { readonly type: "reply"; readonly callId: number; readonly count: number }
  | { readonly type: "reject"; readonly callId: number }
  /** Fed back to the state machine as a `persisted` event. */
  | { readonly type: "persisted"; readonly count: number };

type Effects = (PrimaryEffect | Persist<PrimaryEffect>)[];

export function createPrimary(options: {
  entries: Entry[];
  backups: readonly PeerName[];
  injectedBug: InjectedBug;
}): PrimaryState {
  const { entries, backups, injectedBug } = options;
  const lastRequests: PrimaryState["lastRequests"] = new Map();
  for (const [index, { session, request }] of entries.entries()) {
    lastRequests.set(session, { request, count: index + 1 });
  }
  return {
    entries,
    durableCount: entries.length,
    backups: backups.map((name) => ({ name, ackedCount: 0, sentCount: 0, sentAtMs: 0 })),
    lastRequests,
    pendingRequests: [],
    injectedBug,
  };
}

export function stepPrimary(
  state: PrimaryState,
  event: PrimaryEvent | Tick,
  nowMs: number,
): Effects {
  const effects: Effects = [];
  switch (event.type) {
    case "increment":
      increment(state, event, effects);
      break;
    case "read":
      state.pendingRequests.push({ callId: event.callId, count: state.entries.length });
      break;
    case "persisted":
      state.durableCount = Math.max(state.durableCount, event.count);
      break;
    case "appended":
      onAppended(state, event);
      break;
    case "tick":
      resend(state, event, nowMs);
      break;
  }
  replicate(state, nowMs, effects);
  replyToCommitted(state, effects);
  return effects;
}

function increment(
  state: PrimaryState,
  { callId, entry }: PrimaryEvent & { type: "increment" },
  effects: Effects,
): void {
  const previous = state.lastRequests.get(entry.session);
  if (previous !== undefined && entry.request <= previous.request) {
    // An older request is a stale duplicate: its client has already received the response.
    if (entry.request === previous.request)
      state.pendingRequests.push({ callId, count: previous.count });
    else effects.push({ type: "reject", callId });
    return;
  }
  if (state.entries.length >= MAX_ENTRIES) {
    effects.push({ type: "reject", callId });
    return;
  }
  state.entries.push(entry);
  const count = state.entries.length;
  state.lastRequests.set(entry.session, { request: entry.request, count });
  state.pendingRequests.push({ callId, count });
  const writes = [entryWrite(count, entry)];
  effects.push({ type: "persist", writes, then: [{ type: "persisted", count }] });
}

function onAppended(state: PrimaryState, event: PrimaryEvent & { type: "appended" }): void {
  const backup = state.backups.find(({ name }) => name === event.from);
  if (backup === undefined) return;
  assert(event.count <= state.entries.length, `${event.from} has entries that the primary lost`);
  backup.ackedCount = Math.max(backup.ackedCount, event.count);
  backup.sentCount = Math.max(backup.sentCount, backup.ackedCount);
}

/** Retransmits unacknowledged entries. Time during which this process was paused does not count. */
function resend(state: PrimaryState, { lateMs }: Tick, nowMs: number): void {
  if (state.injectedBug === "primary-never-resends") return;
  for (const backup of state.backups) {
    backup.sentAtMs += lateMs;
    if (nowMs - backup.sentAtMs >= RESEND_MS) backup.sentCount = backup.ackedCount;
  }
}

function replicate(state: PrimaryState, nowMs: number, effects: Effects): void {
  const isEarly = state.injectedBug === "primary-replicates-early";
  const readyCount = isEarly ? state.entries.length : state.durableCount;
  for (const backup of state.backups) {
    const after = backup.sentCount;
    if (after >= readyCount) continue;
    const end = Math.min(readyCount, after + MAX_APPEND_ENTRIES);
    const entries = state.entries.slice(after, end);
    effects.push({ type: "send", to: backup.name, message: { type: "append", after, entries } });
    backup.sentCount = end;
    backup.sentAtMs = nowMs;
  }
}

function replyToCommitted(state: PrimaryState, effects: Effects): void {
  if (state.pendingRequests.length === 0) return;
  const committedCount = countCommitted(state);
  if (!state.pendingRequests.some(({ count }) => count <= committedCount)) return;
  for (const { callId, count } of state.pendingRequests) {
    if (count <= committedCount) effects.push({ type: "reply", callId, count });
  }
  state.pendingRequests = state.pendingRequests.filter(({ count }) => count > committedCount);
}

function countCommitted({ entries, durableCount, backups, injectedBug }: PrimaryState): number {
  if (injectedBug === "primary-answers-early") return entries.length;
  let committedCount = durableCount;
  for (const { ackedCount } of backups) committedCount = Math.min(committedCount, ackedCount);
  return committedCount;
}
