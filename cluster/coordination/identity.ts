/**
 * Kelp's identity in the coordinator: a user of ZooKeeper's digest scheme. The password is derived
 * from the cluster key with HKDF, so the servers never see the key (invariant C3).
 */
import { hkdfSync, randomInt } from "node:crypto";
import { assert } from "../base/assert.ts";
import { toHex } from "../base/bytes.ts";
import type { Clock } from "../base/clock.ts";
import { type Log, SILENT_LOG } from "../base/log.ts";
import { Secret } from "../config/config-value.ts";
import type { StreamNetwork } from "../net/stream.ts";
import { CLUSTER_KEY_SIZE } from "../wire/handshake.ts";
import { ZooKeeperClient } from "../zookeeper/client/client.ts";
import type { StatusListener } from "../zookeeper/client/status-feed.ts";
import { type Acl, digestId, PERMS } from "../zookeeper/protocol/acl.ts";
import { isZooKeeperError } from "../zookeeper/protocol/errors.ts";

const USER = "kelp";
const HKDF_INFO = "kelp tree identity 1";
const PASSWORD_SIZE = 32;
const THROTTLE_LOG_INTERVAL_MS = 10_000;
const MAX_SEED = 2 ** 32;

export interface CoordinatorIdentity {
  /** user:password, as a client sends it. */
  readonly credentials: Secret;
  /** user:hash, as servers and ACLs identify the client. */
  readonly digest: string;
  /** Grants all permissions to this identity and none to others. */
  readonly acl: readonly Acl[];
}

export function deriveCoordinatorIdentity(key: Uint8Array): CoordinatorIdentity {
  assert(key.byteLength === CLUSTER_KEY_SIZE, `cluster key must be ${CLUSTER_KEY_SIZE} bytes`);
  const password = new Uint8Array(hkdfSync("sha256", key, "", HKDF_INFO, PASSWORD_SIZE));
  const credentials = `${USER}:${toHex(password)}`;
  const digest = digestId(credentials);
  const acl = [{ perms: PERMS.ALL, id: { scheme: "digest", id: digest } }];
  return { credentials: new Secret(credentials), digest, acl };
}

export interface CoordinatorOptions {
  /** Connect string of Kelp's monitors or a ZooKeeper ensemble: `host:port,host:port/chroot`. */
  readonly coordinator: string;
  readonly key: Uint8Array;
  readonly clock: Clock;
  readonly network: StreamNetwork;
  /** Seeds the server order. Random by default. */
  readonly seed?: number | bigint;
  readonly sessionTimeoutMs?: number;
  /** Whether to open a new session after expiry (default true). CLI commands turn this off. */
  readonly renews?: boolean;
  readonly onStatus?: StatusListener;
  readonly log?: Log;
}

/**
 * Opens the process's coordinator session. It authenticates before any request on every connection,
 * and creates znodes with a private ACL.
 */
export function openCoordinator(options: CoordinatorOptions): ZooKeeperClient {
  const { coordinator, key, seed = randomInt(MAX_SEED), renews = true, log, ...rest } = options;
  const { credentials, acl } = deriveCoordinatorIdentity(key);
  const onError = logThrottling(log ?? SILENT_LOG, options.clock);
  const client = new ZooKeeperClient({ ...rest, servers: coordinator, seed, renews, acl, onError });
  // If authentication fails, later requests report AUTHFAILED.
  client.addAuth("digest", credentials.reveal()).catch(() => {});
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
