/**
 * `kelp-storage/testing`: runs a complete cluster inside the calling process. The cluster logs nothing,
 * listens only on loopback, and leaves no open handles after `stop()`.
 */

import type { Server } from "node:http";
import { configError } from "../../cluster/base/error.ts";
import { AUTH_PATH } from "../../gateway/swift/route.ts";
import { LOOPBACK } from "../layout/layout.ts";
import { parseBucket, parseKey } from "../local/presets.ts";
import type { Fault, FaultOptions } from "./fault-types.ts";
import { FaultInjector } from "./faults.ts";
import { LocalDaemons } from "./local-daemons.ts";
import { checkOptions, integerBetween, isText, type OptionRules, TEXT } from "./options.ts";
import { createMemoryStorage, openDirectoryStorage } from "./storage.ts";

export type { Fault, FaultOptions };

const CLEAN_TIMEOUT_MS = 30_000;

export interface ClusterOptions {
  /**
   * Number of OSDs, with IDs from 0, each on its own host. Defaults to 3, which gives three
   * replicas, or to the existing number if `directory` already has a cluster.
   */
  readonly osds?: number;
  /** Number of monitors. Defaults to 1, which starts fastest; 3 form a real quorum. */
  readonly monitors?: 1 | 3;
  /** Data directory, which can be reused by a later start. By default data is kept in memory. */
  readonly directory?: string;
  /** S3 region. Defaults to "us-east-1". */
  readonly region?: string;
  /** Buckets to create. The suffix ":download" or ":public" allows anonymous access. */
  readonly buckets?: readonly string[];
  /** Set both keys or neither. By default they are generated. */
  readonly accessKey?: string;
  readonly secretKey?: string;
  /** S3 port. Defaults to a free one. */
  readonly port?: number;
}

const RULES: OptionRules<ClusterOptions> = {
  osds: integerBetween(1),
  monitors: ["1 or 3", (value) => value === 1 || value === 3],
  directory: TEXT,
  region: TEXT,
  buckets: ["an array of names", (value) => Array.isArray(value) && value.every(isText)],
  accessKey: TEXT,
  secretKey: TEXT,
  port: integerBetween(0, 65_535),
};

export interface Cluster extends AsyncDisposable {
  /** S3 endpoint: `http://127.0.0.1:port`. */
  readonly endpoint: string;
  readonly region: string;
  readonly accessKey: string;
  readonly secretKey: string;
  /** Swift TempAuth endpoint. The access key and secret key are the user and key. */
  readonly swiftAuthUrl: string;
  /** ZooKeeper connect string of the monitors. */
  readonly zookeeper: string;
  /** Makes matching S3 requests fail. A request gets only the oldest fault that fires. */
  injectFault(options: FaultOptions): Fault;
  /** Kills an OSD, simulating a crash. Its data is kept. */
  killOsd(osd: number): Promise<void>;
  /** Restarts a killed OSD and resolves when it is up. */
  startOsd(osd: number): Promise<void>;
  /** Resolves when every PG is active+clean. Rejects with the reason after 30 seconds. */
  waitForClean(): Promise<void>;
  /**
   * Restores the initial buckets and OSDs, and removes all data and faults. Rejects if `directory`
   * already held a cluster when this one started.
   */
  reset(): Promise<void>;
  /** Stops all daemons and releases their resources. Idempotent. */
  stop(): Promise<void>;
}

/** Starts a cluster and resolves when its S3 endpoint is ready. */
export async function startCluster(options: ClusterOptions = {}): Promise<Cluster> {
  const { directory, port, accessKey, secretKey, region = "us-east-1" } = options;
  checkOptions(options, RULES);
  const key = parseKey([accessKey, secretKey], ["accessKey", "secretKey"]);
  const buckets = (options.buckets ?? []).map((text) => parseBucket(text, "buckets"));
  const storage = await (directory === undefined
    ? createMemoryStorage(options)
    : openDirectoryStorage(directory, options));
  const daemons = new LocalDaemons(port ? { ...storage, listen: `${LOOPBACK}:${port}` } : storage);
  let httpServer: Server | undefined;
  let stopped: Promise<void> | undefined;
  const stop = (): Promise<void> => {
    // Close all connections, because a delayed request or an unread download would block the
    // shutdown.
    httpServer?.closeAllConnections();
    stopped ??= daemons.stop().finally(storage.release);
    return stopped;
  };
  try {
    const { address, server, user, reset, zookeeper } = await daemons.start(region, {
      key,
      buckets,
    });
    ({ httpServer } = server);
    const faults = new FaultInjector(httpServer);
    return {
      endpoint: `http://${address}`,
      region,
      accessKey: user.accessKey,
      secretKey: user.secretKey.reveal(),
      swiftAuthUrl: `http://${address}${AUTH_PATH}`,
      zookeeper,
      injectFault: (fault) => faults.inject(fault),
      killOsd: (osd) => daemons.killOsd(osd),
      startOsd: (osd) => daemons.startOsd(osd),
      waitForClean: () => daemons.waitForClean(CLEAN_TIMEOUT_MS),
      async reset() {
        if (storage.isReused)
          throw configError(`cannot reset ${directory}: it already held a cluster; use a new one`);
        faults.clear();
        await reset(CLEAN_TIMEOUT_MS);
      },
      stop,
      [Symbol.asyncDispose]: stop,
    };
  } catch (error) {
    await stop().catch(() => {});
    throw error;
  }
}
