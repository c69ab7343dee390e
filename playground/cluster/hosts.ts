/**
 * The playground's servers. They run the shipped monitors, controllers and OSDs on the simulator's
 * clock and network. The first three hosts also have a monitor, with its controller.
 */
import { OperationContext } from "../../admin/core/context.ts";
import {
  InProcessCluster,
  type InProcessDaemon,
  memoryMonitor,
  UNUSED_PATH,
} from "../../agent/testing/in-process-cluster.ts";
import { Keyring } from "../../cluster/auth/keyring.ts";
import { assertDefined } from "../../cluster/base/assert.ts";
import { type Clock, sleep } from "../../cluster/base/clock.ts";
import { isClusterError } from "../../cluster/base/error.ts";
import { osdId, peerName } from "../../cluster/base/ids.ts";
import { SILENT_LOG } from "../../cluster/base/log.ts";
import { usageError } from "../../cluster/base/operation-error.ts";
import { createPrng, forkPrng, type Prng } from "../../cluster/base/prng.ts";
import { openCoordinator } from "../../cluster/coordination/identity.ts";
import type { Write } from "../../cluster/kv/store.ts";
import { type Machine, randomUuid } from "../../cluster/runtime/machine.ts";
import { CLUSTER_KEY_SIZE } from "../../cluster/wire/handshake.ts";
import { CONTROLLER_SESSION_TIMEOUT_MS } from "../../controller/daemon/start-controller.ts";
import { identifyMember, parseZooCfg } from "../../monitor/config/zoo-cfg.ts";
import type { StartedMonitor } from "../../monitor/daemon/start-monitor.ts";
import { isLeader } from "../../monitor/replica/replica.ts";
import { WALL_START_MS } from "../../test/sim/engine/incarnation.ts";
import { machineOf } from "../../test/sim/engine/process.ts";
import type { Scheduler } from "../../test/sim/engine/scheduler.ts";
import { SimStreamNetwork } from "../../test/sim/engine/stream-network.ts";
import type { TraceSink } from "../../test/sim/engine/trace.ts";
import { createSyncedReopener, Disk } from "./disk.ts";
import { MAX_OSDS, MONITOR_COUNT } from "./run.ts";

const NETWORK = { delayMsMin: 0.2, delayMsMean: 0.1, maxSegmentBytes: 1 << 30 };
const MONITOR_SYNC_MS = 10;
const CLIENT_SESSION_MS = 10_000;

export interface HostsOptions {
  readonly seed: number;
  readonly scheduler: Scheduler;
  readonly trace: TraceSink;
  readonly intercept: NonNullable<Machine["intercept"]>;
  onSynced(osd: string, writes: readonly Write[]): void;
  onFailure(error: unknown): void;
}

export interface HostState {
  readonly name: string;
  readonly isRunning: boolean;
  readonly isCutOff: boolean;
  readonly osds: readonly { readonly osd: number; readonly isRunning: boolean }[];
  readonly monitors: readonly MonitorState[];
}

export interface MonitorState {
  readonly index: number;
  readonly name: string;
  readonly role: "leader" | "follower" | "no quorum" | "down";
}

interface Osd {
  readonly host: number;
  readonly bytes: number;
  readonly daemon: InProcessDaemon;
  readonly disk: Disk;
}

interface Monitor {
  readonly host: number;
  readonly daemon: InProcessDaemon<StartedMonitor>;
  readonly controller: InProcessDaemon;
}

const nameHost = (host: number): string => `h${host}`;

export class Hosts {
  readonly clock: Clock;
  readonly osds: Osd[] = [];
  readonly monitors: Monitor[] = [];
  areDisksSlow = false;
  readonly #options: HostsOptions;
  readonly #prng: Prng;
  readonly #network: SimStreamNetwork;
  readonly #keyring: Keyring;
  readonly #cluster: InProcessCluster;
  readonly #cutOff = new Set<number>();
  readonly #clients: string[] = [];

  constructor(options: HostsOptions) {
    const { seed, scheduler, trace, onFailure } = options;
    this.#options = options;
    this.#prng = createPrng(seed);
    this.clock = {
      nowMs: () => scheduler.nowMs,
      wallMs: () => WALL_START_MS + scheduler.nowMs,
      after: (delayMs, callback) => scheduler.after(delayMs, callback),
      soon: (callback) => void scheduler.after(0, callback),
    };
    const prng = forkPrng(this.#prng);
    this.#network = new SimStreamNetwork({ scheduler, trace, prng, faults: NETWORK });
    this.#keyring = new Keyring(this.#createMachine("client.setup").randomBytes(CLUSTER_KEY_SIZE));
    this.#cluster = new InProcessCluster({
      keyring: this.#keyring,
      sessionTimeoutMs: CONTROLLER_SESSION_TIMEOUT_MS,
      host: "cluster",
      machineOf: (daemon) => this.#createMachine(daemon),
      onFailure,
    });
  }

  get count(): number {
    return Math.max(...this.osds.map(({ host }) => host)) + 1;
  }

  /** Resolves when the monitors have a quorum. Their controllers wait for the cluster's identity. */
  async startMonitors(hostCount: number): Promise<void> {
    const ids = Array.from({ length: MONITOR_COUNT }, (_, index) => index + 1);
    const servers = ids.map((id) => `server.${id}=mon${id}:2888:3888;mon${id}:2181`);
    const settings = ["4lw.commands.whitelist=srvr", "maxClientCnxns=0", "kelp.clusterKeyFile=key"];
    const text = [`dataDir=${UNUSED_PATH}`, ...settings, ...servers].join("\n");
    const cfg = parseZooCfg({ path: UNUSED_PATH, text });
    for (const id of ids) {
      const member = identifyMember(cfg, { path: UNUSED_PATH, text: `${id}` });
      const starter = memoryMonitor({ cfg, member }, createSyncedReopener(this.#syncMonitor));
      const daemon = this.#cluster.addMonitor(`mon.${id}`, starter);
      const controller = this.#cluster.addController(`mon.${id}`);
      this.monitors.push({ host: (id - 1) % hostCount, daemon, controller });
    }
    await Promise.all(this.monitors.map(({ daemon }) => daemon.start()));
  }

  /** Returns the connections of a client, which is on the majority's side of every partition. */
  connect(name: string, timeoutMs?: number): OperationContext {
    const machine = this.#createMachine(name);
    this.#clients.push(name);
    const access = { coordinator: this.#cluster.coordinator, keyring: this.#keyring };
    const client = openCoordinator({ ...access, ...machine, sessionTimeoutMs: CLIENT_SESSION_MS });
    const process = { label: name, log: SILENT_LOG, fail: this.#options.onFailure, onClose() {} };
    const session = { ...access, ...process, client, machine, timeoutMs };
    return new OperationContext(session, { role: "admin", author: "you" });
  }

  /** Resolves when the OSD is up. */
  async addOsd(host: number, bytes: number): Promise<void> {
    if (this.osds.length === MAX_OSDS)
      throw usageError(`the playground runs at most ${MAX_OSDS} OSDs`);
    const osd = osdId(this.osds.length);
    const name = `osd.${osd}`;
    const disk = new Disk({
      name,
      uuid: randomUuid(this.#createMachine("client.setup")),
      totalBytes: bytes,
      clock: this.clock,
      isSlow: () => this.areDisksSlow,
      onSynced: (writes) => this.#options.onSynced(name, writes),
    });
    const daemon = this.#cluster.addOsd(osd, () => ({ disk: disk.osdDisk, host: nameHost(host) }));
    this.osds.push({ host, bytes, daemon, disk });
    this.#applyPartition();
    await start([daemon]);
  }

  requireOsd(id: number): Osd {
    const osd = this.osds[id];
    if (osd === undefined) throw usageError(`osd.${id} does not exist`);
    return osd;
  }

  /** The daemons of a monitor's process. */
  listMonitorDaemons(index: number): InProcessDaemon[] {
    const { daemon, controller } = assertDefined(this.monitors[index], "the monitor");
    return [daemon, controller];
  }

  listDaemons(host: number): InProcessDaemon[] {
    this.#requireHost(host);
    const monitors = this.monitors.filter((each) => each.host === host);
    const osds = this.osds.filter((each) => each.host === host);
    return [
      ...monitors.flatMap(({ daemon, controller }) => [daemon, controller]),
      ...osds.map(({ daemon }) => daemon),
    ];
  }

  setCutOff(host: number, isCutOff: boolean): void {
    this.#requireHost(host);
    if (isCutOff) this.#cutOff.add(host);
    else this.#cutOff.delete(host);
    this.#applyPartition();
  }

  /** Inspects the processes, so it also works without a quorum. */
  describe(): HostState[] {
    const monitors = this.describeMonitors();
    return Array.from({ length: this.count }, (_, host) => ({
      name: nameHost(host),
      isRunning: this.listDaemons(host).some(({ isRunning }) => isRunning),
      isCutOff: this.#cutOff.has(host),
      osds: this.osds.flatMap((each, osd) =>
        each.host === host ? { osd, isRunning: each.daemon.isRunning } : [],
      ),
      monitors: monitors.filter(({ index }) => this.monitors[index]?.host === host),
    }));
  }

  describeMonitors(): MonitorState[] {
    return this.monitors.map(({ daemon }, index) => ({
      index,
      name: daemon.name,
      role: findRole(daemon),
    }));
  }

  /** The changes that arrive during a sync share the next epoch, as in a real cluster. */
  readonly #syncMonitor = () => sleep(this.clock, MONITOR_SYNC_MS);

  #requireHost(host: number): void {
    if (host >= this.count) throw usageError(`host ${nameHost(host)} does not exist`);
  }

  #applyPartition(): void {
    const sides: [string[], string[]] = [[...this.#clients], []];
    for (let host = 0; host < this.count; host++) {
      const names = this.listDaemons(host).map(({ name }) => name);
      sides[this.#cutOff.has(host) ? 1 : 0].push(...names);
    }
    const groups = sides.map((names) => names.map((name) => peerName(name)));
    if (this.#cutOff.size === 0) this.#network.heal();
    else this.#network.partition(groups, "symmetric");
  }

  #createMachine(process: string): Machine {
    const streams = this.#network.host(peerName(process));
    const machine = machineOf({ clock: this.clock, streams, prng: forkPrng(this.#prng) });
    return { ...machine, intercept: this.#options.intercept };
  }
}

/** Starts those that are stopped. A controller's start lasts until it is elected or killed. */
export async function start(daemons: readonly InProcessDaemon[]): Promise<void> {
  const starts = daemons
    .filter(({ isRunning }) => !isRunning)
    .map((daemon) =>
      daemon.start().catch((error: unknown) => {
        if (!isClusterError(error, "INTERRUPTED")) throw error;
      }),
    );
  await Promise.all(starts);
}

export async function kill(daemons: readonly InProcessDaemon[]): Promise<void> {
  await Promise.all(daemons.map((daemon) => daemon.kill()));
}

function findRole({ isRunning, started }: InProcessDaemon<StartedMonitor>): MonitorState["role"] {
  if (!isRunning) return "down";
  if (started === undefined || started.monitor.whyNotServing !== undefined) return "no quorum";
  return isLeader(started.monitor.state.replica) ? "leader" : "follower";
}
