/** Three servers, their clients, and an operator who knows only the commands in the guides. */
import { mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect, vi } from "vitest";
import { assertDefined } from "../../../cluster/base/assert.ts";
import { NetHosts } from "../../harness/cluster/net-hosts.ts";
import { readGuides } from "../../harness/guides.ts";
import { attachByHand } from "../../interop/vm/iscsi-site.ts";
import { bootLinux, type LinuxGuest, startIscsi } from "../../interop/vm/linux-guest.ts";
import { Clients } from "./clients.ts";
import { Server } from "./server.ts";

export const WAIT = { timeout: 240_000, interval: 2_000 };

const DOCUMENTED = new Set(
  readGuides()
    .flatMap((text) => text.split("\n"))
    .map((line) => line.replace(/ # .*/, "").trim()),
);

export class Site {
  readonly servers: readonly [Server, Server, Server];
  /** The working directory of all servers and clients. */
  readonly directory: string;
  readonly #net = new NetHosts(7);
  readonly #startMs = performance.now();
  #clients: Clients | undefined;
  #token = "";

  /** `system` is the servers' root file system. By default, they have this machine's programs. */
  constructor(root: string, diskCounts: readonly [number, number, number], system?: string) {
    this.directory = join(root, "shared");
    mkdirSync(this.directory);
    const hosts = "127.0.0.1 localhost\n10.0.0.100 s3.example.com photos.s3.example.com\n";
    writeFileSync(join(this.directory, "hosts"), this.localize(hosts));
    const create = (number: number, diskCount: number) =>
      new Server({ name: `host${number}`, root, net: this.#net.host(number), diskCount, system });
    this.servers = [create(1, diskCounts[0]), create(2, diskCounts[1]), create(3, diskCounts[2])];
  }

  /** The networks of two further servers. */
  get spareNets() {
    return [this.#net.host(6), this.#net.host(7)] as const;
  }

  get clients(): Clients {
    return assertDefined(this.#clients, "the clients");
  }

  /** Replaces the guides' example network with this one. */
  localize(text: string): string {
    return text.replaceAll("10.0.0.", this.#net.host(1).address.replace(/\d+$/, ""));
  }

  /** Runs commands, each of which must be a line of a guide, and returns the output of the last. */
  async follow(server: Server, ...lines: string[]): Promise<string> {
    let output = "";
    for (const line of lines) {
      if (!DOCUMENTED.has(line)) throw new Error(`no guide has the command: ${line}`);
      output = await server.run(this.localize(line).replace("TOKEN", this.#token));
      this.#token = /kelp1_\S+/.exec(output)?.[0] ?? this.#token;
      this.log(`${server.name}: ${line}`);
    }
    return output;
  }

  /** Gives the cluster its name, creates a bucket, a volume and a file system, and writes to them. */
  async startClients(): Promise<void> {
    const [host1] = this.servers;
    await host1.run("kelp bucket create s3://photos");
    await this.follow(
      host1,
      "kelp endpoint set --name s3.example.com --address 10.0.0.100/24",
      "kelp volume create disk --size 10G",
      "kelp nbd credential hypervisor1 --out /mnt/hypervisor1",
      "kelp volume grant disk hypervisor1",
      "kelp fs create shared --clients 10.0.0.0/24",
    );
    await this.connectClients();
  }

  /** Gives all machines, and the cluster's name, addresses in another subnet. */
  changeSubnet(): void {
    const move = (text: string) => text.replace("198.18.", "198.19.");
    for (const host of this.#net.hosts) host.changeAddress(move(host.address));
    const path = join(this.directory, "hosts");
    writeFileSync(path, move(readFileSync(path, "utf8")));
  }

  async connectClients(): Promise<void> {
    const [host1] = this.servers;
    const instructions = await this.follow(host1, "kelp fs mount-command shared");
    const variables = await host1.run(
      "cp -r /mnt/hypervisor1 /var/lib/kelp/tls/ca.pem .; kelp env",
    );
    const environment = variables.replaceAll("/var/lib/kelp/tls", this.directory);
    const [mountCommand = ""] = /mount -t nfs.*/.exec(instructions.replaceAll("\\\n", "")) ?? [];
    expect(environment).toContain("https://s3.example.com");
    expect(mountCommand).toContain("s3.example.com:/shared");
    await this.waitForHolder();
    this.#clients = new Clients({
      directory: this.directory,
      net: this.#net.host(4),
      guestNet: this.#net.host(5),
      nbdHosts: this.servers.map(({ net }) => net.address),
      environment,
      mountCommand,
    });
    await this.#clients.waitForWrites();
  }

  /** Creates the volume `web`, and writes to it with a path to each of the three servers. */
  async startIscsiClient(): Promise<LinuxGuest> {
    const [host1] = this.servers;
    const guest = await bootLinux(this.#net, 61);
    const initiator = await startIscsi(guest);
    await host1.run("kelp volume create web --size 1G");
    const access = await host1.run(`kelp volume grant web ${initiator} --json`);
    await attachByHand(guest, JSON.parse(access));
    await this.clients.addIscsi(guest);
    return guest;
  }

  /** Waits until exactly one server has the floating address on its interface. */
  waitForHolder(): Promise<Server> {
    return vi.waitFor(async () => {
      const holders: Server[] = [];
      for (const server of this.servers.filter(({ isOn }) => isOn))
        if (await server.run(this.localize("ip address show to 10.0.0.100"))) holders.push(server);
      expect(holders.map(({ name }) => name)).toHaveLength(1);
      return assertDefined(holders[0], "a holder");
    }, WAIT);
  }

  async waitForHealth(): Promise<void> {
    await vi.waitFor(async () => {
      const health = await this.servers[0].run("kelp health --detail || true");
      if (!health.startsWith("HEALTH_OK")) throw new Error(health);
    }, WAIT);
    this.log("HEALTH_OK");
  }

  /** Waits until all clients write again, and returns the writes that failed in the meantime. */
  async resume(event: string): Promise<string[]> {
    this.log(`writes after ${event}: ${await this.clients.waitForWrites()}`);
    const failures = this.clients.takeFailures();
    for (const line of [...this.clients.takeSlowWrites(), ...failures]) this.log(`  ${line}`);
    return failures;
  }

  /** Times are printed and not asserted, because all servers share this machine's processors. */
  log(text: string): void {
    const seconds = ((performance.now() - this.#startMs) / 1_000).toFixed(1);
    process.stdout.write(`${seconds.padStart(6)} ${text}\n`);
  }

  /** Saves the logs of the running servers, and removes everything. */
  async close(logDirectory: string): Promise<void> {
    await this.#clients?.close();
    mkdirSync(logDirectory, { recursive: true });
    for (const server of this.servers.filter(({ isOn }) => isOn)) {
      const logs = server.run("journalctl -n 2000; tail -n 2000 /var/lib/kelp/log/* || true");
      writeFileSync(join(logDirectory, `${server.name}.log`), await logs.catch(String));
    }
    await Promise.all(this.servers.map((server) => server.remove()));
    this.#net.remove();
  }
}
