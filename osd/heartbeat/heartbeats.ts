/**
 * Failure detection between OSDs (invariant C4).
 *
 * An OSD pings each peer's heartbeat port and watches the keepalives on its connection to the
 * peer's data port. It reports a failure of either path to the controller, repeats the report while
 * the failure lasts, and withdraws it afterwards. The controller decides which OSD to mark down.
 */
import type { Epoch, OsdId } from "../../cluster/base/ids.ts";
import type { OsdMap } from "../../cluster/map/osd-map.ts";
import type { FailureKind } from "../../cluster/message/osd-report.ts";
import { SILENCE_MS } from "../../cluster/net/framed-stream.ts";
import type { Tick } from "../../cluster/runtime/core.ts";
import { heartbeatPeers } from "./peers.ts";

export const PING_MS = 1_000;
/** The controller acts on a broken link only after repeated reports. */
export const REPORT_AGAIN_MS = 1_000;
/** A longer gap between two answered pings means that the peer may have been stalled. */
const PONG_GAP_MS_MAX = 2 * PING_MS;

interface Peer {
  readonly upFrom: Epoch;
  /** When what we last had an answer to was sent: it was alive after that. */
  heardMs: number;
  /** When bytes last arrived on the data connection. */
  dataHeardMs: number;
  /** How long the peer has been unable to reach this OSD, according to its last response. */
  unreachableMs: number | undefined;
  isRefusing: boolean;
  /** -Infinity: nothing is reported. */
  reportedMs: number;
}

export interface HeartbeatState {
  readonly self: OsdId;
  /** The epoch in which this OSD last booted. */
  upFrom: Epoch | undefined;
  graceMs: number;
  readonly peers: Map<OsdId, Peer>;
  pingDueMs: number;
}

export type HeartbeatEvent =
  /** `sharing`: who is in a PG with this OSD. */
  | { readonly type: "mapChanged"; readonly map: OsdMap; readonly sharing: ReadonlySet<OsdId> }
  /** The answer to a ping, and when that was sent; of the incarnation that was asked for. */
  | {
      readonly type: "ponged";
      readonly peer: OsdId;
      readonly upFrom: Epoch;
      readonly sentMs: number;
      /** Undefined if there is no data connection. */
      readonly dataHeardMs: number | undefined;
      readonly unreachableMs?: number | undefined;
    }
  /** The peer's host says that nobody listens there, or another process of it does. */
  | { readonly type: "refused"; readonly peer: OsdId; readonly upFrom: Epoch }
  | { readonly type: "graceChanged"; readonly graceMs: number }
  | Tick;

export interface FailureReport {
  readonly osd: OsdId;
  readonly upFrom: Epoch;
  readonly kind: FailureKind;
  readonly silentMs: number;
}

export type HeartbeatEffect =
  | { readonly type: "ping"; readonly peer: OsdId; readonly sentMs: number }
  | ({ readonly type: "reportFailure" } & FailureReport)
  | { readonly type: "reportAlive"; readonly osd: OsdId; readonly upFrom: Epoch };

export function createHeartbeats(self: OsdId, graceMs: number): HeartbeatState {
  return {
    self,
    upFrom: undefined,
    graceMs,
    peers: new Map(),
    pingDueMs: Number.NEGATIVE_INFINITY,
  };
}

export function stepHeartbeats(
  state: HeartbeatState,
  event: HeartbeatEvent,
  nowMs: number,
): HeartbeatEffect[] {
  switch (event.type) {
    case "mapChanged":
      follow(state, event, nowMs);
      return [];
    case "ponged":
      return ponged(state, event, nowMs);
    case "refused":
      return refused(state, event, nowMs);
    case "graceChanged":
      state.graceMs = event.graceMs;
      return [];
    case "tick":
      return tick(state, event.lateMs, nowMs);
  }
}

/** A peer that is new, or another incarnation of itself, has its full time. */
function follow(
  state: HeartbeatState,
  { map, sharing }: { readonly map: OsdMap; readonly sharing: ReadonlySet<OsdId> },
  nowMs: number,
): void {
  const { self, peers } = state;
  const ownUpFrom = map.osds.get(self)?.upFrom;
  // Failures observed before this OSD booted again are out of date.
  if (ownUpFrom !== state.upFrom) peers.clear();
  state.upFrom = ownUpFrom;
  const chosen = new Set(heartbeatPeers(map, self, sharing));
  for (const id of peers.keys()) if (!chosen.has(id)) peers.delete(id);
  for (const id of chosen) {
    const upFrom = map.osds.get(id)?.upFrom;
    if (upFrom === undefined || peers.get(id)?.upFrom === upFrom) continue;
    const reportedMs = Number.NEGATIVE_INFINITY;
    peers.set(id, {
      upFrom,
      heardMs: nowMs,
      dataHeardMs: nowMs,
      unreachableMs: undefined,
      isRefusing: false,
      reportedMs,
    });
  }
}

function ponged(
  { peers, graceMs }: HeartbeatState,
  pong: HeartbeatEvent & { readonly type: "ponged" },
  nowMs: number,
): HeartbeatEffect[] {
  const { peer: osd, upFrom, sentMs, dataHeardMs = Number.NEGATIVE_INFINITY } = pong;
  const peer = peers.get(osd);
  if (peer?.upFrom !== upFrom) return [];
  // A stalled process is silent on both ports. That time does not count against the data port.
  const stalledMs = Math.max(0, sentMs - peer.heardMs - PONG_GAP_MS_MAX);
  peer.dataHeardMs = Math.max(peer.dataHeardMs + stalledMs, dataHeardMs);
  peer.heardMs = Math.max(peer.heardMs, sentMs);
  peer.unreachableMs = pong.unreachableMs;
  peer.isRefusing = false;
  if (peer.reportedMs === Number.NEGATIVE_INFINITY) return [];
  if (failureOf(peer, graceMs, nowMs) !== undefined) return [];
  peer.reportedMs = Number.NEGATIVE_INFINITY;
  return [{ type: "reportAlive", osd, upFrom: peer.upFrom }];
}

/** That is known at once; silence has to last. Of a process that is over it says nothing about the one that followed. */
function refused(
  { peers }: HeartbeatState,
  { peer: osd, upFrom }: HeartbeatEvent & { readonly type: "refused" },
  nowMs: number,
): HeartbeatEffect[] {
  const peer = peers.get(osd);
  if (peer?.upFrom !== upFrom || peer.isRefusing) return [];
  peer.isRefusing = true;
  return [report(osd, peer, failure("refused", nowMs - peer.heardMs), nowMs)];
}

function tick(state: HeartbeatState, lateMs: number, nowMs: number): HeartbeatEffect[] {
  const effects: HeartbeatEffect[] = [];
  for (const [osd, peer] of state.peers) {
    // We stood still, so their answers wait in our queue (R6).
    peer.heardMs += lateMs;
    peer.dataHeardMs += lateMs;
    const found = failureOf(peer, state.graceMs, nowMs);
    if (found !== undefined && nowMs - peer.reportedMs >= REPORT_AGAIN_MS) {
      effects.push(report(osd, peer, found, nowMs));
    }
  }
  if (nowMs < state.pingDueMs) return effects;
  state.pingDueMs = nowMs + PING_MS;
  for (const peer of state.peers.keys()) effects.push({ type: "ping", peer, sentMs: nowMs });
  return effects;
}

/**
 * How long this OSD has been unable to reach a peer, or undefined. The peer relays it to the
 * controller, which an OSD that cannot open connections is unable to do itself.
 */
export function unreachableFor(
  { peers, graceMs }: HeartbeatState,
  osd: OsdId,
  nowMs: number,
): number | undefined {
  const peer = peers.get(osd);
  if (peer === undefined || peer.reportedMs === Number.NEGATIVE_INFINITY) return undefined;
  const found = failureOf(peer, graceMs, nowMs);
  // Echoing the peer's own failure back to it would keep both reports alive forever.
  return found?.kind === "reverse" ? undefined : found?.silentMs;
}

type Failure = Pick<FailureReport, "kind" | "silentMs">;

function failureOf(peer: Peer, graceMs: number, nowMs: number): Failure | undefined {
  const { heardMs, dataHeardMs, unreachableMs, isRefusing } = peer;
  if (isRefusing) return failure("refused", nowMs - heardMs);
  if (nowMs - heardMs >= graceMs) return failure("silent", nowMs - heardMs);
  // Measured up to the last answered ping: the peer was running, yet sent no keepalive.
  const dataSilentMs = heardMs - dataHeardMs;
  if (dataSilentMs >= Math.max(graceMs, SILENCE_MS)) return failure("data", dataSilentMs);
  return unreachableMs === undefined ? undefined : failure("reverse", unreachableMs);
}

function failure(kind: FailureKind, silentMs: number): Failure {
  return { kind, silentMs: Math.max(0, Math.floor(silentMs)) };
}

function report(osd: OsdId, peer: Peer, found: Failure, nowMs: number): HeartbeatEffect {
  peer.reportedMs = nowMs;
  return { type: "reportFailure", osd, upFrom: peer.upFrom, ...found };
}
