/**
 * The testing library, `kelp/testing`: a whole cluster inside the process that calls it. It says nothing, listens on loopback only,
 * and once it is stopped nothing of it keeps the process.
 */
import { ClusterError } from "../../cluster/base/error.ts";
import { LocalDaemons } from "./local-daemons.ts";
import { directoryPlace, memoryPlace } from "./place.ts";

const CLEAN_MS_MAX = 30_000;

export interface ClusterOptions {
  /**
   * How many OSDs there are: 0, 1, 2 and so on, each on a host of its own. Three by default, and then there are three copies; as many as
   * there were in a directory that has a cluster.
   */
  readonly osds?: number;
  /** 1 by default, which starts soonest. Three agree with each other, as those of a real cluster do. */
  readonly monitors?: 1 | 3;
  /** Where the data is, so that another start goes on with it. Without one it is in memory, and gone when the cluster stops. */
  readonly directory?: string;
  /** "us-east-1" by default. */
  readonly region?: string;
}

export interface Cluster {
  /** Of S3: `http://127.0.0.1:port`. */
  readonly endpoint: string;
  readonly region: string;
  readonly accessKey: string;
  readonly secretKey: string;
  /** `host:port` of each monitor, with commas between them, for any ZooKeeper client. */
  readonly zookeeper: string;
  /** Ends an OSD at once, as a crash does. Its data stays. */
  killOsd(osd: number): Promise<void>;
  /** Resolves when it serves again. */
  startOsd(osd: number): Promise<void>;
  /** Resolves when all OSDs are up and every object has all its copies; rejects after 30 seconds, and says what is missing. */
  waitForClean(): Promise<void>;
  /** Resolves when nothing of it is left. Calling it again is fine. */
  stop(): Promise<void>;
}

/** Resolves when S3 serves. */
export async function startCluster(options: ClusterOptions = {}): Promise<Cluster> {
  const { directory, region = "us-east-1" } = options;
  requirePossible(options);
  const place = await (directory === undefined
    ? memoryPlace(options)
    : directoryPlace(directory, options));
  const daemons = new LocalDaemons(place);
  let stopped: Promise<void> | undefined;
  const stop = (): Promise<void> => {
    stopped ??= daemons.stop().finally(place.release);
    return stopped;
  };
  try {
    const { address, user, zookeeper } = await daemons.start(region);
    return {
      endpoint: `http://${address}`,
      region,
      accessKey: user.accessKey,
      secretKey: user.secretKey.reveal(),
      zookeeper,
      killOsd: (osd) => daemons.killOsd(osd),
      startOsd: (osd) => daemons.startOsd(osd),
      waitForClean: () => daemons.waitForClean(CLEAN_MS_MAX),
      stop,
    };
  } catch (error) {
    await stop().catch(() => {});
    throw error;
  }
}

/** What types do not say, or nobody checked. */
function requirePossible({ osds = 1, monitors = 1, directory }: ClusterOptions): void {
  const refuse = (problem: string): never => {
    throw new ClusterError("CONFIG_INVALID", problem);
  };
  if (!Number.isSafeInteger(osds) || osds < 1) {
    refuse(`osds is ${osds}, expected a whole number from 1 up`);
  }
  if (monitors !== 1 && monitors !== 3) refuse(`monitors is ${monitors}, expected 1 or 3`);
  if (directory === "") refuse("directory is empty, expected a path, or none to be in memory");
}
