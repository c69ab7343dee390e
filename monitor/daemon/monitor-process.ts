/**
 * The shell around a monitor in a process: zoo.cfg and the files that it names, the LevelDB store,
 * and the HTTP ports.
 */
import { existsSync } from "node:fs";
import { readFile } from "node:fs/promises";
import { dirname, join, resolve } from "node:path";
import { getHeapStatistics } from "node:v8";
import { readKeyring } from "../../cluster/auth/key-file.ts";
import type { Keyring } from "../../cluster/auth/keyring.ts";
import { ClusterError, configError, isClusterError, messageOf } from "../../cluster/base/error.ts";
import type { Log } from "../../cluster/base/log.ts";
import { openChecksummedStore } from "../../cluster/kv/checksummed-store.ts";
import { createDirectory } from "../../cluster/kv/durable-directory.ts";
import { WORLD_READABLE, writeDurableFile } from "../../cluster/kv/durable-file.ts";
import { type LevelStore, openLevelStore } from "../../cluster/kv/level-store.ts";
import { asUser, findOwner } from "../../cluster/kv/path-owner.ts";
import type { KvStore } from "../../cluster/kv/store.ts";
import { formatAddress } from "../../cluster/net/address.ts";
import type { AdmissionObserver } from "../../cluster/net/ledger.ts";
import type { StreamNetwork } from "../../cluster/net/stream.ts";
import { addAdmissionMetrics } from "../../cluster/runtime/admission-metrics.ts";
import { serveMetrics } from "../../cluster/runtime/http-port.ts";
import type { Machine } from "../../cluster/runtime/machine.ts";
import { Metrics } from "../../cluster/runtime/metrics.ts";
import type { Shutdown } from "../../cluster/runtime/shutdown.ts";
import { parseJaasUsers } from "../config/jaas.ts";
import type { ConfigText } from "../config/properties.ts";
import {
  findDynamicConfigFile,
  identifyMember,
  listServers,
  parseZooCfg,
  type ZooCfg,
} from "../config/zoo-cfg.ts";
import { REJOIN_HINT } from "../replica/storage.ts";
import type { SaslOptions } from "../zookeeper/sasl.ts";
import { createAdminServer } from "./admin-server.ts";
import type { ClientPort } from "./client-port.ts";
import { type Monitor, monitorName } from "./monitor.ts";
import { KnownHosts, restrictToKnownHosts } from "./peer-network.ts";
import { describeProcess } from "./process-info.ts";
import { SecurePortTlsPolicy } from "./secure-port.ts";
import { addServerMetrics } from "./server-metrics.ts";
import {
  ANY_HOST,
  listMemberIds,
  type MonitorConfig,
  type StartedMonitor,
  type StartMonitorOptions,
  startMonitor,
} from "./start-monitor.ts";

const STORE_CACHE_BYTES = 8 << 20;
/**
 * Default memory budget for the znode tree, and separately for watches. It is a small share of the
 * heap, because real usage can be several times the accounted bytes, and a snapshot transfer holds
 * two trees.
 */
const MEMORY_BUDGET_BYTES = Math.min(
  512 << 20,
  Math.floor(getHeapStatistics().heap_size_limit / 8),
);

/** Throws CONFIG_INVALID listing every problem found. */
export async function readZooCfg(path: string): Promise<ZooCfg> {
  const main = await readText(path);
  const dynamicPath = findDynamicConfigFile(main);
  const dynamic =
    dynamicPath === undefined ? undefined : await readText(resolve(dirname(path), dynamicPath));
  return parseZooCfg(main, dynamic);
}

/** Also returns the user as whom root must use the paths in the file (invariant N18). */
export async function readOwnedZooCfg(path: string) {
  const fileOwner = findOwner(path);
  const service = fileOwner?.isService ? fileOwner : undefined;
  const cfg = await asUser(service, () => readZooCfg(path));
  return { cfg, owner: service ?? findOwner(cfg.storeDir) };
}

/**
 * Reads zoo.cfg and identifies this server from its myid file. If `id` is given, the file is created
 * with it, or must already contain it.
 */
export async function readMonitorConfig(path: string, id?: number): Promise<MonitorConfig> {
  const cfg = await readZooCfg(path);
  const idPath = join(cfg.dataDir, "myid");
  const text = existsSync(idPath) ? (await readText(idPath)).text : undefined;
  const member = identifyMember(cfg, { path: idPath, text: text ?? id?.toString() });
  if (id === undefined) return { cfg, member };
  if (member.id !== id) {
    const problem = `${cfg.dataDir} belongs to server ${member.id}, not ${id}`;
    throw configError(`${problem}; correct --id or dataDir`);
  }
  if (text === undefined) {
    await writeMyId(idPath, id).catch((cause: Error) => {
      throw configError(`cannot create ${idPath}: ${cause.message}`, cause);
    });
  }
  return { cfg, member };
}

async function writeMyId(path: string, id: number): Promise<void> {
  await createDirectory(dirname(path));
  await writeDurableFile(path, `${id}\n`, { mode: WORLD_READABLE });
}

/** An empty file in `dataDir` that records that the store has been created. */
export const STORE_MARKER_FILE = "kelp.created";

export interface RunningMonitor extends StartedMonitor {
  readonly keyring: Keyring | undefined;
  /** Both are undefined without an HTTP port. */
  readonly httpAddress: string | undefined;
  readonly metrics: Metrics | undefined;
}

export interface RunOptions
  extends Pick<
    StartMonitorOptions,
    "machine" | "config" | "absent" | "forceStandalone" | "version" | "log" | "shutdown" | "fail"
  > {
  /** Used instead of reading `kelp.clusterKeyFile`. */
  readonly keyring?: Keyring;
  /** Used instead of opening the store in the data directory. */
  readonly store?: KvStore;
}

export async function runMonitor(options: RunOptions): Promise<RunningMonitor> {
  const fail = (error: unknown): void => options.fail(withRemedy(error));
  return await run({ ...options, fail }).catch((error: unknown) => {
    throw withRemedy(error);
  });
}

/** Appends the rejoin instructions to a STORE_CORRUPT error that lacks them. */
function withRemedy(error: unknown): unknown {
  const needsNoRemedy =
    !isClusterError(error, "STORE_CORRUPT") || error.message.includes(REJOIN_HINT);
  if (needsNoRemedy) return error;
  const { message, cause } = error;
  return new ClusterError("STORE_CORRUPT", `${message}; ${REJOIN_HINT}`, { cause });
}

async function run(options: RunOptions): Promise<RunningMonitor> {
  const { machine, config, log, shutdown } = options;
  const { cfg } = config;
  const members = listMemberIds(config);
  logStart(options, members);
  const keyring = options.keyring ?? (await loadKeyring(cfg, log));
  const sasl = await loadSaslOptions(cfg, machine);
  const securePolicy =
    cfg.secureClient && (await SecurePortTlsPolicy.open(cfg.secureClient, keyring, log));
  const isAlone = members.length === 1 || options.forceStandalone === true;
  const store = options.store ?? (await openRecordedStore(cfg, isAlone));
  const metrics = new Metrics();
  const observe = addAdmissionMetrics(metrics);
  const started = await startMonitor({
    ...options,
    store,
    keyring,
    sasl,
    securePolicy,
    memberNetwork: memberOnlyNetwork(machine, cfg, log),
    memoryBudgetBytes: MEMORY_BUDGET_BYTES,
    processInfo: describeProcess(cfg.storeDir),
    observeAdmission: observe,
  });
  const http = await openHttp(cfg, { ...started, shutdown, metrics, observe });
  await openAdminServer(options, started);
  return { ...started, keyring, ...http };
}

function logStart({ config, version, log }: RunOptions, members: readonly number[]): void {
  const { cfg, member } = config;
  const ensemble = cfg.servers.length === 0 ? "standalone" : `members ${members.join(", ")}`;
  log.info(`starting ${monitorName(member.id)} (${ensemble})`, { version, store: cfg.storeDir });
  for (const warning of cfg.warnings) log.warn(warning);
}

async function loadSaslOptions(
  cfg: ZooCfg,
  { randomBytes }: Machine,
): Promise<SaslOptions | undefined> {
  if (cfg.jaasFile === undefined) return undefined;
  return {
    users: parseJaasUsers(await readText(cfg.jaasFile, "kelp.jaasFile")),
    superUsers: cfg.saslSuperUsers,
    allowFailedClients: cfg.allowSaslFailedClients,
    randomBytes,
  };
}

/** A monitor with no peer to sync from creates its store only once (invariant D8). */
async function openRecordedStore(cfg: ZooCfg, isAlone: boolean): Promise<KvStore> {
  const marker = join(cfg.dataDir, STORE_MARKER_FILE);
  if (existsSync(marker)) return await openStore(cfg, { create: !isAlone });
  const store = await openStore(cfg);
  await createDirectory(cfg.dataDir);
  await writeDurableFile(marker, "");
  return store;
}

/**
 * Opens the store, locking it against other processes. A member that starts with a new store does
 * not vote until it has caught up (invariant M1).
 */
export async function openStore(cfg: ZooCfg, { create = true } = {}): Promise<KvStore> {
  const inner: LevelStore = await openLevelStore({
    directory: cfg.storeDir,
    create,
    cacheBytes: STORE_CACHE_BYTES,
    verifyFiles: "all",
  });
  try {
    return await openChecksummedStore(inner, {
      name: `the monitor's store in ${cfg.storeDir}`,
      remedy: REJOIN_HINT,
    });
  } catch (error) {
    await inner.close();
    throw error;
  }
}

/**
 * Returns undefined if no key file is configured. With several members, that requires
 * `kelp.allowUnauthenticatedPeers`.
 */
async function loadKeyring(cfg: ZooCfg, log: Log): Promise<Keyring | undefined> {
  if (cfg.clusterKeyFile !== undefined) return await openMonitorKeyring(cfg, cfg.clusterKeyFile);
  if (listServers(cfg).length <= 1) return undefined;
  if (!cfg.allowUnauthenticatedPeers) {
    throw configError(
      "kelp.clusterKeyFile is not set, so any process on a member's host could act as a monitor. " +
        'Create a key with "openssl rand -hex 32 > cluster.key && chmod 600 cluster.key" and set ' +
        "it in every member's zoo.cfg, or accept the risk with kelp.allowUnauthenticatedPeers=true",
    );
  }
  log.warn(
    "peers are identified only by their addresses; set kelp.clusterKeyFile to authenticate them",
  );
  return undefined;
}

/** A monitor is the cluster's CA, so it needs the cluster key and not a credential. */
export async function openMonitorKeyring(cfg: ZooCfg, path: string): Promise<Keyring> {
  const hosts = listServers(cfg).flatMap(({ addresses }) => addresses.map(({ host }) => host));
  const { secureClient } = cfg;
  if (secureClient !== undefined && secureClient.host !== ANY_HOST) hosts.push(secureClient.host);
  // The embedded controller must not send its password to a process that has taken the port of a
  // stopped member (invariant S33). A clientPort accepts TLS in every mode.
  const coordinator = secureClient ? "always" : "verified";
  const keyring = await readKeyring(path, { mode: cfg.tls, hosts, coordinator });
  if (!keyring.hasClusterKey) {
    const problem = `${path} holds a credential, but kelp.clusterKeyFile must name the cluster key`;
    throw configError(problem);
  }
  await keyring.certificate(); // Loads the X.509 library before any connection can time out.
  return keyring;
}

function memberOnlyNetwork({ network, clock }: Machine, cfg: ZooCfg, log: Log): StreamNetwork {
  const hosts = listServers(cfg).flatMap(({ addresses }) => addresses.map(({ host }) => host));
  const knownHosts = new KnownHosts(hosts, clock);
  return restrictToKnownHosts(network, { knownHosts, log });
}

async function openHttp(
  cfg: ZooCfg,
  parts: {
    readonly monitor: Monitor;
    readonly clients: ClientPort;
    readonly metrics: Metrics;
    readonly observe: AdmissionObserver;
    readonly shutdown: Shutdown;
  },
): Promise<Pick<RunningMonitor, "httpAddress" | "metrics">> {
  if (cfg.http === undefined) return { httpAddress: undefined, metrics: undefined };
  const { monitor, clients, shutdown, metrics, observe } = parts;
  metrics.addProcessMetrics();
  metrics.beforeScrape(
    addServerMetrics(metrics, monitor.state.server, () => clients.rejectedCount, observe),
  );
  const http = formatAddress(cfg.http.host, cfg.http.port);
  const whyNotReady = () => monitor.whyNotServing;
  return { httpAddress: await serveMetrics({ http, shutdown }, { metrics, whyNotReady }), metrics };
}

async function openAdminServer(
  { machine, config, log, shutdown }: RunOptions,
  { monitor, serverInfo }: StartedMonitor,
): Promise<void> {
  if (config.cfg.adminServer === undefined) return;
  const { host, port, commandUrl } = config.cfg.adminServer;
  const server = createAdminServer(commandUrl, () => ({
    state: monitor.state.server,
    info: serverInfo.collect(),
    nowMs: machine.clock.nowMs(),
  }));
  const address = await server.listen(formatAddress(host, port));
  shutdown.register({ name: "admin server", phase: "stop accepting", close: () => server.close() });
  log.info(`AdminServer listening on http://${address}${commandUrl}`);
}

async function readText(path: string, description = "the configuration"): Promise<ConfigText> {
  const text = await readFile(path, "utf8").catch((cause: unknown) => {
    const reason = messageOf(cause);
    throw configError(`cannot read ${description}: ${reason}`, cause);
  });
  return { path, text };
}
