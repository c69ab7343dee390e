/** Which hosts may hold the endpoint's floating address, and what their agents report about it. */
import type { Log } from "../base/log.ts";
import { type ClientRecord, type FloatingIp, MAX_RECORDED_CLIENTS } from "../net/floating-ip.ts";
import type { Shutdown } from "../runtime/shutdown.ts";
import {
  bool,
  encode,
  list,
  optional,
  record,
  str,
  type TypeOf,
  tryDecode,
  u16,
} from "../wire/codec.ts";
import { versioned } from "../wire/versioned.ts";
import type { ZooKeeperClient } from "../zookeeper/client/client.ts";
import type { Members } from "../zookeeper/recipe/service-registry.ts";
import { EndpointWatch, floatingIpOf } from "./endpoint.ts";
import type { Hosts } from "./host-store.ts";
import { CONNECTIONS_PATH } from "./paths.ts";

export const MAX_CANDIDATES = 16;

/** The ephemeral znode /kelp/address/<host>. */
export const addressReport = versioned(
  1,
  record({
    /** IP/PREFIX. */
    address: str,
    isHolder: bool,
    /** Why the host cannot take the address. */
    problem: optional(str),
  }),
);
export type AddressReport = TypeOf<typeof addressReport>;

export interface CandidateStatus extends Omit<AddressReport, "address"> {
  readonly host: string;
}

/**
 * Returns the hosts that may hold the address, oldest first. The holder also serves the dashboard
 * and NFS, so it needs the cluster key.
 */
export function selectCandidates(hosts: Hosts): Hosts {
  const candidates = [...hosts].filter(
    ([, { roles, isLeaving }]) =>
      !isLeaving && roles.includes("monitor") && roles.includes("gateway"),
  );
  return new Map(
    candidates.sort(([, left], [, right]) => left.id - right.id).slice(0, MAX_CANDIDATES),
  );
}

export function describeCandidates(
  address: string,
  hosts: Hosts,
  reports: Members,
): CandidateStatus[] {
  return Array.from(selectCandidates(hosts).keys(), (host) => {
    const report = tryDecode(addressReport, reports.get(host) ?? new Uint8Array());
    return report?.address === address
      ? { host, isHolder: report.isHolder, problem: report.problem }
      : { host, isHolder: false, problem: "its agent has not reported" };
  });
}

/** The znode /kelp/connections. */
const recordedClients = versioned(
  1,
  list(record({ host: str, port: u16 }), { max: MAX_RECORDED_CLIENTS }),
);

/** A damaged record counts as empty, because its clients then only wait for their own timeouts. */
export function openClientRecord(client: ZooKeeperClient): ClientRecord {
  return {
    read: async () =>
      tryDecode(recordedClients, (await client.getData(CONNECTIONS_PATH)).data) ?? [],
    write: (clients) => client.setData(CONNECTIONS_PATH, encode(recordedClients, clients)),
  };
}

/** The last known floating IP. It outlasts the session from which it was read. */
export class FloatingIpWatch implements FloatingIp {
  readonly clients: ClientRecord | undefined;
  current: string | undefined;

  constructor(clients?: ClientRecord) {
    this.clients = clients;
  }

  follow(
    client: ZooKeeperClient,
    { log, shutdown, fail }: { log: Log; shutdown: Shutdown; fail(error: unknown): void },
  ): this {
    const watch = new EndpointWatch({
      client,
      log,
      onChange: (endpoint) => (this.current = floatingIpOf(endpoint)),
      onFailure: fail,
    });
    shutdown.register({ name: "floating IP", phase: "drain", close: () => watch.stop() });
    return this;
  }
}
