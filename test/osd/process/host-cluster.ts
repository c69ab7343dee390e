/**
 * A cluster on several hosts, each with a monitor and OSDs, made with the commands that an operator uses. Clients are in this
 * process, which reaches all hosts.
 */
import { randomBytes } from "node:crypto";
import { mkdir, mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import { present } from "../../../cluster/base/assert.ts";
import { type OsdId, type PoolId, peerName } from "../../../cluster/base/ids.ts";
import { SILENT_LOG } from "../../../cluster/base/log.ts";
import { ClusterClient } from "../../../cluster/client/cluster-client.ts";
import { openTree } from "../../../cluster/coordination/identity.ts";
import { createKeyFile } from "../../../cluster/coordination/key-file.ts";
import type { OsdMap } from "../../../cluster/map/osd-map.ts";
import { clientRegistry } from "../../../cluster/message/osd-op.ts";
import { earlyMessenger } from "../../../cluster/net/early-messenger.ts";
import { tcpNetwork } from "../../../cluster/net/tcp.ts";
import { realClock } from "../../../cluster/runtime/real-clock.ts";
import { serverMode } from "../../interop/zookeeper/four-letter-word.ts";
import { kelp } from "../../monitor/process/member.ts";
import { HostOsd } from "./host-osd.ts";
import { HostProcess } from "./host-process.ts";
import { NetHosts } from "./net-hosts.ts";

const HOSTS = 3;
const OSDS_PER_HOST = 2;
const POOL = "data";
const PG_NUM = 16;
const CLIENT_PORT = 2181;
const OSD_PORT = 6800;
const LOOKS_MAX = 2_400;
const POLL_MS = 100;

export interface HostClusterOptions {
  /** By the number of a host: where others reach its OSDs. */
  readonly advertised?: (net: NetHosts) => ReadonlyMap<number, string>;
}

export class HostCluster {
  readonly net = new NetHosts(HOSTS);
  readonly osds = new Map<OsdId, HostOsd>();
  readonly #directory: string;
  readonly #monitors: HostProcess[] = [];
  readonly #closing: (() => Promise<void>)[] = [];
  #client: ClusterClient | undefined;

  private constructor(directory: string) {
    this.#directory = directory;
  }

  /** Resolves when clients can use the pool. */
  static async start({ advertised }: HostClusterOptions = {}): Promise<HostCluster> {
    const cluster = new HostCluster(await mkdtemp(join(tmpdir(), "kelp-hosts-")));
    try {
      const key = await createKeyFile(cluster.#keyFile);
      for (let host = 1; host <= HOSTS; host++) await cluster.#startMonitor(host);
      for (const { address } of cluster.net.hosts) {
        const mode = () => serverMode(CLIENT_PORT, address);
        await cluster.#poll(`${address} serves`, async () => (await mode()) !== undefined);
      }
      await cluster.#order("cluster", "init");
      await cluster.#startOsds(advertised?.(cluster.net));
      await cluster.#order("pool", "create", POOL, `${PG_NUM}`, "--size", "3", "--min-size", "2");
      await cluster.#openClient(key);
      await cluster.activeAndClean();
      return cluster;
    } catch (error) {
      await cluster.close();
      throw error;
    }
  }

  get client(): ClusterClient {
    return present(this.#client, "the client of a cluster that has started");
  }

  get map(): OsdMap {
    return present(this.client.map, "a map");
  }

  get pool(): PoolId {
    return present([...this.map.pools.keys()][0], "the only pool");
  }

  osdsOf(host: number): HostOsd[] {
    return [...this.osds.values()].filter(({ directory }) => directory.includes(`/host-${host}/`));
  }

  async until(what: string, holds: (map: OsdMap) => boolean): Promise<void> {
    await this.#poll(what, async () => holds(this.map));
  }

  /** All OSDs are up, and whoever leads a PG says that it is whole. */
  async activeAndClean(): Promise<void> {
    await this.until(`pool ${POOL} is there`, ({ pools }) => pools.size > 0);
    await this.until("all OSDs are up", ({ osds }) =>
      [...this.osds.keys()].every((id) => osds.get(id)?.up === true),
    );
    for (let seed = 0; seed < PG_NUM; seed++) {
      await this.#poll(`PG ${seed} is active and clean`, async () => {
        const { state } = JSON.parse(await this.client.describePg({ pool: this.pool, seed }));
        const states = String(state).split("+");
        return states.includes("active") && states.includes("clean");
      });
    }
  }

  async close(): Promise<void> {
    for (const close of this.#closing.splice(0)) await close();
    await Promise.all([...this.osds.values()].map((osd) => osd.kill("SIGKILL")));
    await Promise.all(this.#monitors.map((monitor) => monitor.end("SIGKILL")));
    this.net.remove();
    await rm(this.#directory, { recursive: true, force: true });
  }

  get #coordinator(): string {
    return this.net.hosts.map(({ address }) => `${address}:${CLIENT_PORT}`).join(",");
  }

  get #keyFile(): string {
    return join(this.#directory, "key");
  }

  async #startMonitor(number: number): Promise<void> {
    const { address } = this.net.host(number);
    const directory = join(this.#directory, `host-${number}`, "monitor");
    const servers = this.net.hosts.map(
      (host, index) => `server.${index + 1}=${host.address}:2888:3888`,
    );
    await mkdir(directory, { recursive: true });
    await writeFile(join(directory, "myid"), `${number}\n`);
    const lines = [
      ...["tickTime=200", `dataDir=${directory}`, ...servers],
      ...[`clientPort=${CLIENT_PORT}`, `clientPortAddress=${address}`],
      ...[`kelp.clusterKeyFile=${this.#keyFile}`, `kelp.controllerAddress=${address}`],
      "kelp.controllerPort=6789",
    ];
    const config = join(directory, "zoo.cfg");
    await writeFile(config, `${lines.join("\n")}\n`);
    const host = this.net.host(number);
    this.#monitors.push(new HostProcess(host, ["monitor", "--config", config]));
  }

  async #startOsds(advertised: ReadonlyMap<number, string> | undefined): Promise<void> {
    const osds = this.net.hosts.flatMap((host, index) =>
      Array.from({ length: OSDS_PER_HOST }, (_, disk) => {
        const hostName = `host-${index + 1}`;
        return new HostOsd({
          ...{ host, hostName, coordinator: this.#coordinator, keyFile: this.#keyFile },
          directory: join(this.#directory, hostName, `disk-${disk}`),
          port: OSD_PORT + 2 * disk,
          advertise: advertised?.get(index + 1),
        });
      }),
    );
    await Promise.all(osds.map((osd) => osd.start()));
    for (const osd of osds) this.osds.set(osd.id, osd);
  }

  async #openClient(key: Uint8Array): Promise<void> {
    const place = { clock: realClock, log: SILENT_LOG };
    const tree = openTree({
      ...{ coordinator: this.#coordinator, key, clock: realClock, network: tcpNetwork },
      sessionTimeoutMs: 4_000,
    });
    const { attach } = earlyMessenger({
      name: peerName(`client.${randomBytes(8).toString("hex")}`),
      clusterKey: key,
      registry: clientRegistry,
      log: SILENT_LOG,
      fail: (error) => {
        throw error;
      },
    });
    const client = new ClusterClient({ ...place, client: tree, attach, onFailure: () => {} });
    this.#closing.push(() => client.close().then(() => tree.close()));
    this.#client = client;
    await client.ready();
  }

  async #order(...words: readonly string[]): Promise<void> {
    const place = ["--coordinator", this.#coordinator, "--key-file", this.#keyFile];
    const { code, stderr } = await kelp(...words, ...place);
    if (code !== 0) throw new Error(`kelp ${words.join(" ")}: ${stderr}`);
  }

  async #poll(what: string, isSo: () => Promise<boolean>): Promise<void> {
    for (let looks = 0; looks < LOOKS_MAX; looks++) {
      if (await isSo()) return;
      await delay(POLL_MS);
    }
    throw new Error(`not yet: ${what}`);
  }
}
