/**
 * Starts a local cluster and waits until it is ready. All daemons are launched in parallel and
 * retry until their dependencies are up, because module loading dominates their startup time. With
 * TLS, the OSDs and gateways start later, because their credentials are recorded in the monitors.
 * The NBD and NFS servers start last, so that they load while the others wait for the new cluster.
 */

import { setTimeout as delay } from "node:timers/promises";
import { formatSignInLink, SignIns } from "../../admin/operations/sign-ins.ts";
import type { Keyring } from "../../cluster/auth/keyring.ts";
import { withControllerClient } from "../../cluster/coordination/client-messenger.ts";
import { openCoordinator } from "../../cluster/coordination/identity.ts";
import { formatPgState, isInState } from "../../cluster/map/pg-state.ts";
import { GATEWAY_POOL_NAMES } from "../../cluster/map/pool-info.ts";
import type { ClusterStatus } from "../../cluster/message/query.ts";
import { DEFAULT_MACHINE } from "../../cluster/runtime/machine.ts";
import type { ZooKeeperClient } from "../../cluster/zookeeper/client/client.ts";
import { AUTH_PATH } from "../../gateway/swift/route.ts";
import { type Daemon, LAYER, listDaemons, SESSION_MS, serverDaemon } from "../layout/daemons.ts";
import {
  addressOf,
  caPath,
  connectStringOf,
  enabledServers,
  hostCount,
  type Layout,
  nbdUrlOf,
  serverName,
  urlOf,
} from "../layout/layout.ts";
import type { Supervisor } from "../supervisor/supervisor.ts";
import type { Agent } from "./agent.ts";
import { bootstrapCluster } from "./bootstrap.ts";
import { LocalCredentials } from "./local-credentials.ts";

/**
 * Returns the reason that the cluster is not ready, or undefined. If an OSD was deliberately
 * stopped, PGs only need to be active, not clean.
 */
export function whyNotReady(
  { osds, pgCount, pgStates }: Pick<ClusterStatus, "osds" | "pgCount" | "pgStates">,
  expected: { readonly osds: number; readonly requireClean: boolean },
): string | undefined {
  if (osds.up < expected.osds) return `${osds.up} of ${expected.osds} OSDs are up`;
  if (pgCount === 0) return "no PGs exist yet";
  const isReady = (state: number): boolean =>
    isInState(state, "active") && (!expected.requireClean || isInState(state, "clean"));
  const others = pgStates.filter(({ state, count }) => count > 0 && !isReady(state));
  if (others.length === 0) return undefined;
  return others.map(({ state, count }) => `${count} PGs are ${formatPgState(state)}`).join(", ");
}

/** Interval for polling PG states. */
const POLL_INTERVAL_MS = 100;
/** How long to wait for clean PGs before reporting ready anyway; they may be recovering. */
const CLEAN_TIMEOUT_MS = 30_000;

/** Snapshots share the gateway's index pool, so they add no PGs and no time to the first start. */
export const SNAPSHOTS = [
  { who: "controller", name: "snapshot-pool", text: GATEWAY_POOL_NAMES.index },
] as const;

export interface ConnectionInfo {
  /** A one-time sign-in link. */
  readonly dashboard: string;
  readonly s3: {
    readonly endpoint: string;
    readonly accessKey: string;
    readonly secretKey: string;
  };
  /** TempAuth credentials, which are the S3 keys. */
  readonly swift: { readonly authUrl: string; readonly user: string; readonly key: string };
  /** URL of the NBD server, unless it is turned off. Append `/VOLUME` to select a volume. */
  readonly nbd?: string;
  /** `host:port` of the NFS server, unless it is turned off. Export paths are `/NAME`. */
  readonly nfs?: string;
  /** The monitors' ZooKeeper connect string. */
  readonly zookeeper: string;
  /** URL of the admin API. */
  readonly admin: string;
  readonly dir: string;
  /** With --tls: the path of the certificate that clients must trust. */
  readonly caFile?: string;
}

export interface LocalClusterOptions {
  readonly directory: string;
  readonly layout: Layout;
  readonly keyring: Keyring;
  readonly supervisor: Pick<Supervisor, "run" | "waitUntilReady">;
  readonly notify: (text: string) => void;
  readonly agent: Pick<Agent, "register">;
}

export class LocalCluster {
  readonly #options: LocalClusterOptions;
  readonly #zookeeper: ZooKeeperClient;

  constructor(options: LocalClusterOptions) {
    const { layout, keyring } = options;
    this.#options = options;
    this.#zookeeper = openCoordinator({
      coordinator: connectStringOf(layout),
      keyring,
      ...DEFAULT_MACHINE,
      sessionTimeoutMs: SESSION_MS,
    });
  }

  /**
   * Resolves when every daemon is listening and all PGs are active+clean, or the wait for them times
   * out.
   */
  async start(): Promise<ConnectionInfo> {
    const { directory, layout, keyring, supervisor, agent } = this.#options;
    const daemons = listDaemons({ ...layout, nbd: false, nfs: false }, directory);
    const deferred = daemons.filter(({ layer }) => layout.tls && layer !== LAYER.monitor);
    for (const daemon of daemons) if (!deferred.includes(daemon)) supervisor.run(daemon);
    await this.#zookeeper.connected();
    const options = { id: layout.id, keyring, hostCount: hostCount(layout), settings: SNAPSHOTS };
    const { accessKey, secretKey } = await bootstrapCluster(this.#zookeeper, options);
    const credentials = new LocalCredentials({ client: this.#zookeeper, keyring }, directory);
    await credentials.reconcile(layout);
    for (const daemon of deferred) supervisor.run(daemon);
    agent.register(this.#zookeeper);
    const waitUntilReady = ({ name }: Daemon) => supervisor.waitUntilReady(name);
    const servers = enabledServers(layout);
    for (const kind of servers) {
      if (layout.tls) await credentials.ensure(serverName(kind), layout);
      const server = serverDaemon(kind, layout, directory);
      supervisor.run(server);
      daemons.push(server);
    }
    await Promise.all(daemons.map(waitUntilReady));
    await this.#waitForClean();
    const endpoint = urlOf(layout, "gateway.1");
    const token = await new SignIns(this.#zookeeper, keyring).create("link", {
      accessKey,
      secretKey,
    });
    return {
      dashboard: formatSignInLink(urlOf(layout, "mon.1 dashboard"), token),
      s3: { endpoint, accessKey, secretKey: secretKey.reveal() },
      swift: { authUrl: endpoint + AUTH_PATH, user: accessKey, key: secretKey.reveal() },
      ...(servers.includes("nbd") && { nbd: nbdUrlOf(layout) }),
      ...(servers.includes("nfs") && { nfs: addressOf(layout, serverName("nfs")) }),
      zookeeper: connectStringOf(layout),
      admin: urlOf(layout, layout.tls ? "mon.1 dashboard" : "gateway.1 admin"),
      dir: directory,
      ...(layout.tls && { caFile: caPath(directory) }),
    };
  }

  async close(): Promise<void> {
    await this.#zookeeper.close();
  }

  async #waitForClean(): Promise<void> {
    const { layout, keyring, notify } = this.#options;
    const running = layout.osds.filter(({ isKilled }) => !isKilled);
    const expected = { osds: running.length, requireClean: running.length === layout.osds.length };
    const endMs = performance.now() + CLEAN_TIMEOUT_MS;
    await withControllerClient({ client: this.#zookeeper, keyring }, async (controller) => {
      for (;;) {
        const response = await controller.request({ type: "queryStatus" });
        const why =
          response.type === "status" ? whyNotReady(response.status, expected) : response.type;
        if (why === undefined) return;
        if (performance.now() > endMs) {
          notify(`the cluster is not yet clean: ${why}; see kelp status`);
          return;
        }
        await delay(POLL_INTERVAL_MS);
      }
    });
  }
}
