/**
 * ZooKeeper's sync operation (invariant M9), implemented like Raft's ReadIndex.
 *
 * The leader confirms its leadership with a heartbeat sent after the request, and returns its
 * commit index. The sync completes when the requester has applied that slot. Requests that arrive
 * while a heartbeat is unconfirmed share the next one.
 */
import { assert } from "../../cluster/base/assert.ts";
import { requestConfirmation } from "../paxos/leader.ts";
import type { LeaderRole } from "../paxos/state.ts";
import { isLeader } from "../replica/replica.ts";
import type { ConfirmedSync, MonitorState, SyncQueue, SyncWaiter } from "./monitor-state.ts";

/** Maximum queued syncs. Further ones are dropped, and the server retries them. */
export const MAX_PENDING_SYNCS = 10_000;

export function createSyncQueue(): SyncQueue {
  return { waiting: [], confirming: undefined, confirmed: [] };
}

export function awaitConfirmation(syncs: SyncQueue, waiter: SyncWaiter): void {
  if (syncs.waiting.length < MAX_PENDING_SYNCS) syncs.waiting.push(waiter);
}

export function needsConfirmation(syncs: SyncQueue): boolean {
  return syncs.confirming === undefined && syncs.waiting.length > 0;
}

/** Assigns all waiting syncs to the heartbeat that has just been sent. */
export function startConfirmation(syncs: SyncQueue, sequence: number): void {
  assert(
    needsConfirmation(syncs),
    "cannot start confirming syncs: none is waiting, or a confirmation is in progress",
  );
  syncs.confirming = { sequence, waiters: syncs.waiting };
  syncs.waiting = [];
}

/** Removes and returns the syncs whose heartbeat a quorum has acknowledged. */
export function confirmSyncs(syncs: SyncQueue, confirmedSequence: number): readonly SyncWaiter[] {
  const { confirming } = syncs;
  if (confirming === undefined || confirmedSequence < confirming.sequence) return [];
  syncs.confirming = undefined;
  return confirming.waiters;
}

/**
 * Drops unconfirmed syncs on losing leadership. The requesting members retry with the next leader.
 */
export function dropUnconfirmedSyncs(syncs: SyncQueue): void {
  syncs.waiting = [];
  syncs.confirming = undefined;
}

export function addConfirmedSync(syncs: SyncQueue, { slot, syncId }: ConfirmedSync): void {
  if (syncs.confirmed.length < MAX_PENDING_SYNCS) syncs.confirmed.push({ slot, syncId });
}

/** Removes the confirmed syncs whose slot is applied, and returns their ids. */
export function takeDoneSyncs(syncs: SyncQueue, applied: number): number[] {
  if (syncs.confirmed.length === 0) return [];
  const done = syncs.confirmed.filter(({ slot }) => slot <= applied);
  if (done.length > 0) syncs.confirmed = syncs.confirmed.filter(({ slot }) => slot > applied);
  return done.map(({ syncId }) => syncId);
}

// Sync requests and responses between members.

/** Starts a sync on behalf of the local server. */
export function requestSync(state: MonitorState, syncId: number): void {
  const { leader } = state.leadership;
  if (isLeader(state.replica)) awaitConfirmation(state.syncs, { from: undefined, syncId });
  else if (leader !== undefined) {
    const message = { type: "syncRequest", syncId: state.syncIdBase + syncId } as const;
    state.out.push({ type: "sendSessionMessage", to: leader, message });
  }
}

/** Ignores responses meant for an earlier run of this process, whose commit index may be stale. */
export function onSyncResponse(
  state: MonitorState,
  { syncId, slot }: { syncId: number; slot: number },
): void {
  const localSyncId = syncId - state.syncIdBase;
  if (localSyncId >= 1 && localSyncId <= state.server.lastSyncId)
    addConfirmedSync(state.syncs, { syncId: localSyncId, slot });
}

/** Runs after every event. Returns the ids of local syncs that have just completed. */
export function advanceSyncs(state: MonitorState): readonly number[] {
  const { syncs, replica, leaderEpoch } = state;
  const { role } = replica.consensus;
  if (role.type === "leader" && role.round === leaderEpoch) {
    respondToConfirmed(state, role);
    while (needsConfirmation(syncs)) {
      startConfirmation(syncs, requestConfirmation(replica.consensus, state.nowMs, state.out));
      // A single member is its own quorum, so the heartbeat is already confirmed.
      respondToConfirmed(state, role);
    }
  }
  return takeDoneSyncs(syncs, replica.applied);
}

function respondToConfirmed(state: MonitorState, { confirmedSequence }: LeaderRole): void {
  const slot = state.replica.consensus.commit;
  for (const { from, syncId } of confirmSyncs(state.syncs, confirmedSequence)) {
    if (from === undefined) addConfirmedSync(state.syncs, { syncId, slot });
    else {
      const message = { type: "syncResponse", syncId, slot } as const;
      state.out.push({ type: "sendSessionMessage", to: from, message });
    }
  }
}
