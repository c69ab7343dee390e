/**
 * What a data directory of `kelp up` says of its cluster: which daemons there are, and at which ports. All of it stands in one
 * file, `cluster.json`; the daemons' own files are made of it anew at every start, so the directory can be moved.
 *
 *   .kelp/cluster.json   this
 *   .kelp/key            the cluster key
 *   .kelp/mon.1/         a monitor's zoo.cfg and store
 *   .kelp/osd.0/         an OSD's data
 *   .kelp/log/osd.0.log  what a daemon logged
 */
import { join } from "node:path";
import { formatNumberOf } from "../output/amount.ts";

export const HOST = "127.0.0.1";
export const S3_PORT = 9000;
const FORMAT = 1;

export interface OsdPlace {
  readonly id: number;
  /** In the CRUSH map; on this machine all the same. */
  readonly host: string;
  /** Or stopped, by an operator: it stays so until it is started. */
  readonly isKilled: boolean;
}

export interface Layout {
  readonly format: typeof FORMAT;
  /** The cluster's id. */
  readonly id: string;
  readonly monitors: number;
  readonly gateways: number;
  readonly osds: readonly OsdPlace[];
  /** For all daemons together; without it each takes what it has use for. */
  readonly memory?: number | undefined;
  /** By what listens there; 0: any that is free. */
  readonly ports: Readonly<Record<string, number>>;
  /** By the name of a daemon: where it is, if not on loopback. */
  readonly addresses?: Readonly<Record<string, string>>;
}

/** As they are asked for; what is not said stays as it is. */
export interface Wanted {
  readonly monitors?: number | undefined;
  readonly gateways?: number | undefined;
  readonly osds?: number | undefined;
  readonly hosts?: number | undefined;
  readonly port?: number | undefined;
  readonly memory?: number | undefined;
}

export function newLayout(id: string, wanted: Wanted): Layout {
  const { monitors = 3, gateways = 1, osds = 4, port = S3_PORT, memory } = wanted;
  const { hosts = Math.min(osds, 4) } = wanted;
  const places = Array.from({ length: osds }, (_, osd) => ({
    id: osd,
    host: `h${osd % hosts}`,
    isKilled: false,
  }));
  const counts = { monitors, gateways, osds: places } as const;
  const layout = { format: FORMAT, id, ...counts, memory, ports: {} } as const;
  return withPorts(layout, port);
}

/** What is wrong with that for a cluster that is there; undefined if nothing is. */
export function resumeProblem(layout: Layout, wanted: Wanted): string | undefined {
  const { monitors, osds } = wanted;
  const hosts = hostCount(layout);
  if (monitors !== undefined && monitors !== layout.monitors) {
    return `it has ${formatNumberOf(layout.monitors, "monitor")}, and their number stays as it is`;
  }
  if (osds !== undefined && osds < layout.osds.length) {
    return `it has ${formatNumberOf(layout.osds.length, "OSD")}, and their data would be lost`;
  }
  // A new one has no hosts without OSDs either, and the same words are to start it again.
  if (wanted.hosts !== undefined && Math.min(wanted.hosts, layout.osds.length) !== hosts) {
    return `its OSDs are on ${formatNumberOf(hosts, "host")}; kelp osd add --host makes another one`;
  }
  return undefined;
}

/** The same cluster with more OSDs, other gateways, another port or another budget. */
export function resumed(layout: Layout, wanted: Wanted): Layout {
  const { osds = 0, gateways = layout.gateways, port, memory = layout.memory } = wanted;
  let grown: Layout = { ...layout, gateways, memory };
  while (grown.osds.length < osds) grown = withOsd(grown, emptiestHost(grown));
  return withPorts(grown, port);
}

export function withOsd(layout: Layout, host: string): Layout {
  const id = Math.max(-1, ...layout.osds.map((osd) => osd.id)) + 1;
  return { ...layout, osds: [...layout.osds, { id, host, isKilled: false }] };
}

export function withoutOsd(layout: Layout, id: number): Layout {
  return { ...layout, osds: layout.osds.filter((osd) => osd.id !== id) };
}

export function withKilled(layout: Layout, id: number, isKilled: boolean): Layout {
  const osds = layout.osds.map((osd) => (osd.id === id ? { ...osd, isKilled } : osd));
  return { ...layout, osds };
}

/** Of those with the fewest OSDs the first. `known` are hosts that may have none any more. */
export function emptiestHost({ osds }: Layout, known: Iterable<string> = []): string {
  const counts = new Map([...known].map((host) => [host, 0]));
  for (const { host } of osds) counts.set(host, (counts.get(host) ?? 0) + 1);
  const [least] = [...counts].toSorted((left, right) => left[1] - right[1]);
  return least?.[0] ?? "h0";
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

export function addressOf(layout: Layout, what: string): string {
  return `${hostAddressOf(layout, what)}:${layout.ports[what]}`;
}

/** `what` is a daemon's name, or begins with it: "mon.1 peers". */
export function hostAddressOf({ addresses }: Layout, what: string): string {
  return addresses?.[what.split(" ", 1)[0] ?? ""] ?? HOST;
}

/** As a client of the monitors names them. */
export function coordinatorOf(layout: Layout): string {
  return monitorIds(layout)
    .map((id) => addressOf(layout, `mon.${id}`))
    .join(",");
}

export const layoutPath = (directory: string): string => join(directory, "cluster.json");
export const osdDirectory = (directory: string, id: number): string => join(directory, `osd.${id}`);
export const keyPath = (directory: string): string => join(directory, "key");

export function formatLayout(layout: Layout): string {
  return `${JSON.stringify(layout, undefined, 2)}\n`;
}

/** Undefined if that is none, or one of another program. */
export function parseLayout(text: string): Layout | undefined {
  try {
    const layout = JSON.parse(text);
    return layout?.format === FORMAT && Array.isArray(layout.osds) ? layout : undefined;
  } catch {
    return undefined;
  }
}

/** Ports that are known stay, unless another one is asked for at which S3 begins. Those of S3 come first: where two want one, they have it. */
function withPorts(layout: Layout, s3?: number): Layout {
  const usual = (port: number): number => (s3 === 0 ? 0 : port);
  const gateways: Record<string, number> = {};
  for (const id of gatewayIds(layout)) {
    const first = (s3 ?? S3_PORT) + 2 * (id - 1);
    gateways[`gateway.${id}`] = usual(first);
    gateways[`gateway.${id} admin`] = usual(first + 1);
  }
  const ports: Record<string, number> = { ...gateways, agent: usual(6788) };
  for (const id of monitorIds(layout)) {
    ports[`mon.${id}`] = usual(2180 + id);
    ports[`mon.${id} peers`] = usual(2887 + id);
    ports[`mon.${id} controller`] = usual(6788 + id);
  }
  return { ...layout, ports: { ...ports, ...layout.ports, ...(s3 !== undefined && gateways) } };
}
