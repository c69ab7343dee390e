/** The published types of a test cluster. */
import type { Fault, FaultOptions, LoggedRequest } from "./fault-types.ts";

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
  /** A directory to load, also after each reset. Each of its subdirectories becomes a bucket. */
  readonly fixtures?: string;
  /** By default, the cluster is as strict as Amazon S3. "kelp" behaves as a real cluster does. */
  readonly behavior?: "amazon" | "kelp";
  /** Set both keys or neither. By default they are generated. */
  readonly accessKey?: string;
  readonly secretKey?: string;
  /** S3 port. Defaults to a free one. */
  readonly port?: number;
}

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
  /** Returns the S3 requests since the last reset, oldest first. It keeps the latest 10,000. */
  listRequests(): LoggedRequest[];
  /** Kills an OSD, simulating a crash. Its data is kept. */
  killOsd(osd: number): Promise<void>;
  /** Restarts a killed OSD and resolves when it is up. */
  startOsd(osd: number): Promise<void>;
  /** Resolves when every PG is active+clean. Rejects with the reason after 30 seconds. */
  waitForClean(): Promise<void>;
  /**
   * Restores the initial buckets and OSDs, and removes all data, faults and logged requests. Rejects
   * if `directory` already held a cluster when this one started.
   */
  reset(): Promise<void>;
  /** Stops all daemons and releases their resources. Idempotent. */
  stop(): Promise<void>;
}
