/** Decides whether a host can serve the clients of the floating address. */
import { connect } from "node:net";
import type { OsdMap } from "../../cluster/map/osd-map.ts";
import { parseAddress } from "../../cluster/net/tcp.ts";

/** Covers a monitor election. */
export const QUORUM_GRACE_MS = 10_000;
/** Covers the restart of a daemon that has crashed. */
export const DAEMON_GRACE_MS = 3_000;
/** Covers the time until the OSDs of a dead host are marked down. */
export const MARK_DOWN_GRACE_MS = 15_000;
const PROBE_TIMEOUT_MS = 2_000;
const MAX_PROBED_HOSTS = 8;

export interface HostView {
  readonly host: string;
  readonly hasQuorum: boolean;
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
  #firstSeenMs = new Map<string, number>();

  constructor(nowMs: () => number, probe = probePort) {
    this.#nowMs = nowMs;
    this.#probe = probe;
  }

  async findFault({ host, hasQuorum, gateway, map }: HostView): Promise<Fault | undefined> {
    const osds = [...(map?.osds.values() ?? [])];
    const upByHost = new Map(osds.filter(({ up }) => up).map((osd) => [osd.host, osd.address]));
    // The controller marks one end of a broken link down, so a host with an up OSD reaches the others.
    const targets = upByHost.has(host) ? [] : [...upByHost.values()].slice(0, MAX_PROBED_HOSTS);
    const [hasGateway, ...reached] = await Promise.all([
      gateway !== undefined && this.#probe(gateway, "end"),
      ...targets.map((address) => this.#probe(address, "connect")),
    ]);
    const gracesMs = new Map<string, number>();
    if (!hasQuorum) gracesMs.set("it cannot reach the monitor quorum", QUORUM_GRACE_MS);
    if (!hasGateway) gracesMs.set("its gateway is not serving", DAEMON_GRACE_MS);
    if (reached.includes(false)) {
      const isMarkedDown = osds.some((osd) => osd.host === host);
      gracesMs.set("it cannot reach the OSDs", isMarkedDown ? DAEMON_GRACE_MS : MARK_DOWN_GRACE_MS);
    }
    const [nowMs, before] = [this.#nowMs(), this.#firstSeenMs];
    this.#firstSeenMs = new Map();
    const faults = Array.from(gracesMs, ([text, graceMs]) => {
      const sinceMs = before.get(text) ?? nowMs;
      this.#firstSeenMs.set(text, sinceMs);
      return { text, isLasting: nowMs - sinceMs >= graceMs };
    });
    return faults.find(({ isLasting }) => isLasting) ?? faults[0];
  }
}

/** Opens a connection and closes it. The kernel causes "connect", but only a running server "end". */
function probePort(address: string, event: "connect" | "end"): Promise<boolean> {
  return new Promise<boolean>((resolve, reject) => {
    const socket = connect(parseAddress(address.split(",", 1).join()));
    socket.setTimeout(PROBE_TIMEOUT_MS, () => socket.destroy(new Error("timed out")));
    socket.on("error", reject).on(event, () => resolve(true));
    socket.end().resume();
  }).catch(() => false);
}
