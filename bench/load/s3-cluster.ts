/** A gateway before OSDs, all as processes of their own, and a user who may use it. */
import { execFile } from "node:child_process";
import { promisify } from "node:util";
import { present } from "../../cluster/base/assert.ts";
import { POOLS } from "../../gateway/store/pools.ts";
import { Daemon } from "../../test/monitor/cluster/daemon.ts";
import { OsdCluster } from "../../test/osd/process/osd-cluster.ts";
import { KELP_SCRIPT } from "../../test/support/kelp-script.ts";
import { processesWith } from "./processes.ts";
import type { S3Place } from "./s3-connection.ts";

const execute = promisify(execFile);

export interface S3Server {
  readonly place: S3Place;
  /** Of all its daemons. */
  readonly pids: readonly number[];
}

export interface S3Cluster extends S3Server {
  readonly gatewayPid: number;
  /** Runs a `kelp` command against the cluster and returns its output. */
  kelp(...args: string[]): Promise<string>;
  close(): Promise<void>;
}

/** Each OSD has a copy of every object. */
export async function startS3Cluster(osds: number, pgNum: number): Promise<S3Cluster> {
  return await addGateway(await OsdCluster.start({ osds }), pgNum);
}

/** Takes ownership of the cluster. */
export async function addGateway(cluster: OsdCluster, pgNum: number): Promise<S3Cluster> {
  const osds = cluster.osds.size;
  try {
    for (const name of Object.values(POOLS)) {
      await cluster.createPool({ name, size: osds, minSize: Math.ceil(osds / 2), pgNum });
    }
    await cluster.activeAndClean();
    const place = ["--coordinator", cluster.coordinator, "--key-file", cluster.keyFile];
    const kelp = async (...args: string[]) =>
      (await execute(process.execPath, [KELP_SCRIPT, ...args, ...place])).stdout;
    const { accessKey, secretKey } = JSON.parse(await kelp("user", "create", "bench", "--json"));
    const words = ["gateway", "run", "--listen", "127.0.0.1:0", "--log-level", "warn", ...place];
    const gateway = new Daemon(KELP_SCRIPT, words);
    const [, port] = /:(\d+)$/.exec(await gateway.line(/serves at/)) ?? [];
    return {
      place: { host: "127.0.0.1", port: Number(port), accessKey, secretKey },
      gatewayPid: present(gateway.pid, "a gateway's process"),
      pids: processesWith(cluster.monitors.directory),
      kelp,
      async close() {
        await gateway.end("SIGTERM");
        await cluster.close();
      },
    };
  } catch (error) {
    await cluster.close();
    throw error;
  }
}
