/**
 * Starts a local cluster and waits until it is ready. Monitors and OSDs start in parallel and
 * retry until their dependencies are up, because module loading dominates their startup time. With
 * TLS, the OSDs start later, because their credentials are recorded in the monitors.
 * The servers (S3, NBD and NFS) start last, so that they do not compete with the OSDs for the CPU.
 */

import { setTimeout as delay } from "node:timers/promises";
import { formatSignInLink, SignIns } from "../../admin/s3/sign-ins.ts";
import type { Keyring } from "../../cluster/auth/keyring.ts";
import { errorWithHint } from "../../cluster/base/operation-error.ts";
import {
  type ControllerAccess,
  withControllerClient,
} from "../../cluster/coordination/client-messenger.ts";
import { requireFinishedUpgrade } from "../../cluster/coordination/cluster-node.ts";
import { advertiseUrl, tryReadEndpoint } from "../../cluster/coordination/endpoint.ts";
import { openCoordinator } from "../../cluster/coordination/identity.ts";
import { recordStartWithoutFile } from "../../cluster/coordination/startup-file.ts";
import { formatPgState, isInState } from "../../cluster/map/pg-state.ts";
import { GATEWAY_POOL_NAMES } from "../../cluster/map/pool-info.ts";
import type { ClusterStatus } from "../../cluster/message/query.ts";
import { REAL_MACHINE } from "../../cluster/runtime/real-machine.ts";
import type { ZooKeeperClient } from "../../cluster/zookeeper/client/client.ts";
import { readRecordedPools } from "../../gateway/store/pools.ts";
import { AUTH_PATH } from "../../gateway/swift/route.ts";
import type { KeyHolder } from "../../gateway/users/user-directory.ts";
import {
  connectStringOf,
  endpointsOf,
  LAYER,
  listDaemons,
  SESSION_MS,
  urlOf,
} from "../layout/daemons.ts";
import { saveCredential, withDirectoryErrors } from "../layout/data-directory.ts";
import { openKeyring } from "../layout/keyring.ts";
import { caPath, daemonsOf, keyPath, kindOf, type Layout, osdsOf } from "../layout/layout.ts";
import type { Supervisor } from "../supervisor/supervisor.ts";
import type { LocalAgent } from "./agent.ts";
import { bootstrapCluster, reconcileCredentials } from "./bootstrap.ts";
import type { Presets } from "./presets.ts";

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
const POLL_INTERVAL_MS = 50;
/** How long to wait for clean PGs before reporting ready anyway; they may be recovering. */
const CLEAN_TIMEOUT_MS = 30_000;
const MAX_START_ATTEMPTS = 3;

/**
 * The setting that stores the cluster's snapshots in the gateway's index pool, so that they add no
 * PGs and no time to the first start.
 */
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
  /** URL of the block server, unless it is turned off. Append `/VOLUME` to select a volume. */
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

/** Describes a cluster that `kelp up` or `kelp bootstrap` has started, with a new sign-in link. */
export async function createConnectionInfo(
  { client, keyring }: ControllerAccess,
  directory: string,
  layout: Layout,
  { user, accessKey, secretKey }: KeyHolder,
): Promise<ConnectionInfo> {
  const { s3, nbd, nfs } = endpointsOf(layout);
  const caFile = layout.tls ? caPath(directory) : undefined;
  const named = await tryReadEndpoint(client);
  const endpoint = s3 ? advertiseUrl({ origin: s3, caFile }, named).origin : "";
  const dashboard = urlOf(
    layout,
    `${daemonsOf(layout, "controller")[0]?.name ?? "mon.1"} dashboard`,
  );
  const signIn = { user, method: "link", source: "" } as const;
  const token = await new SignIns(client, keyring, REAL_MACHINE).create("link", signIn);
  return {
    dashboard: formatSignInLink(named?.dashboardUrl ?? dashboard, token),
    s3: { endpoint, accessKey, secretKey: secretKey.reveal() },
    swift: { authUrl: endpoint + AUTH_PATH, user: accessKey, key: secretKey.reveal() },
    ...(nbd && { nbd }),
    ...(nfs && { nfs }),
    zookeeper: connectStringOf(layout),
    admin: layout.tls ? dashboard : urlOf(layout, "gateway.1 admin"),
    dir: directory,
    ...(caFile && { caFile }),
  };
}

export interface LocalClusterOptions {
  readonly directory: string;
  readonly layout: Layout;
  readonly keyring: Keyring;
  readonly supervisor: Pick<Supervisor, "run" | "waitForStartup">;
  readonly presets?: Presets;
  /** Applies the file of `kelp up --apply`. The servers start only after it has resolved. */
  readonly applyFile?: ((waitForOsds: () => Promise<unknown>) => Promise<void>) | undefined;
  readonly notify: (text: string) => void;
  readonly agent: Pick<LocalAgent, "register">;
}

export class LocalCluster {
  readonly #options: LocalClusterOptions;
  readonly #zookeeper: ZooKeeperClient;
  /** The daemons that could not start. */
  readonly #failed: string[] = [];

  constructor(options: LocalClusterOptions) {
    const { layout, keyring } = options;
    this.#options = options;
    this.#zookeeper = openCoordinator({
      coordinator: connectStringOf(layout),
      keyring,
      ...REAL_MACHINE,
      sessionTimeoutMs: SESSION_MS,
    });
  }

  /**
   * Resolves when every daemon is listening and all PGs are active+clean, or the wait for them times
   * out. Rejects if a daemon that the cluster needs cannot start.
   */
  start(): Promise<ConnectionInfo> {
    return new Promise((resolve, reject) => this.#start(reject).then(resolve, reject));
  }

  /** `abort` rejects `start` at once, even while a step here waits for a daemon that has failed. */
  async #start(abort: (error: unknown) => void): Promise<ConnectionInfo> {
    const { directory, layout, keyring, supervisor, agent, presets, applyFile } = this.#options;
    const daemons = listDaemons(layout, directory);
    const startups = daemons.map(({ name }) => this.#waitForStartup(name));
    Promise.all(startups).catch(abort);
    const firstDeferredLayer = layout.tls ? LAYER.osd : LAYER.server;
    const deferred = daemons.filter(({ layer }) => layer >= firstDeferredLayer);
    for (const daemon of daemons) if (!deferred.includes(daemon)) supervisor.run(daemon);
    const access = { machine: REAL_MACHINE, client: this.#zookeeper, keyring };
    await access.client.connected();
    await requireFinishedUpgrade(access.client);
    const { erasure } = layout;
    const options = { keyring, isLocal: true, erasure, settings: SNAPSHOTS };
    const key = await bootstrapCluster(access.client, {
      random: access.machine,
      id: layout.cluster,
      key: presets?.key,
      ...options,
    });
    if (layout.tls) await saveCredential(directory, "ca", await keyring.exportAuthorities());
    await withDirectoryErrors(directory, () => reconcileCredentials(access, directory, layout));
    for (const daemon of deferred) if (daemon.layer < LAYER.server) supervisor.run(daemon);
    // Wait for the OSDs before buckets or pools are created. New pools get only the redundancy that
    // the running OSDs allow.
    const isNew = (await readRecordedPools(access.client)) === undefined;
    const waitForOsds = () =>
      Promise.all(startups.filter((_, index) => daemons[index]?.layer === LAYER.osd));
    if (isNew || presets?.buckets.length) await waitForOsds();
    if (applyFile === undefined) await recordStartWithoutFile(access.client);
    else await applyFile(waitForOsds);
    await this.#createBuckets(key, isNew, abort);
    for (const daemon of deferred) if (daemon.layer === LAYER.server) supervisor.run(daemon);
    agent.register(access.client);
    await Promise.all(startups);
    await this.#waitForClean();
    return await createConnectionInfo(access, directory, layout, key);
  }

  /**
   * Creates the preset buckets. This must precede the start of the gateways, so that the buckets
   * exist when a readiness probe first succeeds.
   */
  async #createBuckets(
    { user }: KeyHolder,
    isNew: boolean,
    fail: (error: unknown) => void,
  ): Promise<void> {
    const { directory, layout, presets, notify } = this.#options;
    if (!presets?.buckets.length) return;
    const { ensureBucket, withBuckets } = await import("./initial-buckets.ts");
    // Use a separate keyring: `withBuckets` would give the agent's keyring a revocation list that
    // is never refreshed.
    const keyring = await openKeyring(keyPath(directory));
    const access = { coordinator: connectStringOf(layout), client: this.#zookeeper, keyring, fail };
    // Errors are fatal only for a new cluster. A full or damaged one must still start, so that it
    // can be repaired.
    const tolerate = (subject: string) => (error: Error) => {
      if (isNew) throw error;
      notify(`cannot create ${subject}: ${error.message}`);
    };
    await withBuckets(access, async (buckets) => {
      for (const bucket of presets.buckets)
        await ensureBucket(buckets, user, bucket).catch(tolerate(`bucket ${bucket.name}`));
    }).catch(tolerate("the initial buckets"));
  }

  /** Used instead of `start` after a restart of the agent, when the daemons are already running. */
  resume(): void {
    this.#options.agent.register(this.#zookeeper);
  }

  async close(): Promise<void> {
    await this.#zookeeper.close();
  }

  /**
   * Resolves when the daemon is ready, and rejects if it cannot start. Some failed monitors and
   * OSDs are only reported, because their repair needs a running cluster.
   */
  async #waitForStartup(name: string): Promise<void> {
    const { layout, supervisor, notify } = this.#options;
    const reason = await supervisor.waitForStartup(name, MAX_START_ATTEMPTS);
    if (reason === undefined) return;
    this.#failed.push(name);
    const kind = kindOf(name);
    const problem = `${name} failed to start ${MAX_START_ATTEMPTS} times: ${reason}`;
    if (kind !== "mon" && kind !== "osd") {
      const option = kind === "gateway" ? "--gateways 0" : `--no-${kind}`;
      throw errorWithHint("FAILED", problem, `See its log. To start without it, use ${option}.`);
    }
    const failedCount = this.#failed.filter((each) => kindOf(each) === kind).length;
    const count = daemonsOf(layout, kind).length;
    // The cluster needs a majority of its monitors, and one OSD.
    const fatalCount = kind === "mon" ? count / 2 : count;
    if (failedCount >= fatalCount)
      throw errorWithHint("FAILED", problem, "See its log, and docs/how-to/disaster-recovery.md.");
    notify(`${problem}; continuing without it`);
  }

  async #waitForClean(): Promise<void> {
    const { layout, keyring, notify } = this.#options;
    const running = osdsOf(layout).filter(
      ({ name, isStopped }) => !isStopped && !this.#failed.includes(name),
    );
    const expected = {
      osds: running.length,
      requireClean: running.length === osdsOf(layout).length,
    };
    const endMs = performance.now() + CLEAN_TIMEOUT_MS;
    await withControllerClient(
      { machine: REAL_MACHINE, client: this.#zookeeper, keyring },
      async (controller) => {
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
      },
    );
  }
}
