/** One cluster of the year, with the settings of `kelp bootstrap` and small disks in memory. */
import { deflateRawSync, inflateRawSync } from "node:zlib";
import { runBackups } from "../../../admin/backup/run.ts";
import type { BackupRun } from "../../../admin/backup/scheduler.ts";
import { changeMap } from "../../../admin/cluster/cluster.ts";
import { OperationContext, type RemoteIo } from "../../../admin/core/context.ts";
import { type Operation, runOperation } from "../../../admin/core/operation.ts";
import { type LeaderJobOptions, LeaderJobs } from "../../../admin/daemon/leader-jobs.ts";
import { setSetting } from "../../../admin/s3/config.ts";
import type { Fields, Shape } from "../../../admin/view/json-schema.ts";
import { bootstrapCluster } from "../../../agent/local/bootstrap.ts";
import {
  InProcessCluster,
  type InProcessDaemon,
  memoryMonitor,
  standaloneMonitorConfig,
} from "../../../agent/testing/in-process-cluster.ts";
import type { Exports } from "../../../block/nbd/exports.ts";
import type { S3Transport } from "../../../client/s3/transport.ts";
import { Keyring } from "../../../cluster/auth/keyring.ts";
import { osdId, peerName } from "../../../cluster/base/ids.ts";
import { type Log, SILENT_LOG } from "../../../cluster/base/log.ts";
import { forkPrng, type Prng } from "../../../cluster/base/prng.ts";
import { DAY_MS } from "../../../cluster/base/units.ts";
import { openCoordinator } from "../../../cluster/coordination/identity.ts";
import { type Machine, randomUuid } from "../../../cluster/runtime/machine.ts";
import { CLUSTER_KEY_SIZE } from "../../../cluster/wire/handshake.ts";
import { machineOf } from "../engine/process.ts";
import type { SimStreamNetwork } from "../engine/stream-network.ts";
import { MeasuredStore, SmallDisk } from "./disk.ts";
import { bootBlockServer, bootGateway, bootNfsServer, type NfsEntry } from "./services.ts";
import type { SkippingTime } from "./time.ts";

const POOLS = { "gateway.index": "s3", "gateway.data": "s3", volumes: "", filesystems: "" };
/** Each PG is scrubbed daily, so more would only make the run longer. The autoscaler adds some. */
const PGS_PER_POOL = 2;
export const HISTORY_DAYS = 7;
const MONITOR = "monitor";
const SESSION_TIMEOUT_MS = 10_000;
/** Long enough for the sessions of stopped daemons to expire. */
const STARTUP_MS = 15_000;

/** Does not compress, because compressed sizes differ between versions of zlib. */
const ZLIB: RemoteIo["zlib"] = {
  deflate: async (data) => deflateRawSync(data, { level: 0 }),
  inflate: async (data, options) => inflateRawSync(data, options),
};

export interface SiteOptions extends Pick<LeaderJobOptions, "sendMessage"> {
  /** Also the host name at which the daemons listen. */
  readonly name: string;
  readonly hostCount: number;
  readonly diskBytes: number;
  /** Without a remote, the site serves only S3. */
  readonly remote: Site | undefined;
  readonly time: SkippingTime;
  readonly streams: SimStreamNetwork;
  readonly prng: Prng;
  /** Receives the problems of each scheduled backup. */
  onBackup(problems: readonly unknown[]): void;
  fail(error: unknown): void;
  trace(line: string): void;
}

export class Site {
  readonly cluster: InProcessCluster;
  readonly disks: SmallDisk[] = [];
  /** In the order of their disks. */
  readonly osds: InProcessDaemon[] = [];
  readonly monitorStore = new MeasuredStore();
  /** The machine of the users and of the owner's commands. */
  readonly machine: Machine;
  readonly gateway: InProcessDaemon<S3Transport["send"]>;
  readonly blockServer: InProcessDaemon<Exports> | undefined;
  readonly nfsServer: InProcessDaemon<NfsEntry> | undefined;
  key = { accessKey: "", secretKey: "" };
  readonly #options: SiteOptions;
  readonly #keyring: Keyring;
  readonly #remoteIo: RemoteIo | undefined;

  constructor(options: SiteOptions) {
    const { name, remote, fail } = options;
    this.#options = options;
    this.machine = this.#createMachine("client");
    this.#keyring = new Keyring(this.machine.randomBytes(CLUSTER_KEY_SIZE));
    this.#remoteIo = remote && { transport: remote.transport, zlib: ZLIB };
    this.cluster = new InProcessCluster({
      keyring: this.#keyring,
      sessionTimeoutMs: SESSION_TIMEOUT_MS,
      host: name,
      machineOf: (daemon) => this.#createMachine(daemon),
      logOf: (daemon) => this.#createLog(daemon),
      onFailure: fail,
    });
    this.gateway = this.cluster.addService("gateway", bootGateway);
    this.blockServer = remote && this.cluster.addService("block", bootBlockServer);
    this.nfsServer = remote && this.cluster.addService("nfs", bootNfsServer);
  }

  /** Resolves when the cluster serves clients. */
  async bootstrap(): Promise<void> {
    const { name, hostCount, sendMessage } = this.#options;
    const openStore = () => this.monitorStore.open();
    const monitor = memoryMonitor(standaloneMonitorConfig(name), openStore);
    await this.cluster.addMonitor(MONITOR, monitor).start();
    const identity = { id: randomUuid(this.machine), keyring: this.#keyring, random: this.machine };
    const { accessKey, secretKey } = await this.withContext(({ session }) =>
      bootstrapCluster(session.client, identity),
    );
    this.key = { accessKey, secretKey: secretKey.reveal() };
    const startBackup = () => this.#startBackup();
    const jobOptions = { startBackup, sendMessage, remoteIo: this.#remoteIo };
    const controller = this.cluster.addController("1", {
      startLeaderJob: (context) => new LeaderJobs(context, jobOptions),
    });
    await controller.start();
    await this.addDisks();
    await this.run(setSetting, {
      who: "global",
      name: "default-history",
      text: `${HISTORY_DAYS}d`,
    });
    for (const [name, application] of Object.entries(POOLS)) {
      const pool = { name, application, pgNum: PGS_PER_POOL, size: hostCount, confirm: true };
      await this.run(changeMap, { command: { type: "poolCreate", ...pool } });
    }
    await this.cluster.start();
  }

  /** Carries S3 requests to the gateway, whenever it runs. */
  readonly transport: S3Transport = {
    send: async (request) => {
      const send = this.gateway.started;
      if (send === undefined) throw new Error("connection refused");
      return await send(request);
    },
    close() {},
  };

  /** The utilization of the fullest disk. */
  get usedRatio(): number {
    return Math.max(...this.disks.map(({ usedRatio }) => usedRatio));
  }

  /** The map's flag lags behind the disks by a step. */
  get wasFull(): boolean {
    return this.disks.some(({ fullAtMs }) => this.machine.clock.wallMs() - fullAtMs < DAY_MS);
  }

  /** Adds a disk to each host. */
  async addDisks(): Promise<void> {
    const { hostCount, diskBytes } = this.#options;
    for (let host = 0; host < hostCount; host++) {
      const disk = new SmallDisk(`host${host}`, diskBytes, this.machine);
      const osd = osdId(this.disks.push(disk) - 1);
      const daemon = this.cluster.addOsd(osd, () => disk);
      this.osds.push(daemon);
      await daemon.start();
    }
  }

  /** Starts the daemons that are stopped, and resolves when the cluster serves clients again. */
  async resume(daemons?: readonly InProcessDaemon[]): Promise<void> {
    await this.cluster.start(daemons);
    await this.#options.time.wait(STARTUP_MS);
  }

  /** Runs an operation, like a command with --yes. */
  run<F extends Fields, Output, Io extends unknown[]>(
    operation: Operation<F, Output, unknown, Io>,
    input: NoInfer<Shape<F>>,
    ...io: NoInfer<Io>
  ): Promise<Output> {
    return this.withContext((context) => runOperation(context, operation, input, ...io));
  }

  /** Runs `body` with its own session, like a command. */
  async withContext<T>(
    body: (context: OperationContext) => Promise<T>,
    signal?: AbortSignal,
  ): Promise<T> {
    const { machine } = this;
    const access = { coordinator: this.cluster.coordinator, keyring: this.#keyring };
    const client = openCoordinator({ ...access, ...machine, sessionTimeoutMs: SESSION_TIMEOUT_MS });
    const closers = [() => client.close()];
    const onClose = (close: () => Promise<void>): void => void closers.unshift(close);
    const session = { ...access, client, machine, remoteIo: this.#remoteIo, onClose };
    const caller = { role: "admin", author: "owner", signal, confirm: () => {} } as const;
    try {
      return await new Promise((resolve, fail) => {
        const own = { ...session, label: "the owner's command", log: SILENT_LOG, fail };
        body(new OperationContext(own, caller)).then(resolve, fail);
      });
    } finally {
      for (const close of closers) await close();
    }
  }

  /** In production, a scheduled backup is a child process of the controller. */
  #startBackup(): BackupRun {
    const { time, onBackup } = this.#options;
    const stop = new AbortController();
    let isRunning = true;
    const run = this.withContext(
      (context) => runOperation(context, runBackups, { onlyIfDue: true }),
      stop.signal,
    );
    const finish = (problems: readonly unknown[]): void => {
      isRunning = false;
      onBackup(problems);
    };
    time.track(run, stop.signal).then(
      ({ problems }) => finish(problems),
      (error: unknown) => finish([error]),
    );
    return { isRunning: () => isRunning, stop: () => stop.abort() };
  }

  #createMachine(process: string): Machine {
    const { name, time, streams, prng } = this.#options;
    return machineOf({
      clock: process === MONITOR ? time.monitorClock : time.clock,
      streams: streams.host(peerName(`${name}.${process}`)),
      prng: forkPrng(prng),
    });
  }

  #createLog(daemon: string): Log {
    const { name, trace } = this.#options;
    const warn: Log["warn"] = (message, { error, ...fields } = {}) =>
      trace(`${name} ${daemon}: ${message} ${error ?? ""} ${JSON.stringify(fields)}`);
    const log: Log = { ...SILENT_LOG, warn, error: warn, child: () => log };
    return log;
  }
}
