/** Runs client.py with boto3, libnbd and the NFS and iSCSI clients of User-Mode Linux kernels. */
import { copyFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { Daemon } from "../../harness/cluster/daemon.ts";
import type { NetHost } from "../../harness/cluster/net-hosts.ts";
import { type LinuxGuest, prepareBoot } from "../../interop/vm/linux-guest.ts";

const WAIT = { timeoutMs: 240_000, intervalMs: 100 };
/** The number of S3 writers. The other clients have one. */
const WRITES_IN_FLIGHT = 3;

export interface ClientOptions {
  /** The working directory. It has `hosts`, and the NBD credential `hypervisor1`. */
  readonly directory: string;
  readonly net: NetHost;
  /** The kernel takes over this host's address. */
  readonly guestNet: NetHost;
  /** Shell commands that configure the AWS SDKs. */
  readonly environment: string;
  /** Mounts the file system on ./shared. */
  readonly mountCommand: string;
  readonly nbdHosts: readonly string[];
}

export class Clients {
  readonly #directory: string;
  readonly #processes = new Map<string, Daemon>();
  readonly #reported = new Set<string>();

  constructor({ directory, net, guestNet, environment, mountCommand, nbdHosts }: ClientOptions) {
    this.#directory = directory;
    copyFileSync("test/campaigns/story/client.py", join(directory, "client.py"));
    const client = "/usr/bin/python3 client.py";
    const init = `#!/bin/sh -e
      export PATH=/usr/sbin:/usr/bin
      mount -t proc none /proc; mount -t tmpfs none /run
      mkdir /run/lib /run/shared; ln -s /usr/lib/uml/modules /run/lib; modprobe -d /run nfsv4
      ip address add ${guestNet.address}/24 dev vec0; ip link set vec0 up
      cd /run; ${mountCommand.replace("sudo ", "")}
      cd ${directory}; ${client} nfs /run/shared; sleep 60`;
    const boot = `for old in tap0 br0; do ip link del $old 2>/dev/null || true; done
      ip address flush eth0; ip tuntap add tap0 mode tap; ip link add br0 up type bridge
      for port in eth0 tap0; do ip link set $port master br0 up; done
      ${prepareBoot(directory, init, "tap0", 256)}`;
    this.#start("S3", net, `${environment}\n${client} s3`);
    this.#start("NBD", net, `${client} nbd hypervisor1 ${nbdHosts.join(" ")}`);
    this.#start("NFS", guestNet, boot);
  }

  /** Adds a client for the multipath device of `guest`. */
  async addIscsi(guest: LinuxGuest): Promise<void> {
    await guest.run("dmesg --console-off");
    await guest.run(`cd ${this.#directory}; python3 client.py iscsi /dev/dm-0 &>/dev/console &`);
    this.#processes.set("iSCSI", guest.kernel);
  }

  /** Waits until every client has completed a new write, and returns the seconds that each took. */
  async waitForWrites(): Promise<string> {
    const startMs = performance.now();
    const waits = [...this.#processes].map(async ([name, child]) => {
      const count = () => child.stdout.match(/^wrote/gm)?.length ?? 0;
      const before = count();
      const inFlight = name === "S3" ? WRITES_IN_FLIGHT : 1;
      await child.until(`${name} writes`, () => count() > before + inFlight, WAIT);
      return `${name} ${((performance.now() - startMs) / 1_000).toFixed(1)} s`;
    });
    return (await Promise.all(waits)).join(", ");
  }

  /** Returns the writes that have failed, after the client's retries, since the previous call. */
  takeFailures(): string[] {
    return this.#takeLines(/^failed.*/gm);
  }

  /** Returns the writes that took five seconds or more since the previous call. */
  takeSlowWrites(): string[] {
    return this.#takeLines(/^wrote \d+ in (?:[5-9]|\d{2,})\.\d/gm);
  }

  /** Stops writing. Rejects unless every acknowledged write reads back. */
  async verify(): Promise<string> {
    writeFileSync(join(this.#directory, "stop"), "");
    for (const [name, child] of this.#processes)
      await child.until(`${name} has verified`, () => /^verified \d+\s/m.test(child.stdout), WAIT);
    return this.#takeLines(/^verified \d+/gm).join(", ");
  }

  /** Kills the clients. Their successors also verify the writes that these have completed. */
  async handOver(): Promise<void> {
    await this.close();
    for (const [name, { stdout }] of this.#processes) {
      const numbers = stdout.match(/(?<=^wrote )\d+(?= )/gm) ?? [];
      writeFileSync(
        join(this.#directory, `${name.toLowerCase()}.acknowledged`),
        numbers.join("\n"),
      );
    }
  }

  async close(): Promise<void> {
    for (const child of this.#processes.values()) await child.kill();
  }

  #takeLines(pattern: RegExp): string[] {
    const lines = [...this.#processes]
      .flatMap(
        ([name, { stdout }]) => stdout.match(pattern)?.map((line) => `${name} ${line}`) ?? [],
      )
      .filter((line) => !this.#reported.has(line));
    for (const line of lines) this.#reported.add(line);
    return lines;
  }

  #start(name: string, { namespace }: NetHost, script: string): void {
    const isolate = ["unshare", "--mount-proc", "--pid", "--kill-child"];
    const shell = ["env", "-i", "PATH=/usr/sbin:/usr/bin", `HOME=${this.#directory}`, "sh", "-ec"];
    const setUp = `cd; mount --bind hosts /etc/hosts\n`;
    this.#processes.set(name, new Daemon([...isolate, ...shell, setUp + script], { namespace }));
  }
}
