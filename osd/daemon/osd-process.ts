/**
 * Assembles an OSD process: disk, coordinator session, data and heartbeat ports, and central
 * configuration. An OSD with an empty disk joins the cluster automatically.
 */

import { randomBytes, randomInt } from "node:crypto";
import type { Keyring } from "../../cluster/auth/keyring.ts";
import { ClusterError, configError, isClusterError } from "../../cluster/base/error.ts";
import { type OsdId, osdId, peerName } from "../../cluster/base/ids.ts";
import type { Log } from "../../cluster/base/log.ts";
import { describePrincipal, mayUseName, pinnedOsd } from "../../cluster/base/principal.ts";
import type { Config } from "../../cluster/config/config.ts";
import { CentralConfigWatch } from "../../cluster/coordination/central-config.ts";
import { ControllerClient } from "../../cluster/coordination/controller-client.ts";
import { reportDaemonLoad } from "../../cluster/coordination/load-reporter.ts";
import { advertiseMetrics } from "../../cluster/coordination/metrics-targets.ts";
import { PATHS } from "../../cluster/coordination/paths.ts";
import { readRecoveries } from "../../cluster/coordination/recoveries.ts";
import { openDaemonSession } from "../../cluster/coordination/service-daemon.ts";
import { membersOf } from "../../cluster/map/pg-interval.ts";
import { type ControllerMessage, controllerRegistry } from "../../cluster/message/controller.ts";
import { formatAddress, parseAddress } from "../../cluster/net/tcp.ts";
import { createDeferredMessenger } from "../../cluster/runtime/deferred-messenger.ts";
import { serveMetrics } from "../../cluster/runtime/http-port.ts";
import { DEFAULT_MACHINE, type Machine } from "../../cluster/runtime/machine.ts";
import { Metrics } from "../../cluster/runtime/metrics.ts";
import type { Shutdown } from "../../cluster/runtime/shutdown.ts";
import type { ZooKeeperClient } from "../../cluster/zookeeper/client/client.ts";
import { osdConfig } from "../config/osd-config.ts";
import { osdRegistry } from "../pg/message/peer-messages.ts";
import type { ObjectStore, StoreSpace } from "../store/object-store.ts";
import { OBJECT_CLASSES } from "./object-classes.ts";
import { Osd, type OsdOptions } from "./osd.ts";
import { addOsdMetrics } from "./osd-activity.ts";
import { addReplacementHint, type OsdDisk } from "./osd-disk.ts";
import { RecoveryProbe } from "./recovery-probe.ts";
import { checkRecoveries } from "./stored-state.ts";

export const OSD_SESSION_TIMEOUT_MS = 10_000;
const MAX_NONCE = 2 ** 48 - 1;

export interface RunOsdOptions {
  /** Defaults to the real clock and network. */
  readonly machine?: Machine;
  readonly disk: OsdDisk;
  readonly coordinator: string;
  readonly keyring: Keyring;
  /** `host:port` of the data port and the heartbeat port. Port 0 selects a free port. */
  readonly listen: string;
  readonly heartbeatListen: string;
  /** Host name or address to publish, if it differs from the listen address. */
  readonly advertise?: string | undefined;
  readonly http?: string | undefined;
  /** The ID to request for an empty disk. Defaults to the lowest free ID. */
  readonly osd?: OsdId | undefined;
  readonly host: string;
  /** Empty if the OSD has no device class. */
  readonly deviceClass: string;
  readonly sessionTimeoutMs: number;
  readonly config: Config<typeof osdConfig>;
  readonly version: string;
  readonly log: Log;
  readonly shutdown: Shutdown;
  /** Reports a fatal error and terminates the process. */
  readonly fail: (error: unknown) => void;
}

export interface RunningOsd {
  readonly osd: OsdId;
  readonly daemon: Osd;
  readonly address: string;
  readonly httpAddress: string | undefined;
}

/** Starts an OSD and resolves when the map shows it up. There is no timeout. */
export async function runOsd(options: RunOsdOptions): Promise<RunningOsd> {
  const { disk, keyring, log, shutdown, advertise } = options;
  keyring.requireRole("osd");
  for (const address of [options.listen, options.heartbeatListen])
    advertisedAddress(address, advertise);
  const { client, cluster } = await openDaemonSession(options, options.machine);
  const recoveries = await readRecoveries(client);
  const claimed = await disk.claim(cluster.id);
  const store = await disk.open(claimed, log);
  shutdown.register({ name: "store", phase: "close stores", close: () => store.close() });
  const identity = await checkRecoveries(claimed, store, recoveries);
  const { uuid } = identity;
  const osd = identity.osd ?? (await joinCluster(client, { uuid, store }, options));
  requireCredentialFor(keyring, osd);
  if (identity.osd === undefined || identity !== claimed) await disk.record(identity, osd);
  log.info(`starting as osd.${osd}`, { disk: disk.name, uuid, version: options.version });
  return await start({ osd, uuid, store, client }, options);
}

/** Obtains an OSD ID. Idempotent: the controller returns the same ID for the same UUID. */
async function joinCluster(
  client: ZooKeeperClient,
  { uuid, store }: { readonly uuid: string; readonly store: ObjectStore },
  options: RunOsdOptions,
): Promise<OsdId> {
  const { machine = DEFAULT_MACHINE, keyring, host, deviceClass, log, shutdown, fail } = options;
  const osd = options.osd ?? credentialOsd(keyring);
  const name = peerName(`client.${randomBytes(8).toString("hex")}`);
  const { messenger } = createDeferredMessenger({
    machine,
    name,
    keyring,
    registry: controllerRegistry,
    log,
    fail,
  });
  let isStopping = false;
  const end = (): void => {
    isStopping = true;
  };
  shutdown.register({ name: "join the cluster", phase: "stop accepting", close: end });
  const path = PATHS.controller;
  const { clock } = machine;
  const controller = new ControllerClient({ client, transport: messenger, path, clock });
  const { totalBytes: bytes } = await store.space();
  const request: ControllerMessage =
    osd === undefined
      ? { type: "osdCreate", uuid, host, deviceClass, bytes }
      : {
          type: "command",
          requestId: `new-${uuid}`,
          author: host,
          command: { type: "osdNew", uuid, osd },
        };
  try {
    for (;;) {
      if (isStopping) throw new ClusterError("INTERRUPTED", "the OSD is shutting down");
      const response = await controller.request(request).catch((error: unknown) => {
        if (!isClusterError(error, "TIMEOUT")) throw error;
        log.warn(`waiting for an OSD ID: ${error.message}`);
        return undefined;
      });
      if (response?.type === "osdCreated") return response.osd;
      if (response?.type === "commandDone" && osd !== undefined) return osd;
      if (response?.type === "rejected") throw configError(response.message);
    }
  } finally {
    await messenger.close(0);
  }
}

/** The only OSD that the credential can act as, if it is limited to one. */
function credentialOsd({ credential }: Keyring): OsdId | undefined {
  const id = credential && pinnedOsd(credential.principal);
  return id === undefined ? undefined : osdId(id);
}

/** Without this check, the OSD would retry its refused connections forever. */
function requireCredentialFor({ credential }: Keyring, osd: OsdId): void {
  if (credential === undefined || mayUseName(credential.principal, peerName(`osd.${osd}`))) return;
  const message = `${describePrincipal(credential.principal)} cannot act as osd.${osd}`;
  throw new ClusterError("FORBIDDEN", message);
}

type OsdResources = Pick<OsdOptions, "osd" | "uuid" | "store" | "client">;

async function start(resources: OsdResources, options: RunOsdOptions): Promise<RunningOsd> {
  const { osd, uuid, store, client } = resources;
  const { machine = DEFAULT_MACHINE, keyring, config, log, shutdown, fail } = options;
  const name = peerName(`osd.${osd}`);
  const messengerOptions = { machine, name, keyring, log, fail };
  // Listen first, because the boot request includes the addresses. Early requests wait for a
  // handler.
  const heartbeats = createDeferredMessenger({ ...messengerOptions, registry: controllerRegistry });
  const data = createDeferredMessenger({ ...messengerOptions, registry: osdRegistry });
  shutdown.register({
    name: "connections",
    phase: "drain",
    close: async () => {
      await Promise.all([data.messenger.close(), heartbeats.messenger.close()]);
    },
  });
  const { advertise } = options;
  const heartbeatAddress = advertisedAddress(
    await heartbeats.messenger.listen(options.heartbeatListen),
    advertise,
  );
  const address = advertisedAddress(await data.messenger.listen(options.listen), advertise);
  const { host, deviceClass, version } = options;
  const running = await Osd.start({
    classes: OBJECT_CLASSES,
    ...resources,
    diskName: options.disk.name,
    ...machine,
    nonce: randomInt(1, MAX_NONCE),
    host,
    deviceClass,
    version,
    address,
    heartbeatAddress,
    log,
    attachHeartbeats: heartbeats.attach,
    attach: data.attach,
    settings: config.values,
    fail,
  }).catch((error: unknown) => {
    throw addReplacementHint(error, osd);
  });
  const settings = new CentralConfigWatch({
    client,
    daemon: name,
    table: osdConfig,
    config,
    log,
    onUpdate: () => running.setSettings(config.values),
    onFailure: fail,
  });
  shutdown.register({
    name,
    phase: "drain",
    close: async () => {
      await settings.stop();
      await running.close();
    },
  });
  reportLoad(running, name, options);
  const httpAddress = await openHttp(running, store, { osd, uuid, version }, options);
  advertiseMetrics(client, { ...options, kind: "osd", name, httpAddress, serviceAddress: address });
  while (!running.isUp) await running.pgs.nextChange();
  return { osd, daemon: running, address, httpAddress };
}

/**
 * Returns the address to publish. Throws CONFIG_INVALID for a wildcard address without `advertise`.
 */
function advertisedAddress(address: string, advertise: string | undefined): string {
  const { host, port } = parseAddress(address);
  if (advertise !== undefined) return formatAddress(advertise, port);
  if (host !== "0.0.0.0" && host !== "::") return address;
  throw configError(
    `${address} is a wildcard address that peers cannot connect to; listen on a specific address or set --advertise`,
  );
}

function reportLoad({ activity, membership }: Osd, name: string, options: RunOsdOptions): void {
  const { clock } = options.machine ?? DEFAULT_MACHINE;
  const source = { name, meter: activity.meter, measureOsd: () => activity.takeLoad() };
  const { controller } = membership;
  reportDaemonLoad({ ...options, ...source, controller, clock });
}

function createRecoveryProbe(running: Osd, osd: OsdId): RecoveryProbe {
  return new RecoveryProbe({
    osd,
    controller: running.membership.controller,
    upFrom: () => (running.isUp ? running.map.osds.get(osd)?.upFrom : undefined),
    hasPgs: () =>
      [...running.pgs].some(({ mapping }) => mapping && membersOf(mapping.up).includes(osd)),
  });
}

/** The contents of the `/status` page. */
async function openHttp(
  running: Osd,
  store: ObjectStore,
  status: { osd: OsdId; uuid: string; version: string },
  options: RunOsdOptions,
): Promise<string | undefined> {
  if (options.http === undefined) return undefined;
  const { activity, disk } = running;
  const metrics = new Metrics();
  metrics.addProcessMetrics();
  let space: StoreSpace = { totalBytes: 0, usedBytes: 0 };
  const isServing = (): boolean => running.isUp;
  const collect = addOsdMetrics(metrics, { activity, disk, isServing, space: () => space });
  metrics.beforeScrape(async () => {
    space = await store.space();
    collect();
  });
  const recovery = createRecoveryProbe(running, status.osd);
  return await serveMetrics(options, {
    metrics,
    whyNotReady: () => (isServing() ? undefined : "the OSD is not up in the cluster map"),
    probes: { "/readyz/recovered": () => recovery.whyNotRecovered() },
    pages: { "/status": () => status, "/slow": () => activity.operations.lists() },
    localPaths: ["/slow"],
  });
}
