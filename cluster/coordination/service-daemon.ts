/** Startup steps of gateways, block and NFS servers. */
import { toCertificateHosts } from "../auth/https-certificate.ts";
import { formatAddress, parseAddress } from "../net/address.ts";
import { randomNonce } from "../runtime/machine.ts";
import type { ZooKeeperClient } from "../zookeeper/client/client.ts";
import { openControllerClient } from "./client-messenger.ts";
import { type DaemonOptions, openDaemonSession } from "./daemon-session.ts";
import { type DaemonLoadOptions, reportDaemonLoad } from "./load-reporter.ts";
import { advertiseMetrics } from "./metrics-targets.ts";
import { encodeRegistration, type RegisteredDaemon, registerDaemon } from "./registration.ts";

type ServiceKind = "gateway" | "nbd" | "nfs";

export interface ServiceOptions extends DaemonOptions {
  /** Listen address for metrics and readiness probes. Undefined disables them. */
  readonly http: string | undefined;
  readonly host: string;
  readonly version: string;
}

export interface ServiceAddresses extends Pick<RegisteredDaemon, "group" | "portal"> {
  readonly name: string;
  readonly address: string;
  readonly publicUrl: string | undefined;
  readonly httpAddress: string | undefined;
}

export async function joinCluster(kind: ServiceKind, options: ServiceOptions) {
  options.keyring.requireRole(kind);
  return (await openDaemonSession(options)).client;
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
  { machine, host, version, log, shutdown, fail }: ServiceOptions,
  zookeeper: ZooKeeperClient,
  { name, address, publicUrl, httpAddress, group, portal }: ServiceAddresses,
): { update(state: Pick<RegisteredDaemon, "group" | "portal" | "busyPortal">): void } {
  const daemon = {
    address,
    nonce: randomNonce(machine),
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
  const { machine, keyring, shutdown } = options;
  const { controller, close } = openControllerClient({ client, keyring, machine });
  shutdown.register({ name: "load connection", phase: "drain", close });
  reportDaemonLoad({ ...options, ...source, controller });
}
