/**
 * Starts an OSD on any machine: disk, coordinator session, data and heartbeat ports, and central
 * configuration. An OSD with an empty disk joins the cluster automatically.
 */
import type { Keyring } from "../../cluster/auth/keyring.ts";
import { ClusterError, configError, isClusterError } from "../../cluster/base/error.ts";
import { type OsdId, osdId, peerName } from "../../cluster/base/ids.ts";
import { describePrincipal, mayUseName, pinnedOsd } from "../../cluster/base/principal.ts";
import type { Config } from "../../cluster/config/config.ts";
import { CentralConfigWatch } from "../../cluster/coordination/central-config.ts";
import { ControllerClient } from "../../cluster/coordination/controller-client.ts";
import {
  type DaemonOptions,
  openDaemonSession,
} from "../../cluster/coordination/daemon-session.ts";
import { reportDaemonLoad } from "../../cluster/coordination/load-reporter.ts";
import { PATHS } from "../../cluster/coordination/paths.ts";
import { readRecoveries } from "../../cluster/coordination/recoveries.ts";
import { type ControllerMessage, controllerRegistry } from "../../cluster/message/controller.ts";
import { formatAddress, parseAddress } from "../../cluster/net/address.ts";
import { createDeferredMessenger } from "../../cluster/runtime/deferred-messenger.ts";
import { randomHex, randomNonce } from "../../cluster/runtime/machine.ts";
import type { ZooKeeperClient } from "../../cluster/zookeeper/client/client.ts";
import { osdConfig } from "../config/osd-config.ts";
import { osdRegistry } from "../pg/message/peer-messages.ts";
import type { ObjectStore } from "../store/object-store.ts";
import { OBJECT_CLASSES } from "./object-classes.ts";
import { Osd, type OsdOptions } from "./osd.ts";
import { addReplacementHint, type OsdDisk } from "./osd-disk.ts";
import { checkRecoveries } from "./stored-state.ts";

export const OSD_SESSION_TIMEOUT_MS = 10_000;

export interface StartOsdOptions extends DaemonOptions {
  readonly disk: OsdDisk;
  /** `host:port` of the data port and the heartbeat port. Port 0 selects a free port. */
  readonly listen: string;
  readonly heartbeatListen: string;
  /** Host name or address to publish, if it differs from the listen address. */
  readonly advertise?: string | undefined;
  /** The ID to request for an empty disk. Defaults to the lowest free ID. */
  readonly osd?: OsdId | undefined;
  readonly host: string;
  /** Empty if the OSD has no device class. */
  readonly deviceClass: string;
  readonly config: Config<typeof osdConfig>;
  readonly version: string;
}

export interface StartedOsd {
  readonly osd: OsdId;
  readonly uuid: string;
  readonly store: ObjectStore;
  readonly client: ZooKeeperClient;
  readonly daemon: Osd;
  readonly address: string;
}

/** Resolves when the OSD is running, but not yet up. There is no timeout. */
export async function startOsd(options: StartOsdOptions): Promise<StartedOsd> {
  const { disk, keyring, log, shutdown, advertise } = options;
  keyring.requireRole("osd");
  for (const address of [options.listen, options.heartbeatListen])
    advertisedAddress(address, advertise);
  const { client, cluster } = await openDaemonSession(options);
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
  options: StartOsdOptions,
): Promise<OsdId> {
  const { machine, keyring, host, deviceClass, log, shutdown, fail } = options;
  const osd = options.osd ?? credentialOsd(keyring);
  const name = peerName(`client.${randomHex(machine, 8)}`);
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

async function start(resources: OsdResources, options: StartOsdOptions): Promise<StartedOsd> {
  const { osd, client } = resources;
  const { machine, keyring, config, log, shutdown, fail } = options;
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
    nonce: randomNonce(machine),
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
  return { ...resources, daemon: running, address };
}

/** Resolves when the map shows the OSD up. There is no timeout. */
export async function waitUntilUp({ daemon }: StartedOsd): Promise<void> {
  while (!daemon.isUp) await daemon.pgs.nextChange();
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

function reportLoad({ activity, membership }: Osd, name: string, options: StartOsdOptions): void {
  const source = { name, meter: activity.meter, measureOsd: () => activity.takeLoad() };
  const { controller } = membership;
  reportDaemonLoad({ ...options, ...source, controller });
}
