/**
 * Fencing of replaced stores (invariant M1).
 *
 * A disk that was given up for lost may come back after its monitor has rejoined with another one.
 * It lacks every vote cast since then. Each store therefore has an epoch: 0 after bootstrap, and
 * above all earlier ones of its monitor after a rejoin. A new store votes only once the voters have
 * durably recorded its epoch.
 *
 * Every hello carries all epochs that its sender knows, and a monitor ignores a process until it has
 * its hello. A replaced store thus learns of its successor before it can vote. The epochs
 * are kept outside the log, because a lagging voter must enforce them without a quorum.
 */
import { MAX_STORE_EPOCHS } from "../message/paxos.ts";
import { storeEpochsWrite } from "./keys.ts";
import type { ConsensusState, Effects, MessageOf, NodeId } from "./state.ts";

/** Above all server ids. The table holds a monitor's generation at its id plus this offset. */
export const GENERATION_KEY_OFFSET = 2 ** 31;

/** This monitor's state, or a peer's hello. */
type MemberView = Pick<MessageOf<"hello">, "memberState" | "ensembleId" | "storeEpochs">;

export function storeEpochOf({ storeEpochs }: MemberView, node: NodeId): number {
  return storeEpochs.get(node) ?? 0;
}

/** Whether `other` knows of a later store of `node`. A rejoining store has yet to get its epoch. */
export function isReplaced(node: NodeId, store: MemberView, other: MemberView): boolean {
  if (store.memberState === "rejoining" || store.ensembleId !== other.ensembleId) return false;
  return storeEpochOf(store, node) < storeEpochOf(other, node);
}

/** Durably records the given entries, and returns whether a store epoch among them is new. */
export function recordStoreEpochs(
  state: ConsensusState,
  epochs: readonly (readonly [NodeId, number])[],
  out: Effects,
): boolean {
  const later = epochs.filter(([node, epoch]) => epoch > storeEpochOf(state, node));
  if (later.length === 0) return false;
  // A full table keeps this monitor and its peers, and then its earliest entries.
  const isInUse = (key: number) =>
    Number([state.self, ...state.others].includes(key % GENERATION_KEY_OFFSET));
  const kept = [...new Map([...state.storeEpochs, ...later])]
    .sort(([left], [right]) => isInUse(right) - isInUse(left))
    .slice(0, MAX_STORE_EPOCHS);
  if (kept.every(([node, epoch]) => epoch === storeEpochOf(state, node))) return false;
  // Hellos that wait for the disk refer to the old map, which must not change.
  state.storeEpochs = new Map(kept);
  out.push({ type: "persist", writes: [storeEpochsWrite(state.storeEpochs)], then: [] });
  return later.some(([key]) => key < GENERATION_KEY_OFFSET);
}
