/**
 * OpenStack Swift on loopback: a proxy, memcached, and three each of account, container and object
 * servers. The rings have three replicas. Replicators, auditors and request logging are off.
 */
import { execFile } from "node:child_process";
import { mkdir, mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir, userInfo } from "node:os";
import { join } from "node:path";
import { promisify } from "node:util";
import { Daemon } from "../../test/harness/cluster/daemon.ts";
import { freePorts } from "../../test/harness/free-ports.ts";
import { formatIni, type Ini } from "../../test/harness/ini.ts";
import { processesWith } from "./processes.ts";

export const SWIFT_PACKAGES = [
  "swift-proxy",
  "swift-account",
  "swift-container",
  "swift-object",
  "memcached",
];

const HOST = "127.0.0.1";
const REPLICA_COUNT = 3;
/** Worker processes per server. "auto" is one per core, and 0 serves from the main process. */
const WORKERS = { proxy: "auto", object: "auto", container: 0, account: 0 };
const RINGS = ["account", "container", "object"] as const;

/** Arguments: the directory, and the ports of each ring as JSON. */
const BUILD_RINGS = `
import json, sys
from swift.common.ring import RingBuilder
for name, ports in json.loads(sys.argv[2]).items():
    builder = RingBuilder(6, len(ports), 1)
    for zone, port in enumerate(ports):
        address = dict(ip="${HOST}", port=port, replication_ip="${HOST}", replication_port=port)
        builder.add_dev(dict(address, region=1, zone=zone, weight=1, device=f"d{zone}"))
    builder.rebalance()
    builder.get_ring().save(f"{sys.argv[1]}/{name}.ring.gz")
`;

export class SwiftCluster {
  readonly origin: string;
  readonly #directory: string;
  readonly #daemons: Daemon[] = [];

  private constructor(directory: string, port: number) {
    this.origin = `http://${HOST}:${port}`;
    this.#directory = directory;
  }

  /** `filters` has the settings of each proxy middleware that follows the cache, in order. */
  static async start(filters: Ini): Promise<SwiftCluster> {
    const [port = 0] = await freePorts(1);
    const cluster = new SwiftCluster(await mkdtemp(join(tmpdir(), "kelp-swift-")), port);
    try {
      await cluster.#startStorage();
      await cluster.#startProxy(port, filters);
      return cluster;
    } catch (error) {
      await cluster.close();
      throw error;
    }
  }

  /** Includes the worker processes. */
  get pids(): readonly number[] {
    return processesWith(this.#directory);
  }

  async close(): Promise<void> {
    // On SIGTERM, a server also ends its workers.
    await Promise.all(this.#daemons.map((daemon) => daemon.kill("SIGTERM")));
    await rm(this.#directory, { recursive: true, force: true, maxRetries: 5 });
  }

  async #startStorage(): Promise<void> {
    const devices = join(this.#directory, "devices");
    for (let zone = 0; zone < REPLICA_COUNT; zone++) {
      await mkdir(join(devices, `d${zone}`), { recursive: true });
    }
    const ports: Record<string, number[]> = {};
    for (const ring of RINGS) ports[ring] = await freePorts(REPLICA_COUNT);
    const args = ["-c", BUILD_RINGS, this.#directory, JSON.stringify(ports)];
    await promisify(execFile)("/usr/bin/python3", args);
    const settings = { devices, mount_check: false, log_requests: false };
    for (const ring of RINGS) {
      await Promise.all((ports[ring] ?? []).map((port) => this.#serve(ring, port, settings, {})));
    }
  }

  async #startProxy(port: number, filters: Ini): Promise<void> {
    const [cachePort] = await freePorts(1);
    const flags = [`--port=${cachePort}`, `--listen=${HOST}`, `--user=${userInfo().username}`];
    const pidFile = join(this.#directory, "memcached.pid");
    this.#daemons.push(new Daemon(["memcached", ...flags, `--pidfile=${pidFile}`]));
    const memcache = { memcache_servers: `${HOST}:${cachePort}` };
    await this.#serve("proxy", port, { account_autocreate: true }, { memcache, ...filters });
  }

  async #serve(kind: keyof typeof WORKERS, port: number, settings: Ini[string], filters: Ini) {
    const pipeline = { healthcheck: {}, ...filters };
    const sections = Object.entries(pipeline).map(([name, options]) => [
      `filter:${name}`,
      "use" in options ? options : { use: `egg:swift#${name}`, ...options },
    ]);
    const config = formatIni({
      DEFAULT: {
        bind_ip: HOST,
        bind_port: port,
        workers: WORKERS[kind],
        user: userInfo().username,
        swift_dir: this.#directory,
        log_level: "ERROR",
      },
      "pipeline:main": { pipeline: [...Object.keys(pipeline), `${kind}-server`].join(" ") },
      [`app:${kind}-server`]: { use: `egg:swift#${kind}`, ...settings },
      ...Object.fromEntries(sections),
    });
    const configFile = join(this.#directory, `${kind}-${port}.conf`);
    await writeFile(configFile, config);
    const daemon = new Daemon([`swift-${kind}-server`, "--verbose", configFile]);
    this.#daemons.push(daemon);
    const isHealthy = () =>
      fetch(`http://${HOST}:${port}/healthcheck`).then(
        ({ ok }) => ok,
        () => false,
      );
    await daemon.until(`the ${kind} server responds`, isHealthy, { intervalMs: 100 });
  }
}
