/**
 * A cluster of real processes for tests and benchmarks. By default it has one monitor with an
 * embedded controller, on loopback. OSDs, standalone controllers and gateways can be added.
 *
 *   const cluster = await TestCluster.start({ osds: 5 });
 *   const pool = await cluster.createPool({ name: "data", size: 3 });
 *   await cluster.osd(3).kill();
 *   await cluster.osd(3).start();
 *   await cluster.activeAndClean();
 *   await cluster.close();
 *
 * The benchmarks run outside vitest, so nothing in this folder may import it.
 */

import { execFile } from "node:child_process";
import { randomBytes, randomUUID } from "node:crypto";
import { existsSync } from "node:fs";
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { promisify } from "node:util";
import {
  buildDaemon,
  type CommandOptions,
  connectStringOf,
  formatZooCfg,
  ipOf,
  listDaemons,
  portOf,
} from "../../../agent/layout/daemons.ts";
import { writeConfigFiles } from "../../../agent/layout/data-directory.ts";
import { openKeyring } from "../../../agent/layout/keyring.ts";
import {
  type DaemonEntry,
  LOOPBACK,
  osdDirectory,
  withDaemon,
} from "../../../agent/layout/layout.ts";
import { newLayout } from "../../../agent/local/local-layout.ts";
import { ClusterClient } from "../../../client/cluster-client.ts";
import { createKeyFile } from "../../../cluster/auth/key-file.ts";
import { Keyring } from "../../../cluster/auth/keyring.ts";
import { assertDefined } from "../../../cluster/base/assert.ts";
import {
  type Epoch,
  epoch,
  type OsdId,
  osdId,
  type PoolId,
  peerName,
  poolId,
} from "../../../cluster/base/ids.ts";
import { SILENT_LOG } from "../../../cluster/base/log.ts";
import { setCentralConfig } from "../../../cluster/coordination/central-config.ts";
import { initCluster } from "../../../cluster/coordination/cluster-node.ts";
import { ControllerClient } from "../../../cluster/coordination/controller-client.ts";
import { openCoordinator } from "../../../cluster/coordination/identity.ts";
import { readHistory } from "../../../cluster/coordination/map-reader.ts";
import { MapSubscription } from "../../../cluster/coordination/map-subscription.ts";
import { PATHS } from "../../../cluster/coordination/paths.ts";
import type { ErasureProfile } from "../../../cluster/erasure/profile.ts";
import type { EpochRecord } from "../../../cluster/map/epoch-record.ts";
import { EMPTY_MAP } from "../../../cluster/map/incremental.ts";
import type { OsdMap } from "../../../cluster/map/osd-map.ts";
import { formatPgId, type PgId } from "../../../cluster/map/pg-id.ts";
import {
  isSamePgMapping,
  mayMovePgs,
  type PgMapping,
  pgMappingOf,
} from "../../../cluster/map/pg-interval.ts";
import { formatPgState, isInState } from "../../../cluster/map/pg-state.ts";
import { GATEWAY_POOL_NAMES } from "../../../cluster/map/pool-info.ts";
import type { Command } from "../../../cluster/message/command.ts";
import { type ControllerMessage, controllerRegistry } from "../../../cluster/message/controller.ts";
import { clientRegistry } from "../../../cluster/message/osd-op.ts";
import { MAX_PG_PAGE_SIZE, type PgRow } from "../../../cluster/message/query.ts";
import { tcpNetwork } from "../../../cluster/net/tcp.ts";
import {
  createDeferredMessenger,
  type DeferredMessenger,
} from "../../../cluster/runtime/deferred-messenger.ts";
import { realClock } from "../../../cluster/runtime/real-clock.ts";
import { REAL_MACHINE } from "../../../cluster/runtime/real-machine.ts";
import type { Registry } from "../../../cluster/wire/registry.ts";
import type { ZooKeeperClient } from "../../../cluster/zookeeper/client/client.ts";
import { controllerConfig } from "../../../controller/daemon/controller-config.ts";
import { gatewayConfig } from "../../../gateway/daemon/gateway-config.ts";
import { osdConfig } from "../../../osd/config/osd-config.ts";
import { claimDirectory } from "../../../osd/daemon/data-directory.ts";
import { freePorts, monitorLayout } from "../free-ports.ts";
import { compiledPath, KELP_SCRIPT } from "../kelp-script.ts";
import { Daemon, spawnKelp } from "./daemon.ts";
import { createZooKeeperClient } from "./ensemble.ts";
import { serverMode } from "./four-letter-word.ts";
import type { NetHost } from "./net-hosts.ts";
import { DEFAULT_TIMEOUT_MS, waitFor } from "./wait.ts";

/** Tracks the epoch in which each PG's current interval began, to recognise stale PG stats. */
class PgIntervals {
  readonly #pgs = new Map<string, { readonly mapping: PgMapping; readonly startEpoch: Epoch }>();
  #map: OsdMap | undefined;

  /** Must be called for every epoch, in order. */
  applyMap(map: OsdMap): void {
    const mayHaveMoved = this.#map === undefined || mayMovePgs(this.#map, map);
    this.#map = map;
    if (!mayHaveMoved) return;
    for (const [pool, { pgNum }] of map.pools) {
      for (let seed = 0; seed < pgNum; seed++) this.#update(map, { pool: pool as PoolId, seed });
    }
  }

  startEpochOf(pg: PgId): Epoch {
    return this.#pgs.get(formatPgId(pg))?.startEpoch ?? epoch(0);
  }

  #update(map: OsdMap, pg: PgId): void {
    const name = formatPgId(pg);
    const mapping = pgMappingOf(map, pg);
    if (mapping === undefined || isSamePgMapping(this.#pgs.get(name)?.mapping, mapping)) {
      return;
    }
    this.#pgs.set(name, { mapping, startEpoch: map.epoch });
  }
}

/** Default session timeout of controllers and OSDs. */
const SESSION_TIMEOUT_MS = 4_000;
/**
 * Session timeout of the test process. Monitors started by TestCluster cap it at 4 s (20 ticks).
 */
const CLIENT_SESSION_TIMEOUT_MS = 10_000;
const MAIN_PORT_ONLY = { http: false, admin: false, dashboard: false };
const PG_POLL_MS = 50;
export const STUB_OSD_SCRIPT = compiledPath("test/harness/osd-stub-process.js");

export interface TestClusterOptions {
  /** Number of OSDs to start, each in its own CRUSH host. */
  readonly osds?: number;
  /** Runs one monitor in each of these three network namespaces. */
  readonly hosts?: readonly NetHost[];
  /**
   * Connect string of running servers to use instead of starting monitors. The cluster gets its own
   * chroot there, and has no controller until `addController` is called.
   */
  readonly coordinator?: string;
  /** Overrides the timeout of all sessions. */
  readonly sessionTimeoutMs?: number | undefined;
  /** Timeout of `until` and `activeAndClean`. */
  readonly timeoutMs?: number;
  /** The `kelp` command of another build, which then runs the daemons. */
  readonly script?: string | undefined;
  /** A directory that `close` keeps. If it already has a cluster, that cluster starts again. */
  readonly directory?: string;
}

export interface OsdOptions {
  /** The network namespace to run in, which is also the OSD's CRUSH host. */
  readonly host?: NetHost;
  /** The CRUSH host without a namespace. By default, each OSD has its own. */
  readonly hostName?: string;
  /** Additional flags of `kelp osd run`. */
  readonly flags?: readonly string[];
  readonly env?: NodeJS.ProcessEnv;
  /** Called for each process of the OSD, as soon as it exists. */
  readonly onSpawn?: (pid: number) => void;
}

export interface PoolOptions {
  readonly name: string;
  readonly pgNum?: number;
  readonly size?: number;
  readonly minSize?: number;
  readonly erasure?: ErasureProfile;
}

export class TestCluster {
  id: string = randomUUID();
  /** Holds the key file and all data. Removed by `close`. */
  readonly directory: string;
  readonly keyFile: string;
  readonly coordinator: string;
  readonly osds = new Map<OsdId, OsdProcess>();
  readonly #options: TestClusterOptions;
  readonly #keyring: Keyring;
  readonly #session: ZooKeeperClient;
  readonly #controller: ControllerClient;
  readonly #controllers = new Map<string, Daemon>();
  readonly #intervals = new PgIntervals();
  /** Run in reverse order by `close`. */
  readonly #cleanups: (() => Promise<unknown>)[] = [];
  #subscription: MapSubscription | undefined;

  private constructor(
    directory: string,
    keyring: Keyring,
    coordinator: string,
    options: TestClusterOptions,
  ) {
    this.directory = directory;
    this.keyFile = join(directory, "key");
    this.coordinator = coordinator;
    this.#options = options;
    this.#keyring = keyring;
    this.#session = this.openSession();
    const { messenger } = this.#createMessenger(controllerRegistry);
    this.#controller = new ControllerClient({
      client: this.#session,
      transport: messenger,
      path: PATHS.controller,
      clock: realClock,
    });
    this.#cleanups.push(() => messenger.close(0).then(() => this.#session.close()));
  }

  /** Resolves when all OSDs are serving. */
  static async start(options: TestClusterOptions = {}): Promise<TestCluster> {
    const directory = options.directory ?? (await mkdtemp(join(tmpdir(), "kelp-cluster-")));
    const keyFile = join(directory, "key");
    const keyring = existsSync(keyFile)
      ? await openKeyring(keyFile)
      : new Keyring(await createKeyFile(keyFile));
    const { coordinator, close } =
      options.coordinator === undefined
        ? await startMonitors(directory, options)
        : await createChroot(options.coordinator);
    const cluster = new TestCluster(directory, keyring, coordinator, options);
    cluster.#cleanups.unshift(close);
    try {
      await cluster.#initialize();
      return cluster;
    } catch (error) {
      await cluster.close();
      throw error;
    }
  }

  async #initialize(): Promise<void> {
    this.id = (await initCluster(this.#session, { id: this.id, wallMs: Date.now() })).cluster.id;
    const subscription = new MapSubscription({
      client: this.#session,
      log: SILENT_LOG,
      onMap: (map) => this.#intervals.applyMap(map),
      onFailure: () => {}, // A test may stop the monitors first.
    });
    this.#subscription = subscription;
    this.#cleanups.push(() => subscription.stop());
    const { coordinator, osds = 0 } = this.#options;
    if (coordinator === undefined) await this.until("a map exists", (map) => map.epoch > 0);
    await Promise.all(Array.from({ length: osds }, () => this.addOsd()));
  }

  async close(): Promise<void> {
    for (const cleanup of this.#cleanups.splice(0).reverse()) await cleanup();
    if (this.#options.directory === undefined)
      await rm(this.directory, { recursive: true, force: true });
  }

  /** The latest map that this process has received. */
  get map(): OsdMap {
    return this.#subscription?.map ?? EMPTY_MAP;
  }

  osd(id: number): OsdProcess {
    return assertDefined(this.osds.get(osdId(id)), `osd.${id}`);
  }

  /** Starts an OSD with the next id and waits until it is serving. */
  async addOsd({ host, hostName, flags = [], env, onSpawn }: OsdOptions = {}): Promise<OsdProcess> {
    const id = osdId(this.osds.size);
    const directory = osdDirectory(this.directory, id);
    const entry = { name: `osd.${id}`, host: host?.namespace ?? hostName ?? `host${id}` };
    const args = [...this.#argsOf(entry, { "log-level": "warn" }), ...flags];
    const osd = new OsdProcess(this, id, directory, () => {
      const daemon = this.spawn(args, host, env);
      onSpawn?.(daemon.pid);
      return daemon;
    });
    this.osds.set(id, osd);
    await osd.provision();
    await osd.start();
    return osd;
  }

  /** Starts an OSD that stores no data, and waits until it is up. It is not listed in `osds`. */
  async addStubOsd(host: string): Promise<Daemon> {
    const args = [this.coordinator, this.keyFile, randomUUID(), host];
    const env = {
      STUB_SESSION_TIMEOUT_MS: `${this.#daemonSessionTimeoutMs}`,
      ...this.#connectionVariables,
    };
    const daemon = new Daemon([process.execPath, STUB_OSD_SCRIPT, ...args], { env });
    this.#cleanups.push(() => daemon.kill());
    await daemon.waitForLine(/ up$/);
    return daemon;
  }

  /** Starts a standalone controller and waits until it is listening. */
  async addController(name: string): Promise<void> {
    const daemon = this.spawn(this.#argsOf({ name: `controller.${name}` }, MAIN_PORT_ONLY));
    this.#controllers.set(`controller.${name}`, daemon);
    await daemon.waitForLine(/listening on/);
  }

  /** Returns the standalone controller that published the latest epoch. */
  async activeController(): Promise<Daemon> {
    const { controller } = assertDefined((await this.history()).at(-1), "an epoch");
    return assertDefined(this.#controllers.get(controller), controller);
  }

  /** Starts a gateway on a free port and waits until it is listening. */
  async addGateway(
    ...flags: readonly string[]
  ): Promise<{ daemon: Daemon; url: string; port: number }> {
    const overrides = { ...MAIN_PORT_ONLY, "access-log-file": false, "session-timeout": false };
    const daemon = this.spawn([...this.#argsOf({ name: "gateway.1" }, overrides), ...flags]);
    const line = await daemon.waitForLine(/listening on/);
    const url = assertDefined(/https?:[^\s,]+/.exec(line)?.[0], "the gateway's URL");
    return { daemon, url, port: Number(new URL(url).port) };
  }

  /** Starts a block server and an NFS server. Returns their addresses in the format of `kelp up`. */
  async addNbdAndNfs(): Promise<{ nbd: string; nfs: string }> {
    const start = async (kind: string) => {
      const address = `127.0.0.1:${(await freePorts(1))[0]}`;
      await this.spawn([kind, "run", "--listen", address]).waitForLine(/listening on/);
      return address;
    };
    return { nbd: `nbd://${await start("nbd")}`, nfs: await start("nfs") };
  }

  /** Creates the gateway's pools. A gateway would create them itself, but as automatic pools. */
  async createGatewayPools(options: Omit<PoolOptions, "name">): Promise<void> {
    for (const name of Object.values(GATEWAY_POOL_NAMES))
      await this.createPool({ ...options, name });
  }

  /** Creates an S3 user. `flags` are those of `kelp user create`. */
  async createUser(
    name: string,
    ...flags: readonly string[]
  ): Promise<{ accessKey: string; secretKey: string }> {
    const output = await this.kelp("user", "create", name, "--json", ...flags);
    const { accessKey, secretKey } = JSON.parse(output);
    return { accessKey, secretKey };
  }

  /** Starts a `kelp` command against this cluster. The process is killed by `close`. */
  spawn(args: readonly string[], host?: NetHost, env: NodeJS.ProcessEnv = {}): Daemon {
    const daemon = spawnKelp([...args, ...this.#connectionFlags], {
      env: { ...this.#connectionVariables, ...env },
      namespace: host?.namespace,
      script: this.#options.script,
    });
    this.#cleanups.push(() => daemon.kill());
    return daemon;
  }

  /** Runs a `kelp` command against this cluster and returns its stdout. Rejects if it fails. */
  async kelp(...args: readonly string[]): Promise<string> {
    const argv = [KELP_SCRIPT, ...args, ...this.#connectionFlags];
    const env = { ...process.env, ...this.#connectionVariables };
    return (await promisify(execFile)(process.execPath, argv, { env })).stdout;
  }

  /** Opens a coordinator session, which the caller must close. */
  openSession(): ZooKeeperClient {
    return openCoordinator({
      randomBytes: REAL_MACHINE.randomBytes,
      coordinator: this.coordinator,
      keyring: this.#keyring,
      clock: realClock,
      network: tcpNetwork,
      sessionTimeoutMs: this.#options.sessionTimeoutMs ?? CLIENT_SESSION_TIMEOUT_MS,
    });
  }

  /** Returns a client with its own session and connections. It is closed with the cluster. */
  async client(): Promise<ClusterClient> {
    const session = this.openSession();
    const client = new ClusterClient({
      client: session,
      clock: realClock,
      log: SILENT_LOG,
      attach: this.#createMessenger(clientRegistry).attach,
      onFailure: () => {},
    });
    this.#cleanups.push(() => client.close().then(() => session.close()));
    await client.ready();
    return client;
  }

  /** Sends a request to the active controller, retrying across failovers. */
  request(message: ControllerMessage): Promise<ControllerMessage> {
    return this.#controller.request(message, { timeoutMs: DEFAULT_TIMEOUT_MS });
  }

  /** Returns the controller's response, even if it rejects the command. */
  sendCommand(command: Command, requestId: string = randomUUID()): Promise<ControllerMessage> {
    return this.request({ type: "command", requestId, author: "a test", command });
  }

  /** Throws if the controller rejects the command. */
  async runCommand(command: Command): Promise<Extract<ControllerMessage, { type: "commandDone" }>> {
    const response = await waitFor(`${command.type} is no longer deferred`, async () => {
      const each = await this.sendCommand(command);
      return !(each.type === "rejected" && each.code === "LATER") && each;
    });
    if (response.type === "commandDone") return response;
    const reason = response.type === "rejected" ? response.message : response.type;
    throw new Error(`${command.type} failed: ${reason}`);
  }

  /** Changes the central configuration, as in `set("osd.3", "slow-operation", "1s")`. */
  async set(who: string, name: string, text: string): Promise<void> {
    const tables = { controller: controllerConfig, gateway: gatewayConfig, osd: osdConfig };
    await setCentralConfig(this.#session, tables, { who, name, text });
  }

  /** Resolves when all PGs are active and clean. */
  async createPool({ name, pgNum = 16, size, minSize, erasure }: PoolOptions): Promise<PoolId> {
    const rest = { rule: undefined, application: "", confirm: true } as const;
    const { json } = await this.runCommand({
      type: "poolCreate",
      name,
      pgNum,
      size,
      minSize,
      erasure,
      ...rest,
    });
    const pool = poolId(JSON.parse(assertDefined(json, "the result of poolCreate")).pool);
    await this.until(`pool ${name} is in the map`, ({ pools }) => pools.has(pool));
    await this.activeAndClean();
    return pool;
  }

  /** Waits for a map that satisfies the predicate, and returns it. */
  until(description: string, predicate: (map: OsdMap) => boolean): Promise<OsdMap> {
    return waitFor(description, () => predicate(this.map) && this.map, {
      timeoutMs: this.#options.timeoutMs,
      details: () => `at epoch ${this.map.epoch}`,
    });
  }

  /**
   * Waits until exactly the running OSDs are up and every PG has reported active+clean in its
   * current interval.
   */
  async activeAndClean(timeoutMs = this.#options.timeoutMs): Promise<void> {
    let problems: string[] = [];
    const isClean = async () => {
      problems = await this.#listProblems();
      return problems.length === 0;
    };
    const details = () => `${problems.length} problems: ${problems.slice(0, 5).join(", ")}`;
    await waitFor("all PGs are active+clean", isClean, {
      timeoutMs,
      intervalMs: PG_POLL_MS,
      details,
    });
  }

  /** Returns the records of all epochs, including that of every acknowledged command. */
  async history(): Promise<EpochRecord[]> {
    // This session's server may lag behind the leader.
    await this.#session.sync();
    const records: EpochRecord[] = [];
    const range = { from: epoch(1), to: epoch(Number.MAX_SAFE_INTEGER) };
    for await (const record of readHistory(this.#session, range)) records.push(record);
    return records;
  }

  /** Returns the command line that an agent would use, on any free port. `spawn` adds the coordinator. */
  #argsOf(entry: DaemonEntry, overrides: CommandOptions): readonly string[] {
    const layout = withDaemon(newLayout(this.id, {}), entry, { [entry.name]: 0 });
    const session = { coordinator: false, "session-timeout": `${this.#daemonSessionTimeoutMs}ms` };
    return buildDaemon(entry, layout, this.directory, { ...session, ...overrides }).args;
  }

  get #connectionFlags(): string[] {
    return ["--coordinator", this.coordinator, "--key-file", this.keyFile];
  }

  /** Servers that the test supplies do not have the cluster key. */
  get #connectionVariables(): NodeJS.ProcessEnv {
    return this.#options.coordinator === undefined ? {} : { KELP_COORDINATOR_TLS: "off" };
  }

  get #daemonSessionTimeoutMs(): number {
    return this.#options.sessionTimeoutMs ?? SESSION_TIMEOUT_MS;
  }

  async #listProblems(): Promise<string[]> {
    for (const { id, isRunning } of this.osds.values()) {
      const isUp = this.map.osds.get(id)?.up === true;
      if (isUp !== isRunning) return [`osd.${id} is still marked ${isUp ? "up" : "down"}`];
    }
    const isClean = ({ pg, state, reportEpoch }: PgRow) =>
      isInState(state, "active") &&
      isInState(state, "clean") &&
      reportEpoch >= this.#intervals.startEpochOf(pg);
    const unclean = (await this.#listPgs()).filter((row) => !isClean(row));
    return unclean.map(({ pg, state }) => `${formatPgId(pg)} is ${formatPgState(state)}`);
  }

  async #listPgs(): Promise<PgRow[]> {
    const filter = { pool: undefined, osd: undefined, states: 0, unknown: false, stuck: undefined };
    const rows: PgRow[] = [];
    let after: PgId | undefined;
    do {
      const page = await this.request({ type: "queryPgs", filter, after, limit: MAX_PG_PAGE_SIZE });
      if (page.type !== "pgs") throw new Error(`expected a list of PGs, got ${page.type}`);
      rows.push(...page.rows);
      after = page.next;
    } while (after !== undefined);
    return rows;
  }

  #createMessenger<Message>(registry: Registry<Message>): DeferredMessenger<Message> {
    return createDeferredMessenger({
      machine: REAL_MACHINE,
      name: peerName(`client.${randomBytes(8).toString("hex")}`),
      keyring: this.#keyring,
      registry,
      log: SILENT_LOG,
      fail: (error) => {
        throw error;
      },
    });
  }
}

/** An OSD's id and data directory, which outlive restarts of its process. */
export class OsdProcess {
  readonly id: OsdId;
  readonly directory: string;
  readonly #cluster: TestCluster;
  readonly #spawn: () => Daemon;
  #daemon: Daemon | undefined;

  constructor(cluster: TestCluster, id: OsdId, directory: string, spawn: () => Daemon) {
    this.#cluster = cluster;
    this.id = id;
    this.directory = directory;
    this.#spawn = spawn;
  }

  get isRunning(): boolean {
    return this.#daemon?.isRunning === true;
  }

  /** The current or most recent process. */
  get daemon(): Daemon {
    return assertDefined(this.#daemon, `the process of osd.${this.id}`);
  }

  get pid(): number {
    return this.daemon.pid;
  }

  /** Base URL of /metrics and /slow. It changes on every restart. */
  get http(): string {
    return assertDefined(this.#daemon?.stdout.match(/http:\/\/\S+/)?.[0], "the OSD's HTTP address");
  }

  /** Resolves when the OSD is serving. */
  async start(): Promise<void> {
    if (this.isRunning) return;
    this.#daemon = this.#spawn();
    await this.#daemon.waitForLine(/listening on/);
  }

  async kill(signal?: NodeJS.Signals): Promise<void> {
    await this.#daemon?.kill(signal);
  }

  /** Registers the empty data directory under this OSD's id. */
  async provision(): Promise<void> {
    const { uuid } = await claimDirectory(this.directory, this.#cluster.id);
    await this.#cluster.runCommand({ type: "osdNew", uuid, osd: this.id });
  }

  /** Simulates a disk replacement. The OSD keeps its id and remains stopped. */
  async wipe(): Promise<void> {
    const { id } = this;
    await this.kill();
    await rm(this.directory, { recursive: true, force: true });
    await this.#cluster.until(`osd.${id} is down`, ({ osds }) => osds.get(id)?.up === false);
    await this.#cluster.runCommand({ type: "osdDestroy", osd: id, confirm: true });
    await this.provision();
  }
}

/** Starts monitors with embedded controllers: one on loopback, or one per host. */
async function startMonitors(directory: string, { hosts, script }: TestClusterOptions) {
  const layout = await monitorLayout(
    hosts?.slice(0, 3).map(({ address }) => address) ?? [LOOPBACK],
  );
  await writeConfigFiles(directory, layout);
  const monitors: Daemon[] = [];
  const starting = listDaemons(layout, directory).map(async ({ name, args }, index) => {
    // Short ticks allow short sessions, and the HTTP ports would only slow the start down.
    const config = formatZooCfg(name, layout, directory).replaceAll(/^kelp\.(?:http|dash).*/gm, "");
    await writeFile(join(directory, name, "zoo.cfg"), `${config}tickTime=200\n`);
    const monitor = spawnKelp(args, { namespace: hosts?.[index]?.namespace, script });
    monitors.push(monitor);
    await monitor.until(`${name} is serving`, () =>
      serverMode(portOf(layout, name), ipOf(layout, name)),
    );
  });
  await Promise.all(starting);
  const close = () => Promise.all(monitors.map((monitor) => monitor.kill()));
  return { coordinator: connectStringOf(layout), close };
}

/** Creates a unique root znode, so that several clusters can share the servers. */
async function createChroot(servers: string) {
  const root = `/cluster-${randomBytes(4).toString("hex")}`;
  const client = createZooKeeperClient(servers);
  await client.create(root);
  await client.close();
  return { coordinator: `${servers}${root}`, close: () => Promise.resolve() };
}
