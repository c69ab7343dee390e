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
import { extendedRecord, versioned } from "../wire/versioned.ts";
import type { ZooKeeperClient } from "../zookeeper/client/client.ts";
import { childPath } from "../zookeeper/protocol/path.ts";
import type { Members } from "../zookeeper/recipe/service-registry.ts";
import { addressesOf, type Endpoint, EndpointWatch, ipOf, MAX_ADDRESSES } from "./endpoint.ts";
import type { Hosts } from "./host-store.ts";
import { CONNECTIONS_PATH } from "./paths.ts";

export const MAX_CANDIDATES = 16;

/** The ephemeral znode /kelp/address/<host>. */
export const addressReport = extendedRecord(
  {
    /** The first address, as IP/PREFIX. */
    address: str,
    isHolder: bool,
    /** Why the host cannot take the address. */
    problem: optional(str),
  },
  { heldExtras: optional(list(str, { max: MAX_ADDRESSES })) },
);
export type AddressReport = TypeOf<typeof addressReport>;

export interface CandidateStatus extends Pick<AddressReport, "problem"> {
  readonly host: string;
  readonly held: readonly string[];
}

export function listHeld({ address, isHolder, heldExtras = [] }: AddressReport): readonly string[] {
  return isHolder ? [address, ...heldExtras] : heldExtras;
}

export function listHolders(address: string, candidates: readonly CandidateStatus[]): string[] {
  return candidates.flatMap(({ host, held }) => (held.includes(address) ? host : []));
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
      ? { host, held: listHeld(report), problem: report.problem }
      : { host, held: [], problem: "its agent has not reported" };
  });
}

/** The znode /kelp/connections, and its children. */
const recordedClients = versioned(
  1,
  list(record({ host: str, port: u16 }), { max: MAX_RECORDED_CLIENTS }),
);

/** A damaged record counts as empty, because its clients then only wait for their own timeouts. */
export function openClientRecord(client: ZooKeeperClient, path = CONNECTIONS_PATH): ClientRecord {
  return {
    read: async () => tryDecode(recordedClients, (await client.getData(path)).data) ?? [],
    write: (clients) => client.setData(path, encode(recordedClients, clients)),
  };
}

/** The last known floating IPs. They outlast the session from which they were read. */
export class FloatingIpWatch implements FloatingIp {
  readonly clients: ClientRecord | undefined;
  current: string | undefined;
  extras: readonly FloatingIp[] = [];

  constructor(clients?: ClientRecord) {
    this.clients = clients;
  }

  follow(
    client: ZooKeeperClient,
    { log, shutdown, fail }: { log: Log; shutdown: Shutdown; fail(error: unknown): void },
  ): this {
    const onChange = (endpoint: Endpoint | undefined): void => {
      const [first, ...extras] = addressesOf(endpoint).map(ipOf);
      this.current = first;
      this.extras = extras.map((ip) => ({
        current: ip,
        clients: this.clients && openClientRecord(client, childPath(CONNECTIONS_PATH, ip)),
      }));
    };
    const watch = new EndpointWatch({ client, log, onChange, onFailure: fail });
    shutdown.register({ name: "floating IP", phase: "drain", close: () => watch.stop() });
    return this;
  }
}
