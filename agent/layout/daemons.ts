/**
 * The kinds of daemon that an agent runs, and how a layout (see layout.ts) becomes their command
 * lines.
 *
 * A listener is one port of a daemon. The main listener has the daemon's name, such as "mon.1", and
 * the others add a key, as in "mon.1 peers". `layout.member` is set on a joined host, and undefined
 * for `kelp up`.
 */
import { existsSync } from "node:fs";
import { dirname, join } from "node:path";
import { DEFAULT_NBD_PORT } from "../../block/nbd/protocol.ts";
import { DEFAULT_ISCSI_PORT } from "../../block/volume/initiators.ts";
import type { SharedRole } from "../../cluster/coordination/credential-store.ts";
import { AGENT_PORT } from "../../cluster/coordination/host-store.ts";
import { SERVICE_ROLES } from "../../cluster/coordination/paths.ts";
import { formatAddress } from "../../cluster/net/address.ts";
import { DEFAULT_NFS_PORT } from "../../fs/nfs/port.ts";
import { MIN_OSD_MEMORY } from "../../osd/config/osd-memory.ts";
import {
  credentialPath,
  type DaemonEntry,
  daemonsOf,
  findEntry,
  httpsPortPath,
  idOf,
  type KindName,
  keyPath,
  keystonePath,
  kindOf,
  type Layout,
  LOOPBACK,
} from "./layout.ts";

const MIB = 1 << 20;
const AGENT_BYTES = 64 * MIB;
export const S3_PORT = 9000;
/** Session timeout of a local cluster. A short one detects failures quickly and is safe there. */
export const SESSION_MS = 4_000;
/** Each layer depends on the lower ones, so the highest layer is stopped first. */
export const LAYER = { monitor: 0, osd: 1, server: 2, agent: 3 } as const;

/** A process to supervise. It prints one line when it is ready. */
export interface Daemon {
  readonly name: string;
  readonly layer: number;
  /** Arguments to `kelp`. */
  readonly args: readonly string[];
}

/** Options by name. `true` is a flag without a value, and `false` or undefined omits the option. */
export type CommandOptions = Readonly<Record<string, string | number | boolean | undefined>>;

interface KindDefinition {
  readonly command: readonly string[];
  readonly layer: number;
  /** Default ports, by listener key. The key of the main listener is `main`. */
  readonly ports: Readonly<Record<string, number>>;
  /**
   * The role of the daemon's credential. The daemon registers under the same name once it is ready.
   * Daemons without a role use the cluster key.
   */
  readonly role?: SharedRole;
  /** The daemon's part of a memory budget. OSDs also share what remains. */
  readonly memoryBytes: number;
  /** True if a cluster works without it. `kelp up` starts it last, even on a minimal budget. */
  readonly isOptional?: true;
  options(entry: DaemonEntry, layout: Layout, directory: string): CommandOptions;
  /** Configuration files by name, to be written to the daemon's own subdirectory. */
  files?(entry: DaemonEntry, layout: Layout, directory: string): Record<string, string>;
}

export const DAEMON_KINDS: Readonly<Record<KindName, KindDefinition>> = {
  mon: {
    command: ["monitor"],
    layer: LAYER.monitor,
    ports: { main: 2181, peers: 2888, controller: 6789, dashboard: 9080 },
    memoryBytes: 64 * MIB,
    options: ({ name }, _, directory) => ({ config: join(directory, name, "zoo.cfg") }),
    files: ({ name }, layout, directory) => ({
      myid: `${idOf(name)}\n`,
      "zoo.cfg": formatZooCfg(name, layout, directory),
    }),
  },
  controller: {
    command: ["controller"],
    layer: LAYER.monitor,
    ports: { main: 6789, dashboard: 9080 },
    memoryBytes: 64 * MIB,
    options: ({ name }, layout, directory) => ({
      ...commonOptions(name, layout, directory),
      name: idOf(name),
      dashboard: addressOf(layout, `${name} dashboard`),
    }),
  },
  osd: {
    command: ["osd", "run"],
    layer: LAYER.osd,
    ports: {},
    role: "osd",
    memoryBytes: MIN_OSD_MEMORY,
    options: ({ name, host, disk, metadata }, layout, directory) => ({
      ...commonOptions(name, layout, directory),
      // Only a layout that assigns this port passes the option.
      "heartbeat-listen":
        `${name} heartbeat` in layout.ports && addressOf(layout, `${name} heartbeat`),
      osd: idOf(name),
      host,
      dir: disk ?? join(directory, name),
      "metadata-dir": metadata && dirname(metadata),
      // Give the OSDs of `kelp up` no device class: they share one disk, and users can assign
      // classes to experiment.
      class: disk === undefined && "none",
      // Refuse to start on an empty disk. A disk is initialized when it is added, so an empty
      // directory means that it is not mounted.
      existing: disk !== undefined,
      memory: layout.memory && osdMemory(layout.memory, layout),
    }),
  },
  gateway: {
    command: ["gateway", "run"],
    layer: LAYER.server,
    ports: { main: S3_PORT, admin: S3_PORT + 1 },
    role: "gateway",
    memoryBytes: 160 * MIB,
    options: ({ name }, layout, directory) => ({
      ...commonOptions(name, layout, directory),
      tls: layout.tls,
      admin: !layout.tls && addressOf(layout, `${name} admin`),
      "floating-address": layout.member?.hasClusterKey,
      "https-port": existsSync(httpsPortPath(directory)),
      // The option is omitted unless the file exists.
      "keystone-config": [keystonePath(directory)].find(existsSync),
      "access-log-file": join(directory, "log", `${layout.member ? "gateway" : name}.access.log`),
    }),
  },
  nbd: {
    command: ["nbd", "run"],
    layer: LAYER.server,
    ports: { main: DEFAULT_NBD_PORT, iscsi: DEFAULT_ISCSI_PORT },
    role: "nbd",
    memoryBytes: 64 * MIB,
    isOptional: true,
    options: ({ name }, layout, directory) => ({
      ...commonOptions(name, layout, directory),
      tls: usesNbdTls(layout, name),
      iscsi: addressOf(layout, `${name} iscsi`),
    }),
  },
  nfs: {
    command: ["nfs", "run"],
    layer: LAYER.server,
    // The HTTP port is fixed, so that a load balancer can follow /readyz.
    ports: { main: DEFAULT_NFS_PORT, http: 6786 },
    role: "nfs",
    memoryBytes: 64 * MIB,
    isOptional: true,
    options: ({ name }, layout, directory) => ({
      ...commonOptions(name, layout, directory),
      "floating-address": layout.member?.hasClusterKey,
      "public-host": layout.member && layout.address,
    }),
  },
};

export const definitionOf = (name: string): KindDefinition => DAEMON_KINDS[kindOf(name)];

function commonOptions(name: string, layout: Layout, directory: string): CommandOptions {
  const hasCredential = layout.tls && definitionOf(name).role !== undefined;
  const httpAddress = layout.member ? layout.address : ipOf(layout, `${name} http`);
  return {
    listen: formatAddress(listenIpOf(layout, name), portOf(layout, name)),
    // The port is 0 unless the kind or the layout has one. Any free port will do, because daemons
    // advertise it for Prometheus service discovery.
    http: formatAddress(httpAddress, portOf(layout, `${name} http`)),
    coordinator: connectStringOf(layout),
    "key-file": hasCredential ? credentialPath(directory, name) : keyPath(directory),
  };
}

export function buildDaemon(
  entry: DaemonEntry,
  layout: Layout,
  directory: string,
  overrides?: CommandOptions,
): Daemon {
  const { command, layer, options } = definitionOf(entry.name);
  const session = { "session-timeout": !layout.member && `${SESSION_MS}ms` };
  const args = formatOptions({ ...options(entry, layout, directory), ...session, ...overrides });
  return { name: entry.name, layer, args: [...command, ...args] };
}

function formatOptions(options: CommandOptions): string[] {
  return Object.entries(options).flatMap(([name, value = false]) => {
    if (value === false) return [];
    return value === true ? [`--${name}`] : [`--${name}`, `${value}`];
  });
}

/** Lists the daemons that should run, lowest layer first. */
export function listDaemons(layout: Layout, directory: string): Daemon[] {
  return layout.daemons
    .filter(({ isStopped }) => !isStopped)
    .map((entry) => buildDaemon(entry, layout, directory))
    .sort((left, right) => left.layer - right.layer);
}

/** Returns the names of the daemon's listeners that have a default port. */
export function listListeners({ tls }: Layout, name: string): string[] {
  // The admin API needs the cluster key, which a gateway with a credential does not have.
  const keys = Object.keys(definitionOf(name).ports).filter((key) => !tls || key !== "admin");
  return keys.map((key) => (key === "main" ? name : `${name} ${key}`));
}

/** Splits a listener's name, such as "mon.1 peers", into its daemon and its key in `ports`. */
function parseListener(listener: string): { name: string; key: string } {
  const [name = "", key = "main"] = listener.split(" ");
  return { name, key };
}

/**
 * Returns the port in the layout, or else the default port, or else 0, which means any free port.
 */
export function portOf({ ports }: Pick<Layout, "ports">, listener: string): number {
  const { name, key } = parseListener(listener);
  const configured = ports[listener];
  if (configured !== undefined) return configured;
  if (name === "agent") return AGENT_PORT;
  return definitionOf(name).ports[key] ?? 0;
}

/**
 * Returns the IP address that the listener binds. `layout.listen` applies only to listeners that
 * authenticate their clients (invariant N16).
 */
function listenIpOf(layout: Layout, listener: string): string {
  const { name, key } = parseListener(listener);
  const ownAddress = findEntry(layout, name)?.address;
  if (ownAddress !== undefined) return ownAddress;
  const isAuthenticated = key === "dashboard" || (key === "main" && kindOf(name) === "gateway");
  if (isAuthenticated && layout.listen) return layout.listen;
  return layout.address;
}

/** Returns the IP address at which local clients reach the listener. */
export function ipOf(layout: Layout, listener: string): string {
  const ip = listenIpOf(layout, listener);
  return ip === layout.listen && ["0.0.0.0", "::"].includes(ip) ? LOOPBACK : ip;
}

export function addressOf(layout: Layout, listener: string): string {
  return formatAddress(ipOf(layout, listener), portOf(layout, listener));
}

export function urlOf(layout: Layout, listener: string): string {
  return `${layout.tls ? "https" : "http"}://${addressOf(layout, listener)}`;
}

/** NBD has no authentication without TLS, so a server that is not on loopback always uses TLS. */
function usesNbdTls(layout: Layout, name: string): boolean {
  return layout.tls || ipOf(layout, name) !== LOOPBACK;
}

/** Returns the addresses at which clients reach the first server of each kind. */
export function endpointsOf(layout: Layout) {
  const [gateway, nbd, nfs] = SERVICE_ROLES.map((kind) => daemonsOf(layout, kind)[0]?.name);
  return {
    s3: gateway && urlOf(layout, gateway),
    nbd: nbd && `${usesNbdTls(layout, nbd) ? "nbds" : "nbd"}://${addressOf(layout, nbd)}`,
    nfs: nfs && addressOf(layout, nfs),
  };
}

export function connectStringOf(layout: Layout): string {
  const monitors = daemonsOf(layout, "mon").map(({ name }) => addressOf(layout, name));
  return layout.member?.coordinator ?? monitors.join(",");
}

/** Returns a monitor's `server.ID=` line for zoo.cfg. */
export function serverLineOf(name: string, address: string, ports: Layout["ports"] = {}): string {
  const peerPort = portOf({ ports }, `${name} peers`);
  // ZooKeeper's syntax requires an election port, but Kelp does not use it.
  const peers = `${formatAddress(address, peerPort)}:${peerPort + 1_000}`;
  const client = formatAddress(address, portOf({ ports }, name));
  return `server.${idOf(name)}=${peers}:participant;${client}`;
}

/** Returns a monitor's zoo.cfg, which also configures the controller that is embedded in it. */
export function formatZooCfg(name: string, layout: Layout, directory: string): string {
  const address = ipOf(layout, name);
  const servers = daemonsOf(layout, "mon").map((each) =>
    serverLineOf(each.name, ipOf(layout, each.name), layout.ports),
  );
  const standalone = [`clientPortAddress=${address}`, `clientPort=${portOf(layout, name)}`];
  return [
    "# Generated from host.json. Do not edit.",
    `dataDir=${join(directory, name)}`,
    "4lw.commands.whitelist=ruok,srvr",
    // Do not limit connections per address, because all daemons of a host share one.
    "maxClientCnxns=0",
    `kelp.clusterKeyFile=${keyPath(directory)}`,
    ...(layout.tls ? ["kelp.tls=always"] : []),
    ...(layout.member ? ["kelp.requireCredential=true", "followPeerAddresses=true"] : []),
    ...["controller", "dashboard", "http"].flatMap((key) => [
      `kelp.${key}Address=${listenIpOf(layout, `${name} ${key}`)}`,
      `kelp.${key}Port=${portOf(layout, `${name} ${key}`)}`,
    ]),
    // The dashboard must use the scheme of S3, because browsers block HTTP requests from HTTPS pages.
    ...(layout.listen ? [`kelp.dashboardUrl=${urlOf(layout, `${name} dashboard`)}`] : []),
    ...(layout.member?.serverLines ?? (servers.length > 1 ? servers : standalone)),
    "",
  ].join("\n");
}

/** Returns the memory that the daemons and their agent need at least. */
function sumMemory(daemons: readonly DaemonEntry[]): number {
  return daemons.reduce((sum, { name }) => sum + definitionOf(name).memoryBytes, AGENT_BYTES);
}

/** Returns the smallest workable memory budget. */
export function minimumMemory({ daemons }: Layout): number {
  return sumMemory(daemons.filter(({ name }) => !definitionOf(name).isOptional));
}

/** Returns each OSD's memory: its minimum, plus an equal share of what all daemons leave over. */
export function osdMemory(budgetBytes: number, layout: Layout): number {
  const spareBytes = Math.max(0, budgetBytes - sumMemory(layout.daemons));
  return MIN_OSD_MEMORY + Math.floor(spareBytes / daemonsOf(layout, "osd").length);
}
