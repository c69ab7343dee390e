/** Three hosts with two disks each, a second cluster for their backups, and a receiver of alerts. */
import { execFileSync } from "node:child_process";
import { once } from "node:events";
import { mkdirSync } from "node:fs";
import { createServer, type IncomingMessage } from "node:http";
import { get } from "node:https";
import { join } from "node:path";
import { json, text } from "node:stream/consumers";
import { assertDefined } from "../../../cluster/base/assert.ts";
import { shellQuote } from "../../../cluster/base/format.ts";
import { Machine } from "../../agent/host/machine.ts";
import { NetHosts } from "../../harness/cluster/net-hosts.ts";
import { waitFor } from "../../harness/cluster/wait.ts";
import { compiledPath, KELP_SCRIPT } from "../../harness/kelp-script.ts";

export const WAIT = { timeoutMs: 600_000, intervalMs: 3_000 };
export const CREDENTIALS = { accessKeyId: "SOAK", secretAccessKey: "password" };
export const KEY_OPTIONS = `--access-key ${CREDENTIALS.accessKeyId} --secret-key ${CREDENTIALS.secretAccessKey}`;
const PORTS = { gateway: 9000, nbd: 10809, nfs: 2049, dashboard: 9080 };
/** Short periods and small limits, so that bounded structures reach their bounds early. */
const SETTINGS = {
  "default-history": "30s",
  "gc-grace-period": "30s",
  "scrub-interval": "10m",
  "deep-scrub-interval": "20m",
  "snapshot-interval": "1m",
  "pg-log-entries": "50",
  "epochs-kept": "20",
};

export interface Host {
  readonly name: string;
  readonly address: string;
  readonly machine: Machine;
  /** The mount points of the disks that are in use. */
  readonly disks: string[];
}

interface Incident {
  readonly id: string;
  readonly event: string;
  readonly headline: string;
  readonly codes?: readonly string[];
}

export function log(line: string): void {
  const minutes = (performance.now() / 60_000).toFixed(1);
  process.stdout.write(`${minutes.padStart(5)} min  ${line}\n`);
}

export class Site {
  readonly directory: string;
  readonly hosts: readonly [Host, Host, Host];
  readonly vault: Host;
  /** Mounted in advance, because a running host does not see new mounts. */
  readonly spareDisk: string;
  /** The incidents that the webhook has received and that are not resolved, by ID. */
  readonly openAlerts = new Map<string, Incident>();
  ca = "";
  #apiKey = "";
  readonly #net = new NetHosts(4);

  constructor(directory: string) {
    this.directory = directory;
    const createHost = (number: number) => this.#createHost(`host${number}`, number, 2);
    this.hosts = [createHost(1), createHost(2), createHost(3)];
    this.vault = this.#createHost("vault", 4, 1);
    this.spareDisk = this.#createDisk("spare");
  }

  async start(): Promise<void> {
    const [first, ...others] = this.hosts;
    const setUp = (host: Host, command: string) =>
      this.run(`kelp ${command} --address ${host.address} --disk ${host.disks.join(" ")}`, host);
    const banner = await setUp(first, "bootstrap --erasure 3+3");
    const [token] = assertDefined(/kelp1_\S+/.exec(banner) ?? undefined, "a join token");
    await Promise.all([
      ...others.map((host) => setUp(host, `join ${token}`)),
      setUp(this.vault, "bootstrap --no-nbd --no-nfs"),
    ]);
    const configure = [
      ...Object.entries(SETTINGS).map((setting) => `kelp config set global ${setting.join(" ")}`),
      `kelp user create soak ${KEY_OPTIONS}`,
    ].join("\n");
    await Promise.all([this.run(configure), this.run(configure, this.vault)]);
    this.ca = await this.run("kelp auth ca");
    const key = await this.run(
      "kelp user key create default --api | awk '{print $3}' | paste -sd:",
    );
    this.#apiKey = key.trim();
    await this.run("kelp auth ca > vault.pem", this.vault);
    await this.run(`
      kelp remote create vault https://${this.vault.address}:9000 --ca-file vault.pem ${KEY_OPTIONS}
      kelp backup enable vault/backups --every 1m --keep 1m --verify-every 10m --yes
      kelp backup key > backup.key
      kelp backup key --check backup.key
      kelp alert create sink ${await this.#receiveAlerts()}`);
  }

  run(script: string, { machine } = this.hosts[0]): Promise<string> {
    const preload = compiledPath("test/campaigns/soak/preload.js");
    const options = `--expose-gc --heapsnapshot-signal=SIGUSR2 --diagnostic-dir=${this.directory} --import=${preload}`;
    return machine.run(`cd ${this.directory}; export NODE_OPTIONS="${options}"\n${script}`);
  }

  kelp(...args: string[]): Promise<string> {
    return this.run(`kelp ${args.map(shellQuote).join(" ")}`);
  }

  addressesOf(kind: keyof typeof PORTS): string[] {
    return this.hosts.map(({ address }) => `${address}:${PORTS[kind]}`);
  }

  /** Reads from the first host's admin API, on a new connection. */
  async get<Result>(path: string): Promise<Result> {
    const url = `https://${this.addressesOf("dashboard")[0]}/v1/${path}`;
    const signal = AbortSignal.timeout(60_000);
    const response = await new Promise<IncomingMessage>((resolve, reject) => {
      get(url, { ca: this.ca, auth: this.#apiKey, agent: false, signal }, resolve).on(
        "error",
        reject,
      );
    });
    if (response.statusCode !== 200) throw new Error(`GET ${url}: ${await text(response)}`);
    return (await json(response)) as Result;
  }

  async waitForHealth(): Promise<void> {
    let health: unknown;
    const isHealthy = async () => {
      const result = await this.get<{ status: string }>("health").catch(String);
      health = result;
      return typeof result !== "string" && result.status === "HEALTH_OK";
    };
    await waitFor("HEALTH_OK", isHealthy, { ...WAIT, details: () => JSON.stringify(health) });
    log("HEALTH_OK");
  }

  async #receiveAlerts(): Promise<string> {
    const server = createServer(async (request, response) => {
      // The sender's host may reboot in the middle of a request.
      const body = await json(request).catch(() => ({ incidents: [] }));
      for (const incident of (body as { incidents: Incident[] }).incidents) {
        log(`alert ${incident.event}: ${incident.headline} ${incident.codes ?? ""}`);
        if (incident.event === "resolved") this.openAlerts.delete(incident.id);
        else this.openAlerts.set(incident.id, incident);
      }
      response.end();
    });
    const address = this.#net.ipOf(254);
    await once(server.listen(80, address), "listening");
    return `http://${address}/`;
  }

  #createHost(name: string, number: number, diskCount: number): Host {
    const net = this.#net.host(number);
    const machine = new Machine({ name, root: this.directory, script: KELP_SCRIPT, net });
    const disks = Array.from({ length: diskCount }, (_, index) =>
      this.#createDisk(`${name}-disk${index + 1}`),
    );
    return { name, address: net.address, machine, disks };
  }

  /** A small disk gets small partitions, so they are sealed and cleaned often. */
  #createDisk(name: string): string {
    const path = join(this.directory, name);
    mkdirSync(path);
    execFileSync("mkfs.ext4", ["-q", "-m0", `${path}.img`, "1G"]);
    execFileSync("mount", ["-o", "loop", `${path}.img`, path]);
    return path;
  }
}
