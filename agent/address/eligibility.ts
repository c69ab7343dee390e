/** Decides whether a host can serve the clients of the floating address. */
import { connect } from "node:net";
import { AdaptiveTimeout } from "../../cluster/base/adaptive-timeout.ts";
import { withDeadline } from "../../cluster/base/clock.ts";
import type { OsdMap } from "../../cluster/map/osd-map.ts";
import { parseAddress } from "../../cluster/net/address.ts";
import { realClock } from "../../cluster/runtime/real-clock.ts";

/** Covers a monitor election. */
export const QUORUM_GRACE_MS = 10_000;
/** Covers the restart of a daemon that has crashed. */
export const DAEMON_GRACE_MS = 3_000;
/** Covers the time until the OSDs of a dead host are marked down. */
export const MARK_DOWN_GRACE_MS = 15_000;
const PROBE_TIMEOUT_MS = 2_000;
/** A probe delays the renewal of the keeper's lease, so it must end well within that. */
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
  readonly #faults = new Map<string, { sinceMs: number; grace: AdaptiveTimeout }>();

  constructor(nowMs: () => number, probe = probePort) {
    this.#nowMs = nowMs;
    this.#probe = probe;
  }

  async findFault(view: HostView): Promise<Fault | undefined> {
    const { host, hasQuorum, sessionTimeoutMs, gateway, map } = view;
    const osds = [...(map?.osds.values() ?? [])];
    const upByHost = new Map(osds.filter(({ up }) => up).map((osd) => [osd.host, osd.address]));
    // The controller marks one end of a broken link down, so a host with an up OSD reaches the others.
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
      const isMarkedDown = osds.some((osd) => osd.host === host);
      graces.set(
        "it cannot reach the OSDs",
        isMarkedDown ? this.#daemonGrace : this.#markDownGrace,
      );
    }
    const nowMs = this.#nowMs();
    // A reconnection may take as long as the session lasts.
    if (hasQuorum) this.#quorumGrace.observe(sessionTimeoutMs / 2, nowMs);
    return this.#trackFaults(graces, nowMs);
  }

  /** Records when each fault began and how long the ended ones took. Returns the gravest fault. */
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

  /** The probe outlives its timeout, because a late response shows that the timeout is too short. */
  async #canReach(...target: Parameters<typeof probePort>): Promise<boolean> {
    const startMs = this.#nowMs();
    const probe = this.#probe(...target).then((isOpen) => {
      if (isOpen) this.#probeTimeout.observe(this.#nowMs() - startMs, this.#nowMs());
      return isOpen;
    });
    return (await withDeadline(probe, this.#probeTimeout.currentMs(startMs), realClock)) ?? false;
  }
}

/** Opens a connection and closes it. The kernel causes "connect", but only a running server "end". */
function probePort(address: string, event: "connect" | "end"): Promise<boolean> {
  return new Promise<boolean>((resolve, reject) => {
    const socket = connect(parseAddress(address.split(",", 1).join()));
    socket.setTimeout(MAX_PROBE_TIMEOUT_MS, () => socket.destroy(new Error("timed out")));
    socket.on("error", reject).on(event, () => resolve(true));
    socket.end().resume();
  }).catch(() => false);
}
