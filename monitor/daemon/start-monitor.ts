/**
 * Starts a monitor on any machine: the replica, the peer connections and the client ports. It also
 * sets their shutdown order. The caller opens the store, and reads the files that zoo.cfg names.
 */
import type { Keyring } from "../../cluster/auth/keyring.ts";
import { ClusterTlsPolicy } from "../../cluster/auth/tls-policy.ts";
import { assertDefined } from "../../cluster/base/assert.ts";
import type { Log } from "../../cluster/base/log.ts";
import { createPrng } from "../../cluster/base/prng.ts";
import { digestOf } from "../../cluster/coordination/identity.ts";
import type { KvStore } from "../../cluster/kv/store.ts";
import { formatAddress } from "../../cluster/net/address.ts";
import type { AdmissionObserver } from "../../cluster/net/ledger.ts";
import { Messenger } from "../../cluster/net/messenger.ts";
import { type ByteStream, type StreamNetwork, withTls } from "../../cluster/net/stream.ts";
import type { TlsPolicy } from "../../cluster/net/tls.ts";
import type { TransportHandler } from "../../cluster/net/transport.ts";
import { type Machine, randomNumber } from "../../cluster/runtime/machine.ts";
import type { Shutdown } from "../../cluster/runtime/shutdown.ts";
import { SUPPORTED_PROTOCOL } from "../../cluster/wire/handshake.ts";
import { BackupService } from "../backup/backup-service.ts";
import { formatEnsembleConfig, idsWithRole, peerAddressOf } from "../config/ensemble-config.ts";
import {
  defaultClientAddress,
  type LocalMember,
  listServers,
  type ZooCfg,
} from "../config/zoo-cfg.ts";
import { currentServers } from "../core/reconfig.ts";
import type { Membership } from "../message/paxos.ts";
import { type MonitorMessage, monitorRegistry } from "../message/registry.ts";
import type { NodeId } from "../paxos/state.ts";
import { hasReservedCapacity } from "../tree/quota.ts";
import type { TreeSettings } from "../tree/settings.ts";
import type { Tree } from "../tree/state.ts";
import type { SaslOptions } from "../zookeeper/sasl.ts";
import { ClientPort, capConnections, MAX_CONNECTIONS } from "./client-port.ts";
import { ClientPortTlsPolicy, isExemptHost, listRoleDigests } from "./client-tls.ts";
import { deriveKeyFromServers } from "./ensemble-key.ts";
import { Monitor, type MonitorOptions, monitorName, parseMonitorName } from "./monitor.ts";
import { PeerRoutes } from "./peer-routes.ts";
import { type ProcessInfo, ServerInfoCollector } from "./server-info.ts";
import { followRevocations, readAdminWrappedKeys } from "./stored-credentials.ts";

export const ANY_HOST = "0.0.0.0";
/** As in ZooKeeper, read-only mode starts after a tick without a quorum, but no sooner than this. */
const MIN_READ_ONLY_DELAY_MS = 2_000;

export interface MonitorConfig {
  readonly cfg: ZooCfg;
  readonly member: LocalMember;
}

export interface StartMonitorOptions {
  readonly machine: Machine;
  readonly config: MonitorConfig;
  readonly store: KvStore;
  /** Without a keyring, the peers are not authenticated. */
  readonly keyring: Keyring | undefined;
  /** The memory budget for the znode tree, unless zoo.cfg sets one, and separately for watches. */
  readonly memoryBudgetBytes: number;
  /** Members to exclude when bootstrapping the ensemble (`kelp monitor form --without`). */
  readonly absent?: readonly NodeId[];
  /** Disaster recovery: make this monitor the only member of its ensemble. */
  readonly forceStandalone?: boolean | undefined;
  readonly sasl?: SaslOptions | undefined;
  /** Required if zoo.cfg has a secure client port. */
  readonly securePolicy?: TlsPolicy | undefined;
  /** The network for peer connections if there is no keyring. Defaults to the machine's. */
  readonly memberNetwork?: StreamNetwork | undefined;
  readonly processInfo: ProcessInfo;
  readonly observeAdmission?: AdmissionObserver | undefined;
  readonly version: string;
  readonly log: Log;
  readonly shutdown: Shutdown;
  /** Ends the process. */
  readonly fail: (error: unknown) => void;
}

export interface StartedMonitor {
  readonly monitor: Monitor;
  readonly clients: ClientPort;
  readonly serverInfo: ServerInfoCollector;
  /** The bound addresses. A monitor with only a secure port has it as `clientAddress` too. */
  readonly clientAddress: string;
  readonly secureAddress: string | undefined;
}

export async function startMonitor(options: StartMonitorOptions): Promise<StartedMonitor> {
  const { machine, config, store, keyring, version, log, shutdown, fail } = options;
  const { cfg, member } = config;
  const { clock, network, randomBytes } = machine;
  shutdown.register({ name: "store", phase: "close stores", close: () => store.close() });

  const settings = buildTreeSettings(cfg, keyring, options.memoryBudgetBytes);
  const peers = createPeers(options);
  const monitor: Monitor = await Monitor.start({
    self: member.id,
    members: listMemberIds(config),
    ...membershipOptions(config),
    onMembership: peers.route,
    absent: options.absent ?? [],
    forceStandalone: options.forceStandalone,
    store,
    clock,
    log,
    randomNumber: () => randomNumber(machine),
    attach: peers.attach,
    performClient: (effect) => clients.perform(effect),
    server: buildServerOptions(options),
    settings,
    reapIntervalMs: cfg.reapIntervalMs,
    fail,
  });
  const tree = (): Tree => monitor.state.server.tree;
  if (keyring !== undefined) keyring.revocations = followRevocations(tree, cfg.chroot);
  const maxOpenFiles = await machine.system?.readMaxOpenFiles();
  const serverInfo = new ServerInfoCollector({
    state: monitor.state,
    cfg,
    memberId: member.id,
    client: member.client,
    version,
    clock,
    processInfo: options.processInfo,
    maxOpenFiles,
    rejectedCount: () => clients.rejectedCount,
  });
  const clients = new ClientPort({
    observe: options.observeAdmission,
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
    randomBytes,
  });
  // Within a phase, shutdown runs in reverse order: disconnect clients, transfer leadership, then
  // close peer connections.
  shutdown.register({ name: "members", phase: "drain", close: () => peers.close() });
  shutdown.register({ name: "monitor", phase: "drain", close: () => monitor.close() });
  shutdown.register({ name: "client port", phase: "stop accepting", close: () => clients.close() });
  await peers.open(monitor.state.replica.consensus.membership);
  const secureNetwork = options.securePolicy && withTls(network, options.securePolicy);
  const addresses = await openClientPorts(clients, member, secureNetwork);
  return { monitor, clients, serverInfo, ...addresses };
}

export function listMemberIds({ cfg, member }: MonitorConfig): number[] {
  return cfg.servers.length === 0 ? [member.id] : cfg.servers.map(({ id }) => id);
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

async function openClientPorts(
  clients: ClientPort,
  { client, secureClient }: LocalMember,
  secureNetwork: StreamNetwork | undefined,
): Promise<Pick<StartedMonitor, "clientAddress" | "secureAddress">> {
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

function buildServerOptions(options: StartMonitorOptions): MonitorOptions["server"] {
  const { config, keyring, memoryBudgetBytes, sasl } = options;
  const { cfg } = config;
  const clusterDigests = keyring?.generations.map((each) => digestOf(each, "owner")) ?? [];
  return {
    minSessionTimeoutMs: cfg.minSessionTimeoutMs,
    maxSessionTimeoutMs: cfg.maxSessionTimeoutMs,
    // Read-only clients poll with isro to find a server that has a quorum.
    commandWhitelist: new Set([...cfg.commandWhitelist, ...(cfg.readOnlyMode ? ["isro"] : [])]),
    limits: { requests: cfg.globalOutstandingLimit, watchBytes: memoryBudgetBytes },
    readOnlyDelayMs: cfg.readOnlyMode
      ? Math.max(cfg.tickTimeMs, MIN_READ_ONLY_DELAY_MS)
      : undefined,
    sasl,
    superDigests: keyring?.generations.map((each) => digestOf(each, "super")),
    roleDigests: keyring && listRoleDigests(keyring),
    requiredAuth: cfg.requiredSchemes && { schemes: cfg.requiredSchemes, clusterDigests },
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
  { machine, config, log, shutdown, fail }: StartMonitorOptions,
): Promise<(stream: ByteStream) => void> {
  const wrappedKeys = () => readAdminWrappedKeys(tree(), config.cfg.chroot);
  const backups = await BackupService.start({
    ...source,
    wrappedKeys,
    machine,
    log,
    fail,
  });
  shutdown.register({ name: "backups", phase: "stop accepting", close: () => backups.close() });
  return (stream) => backups.accept(stream);
}

interface Peers {
  readonly attach: (handler: TransportHandler<MonitorMessage>) => Messenger<MonitorMessage>;
  open(membership: Membership): Promise<void>;
  readonly route: (membership: Membership) => void;
  close(): Promise<void>;
}

function createPeers(options: StartMonitorOptions): Peers {
  const { machine, config, keyring, memberNetwork = machine.network, log, fail } = options;
  const { cfg, member } = config;
  const { servers } = cfg;
  const clusterKey = keyring?.clusterKey ?? deriveKeyFromServers(servers);
  const peerNetwork =
    keyring === undefined ? memberNetwork : withTls(machine.network, new ClusterTlsPolicy(keyring));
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
        clock: machine.clock,
        log,
        prng: createPrng(randomNumber(machine)),
        randomBytes: machine.randomBytes,
        handler: { ...handler, receive },
        interceptor: machine.intercept?.(monitorRegistry, monitorName(member.id)),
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

export function buildTreeSettings(
  cfg: ZooCfg,
  keyring: Keyring | undefined,
  memoryBudgetBytes: number,
): TreeSettings {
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
      maxBytes: cfg.maxTreeBytes || memoryBudgetBytes,
      clusterDigest: keyring === undefined ? "" : digestOf(keyring, "owner"),
    },
    config: Buffer.from(servers.length === 0 ? "" : formatEnsembleConfig(servers, 0)),
  };
}
