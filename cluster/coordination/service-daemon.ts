/** Startup steps of gateways, block and NFS servers. OSDs and controllers share the first one. */
import { randomInt } from "node:crypto";
import { toCertificateHosts } from "../auth/https-certificate.ts";
import type { Keyring } from "../auth/keyring.ts";
import type { Log } from "../base/log.ts";
import type { StreamNetwork } from "../net/stream.ts";
import { formatAddress, parseAddress } from "../net/tcp.ts";
import { DEFAULT_MACHINE } from "../runtime/machine.ts";
import type { Shutdown } from "../runtime/shutdown.ts";
import type { ZooKeeperClient } from "../zookeeper/client/client.ts";
import { openControllerClient } from "./client-messenger.ts";
import { waitForCluster } from "./cluster-node.ts";
import { startCredentialRenewal } from "./credential-renewal.ts";
import { openCoordinator } from "./identity.ts";
import { type DaemonLoadOptions, reportDaemonLoad } from "./load-reporter.ts";
import { advertiseMetrics } from "./metrics-targets.ts";
import { encodeRegistration, type RegisteredDaemon, registerDaemon } from "./registration.ts";

const MAX_NONCE = 2 ** 48 - 1;

type ServiceKind = "gateway" | "nbd" | "nfs";

export interface ServiceOptions {
  readonly coordinator: string;
  readonly keyring: Keyring;
  /** The network for cluster connections. */
  readonly network?: StreamNetwork;
  /** Listen address for metrics and readiness probes. Undefined disables them. */
  readonly http: string | undefined;
  readonly host: string;
  readonly sessionTimeoutMs: number;
  readonly version: string;
  readonly log: Log;
  readonly shutdown: Shutdown;
  /** Terminates the process. */
  readonly fail: (error: unknown) => void;
}

export interface ServiceAddresses extends Pick<RegisteredDaemon, "group" | "portal"> {
  readonly name: string;
  readonly address: string;
  readonly publicUrl: string | undefined;
  readonly httpAddress: string | undefined;
}

/** Resolves once the cluster exists and the keyring has the revocation list. */
export async function openDaemonSession(
  options: Pick<
    ServiceOptions,
    "coordinator" | "keyring" | "sessionTimeoutMs" | "log" | "shutdown" | "fail"
  >,
  { clock, network } = DEFAULT_MACHINE,
) {
  const { coordinator, keyring, sessionTimeoutMs, log, shutdown } = options;
  const client = openCoordinator({
    coordinator,
    keyring,
    clock,
    network,
    sessionTimeoutMs,
    log,
    onStatus: ({ status, reason }) => log.info(`session: ${status}`, { reason }),
  });
  client.followEnsemble();
  shutdown.register({ name: "session", phase: "close stores", close: () => client.close() });
  const cluster = await waitForCluster(client, { log, shutdown, clock });
  await startCredentialRenewal(client, options);
  return { client, cluster };
}

export async function joinCluster(kind: ServiceKind, options: ServiceOptions) {
  const { keyring, network = DEFAULT_MACHINE.network } = options;
  keyring.requireRole(kind);
  return (await openDaemonSession(options, { ...DEFAULT_MACHINE, network })).client;
}

/** The URL names `publicHost`, or else the bound host unless it is a wildcard, or else `host`. */
export function formatServiceUrl(
  scheme: string,
  { publicHost, host }: { readonly publicHost?: string | undefined; readonly host: string },
  address: string,
): string {
  const bound = parseAddress(address);
  const [name = host] = toCertificateHosts([publicHost, bound.host]);
  return `${scheme}://${formatAddress(name, bound.port)}`;
}

/** Registers the daemon and its metrics address until it shuts down. */
export function announceService(
  kind: ServiceKind,
  { host, version, log, shutdown, fail }: ServiceOptions,
  zookeeper: ZooKeeperClient,
  { name, address, publicUrl, httpAddress, group, portal }: ServiceAddresses,
): { update(state: Pick<RegisteredDaemon, "group" | "portal" | "busyPortal">): void } {
  const daemon = {
    address,
    nonce: randomInt(1, MAX_NONCE),
    host,
    version,
    uuid: name,
    publicUrl,
    portal,
  };
  const registration = registerDaemon({
    client: zookeeper,
    kind,
    name,
    daemon: { ...daemon, group },
    onFailure: fail,
  });
  shutdown.register({
    name: "registration",
    phase: "stop accepting",
    close: () => registration.stop(),
  });
  const target = { name: `${kind}.${name}`, host, httpAddress, serviceAddress: address };
  advertiseMetrics(zookeeper, { ...target, kind, log, shutdown });
  return { update: (state) => registration.update(encodeRegistration({ ...daemon, ...state })) };
}

/** Reports the load of a server that has no connection to the controller yet. */
export function reportServiceLoad(
  options: ServiceOptions,
  client: ZooKeeperClient,
  source: Pick<DaemonLoadOptions, "name" | "meter">,
): void {
  const { keyring, network = DEFAULT_MACHINE.network, shutdown } = options;
  const machine = { ...DEFAULT_MACHINE, network };
  const { controller, close } = openControllerClient({ client, keyring, machine });
  shutdown.register({ name: "load connection", phase: "drain", close });
  reportDaemonLoad({ ...options, ...source, controller, clock: machine.clock });
}
