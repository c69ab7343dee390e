/**
 * Protection of the peer port when no cluster key is configured. Connections from addresses that do
 * not belong to a member are closed before any data is read.
 */

import { lookup } from "node:dns/promises";
import type { Clock } from "../../cluster/base/clock.ts";
import type { Log } from "../../cluster/base/log.ts";
import { parseAddress } from "../../cluster/net/address.ts";
import type { ByteStream, StreamNetwork } from "../../cluster/net/stream.ts";

/** How long a lookup is reused. A member may move, and another host may then get its address. */
const LOOKUP_TTL_MS = 5_000;

export class KnownHosts {
  readonly #hosts: readonly string[];
  readonly #clock: Pick<Clock, "nowMs">;
  /** The addresses of each member's name. */
  #addresses = new Map<string, readonly string[]>();
  #lookedUpAtMs = Number.NEGATIVE_INFINITY;
  /** The latest lookup, shared by concurrent callers. */
  #lookup: Promise<void> | undefined;

  constructor(hosts: readonly string[], clock: Pick<Clock, "nowMs">) {
    this.#hosts = hosts;
    this.#clock = clock;
  }

  async has(host: string): Promise<boolean> {
    const nowMs = this.#clock.nowMs();
    if (nowMs - this.#lookedUpAtMs >= LOOKUP_TTL_MS) {
      this.#lookedUpAtMs = nowMs;
      this.#lookup = this.#lookUp();
    }
    await this.#lookup;
    return [...this.#addresses.values()].some((each) => each.includes(normalizeHost(host)));
  }

  async #lookUp(): Promise<void> {
    const found = this.#hosts.map(
      async (name) => [name, (await resolveHost(name)) ?? this.#addresses.get(name) ?? []] as const,
    );
    this.#addresses = new Map(await Promise.all(found));
  }
}

/** Wraps a network so that it rejects incoming connections from unknown hosts. */
export function restrictToKnownHosts(
  network: StreamNetwork,
  { knownHosts, log }: { readonly knownHosts: Pick<KnownHosts, "has">; readonly log: Log },
): StreamNetwork {
  const reject = (stream: ByteStream, host: string): void => {
    stream.destroy();
    log.warn("rejected a peer connection from an address that is not a member's", { host });
  };
  return {
    connect: (address, signal) => network.connect(address, signal),
    listen: (address, accept) =>
      network.listen(address, (stream) => {
        const { host } = parseAddress(stream.remoteAddress);
        knownHosts.has(host).then(
          (isKnown) => (isKnown ? accept(stream) : reject(stream, host)),
          () => reject(stream, host),
        );
      }),
  };
}

/** Returns undefined if DNS is unavailable, which must not cut a monitor off from its peers. */
async function resolveHost(host: string): Promise<string[] | undefined> {
  try {
    const found = await lookup(host, { all: true });
    return found.map(({ address }) => normalizeHost(address));
  } catch (error) {
    return (error as NodeJS.ErrnoException).code === "ENOTFOUND" ? [] : undefined;
  }
}

/** Converts an IPv4-mapped IPv6 address to IPv4. */
function normalizeHost(host: string): string {
  return host.startsWith("::ffff:") ? host.slice("::ffff:".length) : host;
}
