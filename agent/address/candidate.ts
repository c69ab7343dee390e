/**
 * The agent's part in the floating address, an IP address that VRRP moves between hosts.
 *
 * A candidate is a host that may hold the address (see `selectCandidates`). While this host is a
 * healthy candidate, its agent renews a lease with the keeper, the local process that runs
 * keepalived (keeper.ts). The lease only lets the host take part in VRRP, which then elects the
 * holder. Each agent publishes a report with the addresses that its host holds, and its problem, if
 * any. A successor is another candidate that reports no problem and is not in maintenance.
 *
 * A candidate also runs the servers that clients expect at the address: the dashboard and, if
 * another host has one, an NFS server.
 */
import type { Keyring } from "../../cluster/auth/keyring.ts";
import { sleep } from "../../cluster/base/clock.ts";
import type { Log } from "../../cluster/base/log.ts";
import { Poller } from "../../cluster/base/poller.ts";
import { SerialQueue } from "../../cluster/base/waiters.ts";
import { addressesOf, EndpointWatch, ipOf } from "../../cluster/coordination/endpoint.ts";
import {
  type AddressReport,
  addressReport,
  describeCandidates,
  selectCandidates,
} from "../../cluster/coordination/floating-address.ts";
import { issueDaemonCredential } from "../../cluster/coordination/host-osds.ts";
import { HOST_ROLES, type Hosts, updateHost } from "../../cluster/coordination/host-store.ts";
import { MapSubscription } from "../../cluster/coordination/map-subscription.ts";
import { ADDRESS_PATH, CONNECTIONS_PATH } from "../../cluster/coordination/paths.ts";
import { RegistrationWatch, readRegistrations } from "../../cluster/coordination/registration.ts";
import type { JobRunner } from "../../cluster/jobs/job-runner.ts";
import type { AgentMessage } from "../../cluster/message/agent.ts";
import { formatAddress, parseAddress } from "../../cluster/net/address.ts";
import { holdsIp } from "../../cluster/net/floating-ip.ts";
import { REAL_MACHINE } from "../../cluster/runtime/real-machine.ts";
import { encode } from "../../cluster/wire/codec.ts";
import type { ZooKeeperClient } from "../../cluster/zookeeper/client/client.ts";
import { childPath } from "../../cluster/zookeeper/protocol/path.ts";
import { ensurePath } from "../../cluster/zookeeper/recipe/ensure-path.ts";
import { ignoreError } from "../../cluster/zookeeper/recipe/retry.ts";
import { MemberList, Registration } from "../../cluster/zookeeper/recipe/service-registry.ts";
import { DEFAULT_GROUP } from "../../fs/catalog/record.ts";
import { addressOf, portOf } from "../layout/daemons.ts";
import { findEntry, type JoinedLayout } from "../layout/layout.ts";
import { Eligibility, type Fault } from "./eligibility.ts";
import { type KeeperRequest, LEASE_MS } from "./keeper-client.ts";
import { Spreader } from "./spreader.ts";

const POLL_MS = 1_000;
const DAEMON_POLL_MS = 5_000;
/** A holder waits this long for a successor, which may have just restarted its own servers. */
const SUCCESSOR_TIMEOUT_MS = 10_000;

export interface CandidateOptions {
  readonly client: ZooKeeperClient;
  readonly keyring: Keyring;
  readonly log: Log;
  readonly jobs: JobRunner;
  readonly layout: () => JoinedLayout;
  /** Returns undefined until the hosts have been read. */
  readonly hosts: () => Hosts | undefined;
  /** Resolves with undefined on success, or else with the reason for the failure. */
  readonly requestKeeper: (request: KeeperRequest) => Promise<string | undefined>;
  /** Runs a command on this host's agent. Throws if it is refused. */
  readonly runCommand: (message: AgentMessage) => Promise<unknown>;
  /** Starts or stops the controller that serves the dashboard on a host without a monitor. */
  readonly setDashboard: (isWanted: boolean) => Promise<unknown>;
  readonly fail: (error: unknown) => void;
}

export class AddressCandidate {
  readonly #options: CandidateOptions;
  readonly #name: string;
  readonly #endpoint: EndpointWatch;
  readonly #eligibility: Eligibility;
  readonly #spreader: Spreader;
  readonly #poller: Poller;
  /** Keeps a renewal from overtaking a release. */
  readonly #queue = new SerialQueue();
  /** Created when an address is first set. The watches end with the session. */
  #watches: ReturnType<typeof watchCluster> | undefined;
  #registration: Registration | undefined;
  /** The JSON of the latest report, so that an unchanged one is not published again. */
  #reported: string | undefined;
  #hasReadEndpoint = false;
  /** Unknown at first, because the previous agent may have left a lease. */
  #lease: "unknown" | "held" | "released" = "unknown";
  /** The number of `withdrawDuring` calls that are keeping the addresses off this host. */
  #withdrawalCount = 0;

  constructor(options: CandidateOptions) {
    const { client, log, fail: onFailure } = options;
    const { clock } = client;
    this.#options = options;
    this.#name = options.layout().member.name;
    this.#eligibility = new Eligibility(() => clock.nowMs());
    this.#spreader = new Spreader(this.#name);
    const poll = () => this.#queue.run(() => this.#renewOrRelease());
    this.#poller = new Poller(clock, { intervalMs: POLL_MS, poll, onFailure });
    const setup = options.jobs.start({
      name: "floating address setup",
      deletesData: false,
      intervalMs: DAEMON_POLL_MS,
      run: () => this.#reconcileServers(),
    });
    const onChange = (): void => {
      this.#hasReadEndpoint = true;
      this.#poller.wake();
      setup.wake();
    };
    this.#endpoint = new EndpointWatch({ client, log, onChange, onFailure });
  }

  /** Whether this host must run an NFS server, because another does and clients may be sent here. */
  get needsNfs(): boolean {
    const others = [...(this.#options.hosts() ?? [])].filter(([name]) => name !== this.#name);
    return this.#address !== undefined && others.some(([, { roles }]) => roles.includes("nfs"));
  }

  /**
   * Gives up this host's addresses, and runs `work`. The first poll afterwards renews the lease. If
   * there is no successor, even after a holder has waited for one, `work` runs and the host keeps
   * its addresses.
   */
  async withdrawDuring<Result>(work: () => Promise<Result>): Promise<Result> {
    for (let waitedMs = 0; waitedMs < SUCCESSOR_TIMEOUT_MS; waitedMs += POLL_MS) {
      const needsSuccessor = this.#holdsAnyAddress && !this.#hasSuccessor;
      if (!needsSuccessor || this.#candidates.size < 2) break;
      await sleep(this.#options.client.clock, POLL_MS);
    }
    if (!this.#hasSuccessor) return await work();
    this.#withdrawalCount += 1;
    try {
      // The withdrawal counts as a lasting fault, so this releases the lease.
      await this.#queue.run(() => this.#renewOrRelease());
      return await work();
    } finally {
      this.#withdrawalCount -= 1;
    }
  }

  /** Releases the lease, unless the agent is restarting and its next process will renew it. */
  async close({ isRestarting = false } = {}): Promise<void> {
    this.#poller.stop();
    void this.#watches?.maps.stop();
    if (!isRestarting) await this.#queue.run(() => this.#release());
  }

  get #candidates(): Hosts {
    return selectCandidates(this.#options.hosts() ?? new Map());
  }

  /** Undefined unless there is a floating address, and this host is a candidate. */
  get #address(): string | undefined {
    const isCandidate = this.#candidates.get(this.#name)?.id === this.#options.layout().member.id;
    return isCandidate ? this.#endpoint.current?.address : undefined;
  }

  get #isLoaded(): boolean {
    return this.#hasReadEndpoint && this.#options.hosts() !== undefined;
  }

  get #holdsAnyAddress(): boolean {
    return addressesOf(this.#endpoint.current).map(ipOf).some(holdsIp);
  }

  /** Until this process has renewed or released the lease, holding an address implies one. */
  get #hasLease(): boolean {
    return this.#lease === "unknown" ? this.#holdsAnyAddress : this.#lease === "held";
  }

  get #statuses() {
    if (this.#address === undefined || this.#watches === undefined) return [];
    return describeCandidates(this.#address, this.#candidates, this.#watches.reports.members);
  }

  get #hasSuccessor(): boolean {
    const maintenance = this.#watches?.maps.map?.maintenance;
    return this.#statuses.some(
      ({ host, problem }) => host !== this.#name && !problem && !maintenance?.has(host),
    );
  }

  /** Renews the lease if this host may hold the addresses, or releases it. Then reports. */
  async #renewOrRelease(): Promise<void> {
    if (!this.#isLoaded) return;
    const { client, layout, requestKeeper } = this.#options;
    const address = this.#address;
    if (address === undefined) {
      await this.#release();
      return this.#report(undefined);
    }
    const endpoint = this.#endpoint.current;
    const addresses = addressesOf(endpoint);
    const fault = await this.#findFault();
    const nowMs = client.clock.nowMs();
    let problem = fault?.text;
    // During the grace period of a fault, the host keeps its lease but does not acquire one.
    const mayHold = fault === undefined || (!fault.isLasting && this.#hasLease);
    if (mayHold) {
      const candidates = Array.from(this.#candidates.values(), (host) => host.address);
      let claim: string | undefined;
      if (fault === undefined) claim = this.#spreader.chooseClaim(addresses, this.#statuses, nowMs);
      const settings = { address: addresses.join(), claim, source: layout().address, candidates };
      // Set this first: a request that reports a failure may still have extended the lease.
      this.#lease = "held";
      const keeperProblem = await requestKeeper({ type: "renew", leaseMs: LEASE_MS, ...settings });
      problem = keeperProblem ?? problem;
    } else {
      await this.#release();
    }
    if (problem) this.#spreader.recordProblem(nowMs);
    const heldExtras = endpoint?.extraAddresses?.filter((each) => holdsIp(ipOf(each)));
    this.#report({ address, isHolder: holdsIp(ipOf(address)), heldExtras, problem });
  }

  /** Returns undefined if the host is healthy. The first call also starts the watches. */
  async #findFault(): Promise<Fault | undefined> {
    const { client } = this.#options;
    const host = this.#name;
    const layout = this.#options.layout();
    const lasting = (text: string) => ({ text, isLasting: true });
    this.#watches ??= watchCluster(this.#options);
    const { map } = this.#watches.maps;
    if (this.#withdrawalCount > 0) return lasting("it is restarting a server");
    if (map?.maintenance.has(host) && this.#hasSuccessor) return lasting("it is in maintenance");
    const gateways = Array.from(this.#watches.gateways.daemons.values(), (each) => each.address);
    const port = this.#endpoint.current?.port;
    const usesPort = port === portOf(layout, `gateway.${host}`);
    const isPortServed = gateways.some((each) => each.endsWith(`:${port}`));
    // If no gateway listens on the endpoint's port, do not disqualify this host: that would
    // disqualify all of them.
    if (isPortServed && !usesPort) return lasting(`its gateway does not use port ${port}`);
    const gateway = gateways.find((each) => each === addressOf(layout, `gateway.${host}`));
    const { status, wantedTimeoutMs: sessionTimeoutMs } = client;
    const view = { host, hasQuorum: status === "connected", sessionTimeoutMs, gateway, map };
    return await this.#eligibility.findFault(view);
  }

  async #release(): Promise<void> {
    if (!this.#hasLease) return;
    const problem = await this.#options.requestKeeper({ type: "release" });
    if (problem) this.#options.log.warn(`cannot release the floating address: ${problem}`);
    else this.#lease = "released";
  }

  /** Publishes the report if it has changed. Undefined clears this host's report. */
  #report(report: AddressReport | undefined): void {
    const { client, log, fail: onFailure } = this.#options;
    const text = report && JSON.stringify(report);
    if (text === this.#reported) return;
    this.#reported = text;
    log.info("floating address", { ...report });
    const data = report ? encode(addressReport, report) : new Uint8Array();
    const name = this.#name;
    this.#registration ??= new Registration({ client, path: ADDRESS_PATH, name, data, onFailure });
    this.#registration.update(data);
  }

  /**
   * Starts or stops the dashboard. If this host is a candidate for an address, also creates the
   * client records and adds any missing NFS server. Does nothing during a key rotation.
   */
  async #reconcileServers(): Promise<void> {
    const { client, keyring, layout, setDashboard } = this.#options;
    if (!this.#isLoaded || keyring.isRotating) return;
    await setDashboard(this.#address !== undefined);
    if (this.#address === undefined || client.status !== "connected") return;
    await this.#updateClientRecords();
    if (this.needsNfs && !findEntry(layout(), `nfs.${this.#name}`)) await this.#addNfsStandby();
  }

  /**
   * Keeps one znode per floating IP, in which gateways record their clients' connections:
   * CONNECTIONS_PATH for the first IP, and a child for each other one. The agent creates and
   * deletes them, because a gateway's credential cannot.
   */
  async #updateClientRecords(): Promise<void> {
    const { client } = this.#options;
    const ips = this.#endpoint.current?.extraAddresses?.map(ipOf) ?? [];
    const pathOf = (ip: string) => childPath(CONNECTIONS_PATH, ip);
    for (const path of [CONNECTIONS_PATH, ...ips.map(pathOf)]) await ensurePath(client, path);
    for (const ip of (await client.getChildren(CONNECTIONS_PATH)).children)
      if (!ips.includes(ip)) await ignoreError("NONODE", client.delete(pathOf(ip)));
  }

  /**
   * Adds an NFS server to this host, on the port of the default group's servers if one is
   * registered. The role is recorded first, so that SERVER_DOWN reports a server that cannot start.
   */
  async #addNfsStandby(): Promise<void> {
    const { client, layout, runCommand } = this.#options;
    const role = "nfs";
    const { address } = layout();
    if (!this.#candidates.get(this.#name)?.roles.includes(role)) {
      await updateHost(client, this.#name, (host) => ({
        ...host,
        roles: HOST_ROLES.filter((each) => each === role || host.roles.includes(each)),
      }));
    }
    const servers = [...(await readRegistrations(client, role)).values()];
    const peer = servers.find(({ group }) => group?.name === DEFAULT_GROUP);
    const listen = peer && formatAddress(address, parseAddress(peer.address).port);
    await runCommand({ type: "checkServer", role, listen });
    const credential = await issueDaemonCredential(
      { ...this.#options, machine: REAL_MACHINE },
      role,
      this.#name,
      [address],
    );
    await runCommand({ type: "addServer", role, listen, credential });
  }
}

function watchCluster({ client, log, fail: onFailure }: CandidateOptions) {
  const options = { client, log, onChange: () => {}, onFailure };
  // Only log a failure: the agent must keep running while a corrupt map is being repaired.
  const onMapFailure = (error: unknown) => log.warn("cannot follow the cluster map", { error });
  return {
    reports: new MemberList({ ...options, path: ADDRESS_PATH }),
    gateways: new RegistrationWatch({ ...options, kind: "gateway" }),
    maps: new MapSubscription({ client, log, onMap: () => {}, onFailure: onMapFailure }),
  };
}
