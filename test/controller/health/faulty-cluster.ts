/**
 * Real daemons in this process, with faults injected into their clocks, networks and disks. Time is
 * faked, so that a test can skip the minutes that some health checks take to be raised.
 */
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setImmediate as nextTurn } from "node:timers/promises";
import { expect, onTestFinished, vi } from "vitest";
import { LeaderJobs } from "../../../admin/daemon/leader-jobs.ts";
import { newLayout } from "../../../agent/local/local-layout.ts";
import { KillableMachine } from "../../../agent/testing/killable-machine.ts";
import { createMemoryDisk, createMemoryStorage } from "../../../agent/testing/storage.ts";
import { requirePool } from "../../../cli/commands/pool/pool-list.ts";
import { withOsds } from "../../../cli/connect/controller.ts";
import type { Keyring } from "../../../cluster/auth/keyring.ts";
import { assertDefined } from "../../../cluster/base/assert.ts";
import { osdId } from "../../../cluster/base/ids.ts";
import { SILENT_LOG } from "../../../cluster/base/log.ts";
import { loadConfig } from "../../../cluster/config/config.ts";
import { readAgents } from "../../../cluster/coordination/agent-requests.ts";
import { initCluster } from "../../../cluster/coordination/cluster-node.ts";
import { openCoordinator } from "../../../cluster/coordination/identity.ts";
import { MemoryStore } from "../../../cluster/kv/memory-store.ts";
import { RELEASE } from "../../../cluster/map/build.ts";
import type { ObjectStep } from "../../../cluster/message/osd-op.ts";
import { tcpNetwork } from "../../../cluster/net/tcp.ts";
import { realClock } from "../../../cluster/runtime/real-clock.ts";
import { REAL_MACHINE } from "../../../cluster/runtime/real-machine.ts";
import { Shutdown } from "../../../cluster/runtime/shutdown.ts";
import type { ZooKeeperClient } from "../../../cluster/zookeeper/client/client.ts";
import { runController } from "../../../controller/daemon/controller-process.ts";
import { runMonitor } from "../../../monitor/daemon/monitor-process.ts";
import type { MonitorConfig } from "../../../monitor/daemon/start-monitor.ts";
import { osdConfig } from "../../../osd/config/osd-config.ts";
import { runOsd } from "../../../osd/daemon/osd-process.ts";
import type { ObjectStore } from "../../../osd/store/object-store.ts";
import { NO_SCHEDULED_BACKUPS } from "../../admin/daemon/leader-job-options.ts";
import { startStubAgent } from "../../agent/local/stub-agent.ts";
import { runInProcess } from "../../cli/kelp-command.ts";
import { waitFor } from "../../harness/cluster/wait.ts";
import { freePorts } from "../../harness/free-ports.ts";
import { GatedNetwork } from "../../harness/gated-network.ts";
import { temporaryDirectory } from "../../harness/temporary-directory.ts";

export const ANY_PORT = "127.0.0.1:0";
const DISK_BYTES = 100 * 2 ** 30;
/** Time skipped per event loop iteration, which is also the latency of a message. */
const STEP_MS = 20;

export async function skipTime(durationMs: number): Promise<void> {
  for (let skippedMs = 0; skippedMs < durationMs; skippedMs += STEP_MS) {
    vi.advanceTimersByTime(STEP_MS);
    await nextTurn();
  }
}

export class FaultyOsd {
  readonly toMonitors = new GatedNetwork(tcpNetwork);
  readonly toDataPorts = new GatedNetwork(tcpNetwork);
  disk = createMemoryDisk("/mnt/disk");
  host: string;
  usedPercent = 0;
  /** The part of `usedPercent` that is the OSD's store. It is not reported unless it is set. */
  storePercent: number | undefined;
  clockSkewMs = 0;
  fileRepairCount = 0;
  store!: ObjectStore;
  address = "";
  readonly #id: number;
  readonly #cluster: FaultyCluster;
  #machine: KillableMachine | undefined;

  constructor(id: number, cluster: FaultyCluster) {
    this.#id = id;
    this.host = `h${id}`;
    this.#cluster = cluster;
  }

  async start(version = RELEASE): Promise<void> {
    const machine = new KillableMachine({
      ...REAL_MACHINE,
      clock: { ...realClock, wallMs: () => Date.now() + this.clockSkewMs },
      network: {
        listen: tcpNetwork.listen,
        connect: (address, signal) => this.#route(address).connect(address, signal),
      },
    });
    this.#machine = machine;
    const options = this.#cluster.daemonOptions();
    const running = await runOsd({
      ...options,
      shutdown: new Shutdown(SILENT_LOG),
      fail: (error) => machine.killed.aborted || options.fail(error),
      machine,
      version,
      disk: {
        ...this.disk,
        open: async (identity) => this.#attach(await this.disk.open(identity)),
      },
      osd: osdId(this.#id),
      host: this.host,
      deviceClass: "",
      listen: ANY_PORT,
      heartbeatListen: ANY_PORT,
      config: loadConfig(osdConfig, {}),
    });
    this.address = running.address;
  }

  async kill(): Promise<void> {
    await this.#machine?.kill();
  }

  async restart(version?: string): Promise<void> {
    await this.kill();
    await this.start(version);
  }

  #route(address: string) {
    const { coordinator, osds } = this.#cluster;
    if (address === coordinator) return this.toMonitors;
    return osds.some((osd) => osd.address === address) ? this.toDataPorts : tcpNetwork;
  }

  #attach(store: ObjectStore): ObjectStore {
    store.space = async () => ({
      totalBytes: DISK_BYTES,
      usedBytes: (DISK_BYTES * this.usedPercent) / 100,
      ...(this.storePercent && { storeBytes: (DISK_BYTES * this.storePercent) / 100 }),
    });
    this.store = Object.defineProperty(store, "fileRepairCount", { value: this.fileRepairCount });
    return store;
  }
}

interface Monitor {
  readonly config: MonitorConfig;
  store?: MemoryStore;
  shutdown?: Shutdown;
}

export class FaultyCluster {
  readonly machine = REAL_MACHINE;
  readonly osds: FaultyOsd[] = [];
  monitors: Monitor[] = [];
  coordinator = "";
  client!: ZooKeeperClient;
  keyring!: Keyring;
  readonly #shutdowns: Shutdown[] = [];
  readonly #monitorShutdowns: Shutdown[] = [];
  readonly #failures: unknown[] = [];
  #lastCommand: Promise<unknown> = Promise.resolve();

  /** The cluster stops when the test ends. */
  static async start(osds: number, monitors: 1 | 3 = 1): Promise<FaultyCluster> {
    // The leader jobs load these on demand, which would take minutes of skipped time.
    await import("../../../admin/recovery/catalog-copier.ts");
    await import("../../../admin/incidents/server-checks.ts");
    await import("../../../admin/incidents/disk-checks.ts");
    await import("../../../admin/incidents/incident-tracker.ts");
    await import("../../../admin/load/recorder.ts");
    await import("../../../client/cluster-client.ts");
    vi.useFakeTimers({
      toFake: ["setTimeout", "clearTimeout", "Date", "performance"],
      shouldAdvanceTime: true,
      advanceTimeDelta: 5,
    });
    const cluster = new FaultyCluster();
    const directory = await mkdtemp(join(tmpdir(), "kelp-health-"));
    onTestFinished(() => rm(directory, { recursive: true }));
    onTestFinished(() => cluster.#stop());
    await cluster.#start(monitors, join(directory, "key"));
    await Promise.all(Array.from({ length: osds }, () => cluster.addOsd()));
    return cluster;
  }

  async #start(monitors: 1 | 3, keyFile: string): Promise<void> {
    const storage = await createMemoryStorage({ monitors });
    this.keyring = storage.keyring;
    this.monitors = storage.monitors.map(({ config }) => ({ config }));
    this.coordinator = (await Promise.all(this.monitors.map(this.startMonitor))).join(",");
    await writeFile(keyFile, this.keyring.exportClusterKeys(), { mode: 0o600 });
    vi.stubEnv("KELP_COORDINATOR", this.coordinator);
    vi.stubEnv("KELP_KEY_FILE", keyFile);
    const options = this.daemonOptions();
    this.client = openCoordinator({ ...options, ...REAL_MACHINE });
    options.shutdown.register({ name: "client", phase: "drain", close: () => this.client.close() });
    await initCluster(this.client, { id: storage.layout.cluster, wallMs: Date.now() });
    await this.run("config set controller balancer off");
    const { controller } = await runController({
      ...this.daemonOptions(),
      name: "a",
      listen: ANY_PORT,
      startLeaderJob: (context) => new LeaderJobs(context, NO_SCHEDULED_BACKUPS),
    });
    await waitFor("the controller is active", () => controller.isLeading);
  }

  async #stop(): Promise<void> {
    const failures = [...this.#failures];
    try {
      for (const shutdown of [...this.#monitorShutdowns, ...this.#shutdowns].reverse())
        await shutdown.close();
    } finally {
      for (const osd of this.osds) await osd.kill();
      vi.useRealTimers();
      vi.unstubAllEnvs();
      vi.restoreAllMocks();
    }
    expect(failures).toEqual([]);
  }

  daemonOptions(shutdowns = this.#shutdowns) {
    const shutdown = new Shutdown(SILENT_LOG);
    shutdowns.push(shutdown);
    return {
      machine: REAL_MACHINE,
      coordinator: this.coordinator,
      keyring: this.keyring,
      sessionTimeoutMs: 10_000,
      version: RELEASE,
      log: SILENT_LOG,
      shutdown,
      fail: (error: unknown) => void this.#failures.push(error),
    };
  }

  /** Returns the monitor's client address. */
  readonly startMonitor = async (entry: Monitor): Promise<string> => {
    // A restarted monitor must still outlive its clients.
    const options = this.daemonOptions(this.#monitorShutdowns);
    entry.shutdown = options.shutdown;
    entry.store = new MemoryStore(entry.store);
    const { monitor, clientAddress } = await runMonitor({ ...options, ...entry });
    await waitFor("the monitor serves", () => monitor.whyNotServing === undefined);
    return clientAddress;
  };

  readonly addOsd = (host?: string): Promise<void> => {
    const osd = new FaultyOsd(this.osds.length, this);
    osd.host = host ?? osd.host;
    this.osds.push(osd);
    return osd.start();
  };

  /** Starts a real agent, which runs the OSDs in this process. */
  readonly startAgent = async (): Promise<void> => {
    const [port = 0] = await freePorts(1);
    const counts = { monitors: 0, gateways: 0, osds: this.osds.length, nbd: false, nfs: false };
    const layout = { ...newLayout("one", counts), ports: { agent: port } };
    const find = (name: string) => this.osds[Number(name.slice("osd.".length))];
    const agent = await startStubAgent(
      { directory: temporaryDirectory(), layout, keyring: this.keyring },
      {
        stop: async (name) => await find(name)?.kill(),
        waitForStartup: async (name) => void (await (find(name)?.start() ?? this.addOsd())),
      },
    );
    const { shutdown } = this.daemonOptions();
    shutdown.register({ name: "agent", phase: "drain", close: () => agent.close() });
    agent.register(this.client);
    await waitFor("the agent registers", async () => (await readAgents(this.client)).size > 0);
  };

  readonly osd = (id: number): FaultyOsd => assertDefined(this.osds[id], `osd.${id}`);

  /** Commands share stdout, so they run one at a time. Each health poll first skips some time. */
  readonly kelp = (...args: string[]): Promise<string> => {
    const output = this.#lastCommand.then(async () => {
      if (args[0] === "health") await skipTime(2_000);
      const { out, err, exitCode } = await runInProcess(args);
      const hasFindings = args[0] === "check" && exitCode === 1;
      if (exitCode !== 0 && !hasFindings) throw new Error(`kelp ${args.join(" ")}: ${out}${err}`);
      return out;
    });
    this.#lastCommand = Promise.allSettled([output]);
    return output;
  };

  async operate(poolName: string, object: string, steps: readonly ObjectStep[]): Promise<void> {
    const result = await withOsds({}, ({ client, map }) =>
      client.operate({ pool: requirePool(map, poolName).pool, object }, steps),
    );
    expect(result).toMatchObject({ type: "done" });
  }

  readonly run = (line: string): Promise<string> => this.kelp(...line.split(" "));
}

/**
 * Shares a fix among the concurrent `followAdvice` calls for one fault. Each takes a function from
 * the result, and `fix` runs when all of them have been called.
 */
export function shareFix(fix: () => unknown): () => () => Promise<unknown> {
  let pendingCount = 0;
  let release = (): void => {};
  const fixed = new Promise<void>((resolve) => {
    release = resolve;
  }).then(fix);
  return () => {
    pendingCount += 1;
    return () => {
      pendingCount -= 1;
      if (pendingCount === 0) release();
      return fixed;
    };
  };
}
