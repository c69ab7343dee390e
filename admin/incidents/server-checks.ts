/**
 * The active controller's checks of the gateways, block servers and NFS servers.
 *
 * It raises SERVER_DOWN and FS_OFFLINE by comparing the registered servers with those that should
 * run. It also checks that each floating address (an IP address that moves between hosts) has
 * exactly one holder. The inputs are watched znodes and the backup of the file system catalog, so
 * the checks work without any OSD.
 */

import { BLOCK_SERVICE } from "../../block/volume/environment.ts";
import { findPool } from "../../client/service-pools.ts";
import { credentialRecord } from "../../cluster/coordination/credential-store.ts";
import { addressesOf, EndpointWatch } from "../../cluster/coordination/endpoint.ts";
import { describeCandidates, listHolders } from "../../cluster/coordination/floating-address.ts";
import { type Hosts, hostRecord } from "../../cluster/coordination/host-store.ts";
import {
  ADDRESS_PATH,
  CREDENTIALS_PATH,
  HOSTS_PATH,
  SERVICE_ROLES,
  type ServiceRole,
} from "../../cluster/coordination/paths.ts";
import { listServerHosts, RegistrationWatch } from "../../cluster/coordination/registration.ts";
import type { JobAlerts } from "../../cluster/jobs/job-alerts.ts";
import { MAX_FILE_SYSTEMS } from "../../cluster/map/pool-info.ts";
import type { JobHealthCode } from "../../cluster/message/job-report.ts";
import type { MonitorStatus } from "../../cluster/message/query.ts";
import { parseAddress } from "../../cluster/net/address.ts";
import { tryDecode } from "../../cluster/wire/codec.ts";
import { MemberList } from "../../cluster/zookeeper/recipe/service-registry.ts";
import type { LeaderJobContext } from "../../controller/daemon/start-controller.ts";
import { FS_SERVICE } from "../../fs/catalog/environment.ts";
import { type FileSystemRecord, fileSystemRecord } from "../../fs/catalog/record.ts";
import { decodeBackup, type StoredBackup } from "../recovery/catalog-backup.ts";
import type { Fault } from "./outages.ts";

/** A server may be absent for this long, which covers a restart or a failover. */
export const SERVER_GRACE_MS = 15_000;

type Context = Pick<LeaderJobContext, "client" | "log" | "map">;

interface Problem {
  readonly code: JobHealthCode;
  readonly text: string;
  readonly host?: string | undefined;
  /** The role of the server that is down. */
  readonly role?: ServiceRole;
}

export class ServerChecks {
  readonly #context: Context;
  readonly #hosts: MemberList;
  readonly #credentials: MemberList;
  readonly #servers: Readonly<Record<ServiceRole, RegistrationWatch>>;
  readonly #endpoint: EndpointWatch;
  readonly #addressReports: MemberList;
  /** When each current problem was first seen, by its text. */
  #firstSeenMs = new Map<string, number>();
  #backup: StoredBackup | undefined;
  #fileSystems: readonly FileSystemRecord[] = [];

  constructor(context: Context) {
    const { client, log } = context;
    const onFailure = (error: unknown) => log.warn("cannot watch the servers", { error });
    const options = { client, log, onChange: () => {}, onFailure };
    const watch = (kind: ServiceRole) => new RegistrationWatch({ ...options, kind });
    this.#context = context;
    this.#hosts = new MemberList({ ...options, path: HOSTS_PATH });
    this.#credentials = new MemberList({ ...options, path: CREDENTIALS_PATH });
    this.#servers = { gateway: watch("gateway"), nbd: watch("nbd"), nfs: watch("nfs") };
    this.#endpoint = new EndpointWatch(options);
    this.#addressReports = new MemberList({ ...options, path: ADDRESS_PATH });
  }

  /**
   * Raises the problems that have lasted for SERVER_GRACE_MS. `backup` is that of the file system
   * catalog. If it is undefined or damaged, the last known file systems are checked.
   */
  update(backup: StoredBackup | undefined, alerts: JobAlerts): void {
    if (backup !== undefined && backup !== this.#backup) this.#readFileSystems(backup);
    const nowMs = this.#context.client.clock.nowMs();
    const previous = this.#firstSeenMs;
    this.#firstSeenMs = new Map();
    for (const { code, text } of this.#findProblems()) {
      const sinceMs = previous.get(text) ?? nowMs;
      this.#firstSeenMs.set(text, sinceMs);
      if (nowMs - sinceMs >= SERVER_GRACE_MS) alerts.raise(code, text);
    }
  }

  /** Includes the problems that are still within their grace period. */
  *listFaults(monitors: readonly MonitorStatus[]): Generator<Fault> {
    for (const { code, host } of this.#findProblems()) yield { code, host };
    for (const { name } of monitors.filter(({ isInQuorum }) => !isInQuorum)) {
      const { host: ip } = parseAddress(name);
      const [host] = [...this.listHosts()].find(([, { address }]) => address === ip) ?? [];
      yield { code: "MON_DOWN", host };
    }
  }

  stop(): void {
    this.#endpoint.stop();
    const lists = [this.#hosts, this.#credentials, this.#addressReports];
    for (const watch of [...lists, ...Object.values(this.#servers)]) void watch.stop();
  }

  *#findProblems(): Generator<Problem> {
    const down = [...this.#findDownServers()];
    yield* down;
    // Offline file systems are attributed to the first host whose NFS server is down, if any.
    const nfsHost = down.find(({ role }) => role === "nfs")?.host;
    if (this.#endpoint.current?.address) yield* this.#checkAddress(this.#endpoint.current.address);
    if (findPool(FS_SERVICE, this.#context.map()) === undefined) return;
    const groups = [...this.#servers.nfs.daemons.values()].map(({ group }) => group);
    const served = new Set(groups.flatMap((group) => (group?.isActive ? group.name : [])));
    for (const { name, isRemoving, removedAtMs, settings } of this.#fileSystems) {
      if (isRemoving || removedAtMs || served.has(settings.group)) continue;
      const text = `${name} has no active server in group ${settings.group}`;
      yield { code: "FS_OFFLINE", text, host: nfsHost };
    }
  }

  *#checkAddress(address: string): Generator<Problem> {
    const reports = this.#addressReports.members;
    const candidates = describeCandidates(address, this.listHosts(), reports);
    for (const { host, problem } of candidates) {
      if (problem && !this.#context.map()?.maintenance.has(host))
        yield {
          code: "ADDRESS_DEGRADED",
          text: `${host} cannot hold ${address}: ${problem}`,
          host,
        };
    }
    for (const each of addressesOf(this.#endpoint.current)) {
      const holders = listHolders(each, candidates);
      if (holders.length === 0)
        yield { code: "ADDRESS_UNAVAILABLE", text: `no host holds ${each}` };
      if (holders.length > 1)
        yield { code: "ADDRESS_DEGRADED", text: `${each} is held by ${holders.join(" and ")}` };
    }
  }

  /** Skips damaged records. */
  listHosts(): Hosts {
    const entries = [...this.#hosts.members].flatMap(([name, data]) => {
      const host = tryDecode(hostRecord, data);
      return host === undefined ? [] : [[name, host] as const];
    });
    return new Map(entries);
  }

  /** Updates `#fileSystems`, unless the backup is damaged. */
  #readFileSystems(backup: StoredBackup): void {
    this.#backup = backup;
    try {
      const entries = decodeBackup(backup)?.entries ?? [];
      this.#fileSystems = entries
        .flatMap(({ value }) => tryDecode(fileSystemRecord, value) ?? [])
        .slice(0, MAX_FILE_SYSTEMS);
    } catch (error) {
      this.#context.log.warn("cannot read the backup of the file system catalog", { error });
    }
  }

  *#findDownServers(): Generator<Problem> {
    const map = this.#context.map();
    const running = SERVICE_ROLES.map(
      (role) => [role, listServerHosts(this.#servers[role].daemons)] as const,
    );
    for (const [name, host] of this.listHosts()) {
      if (host.isLeaving || map?.maintenance.has(name)) continue;
      for (const [role, addresses] of running) {
        if (host.roles.includes(role) && !addresses.has(host.address))
          yield { code: "SERVER_DOWN", text: `${role}.${name} is down`, host: name, role };
      }
    }
    for (const { host, busyPortal } of this.#servers.nbd.daemons.values())
      if (busyPortal)
        yield {
          code: "SERVER_DOWN",
          text: `iSCSI on ${host} is down: stop the program that uses ${busyPortal}`,
        };
    // Without agents, as on Kubernetes, a credential is the only record of a block server.
    if (this.#servers.nbd.daemons.size > 0 || findPool(BLOCK_SERVICE, map) === undefined) return;
    for (const [name, data] of this.#credentials.members) {
      if (tryDecode(credentialRecord, data)?.role !== "nbd") continue;
      const text = `no block server is running, although credential "${name}" exists`;
      yield { code: "SERVER_DOWN", text };
      return;
    }
  }
}
