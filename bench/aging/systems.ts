/** The systems that the aging benchmark fills, kills and restarts. */
import { mkdtemp } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { TestCluster } from "../../test/harness/cluster/test-cluster.ts";
import { Deployment, spawnMinio } from "../s3/servers.ts";
import { SIDES, type Side } from "../s3/sides.ts";
import type { LoadEndpoint } from "../s3-load/connection.ts";

const PG_NUM = 32;

export interface Processes {
  readonly endpoint: LoadEndpoint;
  /** The OSDs, or MinIO's only process. */
  readonly storePids: readonly number[];
  readonly gatewayPids: readonly number[];
}

export interface System {
  /** The directories that hold object data. */
  readonly directories: readonly string[];
  start(): Promise<Processes>;
  /** Sends SIGKILL to the processes that `start` returned. */
  kill(): Promise<unknown>;
  close(): Promise<void>;
}

export interface SystemKind {
  readonly side: Side;
  /** A redundant system has three replicas or a 2+2 erasure code. Otherwise there is one copy. */
  create(isRedundant: boolean): Promise<System>;
}

export const SYSTEMS = {
  kelp: { side: SIDES.kelp, create: createKelp },
  minio: { side: SIDES.minio, create: createMinio },
} as const satisfies Record<string, SystemKind>;

async function createKelp(isRedundant: boolean): Promise<System> {
  const size = isRedundant ? 3 : 1;
  const cluster = await TestCluster.start({ osds: size });
  try {
    await cluster.createGatewayPools({ size, minSize: Math.ceil(size / 2), pgNum: PG_NUM });
    await cluster.set("gateway", "gc-grace-period", "30s");
    const keys = await cluster.createUser("bench");
    const osds = [...cluster.osds.values()];
    let gateway: Awaited<ReturnType<TestCluster["addGateway"]>> | undefined;
    return {
      directories: osds.map(({ directory }) => directory),
      async start() {
        await Promise.all(osds.map((osd) => osd.start()));
        gateway = await cluster.addGateway("--log-level", "warn");
        return {
          endpoint: { host: "127.0.0.1", port: gateway.port, ...keys },
          storePids: osds.map(({ pid }) => pid),
          gatewayPids: [gateway.daemon.pid],
        };
      },
      kill: () => Promise.all([gateway?.daemon, ...osds].map((daemon) => daemon?.kill())),
      close: () => cluster.close(),
    };
  } catch (error) {
    await cluster.close();
    throw error;
  }
}

async function createMinio(isRedundant: boolean): Promise<System> {
  const deployment = new Deployment(await mkdtemp(join(tmpdir(), "kelp-peer-")));
  return {
    directories: [deployment.directory],
    async start() {
      const endpoint = await spawnMinio(deployment, isRedundant ? "d{1...4}" : "d");
      return { endpoint, storePids: deployment.daemons.map(({ pid }) => pid), gatewayPids: [] };
    },
    kill: () => Promise.all(deployment.daemons.splice(0).map((daemon) => daemon.kill())),
    close: () => deployment.close(),
  };
}
