/**
 * The cluster under test: the real processes that `kelp up` starts, with its supervisor. Given root
 * privileges, each host gets its own network namespace and each OSD its own tmpfs.
 */

import { execFile } from "node:child_process";
import { randomUUID } from "node:crypto";
import { rm, symlink } from "node:fs/promises";
import { join } from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import { promisify } from "node:util";
import {
  addressOf,
  buildDaemon,
  connectStringOf,
  type Daemon,
  listDaemons,
  SESSION_MS,
} from "../../../agent/layout/daemons.ts";
import { writeLayout } from "../../../agent/layout/data-directory.ts";
import {
  daemonsOf,
  keyPath,
  type Layout,
  osdsOf,
  withDaemon,
  withoutDaemon,
} from "../../../agent/layout/layout.ts";
import { assignPorts } from "../../../agent/layout/preflight.ts";
import {
  type ConnectionInfo,
  LocalCluster,
  whyNotReady,
} from "../../../agent/local/local-cluster.ts";
import { updateLayout, withOsd } from "../../../agent/local/local-layout.ts";
import { prepareDirectory } from "../../../agent/local/prepare-directory.ts";
import { Supervisor } from "../../../agent/supervisor/supervisor.ts";
import { readKeyring } from "../../../cluster/auth/key-file.ts";
import type { Keyring } from "../../../cluster/auth/keyring.ts";
import { assertDefined } from "../../../cluster/base/assert.ts";
import { osdId } from "../../../cluster/base/ids.ts";
import { setCentralConfig } from "../../../cluster/coordination/central-config.ts";
import { createClientMessenger } from "../../../cluster/coordination/client-messenger.ts";
import { ControllerClient } from "../../../cluster/coordination/controller-client.ts";
import { openCoordinator } from "../../../cluster/coordination/identity.ts";
import { readLatestMap } from "../../../cluster/coordination/map-reader.ts";
import { PATHS } from "../../../cluster/coordination/paths.ts";
import type { ErasureProfile } from "../../../cluster/erasure/profile.ts";
import { createDirectory } from "../../../cluster/kv/durable-directory.ts";
import type { OsdMap } from "../../../cluster/map/osd-map.ts";
import type { Command } from "../../../cluster/message/command.ts";
import { type ControllerMessage, controllerRegistry } from "../../../cluster/message/controller.ts";
import type { ClusterStatus } from "../../../cluster/message/query.ts";
import type { Messenger } from "../../../cluster/net/messenger.ts";
import { tcpNetwork } from "../../../cluster/net/tcp.ts";
import { realClock } from "../../../cluster/runtime/real-clock.ts";
import { REAL_MACHINE } from "../../../cluster/runtime/real-machine.ts";
import type { ZooKeeperClient } from "../../../cluster/zookeeper/client/client.ts";
import { controllerConfig } from "../../../controller/daemon/controller-config.ts";
import { NFS } from "../../../fs/nfs/protocol.ts";
import { RpcClient } from "../../fs/rpc/rpc-client.ts";
import { checkNamespaceSupport, type NetHost, NetHosts } from "../../harness/cluster/net-hosts.ts";
import { waitFor } from "../../harness/cluster/wait.ts";
import { KELP_SCRIPT } from "../../harness/kelp-script.ts";
import { canMountTmpfs, SmallDisk } from "../../monitor/process/small-disk.ts";
import { groupIdOf } from "./fault.ts";
import type { Topology } from "./schedule.ts";
import { withTimeout } from "./timeout.ts";

export const HOSTS = 4;
const GATEWAYS = 2;
/** `kelp up` runs one block and one NFS server. A second of each takes over and fences the first. */
const SERVERS = [
  { kind: "nbd", name: "nbd.1", host: 0 },
  { kind: "nbd", name: "nbd.2", host: 2 },
  { kind: "nfs", name: "nfs.1", host: 1 },
  { kind: "nfs", name: "nfs.2", host: 3 },
] as const;
/** A tmpfs uses memory only for its contents. This size leaves ample space for compaction. */
const DISK_BYTES = 4 * 2 ** 30;
const COMMAND_TIMEOUT_MS = 60_000;
const POLL_MS = 200;
/** Timeouts here are generous, so that a busy machine does not cause false failures. */
const START_TIMEOUT_MS = 240_000;

export interface ChaosClusterOptions {
  readonly directory: string;
  /** The profile of the S3 data pool, which is otherwise replicated. */
  readonly erasure?: ErasureProfile | undefined;
  /** Runs one gateway, block server and NFS server instead of two of each. */
  readonly hasSingleServers?: boolean;
  /** The mount point for the stores of a host's OSD and monitor, in place of a tmpfs. */
  readonly diskOf?: (host: number) => string;
  readonly print: (text: string) => void;
}

export class ChaosCluster {
  readonly directory: string;
  readonly supervisor: Supervisor;
  /** Undefined if network namespaces are unavailable. */
  readonly net: NetHosts | undefined;
  readonly disks = new Map<number, SmallDisk>();
  readonly #keyring: Keyring;
  readonly #hasDisks: boolean;
  readonly #session: ZooKeeperClient;
  readonly #messenger: Messenger<ControllerMessage>;
  readonly #controller: ControllerClient;
  #layout: Layout;
  #connectionInfo: ConnectionInfo | undefined;

  private constructor(
    { directory, diskOf, print }: ChaosClusterOptions,
    resources: {
      readonly layout: Layout;
      readonly keyring: Keyring;
      readonly net: NetHosts | undefined;
    },
  ) {
    this.directory = directory;
    this.#hasDisks = diskOf === undefined && canMountTmpfs();
    this.#layout = resources.layout;
    this.#keyring = resources.keyring;
    this.net = resources.net;
    this.supervisor = new Supervisor({
      program: resources.net === undefined ? [process.execPath, KELP_SCRIPT] : ["ip"],
      logDirectory: join(directory, "log"),
      clock: realClock,
      notify: print,
    });
    // Registered after the supervisor's exit handler, which kills the daemons first.
    process.once("exit", this.#removeDisks);
    this.#session = this.openSession();
    this.#messenger = createClientMessenger<ControllerMessage>(
      resources.keyring,
      {
        registry: controllerRegistry,
        handler: {
          receive: () => {},
          handleRequest: async () => ({ message: { type: "notController" } }),
        },
      },
      REAL_MACHINE,
    );
    this.#controller = new ControllerClient({
      client: this.#session,
      transport: this.#messenger,
      path: PATHS.controller,
      clock: realClock,
    });
  }

  /** Resolves when S3 is available and every PG is active and clean. */
  static async start(options: ChaosClusterOptions): Promise<ChaosCluster> {
    const { directory, erasure, hasSingleServers, print } = options;
    const gateways = hasSingleServers ? 1 : GATEWAYS;
    const servers = SERVERS.filter(({ name }) => !hasSingleServers || name.endsWith(".1"));
    const requested = { port: 0, osds: HOSTS, hosts: HOSTS, gateways, erasure };
    const prepared = await prepareDirectory(directory, requested, print);
    const baseLayout = await withServers(prepared, servers);
    const net = checkNamespaceSupport() === undefined ? new NetHosts(HOSTS) : undefined;
    const layout = net === undefined ? baseLayout : assignAddresses(baseLayout, net);
    if (options.diskOf) await linkStores(directory, layout, options.diskOf);
    const keyring = await readKeyring(keyPath(directory));
    const cluster = new ChaosCluster(options, { layout, keyring, net });
    try {
      await withTimeout(START_TIMEOUT_MS, cluster.#startDaemons(print));
      return cluster;
    } catch (error) {
      await cluster.close();
      throw error;
    }
  }

  get connectionInfo(): ConnectionInfo {
    return assertDefined(this.#connectionInfo, "the started cluster");
  }

  /** Returns the `host:port` address of each daemon of a kind. */
  addressesOf(kind: "gateway" | "nbd" | "nfs"): string[] {
    const daemons = this.daemons.filter(({ name }) => name.startsWith(kind));
    return daemons.map(({ name }) => addressOf(this.#layout, name));
  }

  get portals(): string[] {
    return daemonsOf(this.#layout, "nbd").map(({ name }) =>
      addressOf(this.#layout, `${name} iscsi`),
    );
  }

  /** Waits until an NFS server answers, and returns its name. A standby does not listen. */
  findActiveNfsServer(): Promise<string> {
    const ping = async ({ name }: { readonly name: string }): Promise<string> => {
      const client = new RpcClient(addressOf(this.#layout, name), { timeoutMs: SESSION_MS });
      await client.call(NFS, "null", {}).finally(() => client.close());
      return name;
    };
    const servers = SERVERS.filter(({ kind }) => kind === "nfs");
    const probe = () => Promise.any(servers.map(ping)).catch(() => undefined);
    return waitFor("an NFS server is active", probe, {
      timeoutMs: START_TIMEOUT_MS,
      intervalMs: POLL_MS,
    });
  }

  /** Runs a CLI command, and returns its output. Rejects if it fails. */
  async kelp(...args: string[]): Promise<string> {
    const options = {
      env: {
        ...process.env,
        KELP_DIR: this.directory,
        KELP_CONNECT_TIMEOUT: `${COMMAND_TIMEOUT_MS}ms`,
      },
      timeout: START_TIMEOUT_MS,
    };
    return (await promisify(execFile)(process.execPath, [KELP_SCRIPT, ...args], options)).stdout;
  }

  get topology(): Topology {
    return {
      osds: osdsOf(this.#layout).map(({ id }) => id),
      monitors: daemonsOf(this.#layout, "mon").length,
      gateways: this.addressesOf("gateway").length,
      blockServers: this.addressesOf("nbd").length,
      hosts: HOSTS,
      hasDisks: this.#hasDisks,
      hasNetworks: this.net !== undefined,
    };
  }

  /** All daemons that should be running. */
  get daemons(): readonly Daemon[] {
    const daemons = listDaemons(this.#layout, this.directory);
    return daemons.map((daemon) => this.#customize(daemon));
  }

  /** Opens a ZooKeeper session with the monitors. */
  openSession(): ZooKeeperClient {
    return openCoordinator({
      randomBytes: REAL_MACHINE.randomBytes,
      coordinator: connectStringOf(this.#layout),
      keyring: this.#keyring,
      clock: realClock,
      network: tcpNetwork,
      sessionTimeoutMs: SESSION_MS,
    });
  }

  async status(timeoutMs = COMMAND_TIMEOUT_MS): Promise<ClusterStatus> {
    const response = await this.#controller.request({ type: "queryStatus" }, { timeoutMs });
    if (response.type === "status") return response.status;
    throw new Error(`expected a status response, got ${response.type}`);
  }

  async map(): Promise<OsdMap> {
    await this.status(); // Waits for the monitors if an earlier fault took them down.
    return await readLatestMap(this.#session);
  }

  netHostOf(daemon: string): NetHost {
    return assertDefined(this.net, "network namespaces").host(hostOf(this.#layout, daemon) + 1);
  }

  /**
   * Describes what is unhealthy. Returns undefined if all daemons run, all PGs are clean and health
   * is HEALTH_OK.
   */
  whyUnhealthy(status: ClusterStatus): string | undefined {
    const { health } = status;
    const stoppedDaemon = this.daemons.find(({ name }) => !this.supervisor.isRunning(name));
    if (stoppedDaemon !== undefined) return `${stoppedDaemon.name} is not running`;
    const notReadyReason = whyNotReady(status, {
      osds: osdsOf(this.#layout).length,
      requireClean: true,
    });
    if (notReadyReason !== undefined || health.status === "HEALTH_OK") return notReadyReason;
    return health.checks.map(({ code, summary }) => `${code}: ${summary}`).join("; ");
  }

  /** Adds an OSD to the host that has the fewest. Resolves with its ID once it is up. */
  async addOsd(): Promise<number> {
    const newLayout = withOsd(this.#layout, this.#emptiestHost());
    const osd = assertDefined(osdsOf(newLayout).at(-1), "the new OSD");
    await this.#setLayout(
      this.net === undefined ? newLayout : assignAddresses(newLayout, this.net),
    );
    await this.#attachDisk(osd.id);
    this.supervisor.run(this.#customize(buildDaemon(osd, this.#layout, this.directory)));
    await this.supervisor.waitUntilReady(`osd.${osd.id}`);
    return osd.id;
  }

  /** Marks an OSD out, waits until it is safe to destroy, then purges it. */
  async removeOsd(id: number): Promise<void> {
    const osd = osdId(id);
    await this.#retryCommand({ type: "osdOut", osds: [osd] });
    await this.#retryCommand({ type: "osdSafeToDestroy", osds: [osd] });
    await this.supervisor.kill(`osd.${id}`);
    await this.#retryCommand({ type: "osdPurge", osd, confirm: true });
    await this.#setLayout(withoutDaemon(this.#layout, `osd.${id}`));
  }

  /** Waits until stopping the OSD would leave all PGs available. */
  async waitUntilOkToStop(id: number): Promise<void> {
    await this.#retryCommand({ type: "osdOkToStop", osds: [osdId(id)] });
  }

  async close(): Promise<void> {
    await this.#messenger.close(0);
    // Closing the session can hang if the monitors are down.
    await Promise.race([this.#session.close(), delay(SESSION_MS)]);
    await this.supervisor.close();
    this.#removeDisks();
    this.net?.remove();
  }

  async sendCommand(command: Command): Promise<void> {
    const message = { type: "command", requestId: randomUUID(), author: "chaos", command } as const;
    const response = await this.#controller.request(message, { timeoutMs: COMMAND_TIMEOUT_MS });
    if (response.type === "commandDone") return;
    const reason = response.type === "rejected" ? response.message : response.type;
    throw new CommandRejectedError(`${command.type}: ${reason}`);
  }

  /** Retries a command for as long as the controller rejects it, up to a deadline. */
  async #retryCommand(command: Command): Promise<void> {
    const endMs = performance.now() + 4 * COMMAND_TIMEOUT_MS;
    for (;;) {
      try {
        return await this.sendCommand(command);
      } catch (error) {
        if (!(error instanceof CommandRejectedError) || performance.now() > endMs) throw error;
      }
      await delay(POLL_MS);
    }
  }

  async #startDaemons(print: (text: string) => void): Promise<void> {
    await writeLayout(this.directory, this.#layout);
    for (const { id } of osdsOf(this.#layout)) await this.#attachDisk(id);
    const starter = new LocalCluster({
      directory: this.directory,
      layout: this.#layout,
      keyring: this.#keyring,
      notify: print,
      agent: { register: () => {} },
      supervisor: {
        run: (daemon) => this.supervisor.run(this.#customize(daemon)),
        waitForStartup: (name, attempts) => this.supervisor.waitForStartup(name, attempts),
      },
    });
    try {
      this.#connectionInfo = await starter.start();
    } finally {
      await starter.close();
    }
    // OSDs fail here far more often than in production, so limit flap damping and adaptive grace
    // periods.
    for (const [name, text] of [
      ["markdown-count-max", "1000"],
      ["heartbeat-grace-max", "5s"],
      ["readmission-delay-max", "10s"],
    ] as const) {
      await setCentralConfig(
        this.#session,
        { controller: controllerConfig },
        { who: "controller", name, text },
      );
    }
  }

  /** Includes hosts that have no OSDs left, because replicas need three hosts. */
  #emptiestHost(): string {
    const osds = osdsOf(this.#layout);
    const countOn = (name: string): number => osds.filter(({ host }) => host === name).length;
    const hosts = Array.from({ length: HOSTS }, (_, index) => `h${index}`);
    return assertDefined(
      hosts.toSorted((one, other) => countOn(one) - countOn(other))[0],
      "a host",
    );
  }

  async #setLayout(layout: Layout): Promise<void> {
    await writeLayout(this.directory, layout);
    this.#layout = layout;
  }

  readonly #removeDisks = (): void => {
    process.off("exit", this.#removeDisks);
    for (const disk of this.disks.values()) disk.unmount();
    this.disks.clear();
  };

  async #attachDisk(id: number): Promise<void> {
    if (!this.#hasDisks) return;
    const disk = SmallDisk.mount(DISK_BYTES);
    this.disks.set(id, disk);
    const target = join(this.directory, `osd.${id}`);
    await rm(target, { force: true });
    await symlink(disk.directory, target);
  }

  /** Sets the daemon's options and network namespace. */
  #customize(daemon: Daemon): Daemon {
    // The clients use TLS with or without network namespaces.
    const options = daemon.name.startsWith("nbd.") ? ["--tls"] : [];
    return this.#inNamespace({ ...daemon, args: [...daemon.args, ...options] });
  }

  /**
   * Runs a daemon in its host's namespace. `ip netns exec` execs the daemon, so signals reach it
   * directly.
   */
  #inNamespace(daemon: Daemon): Daemon {
    if (this.net === undefined) return daemon;
    const { namespace } = this.netHostOf(daemon.name);
    const [kind, id] = daemon.name.split(".");
    const group =
      kind === "osd" ? ["setpriv", "--keep-groups", `--regid=${groupIdOf(Number(id))}`] : [];
    const command = [...group, process.execPath, KELP_SCRIPT, ...daemon.args];
    return { ...daemon, args: ["netns", "exec", namespace, ...command] };
  }
}

class CommandRejectedError extends Error {}

/**
 * Returns a zero-based host index. Monitors fill hosts from the first and gateways from the last.
 */
function hostOf(layout: Layout, daemon: string): number {
  const server = SERVERS.find(({ name }) => name === daemon);
  if (server !== undefined) return server.host;
  const [kind, id] = daemon.split(".");
  if (kind === "mon") return Number(id) - 1;
  if (kind === "gateway") return HOSTS - Number(id);
  const target = osdsOf(layout).find((osd) => osd.id === Number(id));
  return Number(assertDefined(target, daemon).host.slice(1));
}

async function linkStores(directory: string, layout: Layout, diskOf: (host: number) => string) {
  for (const { name } of [...daemonsOf(layout, "mon"), ...osdsOf(layout)]) {
    const target = join(diskOf(hostOf(layout, name)), name);
    await createDirectory(target);
    // The start writes the configuration files again.
    await rm(join(directory, name), { recursive: true, force: true });
    await symlink(target, join(directory, name));
  }
}

async function withServers(base: Layout, servers: readonly { name: string }[]): Promise<Layout> {
  const layout = servers.reduce((each, { name }) => withDaemon(each, { name }), base);
  const { ports } = await assignPorts(updateLayout(layout, { port: 0 }).ports);
  return { ...layout, ports };
}

function assignAddresses(layout: Layout, net: NetHosts): Layout {
  const daemons = layout.daemons.map((entry) => ({
    ...entry,
    address: net.host(hostOf(layout, entry.name) + 1).address,
  }));
  return { ...layout, daemons };
}

const HEALTH_POLL_MS = 250;
const STATUS_TIMEOUT_MS = 2_000;
/** Longer than a session timeout, so that any dead daemon has been noticed. */
const STEADY_MS = SESSION_MS + 1_000;

export interface HealthChange {
  readonly atMs: number;
  /** The reason that the cluster is unhealthy, or undefined if it is healthy. */
  readonly why: string | undefined;
}

/** Polls the cluster's status and records changes in health. */
export class HealthMonitor {
  /** One entry per change. */
  readonly changes: HealthChange[] = [];
  readonly #running: Promise<void>;
  readonly #nowMs: () => number;
  #isOver = false;

  constructor(cluster: ChaosCluster, nowMs: () => number) {
    this.#nowMs = nowMs;
    this.#running = this.#run(cluster);
  }

  get why(): string | undefined {
    return this.changes.at(-1)?.why;
  }

  /**
   * Waits until the cluster has been healthy for STEADY_MS. Returns when it became healthy, or
   * undefined on timeout.
   */
  async waitUntilHealthy(limitMs: number): Promise<number | undefined> {
    const startMs = this.#nowMs();
    for (;;) {
      await delay(HEALTH_POLL_MS);
      const nowMs = this.#nowMs();
      const { atMs, why } = this.changes.at(-1) ?? { atMs: nowMs, why: "no status yet" };
      if (why === undefined && nowMs - Math.max(atMs, startMs) >= STEADY_MS) return atMs;
      if (nowMs - startMs > limitMs) return undefined;
    }
  }

  async stop(): Promise<void> {
    this.#isOver = true;
    await this.#running;
  }

  async #run(cluster: ChaosCluster): Promise<void> {
    while (!this.#isOver) {
      const why = await cluster
        .status(STATUS_TIMEOUT_MS)
        .then((status) => cluster.whyUnhealthy(status))
        .catch(
          (error: unknown) =>
            `status request failed: ${error instanceof Error ? error.message : error}`,
        );
      if (this.changes.length === 0 || why !== this.why)
        this.changes.push({ atMs: this.#nowMs(), why });
      await delay(HEALTH_POLL_MS);
    }
  }
}
