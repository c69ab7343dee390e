/**
 * The layout of a local cluster: its daemons and their ports, stored in `cluster.json`. The
 * daemons' configuration files are regenerated from it on every start, so the directory can be
 * moved.
 *
 *   .kelp/cluster.json   the layout
 *   .kelp/key            the cluster key
 *   .kelp/tls/           with --tls: the CA's certificate, and the daemons' credentials
 *   .kelp/mon.1/         a monitor's zoo.cfg and store
 *   .kelp/osd.0/         an OSD's data
 *   .kelp/log/osd.0.log  a daemon's log
 */
import { join } from "node:path";
import { DEFAULT_NBD_PORT } from "../../block/nbd/protocol.ts";
import { formatQuantity } from "../../cluster/base/format.ts";
import { emptiestHost } from "../../cluster/map/osd-hosts.ts";
import type { PgId } from "../../cluster/map/pg-id.ts";
import { DEFAULT_NFS_PORT } from "../../fs/nfs/port.ts";
import { type BlobStoreKind, DEFAULT_BLOB_STORE } from "../../osd/blob/blob-store.ts";

export const HOST = "127.0.0.1";
export const S3_PORT = 9000;
/** The optional servers for volumes and file systems. A local cluster has at most one of each. */
const SERVER_KINDS = ["nbd", "nfs"] as const;
export type ServerKind = (typeof SERVER_KINDS)[number];
/** A server runs unless its entry is false. */
export type ServerSwitches = { readonly [Kind in ServerKind]?: boolean | undefined };
const SERVER_PORTS = { nbd: DEFAULT_NBD_PORT, nfs: DEFAULT_NFS_PORT };
const FORMAT = 1;

export interface OsdEntry {
  readonly id: number;
  /** Simulated host name, used in the CRUSH map. */
  readonly host: string;
  /**
   * True if an operator stopped the OSD, whether gracefully or by killing it. It stays down until
   * `kelp osd start`. The name is part of the `cluster.json` format.
   */
  readonly isKilled: boolean;
}

/** One OSD's copy of an object. */
export interface Replica {
  readonly osd: number;
  readonly pg: PgId;
  readonly object: string;
}

export interface Layout extends ServerSwitches {
  readonly format: typeof FORMAT;
  /** The cluster ID. */
  readonly id: string;
  readonly monitors: number;
  readonly gateways: number;
  readonly osds: readonly OsdEntry[];
  /**
   * Memory budget in bytes for all daemons together. If undefined, each daemon uses its default.
   */
  readonly memory?: number | undefined;
  /** The kind of store that new OSDs get. If undefined, they get the default. */
  readonly blobStore?: BlobStoreKind | undefined;
  /** True if every port except the NFS port requires TLS. */
  readonly tls?: boolean | undefined;
  /** Keyed by listener name, e.g. "mon.1 peers". 0 means any free port. */
  readonly ports: Readonly<Record<string, number>>;
  /** Host addresses keyed by daemon name, for daemons that are not on loopback. */
  readonly addresses?: Readonly<Record<string, string>>;
  /** Set by `kelp osd corrupt` until the repair is done, so that a restart resumes the repair. */
  readonly corruptReplica?: Replica | undefined;
}

/** Requested layout. Omitted fields keep their current or default values. */
export interface LayoutOptions extends ServerSwitches {
  readonly monitors?: number | undefined;
  readonly gateways?: number | undefined;
  readonly osds?: number | undefined;
  readonly hosts?: number | undefined;
  readonly port?: number | undefined;
  readonly memory?: number | undefined;
  readonly blobStore?: BlobStoreKind | undefined;
  readonly tls?: boolean | undefined;
}

export function newLayout(id: string, options: LayoutOptions): Layout {
  const { monitors = 3, gateways = 1, osds = 4, port = S3_PORT, memory, blobStore } = options;
  const { hosts = Math.min(osds, 4), tls, nbd, nfs } = options;
  const entries = Array.from({ length: osds }, (_, osd) => ({
    id: osd,
    host: `h${osd % hosts}`,
    isKilled: false,
  }));
  const counts = { monitors, gateways, osds: entries } as const;
  const settings = { memory, blobStore, tls, nbd, nfs };
  return withPorts({ format: FORMAT, id, ...counts, ...settings, ports: {} }, port);
}

/** Returns the reason that the options conflict with an existing cluster, or undefined. */
export function findLayoutConflict(layout: Layout, options: LayoutOptions): string | undefined {
  const { monitors, osds } = options;
  const hosts = hostCount(layout);
  if (monitors !== undefined && monitors !== layout.monitors) {
    return `it has ${formatQuantity(layout.monitors, "monitor")}, and that number cannot be changed`;
  }
  if (osds !== undefined && osds < layout.osds.length) {
    return `it has ${formatQuantity(layout.osds.length, "OSD")}, and reducing that number would lose data`;
  }
  const { blobStore = DEFAULT_BLOB_STORE } = layout;
  if (options.blobStore !== undefined && options.blobStore !== blobStore) {
    return `its OSDs use --blob-store ${blobStore}, and that cannot be changed`;
  }
  // `newLayout` caps the host count at the OSD count. Apply the same cap, so that the options that
  // created the cluster are accepted on restart.
  if (options.hosts !== undefined && Math.min(options.hosts, layout.osds.length) !== hosts) {
    return `its OSDs are on ${formatQuantity(hosts, "host")}; use kelp osd add --host to add a host`;
  }
  return undefined;
}

/**
 * Applies options to an existing layout: more OSDs, or a new gateway count, port, memory budget,
 * TLS, NBD or NFS setting.
 */
export function updateLayout(layout: Layout, options: LayoutOptions): Layout {
  const { osds = 0, gateways = layout.gateways, port, memory = layout.memory } = options;
  const { tls = layout.tls, nbd = layout.nbd, nfs = layout.nfs } = options;
  let grown: Layout = { ...layout, gateways, memory, tls, nbd, nfs };
  while (grown.osds.length < osds) grown = withOsd(grown, emptiestHost(grown.osds));
  return withPorts(grown, port);
}

export function withOsd(layout: Layout, host: string): Layout {
  const id = Math.max(-1, ...layout.osds.map((osd) => osd.id)) + 1;
  return { ...layout, osds: [...layout.osds, { id, host, isKilled: false }] };
}

export function withoutOsd<L extends Pick<Layout, "osds">>(layout: L, id: number): L {
  return { ...layout, osds: layout.osds.filter((osd) => osd.id !== id) };
}

export function withStopped<L extends Pick<Layout, "osds">>(
  layout: L,
  id: number,
  isStopped: boolean,
): L {
  const osds = layout.osds.map((osd) => (osd.id === id ? { ...osd, isKilled: isStopped } : osd));
  return { ...layout, osds };
}

export function hostCount({ osds }: Layout): number {
  return new Set(osds.map(({ host }) => host)).size;
}

export function monitorIds({ monitors }: Layout): readonly number[] {
  return Array.from({ length: monitors }, (_, index) => index + 1);
}

export function gatewayIds({ gateways }: Layout): readonly number[] {
  return Array.from({ length: gateways }, (_, index) => index + 1);
}

export function enabledServers(switches: ServerSwitches): ServerKind[] {
  return SERVER_KINDS.filter((kind) => switches[kind] !== false);
}

/** Returns the name of a server, which is also the name of its listener. */
export const serverName = (kind: ServerKind): string => `${kind}.1`;

/** Without TLS, NBD has no authentication, so a server beyond loopback always uses it. */
export function usesNbdTls(layout: Layout): boolean {
  return layout.tls === true || hostAddressOf(layout, serverName("nbd")) !== HOST;
}

export function nbdUrlOf(layout: Layout): string {
  return `${usesNbdTls(layout) ? "nbds" : "nbd"}://${addressOf(layout, serverName("nbd"))}`;
}

export function addressOf(layout: Layout, listener: string): string {
  return `${hostAddressOf(layout, listener)}:${layout.ports[listener]}`;
}

export function urlOf(layout: Layout, listener: string): string {
  return `${layout.tls ? "https" : "http"}://${addressOf(layout, listener)}`;
}

/** `listener` is a daemon name with an optional suffix, e.g. "mon.1 peers". */
export function hostAddressOf({ addresses }: Layout, listener: string): string {
  return addresses?.[listener.split(" ", 1)[0] ?? ""] ?? HOST;
}

/** Returns the monitors' ZooKeeper connect string. */
export function connectStringOf(layout: Layout): string {
  return monitorIds(layout)
    .map((id) => addressOf(layout, `mon.${id}`))
    .join(",");
}

export const RESTORE_ADVICE =
  'Keep the directory, and see "Restore a state file" in docs/how-to/disaster-recovery.md.';

export const layoutPath = (directory: string): string => join(directory, "cluster.json");
export const osdDirectory = (directory: string, id: number): string => join(directory, `osd.${id}`);
export const keyPath = (directory: string): string => join(directory, "key");
export const tlsDirectory = (directory: string): string => join(directory, "tls");
export const caPath = (directory: string): string => join(tlsDirectory(directory), "ca.pem");
export const credentialPath = (directory: string, daemon: string): string =>
  join(tlsDirectory(directory), `${daemon}.pem`);

export function formatLayout(layout: Layout): string {
  return `${JSON.stringify(layout, undefined, 2)}\n`;
}

/** Returns undefined if the text is not a layout in the supported format. */
export function parseLayout(text: string): Layout | undefined {
  try {
    const layout = JSON.parse(text);
    return layout?.format === FORMAT && Array.isArray(layout.osds) ? layout : undefined;
  } catch {
    return undefined;
  }
}

/**
 * Assigns default ports, keeping existing ones unless a new S3 port is given. Gateway ports come
 * first in the result, so they win any conflict in `assignPorts`.
 */
function withPorts(layout: Layout, s3?: number): Layout {
  const defaultPort = (port: number): number => (s3 === 0 ? 0 : port);
  const gateways: Record<string, number> = {};
  for (const id of gatewayIds(layout)) {
    const first = (s3 ?? S3_PORT) + 2 * (id - 1);
    gateways[`gateway.${id}`] = defaultPort(first);
    gateways[`gateway.${id} admin`] = defaultPort(first + 1);
  }
  const ports: Record<string, number> = { ...gateways, agent: defaultPort(6788) };
  for (const kind of enabledServers(layout))
    ports[serverName(kind)] = defaultPort(SERVER_PORTS[kind]);
  for (const id of monitorIds(layout)) {
    ports[`mon.${id}`] = defaultPort(2180 + id);
    ports[`mon.${id} peers`] = defaultPort(2887 + id);
    ports[`mon.${id} controller`] = defaultPort(6788 + id);
    ports[`mon.${id} dashboard`] = defaultPort(9079 + id);
  }
  return { ...layout, ports: { ...ports, ...layout.ports, ...(s3 !== undefined && gateways) } };
}
