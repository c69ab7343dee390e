/** Assembles the cluster that the library and `kelp test` share: daemons, front and initial data. */
import type { Server } from "node:http";
import { DEFAULT_REGION } from "../../client/s3/protocol/signing.ts";
import { assertDefined } from "../../cluster/base/assert.ts";
import { configError } from "../../cluster/base/error.ts";
import { formatAddress } from "../../cluster/net/address.ts";
import { AUTH_PATH } from "../../gateway/swift/route.ts";
import { LOOPBACK } from "../layout/layout.ts";
import { ensureBucket } from "../local/initial-buckets.ts";
import { type PresetBucket, parseBucket, parseKey } from "../local/presets.ts";
import { hasBucket } from "./amazon.ts";
import type { Cluster, ClusterOptions } from "./cluster-types.ts";
import { type Fixtures, listFixtures, uploadFixtures } from "./fixtures.ts";
import { Front } from "./front.ts";
import { LocalDaemons, type OpeningGateway } from "./local-daemons.ts";
import { checkOptions, integerBetween, isText, type OptionRules, TEXT } from "./options.ts";
import { RequestLog } from "./request-log.ts";
import { eraseAccount, retryDespiteClients } from "./reset.ts";
import { createMemoryStorage, openDirectoryStorage } from "./storage.ts";

const CLEAN_TIMEOUT_MS = 30_000;

const RULES: OptionRules<ClusterOptions> = {
  osds: integerBetween(1),
  monitors: ["1 or 3", (value) => value === 1 || value === 3],
  directory: TEXT,
  region: TEXT,
  buckets: ["an array of names", (value) => Array.isArray(value) && value.every(isText)],
  fixtures: TEXT,
  behavior: ['"amazon" or "kelp"', (value) => value === "amazon" || value === "kelp"],
  accessKey: TEXT,
  secretKey: TEXT,
  port: integerBetween(0, 65_535),
};

export interface TestCluster {
  readonly cluster: Cluster;
  readonly front: Front;
  /** Like `cluster.reset`, but keeps the faults and the logs. */
  resetData(): Promise<void>;
}

/** The settings that only `kelp test` has. */
export interface ServerOptions {
  /** The IP address of the S3 port. Defaults to loopback. */
  readonly host?: string | undefined;
  /** Created in addition to those of the options. */
  readonly buckets?: readonly PresetBucket[];
  /** Runs before the S3 port opens. */
  readonly onServer?: (server: Server) => void;
}

export async function openTestCluster(
  options: ClusterOptions,
  { host = LOOPBACK, buckets = [], onServer }: ServerOptions = {},
): Promise<TestCluster> {
  checkOptions(options, RULES);
  const { directory, port, accessKey, secretKey, region = DEFAULT_REGION } = options;
  const key = parseKey([accessKey, secretKey], ["accessKey", "secretKey"]);
  const initialData = await readInitialData(options, buckets);
  const storage = await (directory === undefined
    ? createMemoryStorage(options)
    : openDirectoryStorage(directory, options));
  const isDefaultAddress = !port && host === LOOPBACK;
  const listen = isDefaultAddress ? storage.listen : formatAddress(host, port ?? 0);
  const daemons = new LocalDaemons({ ...storage, listen });
  const log = new RequestLog();
  let opened: (OpeningGateway & { readonly front: Front }) | undefined;

  const prepare = async (opening: OpeningGateway): Promise<void> => {
    const { httpServer } = opening.server;
    const front = new Front(httpServer, opening.gateway, options.behavior !== "kelp");
    front.logs.add(log);
    opened = { ...opening, front };
    onServer?.(httpServer);
    await loadInitialData(opened, initialData);
  };
  let stopped: Promise<void> | undefined;
  const stop = (): Promise<void> => {
    // Close all connections, because a delayed request or an unread download would block the
    // shutdown.
    opened?.server.httpServer.closeAllConnections();
    stopped ??= daemons.stop().finally(storage.release);
    return stopped;
  };
  const started = await daemons.start(region, { key, prepare }).catch(async (error: unknown) => {
    await stop().catch(() => {});
    throw error;
  });
  const { address, user, zookeeper } = started;
  const { front } = assertDefined(opened, "the front of a gateway that listens");

  const erase = async (): Promise<void> => {
    await front.faults.abortPending();
    await daemons.startKilledOsds();
    await daemons.waitForClean(CLEAN_TIMEOUT_MS);
    await eraseAccount(started, user.user.id);
    front.amazon?.forgetBuckets();
    await loadInitialData({ ...started, front }, initialData);
  };
  // Resets run one at a time, because each would erase the other's initial data.
  let lastReset = Promise.resolve();
  const resetData = (): Promise<void> => {
    lastReset = lastReset.then(erase, erase);
    return lastReset;
  };
  const cluster: Cluster = {
    endpoint: `http://${address}`,
    region,
    accessKey: user.accessKey,
    secretKey: user.secretKey.reveal(),
    swiftAuthUrl: `http://${address}${AUTH_PATH}`,
    zookeeper,
    injectFault: (fault) => front.faults.inject(fault),
    listRequests: () => log.list(),
    killOsd: (osd) => daemons.killOsd(osd),
    startOsd: (osd) => daemons.startOsd(osd),
    waitForClean: () => daemons.waitForClean(CLEAN_TIMEOUT_MS),
    async reset() {
      if (storage.isReused)
        throw configError(`cannot reset ${directory}: it already held a cluster; use a new one`);
      front.faults.clear();
      await resetData();
      log.clear();
    },
    stop,
    [Symbol.asyncDispose]: stop,
  };
  return { cluster, front, resetData };
}

async function readInitialData(
  { buckets = [], fixtures }: ClusterOptions,
  presets: readonly PresetBucket[],
): Promise<Fixtures> {
  const named = [...presets, ...buckets.map((text) => parseBucket(text, "buckets"))];
  if (fixtures === undefined) return { buckets: named, files: [] };
  const listed = await listFixtures(fixtures);
  return { buckets: [...named, ...listed.buckets], files: listed.files };
}

/** Leaves the settings of an existing bucket unchanged. */
async function loadInitialData(
  target: OpeningGateway & { readonly front: Front },
  data: Fixtures,
): Promise<void> {
  const { gateway, user, front } = target;
  for (const bucket of data.buckets) {
    await retryDespiteClients(async () => {
      if (await hasBucket(gateway, bucket.name)) return;
      await ensureBucket(gateway.buckets, user.user, bucket, front.amazon?.preparePreset(bucket));
    });
  }
  await uploadFixtures(target, data);
}
