/**
 * The addresses at which daemons serve metrics, for Prometheus service discovery.
 *
 * The znode of an OSD or a monitor is persistent, so that a dead daemon remains a target and
 * Prometheus reports it as down. Readers ignore it once the daemon has been removed from the map or
 * the ensemble. The cluster has no list of the other daemons that should be running, so
 * their znodes are ephemeral.
 */
import { hostname } from "node:os";
import { equalBytes } from "../base/bytes.ts";
import type { Log } from "../base/log.ts";
import type { OsdMap } from "../map/osd-map.ts";
import { formatAddress, parseAddress } from "../net/address.ts";
import type { Shutdown } from "../runtime/shutdown.ts";
import { encode, record, str, tryDecode } from "../wire/codec.ts";
import { versioned } from "../wire/versioned.ts";
import type { ZooKeeperClient } from "../zookeeper/client/client.ts";
import type { EnsembleConfig } from "../zookeeper/client/ensemble-config.ts";
import { childPath } from "../zookeeper/protocol/path.ts";
import { ensurePath } from "../zookeeper/recipe/ensure-path.ts";
import { Reconciler } from "../zookeeper/recipe/reconciler.ts";
import { ignoreError, withRetries } from "../zookeeper/recipe/retry.ts";
import {
  GATEWAY_METRICS_PATH,
  MONITOR_METRICS_PATH,
  NBD_METRICS_PATH,
  NFS_METRICS_PATH,
  OSD_METRICS_PATH,
} from "./paths.ts";

/** Maximum targets that are listed for each kind of daemon other than OSDs and monitors. */
export const MAX_UNMANAGED_TARGETS = 1_000;
const MAX_TARGET_BYTES = 1_024;
const READ_BATCH_SIZE = 64;
const WILDCARD_HOSTS = ["0.0.0.0", "::"];

/** Each role can write to only one of the directories, so it cannot pose as another kind. */
const KINDS = {
  monitor: { directory: MONITOR_METRICS_PATH, prefix: "mon.", mode: "PERSISTENT" },
  controller: { directory: MONITOR_METRICS_PATH, prefix: "controller.", mode: "EPHEMERAL" },
  osd: { directory: OSD_METRICS_PATH, prefix: "osd.", mode: "PERSISTENT" },
  gateway: { directory: GATEWAY_METRICS_PATH, prefix: "gateway.", mode: "EPHEMERAL" },
  nbd: { directory: NBD_METRICS_PATH, prefix: "nbd.", mode: "EPHEMERAL" },
  nfs: { directory: NFS_METRICS_PATH, prefix: "nfs.", mode: "EPHEMERAL" },
} as const;
export type TargetKind = keyof typeof KINDS;

const targetNode = versioned(1, record({ address: str, host: str }));

export interface MetricsTarget {
  readonly kind: TargetKind;
  /** The daemon's name, such as "osd.3". */
  readonly name: string;
  /** `host:port` of the daemon's HTTP port. */
  readonly address: string;
  readonly host: string;
}

export interface AdvertiseOptions {
  readonly kind: TargetKind;
  readonly name: string;
  /** The bound address of the HTTP port. Undefined removes the address of an earlier run. */
  readonly httpAddress: string | undefined;
  /** The daemon's main address. Its host is advertised if the HTTP port is bound to a wildcard. */
  readonly serviceAddress: string;
  /** Defaults to this machine's short host name. */
  readonly host?: string;
  readonly log: Log;
  readonly shutdown: Shutdown;
}

/** Publishes the daemon's metrics address until shutdown. A failure is logged and is not fatal. */
export function advertiseMetrics(client: ZooKeeperClient, options: AdvertiseOptions): void {
  const { kind, name, httpAddress, host = hostname().split(".")[0] ?? "", log, shutdown } = options;
  const { directory, mode } = KINDS[kind];
  const path = childPath(directory, name);
  const address = httpAddress && reachableAddress(httpAddress, options.serviceAddress);
  const data = address === undefined ? undefined : encode(targetNode, { address, host });
  const reconcile = async (): Promise<void> => {
    // Only the owner can create children of /kelp, so the other roles wait for a controller.
    if (directory === MONITOR_METRICS_PATH) {
      for (const each of Object.values(KINDS)) await ensurePath(client, each.directory);
    } else if (data !== undefined) {
      if ((await client.exists(directory, { watch: reconciler.trigger })) === undefined) return;
    }
    const node = await ignoreError("NONODE", client.getData(path));
    if (node !== undefined) {
      const isOwn = mode === "PERSISTENT" || node.stat.ephemeralOwner === client.sessionId;
      if (isOwn && data !== undefined && equalBytes(node.data, data)) return;
      await ignoreError("NONODE", client.delete(path));
    }
    if (data !== undefined) await ignoreError("NODEEXISTS", client.create(path, data, { mode }));
  };
  const reconciler: Reconciler = new Reconciler({
    client,
    reconcile,
    onFailure: (error) => log.warn("cannot advertise the metrics address", { error }),
  });
  shutdown.register({ name: "metrics address", phase: "drain", close: () => reconciler.stop() });
}

function reachableAddress(httpAddress: string, serviceAddress: string): string {
  const { host, port } = parseAddress(httpAddress);
  const hosts = [host, parseAddress(serviceAddress).host];
  return formatAddress(hosts.find((each) => !WILDCARD_HOSTS.includes(each)) ?? hostname(), port);
}

/** Lists the daemons that Prometheus should scrape. Skips unreadable and malformed znodes. */
export async function readMetricsTargets(
  client: ZooKeeperClient,
  { map, ensemble }: { readonly map: Pick<OsdMap, "osds">; readonly ensemble: EnsembleConfig },
): Promise<MetricsTarget[]> {
  const osds = new Set([...map.osds].flatMap(([id, osd]) => (osd.destroyed ? [] : `osd.${id}`)));
  const monitors = new Set(ensemble.servers.map(({ id }) => `mon.${id}`));
  const select = (kind: TargetKind, names: string[]): string[] => {
    if (kind === "osd") return names.filter((name) => osds.has(name));
    if (kind !== "monitor") return names.slice(0, MAX_UNMANAGED_TARGETS);
    // No monitor has been removed from an ensemble that was never reconfigured.
    return names.filter((name) => ensemble.version === 0 || monitors.has(name));
  };
  const targets: MetricsTarget[] = [];
  for (const kind of Object.keys(KINDS) as TargetKind[]) {
    const names = select(kind, await listNames(client, kind));
    while (names.length > 0) {
      const reads = names.splice(0, READ_BATCH_SIZE).map((name) => readTarget(client, kind, name));
      targets.push(...(await Promise.all(reads)).filter((target) => target !== undefined));
    }
  }
  return targets;
}

async function listNames(client: ZooKeeperClient, kind: TargetKind): Promise<string[]> {
  const { directory, prefix } = KINDS[kind];
  const listing = await withRetries(client, () =>
    ignoreError("NONODE", client.getChildren(directory)),
  );
  const isValid = (name: string) => name.startsWith(prefix) && /^[\w.-]{1,64}$/.test(name);
  return (listing?.children ?? []).filter(isValid).toSorted();
}

async function readTarget(
  client: ZooKeeperClient,
  kind: TargetKind,
  name: string,
): Promise<MetricsTarget | undefined> {
  const path = childPath(KINDS[kind].directory, name);
  const node = await withRetries(client, () =>
    ignoreError("NOAUTH", ignoreError("NONODE", client.getData(path))),
  );
  if (node === undefined || node.data.byteLength > MAX_TARGET_BYTES) return undefined;
  const target = tryDecode(targetNode, node.data);
  // Prometheus builds a URL from the address, so it must not contain a path or user information.
  const isValid = /^(?:\[[\da-f:.]+\]|[\w.-]+):\d{1,5}$/i.test(target?.address ?? "");
  return target !== undefined && isValid ? { kind, name, ...target } : undefined;
}
