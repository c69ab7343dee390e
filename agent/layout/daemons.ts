/** Command lines, zoo.cfg files and memory targets for the daemons of a local cluster. */
import { existsSync } from "node:fs";
import { join } from "node:path";
import { MIN_OSD_MEMORY } from "../../osd/config/osd-memory.ts";
import {
  addressOf,
  connectStringOf,
  credentialPath,
  enabledServers,
  gatewayIds,
  hostAddressOf,
  keyPath,
  type Layout,
  monitorIds,
  type OsdEntry,
  osdDirectory,
  type ServerKind,
  type ServerSwitches,
  serverName,
  usesNbdTls,
} from "./layout.ts";

const MIB = 1 << 20;
/** Memory use measured under full write load. */
const MONITOR_BYTES = 64 * MIB;
const GATEWAY_BYTES = 160 * MIB;
const AGENT_BYTES = 64 * MIB;
/** Memory of an idle NBD or NFS server. `minimumMemory` omits it, to keep old budgets valid. */
const SERVER_BYTES = 64 * MIB;

export interface DaemonCounts extends ServerSwitches {
  readonly monitors: number;
  readonly gateways: number;
  readonly osds: readonly unknown[];
}

/** Returns the smallest workable memory budget for the cluster. */
export function minimumMemory(counts: DaemonCounts): number {
  return nonOsdMemory(counts) + counts.osds.length * MIN_OSD_MEMORY;
}

/**
 * Returns each OSD's share of the memory that the other daemons do not need, and at least
 * MIN_OSD_MEMORY.
 */
export function osdMemory(budgetBytes: number, counts: DaemonCounts): number {
  const reserved = nonOsdMemory(counts) + enabledServers(counts).length * SERVER_BYTES;
  const share = Math.floor((budgetBytes - reserved) / Math.max(1, counts.osds.length));
  return Math.max(MIN_OSD_MEMORY, share);
}

function nonOsdMemory({ monitors, gateways }: DaemonCounts): number {
  return AGENT_BYTES + monitors * MONITOR_BYTES + gateways * GATEWAY_BYTES;
}

/** ZooKeeper session timeout. A short one detects failures quickly and is safe on loopback. */
export const SESSION_MS = 4_000;
const SESSION_TIMEOUT = `${SESSION_MS}ms`;

/** Each layer depends on the lower ones, so the highest layer is stopped first. */
export const LAYER = { monitor: 0, osd: 1, gateway: 2, agent: 3 } as const;

export interface Daemon {
  readonly name: string;
  readonly layer: number;
  /** Arguments to `kelp`. */
  readonly args: readonly string[];
}

/** Lists the daemons that should run, excluding OSDs that were stopped or killed. */
export function listDaemons(layout: Layout, directory: string): Daemon[] {
  return [
    ...monitorIds(layout).map((id) => monitorDaemon(id, directory)),
    ...layout.osds
      .filter(({ isKilled }) => !isKilled)
      .map((osd) => osdDaemon(osd, layout, directory)),
    ...gatewayIds(layout).map((id) => gatewayDaemon(id, layout, directory)),
    ...enabledServers(layout).map((kind) => serverDaemon(kind, layout, directory)),
  ];
}

export function osdDaemon({ id, host }: OsdEntry, layout: Layout, directory: string): Daemon {
  const name = `osd.${id}`;
  const dataDirectory = osdDirectory(directory, id);
  const args = ["osd", "run", "--dir", dataDirectory, "--osd", `${id}`, "--host", host];
  args.push("--listen", `${hostAddressOf(layout, name)}:0`, ...metricsArgs(name, layout));
  const { memory, blobStore } = layout;
  if (blobStore !== undefined) args.push("--blob-store", blobStore);
  if (memory !== undefined) args.push("--memory", `${osdMemory(memory, layout)}`);
  return { name, layer: LAYER.osd, args: [...args, ...connectionArgs(name, layout, directory)] };
}

function monitorDaemon(id: number, directory: string): Daemon {
  const name = `mon.${id}`;
  const args = ["monitor", "--config", join(directory, name, "zoo.cfg")];
  return { name, layer: LAYER.monitor, args: [...args, "--session-timeout", SESSION_TIMEOUT] };
}

function gatewayDaemon(id: number, layout: Layout, directory: string): Daemon {
  const name = `gateway.${id}`;
  // The admin API needs the cluster key, which a gateway credential does not provide.
  const extra = layout.tls ? ["--tls"] : ["--admin", addressOf(layout, `${name} admin`)];
  const listen = ["--listen", addressOf(layout, name), ...extra];
  const args = ["gateway", "run", ...listen, ...connectionArgs(name, layout, directory)];
  args.push(...metricsArgs(name, layout), ...keystoneArgs(directory));
  args.push("--access-log-file", join(directory, "log", `${name}.access.log`));
  return { name, layer: LAYER.gateway, args };
}

export function serverDaemon(kind: ServerKind, layout: Layout, directory: string): Daemon {
  const name = serverName(kind);
  const args = [kind, "run", "--listen", addressOf(layout, name), ...metricsArgs(name, layout)];
  if (kind === "nbd" && usesNbdTls(layout)) args.push("--tls");
  args.push(...connectionArgs(name, layout, directory));
  return { name, layer: LAYER.gateway, args };
}

/** The gateways of a data directory use Keystone if the operator has put this file there. */
export function keystoneArgs(directory: string): string[] {
  const path = join(directory, "keystone.json");
  return existsSync(path) ? ["--keystone-config", path] : [];
}

/** Any free port will do, because daemons advertise it for Prometheus service discovery. */
function metricsArgs(name: string, layout: Layout): string[] {
  return ["--http", `${hostAddressOf(layout, name)}:0`];
}

function connectionArgs(name: string, layout: Layout, directory: string): string[] {
  const keyFile = layout.tls ? credentialPath(directory, name) : keyPath(directory);
  const location = ["--coordinator", connectStringOf(layout), "--key-file", keyFile];
  return [...location, "--session-timeout", SESSION_TIMEOUT];
}

/** Generates a monitor's zoo.cfg. Each monitor also runs an embedded controller. */
export function formatZooCfg(id: number, layout: Layout, directory: string): string {
  const { ports } = layout;
  const address = hostAddressOf(layout, `mon.${id}`);
  const servers = monitorIds(layout).map((each) => {
    const peers = ports[`mon.${each} peers`] ?? 0;
    const host = hostAddressOf(layout, `mon.${each}`);
    // ZooKeeper's syntax requires an election port, but Kelp does not use it.
    return `server.${each}=${host}:${peers}:${peers + 1_000};${addressOf(layout, `mon.${each}`)}`;
  });
  return [
    "# Generated by kelp up on every start. Do not edit.",
    `dataDir=${join(directory, `mon.${id}`)}`,
    "4lw.commands.whitelist=ruok,srvr",
    `kelp.clusterKeyFile=${keyPath(directory)}`,
    ...(layout.tls ? ["kelp.tls=always"] : []),
    `kelp.controllerAddress=${address}`,
    `kelp.controllerPort=${ports[`mon.${id} controller`]}`,
    `kelp.httpAddress=${address}`,
    "kelp.httpPort=0",
    `kelp.dashboardAddress=${address}`,
    `kelp.dashboardPort=${ports[`mon.${id} dashboard`]}`,
    ...(servers.length > 1
      ? servers
      : [`clientPortAddress=${address}`, `clientPort=${ports[`mon.${id}`]}`]),
    "",
  ].join("\n");
}
