/**
 * Decides whether a host can serve the clients of the floating address (invariant N13).
 *
 * A fault is a reason that it cannot. Each kind of fault has a grace period, so that a short
 * interruption does not move the address. A grace period is an AdaptiveTimeout: it grows after a
 * fault that was slow to clear, and shrinks again over time.
 */
import { connect } from "node:net";
import { AdaptiveTimeout } from "../../cluster/base/adaptive-timeout.ts";
import { withDeadline } from "../../cluster/base/clock.ts";
import type { OsdMap } from "../../cluster/map/osd-map.ts";
import { parseAddress } from "../../cluster/net/address.ts";
import { realClock } from "../../cluster/runtime/real-clock.ts";

/** Minimum grace period for a lost quorum. It covers a monitor election. */
export const QUORUM_GRACE_MS = 10_000;
/** Minimum grace period for a fault that may be the restart of one of this host's daemons. */
export const DAEMON_GRACE_MS = 3_000;
/** Minimum grace period for unreachable OSDs. It covers the time until they are marked down. */
export const MARK_DOWN_GRACE_MS = 15_000;
const PROBE_TIMEOUT_MS = 2_000;
/** A probe delays the renewal of the keeper's lease, so keep this well below LEASE_MS. */
const MAX_PROBE_TIMEOUT_MS = 8_000;
const MAX_GRACE_MS = 60_000;
const MAX_PROBED_HOSTS = 8;

export interface HostView {
  readonly host: string;
  readonly hasQuorum: boolean;
  /** The agent's session timeout, which is longer while the monitors are slow. */
  readonly sessionTimeoutMs: number;
  /** The address of the host's gateway, if it is registered. */
  readonly gateway: string | undefined;
  /** Undefined until the map has been read. No OSDs are probed until then. */
  readonly map: Pick<OsdMap, "osds"> | undefined;
}

export interface Fault {
  readonly text: string;
  /** False while the fault may still be part of an ordinary election or restart. */
  readonly isLasting: boolean;
}

export class Eligibility {
  readonly #nowMs: () => number;
  readonly #probe: typeof probePort;
  readonly #probeTimeout = new AdaptiveTimeout(PROBE_TIMEOUT_MS, MAX_PROBE_TIMEOUT_MS);
  readonly #quorumGrace = new AdaptiveTimeout(QUORUM_GRACE_MS, MAX_GRACE_MS);
  readonly #daemonGrace = new AdaptiveTimeout(DAEMON_GRACE_MS, MAX_GRACE_MS);
  readonly #markDownGrace = new AdaptiveTimeout(MARK_DOWN_GRACE_MS, MAX_GRACE_MS);
  /** The faults that the previous call found, by description. */
  readonly #faults = new Map<string, { sinceMs: number; grace: AdaptiveTimeout }>();

  constructor(nowMs: () => number, probe = probePort) {
    this.#nowMs = nowMs;
    this.#probe = probe;
  }

  /**
   * Probes the host, and returns its gravest fault, or undefined if it is healthy. Call this
   * regularly: each call also records which faults have begun and ended, and adjusts the grace
   * periods.
   */
  async findFault(view: HostView): Promise<Fault | undefined> {
    const { host, hasQuorum, sessionTimeoutMs, gateway, map } = view;
    const osds = [...(map?.osds.values() ?? [])];
    const upByHost = new Map(osds.filter(({ up }) => up).map((osd) => [osd.host, osd.address]));
    // If this host has an up OSD, assume that it reaches the others, because the controller marks
    // one end of a broken link down. Otherwise probe one up OSD on each of several other hosts.
    const targets = upByHost.has(host) ? [] : [...upByHost.values()].slice(0, MAX_PROBED_HOSTS);
    const [hasGateway, ...reached] = await Promise.all([
      gateway !== undefined && this.#canReach(gateway, "end"),
      ...targets.map((address) => this.#canReach(address, "connect")),
    ]);
    // Maps the description of each current fault to its grace period.
    const graces = new Map<string, AdaptiveTimeout>();
    if (!hasQuorum) graces.set("it cannot reach the monitor quorum", this.#quorumGrace);
    if (!hasGateway) graces.set("its gateway is not serving", this.#daemonGrace);
    if (reached.includes(false)) {
      // OSDs are probed only if none of this host's own is up. If it has any, they are all down,
      // which suggests that this host is the one that is cut off: use the short grace period.
      // Otherwise the probed host may have died, and needs time to be marked down.
      const hasOwnOsds = osds.some((osd) => osd.host === host);
      graces.set("it cannot reach the OSDs", hasOwnOsds ? this.#daemonGrace : this.#markDownGrace);
    }
    const nowMs = this.#nowMs();
    // A reconnection may take a whole session timeout, so let the quorum's grace period grow to
    // that length. `observe` doubles a timeout if the delay exceeds half of it, so passing half of
    // the session timeout doubles the grace period whenever it is the shorter of the two.
    if (hasQuorum) this.#quorumGrace.observe(sessionTimeoutMs / 2, nowMs);
    return this.#trackFaults(graces, nowMs);
  }

  /**
   * Records when each fault began and how long the ended ones took. Returns the first lasting
   * fault, or else the first fault.
   */
  #trackFaults(graces: ReadonlyMap<string, AdaptiveTimeout>, nowMs: number): Fault | undefined {
    for (const [text, { sinceMs, grace }] of this.#faults) {
      if (graces.has(text)) continue;
      grace.observe(nowMs - sinceMs, nowMs);
      this.#faults.delete(text);
    }
    const faults: Fault[] = [];
    for (const [text, grace] of graces) {
      const sinceMs = this.#faults.get(text)?.sinceMs ?? nowMs;
      this.#faults.set(text, { sinceMs, grace });
      faults.push({ text, isLasting: nowMs - sinceMs >= grace.currentMs(nowMs) });
    }
    return faults.find(({ isLasting }) => isLasting) ?? faults[0];
  }

  /**
   * Returns false if the probe fails or times out. A probe that has timed out keeps running, so
   * that a late success can lengthen the timeout of later probes.
   */
  async #canReach(...target: Parameters<typeof probePort>): Promise<boolean> {
    const startMs = this.#nowMs();
    const probe = this.#probe(...target).then((isOpen) => {
      if (isOpen) this.#probeTimeout.observe(this.#nowMs() - startMs, this.#nowMs());
      return isOpen;
    });
    return (await withDeadline(probe, this.#probeTimeout.currentMs(startMs), realClock)) ?? false;
  }
}

/**
 * Connects, closes the sending side, and returns whether the socket then emits `event`.
 *
 * "connect" proves only that the host is reachable and the port is open, because the kernel accepts
 * connections even for a hung process. "end" also proves that the server process is running,
 * because the process itself must close its side.
 */
function probePort(address: string, event: "connect" | "end"): Promise<boolean> {
  return new Promise<boolean>((resolve, reject) => {
    // A daemon's registration may list several addresses, separated by commas.
    const [firstAddress = ""] = address.split(",", 1);
    const socket = connect(parseAddress(firstAddress));
    socket.setTimeout(MAX_PROBE_TIMEOUT_MS, () => socket.destroy(new Error("timed out")));
    socket.on("error", reject).on(event, () => resolve(true));
    // Discard any response: a socket emits "end" only after its data has been read.
    socket.end().resume();
  }).catch(() => false);
}
