/**
 * Raises SERVER_DOWN and FS_OFFLINE by comparing the registered servers with those that should run,
 * and the checks of the floating address.
 * The inputs are watched znodes and the backup of the file system catalog, so no OSD is involved.
 */

import { BLOCK_SERVICE } from "../../block/volume/environment.ts";
import { findPool } from "../../client/service-pools.ts";
import type { Clock } from "../../cluster/base/clock.ts";
import { credentialRecord } from "../../cluster/coordination/credential-store.ts";
import { EndpointWatch } from "../../cluster/coordination/endpoint.ts";
import { describeCandidates } from "../../cluster/coordination/floating-address.ts";
import { type Hosts, hostRecord } from "../../cluster/coordination/host-store.ts";
import { AlertReporter } from "../../cluster/coordination/job-alert.ts";
import {
  ADDRESS_PATH,
  CREDENTIALS_PATH,
  HOSTS_PATH,
  SERVICE_ROLES,
  type ServiceRole,
} from "../../cluster/coordination/paths.ts";
import { listServerHosts, RegistrationWatch } from "../../cluster/coordination/registration.ts";
import { MAX_FILE_SYSTEMS } from "../../cluster/map/pool-info.ts";
import type { JobHealthCode } from "../../cluster/message/job-report.ts";
import { MAX_HEALTH_DETAILS } from "../../cluster/message/query.ts";
import { tryDecode } from "../../cluster/wire/codec.ts";
import { MemberList } from "../../cluster/zookeeper/recipe/service-registry.ts";
import type { LeaderJobContext } from "../../controller/daemon/controller-process.ts";
import { FS_SERVICE } from "../../fs/catalog/environment.ts";
import { type FileSystemRecord, fileSystemRecord } from "../../fs/catalog/record.ts";
import { decodeBackup, type StoredBackup } from "../recovery/catalog-backup.ts";

/** A server may be absent for this long, which covers a restart or a failover. */
export const SERVER_GRACE_MS = 15_000;
/** NFS servers can write the catalog, so its names may have any length. */
const MAX_DETAIL_LENGTH = 200;

type Context = Pick<LeaderJobContext, "client" | "name" | "log" | "map">;

export class ServerChecks {
  readonly #context: Context;
  readonly #hosts: MemberList;
  readonly #credentials: MemberList;
  readonly #servers: Readonly<Record<ServiceRole, RegistrationWatch>>;
  readonly #down: DelayedAlert;
  readonly #offline: DelayedAlert;
  readonly #endpoint: EndpointWatch;
  readonly #addressReports: MemberList;
  readonly #addressUnavailable: DelayedAlert;
  readonly #addressDegraded: DelayedAlert;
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
    this.#down = new DelayedAlert(context, "SERVER_DOWN");
    this.#offline = new DelayedAlert(context, "FS_OFFLINE");
    this.#endpoint = new EndpointWatch(options);
    this.#addressReports = new MemberList({ ...options, path: ADDRESS_PATH });
    this.#addressUnavailable = new DelayedAlert(context, "ADDRESS_UNAVAILABLE");
    this.#addressDegraded = new DelayedAlert(context, "ADDRESS_DEGRADED");
  }

  /** Without a readable `backup`, the last known file systems are checked. */
  update(backup: StoredBackup | undefined): void {
    if (backup !== undefined && backup !== this.#backup) this.#readFileSystems(backup);
    this.#down.update([...this.#findDownServers()]);
    this.#checkAddress(this.#endpoint.current?.address);
    const groups = [...this.#servers.nfs.daemons.values()].map(({ group }) => group);
    const served = new Set(groups.flatMap((group) => (group?.isActive ? group.name : [])));
    const hasPool = findPool(FS_SERVICE, this.#context.map()) !== undefined;
    this.#offline.update(
      this.#fileSystems
        .filter(({ isRemoving, settings }) => hasPool && !isRemoving && !served.has(settings.group))
        .map(({ name, settings }) => `${name} has no active server in group ${settings.group}`),
    );
  }

  stop(): void {
    this.#checkAddress(undefined);
    this.#endpoint.stop();
    for (const alert of [this.#down, this.#offline]) alert.update([]);
    for (const watch of [
      this.#hosts,
      this.#credentials,
      this.#addressReports,
      ...Object.values(this.#servers),
    ])
      watch.stop().catch(() => {});
  }

  #checkAddress(address: string | undefined): void {
    const reports = this.#addressReports.members;
    const candidates = address ? describeCandidates(address, this.#decodeHosts(), reports) : [];
    const holders = candidates.flatMap(({ host, isHolder }) => (isHolder ? host : []));
    const problems = candidates
      .filter(({ host, problem }) => problem && !this.#context.map()?.maintenance.has(host))
      .map(({ host, problem }) => `${host} cannot hold ${address}: ${problem}`);
    if (holders.length > 1) problems.push(`${address} is held by ${holders.join(" and ")}`);
    this.#addressDegraded.update(problems);
    this.#addressUnavailable.update(
      address && holders.length === 0 ? [`no host holds ${address}`] : [],
    );
  }

  /** Skips damaged records. */
  #decodeHosts(): Hosts {
    const entries = [...this.#hosts.members].flatMap(([name, data]) => {
      const host = tryDecode(hostRecord, data);
      return host === undefined ? [] : [[name, host] as const];
    });
    return new Map(entries);
  }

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

  *#findDownServers(): Generator<string> {
    const map = this.#context.map();
    const running = SERVICE_ROLES.map(
      (role) => [role, listServerHosts(this.#servers[role].daemons)] as const,
    );
    for (const [name, host] of this.#decodeHosts()) {
      if (host.isLeaving || map?.maintenance.has(name)) continue;
      for (const [role, addresses] of running) {
        if (host.roles.includes(role) && !addresses.has(host.address))
          yield `${role}.${name} is down`;
      }
    }
    for (const { host, busyPortal } of this.#servers.nbd.daemons.values())
      if (busyPortal) yield `iSCSI on ${host} is down: stop the program that uses ${busyPortal}`;
    // Without agents, as on Kubernetes, a credential is the only record of a block server.
    if (this.#servers.nbd.daemons.size > 0 || findPool(BLOCK_SERVICE, map) === undefined) return;
    const [name] =
      [...this.#credentials.members].find(
        ([, data]) => tryDecode(credentialRecord, data)?.role === "nbd",
      ) ?? [];
    if (name !== undefined)
      yield `no block server is running, although credential "${name}" exists`;
  }
}

/** Reports the problems that have lasted for SERVER_GRACE_MS. */
class DelayedAlert {
  readonly #clock: Clock;
  readonly #code: JobHealthCode;
  readonly #reporter: AlertReporter;
  #firstSeenMs = new Map<string, number>();

  constructor(context: Context, code: JobHealthCode) {
    this.#clock = context.client.clock;
    this.#code = code;
    this.#reporter = new AlertReporter({ ...context, name: `${context.name}.${code}` });
  }

  update(problems: readonly string[]): void {
    const nowMs = this.#clock.nowMs();
    this.#firstSeenMs = new Map(
      problems.map((text) => [text, this.#firstSeenMs.get(text) ?? nowMs]),
    );
    const due = [...this.#firstSeenMs].filter(([, sinceMs]) => nowMs - sinceMs >= SERVER_GRACE_MS);
    const details = due
      .slice(0, MAX_HEALTH_DETAILS)
      .map(([text]) => text.slice(0, MAX_DETAIL_LENGTH));
    if (due.length === 0) this.#reporter.clear();
    else this.#reporter.raise({ code: this.#code, count: due.length, details });
  }
}
