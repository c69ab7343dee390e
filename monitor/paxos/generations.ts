/**
 * Detection of a store that was restored from an older disk image (invariant M11).
 *
 * A voter raises its store's generation as it promises and accepts. Hellos carry only durable
 * generations, so no crash leaves a peer with a higher one than the store itself has.
 *
 * Generations are entries of the store epoch table, under keys that are not server ids. Builds
 * that do not use them still store and relay them.
 */
import { isVoter } from "./membership.ts";
import {
  type ConsensusState,
  type Effects,
  isAcceptor,
  type MessageOf,
  type NodeId,
} from "./state.ts";
import { GENERATION_KEY_OFFSET, recordStoreEpochs, storeEpochOf } from "./store-epochs.ts";

/** Minimum time between two generations. Each costs every member one sync. */
const GENERATION_INTERVAL_MS = 1_000;
/** A rejoin skips the generations that may be known only to monitors that it did not poll. */
export const REJOIN_GENERATION_STEP = 2 ** 24;
/** With fewer voters, every quorum includes all of them, and none can rejoin. */
const MIN_VOTERS = 3;

/** Whether the hello proves that this monitor's store has lost votes. */
export function isOlderImage(state: ConsensusState, hello: MessageOf<"hello">): boolean {
  if (state.memberState === "rejoining" || state.ensembleId !== hello.ensembleId) return false;
  const { membership } = hello.membership.slot > state.membership.slot ? hello : state;
  if (membership.voters.length < MIN_VOTERS) return false;
  const key = GENERATION_KEY_OFFSET + state.self;
  return storeEpochOf(state, key) < storeEpochOf(hello, key);
}

/**
 * Lists the voters that are rejoining from an image: an empty store has no promise. If too few
 * acceptors remain, only as many of these vote again as a majority needs, so that the first quorum
 * includes every intact store.
 */
export function listImages(state: ConsensusState): NodeId[] {
  return state.membership.voters.filter((node) => {
    const member = node === state.self ? state : state.peers.get(node);
    return member?.memberState === "rejoining" && member.promise.round > 0;
  });
}

export function raiseGeneration(state: ConsensusState, step: number, out: Effects): void {
  const key = GENERATION_KEY_OFFSET + state.self;
  recordStoreEpochs(state, [[key, storeEpochOf(state, key) + step]], out);
}

/** Returns whether a new generation has begun, which the caller must announce. */
export function generationTick(state: ConsensusState, nowMs: number, out: Effects): boolean {
  const { promise, log, membership, generationStart } = state;
  if (membership.voters.length < MIN_VOTERS || !isVoter(state, state.self)) return false;
  // An image that restarts in isolation must not count up to the generation that its peers know.
  if (!isAcceptor(state) || state.leader === undefined) return false;
  if (generationStart !== undefined) {
    const hasVoted = promise.round !== generationStart.round || log.last !== generationStart.slot;
    if (!hasVoted || nowMs - generationStart.atMs < GENERATION_INTERVAL_MS) return false;
  }
  state.generationStart = { round: promise.round, slot: log.last, atMs: nowMs };
  raiseGeneration(state, 1, out);
  return true;
}
