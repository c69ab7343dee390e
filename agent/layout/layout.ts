/**
 * The layout of a host: which daemons it runs, and where they listen. `kelp up`, `kelp bootstrap`
 * and `kelp join` all create the same kind of directory:
 *
 *   host.json      the layout; written last, so it marks the setup as complete
 *   key            the cluster key, unless the host joined without the monitor role
 *   tls/           with TLS: the CA's certificate, and the daemons' credentials
 *   lock.ID        the socket of the process that holds the directory's lock
 *   drives         a cache of the disks' devices and serial numbers
 *   mon.1/         a monitor's store, and its zoo.cfg, which is generated from the layout
 *   osd.0/         the data of an OSD that has no disk of its own
 *   log/osd.0.log  a daemon's log
 *
 * A joined host is one that `kelp bootstrap` or `kelp join` has set up. It runs its own part of a
 * cluster, and its layout has `member`. The layout of `kelp up` holds a whole cluster.
 */
import { isIP } from "node:net";
import { basename, dirname, isAbsolute, join } from "node:path";
import type { HostMove } from "../../cluster/coordination/host-moves.ts";
import { parseProfile } from "../../cluster/erasure/profile.ts";
import type { PgId } from "../../cluster/map/pg-id.ts";
import { isMetadataName } from "../../osd/store/metadata-device.ts";

export const LAYOUT_FORMAT = 2;
export const LOOPBACK = "127.0.0.1";
export const MAX_PORT = 65_535;

/** The prefixes of daemon names. daemons.ts describes each kind. */
const KIND_NAMES = ["mon", "controller", "osd", "gateway", "nbd", "nfs"] as const;
export type KindName = (typeof KIND_NAMES)[number];

export interface DaemonEntry {
  /** The kind and an ID, such as "osd.3". It also names the daemon's credential and log. */
  readonly name: string;
  /** The IP address to listen on, if it is not the host's. */
  readonly address?: string | undefined;
  /** True if an operator has stopped or killed the daemon. */
  readonly isStopped?: boolean | undefined;
  /** An OSD's host in the CRUSH map. `kelp up` simulates several. */
  readonly host?: string | undefined;
  /** The mount point of an OSD on a joined host. */
  readonly disk?: string | undefined;
  /** The OSD's own directory on a metadata disk. */
  readonly metadata?: string | undefined;
}

/** A joined host's place in its cluster. */
export interface HostMembership {
  readonly id: number;
  readonly name: string;
  readonly hasClusterKey: boolean;
  /** Equals the hash in the host's record until another machine replaces this one. Release 0.2 wrote none. */
  readonly secretHash?: string | undefined;
  /** The connect string. The agent updates it whenever the monitors change. */
  readonly coordinator: string;
  /** Set if the coordinator is not Kelp's monitors: "off", or the PEM CAs of its servers. */
  readonly externalTls?: string | undefined;
  /** The server lines of zoo.cfg. Undefined if this host runs no monitor. */
  readonly serverLines?: readonly string[] | undefined;
}

/** A change of addresses that the cluster may not have recorded yet. */
export interface PendingMove {
  readonly hosts: readonly HostMove[];
  /** The new floating addresses, as IP/PREFIX. */
  readonly floating: readonly string[];
  /** True if there was no quorum when the change was made. */
  readonly isOffline: boolean;
}

/** One OSD's copy of an object. */
export interface Replica {
  readonly osd: number;
  readonly pg: PgId;
  readonly object: string;
}

export interface Layout {
  readonly format: typeof LAYOUT_FORMAT;
  /** The cluster ID. */
  readonly cluster: string;
  readonly address: string;
  /** `kelp up --listen`: the address of S3 and the dashboard, which may be a wildcard. */
  readonly listen?: string | undefined;
  /** True if daemons have credentials, and every port except NFS and metrics requires TLS. */
  readonly tls: boolean;
  readonly daemons: readonly DaemonEntry[];
  /** Overrides default ports, by listener name, such as "mon.1 peers". 0 means any free port. */
  readonly ports: Readonly<Record<string, number>>;
  /** Undefined if the directory holds the whole cluster, as with `kelp up`. */
  readonly member?: HostMembership | undefined;
  readonly move?: PendingMove | undefined;
  /** The profile, such as "4+2", with which `kelp up` creates the S3 data pool. */
  readonly erasure?: string | undefined;
  /** Memory budget in bytes for all daemons together. */
  readonly memory?: number | undefined;
  /** The daemons that have not been restarted since a rotation changed their key files. */
  readonly outdated?: readonly string[] | undefined;
  /** Set by `kelp osd corrupt` until the repair is done, so that a restart resumes the repair. */
  readonly corruptReplica?: Replica | undefined;
  /** The bucket of the demo load until it is deleted, so that a restart resumes the cleanup. */
  readonly demoBucket?: string | undefined;
}

export type JoinedLayout = Layout & { readonly member: HostMembership };

export const isJoined = (layout: Layout): layout is JoinedLayout => layout.member !== undefined;
export const kindOf = (name: string) => name.slice(0, name.indexOf(".")) as KindName;
export const idOf = (name: string): string => name.slice(name.indexOf(".") + 1);

export function daemonsOf({ daemons }: Layout, kind: KindName): DaemonEntry[] {
  return daemons.filter(({ name }) => kindOf(name) === kind);
}

/** Returns the OSDs' entries with their numeric IDs. In a valid layout, every OSD has a host. */
export function osdsOf(layout: Layout) {
  return daemonsOf(layout, "osd").map((osd) => ({
    ...osd,
    id: Number(idOf(osd.name)),
    host: osd.host ?? "",
  }));
}

export function listDisks(layout: Pick<Layout, "daemons">): string[] {
  return [...listDataDisks(layout), ...listMetadataDisks(layout)];
}

export function listDataDisks({ daemons }: Pick<Layout, "daemons">): string[] {
  return daemons.flatMap(({ disk }) => disk ?? []);
}

export function listMetadataDisks({ daemons }: Pick<Layout, "daemons">): string[] {
  return [...new Set(daemons.flatMap(({ metadata }) => (metadata ? dirname(metadata) : [])))];
}

export function findEntry({ daemons }: Layout, name: string): DaemonEntry | undefined {
  return daemons.find((entry) => entry.name === name);
}

/** Adds the entry, or replaces the one with its name. */
export function withDaemon<L extends Layout>(
  layout: L,
  entry: DaemonEntry,
  ports: Layout["ports"] = {},
): L {
  const byName = new Map([...layout.daemons, entry].map((each) => [each.name, each]));
  return { ...layout, daemons: [...byName.values()], ports: { ...layout.ports, ...ports } };
}

export function withoutDaemon<L extends Layout>(layout: L, name: string): L {
  return { ...layout, daemons: layout.daemons.filter((entry) => entry.name !== name) };
}

export const RESTORE_ADVICE =
  'Keep the directory, and see "Restore a state file" in docs/how-to/disaster-recovery.md.';

export const layoutPath = (directory: string): string => join(directory, "host.json");
export const osdDirectory = (directory: string, id: number): string => join(directory, `osd.${id}`);
export const keyPath = (directory: string): string => join(directory, "key");
/** An empty file that exists while the gateway should also listen on port 443. */
export const httpsPortPath = (directory: string): string => join(directory, "https-port");
export const keystonePath = (directory: string): string => join(directory, "keystone.json");
export const tlsDirectory = (directory: string): string => join(directory, "tls");
export const caPath = (directory: string): string => join(tlsDirectory(directory), "ca.pem");
export const credentialPath = (directory: string, daemon: string): string =>
  join(tlsDirectory(directory), `${daemon}.pem`);

export const OUTDATED_REASON = "it has a format from before release 0.2";

export type ParsedLayout =
  | { readonly type: "valid"; readonly layout: Layout }
  | { readonly type: "outdated" | "invalid"; readonly reason: string };

export function parseLayout(text: string): ParsedLayout {
  const invalid = (reason: string) => ({ type: "invalid", reason }) as const;
  try {
    const json = JSON.parse(text);
    if (json.format > LAYOUT_FORMAT) return invalid("it is from a newer version of Kelp");
    if (json.format === 1) return { type: "outdated", reason: OUTDATED_REASON };
    const layout: Layout = json;
    const [field] = Object.entries(checkFields(layout)).find(([, isValid]) => !isValid) ?? [];
    if (field !== undefined) return invalid(`"${field}" is missing or invalid`);
    return { type: "valid", layout };
  } catch {
    return invalid("it is incomplete or malformed");
  }
}

const isText = (value: unknown) => typeof value === "string" && value !== "";
const isCount = (value: unknown) => Number.isSafeInteger(value) && Number(value) >= 0;
const isOptional = <T>(value: T | undefined, check: (value: T) => unknown) =>
  value === undefined || check(value);

/**
 * Returns a value for each field that is truthy if the field is valid. The layout is unchecked
 * JSON, so this throws if a list or an object is missing.
 */
function checkFields(layout: Layout): Record<keyof Layout, unknown> {
  const { daemons, member, tls } = layout;
  const hasMonitor = daemonsOf(layout, "mon").length > 0;
  return {
    format: layout.format === LAYOUT_FORMAT,
    cluster: isText(layout.cluster),
    address: isIP(layout.address),
    listen: isOptional(layout.listen, (ip) => isIP(ip) && member === undefined),
    // A joined host always uses TLS.
    tls: tls === true || (tls === false && member === undefined),
    member: isOptional(member, isValidMembership),
    move: isOptional(layout.move, isValidMove),
    // `kelp up` always has a monitor, and a joined host has one exactly if it has server lines.
    daemons:
      daemons.every((entry) => isValidEntry(entry, layout)) &&
      hasMonitor === (member === undefined || member.serverLines !== undefined),
    ports:
      typeof layout.ports === "object" &&
      Object.values(layout.ports).every((port) => isCount(port) && port <= MAX_PORT),
    erasure: isOptional(layout.erasure, (text) => parseProfile(text) !== undefined),
    memory: isOptional(layout.memory, isCount),
    outdated: isOptional(layout.outdated, (names) => names.every(isText)),
    demoBucket: isOptional(layout.demoBucket, (name) => /^kelp-demo-[\da-f]{16}$/.test(name)),
    corruptReplica: isOptional(
      layout.corruptReplica,
      ({ osd, pg, object }) => [osd, pg.pool, pg.seed].every(isCount) && isText(object),
    ),
  };
}

function isValidMembership(member: HostMembership) {
  const { id, name, hasClusterKey, coordinator, externalTls = "off", serverLines = [] } = member;
  const hasTexts = [name, coordinator, externalTls].every(isText) && serverLines.every(isText);
  // Restrict the name, because root puts it into paths and unit files (invariant N18).
  return hasTexts && /^[a-z0-9-]+$/.test(name) && isCount(id) && typeof hasClusterKey === "boolean";
}

function isValidMove({ hosts, floating, isOffline }: PendingMove) {
  const hasAddresses = hosts.every(({ name, from, to }) => isText(name) && isIP(from) && isIP(to));
  return hasAddresses && floating.every(isText) && typeof isOffline === "boolean";
}

function isValidEntry(entry: DaemonEntry, layout: Layout) {
  const { name, address, isStopped = false, host, disk, metadata } = entry;
  const isOsd = kindOf(name) === "osd";
  // On a joined host, the other kinds are named after the host, as in "gateway.h1".
  const isNumbered = isOsd || kindOf(name) === "mon" || !isJoined(layout);
  const namePattern = isNumbered ? /^[a-z]+\.\d+$/ : /^[a-z]+\.[a-z0-9-]+$/;
  const isUnique = findEntry(layout, name) === entry;
  const needsDisk = isOsd && isJoined(layout);
  return (
    KIND_NAMES.includes(kindOf(name)) &&
    namePattern.test(name) &&
    isUnique &&
    isOptional(address, isIP) &&
    typeof isStopped === "boolean" &&
    isText(host) === isOsd &&
    isOptional(metadata, (path) => isAbsolute(path) && isMetadataName(basename(path))) &&
    (needsDisk ? isAbsolute(disk ?? "") : disk === undefined)
  );
}

/** Returns the entries KIND.1 to KIND.count. */
export function numberedDaemons(kind: KindName, count: number): DaemonEntry[] {
  return Array.from({ length: count }, (_, index) => ({ name: `${kind}.${index + 1}` }));
}

/** Returns the monitor or the controller that a joined host runs, if any. */
export function coordinatorDaemons(member: HostMembership): DaemonEntry[] {
  if (member.serverLines !== undefined) return [{ name: `mon.${member.id}` }];
  return member.hasClusterKey && member.externalTls ? [{ name: `controller.${member.name}` }] : [];
}

/** Returns an OSD's entries for `Layout.ports`: two consecutive ports. */
export function osdPorts(id: number, first: number): Layout["ports"] {
  return { [`osd.${id}`]: first, [`osd.${id} heartbeat`]: first + 1 };
}
