/** The hosts of one system under BENCH_PROFILE=hosts: network namespaces on a bridge of their own. */
import { execFileSync } from "node:child_process";
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { constants, tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import { Machine } from "../../test/agent/host/machine.ts";
import { NetHosts } from "../../test/harness/cluster/net-hosts.ts";
import { waitFor } from "../../test/harness/cluster/wait.ts";
import { KELP_SCRIPT } from "../../test/harness/kelp-script.ts";
import { selectCases } from "../support/bench.ts";

const SIGNALS = ["SIGINT", "SIGTERM", "SIGHUP"] as const;
/** Links that carry less than this, 10 Mbit/s in total, count as idle. */
const IDLE = { bytes: 250_000, intervalMs: 200 };

export function isHostsProfile(): boolean {
  const { BENCH_PROFILE = "local" } = process.env;
  return selectCases({ local: false, hosts: true }, BENCH_PROFILE, "BENCH_PROFILE").includes(true);
}

let siteCount = 0;

export class Site {
  readonly net: NetHosts;
  readonly directory: string;
  readonly machines: readonly Machine[];

  private constructor(hostCount: number) {
    // The daemons are detached, so Ctrl-C does not reach them.
    for (const signal of SIGNALS) process.on(signal, exitOnSignal);
    this.net = new NetHosts(hostCount, `198.19.${(process.pid + siteCount++) % 250}`);
    this.directory = mkdtempSync(join(tmpdir(), "kelp-hosts-"));
    const options = { root: this.directory, script: KELP_SCRIPT };
    this.machines = this.net.hosts.map(
      (net, index) => new Machine({ ...options, name: `host${index + 1}`, net }),
    );
    // Processes are found by their namespace, so this must run before NetHosts' own listener.
    process.prependListener("exit", this.remove);
  }

  /** Removes the site if `deploy` fails. */
  static async start<T>(hostCount: number, deploy: (site: Site) => Promise<T>): Promise<T> {
    const site = new Site(hostCount);
    try {
      site.limitLinks();
      return await deploy(site);
    } catch (error) {
      site.remove();
      throw error;
    }
  }

  get addresses(): string[] {
    return this.net.hosts.map(({ address }) => address);
  }

  /** Returns every process on the hosts, including the daemons' children. */
  listPids(): number[] {
    return this.machines.flatMap((machine) => machine.listPids());
  }

  /** Limits each host's link in both directions, by default to BENCH_MBIT or not at all. */
  limitLinks(mbit?: number): void {
    const { BENCH_MBIT } = process.env;
    const rate = mbit ?? BENCH_MBIT;
    const qdisc = rate ? `tbf rate ${rate}mbit burst 256k limit 1m` : "noqueue";
    for (const { namespace } of this.net.hosts) {
      execFileSync("tc", `qdisc replace dev ${namespace} root ${qdisc}`.split(" "));
      execFileSync("tc", `-n ${namespace} qdisc replace dev eth0 root ${qdisc}`.split(" "));
    }
  }

  /** Bytes that the hosts have sent to each other and to clients, as received by the bridge. */
  sentBytes(): number {
    const read = (port: string) => readFileSync(`/sys/class/net/${port}/statistics/rx_bytes`);
    return this.net.hosts.reduce((sum, { namespace }) => sum + Number(read(namespace)), 0);
  }

  /** Waits for data that is still queued after the last response, such as resent writes. */
  async drainLinks(): Promise<void> {
    await waitFor("the links are idle", async () => {
      const before = this.sentBytes();
      await delay(IDLE.intervalMs);
      return this.sentBytes() - before < IDLE.bytes;
    });
  }

  readonly remove = (): void => {
    // A process may fork between the listing and the signal.
    while (this.listPids().length > 0) for (const machine of this.machines) machine.kill();
    this.net.remove();
    rmSync(this.directory, { recursive: true, maxRetries: 5 });
    process.off("exit", this.remove);
    for (const signal of SIGNALS) process.off(signal, exitOnSignal);
  };
}

function exitOnSignal(signal: NodeJS.Signals): void {
  process.exit(128 + constants.signals[signal]);
}
