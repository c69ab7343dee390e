/**
 * `kelp/testing`: runs a complete cluster inside the calling process. The cluster logs nothing,
 * listens only on loopback, and leaves no open handles after `stop()`.
 */

import { AUTH_PATH } from "../../gateway/swift/route.ts";
import type { Fault, FaultOptions } from "./fault-types.ts";
import { FaultInjector } from "./faults.ts";
import { LocalDaemons } from "./local-daemons.ts";
import { checkOptions, integerBetween, type OptionRules, TEXT } from "./options.ts";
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
}

const RULES: OptionRules<ClusterOptions> = {
  osds: integerBetween(1),
  monitors: ["1 or 3", (value) => value === 1 || value === 3],
  directory: TEXT,
  region: TEXT,
};

export interface Cluster {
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
  /** Stops all daemons and releases their resources. Idempotent. */
  stop(): Promise<void>;
}

/** Starts a cluster and resolves when its S3 endpoint is ready. */
export async function startCluster(options: ClusterOptions = {}): Promise<Cluster> {
  const { directory, region = "us-east-1" } = options;
  checkOptions(options, RULES);
  const storage = await (directory === undefined
    ? createMemoryStorage(options)
    : openDirectoryStorage(directory, options));
  const daemons = new LocalDaemons(storage);
  let faults: FaultInjector | undefined;
  let stopped: Promise<void> | undefined;
  const stop = (): Promise<void> => {
    faults?.clear();
    stopped ??= daemons.stop().finally(storage.release);
    return stopped;
  };
  try {
    const { address, server, user, zookeeper } = await daemons.start(region);
    faults = new FaultInjector(server.httpServer);
    return {
      endpoint: `http://${address}`,
      region,
      accessKey: user.accessKey,
      secretKey: user.secretKey.reveal(),
      swiftAuthUrl: `http://${address}${AUTH_PATH}`,
      zookeeper,
      injectFault: faults.inject.bind(faults),
      killOsd: (osd) => daemons.killOsd(osd),
      startOsd: (osd) => daemons.startOsd(osd),
      waitForClean: () => daemons.waitForClean(CLEAN_TIMEOUT_MS),
      stop,
    };
  } catch (error) {
    await stop().catch(() => {});
    throw error;
  }
}
