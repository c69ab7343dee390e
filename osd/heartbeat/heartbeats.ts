/**
 * Failure detection between OSDs (invariant C4).
 *
 * An OSD pings each peer's heartbeat port and watches the keepalives on its connection to the
 * peer's data port. It reports a failure of either path to the controller, repeats the report while
 * the failure lasts, and withdraws it afterwards. The controller decides which OSD to mark down.
 */
import { BEAT_MS, nextBeatMs } from "../../cluster/base/clock.ts";
import type { Epoch, OsdId } from "../../cluster/base/ids.ts";
import type { OsdMap } from "../../cluster/map/osd-map.ts";
import type { FailureKind } from "../../cluster/message/osd-report.ts";
import { IDLE_TIMEOUT_MS } from "../../cluster/net/framed-stream.ts";
import type { Tick } from "../../cluster/runtime/core.ts";

export const PING_MS = BEAT_MS;
/**
 * Interval between failure reports. The controller acts on a broken link only after several
 * reports.
 */
export const REPORT_REPEAT_MS = 1_000;
/** Longest normal gap between two acked pings. After a longer one, the peer may have stalled. */
const MAX_PONG_GAP_MS = 2 * PING_MS;

interface Peer {
  readonly upFrom: Epoch;
  /** When the last acked ping was sent. The peer was alive after that time. */
  lastAckedPingAtMs: number;
  /** When bytes last arrived on the data connection. */
  lastDataReceivedAtMs: number;
  /** How long the peer has been unable to reach this OSD, according to its last response. */
  unreachableMs: number | undefined;
  isRefusing: boolean;
  /** When the peer was last reported as failed; -Infinity if no report is outstanding. */
  reportedAtMs: number;
}

export interface HeartbeatState {
  readonly self: OsdId;
  /** The epoch in which this OSD last booted. */
  upFrom: Epoch | undefined;
  graceMs: number;
  readonly peers: Map<OsdId, Peer>;
  nextPingAtMs: number;
}

export type HeartbeatEvent =
  /** `pgPeers` are the OSDs that share a PG with this one. */
  | { readonly type: "mapChanged"; readonly map: OsdMap; readonly pgPeers: ReadonlySet<OsdId> }
  /** A response to the ping sent at `sentAtMs` to incarnation `upFrom`. */
  | {
      readonly type: "pong";
      readonly peer: OsdId;
      readonly upFrom: Epoch;
      readonly sentAtMs: number;
      /** Undefined if there is no data connection. */
      readonly lastDataReceivedAtMs: number | undefined;
      readonly unreachableMs?: number | undefined;
    }
  /** The connection was refused, or a different incarnation responded. */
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
  | { readonly type: "ping"; readonly peer: OsdId; readonly sentAtMs: number }
  | ({ readonly type: "reportFailure" } & FailureReport)
  | { readonly type: "reportAlive"; readonly osd: OsdId; readonly upFrom: Epoch };

export function createHeartbeats(self: OsdId, graceMs: number): HeartbeatState {
  return {
    self,
    upFrom: undefined,
    graceMs,
    peers: new Map(),
    nextPingAtMs: Number.NEGATIVE_INFINITY,
  };
}

export function stepHeartbeats(
  state: HeartbeatState,
  event: HeartbeatEvent,
  nowMs: number,
): HeartbeatEffect[] {
  switch (event.type) {
    case "mapChanged":
      updatePeers(state, event, nowMs);
      return [];
    case "pong":
      return handlePong(state, event, nowMs);
    case "refused":
      return handleConnectionRefused(state, event, nowMs);
    case "graceChanged":
      state.graceMs = event.graceMs;
      return [];
    case "tick":
      return tick(state, event.lateMs, nowMs);
  }
}

/** Updates the set of peers. A new or restarted peer gets a full grace period. */
function updatePeers(
  state: HeartbeatState,
  { map, pgPeers }: { readonly map: OsdMap; readonly pgPeers: ReadonlySet<OsdId> },
  nowMs: number,
): void {
  const { self, peers } = state;
  const ownUpFrom = map.osds.get(self)?.upFrom;
  // Failures observed before this OSD booted again are out of date.
  if (ownUpFrom !== state.upFrom) peers.clear();
  state.upFrom = ownUpFrom;
  const selectedPeers = new Set(heartbeatPeers(map, self, pgPeers));
  for (const id of peers.keys()) if (!selectedPeers.has(id)) peers.delete(id);
  for (const id of selectedPeers) {
    const upFrom = map.osds.get(id)?.upFrom;
    if (upFrom === undefined || peers.get(id)?.upFrom === upFrom) continue;

    peers.set(id, {
      upFrom,
      lastAckedPingAtMs: nowMs,
      lastDataReceivedAtMs: nowMs,
      unreachableMs: undefined,
      isRefusing: false,
      reportedAtMs: Number.NEGATIVE_INFINITY,
    });
  }
}

function handlePong(
  { peers, graceMs }: HeartbeatState,
  pong: HeartbeatEvent & { readonly type: "pong" },
  nowMs: number,
): HeartbeatEffect[] {
  const { peer: osd, upFrom, sentAtMs, lastDataReceivedAtMs = Number.NEGATIVE_INFINITY } = pong;
  const peer = peers.get(osd);
  if (peer?.upFrom !== upFrom) return [];
  // A stalled process is silent on both ports. That time does not count against the data port.
  const stalledMs = Math.max(0, sentAtMs - peer.lastAckedPingAtMs - MAX_PONG_GAP_MS);
  peer.lastDataReceivedAtMs = Math.max(peer.lastDataReceivedAtMs + stalledMs, lastDataReceivedAtMs);
  peer.lastAckedPingAtMs = Math.max(peer.lastAckedPingAtMs, sentAtMs);
  peer.unreachableMs = pong.unreachableMs;
  peer.isRefusing = false;
  if (peer.reportedAtMs === Number.NEGATIVE_INFINITY) return [];
  if (detectFailure(peer, graceMs, nowMs) !== undefined) return [];
  peer.reportedAtMs = Number.NEGATIVE_INFINITY;
  return [{ type: "reportAlive", osd, upFrom: peer.upFrom }];
}

/**
 * Reports a refused connection immediately, unless it concerns an earlier incarnation of the peer.
 */
function handleConnectionRefused(
  { peers }: HeartbeatState,
  { peer: osd, upFrom }: HeartbeatEvent & { readonly type: "refused" },
  nowMs: number,
): HeartbeatEffect[] {
  const peer = peers.get(osd);
  if (peer?.upFrom !== upFrom || peer.isRefusing) return [];
  peer.isRefusing = true;
  return [report(osd, peer, failure("refused", nowMs - peer.lastAckedPingAtMs), nowMs)];
}

function tick(state: HeartbeatState, lateMs: number, nowMs: number): HeartbeatEffect[] {
  const effects: HeartbeatEffect[] = [];
  for (const [osd, peer] of state.peers) {
    // This process was stalled, so responses may be waiting in its queue (invariant R6).
    peer.lastAckedPingAtMs += lateMs;
    peer.lastDataReceivedAtMs += lateMs;
    const detectedFailure = detectFailure(peer, state.graceMs, nowMs);
    if (detectedFailure !== undefined && nowMs - peer.reportedAtMs >= REPORT_REPEAT_MS) {
      effects.push(report(osd, peer, detectedFailure, nowMs));
    }
  }
  if (nowMs < state.nextPingAtMs) return effects;
  state.nextPingAtMs = nextBeatMs(nowMs);
  for (const peer of state.peers.keys()) effects.push({ type: "ping", peer, sentAtMs: nowMs });
  return effects;
}

/**
 * Returns the time before which a tick would do nothing. Ticks resume when a peer has been silent
 * for half of the grace period, so that a stall of this process is noticed in time (invariant R6).
 */
export function idleUntilMs({ peers, graceMs, nextPingAtMs }: HeartbeatState): number {
  let untilMs = nextPingAtMs;
  for (const peer of peers.values()) {
    const suspectAtMs = peer.lastAckedPingAtMs + graceMs / 2;
    if (detectFailure(peer, graceMs, suspectAtMs) !== undefined) return Number.NEGATIVE_INFINITY;
    untilMs = Math.min(untilMs, suspectAtMs);
  }
  return untilMs;
}

/**
 * Returns how long this OSD has been unable to reach a peer, or undefined if it can. The value is
 * sent in ping responses, and the peer reports it to the controller as a "reverse" failure. This is
 * needed because an OSD that cannot open connections cannot reach the controller either.
 */
export function unreachableDurationMs(
  { peers, graceMs }: HeartbeatState,
  osd: OsdId,
  nowMs: number,
): number | undefined {
  const peer = peers.get(osd);
  if (peer === undefined || peer.reportedAtMs === Number.NEGATIVE_INFINITY) return undefined;
  const detectedFailure = detectFailure(peer, graceMs, nowMs);
  // Echoing the peer's own failure back to it would keep both reports alive forever.
  return detectedFailure?.kind === "reverse" ? undefined : detectedFailure?.silentMs;
}

type Failure = Pick<FailureReport, "kind" | "silentMs">;

function detectFailure(peer: Peer, graceMs: number, nowMs: number): Failure | undefined {
  const { lastAckedPingAtMs, lastDataReceivedAtMs, unreachableMs, isRefusing } = peer;
  if (isRefusing) return failure("refused", nowMs - lastAckedPingAtMs);
  if (nowMs - lastAckedPingAtMs >= graceMs) return failure("silent", nowMs - lastAckedPingAtMs);
  // Data port silence is measured only up to the last acked ping, when the peer was known to be
  // running.
  const dataSilentMs = lastAckedPingAtMs - lastDataReceivedAtMs;
  if (dataSilentMs >= Math.max(graceMs, IDLE_TIMEOUT_MS)) return failure("data", dataSilentMs);
  return unreachableMs === undefined ? undefined : failure("reverse", unreachableMs);
}

function failure(kind: FailureKind, silentMs: number): Failure {
  return { kind, silentMs: Math.max(0, Math.floor(silentMs)) };
}

function report(osd: OsdId, peer: Peer, detectedFailure: Failure, nowMs: number): HeartbeatEffect {
  peer.reportedAtMs = nowMs;
  return { type: "reportFailure", osd, upFrom: peer.upFrom, ...detectedFailure };
}

/** Number of other hosts that ping each OSD, if the cluster has that many. */
export const PINGING_HOSTS = 5;
/** Number of OSDs on the same host that ping each OSD. */
export const SAME_HOST_PEERS = 2;
/** Maximum PG peers to ping. A large cluster gives each OSD hundreds of them. */
export const MAX_PG_PEERS = 64;

/**
 * Selects an OSD's heartbeat peers.
 *
 * An OSD pings the OSDs that it shares PGs with. In addition, hosts form a ring in which the i-th
 * OSD of a host is pinged by the i-th OSD (modulo host size) of each of the next few hosts. Every
 * OSD is therefore monitored from several hosts, even if it has no PGs.
 */
export function heartbeatPeers(map: OsdMap, self: OsdId, pgPeers: ReadonlySet<OsdId>): OsdId[] {
  const byHost = groupUpOsdsByHost(map, self);
  const hosts = [...byHost.keys()].sort();
  const ownHost = map.osds.get(self)?.host ?? "";
  const sameHost = byHost.get(ownHost) ?? [];
  const ownIndex = sameHost.indexOf(self);
  const peers = new Set<OsdId>();
  for (let distance = 1; distance <= Math.min(PINGING_HOSTS, hosts.length - 1); distance++) {
    const host = hosts[(hosts.indexOf(ownHost) - distance + hosts.length) % hosts.length] ?? "";
    for (const [index, id] of (byHost.get(host) ?? []).entries()) {
      if (index % sameHost.length === ownIndex) peers.add(id);
    }
  }
  for (let step = 1; step <= Math.min(SAME_HOST_PEERS, sameHost.length - 1); step++) {
    peers.add(sameHost[(ownIndex + step) % sameHost.length] as OsdId);
  }
  const shared = [...pgPeers].filter((id) => id !== self && map.osds.get(id)?.up === true);
  for (const id of shared.slice(0, MAX_PG_PEERS)) peers.add(id);
  return [...peers].sort((left, right) => left - right);
}

/** Groups the OSDs that are up by host. Always includes `self`. */
function groupUpOsdsByHost({ osds }: OsdMap, self: OsdId): Map<string, OsdId[]> {
  const byHost = new Map<string, OsdId[]>();
  for (const [id, { up, host }] of osds) {
    if (!up && id !== self) continue;
    const ids = byHost.get(host);
    if (ids === undefined) byHost.set(host, [id]);
    else ids.push(id);
  }
  for (const ids of byHost.values()) ids.sort((left, right) => left - right);
  return byHost;
}
