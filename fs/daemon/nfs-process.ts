/** Assembles and starts an NFS server process. It keeps no local state. */

import { readFile, readlink } from "node:fs/promises";
import { createServer } from "node:net";
import { hostname, networkInterfaces } from "node:os";
import { createDamageReporter } from "../../client/damage-reports.ts";
import { processIo } from "../../client/service-connection.ts";
import { assertDefined } from "../../cluster/base/assert.ts";
import { ClusterError } from "../../cluster/base/error.ts";
import { readCluster } from "../../cluster/coordination/cluster-node.ts";
import { FloatingIpWatch } from "../../cluster/coordination/floating-address.ts";
import { LoadMeter } from "../../cluster/coordination/load-meter.ts";
import { NFS_METRICS_PATH } from "../../cluster/coordination/paths.ts";
import {
  announceService,
  formatServiceUrl,
  joinCluster,
  reportServiceLoad,
  type ServiceOptions,
} from "../../cluster/coordination/service-daemon.ts";
import { parseAddress } from "../../cluster/net/address.ts";
import { FLOATING_IP_POLL_MS, type FloatingIp, holdsIp } from "../../cluster/net/floating-ip.ts";
import { limitConnections } from "../../cluster/net/limited-network.ts";
import { listenOn } from "../../cluster/net/tcp.ts";
import { addAdmissionMetrics } from "../../cluster/runtime/admission-metrics.ts";
import { serveMetrics } from "../../cluster/runtime/http-port.ts";
import { Metrics } from "../../cluster/runtime/metrics.ts";
import type { ZooKeeperClient } from "../../cluster/zookeeper/client/client.ts";
import { checkName } from "../catalog/environment.ts";
import { DEFAULT_GROUP } from "../catalog/record.ts";
import { FileSystemConnection } from "../connect/connect.ts";
import { ReadAheadBudget } from "../core/read-ahead.ts";
import { GroupMember, type OpenPort } from "../server/group-member.ts";
import { PageCache } from "../store/page-cache.ts";
import { handleAdminRequest, handleSnapshotRequest } from "./admin-handler.ts";
import { serveAdminRequests } from "./admin-requests.ts";
import { watchNfsConfig } from "./nfs-config.ts";
import { addNfsMetrics, type ServerState } from "./nfs-metrics.ts";
import { NfsServer, registerWithRpcbind } from "./nfs-server.ts";
import { RestoreTasks } from "./restore-tasks.ts";

/** Linux clients reconnect 3, 9 and 21 s after a crash, so a standby must listen within 9 s. */
export const NFS_SESSION_TIMEOUT_MS = 5_000;
/** Repeating the advertisement overrides a deposed server's late one. */
const ADVERTISE_INTERVAL_MS = 2_000;

export interface RunNfsOptions extends ServiceOptions {
  readonly listen: string;
  /** Also listens on the endpoint's floating address, and takes over when this host gets it. */
  readonly floatingAddress?: boolean | undefined;
  readonly group?: string | undefined;
  /** The host in the registered URL. Defaults to the listen address, or else to `host`. */
  readonly publicHost?: string | undefined;
  /** Registers with the host's rpcbind while the server is active. */
  readonly rpcbind?: boolean | undefined;
  /** Directs clients to this server. Called periodically while it is active and ready. */
  readonly advertise?: (() => Promise<void>) | undefined;
}

export interface RunningNfsServer {
  readonly name: string;
  /** The address on which the server listens while it is active. */
  readonly address: string;
  /** `nfs://host:port`. */
  readonly url: string;
  readonly metrics: Metrics;
  readonly httpAddress: string | undefined;
  isActive(): boolean;
}

/** Resolves when the server is accepting connections, or has become a standby. */
export async function runNfsServer(options: RunNfsOptions): Promise<RunningNfsServer> {
  const { machine, log, shutdown, fail } = options;
  const group = checkName("group", options.group ?? DEFAULT_GROUP);
  const zookeeper = await joinCluster("nfs", options);
  const cluster = assertDefined(await readCluster(zookeeper), "the cluster that was joined");
  const serverOwner = `kelp ${cluster.id} ${group}`;
  const { connection, jobs, name } = await connect(options, zookeeper);
  const state: ServerState = { group, isActive: false, serving: undefined };
  const metrics = new Metrics();
  const observeAdmission = addAdmissionMetrics(metrics);
  const meter = new LoadMeter("nfs");
  reportServiceLoad(options, zookeeper, { name: "an NFS server", meter });
  const { observe, onTenureFailure } = addNfsMetrics(metrics, state, meter);
  const serverOptions = { ...machine, serverOwner, log, observe, observeAdmission };
  let member: GroupMember | undefined;
  const httpAddress = await serveMetrics(options, {
    metrics,
    whyNotReady: () => whyNotReady(group, member),
  });
  const config = await watchNfsConfig(options, zookeeper, name);
  const address = await choosePort(options.listen);
  const url = formatServiceUrl("nfs", options, address);
  let registration: ReturnType<typeof announceService> | undefined;
  let failedIds: readonly string[] = [];
  const describeGroup = () => ({ name: group, isActive: state.isActive, failedIds });
  const floatingIp = options.floatingAddress
    ? new FloatingIpWatch().follow(zookeeper, options)
    : undefined;
  const advertisement = jobs.start({
    name: "endpoint update",
    deletesData: false,
    intervalMs: options.advertise ? ADVERTISE_INTERVAL_MS : Infinity,
    maxRetryMs: ADVERTISE_INTERVAL_MS,
    // A server that is cut off from the cluster stays active, but must not reclaim its clients.
    run: async () => member?.isReady && options.advertise?.(),
  });
  member = new GroupMember({
    zookeeper,
    environment: connection.environment,
    jobs,
    name,
    group,
    endpoint: `${await identifyNetwork()} ${address}`,
    cache: new PageCache(),
    readAhead: new ReadAheadBudget(),
    leaseMs: () => Math.ceil(config.values.leaseTime / 1_000) * 1_000,
    fail,
    onTenureFailure,
    listen: async (exports) => {
      const server = new NfsServer({ ...serverOptions, exports });
      const port = await openPort(server, address, floatingIp, options.rpcbind === true);
      state.serving = { server, exports };
      return {
        close: () => {
          state.serving = undefined;
          return port.close();
        },
      };
    },
    onFailedChange: (ids) => {
      failedIds = ids;
      registration?.update({ group: describeGroup() });
    },
    onActiveChange: (isActive) => {
      state.isActive = isActive;
      registration?.update({ group: describeGroup() });
      advertisement.wake();
    },
  });
  shutdown.register({ name: "NFS port", phase: "stop accepting", close: () => member.stop() });
  if (floatingIp !== undefined) {
    const check = () => member.setHoldsAddress(holdsIp(floatingIp.current));
    const timer = setInterval(check, FLOATING_IP_POLL_MS);
    shutdown.register({ name: "address check", phase: "drain", close: () => clearInterval(timer) });
  }
  startAdminResponder(options, zookeeper, name, member);
  await member.started();
  const service = { name, address, publicUrl: url, httpAddress, group: describeGroup() };
  registration = announceService("nfs", options, zookeeper, service);
  if (!state.isActive) log.info(`standing by for group ${group}`);
  return { name, address, url, metrics, httpAddress, isActive: () => state.isActive };
}

async function connect(options: RunNfsOptions, zookeeper: ZooKeeperClient) {
  const { keyring, log, shutdown, fail, host } = options;
  const machine = { ...options.machine, network: limitConnections(options.machine.network) };
  const io = processIo({ machine, keyring, log, fail });
  const connection = new FileSystemConnection({
    zookeeper,
    io,
    log,
    fail,
    label: `nfs on ${host}`,
    reportDamage: createDamageReporter({ client: zookeeper, role: "nfs", log }),
  });
  shutdown.register({ name: "cluster client", phase: "drain", close: () => connection.close() });
  await connection.client.ready();
  const jobs = connection.createJobRunner(NFS_METRICS_PATH);
  shutdown.register({ name: "jobs", phase: "drain", close: () => jobs.stop() });
  return { connection, jobs, name: io.newId() };
}

function startAdminResponder(
  { machine: { clock }, log, shutdown, fail }: RunNfsOptions,
  client: ZooKeeperClient,
  server: string,
  member: GroupMember,
): void {
  const restores = new RestoreTasks(clock);
  const responder = serveAdminRequests({
    client,
    server,
    log,
    fail,
    async handle(request) {
      const { exports } = member;
      if (exports === undefined)
        throw new ClusterError("UNAVAILABLE", "the server is no longer active");
      if (request.type === "list" || request.type === "evict")
        return await handleAdminRequest({ clock, exports, table: await exports.state() }, request);
      const served = await exports.findManaged(request.fileSystem);
      return await handleSnapshotRequest(served, restores, request);
    },
  });
  shutdown.register({ name: "admin requests", phase: "drain", close: () => responder.stop() });
}

/** Only the active server is ready, so that a load balancer can follow it. */
function whyNotReady(group: string, member: GroupMember | undefined): string | undefined {
  if (!member?.isActive) return `standby for group ${group}`;
  return member.isReady ? undefined : "cannot reach the monitors or read the catalog";
}

async function openPort(
  server: NfsServer,
  address: string,
  floatingIp: FloatingIp | undefined,
  usesRpcbind: boolean,
): Promise<OpenPort> {
  const boundAddress = await server.listen(address, floatingIp);
  if (!usesRpcbind) return server;
  try {
    const unregister = await registerWithRpcbind(boundAddress);
    return { close: () => unregister().then(() => server.close()) };
  } catch (error) {
    await server.close();
    throw error;
  }
}

/** Replaces port 0 with a free port. The address must stay the same while the process runs. */
async function choosePort(address: string): Promise<string> {
  if (parseAddress(address).port !== 0) return address;
  const listener = await listenOn(createServer(), address);
  await listener.close();
  return listener.address;
}

/** Identifies the network stack. Containers can share a host name without sharing their ports. */
async function identifyNetwork(): Promise<string> {
  try {
    const bootId = await readFile("/proc/sys/kernel/random/boot_id", "utf8");
    return `${bootId.trim()} ${await readlink("/proc/self/ns/net")}`;
  } catch {
    const external = Object.values(networkInterfaces())
      .flat()
      .find((each) => each?.internal === false);
    return `${hostname()} ${external?.address}`;
  }
}
