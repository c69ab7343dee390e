/**
 * Simulates hosts with network namespaces on one bridge, to which the test process is also
 * attached. Requires root and iproute2. Partitions drop packets silently.
 */
import { spawnSync } from "node:child_process";
import { assertDefined } from "../../../cluster/base/assert.ts";

const DEVICE = "eth0";
/** An unused MAC address; packets sent to it are dropped. */
const BLACKHOLE_MAC = "02:00:00:00:00:01";
/** Otherwise the bridge borrows the address of a port, and changes it when that host disconnects. */
const BRIDGE_MAC = "02:00:00:00:00:02";

export class NetHost {
  readonly namespace: string;
  address: string;
  readonly #bridge: string;

  /** The bridge port of the host has the same name as its namespace. */
  constructor(namespace: string, address: string, bridge: string) {
    this.namespace = namespace;
    this.address = address;
    this.#bridge = bridge;
  }

  disconnect(): void {
    ip("link", "set", this.namespace, "nomaster");
  }

  reconnect(): void {
    ip("link", "set", this.namespace, "master", this.#bridge);
  }

  /** Removes the addresses that programs have added, as a reboot does. */
  resetAddresses(): void {
    ip("-n", this.namespace, "-4", "address", "flush", "dev", DEVICE);
    ip("-n", this.namespace, "address", "add", `${this.address}/24`, "dev", DEVICE);
  }

  changeAddress(address: string): void {
    this.address = address;
    this.resetAddresses();
  }

  /** Drops packets to the other host. Packets from it still arrive. */
  blockTrafficTo({ address }: NetHost): void {
    const entry = [address, "lladdr", BLACKHOLE_MAC, "nud", "permanent", "dev", DEVICE];
    ip("-n", this.namespace, "neigh", "replace", ...entry);
  }

  /** Replaces the iptables rules of this namespace. Each rule begins with its chain. */
  setFirewall(rules: readonly string[]): void {
    for (const command of ["-F", ...rules.map((rule) => `-A ${rule}`)]) {
      ip("netns", "exec", this.namespace, "iptables", "-w", ...command.split(" "));
    }
  }

  unblockTrafficTo({ address }: NetHost): void {
    ip("-n", this.namespace, "neigh", "del", address, "dev", DEVICE);
  }
}

/** The kernel deletes interfaces asynchronously, so names are never reused. */
let count = 0;

export class NetHosts {
  readonly hosts: readonly NetHost[];
  readonly bridge = `kelp${process.pid}${String.fromCharCode(97 + (count++ % 26))}`;
  readonly #subnet: string;

  /** The default subnet is in the non-routed benchmarking range (RFC 2544). */
  constructor(count: number, subnet = `198.18.${process.pid % 250}`) {
    this.#subnet = subnet;
    process.once("exit", this.remove);
    try {
      ip("link", "add", this.bridge, "address", BRIDGE_MAC, "type", "bridge");
      ip("address", "add", `${this.#subnet}.254/24`, "dev", this.bridge);
      ip("link", "set", this.bridge, "up");
      this.hosts = Array.from({ length: count }, (_, index) => this.#add(index + 1));
    } catch (error) {
      this.remove();
      throw error;
    }
  }

  /** Returns an address of the subnet. The test process has number 254. */
  ipOf(number: number): string {
    return `${this.#subnet}.${number}`;
  }

  host(number: number): NetHost {
    return assertDefined(this.hosts[number - 1], `host ${number}`);
  }

  /** Adds an address to the bridge, on which a relay for the host can listen. */
  addressFor(number: number): string {
    const address = `${this.#subnet}.${100 + number}`;
    ip("address", "add", `${address}/24`, "dev", this.bridge);
    return address;
  }

  /** Deletes the namespaces and the bridge. Safe after a partial setup. */
  readonly remove = (): void => {
    process.off("exit", this.remove);
    for (const name of namespaces().filter((each) => each.startsWith(`${this.bridge}-`))) {
      // Closing sockets keep a namespace alive for minutes. If its port vanished only then,
      // the Chromium of a later test would abort its requests with ERR_NETWORK_CHANGED.
      spawnSync("ip", ["link", "del", name]);
      spawnSync("ip", ["netns", "del", name]);
    }
    spawnSync("ip", ["link", "del", this.bridge]);
  };

  #add(number: number): NetHost {
    const namespace = `${this.bridge}-${number}`;
    const address = `${this.#subnet}.${number}`;
    const peer = ["peer", "name", DEVICE, "netns", namespace];
    ip("netns", "add", namespace);
    ip("link", "add", namespace, "type", "veth", ...peer);
    ip("link", "set", namespace, "master", this.bridge, "up");
    ip("-n", namespace, "address", "add", `${address}/24`, "dev", DEVICE);
    ip("-n", namespace, "link", "set", DEVICE, "up");
    ip("-n", namespace, "link", "set", "lo", "up");
    return new NetHost(namespace, address, this.bridge);
  }
}

/** Returns why namespaces are unavailable, or undefined if they work. */
export function checkNamespaceSupport(): string | undefined {
  if (process.getuid?.() !== 0) return "needs root";
  try {
    new NetHosts(1).remove();
    return undefined;
  } catch (error) {
    return error instanceof Error ? error.message : String(error);
  }
}

function namespaces(): string[] {
  const { stdout } = spawnSync("ip", ["netns", "list"], { encoding: "utf8" });
  return (stdout ?? "").split("\n").map((line) => line.split(" ", 1)[0] ?? "");
}

function ip(...args: readonly string[]): void {
  const { status, stderr, error } = spawnSync("ip", args, { encoding: "utf8" });
  if (status === 0) return;
  throw new Error(`ip ${args.join(" ")}: ${error?.message ?? stderr.trim()}`, { cause: error });
}
