/**
 * Who Kelp is to the tree: a user of ZooKeeper's digest scheme whose password is derived from the cluster key, and is of no
 * use for anything else. The servers see the password; they never see the key (C3).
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
import { isZooKeeperError } from "../zookeeper/protocol/zookeeper-error.ts";

const USER = "kelp";
const PURPOSE = "kelp tree identity 1";
const PASSWORD_SIZE = 32;
const THROTTLE_LOG_INTERVAL_MS = 10_000;
const SEED_MAX = 2 ** 32;

export interface TreeIdentity {
  /** user:password, as a client sends it. */
  readonly credentials: Secret;
  /** user:hash, as servers and ACLs identify the client. */
  readonly digest: string;
  /** Everything is allowed to this identity, and nothing to anybody else. */
  readonly acl: readonly Acl[];
}

export function treeIdentity(key: Uint8Array): TreeIdentity {
  assert(key.byteLength === CLUSTER_KEY_SIZE, `a cluster key has ${CLUSTER_KEY_SIZE} bytes`);
  const password = new Uint8Array(hkdfSync("sha256", key, "", PURPOSE, PASSWORD_SIZE));
  const credentials = `${USER}:${toHex(password)}`;
  const digest = digestId(credentials);
  const acl = [{ perms: PERMS.ALL, id: { scheme: "digest", id: digest } }];
  return { credentials: new Secret(credentials), digest, acl };
}

export interface TreeOptions {
  /** `host:port,host:port/chroot`, of Kelp's monitors or of any ZooKeeper. */
  readonly coordinator: string;
  readonly key: Uint8Array;
  readonly clock: Clock;
  readonly network: StreamNetwork;
  /** Which server is asked first; random by default. */
  readonly seed?: number | bigint;
  readonly sessionTimeoutMs?: number;
  /** Whether a new session follows one that expires; a daemon goes on, a command does not. */
  readonly renews?: boolean;
  readonly onStatus?: StatusListener;
  readonly log?: Log;
}

/**
 * The process's one session. Credentials go before any request, on every connection, so nothing is ever asked by a
 * stranger; and every node that it creates is closed to others.
 */
export function openTree(options: TreeOptions): ZooKeeperClient {
  const { coordinator, key, seed = randomInt(SEED_MAX), renews = true, log, ...rest } = options;
  const { credentials, acl } = treeIdentity(key);
  const onError = logThrottling(log ?? SILENT_LOG, options.clock);
  const client = new ZooKeeperClient({ ...rest, servers: coordinator, seed, renews, acl, onError });
  // A refusal ends the client, and all that is asked of it then fails with AUTHFAILED.
  client.addAuth("digest", credentials.reveal()).catch(() => {});
  return client;
}

/** Recipes retry throttled requests forever, so without this a daemon would stall silently. */
function logThrottling(log: Log, clock: Clock): (error: Error) => void {
  let dueMs = Number.NEGATIVE_INFINITY;
  return (error) => {
    if (!isZooKeeperError(error, "THROTTLEDOP") || clock.nowMs() < dueMs) return;
    dueMs = clock.nowMs() + THROTTLE_LOG_INTERVAL_MS;
    const { operation, path } = error;
    log.warn("THROTTLEDOP: the coordinator is at its watch limit or overloaded", {
      operation,
      path,
    });
  };
}
