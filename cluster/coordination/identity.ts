/**
 * Kelp's accounts in the coordinator, and the ACLs of its znodes (invariants C3 and S2).
 *
 * The accounts are users of ZooKeeper's digest scheme, so the same ACLs work on Apache ZooKeeper.
 * The cluster key signs in as the owner. A credential signs in as the reader and, for an OSD, a
 * gateway or a block or NFS server, as the account of its role. Only a key rotation signs in as "super",
 * which Kelp's monitors exempt from ACLs.
 */
import type { Keyring } from "../auth/keyring.ts";
import { CoordinatorTlsPolicy } from "../auth/tls-policy.ts";
import { toHex } from "../base/bytes.ts";
import type { Clock } from "../base/clock.ts";
import { type Log, SILENT_LOG } from "../base/log.ts";
import { type StreamNetwork, withTls } from "../net/stream.ts";
import { type Machine, randomNumber } from "../runtime/machine.ts";
import { ZooKeeperClient } from "../zookeeper/client/client.ts";
import type { StatusListener } from "../zookeeper/client/status-feed.ts";
import { type Acl, digestId, formatAcl, PERMS } from "../zookeeper/protocol/acl.ts";
import { isZooKeeperError } from "../zookeeper/protocol/errors.ts";
import { childPath } from "../zookeeper/protocol/path.ts";
import { ignoreError, withRetries } from "../zookeeper/recipe/retry.ts";
import {
  CONNECTIONS_PATH,
  CREDENTIALS_PATH,
  DASHBOARDS_PATH,
  DISK_ENCRYPTION_PATH,
  damagePath,
  ENDPOINT_PATH,
  GATEWAY_METRICS_PATH,
  GATEWAY_POOLS_PATH,
  GC_PATH,
  HISTORY_CLOCK_PATH,
  IDLE_PATH,
  JANITOR_PATH,
  JOB_REPORTS_PATH,
  MOVES_PATH,
  NBD_METRICS_PATH,
  NBD_PATH,
  NFS_GROUPS_PATH,
  NFS_METRICS_PATH,
  NFS_PATH,
  NFS_REQUESTS_PATH,
  OIDC_PATH,
  OSD_METRICS_PATH,
  PATHS,
  RECOVERIES_PATH,
  SERVICE_ROLES,
  UNCONFIRMED_MOVE_PATH,
  VOLUME_WAKEUP_PATH,
} from "./paths.ts";

const THROTTLE_LOG_INTERVAL_MS = 10_000;
/** Number of concurrent requests when updating ACLs. */
const ACL_BATCH_SIZE = 64;

export type Account = "super" | "owner" | "reader" | "osd" | "gateway" | "nbd" | "nfs";
/** The accounts that appear in ACLs. */
const ACCOUNTS: readonly Account[] = ["owner", "reader", "osd", "gateway", "nbd", "nfs"];

const { READ, WRITE } = PERMS;
const MODIFY = PERMS.ALL & ~PERMS.ADMIN;

/** Permissions on znodes, which a child of /kelp passes on to its descendants. The owner has all. */
const GRANTS = new Map<string, Partial<Record<Account, number>>>([
  [PATHS.cluster, { reader: READ }],
  [PATHS.map, { reader: READ }],
  [PATHS.controller, { reader: READ }],
  [PATHS.config, { reader: READ }],
  [RECOVERIES_PATH, { reader: READ }],
  [CREDENTIALS_PATH, { reader: READ }],
  [DISK_ENCRYPTION_PATH, { reader: READ }],
  [ENDPOINT_PATH, { reader: READ }],
  [HISTORY_CLOCK_PATH, { reader: READ }],
  [MOVES_PATH, { reader: READ }],
  [UNCONFIRMED_MOVE_PATH, { reader: READ }],
  [PATHS.osd, { osd: MODIFY }],
  [PATHS.user, { gateway: READ }],
  [OIDC_PATH, { gateway: READ }],
  [DASHBOARDS_PATH, { gateway: READ }],
  [IDLE_PATH, { gateway: READ }],
  [PATHS.gateway, { gateway: MODIFY }],
  [GATEWAY_POOLS_PATH, { gateway: MODIFY }],
  [JANITOR_PATH, { gateway: MODIFY }],
  [JOB_REPORTS_PATH, { gateway: MODIFY }],
  [GC_PATH, { gateway: MODIFY }],
  [OSD_METRICS_PATH, { osd: MODIFY }],
  [GATEWAY_METRICS_PATH, { gateway: MODIFY }],
  [NBD_PATH, { nbd: MODIFY }],
  [NFS_PATH, { nfs: MODIFY }],
  [NBD_METRICS_PATH, { nbd: MODIFY }],
  [NFS_METRICS_PATH, { nfs: MODIFY }],
  [NFS_GROUPS_PATH, { nfs: MODIFY }],
  [NFS_REQUESTS_PATH, { nfs: READ | WRITE }],
  [CONNECTIONS_PATH, { gateway: READ | WRITE }],
  [VOLUME_WAKEUP_PATH, { nbd: READ | WRITE }],
  ...SERVICE_ROLES.map((role) => [damagePath(role), { [role]: READ | WRITE }] as const),
]);

/** Returns `user:password`, as a client sends it. */
export function loginOf(keyring: Keyring, account: Account): string {
  const user = account === "owner" ? "kelp" : `kelp-${account}`;
  return `${user}:${toHex(keyring.secret(`${account}Password`))}`;
}

/** Returns `user:hash`, as servers and ACLs identify the account. */
export function digestOf(keyring: Keyring, account: Account): string {
  const known = account === "owner" ? keyring.credential?.ownerDigest : undefined;
  return known ?? digestId(loginOf(keyring, account));
}

/** Returns the function that gives the ACL for a new znode. */
export function createAclPolicy(keyring: Keyring): (path: string) => readonly Acl[] {
  const toAcl = (grants: Partial<Record<Account, number>>): Acl[] =>
    ACCOUNTS.flatMap((account) => {
      const perms = account === "owner" ? PERMS.ALL : grants[account];
      if (perms === undefined) return [];
      return keyring.generations.map((each) => ({
        perms,
        id: { scheme: "digest", id: digestOf(each, account) },
      }));
    });
  const cache = new Map<string, readonly Acl[]>();
  return (path) => {
    if (path === PATHS.root) return toAcl({ reader: READ });
    const subtree = GRANTS.has(path) ? path : path.split("/", 3).join("/");
    const grants = GRANTS.get(subtree);
    if (grants === undefined) return toAcl({});
    const acl = cache.get(subtree) ?? toAcl(grants);
    cache.set(subtree, acl);
    return acl;
  };
}

/**
 * Gives Kelp's znodes the ACLs of the client's policy. A znode is updated before its children are
 * listed, so an account that loses its access cannot add a child that is missed.
 */
export async function resetAcls(
  client: ZooKeeperClient,
  { skipsEphemerals = false } = {},
): Promise<void> {
  const reset = async (path: string): Promise<string[]> => {
    const { acl, stat } = await client.getAcl(path);
    if (skipsEphemerals && stat.ephemeralOwner !== 0n) return [];
    const wanted = client.aclFor(path);
    if (acl.map(formatAcl).join() !== wanted.map(formatAcl).join())
      await client.setAcl(path, wanted);
    return (await client.getChildren(path)).children.map((name) => childPath(path, name));
  };
  const pending: string[] = [PATHS.root];
  while (pending.length > 0) {
    const batch = pending.splice(-ACL_BATCH_SIZE);
    const found = await Promise.all(
      batch.map((path) => withRetries(client, () => ignoreError("NONODE", reset(path)))),
    );
    for (const child of found.flatMap((children) => children ?? [])) pending.push(child);
  }
}

/** Returns the network for connections to the coordinator's servers. */
export function coordinatorNetwork(network: StreamNetwork, keyring: Keyring): StreamNetwork {
  return withTls(network, new CoordinatorTlsPolicy(keyring));
}

export interface CoordinatorOptions extends Machine {
  /** Connect string of Kelp's monitors or a ZooKeeper ensemble: `host:port,host:port/chroot`. */
  readonly coordinator: string;
  readonly keyring: Keyring;
  /** Seeds the server order. Random by default. */
  readonly seed?: number | bigint;
  readonly sessionTimeoutMs?: number;
  /** Whether to open a new session after expiry (default true). CLI commands turn this off. */
  readonly renews?: boolean;
  readonly onStatus?: StatusListener;
  readonly log?: Log;
}

/** Opens the process's coordinator session. It authenticates first on every connection. */
export function openCoordinator(options: CoordinatorOptions): ZooKeeperClient {
  const {
    coordinator,
    keyring,
    seed = randomNumber(options),
    renews = true,
    log,
    ...rest
  } = options;
  const client = new ZooKeeperClient({
    ...rest,
    servers: coordinator,
    network: coordinatorNetwork(options.network, keyring),
    seed,
    renews,
    aclFor: createAclPolicy(keyring),
    onError: logThrottling(log ?? SILENT_LOG, options.clock),
  });
  const accounts = keyring.hasClusterKey
    ? (["owner"] as const)
    : ACCOUNTS.filter((account) => keyring.hasSecret(`${account}Password`));
  // The next generation's passwords are withheld: the server has only proved the current key.
  for (const generation of new Set([keyring, keyring.oldest])) {
    // If authentication fails, later requests report AUTHFAILED.
    for (const account of accounts)
      client.addAuth("digest", loginOf(generation, account)).catch(() => {});
  }
  return client;
}

/** Logs THROTTLEDOP errors. Recipes retry them forever, so the daemon would stall silently. */
function logThrottling(log: Log, clock: Clock): (error: Error) => void {
  let nextLogAtMs = Number.NEGATIVE_INFINITY;
  return (error) => {
    if (!isZooKeeperError(error, "THROTTLEDOP") || clock.nowMs() < nextLogAtMs) return;
    nextLogAtMs = clock.nowMs() + THROTTLE_LOG_INTERVAL_MS;
    const { operation, path } = error;
    log.warn("THROTTLEDOP: the coordinator is at its watch limit or overloaded", {
      operation,
      path,
    });
  };
}
