/**
 * Cluster initialization. `initCluster` creates the directories, then epoch 0, and finally
 * `/kelp/cluster`, which marks completion. An interrupted attempt can be repeated with the same
 * key.
 */

import { type Clock, exponentialBackoffMs, sleep } from "../base/clock.ts";
import { ClusterError, configError, isClusterError } from "../base/error.ts";
import type { Log } from "../base/log.ts";
import { requireBaselineFeatures } from "../map/features.ts";
import { EMPTY_MAP } from "../map/incremental.ts";
import type { Shutdown } from "../runtime/shutdown.ts";
import { decode, encode, record, str, u32, u53 } from "../wire/codec.ts";
import { CodecError } from "../wire/codec-error.ts";
import { versioned } from "../wire/versioned.ts";
import type { ZooKeeperClient } from "../zookeeper/client/client.ts";
import { type Acl, formatAcl } from "../zookeeper/protocol/acl.ts";
import { isZooKeeperError } from "../zookeeper/protocol/errors.ts";
import { Reconciler } from "../zookeeper/recipe/reconciler.ts";
import { ignoreError, withRetries } from "../zookeeper/recipe/retry.ts";
import { epochNode } from "./map-nodes.ts";
import { readLatestMap } from "./map-reader.ts";
import { DIRECTORIES, PATHS } from "./paths.ts";

/** Version of the znode layout under /kelp. A program rejects a newer one. */
const LAYOUT_VERSION = 1;

const FOREIGN_ROOT_HINT =
  `If another client created ${PATHS.root}, use a different root (--coordinator host:port/path) ` +
  'or remove it as the super user (see "Removing protected znodes" in docs/reference/monitors.md)';

const clusterNode = versioned(1, record({ id: str, createdMs: u53, format: u32 }));

export interface ClusterIdentity {
  /** A UUID. */
  readonly id: string;
  readonly createdMs: number;
  readonly format: number;
}

export type InitResult =
  | { readonly type: "created"; readonly cluster: ClusterIdentity }
  /** A cluster already exists and was left unchanged. */
  | { readonly type: "exists"; readonly cluster: ClusterIdentity };

export interface InitOptions {
  /** A new UUID. */
  readonly id: string;
  readonly wallMs: number;
  /** Runs just before a new cluster becomes visible to the daemons that are waiting for it. */
  readonly prepare?: () => Promise<void>;
}

/** Throws CONFIG_INVALID if /kelp has another owner or the chroot does not exist. */
export async function initCluster(
  client: ZooKeeperClient,
  { id, wallMs, prepare }: InitOptions,
): Promise<InitResult> {
  const existing = await readCluster(client);
  if (existing !== undefined) return { type: "exists", cluster: existing };
  for (const path of DIRECTORIES) await createPrivateNode(client, path);
  const { epoch, digest } = EMPTY_MAP;
  const start = { epoch, digest, checkpoint: epoch };
  await createPrivateNode(client, PATHS.mapEpoch, encode(epochNode, start));
  await prepare?.();
  const cluster = { id, createdMs: wallMs, format: LAYOUT_VERSION };
  await createPrivateNode(client, PATHS.cluster, encode(clusterNode, cluster));
  const found = await readCluster(client);
  if (found === undefined) {
    throw configError(`${PATHS.cluster} was deleted during initialization`);
  }
  // A concurrent initialization may have won.
  return found.id === id ? { type: "created", cluster } : { type: "exists", cluster: found };
}

/** Returns undefined without a cluster. Throws CONFIG_INVALID on a wrong key or newer format. */
export async function readCluster(client: ZooKeeperClient): Promise<ClusterIdentity | undefined> {
  const read = await explainNoAuth(() =>
    withRetries(client, async () => {
      await client.sync(PATHS.root);
      return await ignoreError("NONODE", client.getData(PATHS.cluster));
    }),
  );
  if (read === undefined) return undefined;
  const cluster = decodeCluster(read.data);
  if (cluster.format <= LAYOUT_VERSION) return cluster;
  throw configError(
    `cluster format ${cluster.format} is newer than the supported format ${LAYOUT_VERSION}; upgrade Kelp`,
  );
}

function decodeCluster(data: Uint8Array): ClusterIdentity {
  try {
    return decode(clusterNode, data);
  } catch (cause) {
    if (!(cause instanceof CodecError)) throw cause;
    throw configError(
      `${PATHS.cluster} is not a Kelp cluster record: ${cause.message}. ${FOREIGN_ROOT_HINT}`,
      cause,
    );
  }
}

async function createPrivateNode(
  client: ZooKeeperClient,
  path: string,
  data?: Uint8Array,
): Promise<void> {
  const acl = client.aclFor(path);
  const found = await explainNoAuth(() =>
    withRetries(client, async () => {
      await ignoreError("NODEEXISTS", client.create(path, data));
      return (await client.getAcl(path)).acl;
    }),
  ).catch((error: unknown) => {
    if (!isZooKeeperError(error, "NONODE")) throw error;
    throw configError(
      `cannot create ${path}: the chroot in the coordinator address does not exist; create it first`,
      error,
    );
  });
  if (formatAclList(found) === formatAclList(acl)) return;
  throw configError(
    `${path} exists with an unexpected ACL (${formatAclList(found)}). ${FOREIGN_ROOT_HINT}`,
  );
}

/** Reports NOAUTH as a configuration error: the key is wrong, or /kelp has another owner. */
async function explainNoAuth<T>(attempt: () => Promise<T>): Promise<T> {
  try {
    return await attempt();
  } catch (cause) {
    if (!isZooKeeperError(cause, "NOAUTH")) throw cause;
    throw configError(
      `${PATHS.root} is not accessible with this key; check --key-file. ${FOREIGN_ROOT_HINT}`,
      cause,
    );
  }
}

function formatAclList(acl: readonly Acl[]): string {
  return acl.map(formatAcl).join(" ");
}

/**
 * Throws UPGRADE_UNFINISHED if the newest map lacks a baseline feature (invariant C12). Features are
 * never disabled, so a process calls this once, before it writes anything.
 */
export async function requireFinishedUpgrade(client: ZooKeeperClient): Promise<void> {
  const map = await readLatestMap(client).catch((error: unknown) => {
    // Repairs must work without a readable map. A process that needs the map reports the error.
    if (!isUnreadableMap(error)) throw error;
  });
  if (map !== undefined) requireBaselineFeatures("the cluster", map);
}

/**
 * Runs `requireFinishedUpgrade` in the background, for a process that must start without a quorum.
 * Resolves once the check has passed.
 */
export function startUpgradeCheck(
  client: ZooKeeperClient,
  onFailure: (error: unknown) => void,
): Promise<void> {
  return new Promise((resolve) => {
    const reconcile = async (): Promise<void> => {
      await requireFinishedUpgrade(client);
      reconciler.stop();
      resolve();
    };
    const reconciler = new Reconciler({ client, reconcile, onFailure });
  });
}

/** The cluster does not exist yet, the key is wrong, or the map is corrupt or too new. */
function isUnreadableMap(error: unknown): boolean {
  return (
    isClusterError(error, "CONFIG_INVALID") ||
    isZooKeeperError(error, "NOAUTH") ||
    isClusterError(error, "MAP_CORRUPT") ||
    isClusterError(error, "PROGRAM_OUTDATED")
  );
}

async function readSupportedCluster(client: ZooKeeperClient): Promise<ClusterIdentity | undefined> {
  const cluster = await readCluster(client);
  if (cluster !== undefined) await requireFinishedUpgrade(client);
  return cluster;
}

/** `kelp up` initializes the cluster just after its daemons connect, so the first polls are quick. */
const MIN_POLL_INTERVAL_MS = 50;
const MAX_POLL_INTERVAL_MS = 1_000;
const LOG_INTERVAL_MS = 30_000;

/**
 * Polls until the cluster has been initialized. Rejects with INTERRUPTED on shutdown, and with
 * UPGRADE_UNFINISHED if the cluster lacks a baseline feature.
 */
export async function waitForCluster(
  client: ZooKeeperClient,
  {
    log,
    shutdown,
    clock,
  }: { readonly log: Log; readonly shutdown: Shutdown; readonly clock: Clock },
): Promise<ClusterIdentity> {
  let loggedAtMs = Number.NEGATIVE_INFINITY;
  let isShuttingDown = false;
  shutdown.register({
    name: "wait for a cluster",
    phase: "stop accepting",
    close: () => {
      isShuttingDown = true;
    },
  });
  for (let retry = 0; ; retry++) {
    let problem = "no cluster found at the coordinator yet; run kelp cluster init";
    const cluster = await readSupportedCluster(client).catch((error: unknown) => {
      if (!isClusterError(error, "UNREACHABLE")) throw error;
      problem = "the coordinator is unreachable, or refuses this credential; still trying";
    });
    if (cluster !== undefined) return cluster;
    if (isShuttingDown) throw new ClusterError("INTERRUPTED", "the process is shutting down");
    if (clock.nowMs() - loggedAtMs >= LOG_INTERVAL_MS) {
      loggedAtMs = clock.nowMs();
      log.warn(problem);
    }
    await sleep(clock, exponentialBackoffMs(retry, MIN_POLL_INTERVAL_MS, MAX_POLL_INTERVAL_MS));
  }
}
