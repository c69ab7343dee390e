/** Runs the monitors, controller, OSDs and gateway of one cluster inside this process. */
import { setTimeout as delay } from "node:timers/promises";
import { assert } from "../../cluster/base/assert.ts";
import { ClusterError, combineErrors, configError } from "../../cluster/base/error.ts";
import { type OsdId, osdId } from "../../cluster/base/ids.ts";
import { SILENT_LOG } from "../../cluster/base/log.ts";
import { DAY_MS } from "../../cluster/base/units.ts";
import { loadConfig } from "../../cluster/config/config.ts";
import { withControllerClient } from "../../cluster/coordination/client-messenger.ts";
import { openCoordinator } from "../../cluster/coordination/identity.ts";
import { RELEASE } from "../../cluster/map/build.ts";
import { GATEWAY_POOL_NAMES } from "../../cluster/map/pool-info.ts";
import { REAL_MACHINE } from "../../cluster/runtime/real-machine.ts";
import { Shutdown } from "../../cluster/runtime/shutdown.ts";
import type { ZooKeeperClient } from "../../cluster/zookeeper/client/client.ts";
import { runController } from "../../controller/daemon/controller-process.ts";
import { runGateway } from "../../gateway/daemon/gateway-process.ts";
import type { Gateway } from "../../gateway/s3/handlers/gateway.ts";
import { readRecordedPools } from "../../gateway/store/pools.ts";
import { runMonitor } from "../../monitor/daemon/monitor-process.ts";
import { osdConfig } from "../../osd/config/osd-config.ts";
import type { Osd } from "../../osd/daemon/osd.ts";
import type { OsdDisk } from "../../osd/daemon/osd-disk.ts";
import { runOsd } from "../../osd/daemon/osd-process.ts";
import type { ObjectStore } from "../../osd/store/object-store.ts";
import { SESSION_MS } from "../layout/daemons.ts";
import { LOOPBACK, osdsOf } from "../layout/layout.ts";
import { bootstrapCluster } from "../local/bootstrap.ts";
import { ensureBucket } from "../local/initial-buckets.ts";
import type { Presets } from "../local/presets.ts";
import { KillableMachine } from "./killable-machine.ts";
import { eraseAccount } from "./reset.ts";
import type { ClusterStorage } from "./storage.ts";

export interface OsdStates {
  readonly running: readonly Pick<Osd, "isUp" | "map" | "pgs">[];
  readonly killed: readonly OsdId[];
}

/**
 * Returns the reason that the cluster is not clean, or undefined. Inspects the OSDs directly,
 * because the controller's PG statistics lag by up to a second.
 */
export function whyNotClean({ running, killed }: OsdStates): string | undefined {
  const newest = running.reduce((epoch, { map }) => Math.max(epoch, map.epoch), 0);
  let pgCount = 0;
  let cleanCount = 0;
  for (const { isUp, map, pgs } of running) {
    if (map.epoch < newest || !isUp) return "not all OSDs are up in the latest map";
    const stillUp = killed.find((osd) => map.osds.get(osd)?.up === true);
    if (stillUp !== undefined) return `osd.${stillUp} is not marked down yet`;
    pgCount = 0;
    for (const { pgNum } of map.pools.values()) pgCount += pgNum;
    // A primary's state is recreated for each interval, so `isClean` is never left over from an
    // earlier one.
    for (const { primary: primaryState } of pgs)
      if (primaryState?.isClean === true) cleanCount += 1;
  }
  if (running.length === 0) return "no OSD is running";
  if (cleanCount === pgCount) return undefined;
  const killedNote = killed.length === 0 ? "" : `; killed: ${killed.join(", ")}`;
  return `${pgCount - cleanCount} of ${pgCount} PGs are not clean${killedNote}`;
}

const POLL_INTERVAL_MS = 5;
const ANY_PORT = `${LOOPBACK}:0`;
/**
 * PGs per pool. A small number keeps startup fast: creating a PG costs about as much as writing an
 * object.
 */
const PGS_PER_POOL = 16;

/** Effectively disables flap damping, because tests restart OSDs repeatedly. */
const SETTINGS = [{ who: "controller", name: "markdown-count-max", text: "1000" }] as const;

interface LocalOsd {
  readonly machine: KillableMachine;
  readonly shutdown: Shutdown;
  store: ObjectStore | undefined;
  /** Set once the OSD has started. */
  daemon: Osd | undefined;
}

export class LocalDaemons {
  readonly #storage: ClusterStorage;
  readonly #disks = new Map<OsdId, OsdDisk>();
  readonly #osds = new Map<OsdId, LocalOsd>();
  /** Shutdown handles in start order: monitors, controller, gateway. */
  readonly #shutdowns: Shutdown[] = [];
  readonly #failures: unknown[] = [];
  #zookeeper: ZooKeeperClient | undefined;
  #coordinator = "";
  #isStopped = false;

  constructor(storage: ClusterStorage) {
    this.#storage = storage;
    for (const { id } of osdsOf(storage.layout)) {
      this.#disks.set(osdId(id), storage.diskOf(`osd.${id}`));
    }
  }

  /** Starts the daemons in dependency order and resolves when the gateway is listening. */
  async start(region: string, presets?: Presets) {
    const { layout, keyring, monitors, listen } = this.#storage;
    const running = await Promise.all(
      monitors.map((monitor) => runMonitor({ ...monitor, ...this.#daemonOptions(), keyring })),
    );
    this.#coordinator = running.map(({ clientAddress }) => clientAddress).join(",");
    await this.#waitFor(() => running.every(({ monitor }) => monitor.whyNotServing === undefined));
    this.#zookeeper = openCoordinator({
      coordinator: this.#coordinator,
      keyring,
      ...REAL_MACHINE,
      sessionTimeoutMs: SESSION_MS,
    });
    await this.#zookeeper.connected();
    const user = await bootstrapCluster(this.#zookeeper, {
      id: layout.cluster,
      keyring,
      random: REAL_MACHINE,
      isLocal: true,
      settings: SETTINGS,
      key: presets?.key,
    });
    const clientOptions = this.#clientOptions();
    const identity = { name: "testing", listen: ANY_PORT };
    const { controller } = await runController({
      ...this.#daemonOptions(),
      ...clientOptions,
      ...identity,
    });
    await this.#waitFor(() => controller.isLeading);
    await Promise.all(osdsOf(layout).map((osd) => this.#startOsd(osd)));
    await this.#createPools(this.#zookeeper);
    const prepare = async ({ buckets }: Gateway): Promise<void> => {
      for (const bucket of presets?.buckets ?? []) await ensureBucket(buckets, user.user, bucket);
    };
    const { address, server, gateway } = await runGateway({
      ...this.#daemonOptions(),
      ...clientOptions,
      listen,
      http: undefined,
      domains: [],
      publicUrls: [],
      region,
      dayMs: DAY_MS,
      host: LOOPBACK,
      prepare,
    });
    const reset = async (timeoutMs: number): Promise<void> => {
      const killed = [...this.#disks.keys()].filter((id) => !this.#osds.has(id));
      await Promise.all(killed.map((id) => this.startOsd(id)));
      await this.waitForClean(timeoutMs);
      await eraseAccount(gateway, user.user.id);
      await prepare(gateway);
    };
    return { address, server, user, reset, zookeeper: this.#coordinator };
  }

  async startOsd(id: number): Promise<void> {
    const osd = this.#requireOsd(id);
    this.#requireRunning();
    assert(!this.#osds.has(osdId(id)), `osd.${id} is already running`);
    await this.#startOsd(osd);
  }

  async killOsd(id: number): Promise<void> {
    this.#requireOsd(id);
    const running = this.#osds.get(osdId(id));
    if (running === undefined) return;
    this.#osds.delete(osdId(id));
    await running.machine.kill();
    await running.store?.close();
  }

  async waitForClean(timeoutMs: number): Promise<void> {
    const deadlineMs = performance.now() + timeoutMs;
    let why: string | undefined;
    await this.#waitFor(() => {
      why = this.#whyNotClean();
      return why === undefined || performance.now() > deadlineMs;
    });
    if (why === undefined) return;
    throw new ClusterError("TIMEOUT", `the cluster is not clean after ${timeoutMs} ms: ${why}`);
  }

  /** Stops the daemons in reverse dependency order. Throws if any of them failed. */
  async stop(): Promise<void> {
    this.#isStopped = true;
    const others = this.#shutdowns.splice(0);
    const monitors = others.splice(0, this.#storage.monitors.length);
    const [controller, gateway] = others;
    const closeDaemon = async (shutdown: Shutdown | undefined): Promise<void> => {
      await shutdown?.close().catch((error: unknown) => this.#failures.push(error));
    };
    await closeDaemon(gateway);
    const osds = [...this.#osds.values()];
    this.#osds.clear();
    await Promise.all(
      osds.map(async ({ shutdown, machine }) => {
        await closeDaemon(shutdown);
        await machine.kill();
      }),
    );
    await closeDaemon(controller);
    await this.#zookeeper?.close();
    await Promise.all(monitors.map(closeDaemon));
    if (this.#failures.length > 0) throw combineErrors(this.#failures, "the cluster failed");
  }

  async #startOsd({ id, host }: { id: number; host: string }): Promise<void> {
    const disk = this.#disks.get(osdId(id));
    assert(disk !== undefined, `osd.${id} must have a disk`);
    const shutdown = new Shutdown(SILENT_LOG);
    const machine = new KillableMachine(REAL_MACHINE);
    const running: LocalOsd = { machine, shutdown, store: undefined, daemon: undefined };
    this.#osds.set(osdId(id), running);
    const starting = runOsd({
      ...this.#clientOptions(),
      machine,
      disk: {
        ...disk,
        open: async (identity) => {
          const store = await disk.open(identity);
          // If the OSD was killed during open(), `killOsd` had no store to close.
          if (machine.killed.aborted) await store.close();
          running.store = store;
          return store;
        },
      },
      osd: osdId(id),
      host,
      deviceClass: "",
      listen: ANY_PORT,
      heartbeatListen: ANY_PORT,
      config: loadConfig(osdConfig, {}),
      version: RELEASE,
      log: SILENT_LOG,
      shutdown,
      fail: (error) => {
        // Ignore errors from an OSD that was killed. Any other fatal error kills the OSD.
        if (this.#osds.get(osdId(id)) !== running) return;
        this.#failures.push(error);
        void this.killOsd(id);
      },
    });
    running.daemon = (await unlessKilled(id, machine, starting)).daemon;
  }

  #whyNotClean(): string | undefined {
    const running: Osd[] = [];
    for (const [id, { daemon }] of this.#osds) {
      if (daemon === undefined) return `osd.${id} is starting`;
      running.push(daemon);
    }
    const killed = [...this.#disks.keys()].filter((id) => !this.#osds.has(id));
    return whyNotClean({ running, killed });
  }

  async #createPools(client: ZooKeeperClient): Promise<void> {
    const { keyring } = this.#storage;
    if ((await readRecordedPools(client)) !== undefined) return;
    await withControllerClient({ machine: REAL_MACHINE, client, keyring }, async (controller) => {
      const creating = Object.values(GATEWAY_POOL_NAMES).map((name) =>
        controller.request({
          type: "command",
          requestId: `testing-${name}`,
          author: "testing",
          command: {
            type: "poolCreate",
            name,
            pgNum: PGS_PER_POOL,
            application: "s3",
            confirm: true,
          },
        }),
      );
      // Ignore rejections: either the pool exists, or the gateway reports the problem.
      await Promise.all(creating);
    });
  }

  /** Polls in-process state, which is faster than letting dependent daemons retry with backoff. */
  async #waitFor(condition: () => boolean): Promise<void> {
    for (;;) {
      if (this.#failures.length > 0) throw this.#failures[0];
      this.#requireRunning();
      if (condition()) return;
      await delay(POLL_INTERVAL_MS);
    }
  }

  /** Prevents waits on a stopped cluster, which would keep the process alive. */
  #requireRunning(): void {
    if (this.#isStopped) throw new ClusterError("INTERRUPTED", "the cluster has stopped");
  }

  #clientOptions() {
    const { keyring } = this.#storage;
    return { coordinator: this.#coordinator, keyring, sessionTimeoutMs: SESSION_MS };
  }

  #daemonOptions() {
    const shutdown = new Shutdown(SILENT_LOG);
    this.#shutdowns.push(shutdown);
    const fail = (error: unknown): void => void this.#failures.push(error);
    return { machine: REAL_MACHINE, shutdown, fail, log: SILENT_LOG, version: RELEASE };
  }

  #requireOsd(id: number) {
    const osds = osdsOf(this.#storage.layout);
    const entry = osds.find((osd) => osd.id === id);
    if (entry !== undefined) return entry;
    const known = osds.map((osd) => osd.id).join(", ");
    throw configError(`osd.${id} does not exist; OSDs: ${known}`);
  }
}

/** Rejects if the OSD is killed, because a killed daemon's promises never settle. */
async function unlessKilled<T>(
  id: number,
  { killed: killedSignal }: KillableMachine,
  starting: Promise<T>,
): Promise<T> {
  return await new Promise<T>((resolve, reject) => {
    killedSignal.addEventListener("abort", () => {
      reject(new ClusterError("INTERRUPTED", `osd.${id} was killed during startup`));
    });
    starting.then(resolve, reject);
  });
}
