/**
 * Derives the time from the wall clocks of several hosts, so that one wrong clock cannot make data
 * expire (invariant G20).
 *
 * Heartbeat and lease responses carry the peer's wall clock. A reading advances with the local
 * monotonic clock, so a step of the local wall clock is outvoted at once, and the reading of a host
 * that has failed stays usable.
 */
import { type Clock, MAX_CLOCK_SKEW_MS } from "../../cluster/base/clock.ts";
import type { OsdId } from "../../cluster/base/ids.ts";
import type { OsdMap } from "../../cluster/map/osd-map.ts";
import type { ClusterTime } from "../class/object-class.ts";

/** Only the hosts that responded most recently count. */
const MAX_OTHER_HOSTS = 4;

export class ClusterClock {
  readonly #clock: Pick<Clock, "nowMs" | "wallMs">;
  readonly #host: string;
  /** Each host's wall clock minus the local monotonic clock, oldest reading first. */
  readonly #offsets = new Map<string, number>();
  /** The host of each OSD on another host, whether it is up or down. */
  readonly #remoteHosts = new Map<OsdId, string>();

  constructor(clock: Pick<Clock, "nowMs" | "wallMs">, host: string) {
    this.#clock = clock;
    this.#host = host;
  }

  setMap({ osds }: Pick<OsdMap, "osds">): void {
    this.#remoteHosts.clear();
    for (const [osd, { host, born, destroyed }] of osds) {
      if (born > 0 && !destroyed && host !== this.#host) this.#remoteHosts.set(osd, host);
    }
    const hosts = new Set(this.#remoteHosts.values());
    for (const host of this.#offsets.keys()) if (!hosts.has(host)) this.#offsets.delete(host);
  }

  /** A delayed response makes the peer's clock look slow, which can only postpone an expiry. */
  recordReading(osd: OsdId, wallMs: number): void {
    const host = this.#remoteHosts.get(osd);
    if (host === undefined) return;
    this.#offsets.delete(host);
    this.#offsets.set(host, wallMs - this.#clock.nowMs());
    const [oldest = host] = this.#offsets.keys();
    if (this.#offsets.size > MAX_OTHER_HOSTS) this.#offsets.delete(oldest);
  }

  /** Returns the median of the clocks. An even number of clocks has a lower and an upper median. */
  read(): ClusterTime {
    const ownMs = Math.floor(this.#clock.wallMs());
    const nowMs = this.#clock.nowMs();
    const times = [ownMs];
    for (const offsetMs of this.#offsets.values()) times.push(Math.floor(nowMs + offsetMs));
    times.sort((left, right) => left - right);
    const lowerMs = times[(times.length - 1) >> 1] ?? ownMs;
    const upperMs = times[times.length >> 1] ?? ownMs;
    // Readings jitter with the network's latency, so timestamps prefer a plausible local clock.
    const wallMs = Math.abs(upperMs - ownMs) <= MAX_CLOCK_SKEW_MS ? ownMs : upperMs;
    const isConfirmed = times.length > 1 || this.#remoteHosts.size === 0;
    return { wallMs, earliestMs: Math.min(lowerMs, wallMs), isConfirmed };
  }
}
