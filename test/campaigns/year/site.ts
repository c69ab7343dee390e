/** All daemons of one cluster in this process, with the settings of `kelp bootstrap` and small disks in memory. */
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { onTestFinished } from "vitest";
import { sendMessage } from "../../../admin/alerts/send.ts";
import { OperationContext } from "../../../admin/core/context.ts";
import { type LeaderJobOptions, LeaderJobs } from "../../../admin/daemon/leader-jobs.ts";
import { bootstrapCluster } from "../../../agent/local/bootstrap.ts";
import { type ClusterStorage, createMemoryStorage } from "../../../agent/testing/storage.ts";
import { runBlockServer } from "../../../block/daemon/block-process.ts";
import { assertDefined } from "../../../cluster/base/assert.ts";
import { sleep } from "../../../cluster/base/clock.ts";
import { osdId } from "../../../cluster/base/ids.ts";
import { type Log, SILENT_LOG } from "../../../cluster/base/log.ts";
import { DAY_MS } from "../../../cluster/base/units.ts";
import { loadConfig } from "../../../cluster/config/config.ts";
import { openCoordinator } from "../../../cluster/coordination/identity.ts";
import { RELEASE } from "../../../cluster/map/build.ts";
import { realClock } from "../../../cluster/runtime/real-clock.ts";
import { REAL_MACHINE } from "../../../cluster/runtime/real-machine.ts";
import { Shutdown } from "../../../cluster/runtime/shutdown.ts";
import { runController } from "../../../controller/daemon/controller-process.ts";
import { runNfsServer } from "../../../fs/daemon/nfs-process.ts";
import { runGateway } from "../../../gateway/daemon/gateway-process.ts";
import { runMonitor } from "../../../monitor/daemon/monitor-process.ts";
import { osdConfig } from "../../../osd/config/osd-config.ts";
import { runOsd } from "../../../osd/daemon/osd-process.ts";
import { runInProcess } from "../../cli/kelp-command.ts";
import { freePorts } from "../../harness/free-ports.ts";
import { temporaryDirectory } from "../../harness/temporary-directory.ts";
import { MeasuredStore, SmallDisk } from "./disk.ts";
import type { SkippingTime } from "./time.ts";

const ANY_PORT = "127.0.0.1:0";
const POOLS = [
  "gateway.index --application s3",
  "gateway.data --application s3",
  "volumes",
  "filesystems",
];
/** Each PG is scrubbed daily, so more would only make the run longer. The autoscaler adds some. */
const PGS_PER_POOL = 2;

/** Long enough for the sessions of stopped daemons to expire. */
const STARTUP_MS = 15_000;

function inStartOrder(left: string, right: string): number {
  const rank = (name: string) =>
    ["osd", "controller", "monitor"].findIndex((each) => name.startsWith(each));
  return rank(right) - rank(left);
}

export interface SiteOptions {
  readonly name: string;
  readonly time: SkippingTime;
  readonly hostCount: number;
  readonly diskBytes: number;
  readonly services: readonly ("gateway" | "block" | "nfs")[];
  readonly startBackup: LeaderJobOptions["startBackup"];
  readonly fail: (error: unknown) => void;
  readonly trace: (line: string) => void;
}

export class Site {
  readonly disks: SmallDisk[] = [];
  readonly monitorStore = new MeasuredStore();
  readonly addresses = { monitor: "", gateway: "", block: "", nfs: "" };
  key = { accessKey: "", secretKey: "" };
  readonly #options: SiteOptions;
  readonly #storage: ClusterStorage;
  readonly #keyFile = join(temporaryDirectory(), "key");
  /** The running daemons, in the order of their start. */
  readonly #daemons = new Map<string, Shutdown>();

  private constructor(options: SiteOptions, storage: ClusterStorage) {
    this.#options = options;
    this.#storage = storage;
  }

  static async create(options: SiteOptions): Promise<Site> {
    const site = new Site(options, await createMemoryStorage({ monitors: 1 }));
    onTestFinished(() => site.stopAll());
    await site.#bootstrap();
    return site;
  }

  async #bootstrap(): Promise<void> {
    const { hostCount, services } = this.#options;
    const { keyring, layout } = this.#storage;
    const [monitor, gateway, block, nfs] = (await freePorts(4)).map((port) => `127.0.0.1:${port}`);
    Object.assign(this.addresses, { monitor, gateway, block, nfs });
    await writeFile(this.#keyFile, keyring.exportClusterKeys(), { mode: 0o600 });
    await this.start("monitor");
    const client = this.connect();
    const { accessKey, secretKey } = await bootstrapCluster(client, {
      id: layout.cluster,
      keyring,
      random: REAL_MACHINE,
    });
    this.key = { accessKey, secretKey: secretKey.reveal() };
    await client.close();
    await this.start("controller");
    await this.addDisks();
    await this.run("config set global default-history 7d");
    for (const pool of POOLS)
      await this.run(`pool create ${pool} ${PGS_PER_POOL} --size ${hostCount} --yes`);
    for (const name of services) await this.start(name);
  }

  get daemonNames(): string[] {
    return [...this.#daemons.keys()];
  }

  /** The utilization of the fullest disk. */
  get usedRatio(): number {
    return Math.max(...this.disks.map(({ usedRatio }) => usedRatio));
  }

  /** The map's flag lags behind the disks by a step. */
  get wasFull(): boolean {
    return this.disks.some(({ fullAtMs }) => Date.now() - fullAtMs < DAY_MS);
  }

  connect() {
    const access = { coordinator: this.addresses.monitor, keyring: this.#storage.keyring };
    return openCoordinator({ ...access, ...REAL_MACHINE, sessionTimeoutMs: 10_000 });
  }

  /** Adds a disk to each host. */
  async addDisks(): Promise<void> {
    for (let host = 0; host < this.#options.hostCount; host++) {
      const count = this.disks.push(new SmallDisk(`host${host}`, this.#options.diskBytes));
      await this.start(`osd.${count - 1}`);
    }
  }

  async start(name: string): Promise<void> {
    const shutdown = new Shutdown(SILENT_LOG);
    this.#daemons.set(name, shutdown);
    const { keyring, monitors } = this.#storage;
    const { monitor, gateway, block, nfs } = this.addresses;
    const fail = (error: unknown) => {
      if (this.#daemons.get(name) === shutdown) this.#options.fail(error);
    };
    const common = {
      ...{
        machine: REAL_MACHINE,
        coordinator: monitor,
        keyring,
        sessionTimeoutMs: 10_000,
        version: RELEASE,
      },
      ...{ shutdown, fail, log: this.#createLog(name), host: "host0", http: undefined },
    };
    if (name === "monitor") {
      const { config } = assertDefined(monitors[0], "the monitor");
      const client = { host: "127.0.0.1", port: Number(monitor.split(":")[1]) };
      const own = { ...config, member: { ...config.member, client } };
      const running = await runMonitor({
        ...common,
        config: own,
        machine: { ...REAL_MACHINE, clock: this.#options.time.monitorClock },
        store: this.monitorStore.open(),
      });
      while (running.monitor.whyNotServing !== undefined) await sleep(realClock, 10);
    } else if (name === "controller") {
      await runController({
        ...{ ...common, name: "1", listen: ANY_PORT },
        startLeaderJob: (context) =>
          new LeaderJobs(context, { startBackup: this.#options.startBackup, sendMessage }),
      });
    } else if (name === "gateway") {
      const endpoint = { listen: gateway, domains: [], publicUrls: [], region: "us-east-1" };
      await runGateway({ ...common, ...endpoint, dayMs: DAY_MS });
    } else if (name === "block") {
      await runBlockServer({ ...common, listen: block, tls: false });
    } else if (name === "nfs") {
      await runNfsServer({ ...common, listen: nfs });
    } else {
      const osd = osdId(Number(name.slice("osd.".length)));
      const { host, disk } = assertDefined(this.disks[osd], name);
      const ports = { listen: ANY_PORT, heartbeatListen: ANY_PORT };
      const config = loadConfig(osdConfig, {});
      await runOsd({ ...common, ...ports, osd, host, disk, deviceClass: "", config });
    }
  }

  async stop(name: string): Promise<void> {
    const shutdown = this.#daemons.get(name);
    this.#daemons.delete(name);
    await shutdown?.close();
  }

  async stopAll(): Promise<void> {
    for (const name of this.daemonNames.sort(inStartOrder).reverse()) await this.stop(name);
  }

  /** Resolves when the cluster serves clients again. */
  async startAll(names: readonly string[]): Promise<void> {
    for (const name of names.toSorted(inStartOrder)) await this.start(name);
    await sleep(realClock, STARTUP_MS);
  }

  /** Runs a `kelp` command. Commands share the process's output, so only one may run at a time. */
  attempt(line: string) {
    const access = ["--coordinator", this.addresses.monitor, "--key-file", this.#keyFile];
    return runInProcess([...line.split(" "), ...access]);
  }

  async run(line: string): Promise<string> {
    const { out, err, exitCode } = await this.attempt(line);
    if (exitCode !== 0) throw new Error(`kelp ${line} exited with ${exitCode}: ${out}${err}`);
    return out;
  }

  async json(line: string) {
    return JSON.parse(await this.run(`${line} --json`));
  }

  /** Runs `body` with its own session, like a command. */
  async withContext<T>(
    body: (context: OperationContext) => Promise<T>,
    signal?: AbortSignal,
  ): Promise<T> {
    const client = this.connect();
    const closers = [() => client.close()];
    const session = {
      ...{ coordinator: this.addresses.monitor, client, keyring: this.#storage.keyring },
      ...{ machine: REAL_MACHINE, label: "test", log: SILENT_LOG, fail: () => {} },
      onClose: (close: () => Promise<void>) => void closers.unshift(close),
    };
    try {
      return await body(new OperationContext(session, { role: "monitor", author: "test", signal }));
    } finally {
      for (const close of closers) await close();
    }
  }

  #createLog(daemon: string): Log {
    const { name, trace } = this.#options;
    const warn: Log["warn"] = (message, { error, ...fields } = {}) =>
      trace(`${name} ${daemon}: ${message} ${error ?? ""} ${JSON.stringify(fields)}`);
    return { ...SILENT_LOG, warn, error: warn };
  }
}
