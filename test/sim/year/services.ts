/** Starts the gateway, the block server and the NFS server, with ports that are function calls. */
import type { RunContext } from "../../../agent/testing/in-process-cluster.ts";
import { announceBlockServer, openBlockServer } from "../../../block/daemon/start-block-server.ts";
import { Exports } from "../../../block/nbd/exports.ts";
import type { S3Transport } from "../../../client/s3/transport.ts";
import { sleep } from "../../../cluster/base/clock.ts";
import { DAY_MS } from "../../../cluster/base/units.ts";
import type { ServiceOptions } from "../../../cluster/coordination/service-daemon.ts";
import { openNfsServer, startNfsServer } from "../../../fs/daemon/start-nfs-server.ts";
import { createMountService } from "../../../fs/nfs/mount.ts";
import { createNfsService } from "../../../fs/nfs/procedures.ts";
import type { Service } from "../../../fs/rpc/service.ts";
import { openGateway, startGateway } from "../../../gateway/daemon/start-gateway.ts";
import { transportTo } from "../../gateway/replication/transport.ts";

export const REGION = "us-east-1";
const HOST = "host0";
const HTTP_LATENCY_MS = 1;

const toServiceOptions = (context: RunContext): ServiceOptions => ({
  ...context,
  host: HOST,
  http: undefined,
});

const addressesOf = (port: number) => ({
  address: `${HOST}:${port}`,
  publicUrl: undefined,
  httpAddress: undefined,
});

/** Requests enter below the HTTP server and its admission control. */
export async function bootGateway(context: RunContext): Promise<S3Transport["send"]> {
  const endpoint = { domains: [], publicUrls: [], region: REGION, dayMs: DAY_MS };
  const options = { ...toServiceOptions(context), ...endpoint, isLocalOsd: () => true };
  const opened = await openGateway(options);
  await startGateway(options, opened, {
    jobs: [],
    listen: async () => ({ registered: addressesOf(9000) }),
  });
  const { clock } = context.machine;
  const { send } = transportTo(opened.gateway);
  const running = new Set<Promise<unknown>>();
  const close = async () => void (await Promise.allSettled(running));
  context.shutdown.register({ name: "S3 port", phase: "stop accepting", close });
  return async (request) => {
    const responding = sleep(clock, HTTP_LATENCY_MS).then(() => send(request));
    running.add(responding);
    const response = await responding.finally(() => running.delete(responding));
    response.headers = { ...response.headers, date: new Date(clock.wallMs()).toUTCString() };
    return response;
  };
}

/** Requests enter below the NBD protocol. */
export async function bootBlockServer(context: RunContext): Promise<Exports> {
  const options = toServiceOptions(context);
  const opened = await openBlockServer(options);
  const exports = new Exports(opened.volumes, context.log);
  const close = () => exports.settle();
  context.shutdown.register({ name: "NBD port", phase: "stop accepting", close });
  announceBlockServer(options, opened, addressesOf(10_809));
  return exports;
}

export interface NfsEntry {
  /** Undefined while the server is not active. */
  services: readonly Service[] | undefined;
}

/** Encoded NFSv3 calls enter below the TCP connection. */
export async function bootNfsServer(context: RunContext): Promise<NfsEntry> {
  const options = toServiceOptions(context);
  const port: NfsEntry = { services: undefined };
  const addresses = addressesOf(2049);
  const { announced } = await startNfsServer(options, await openNfsServer(options), {
    addresses,
    endpoint: addresses.address,
    listen: async (exports) => {
      port.services = [createNfsService(exports), createMountService(exports)];
      return { close: async () => void Object.assign(port, { services: undefined }) };
    },
  });
  await announced;
  return port;
}
