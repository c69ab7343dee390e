/** Turns the options of `kelp up` into a layout that holds a whole cluster. */
import { formatQuantity } from "../../cluster/base/format.ts";
import { usageError } from "../../cluster/base/operation-error.ts";
import { SERVICE_ROLES } from "../../cluster/coordination/paths.ts";
import { type ErasureProfile, formatProfile } from "../../cluster/erasure/profile.ts";
import { emptiestHost } from "../../cluster/map/osd-hosts.ts";
import { listListeners, portOf, S3_PORT } from "../layout/daemons.ts";
import {
  daemonsOf,
  idOf,
  kindOf,
  LAYOUT_FORMAT,
  type Layout,
  LOOPBACK,
  numberedDaemons,
  osdsOf,
  withDaemon,
} from "../layout/layout.ts";

/** Omitted fields keep their current or default values. */
export interface LayoutOptions {
  readonly monitors?: number | undefined;
  readonly gateways?: number | undefined;
  readonly osds?: number | undefined;
  readonly hosts?: number | undefined;
  readonly nbd?: boolean | undefined;
  readonly nfs?: boolean | undefined;
  readonly listen?: string | undefined;
  /** Selects the defaults of a single server for a new cluster. */
  readonly single?: boolean | undefined;
  /**
   * The S3 port. 0 selects random ports for the gateways, and for all listeners that have none yet.
   */
  readonly port?: number | undefined;
  readonly memory?: number | undefined;
  /** True selects a profile that suits the number of OSDs. */
  readonly erasure?: ErasureProfile | true | undefined;
  readonly tls?: boolean | undefined;
}

export function newLayout(cluster: string, options: LayoutOptions): Layout {
  const profile = options.erasure === true ? defaultProfile(options.osds) : options.erasure;
  const erasure = profile && formatProfile(profile);
  const poolSize = profile ? profile.k + profile.m : 3;
  // One more OSD than a PG needs lets the cluster recover from the loss of one.
  const defaultCount = options.single ? 1 : poolSize + 1;
  const { single, osds = defaultCount, hosts = defaultCount } = options;
  if (erasure && osds < poolSize)
    throw usageError(`--erasure ${erasure} needs at least ${poolSize} OSDs, got --osds ${osds}`);
  const { monitors = single ? 1 : 3, gateways = 1, nbd = !single, nfs = !single } = options;
  const daemons = numberedDaemons("mon", monitors);
  for (let id = 0; id < osds; id++) daemons.push({ name: `osd.${id}`, host: `h${id % hosts}` });
  const base = { format: LAYOUT_FORMAT, cluster, address: LOOPBACK, tls: false } as const;
  const layout = { ...base, daemons, ports: {}, erasure };
  return updateLayout(layout, { ...options, gateways, nbd, nfs });
}

function defaultProfile(osds = Number.POSITIVE_INFINITY): ErasureProfile {
  return { k: osds >= 6 ? 4 : 2, m: osds >= 4 ? 2 : 1 };
}

/** Returns the reason that the options conflict with an existing cluster, or undefined. */
export function findLayoutConflict(layout: Layout, options: LayoutOptions): string | undefined {
  const monitors = daemonsOf(layout, "mon").length;
  const osds = osdsOf(layout).length;
  if ((options.monitors ?? monitors) !== monitors) {
    return `it has ${formatQuantity(monitors, "monitor")}, and that number cannot be changed`;
  }
  if ((options.osds ?? osds) < osds) {
    return `it has ${formatQuantity(osds, "OSD")}, and reducing that number would lose data`;
  }
  if (!matchesErasure(layout, options.erasure)) {
    const current = layout.erasure ? `uses erasure coding ${layout.erasure}` : "is replicated";
    return `its S3 data pool ${current}; use kelp bucket convert to move data to another pool`;
  }
  // A new cluster has at most one host per OSD, even if --hosts was larger. Cap the option
  // likewise, so that the command that created the cluster can be repeated.
  const hosts = hostCount(layout);
  if (Math.min(options.hosts ?? hosts, osds) === hosts) return undefined;
  return `its OSDs are on ${formatQuantity(hosts, "host")}; use kelp disk add HOST to add a host`;
}

function matchesErasure(layout: Layout, wanted: LayoutOptions["erasure"]): boolean {
  if (!wanted) return true;
  if (wanted === true) return Boolean(layout.erasure);
  return formatProfile(wanted) === layout.erasure;
}

/** Applies the options to a layout. OSDs are only ever added. Check `findLayoutConflict` first. */
export function updateLayout(old: Layout, options: LayoutOptions): Layout {
  const { osds = 0, memory = old.memory, tls = old.tls, listen = old.listen } = options;
  let layout: Layout = { ...old, memory, tls, listen };
  while (osdsOf(layout).length < osds) layout = withOsd(layout, emptiestHost(osdsOf(layout)));
  for (const kind of SERVICE_ROLES) {
    const count = options[kind === "gateway" ? "gateways" : kind];
    if (count === undefined) continue;
    // For NBD and NFS, the option is a boolean, which becomes a count of 0 or 1.
    const others = layout.daemons.filter(({ name }) => kindOf(name) !== kind);
    layout = { ...layout, daemons: [...others, ...numberedDaemons(kind, Number(count))] };
  }
  return { ...layout, ports: choosePorts(layout, options.port) };
}

/** Appends an OSD with the next higher ID. */
export function withOsd(layout: Layout, host: string): Layout {
  const id = Math.max(-1, ...osdsOf(layout).map((osd) => osd.id)) + 1;
  return withDaemon(layout, { name: `osd.${id}`, host });
}

export function hostCount(layout: Layout): number {
  return new Set(osdsOf(layout).map(({ host }) => host)).size;
}

/**
 * Gives the daemons of each kind consecutive ports, and keeps existing ones unless a new S3 port is
 * given. Gateway ports come first in the result, so they win any conflict in `assignPorts`.
 */
function choosePorts(layout: Layout, s3Port?: number): Layout["ports"] {
  // Offsets the listener's default port. Each gateway takes two ports: S3 and the admin API.
  const choose = (listener: string, offset: number) =>
    s3Port === 0 ? 0 : portOf({ ports: {} }, listener) + offset;
  const gateways: Record<string, number> = {};
  const others: Record<string, number> = { agent: choose("agent", 0) };
  for (const { name } of layout.daemons) {
    const index = Number(idOf(name)) - 1;
    for (const listener of listListeners(layout, name)) {
      if (kindOf(name) !== "gateway") others[listener] = choose(listener, index);
      else gateways[listener] = choose(listener, 2 * index + (s3Port ?? S3_PORT) - S3_PORT);
    }
  }
  // The first spread sets the order of the keys, and later spreads override the values.
  return { ...gateways, ...others, ...layout.ports, ...(s3Port !== undefined && gateways) };
}
