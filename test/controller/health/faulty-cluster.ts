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
import {
  InProcessCluster,
  type InProcessDaemon,
  type Starter,
} from "../../../agent/testing/in-process-cluster.ts";
import {
  type ClusterStorage,
  createMemoryDisk,
  createMemoryStorage,
} from "../../../agent/testing/storage.ts";
import { requirePool } from "../../../cli/commands/pool/pool-list.ts";
import { withOsds } from "../../../cli/connect/controller.ts";
import type { Keyring } from "../../../cluster/auth/keyring.ts";
import { assertDefined } from "../../../cluster/base/assert.ts";
import { osdId } from "../../../cluster/base/ids.ts";
import { readAgents } from "../../../cluster/coordination/agent-requests.ts";
import { initCluster } from "../../../cluster/coordination/cluster-node.ts";
import { openCoordinator } from "../../../cluster/coordination/identity.ts";
import type { ObjectStep } from "../../../cluster/message/osd-op.ts";
import { tcpNetwork } from "../../../cluster/net/tcp.ts";
import type { Machine } from "../../../cluster/runtime/machine.ts";
import { realClock } from "../../../cluster/runtime/real-clock.ts";
import { REAL_MACHINE } from "../../../cluster/runtime/real-machine.ts";
import type { ZooKeeperClient } from "../../../cluster/zookeeper/client/client.ts";
import type { StartedMonitor } from "../../../monitor/daemon/start-monitor.ts";
import type { OsdDisk } from "../../../osd/daemon/osd-disk.ts";
import type { StartedOsd } from "../../../osd/daemon/start-osd.ts";
import type { ObjectStore } from "../../../osd/store/object-store.ts";
import { NO_SCHEDULED_BACKUPS } from "../../admin/daemon/leader-job-options.ts";
import { startStubAgent } from "../../agent/local/stub-agent.ts";
import { runInProcess } from "../../cli/kelp-command.ts";
import { waitFor } from "../../harness/cluster/wait.ts";
import { freePorts } from "../../harness/free-ports.ts";
import { GatedNetwork } from "../../harness/gated-network.ts";
import { temporaryDirectory } from "../../harness/temporary-directory.ts";

const IP = "127.0.0.1";
export const ANY_PORT = `${IP}:0`;
const SESSION_TIMEOUT_MS = 10_000;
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
  /** OSDs with the same ID share a file system. */
  diskId: string | undefined;
  clockSkewMs = 0;
  fileRepairCount = 0;
  store!: ObjectStore;
  address = "";
  readonly machine: Machine = {
    ...REAL_MACHINE,
    clock: { ...realClock, wallMs: () => Date.now() + this.clockSkewMs },
    network: {
      listen: tcpNetwork.listen,
      connect: (address, signal) => this.#route(address).connect(address, signal),
    },
  };
  readonly daemon: InProcessDaemon<StartedOsd>;
  readonly #cluster: FaultyCluster;
  #version: string | undefined;

  constructor(id: number, cluster: FaultyCluster) {
    this.host = `h${id}`;
    this.#cluster = cluster;
    const open: OsdDisk["open"] = async (identity) => this.#attach(await this.disk.open(identity));
    this.daemon = cluster.inProcess.addOsd(osdId(id), () => ({
      disk: { ...this.disk, open },
      host: this.host,
      version: this.#version,
    }));
  }

  async start(version?: string): Promise<void> {
    this.#version = version;
    this.address = (await this.daemon.start()).address;
  }

  kill(): Promise<void> {
    return this.daemon.kill();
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
      ...(this.diskId && { diskId: this.diskId }),
      ...(this.storePercent && { storeBytes: (DISK_BYTES * this.storePercent) / 100 }),
    });
    this.store = Object.defineProperty(store, "fileRepairCount", { value: this.fileRepairCount });
    return store;
  }
}

export class FaultyCluster {
  readonly machine = REAL_MACHINE;
  readonly osds: FaultyOsd[] = [];
  readonly monitors: InProcessDaemon<StartedMonitor>[];
  readonly inProcess: InProcessCluster;
  readonly keyring: Keyring;
  coordinator = "";
  client!: ZooKeeperClient;
  readonly #failures: unknown[] = [];
  #lastCommand: Promise<unknown> = Promise.resolve();

  private constructor({ keyring, monitors }: ClusterStorage) {
    this.keyring = keyring;
    this.inProcess = new InProcessCluster({
      keyring,
      sessionTimeoutMs: SESSION_TIMEOUT_MS,
      host: IP,
      machineOf: (name) =>
        this.osds.find(({ daemon }) => daemon.name === name)?.machine ?? REAL_MACHINE,
      onFailure: (error) => this.#failures.push(error),
    });
    this.monitors = monitors.map(({ config, starter }) =>
      this.inProcess.addMonitor(`mon.${config.member.id}`, starter),
    );
  }

  /** The cluster stops when the test ends. */
  static async start(osds: number, monitors: 1 | 3 = 1): Promise<FaultyCluster> {
    // The leader jobs load these on demand, which would take minutes of skipped time.
    await import("../../../admin/recovery/catalog-copier.ts");
    await import("../../../admin/incidents/server-checks.ts");
    await import("../../../admin/incidents/disk-checks.ts");
    await import("../../../admin/incidents/incident-tracker.ts");
    await import("../../../admin/load/recorder.ts");
    await import("../../../admin/space/layout-check.ts");
    await import("../../../client/cluster-client.ts");
    vi.useFakeTimers({
      toFake: ["setTimeout", "clearTimeout", "Date", "performance"],
      shouldAdvanceTime: true,
      advanceTimeDelta: 5,
    });
    const storage = await createMemoryStorage({ monitors });
    const cluster = new FaultyCluster(storage);
    const directory = await mkdtemp(join(tmpdir(), "kelp-health-"));
    onTestFinished(() => rm(directory, { recursive: true }));
    onTestFinished(() => cluster.#stop());
    await cluster.#start(storage.layout.cluster, join(directory, "key"));
    await Promise.all(Array.from({ length: osds }, () => cluster.addOsd()));
    return cluster;
  }

  async #start(id: string, keyFile: string): Promise<void> {
    await this.inProcess.start();
    this.coordinator = this.inProcess.coordinator;
    const { coordinator, keyring } = this;
    await writeFile(keyFile, keyring.exportClusterKeys(), { mode: 0o600 });
    vi.stubEnv("KELP_COORDINATOR", coordinator);
    vi.stubEnv("KELP_KEY_FILE", keyFile);
    const session = { coordinator, keyring, sessionTimeoutMs: SESSION_TIMEOUT_MS };
    this.client = openCoordinator({ ...session, ...REAL_MACHINE });
    await initCluster(this.client, { id, wallMs: Date.now() });
    await this.run("config set controller balancer off");
    await this.startController("a");
  }

  async #stop(): Promise<void> {
    const { daemons } = this.inProcess;
    try {
      // Agents use the client until they have stopped.
      for (const daemon of daemons.toReversed()) if (daemon.kind === "service") await daemon.stop();
      await this.client?.close();
      // An OSD with a stalled disk or a closed network cannot stop gracefully.
      for (const daemon of daemons) if (daemon.kind === "osd") await daemon.kill();
      await this.inProcess.stop();
    } finally {
      vi.useRealTimers();
      vi.unstubAllEnvs();
      vi.restoreAllMocks();
    }
    expect(this.#failures).toEqual([]);
  }

  /** Resolves when the new controller is the active one. */
  async startController(name: string): Promise<void> {
    const controller = this.inProcess.addController(name, {
      startLeaderJob: (context) => new LeaderJobs(context, NO_SCHEDULED_BACKUPS),
    });
    await controller.start();
  }

  startService<Started>(name: string, starter: Starter<Started>): Promise<Started> {
    return this.inProcess.addService(name, starter).start();
  }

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
    await this.startService("agent", async ({ shutdown }) => {
      shutdown.register({ name: "agent", phase: "drain", close: () => agent.close() });
      agent.register(this.client);
    });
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
