/** The daemons of one cluster, all in this process: those that `kelp up` starts as processes of their own. */
import { setTimeout as delay } from "node:timers/promises";
import { assert } from "../../cluster/base/assert.ts";
import { ClusterError, combineErrors } from "../../cluster/base/error.ts";
import { type OsdId, osdId } from "../../cluster/base/ids.ts";
import { SILENT_LOG } from "../../cluster/base/log.ts";
import { loadConfig } from "../../cluster/config/config.ts";
import { openTree } from "../../cluster/coordination/identity.ts";
import { tcpNetwork } from "../../cluster/net/tcp.ts";
import { realClock } from "../../cluster/runtime/real-clock.ts";
import { Shutdown } from "../../cluster/runtime/shutdown.ts";
import type { ZooKeeperClient } from "../../cluster/zookeeper/client/client.ts";
import { runGateway } from "../../gateway/daemon/gateway-process.ts";
import { POOLS, readRecordedPools } from "../../gateway/store/pools.ts";
import type { UserKey } from "../../gateway/users/user.ts";
import { runController } from "../../monitor/controller/daemon/controller-process.ts";
import { runMonitor } from "../../monitor/daemon/monitor-process.ts";
import type { Osd } from "../../osd/daemon/osd.ts";
import { osdConfig } from "../../osd/daemon/osd-config.ts";
import type { OsdDisk } from "../../osd/daemon/osd-disk.ts";
import { runOsd } from "../../osd/daemon/osd-process.ts";
import type { ObjectStore } from "../../osd/store/object-store.ts";
import { withControllerClient } from "../connect/controller-client.ts";
import { HOST, hostCount, type OsdPlace } from "../local-cluster/layout.ts";
import { prepareCluster } from "../local-cluster/prepare-cluster.ts";
import { whyNotClean } from "./clean.ts";
import { LentMachine } from "./lent-machine.ts";
import type { Place } from "./place.ts";

const SESSION_MS = 4_000;
const LOOK_MS = 5;
const DAY_MS = 86_400_000;
const ANY_PORT = `${HOST}:0`;
const VERSION = "testing";
/** A PG costs as much to begin with as an object to write, and few objects need few of them. */
const PGS_PER_POOL = 16;

/** Elsewhere an OSD that goes down again and again is kept out for a while; here that is what tests do. */
const SETTINGS = [{ who: "controller", name: "markdown-count-max", text: "1000" }] as const;

interface LocalOsd {
  readonly machine: LentMachine;
  readonly shutdown: Shutdown;
  store: ObjectStore | undefined;
  /** Once it serves. */
  shell: Osd | undefined;
}

export interface Serving {
  readonly address: string;
  readonly user: UserKey;
  readonly zookeeper: string;
}

export class LocalDaemons {
  readonly #place: Place;
  readonly #disks = new Map<OsdId, OsdDisk>();
  readonly #osds = new Map<OsdId, LocalOsd>();
  /** The monitors and the controller, and then the gateway. */
  readonly #others: Shutdown[] = [];
  readonly #failures: unknown[] = [];
  #tree: ZooKeeperClient | undefined;
  #coordinator = "";
  #isStopped = false;

  constructor(place: Place) {
    this.#place = place;
    for (const { id } of place.layout.osds) {
      this.#disks.set(osdId(id), place.diskOf(`osd.${id}`));
    }
  }

  /** Resolves when S3 is served. Each step needs the one before, and waits for it as short as it can. */
  async start(region: string): Promise<Serving> {
    const { layout, key, monitors, listen } = this.#place;
    const running = await Promise.all(
      monitors.map((monitor) =>
        runMonitor({ ...monitor, ...this.#daemon(), clusterKey: this.#place.key }),
      ),
    );
    this.#coordinator = running.map(({ clientAddress }) => clientAddress).join(",");
    await this.#until(() => running.every(({ monitor }) => monitor.whyNotServing === undefined));
    this.#tree = openTree({
      coordinator: this.#coordinator,
      key,
      clock: realClock,
      network: tcpNetwork,
      sessionTimeoutMs: SESSION_MS,
    });
    await this.#tree.connected();
    const user = await prepareCluster(this.#tree, {
      id: layout.id,
      key,
      hostCount: hostCount(layout),
      settings: SETTINGS,
    });
    const place = this.#client();
    const about = { name: "testing", listen: ANY_PORT };
    const { controller } = await runController({ ...this.#daemon(), ...place, ...about });
    await this.#until(() => controller.isLeading);
    await Promise.all(layout.osds.map((osd) => this.#startOsd(osd)));
    await this.#createPools();
    const { address } = await runGateway({
      ...this.#daemon(),
      ...place,
      listen,
      admin: undefined,
      http: undefined,
      domains: [],
      publicUrls: [],
      region,
      dayMs: DAY_MS,
      host: HOST,
    });
    return { address, user, zookeeper: this.#coordinator };
  }

  async startOsd(id: number): Promise<void> {
    const osd = this.#placeOf(id);
    this.#requireRunning();
    assert(!this.#osds.has(osdId(id)), `osd.${id} runs already`);
    await this.#startOsd(osd);
  }

  async killOsd(id: number): Promise<void> {
    this.#placeOf(id);
    const running = this.#osds.get(osdId(id));
    if (running === undefined) return;
    this.#osds.delete(osdId(id));
    await running.machine.cutPower();
    await running.store?.close();
  }

  async waitForClean(timeoutMs: number): Promise<void> {
    const endMs = performance.now() + timeoutMs;
    let why: string | undefined;
    await this.#until(() => {
      why = this.#whyNotClean();
      return why === undefined || performance.now() > endMs;
    });
    if (why === undefined) return;
    throw new ClusterError("TIMEOUT", `the cluster is not clean after ${timeoutMs} ms: ${why}`);
  }

  /** Whoever stands on others ends first. */
  async stop(): Promise<void> {
    this.#isStopped = true;
    const others = this.#others.splice(0);
    const monitors = others.splice(0, this.#place.monitors.length);
    const [controller, gateway] = others;
    const closing = async (shutdown: Shutdown | undefined): Promise<void> => {
      await shutdown?.close().catch((error: unknown) => this.#failures.push(error));
    };
    await closing(gateway);
    const osds = [...this.#osds.values()];
    this.#osds.clear();
    await Promise.all(
      osds.map(async ({ shutdown, machine }) => {
        await closing(shutdown);
        await machine.cutPower();
      }),
    );
    await closing(controller);
    await this.#tree?.close();
    await Promise.all(monitors.map(closing));
    if (this.#failures.length > 0) throw combineErrors(this.#failures, "the cluster had failed");
  }

  async #startOsd({ id, host }: OsdPlace): Promise<void> {
    const disk = this.#disks.get(osdId(id));
    assert(disk !== undefined, `a disk of osd.${id}`);
    const shutdown = new Shutdown(SILENT_LOG);
    const machine = new LentMachine();
    const running: LocalOsd = { machine, shutdown, store: undefined, shell: undefined };
    this.#osds.set(osdId(id), running);
    const starting = runOsd({
      ...this.#client(),
      machine,
      disk: {
        ...disk,
        open: async (identity) => {
          const store = await disk.open(identity);
          // Whoever killed it meanwhile could not close what was not open.
          if (machine.power.aborted) await store.close();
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
      version: VERSION,
      log: SILENT_LOG,
      shutdown,
      fail: (error) => {
        // What was killed may find that out in any way; what must not go on is killed.
        if (this.#osds.get(osdId(id)) !== running) return;
        this.#failures.push(error);
        void this.killOsd(id);
      },
    });
    running.shell = (await unlessKilled(id, machine, starting)).shell;
  }

  #whyNotClean(): string | undefined {
    const running: Osd[] = [];
    for (const [id, { shell }] of this.#osds) {
      if (shell === undefined) return `osd.${id} is starting`;
      running.push(shell);
    }
    const killed = [...this.#disks.keys()].filter((id) => !this.#osds.has(id));
    return whyNotClean({ running, killed });
  }

  async #createPools(): Promise<void> {
    const { key } = this.#place;
    const client = this.#tree;
    assert(client !== undefined, "the tree is there");
    if ((await readRecordedPools(client)) !== undefined) return;
    await withControllerClient({ client, key }, async (controller) => {
      const creating = Object.values(POOLS).map((name) =>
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
      // One that is refused is there already, or the gateway will say why.
      await Promise.all(creating);
    });
  }

  /** Whoever asks too early asks again after a while, which takes longer than to look at what is in this process. */
  async #until(isSo: () => boolean): Promise<void> {
    for (;;) {
      if (this.#failures.length > 0) throw this.#failures[0];
      this.#requireRunning();
      if (isSo()) return;
      await delay(LOOK_MS);
    }
  }

  /** What waited for a cluster that is gone would keep the process. */
  #requireRunning(): void {
    if (this.#isStopped) throw new ClusterError("INTERRUPTED", "the cluster has stopped");
  }

  #client() {
    const { key } = this.#place;
    return { coordinator: this.#coordinator, key, sessionTimeoutMs: SESSION_MS };
  }

  #daemon() {
    const shutdown = new Shutdown(SILENT_LOG);
    this.#others.push(shutdown);
    const fail = (error: unknown): void => void this.#failures.push(error);
    return { shutdown, fail, log: SILENT_LOG, version: VERSION };
  }

  #placeOf(id: number): OsdPlace {
    const { osds } = this.#place.layout;
    const place = osds.find((osd) => osd.id === id);
    if (place !== undefined) return place;
    const known = osds.map((osd) => osd.id).join(", ");
    throw new ClusterError("CONFIG_INVALID", `there is no osd.${id}; there are ${known}`);
  }
}

/** What a killed daemon waits for never comes, which nobody else should have to wait for. */
async function unlessKilled<T>(
  id: number,
  { power }: LentMachine,
  starting: Promise<T>,
): Promise<T> {
  return await new Promise<T>((resolve, reject) => {
    power.addEventListener("abort", () => {
      reject(new ClusterError("INTERRUPTED", `osd.${id} was killed while it started`));
    });
    starting.then(resolve, reject);
  });
}
