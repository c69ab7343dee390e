/**
 * Sanity checks on messages from other members. This is not Byzantine fault tolerance: it keeps a
 * peer's bug or memory corruption from crashing this process, being persisted here, or going
 * unnoticed. An invalid message is logged and dropped.
 *
 * Violations of Paxos safety (two leaders in one round, two values chosen in one slot) are not
 * handled here. They remain fatal assertions.
 */
import {
  type ConsensusMessage,
  type ConsensusState,
  type LogEffect,
  logEffect,
  MAX_ROUND,
  type MessageOf,
  type NodeId,
} from "./state.ts";

/**
 * Highest slot accepted from a peer. It leaves headroom for slots to grow and remain safe integers.
 */
const MAX_SLOT = 2 ** 52;
/** How far beyond the local log a rejoining member can plausibly need the log to reach. */
const MAX_WANTED_SLOTS_AHEAD = 4_096;
/** Minimum interval between log lines about invalid messages. */
export const ERROR_LOG_INTERVAL_MS = 1_000;

/** Returns a description of the problem, or undefined if the message is valid. */
export function validateMessage(
  state: ConsensusState,
  { message, payload }: { readonly message: ConsensusMessage; readonly payload: Uint8Array },
  nowMs: number,
): string | undefined {
  const rangeProblem = validateRanges(message);
  if (rangeProblem !== undefined) return rangeProblem;
  switch (message.type) {
    case "hello":
      return validateHello(message);
    case "promise":
      return validateEntries(message.accepted, payload);
    case "chosen":
      return validateEntries(message.entries, payload);
    case "accept":
      if (message.prevSlot > MAX_SLOT) return `slot ${message.prevSlot} is out of range`;
      return validateSizes(message.sizes, payload);
    case "accepted":
      return validateAccepted(state, message);
    case "heartbeat":
      return validateHeartbeat(state, message, nowMs);
    case "heartbeatAck":
      return Number.isFinite(message.sentAtMs)
        ? undefined
        : `send time ${message.sentAtMs} is not finite`;
    case "fetch":
      return validateFetch(state, message);
    default:
      return undefined;
  }
}

/** Logs an invalid message, rate-limited. */
export function logInvalidMessage(
  state: ConsensusState,
  { node, problem }: { readonly node: NodeId; readonly problem: string },
  nowMs: number,
  out: { push(effect: LogEffect): unknown },
): void {
  if (nowMs < state.errorLogDueAtMs) return;
  state.errorLogDueAtMs = nowMs + ERROR_LOG_INTERVAL_MS;
  const message = `dropped an invalid message from mon.${node}: ${problem}`;
  out.push(logEffect("error", message));
}

function validateRanges(message: ConsensusMessage): string | undefined {
  if ("round" in message && message.round > MAX_ROUND)
    return `round ${message.round} is out of range`;
  const promised = promisedRound(message);
  if (promised > MAX_ROUND) return `promised round ${promised} is out of range`;
  if ("commit" in message && message.commit > MAX_SLOT)
    return `commit index ${message.commit} is out of range`;
  return undefined;
}

function promisedRound(message: ConsensusMessage): number {
  if (message.type === "hello") return message.promise.round;
  return "promisedRound" in message ? message.promisedRound : 0;
}

function validateHello(hello: MessageOf<"hello">): string | undefined {
  const { memberState, ensembleId, last, membership } = hello;
  if (membership.voters.length === 0) return "the membership has no voters";
  if (memberState === "acceptor" && membership.slot > last)
    return `the membership's slot ${membership.slot} is beyond the last slot ${last}`;
  if (last > MAX_SLOT) return `last slot ${last} is out of range`;
  if (Math.max(...hello.storeEpochs.values()) > MAX_SLOT) return "a store epoch is out of range";
  if ((memberState === "empty") === (ensembleId === undefined)) return undefined;
  return `member state ${memberState} contradicts ensemble id ${ensembleId ?? "none"}`;
}

function validateEntries(
  entries: readonly { readonly round: number; readonly size: number }[],
  payload: Uint8Array,
): string | undefined {
  const invalid = entries.find(({ round }) => round > MAX_ROUND);
  if (invalid !== undefined) return `entry round ${invalid.round} is out of range`;
  const sizes = entries.map(({ size }) => size);
  return validateSizes(sizes, payload);
}

function validateSizes(sizes: readonly number[], payload: Uint8Array): string | undefined {
  const sum = sizes.reduce((bytes, size) => bytes + size, 0);
  if (sum === payload.byteLength) return undefined;
  return `value sizes total ${sum} bytes, but the payload has ${payload.byteLength}`;
}

/** A follower cannot have accepted a slot that was never proposed. */
function validateAccepted(
  { role, log }: ConsensusState,
  { round, upTo }: MessageOf<"accepted">,
): string | undefined {
  if (role.type !== "leader" || round !== role.round || upTo <= log.last) return undefined;
  return `acknowledged slot ${upTo} is beyond the last slot ${log.last}`;
}

/** `lastAckAtMs` is a past reading of this member's own clock, so it cannot be in the future. */
function validateHeartbeat(
  { incarnation }: ConsensusState,
  heartbeat: MessageOf<"heartbeat">,
  nowMs: number,
): string | undefined {
  const { quorumAgeMs, lastAckAtMs } = heartbeat;
  if (heartbeat.incarnation !== incarnation || (lastAckAtMs <= nowMs && quorumAgeMs >= 0))
    return undefined;
  return `invalid timing: quorum age ${quorumAgeMs} ms, echo ${lastAckAtMs}, now ${nowMs}`;
}

function validateFetch(
  { log }: ConsensusState,
  { from, wantedSlot }: MessageOf<"fetch">,
): string | undefined {
  if (from < 1) return "requested slot 0, but slots start at 1";
  if (wantedSlot <= log.last + MAX_WANTED_SLOTS_AHEAD) return undefined;
  return `wanted slot ${wantedSlot} is too far beyond the last slot ${log.last}`;
}
