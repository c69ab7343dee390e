/**
 * Starts an NFS server on any machine: its connection, its election and its jobs. It keeps no local
 * state.
 */
import { createDamageReporter } from "../../client/damage-reports.ts";
import { processIo } from "../../client/service-connection.ts";
import { assertDefined } from "../../cluster/base/assert.ts";
import { ClusterError } from "../../cluster/base/error.ts";
import { readCluster } from "../../cluster/coordination/cluster-node.ts";
import { LoadMeter } from "../../cluster/coordination/load-meter.ts";
import { NFS_METRICS_PATH } from "../../cluster/coordination/paths.ts";
import {
  announceService,
  joinCluster,
  reportServiceLoad,
  type ServiceAddresses,
  type ServiceOptions,
} from "../../cluster/coordination/service-daemon.ts";
import { limitConnections } from "../../cluster/net/limited-network.ts";
import type { ZooKeeperClient } from "../../cluster/zookeeper/client/client.ts";
import { checkName } from "../catalog/environment.ts";
import { DEFAULT_GROUP } from "../catalog/record.ts";
import { FileSystemConnection } from "../connect/connect.ts";
import { ReadAheadBudget } from "../core/read-ahead.ts";
import { GroupMember, type GroupMemberOptions } from "../server/group-member.ts";
import { PageCache } from "../store/page-cache.ts";
import { handleAdminRequest, handleSnapshotRequest } from "./admin-handler.ts";
import { serveAdminRequests } from "./admin-requests.ts";
import { watchNfsConfig } from "./nfs-config.ts";
import { RestoreTasks } from "./restore-tasks.ts";

/** Linux clients reconnect 3, 9 and 21 s after a crash, so a standby must listen within 9 s. */
export const NFS_SESSION_TIMEOUT_MS = 5_000;
/** Repeating the advertisement overrides a deposed server's late one. */
const ADVERTISE_INTERVAL_MS = 2_000;

export interface OpenNfsOptions extends ServiceOptions {
  readonly group?: string | undefined;
}

/** What passes calls to an NFS server while it is active. In production it is a TCP port. */
export interface NfsPort
  extends Pick<GroupMemberOptions, "endpoint" | "listen" | "onTenureFailure" | "onActiveChange"> {
  readonly addresses: Omit<ServiceAddresses, "name">;
  /** Directs clients to this server. Called periodically while it is active and ready. */
  readonly advertise?: (() => Promise<void>) | undefined;
}

export type OpenedNfsServer = Awaited<ReturnType<typeof openNfsServer>>;

/** Resolves when the server is connected to the cluster. */
export async function openNfsServer(options: OpenNfsOptions) {
  const group = checkName("group", options.group ?? DEFAULT_GROUP);
  const zookeeper = await joinCluster("nfs", options);
  const cluster = assertDefined(await readCluster(zookeeper), "the cluster that was joined");
  const serverOwner = `kelp ${cluster.id} ${group}`;
  const { connection, jobs, name } = await connect(options, zookeeper);
  const meter = new LoadMeter("nfs");
  reportServiceLoad(options, zookeeper, { name: "an NFS server", meter });
  return { zookeeper, group, serverOwner, connection, jobs, name, meter };
}

/**
 * Joins the group's election. The caller must await `announced`, which resolves when the server is
 * active or a standby, and rejects if it cannot listen.
 */
export async function startNfsServer(
  options: ServiceOptions,
  { zookeeper, group, connection, jobs, name }: OpenedNfsServer,
  port: NfsPort,
): Promise<{ member: GroupMember; announced: Promise<void> }> {
  const { log, shutdown, fail } = options;
  const config = await watchNfsConfig(options, zookeeper, name);
  const state = { name: group, isActive: false, failedIds: [] as readonly string[] };
  let registration: ReturnType<typeof announceService> | undefined;
  const advertisement = jobs.start({
    name: "endpoint update",
    deletesData: false,
    intervalMs: port.advertise ? ADVERTISE_INTERVAL_MS : Infinity,
    maxRetryMs: ADVERTISE_INTERVAL_MS,
    // A server that is cut off from the cluster stays active, but must not reclaim its clients.
    run: async () => member.isReady && port.advertise?.(),
  });
  const member: GroupMember = new GroupMember({
    zookeeper,
    environment: connection.environment,
    jobs,
    name,
    group,
    endpoint: port.endpoint,
    cache: new PageCache(),
    readAhead: new ReadAheadBudget(),
    leaseMs: () => Math.ceil(config.values.leaseTime / 1_000) * 1_000,
    fail,
    onTenureFailure: port.onTenureFailure,
    listen: port.listen,
    onFailedChange: (ids) => {
      state.failedIds = ids;
      registration?.update({ group: { ...state } });
    },
    onActiveChange: (isActive) => {
      state.isActive = isActive;
      port.onActiveChange?.(isActive);
      registration?.update({ group: { ...state } });
      advertisement.wake();
    },
  });
  shutdown.register({ name: "NFS port", phase: "stop accepting", close: () => member.stop() });
  startAdminResponder(options, zookeeper, name, member);
  const announced = member.started().then(() => {
    const service = { ...port.addresses, name, group: { ...state } };
    registration = announceService("nfs", options, zookeeper, service);
    if (!state.isActive) log.info(`standing by for group ${group}`);
  });
  return { member, announced };
}

async function connect(options: ServiceOptions, zookeeper: ZooKeeperClient) {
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
  { machine: { clock }, log, shutdown, fail }: ServiceOptions,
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
