/**
 * Assembles a monitor process from a zoo.cfg: the store, the peer connections, and the client and
 * HTTP ports. It also sets their shutdown order.
 */
import { randomBytes } from "node:crypto";
import { existsSync } from "node:fs";
import { readFile } from "node:fs/promises";
import { dirname, join, resolve } from "node:path";
import { getHeapStatistics } from "node:v8";
import { Keyring } from "../../cluster/auth/keyring.ts";
import { ClusterTlsPolicy } from "../../cluster/auth/tls-policy.ts";
import { assertDefined } from "../../cluster/base/assert.ts";
import type { Clock } from "../../cluster/base/clock.ts";
import { ClusterError, configError, isClusterError, messageOf } from "../../cluster/base/error.ts";
import type { Log } from "../../cluster/base/log.ts";
import { createPrng } from "../../cluster/base/prng.ts";
import { digestOf } from "../../cluster/coordination/identity.ts";
import { openChecksummedStore } from "../../cluster/kv/checksummed-store.ts";
import { createDirectory } from "../../cluster/kv/durable-directory.ts";
import { WORLD_READABLE, writeDurableFile } from "../../cluster/kv/durable-file.ts";
import { type LevelStore, openLevelStore } from "../../cluster/kv/level-store.ts";
import { asUser, findOwner } from "../../cluster/kv/path-owner.ts";
import type { KvStore } from "../../cluster/kv/store.ts";
import type { AdmissionObserver } from "../../cluster/net/ledger.ts";
import { Messenger } from "../../cluster/net/messenger.ts";
import { type ByteStream, type StreamNetwork, withTls } from "../../cluster/net/stream.ts";
import { formatAddress } from "../../cluster/net/tcp.ts";
import type { TransportHandler } from "../../cluster/net/transport.ts";
import { addAdmissionMetrics } from "../../cluster/runtime/admission-metrics.ts";
import { serveMetrics } from "../../cluster/runtime/http-port.ts";
import { DEFAULT_MACHINE } from "../../cluster/runtime/machine.ts";
import { Metrics } from "../../cluster/runtime/metrics.ts";
import { readMaxOpenFiles } from "../../cluster/runtime/open-files.ts";
import { realClock } from "../../cluster/runtime/real-clock.ts";
import type { Shutdown } from "../../cluster/runtime/shutdown.ts";
import { SUPPORTED_PROTOCOL } from "../../cluster/wire/handshake.ts";
import { BackupService } from "../backup/backup-service.ts";
import { formatEnsembleConfig, idsWithRole, peerAddressOf } from "../config/ensemble-config.ts";
import { parseJaasUsers } from "../config/jaas.ts";
import type { ConfigText } from "../config/properties.ts";
import {
  defaultClientAddress,
  findDynamicConfigFile,
  identifyMember,
  type LocalMember,
  listServers,
  parseZooCfg,
  type ZooCfg,
} from "../config/zoo-cfg.ts";
import { currentServers } from "../core/reconfig.ts";
import type { Membership } from "../message/paxos.ts";
import { type MonitorMessage, monitorRegistry } from "../message/registry.ts";
import type { NodeId } from "../paxos/state.ts";
import { REJOIN_HINT } from "../replica/storage.ts";
import { hasReservedCapacity } from "../tree/quota.ts";
import type { TreeSettings } from "../tree/settings.ts";
import type { Tree } from "../tree/state.ts";
import type { SaslOptions } from "../zookeeper/sasl.ts";
import { createAdminServer } from "./admin-server.ts";
import { ClientPort, capConnections, MAX_CONNECTIONS } from "./client-port.ts";
import { ClientPortTlsPolicy, isExemptHost, listRoleDigests } from "./client-tls.ts";
import { Monitor, type MonitorOptions, monitorName, parseMonitorName } from "./monitor.ts";
import { deriveKeyFromServers, KnownHosts, restrictToKnownHosts } from "./peer-network.ts";
import { PeerRoutes } from "./peer-routes.ts";
import { SecurePortTlsPolicy } from "./secure-port.ts";
import { ServerInfoCollector } from "./server-info.ts";
import { addServerMetrics } from "./server-metrics.ts";
import { followRevocations, readAdminWrappedKeys } from "./stored-credentials.ts";

const ANY_HOST = "0.0.0.0";
const STORE_CACHE_BYTES = 8 << 20;
/** As in ZooKeeper, read-only mode starts after a tick without a quorum, but no sooner than this. */
const MIN_READ_ONLY_DELAY_MS = 2_000;
/**
 * Default memory budget for the znode tree, and separately for watches. It is a small share of the
 * heap, because real usage can be several times the accounted bytes, and a snapshot transfer holds
 * two trees.
 */
const MEMORY_BUDGET_BYTES = Math.min(
  512 << 20,
  Math.floor(getHeapStatistics().heap_size_limit / 8),
);

export interface MonitorConfig {
  readonly cfg: ZooCfg;
  readonly member: LocalMember;
}

/** Throws CONFIG_INVALID listing every problem found. */
export async function readZooCfg(path: string): Promise<ZooCfg> {
  const main = await readText(path);
  const dynamicPath = findDynamicConfigFile(main);
  const dynamic =
    dynamicPath === undefined ? undefined : await readText(resolve(dirname(path), dynamicPath));
  return parseZooCfg(main, dynamic);
}

/** Also returns the user as whom root must use the paths in the file (invariant S18). */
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

export interface RunningMonitor {
  readonly monitor: Monitor;
  readonly keyring: Keyring | undefined;
  /** The bound addresses. A monitor with only a secure port has it as `clientAddress` too. */
  readonly clientAddress: string;
  readonly secureAddress: string | undefined;
  readonly httpAddress: string | undefined;
  /** Undefined without an HTTP port. */
  readonly metrics: Metrics | undefined;
}

export interface RunOptions {
  /** The network for client and peer connections. */
  readonly network?: StreamNetwork;
  /** The clock of the replica and of its client sessions. */
  readonly clock?: Clock;
  readonly config: MonitorConfig;
  /** Members to exclude when bootstrapping the ensemble (`kelp monitor form --without`). */
  readonly absent?: readonly NodeId[];
  /** Disaster recovery: make this monitor the only member of its ensemble. */
  readonly forceStandalone?: boolean | undefined;
  /** Used instead of reading `kelp.clusterKeyFile`. */
  readonly keyring?: Keyring;
  /** Used instead of opening the store in the data directory. */
  readonly store?: KvStore;
  readonly version: string;
  readonly log: Log;
  readonly shutdown: Shutdown;
  /** Ends the process. */
  readonly fail: (error: unknown) => void;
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
  const { config, version, log, shutdown, fail } = options;
  const { cfg, member } = config;
  const members = cfg.servers.length === 0 ? [member.id] : cfg.servers.map(({ id }) => id);
  logStart(options, members);
  const keyring = options.keyring ?? (await loadKeyring(cfg, log));
  const settings = buildTreeSettings(cfg, keyring);
  const server = await buildServerOptions(cfg, keyring);
  const { network = DEFAULT_MACHINE.network, clock = realClock } = options;
  const secureNetwork = await openSecureNetwork(cfg, { network, keyring, log });
  const isAlone = members.length === 1 || options.forceStandalone === true;
  const store = options.store ?? (await openRecordedStore(cfg, isAlone));
  shutdown.register({ name: "store", phase: "close stores", close: () => store.close() });

  const peers = createPeers(config, keyring, options);
  const monitor: Monitor = await Monitor.start({
    self: member.id,
    members,
    ...membershipOptions(config),
    onMembership: peers.route,
    absent: options.absent ?? [],
    forceStandalone: options.forceStandalone,
    store,
    clock,
    log,
    randomNumber,
    attach: peers.attach,
    performClient: (effect) => clients.perform(effect),
    server,
    settings,
    reapIntervalMs: cfg.reapIntervalMs,
    fail,
  });
  const tree = (): Tree => monitor.state.server.tree;
  if (keyring !== undefined) keyring.revocations = followRevocations(tree, cfg.chroot);
  const maxOpenFiles = await readMaxOpenFiles();
  const serverInfo = new ServerInfoCollector({
    state: monitor.state,
    cfg,
    memberId: member.id,
    client: member.client,
    version,
    clock,
    maxOpenFiles,
    rejectedCount: () => clients.rejectedCount,
  });
  const metrics = new Metrics();
  const observe = addAdmissionMetrics(metrics);
  const clients = new ClientPort({
    observe,
    network: openClientNetwork(config, { network, keyring, tree }),
    clock,
    log,
    juteMaxBuffer: cfg.juteMaxBuffer,
    maxConnectionsPerAddress: cfg.maxClientCnxns,
    maxConnections: resolveMaxConnections(cfg.maxCnxns, maxOpenFiles, log),
    hasReservedCapacity:
      keyring &&
      ((id) =>
        hasReservedCapacity(settings, monitor.state.server.clients.get(id)?.identities ?? [])),
    acceptFramed: keyring && (await serveBackups({ store, keyring, tree }, options)),
    x509: cfg.secureClient && { superUser: cfg.x509SuperUser },
    submit: (event) => monitor.submit(event),
    waitForCapacity: () => monitor.waitForCapacity(),
    serverInfo: () => serverInfo.collect(),
    randomBytes: (size) => randomBytes(size),
  });
  // Within a phase, shutdown runs in reverse order: disconnect clients, transfer leadership, then
  // close peer connections.
  shutdown.register({ name: "members", phase: "drain", close: () => peers.close() });
  shutdown.register({ name: "monitor", phase: "drain", close: () => monitor.close() });
  shutdown.register({ name: "client port", phase: "stop accepting", close: () => clients.close() });
  await peers.open(monitor.state.replica.consensus.membership);
  const http = await openHttp(cfg, { monitor, clients, shutdown, metrics, observe });
  await openAdminServer(options, monitor, serverInfo);
  return { monitor, keyring, ...http, ...(await openClientPorts(clients, member, secureNetwork)) };
}

function logStart({ config, version, log }: RunOptions, members: readonly number[]): void {
  const { cfg, member } = config;
  const ensemble = cfg.servers.length === 0 ? "standalone" : `members ${members.join(", ")}`;
  log.info(`starting ${monitorName(member.id)} (${ensemble})`, { version, store: cfg.storeDir });
  for (const warning of cfg.warnings) log.warn(warning);
}

function openClientNetwork(
  { cfg, member }: MonitorConfig,
  {
    network,
    keyring,
    tree,
  }: { network: StreamNetwork; keyring: Keyring | undefined; tree(): Tree },
): StreamNetwork {
  const allowsAnonymous = (host: string) =>
    !cfg.requiresCredential || isExemptHost(host, tree(), cfg.chroot, member.id);
  return keyring ? withTls(network, new ClientPortTlsPolicy(keyring, allowsAnonymous)) : network;
}

async function openSecureNetwork(
  { secureClient }: ZooCfg,
  { network, keyring, log }: { network: StreamNetwork; keyring: Keyring | undefined; log: Log },
): Promise<StreamNetwork | undefined> {
  return (
    secureClient && withTls(network, await SecurePortTlsPolicy.open(secureClient, keyring, log))
  );
}

async function openClientPorts(
  clients: ClientPort,
  { client, secureClient }: LocalMember,
  secureNetwork: StreamNetwork | undefined,
): Promise<Pick<RunningMonitor, "clientAddress" | "secureAddress">> {
  const secureAddress =
    secureClient &&
    (await clients.listen(
      formatAddress(secureClient.host, secureClient.port),
      assertDefined(secureNetwork, "the network of the secure port"),
    ));
  if (secureAddress !== undefined && client === secureClient)
    return { clientAddress: secureAddress, secureAddress };
  const clientAddress = await clients.listen(formatAddress(client.host, client.port));
  return { clientAddress, secureAddress };
}

async function buildServerOptions(
  cfg: ZooCfg,
  keyring?: Keyring,
): Promise<MonitorOptions["server"]> {
  const clusterDigests = keyring?.generations.map((each) => digestOf(each, "owner")) ?? [];
  return {
    minSessionTimeoutMs: cfg.minSessionTimeoutMs,
    maxSessionTimeoutMs: cfg.maxSessionTimeoutMs,
    // Read-only clients poll with isro to find a server that has a quorum.
    commandWhitelist: new Set([...cfg.commandWhitelist, ...(cfg.readOnlyMode ? ["isro"] : [])]),
    limits: { requests: cfg.globalOutstandingLimit, watchBytes: MEMORY_BUDGET_BYTES },
    readOnlyDelayMs: cfg.readOnlyMode
      ? Math.max(cfg.tickTimeMs, MIN_READ_ONLY_DELAY_MS)
      : undefined,
    sasl: await loadSaslOptions(cfg),
    superDigests: keyring?.generations.map((each) => digestOf(each, "super")),
    roleDigests: keyring && listRoleDigests(keyring),
    requiredAuth: cfg.requiredSchemes && { schemes: cfg.requiredSchemes, clusterDigests },
  };
}

async function loadSaslOptions(cfg: ZooCfg): Promise<SaslOptions | undefined> {
  if (cfg.jaasFile === undefined) return undefined;
  return {
    users: parseJaasUsers(await readText(cfg.jaasFile, "kelp.jaasFile")),
    superUsers: cfg.saslSuperUsers,
    allowFailedClients: cfg.allowSaslFailedClients,
    randomBytes: (size) => randomBytes(size),
  };
}

function membershipOptions({
  cfg,
  member,
}: MonitorConfig): Pick<MonitorOptions, "address" | "observers" | "reconfig"> {
  const lines = listServers(cfg);
  const own = lines.find(({ id }) => id === member.id);
  // Clients learn addresses from the server lines, so the first change writes clientPort into
  // them. Servers that share a host cannot all have that port.
  const port = defaultClientAddress(cfg)?.port;
  const servers = lines.map((server) => {
    const host = server.addresses[0]?.host ?? "";
    const isAlone = lines.every((other) => other === server || other.addresses[0]?.host !== host);
    if (server.client !== undefined || port === undefined || !isAlone) return server;
    return { ...server, client: { host, port } };
  });
  return {
    address: own && peerAddressOf(own),
    observers: cfg.observers.map(({ id }) => id),
    reconfig: { isEnabled: cfg.reconfigEnabled, servers },
  };
}

/**
 * Lowers the configured connection limit if clients could otherwise use up the store's file
 * descriptors.
 */
function resolveMaxConnections(
  maxCnxns: number,
  maxOpenFiles: number | undefined,
  log: Log,
): number {
  const requestedCount = maxCnxns === 0 ? MAX_CONNECTIONS : maxCnxns;
  const allowedCount = capConnections(maxOpenFiles, requestedCount);
  if (allowedCount < requestedCount) {
    const reason = `the open file limit is ${maxOpenFiles} (ulimit -n)`;
    log.warn(
      `limiting client connections to ${allowedCount} instead of ${requestedCount}: ${reason}`,
    );
  }
  return allowedCount;
}

/** Returns the function through which the client port hands over a backup's connection. */
async function serveBackups(
  { tree, ...source }: { store: KvStore; keyring: Keyring; tree: () => Tree },
  { config, log, shutdown, fail }: RunOptions,
): Promise<(stream: ByteStream) => void> {
  const wrappedKeys = () => readAdminWrappedKeys(tree(), config.cfg.chroot);
  const backups = await BackupService.start({
    ...source,
    wrappedKeys,
    clock: realClock,
    log,
    fail,
  });
  shutdown.register({ name: "backups", phase: "stop accepting", close: () => backups.close() });
  return (stream) => backups.accept(stream);
}

/** A monitor with no peer to sync from creates its store only once (invariant R8). */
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

interface Peers {
  readonly attach: (handler: TransportHandler<MonitorMessage>) => Messenger<MonitorMessage>;
  open(membership: Membership): Promise<void>;
  readonly route: (membership: Membership) => void;
  close(): Promise<void>;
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
  const keyring = await Keyring.open(path, { mode: cfg.tls, hosts, coordinator });
  if (!keyring.hasClusterKey) {
    const problem = `${path} holds a credential, but kelp.clusterKeyFile must name the cluster key`;
    throw configError(problem);
  }
  await keyring.certificate(); // Loads the X.509 library before any connection can time out.
  return keyring;
}

function createPeers(
  { cfg, member }: MonitorConfig,
  keyring: Keyring | undefined,
  { network = DEFAULT_MACHINE.network, log, fail }: RunOptions,
): Peers {
  const { servers } = cfg;
  const clusterKey = keyring?.clusterKey ?? deriveKeyFromServers(servers);
  const peerNetwork =
    keyring === undefined
      ? memberOnlyNetwork(network, cfg, log)
      : withTls(network, new ClusterTlsPolicy(keyring));
  let messenger: Messenger<MonitorMessage> | undefined;
  const attached = () => assertDefined(messenger, "the monitor's messenger");
  const routes = new PeerRoutes(
    {
      route: (id, address) => attached().route(monitorName(id), address),
      isConnected: (id) => attached().keepConnected(monitorName(id)) !== undefined,
    },
    cfg.followsPeerAddresses ? servers : [],
  );
  const route = (membership: Membership): void => {
    const current = currentServers(membership, listServers(cfg));
    routes.setMembers(current.filter(({ id }) => id !== member.id));
    if (idsWithRole(current, "participant").join() === servers.map(({ id }) => id).join()) return;
    log.warn("zoo.cfg lists other members than /zookeeper/config; update its server lines");
  };
  return {
    route,
    attach: (handler) => {
      const receive: typeof handler.receive = (received) => {
        const { from, message } = received;
        if (cfg.followsPeerAddresses && message.type === "hello")
          routes.followClaim(parseMonitorName(from) ?? member.id, message.address);
        return handler.receive(received);
      };
      messenger = new Messenger({
        identity: {
          name: monitorName(member.id),
          clusterKey,
          otherKey: keyring?.generations[1]?.clusterKey,
          ...SUPPORTED_PROTOCOL,
        },
        registry: monitorRegistry,
        network: peerNetwork,
        clock: realClock,
        log,
        prng: createPrng(randomNumber()),
        randomBytes: (size) => randomBytes(size),
        handler: { ...handler, receive },
        fail,
      });
      return messenger;
    },
    async open(membership) {
      route(membership);
      const address = listServers(cfg).find(({ id }) => id === member.id)?.addresses[0];
      if (address === undefined) return;
      const host = cfg.quorumListenOnAllIps ? ANY_HOST : address.host;
      await messenger?.listen(formatAddress(host, address.peerPort));
    },
    close: async () => messenger?.close(),
  };
}

function memberOnlyNetwork(network: StreamNetwork, cfg: ZooCfg, log: Log): StreamNetwork {
  const hosts = listServers(cfg).flatMap(({ addresses }) => addresses.map(({ host }) => host));
  const knownHosts = new KnownHosts(hosts, realClock);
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
  { config, log, shutdown }: RunOptions,
  monitor: Monitor,
  serverInfo: ServerInfoCollector,
): Promise<void> {
  if (config.cfg.adminServer === undefined) return;
  const { host, port, commandUrl } = config.cfg.adminServer;
  const server = createAdminServer(commandUrl, () => ({
    state: monitor.state.server,
    info: serverInfo.collect(),
    nowMs: realClock.nowMs(),
  }));
  const address = await server.listen(formatAddress(host, port));
  shutdown.register({ name: "admin server", phase: "stop accepting", close: () => server.close() });
  log.info(`AdminServer listening on http://${address}${commandUrl}`);
}

export function buildTreeSettings(cfg: ZooCfg, keyring?: Keyring): TreeSettings {
  const servers = listServers(cfg);
  return {
    superDigest: cfg.superDigest ?? "",
    skipAcl: cfg.skipAcl,
    extendedTypes: cfg.extendedTypes,
    ipv6Acls: true,
    saslAcls: cfg.jaasFile !== undefined,
    x509Acls: cfg.secureClient !== undefined,
    pathQuotas: { isEnforced: cfg.enforceQuota },
    quota: {
      maxBytes: cfg.maxTreeBytes || MEMORY_BUDGET_BYTES,
      clusterDigest: keyring === undefined ? "" : digestOf(keyring, "owner"),
    },
    config: Buffer.from(servers.length === 0 ? "" : formatEnsembleConfig(servers, 0)),
  };
}

async function readText(path: string, description = "the configuration"): Promise<ConfigText> {
  const text = await readFile(path, "utf8").catch((cause: unknown) => {
    const reason = messageOf(cause);
    throw configError(`cannot read ${description}: ${reason}`, cause);
  });
  return { path, text };
}

/** Returns a random integer in [1, 2^53). */
export function randomNumber(): number {
  return 1 + Number(randomBytes(8).readBigUInt64BE() & ((1n << 52n) - 1n));
}
