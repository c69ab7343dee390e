/**
 * The agent of a host that `kelp bootstrap` or `kelp join` has set up.
 *
 * Every agent runs its host's daemons and saves the monitors' addresses for the next boot. An agent
 * with the cluster key also admits hosts, and runs a monitor when `planMonitors` selects its host.
 * All such agents may propose the same membership change; its version check lets one succeed.
 */
import { rm } from "node:fs/promises";
import { join } from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import { isExpected } from "../../admin/operations/context.ts";
import { decodeUtf8Lossy } from "../../cluster/base/bytes.ts";
import { osdId } from "../../cluster/base/ids.ts";
import type { Log } from "../../cluster/base/log.ts";
import { startCredentialRenewal } from "../../cluster/coordination/credential-renewal.ts";
import { decodeHosts, type Hosts, hostCredentials } from "../../cluster/coordination/host-store.ts";
import { openCoordinator } from "../../cluster/coordination/identity.ts";
import { AlertReporter } from "../../cluster/coordination/job-alert.ts";
import { HOSTS_PATH } from "../../cluster/coordination/paths.ts";
import { RegistrationWatch, registerDaemon } from "../../cluster/coordination/registration.ts";
import { writeDurableFile } from "../../cluster/kv/durable-file.ts";
import type { AgentMessage } from "../../cluster/message/agent.ts";
import { formatAddress } from "../../cluster/net/tcp.ts";
import { DEFAULT_MACHINE } from "../../cluster/runtime/machine.ts";
import { Shutdown } from "../../cluster/runtime/shutdown.ts";
import type { ZooKeeperClient } from "../../cluster/zookeeper/client/client.ts";
import { readEnsembleConfig } from "../../cluster/zookeeper/client/ensemble-config.ts";
import { MemberList, type Members } from "../../cluster/zookeeper/recipe/service-registry.ts";
import { claimDirectory, deleteOsdData } from "../../osd/daemon/data-directory.ts";
import type { Daemon } from "../layout/daemons.ts";
import {
  HOST_PORTS,
  type HostLayout,
  type HostOsd,
  hostLayoutPath,
  listHostDaemons,
  monitorName,
  serverLineOf,
  writeHostLayout,
} from "../layout/host-layout.ts";
import { credentialPath, keyPath, tlsDirectory } from "../layout/layout.ts";
import {
  type AgentResponse,
  DaemonAgent,
  type DaemonAgentOptions,
  done,
  type PendingStart,
  refuse,
} from "../supervisor/daemon-agent.ts";
import { handleJoin } from "./admission.ts";
import { describeShortfall, growPools, planMonitors, REDUNDANCY } from "./growth.ts";
import { JoinServer } from "./join-server.ts";
import { checkDisk, findOsdPort } from "./preflight.ts";

const RECONCILE_INTERVAL_MS = 1_000;
/** Time allowed for closing the session; the monitors may be unreachable. */
const SESSION_CLOSE_TIMEOUT_MS = 1_000;
const DELETE = { recursive: true, force: true } as const;

export interface HostAgentOptions extends DaemonAgentOptions<HostLayout> {
  readonly version: string;
  readonly log: Log;
  readonly restart: () => void;
}

export class HostAgent extends DaemonAgent<HostLayout> {
  readonly #options: HostAgentOptions;
  readonly #client: ZooKeeperClient;
  readonly #upkeep: Shutdown;
  readonly #alert: AlertReporter;
  #joinServer: JoinServer | undefined;
  /** Both are undefined until they are first read, and on a host without the cluster key. */
  #hosts: Hosts | undefined;
  #running: ReadonlySet<string> | undefined;
  #replicas = 0;
  #isClosing = false;

  constructor(options: HostAgentOptions) {
    const { layout, keyring, log } = options;
    super(options, { uuid: layout.name, address: formatAddress(layout.address, HOST_PORTS.agent) });
    const { coordinator, name } = layout;
    this.#options = options;
    this.#client = openCoordinator({ coordinator, keyring, log, ...DEFAULT_MACHINE });
    this.#upkeep = new Shutdown(log);
    this.#alert = new AlertReporter({ client: this.#client, name: `agent.${name}`, log });
  }

  async start(): Promise<void> {
    const { keyring, supervisor, log } = this.#options;
    const fail = (error: unknown): void => {
      if (!this.#isClosing) this.#options.fail(error);
    };
    for (const daemon of this.listDaemons()) supervisor.run(daemon);
    this.#client.followEnsemble();
    startCredentialRenewal(this.#client, { keyring, log, fail, shutdown: this.#upkeep }).catch(
      fail,
    );
    if (keyring.hasClusterKey) await this.#startCoordinating(fail);
    await this.listen();
    this.#reconcileForever().catch(fail);
  }

  override async close(): Promise<void> {
    this.#isClosing = true;
    this.#joinServer?.close();
    await this.#upkeep.close();
    await Promise.race([this.#client.close(), delay(SESSION_CLOSE_TIMEOUT_MS)]);
    await super.close();
  }

  protected override async handle(message: AgentMessage): Promise<AgentResponse | PendingStart> {
    const self = hostCredentials(this.layout.name).agent;
    switch (message.type) {
      case "addOsd":
        return refuse("an OSD on a host needs a disk; specify --host and --disk");
      case "checkDisk":
        return await this.enqueue(async () => done(await this.#checkDisk(message.disk)));
      case "addDisk":
        return await this.enqueue(() => this.#addDisk(message));
      case "leaveCluster":
        return await this.enqueue(() => this.#leave());
      case "queryDaemons": {
        const response = await super.handle(message);
        if (response.type !== "daemons") return response;
        return { ...response, daemons: [...response.daemons, { name: self, isRunning: true }] };
      }
      case "restartDaemon":
        if (message.name !== self) return await super.handle(message);
        return await this.enqueue(async () => {
          this.#options.restart();
          return done(`${self} is restarting`);
        });
      default:
        return await super.handle(message);
    }
  }

  protected listDaemons(): Daemon[] {
    return listHostDaemons(this.layout, this.options.directory);
  }

  protected async writeLayout(layout: HostLayout): Promise<void> {
    await writeHostLayout(this.options.directory, layout);
  }

  protected async prepareOsd(): Promise<void> {}

  /** Keeps the directory, which is usually a mount point. Another disk may be mounted there now. */
  protected async deleteOsd({ id, disk }: HostOsd): Promise<boolean> {
    const isDeleted = await deleteOsdData(disk, this.layout.cluster, osdId(id));
    await rm(credentialPath(this.options.directory, `osd.${id}`), DELETE);
    return isDeleted;
  }

  #checkDisk(disk: string): Promise<string> {
    const others = this.layout.osds.map((osd) => osd.disk);
    return checkDisk(disk, { directory: this.options.directory, others });
  }

  async #addDisk(message: Extract<AgentMessage, { type: "addDisk" }>) {
    const { osd, uuid, credential } = message;
    const { name: host, address, cluster, osds } = this.layout;
    if (this.findOsd(osd) !== undefined) return refuse(`${host} already has an osd.${osd}`);
    const disk = await this.#checkDisk(message.disk);
    const taken = osds.map(({ port }) => port);
    const entry = { id: osd, host, isKilled: false, disk, port: await findOsdPort(address, taken) };
    await writeDurableFile(credentialPath(this.options.directory, `osd.${osd}`), credential);
    await claimDirectory(disk, cluster, undefined, uuid);
    await this.saveLayout({ ...this.layout, osds: [...osds, entry] });
    return this.launch(`osd.${osd}`, `osd.${osd} added on ${host}`, osd);
  }

  async #leave(): Promise<AgentResponse> {
    const { directory, supervisor, shutdown } = this.options;
    const { name, osds } = this.layout;
    const running = osds.find(({ isKilled }) => !isKilled);
    if (running !== undefined) return refuse(`osd.${running.id} is still running on ${name}`);
    this.#isClosing = true;
    for (const daemon of this.listDaemons().toReversed()) await supervisor.stop(daemon.name);
    await rm(join(directory, monitorName(this.layout)), DELETE);
    for (const path of [keyPath, tlsDirectory, hostLayoutPath]) await rm(path(directory), DELETE);
    shutdown();
    return done(`stopped the daemons of ${name} and deleted its keys`);
  }

  async #startCoordinating(fail: (error: unknown) => void): Promise<void> {
    const { keyring, log, version } = this.#options;
    const { name, address } = this.layout;
    const client = this.#client;
    this.#joinServer = new JoinServer({
      keyring,
      fail,
      admit: async (request, source) => {
        const { cluster, coordinator, externalTls } = this.layout;
        const context = { client, keyring, cluster, coordinator, externalTls };
        const result = await handleJoin(context, request, source);
        const reason = result.type === "granted" ? undefined : result.message;
        log.info(`join of ${request.name} from ${source} ${result.type}`, { reason });
        return result;
      },
    });
    await this.#joinServer.listen(address, HOST_PORTS.join);
    // The registration and the watches end with the session.
    const own = { address: formatAddress(address, HOST_PORTS.agent), uuid: name, host: name };
    const daemon = { ...own, nonce: process.pid, version };
    let isRegistered = false;
    const onHosts = (members: Members): void => {
      this.#hosts = decodeHosts(members);
      if (isRegistered) return;
      // A host that was removed while it was down must not displace a successor of the same name.
      isRegistered = this.#hosts.get(name)?.id === this.layout.id;
      if (isRegistered) registerDaemon({ client, kind: "agent", name, daemon, onFailure: fail });
      else log.warn(`${name} was removed from the cluster; stop it with kelp down`);
    };
    const agents = new RegistrationWatch({
      client,
      kind: "agent",
      log,
      onChange: () => (this.#running = new Set(agents.daemons.keys())),
      onFailure: fail,
    });
    new MemberList({ client, path: HOSTS_PATH, onChange: onHosts, onFailure: fail });
  }

  async #reconcileForever(): Promise<void> {
    let lastProblem: string | undefined;
    while (!this.#isClosing) {
      const problem = await this.#reconcile().catch((error: unknown) => {
        if (!isExpected(error)) throw error;
        return error.message;
      });
      if (problem && problem !== lastProblem) this.#options.log.info(`will retry: ${problem}`);
      lastProblem = problem ?? undefined;
      await delay(RECONCILE_INTERVAL_MS);
    }
  }

  async #reconcile(): Promise<undefined> {
    const isExternal = this.layout.externalTls !== undefined;
    // The pools must grow even while a membership change keeps failing.
    await this.#reconcilePools(isExternal ? undefined : this.layout.coordinator.split(",").length);
    if (!isExternal) await this.#reconcileMonitors();
  }

  /** Grows the pools and reports TOO_FEW_HOSTS. Only the running agent with the lowest ID acts. */
  async #reconcilePools(monitors: number | undefined): Promise<void> {
    const [hosts, running] = [this.#hosts, this.#running];
    if (hosts === undefined || running === undefined) return;
    const ids = [...hosts].flatMap(([name, { id }]) => (running.has(name) ? [id] : []));
    if (Math.min(...ids) !== this.layout.id) return this.#alert.clear();
    if (this.#replicas < REDUNDANCY) {
      this.#replicas = await growPools({ client: this.#client, keyring: this.options.keyring });
    }
    const details = describeShortfall(hosts, this.#replicas, monitors);
    if (details.length === 0) this.#alert.clear();
    else this.#alert.raise({ code: "TOO_FEW_HOSTS", count: details.length, details });
  }

  async #reconcileMonitors(): Promise<void> {
    const client = this.#client;
    await client.sync();
    const config = await client.getConfig();
    const { version, servers } = readEnsembleConfig(config);
    const members = servers.map(({ id }) => id);
    const [hosts, running] = [this.#hosts, this.#running];
    if (this.options.keyring.hasClusterKey && (hosts === undefined || running === undefined))
      return;
    const { joining, leaving } = planMonitors(hosts ?? new Map(), running ?? new Set(), members);
    const lines = decodeUtf8Lossy(config)
      .split("\n")
      .filter((line) => line.startsWith("server."));
    const isCandidate = joining.some(({ id }) => id === this.layout.id);
    if (isCandidate) lines.push(serverLineOf(this.layout));
    const serverLines = isCandidate || members.includes(this.layout.id) ? lines : undefined;
    const coordinator = servers.flatMap(({ address }) => address ?? []).join(",");
    const failure = await this.enqueue(() => this.#adopt({ coordinator, serverLines }));
    if (failure?.type === "agentError") this.#options.log.warn(failure.message);
    if (joining.length + leaving.length === 0) return;
    // The leader refuses this until the joining monitors have caught up.
    await client.reconfigure({
      joiningServers: joining.map(serverLineOf).join(",") || undefined,
      leavingServers: leaving.join(",") || undefined,
      newMembers: undefined,
      curConfigId: version,
    });
  }

  /** Saves the ensemble, and starts or stops this host's monitor. */
  async #adopt(ensemble: Pick<HostLayout, "coordinator" | "serverLines">): Promise<undefined> {
    const { directory, supervisor, notify } = this.options;
    const before = this.layout;
    const isSame =
      ensemble.coordinator === before.coordinator &&
      ensemble.serverLines?.join() === before.serverLines?.join();
    if (isSame || ensemble.coordinator === "" || this.#isClosing) return;
    const monitor = monitorName(before);
    if (before.serverLines === undefined) await rm(join(directory, monitor), DELETE);
    else if (ensemble.serverLines === undefined) await supervisor.stop(monitor);
    await this.saveLayout({ ...before, ...ensemble });
    // A running daemon is not restarted. It learns the new addresses from the ensemble.
    for (const daemon of this.listDaemons()) supervisor.run(daemon);
    notify(`the monitors are at ${ensemble.coordinator}`);
  }
}
