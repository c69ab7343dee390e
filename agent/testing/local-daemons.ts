/** The cluster of `kelp-storage/testing`: an in-process cluster on the real machine, with a gateway. */
import { setTimeout as delay } from "node:timers/promises";
import { yieldTurn } from "../../cluster/base/clock.ts";
import { ClusterError, combineErrors, configError } from "../../cluster/base/error.ts";
import { type OsdId, osdId } from "../../cluster/base/ids.ts";
import { DAY_MS } from "../../cluster/base/units.ts";
import { Latch } from "../../cluster/base/waiters.ts";
import { withControllerClient } from "../../cluster/coordination/client-messenger.ts";
import { openCoordinator } from "../../cluster/coordination/identity.ts";
import { GATEWAY_POOL_NAMES } from "../../cluster/map/pool-info.ts";
import { createSharedMachine } from "../../cluster/runtime/real-machine.ts";
import type { ZooKeeperClient } from "../../cluster/zookeeper/client/client.ts";
import { type RunningGateway, runGateway } from "../../gateway/daemon/gateway-process.ts";
import { readRecordedPools } from "../../gateway/store/pools.ts";
import type { UserKey } from "../../gateway/users/user.ts";
import type { KeyHolder } from "../../gateway/users/user-directory.ts";
import type { Osd } from "../../osd/daemon/osd.ts";
import type { StartedOsd } from "../../osd/daemon/start-osd.ts";
import { SESSION_MS } from "../layout/daemons.ts";
import { LOOPBACK, osdsOf } from "../layout/layout.ts";
import { bootstrapCluster } from "../local/bootstrap.ts";
import {
  InProcessCluster,
  type InProcessDaemon,
  type RunContext,
  type Starter,
} from "./in-process-cluster.ts";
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
  const newestEpoch = running.reduce((epoch, { map }) => Math.max(epoch, map.epoch), 0);
  let cleanCount = 0;
  for (const { isUp, map, pgs } of running) {
    if (map.epoch < newestEpoch || !isUp) return "not all OSDs are up in the latest map";
    const stillUp = killed.find((osd) => map.osds.get(osd)?.up === true);
    if (stillUp !== undefined) return `osd.${stillUp} is not marked down yet`;
    // Only a PG's primary has this state, so each PG counts once. The state is recreated for each
    // interval, so `isClean` is never left over from an earlier one.
    for (const { primary: primaryState } of pgs)
      if (primaryState?.isClean === true) cleanCount += 1;
  }
  const [firstOsd] = running;
  if (firstOsd === undefined) return "no OSD is running";
  // The loop has checked that all maps have the same epoch, so any of them gives the PG count.
  let pgCount = 0;
  for (const { pgNum } of firstOsd.map.pools.values()) pgCount += pgNum;
  if (cleanCount === pgCount) return undefined;
  const killedNote = killed.length === 0 ? "" : `; killed: ${killed.join(", ")}`;
  return `${pgCount - cleanCount} of ${pgCount} PGs are not clean${killedNote}`;
}

const POLL_INTERVAL_MS = 5;
/**
 * PGs per pool. A small number keeps startup fast: creating a PG costs about as much as writing an
 * object.
 */
const PGS_PER_POOL = 16;

/** Effectively disables flap damping, because tests restart OSDs repeatedly. */
const SETTINGS = [{ who: "controller", name: "markdown-count-max", text: "1000" }] as const;

export interface OpeningGateway extends Pick<RunningGateway, "gateway" | "server"> {
  /** The default user with its key. */
  readonly user: KeyHolder;
}

interface StartOptions {
  readonly key?: UserKey | undefined;
  /** Runs before the S3 port opens. */
  readonly prepare?: (opening: OpeningGateway) => Promise<void>;
}

export class LocalDaemons {
  readonly #storage: ClusterStorage;
  readonly #machine = createSharedMachine();
  readonly #cluster: InProcessCluster;
  readonly #osds = new Map<OsdId, InProcessDaemon<StartedOsd>>();
  readonly #failures: unknown[] = [];
  readonly #failed = new Latch();
  #isStopped = false;

  constructor(storage: ClusterStorage) {
    this.#storage = storage;
    this.#cluster = new InProcessCluster({
      keyring: storage.keyring,
      sessionTimeoutMs: SESSION_MS,
      host: LOOPBACK,
      machineOf: () => this.#machine,
      onFailure: this.#recordFailure,
    });
  }

  /** Starts the daemons in dependency order and resolves when the gateway is listening. */
  async start(region: string, { key, prepare }: StartOptions = {}) {
    const { layout, keyring, monitors, listen, diskOf } = this.#storage;
    const cluster = this.#cluster;
    for (const { config, starter } of monitors)
      cluster.addMonitor(`mon.${config.member.id}`, this.#withoutKillOnFailure(starter));
    await this.#unlessFailed(cluster.start());

    const client = await this.#unlessFailed(cluster.addService("client", connect).start());
    const user = await bootstrapCluster(client, {
      id: layout.cluster,
      keyring,
      random: this.#machine,
      isLocal: true,
      settings: SETTINGS,
      key,
    });

    cluster.addController("testing");
    for (const { id, host } of osdsOf(layout)) {
      const disk = diskOf(`osd.${id}`);
      const daemon = cluster.addOsd(osdId(id), () => ({ disk, host }));
      this.#osds.set(osdId(id), daemon);
    }
    await this.#unlessFailed(cluster.start());
    await this.#unlessFailed(this.#createPools(client));

    const startGateway = this.#withoutKillOnFailure((context) =>
      runGateway({
        ...context,
        listen,
        http: undefined,
        domains: [],
        publicUrls: [],
        region,
        dayMs: DAY_MS,
        host: LOOPBACK,
        prepare: async (gateway, server) => await prepare?.({ gateway, server, user }),
      }),
    );
    const starting = cluster.addService("gateway", startGateway).start();
    return { ...(await this.#unlessFailed(starting)), user, zookeeper: cluster.coordinator };
  }

  async startKilledOsds(): Promise<void> {
    await Promise.all(this.#listKilledOsds().map((id) => this.startOsd(id)));
  }

  async startOsd(id: number): Promise<void> {
    const osd = this.#requireOsd(id);
    this.#requireRunning();
    await osd.start();
  }

  async killOsd(id: number): Promise<void> {
    await this.#requireOsd(id).kill();
  }

  async waitForClean(timeoutMs: number): Promise<void> {
    const deadlineMs = performance.now() + timeoutMs;
    for (;;) {
      if (this.#failures.length > 0) throw this.#failures[0];
      this.#requireRunning();
      const why = this.#whyNotClean();
      if (why === undefined) return;
      if (performance.now() > deadlineMs)
        throw new ClusterError("TIMEOUT", `the cluster is not clean after ${timeoutMs} ms: ${why}`);
      await delay(POLL_INTERVAL_MS);
    }
  }

  /** Stops the daemons in reverse dependency order. Throws if any of them failed. */
  async stop(): Promise<void> {
    this.#isStopped = true;
    await this.#cluster.stop();
    // Node releases a closed port's handle at the end of an event loop turn, so let a whole turn pass.
    await yieldTurn(this.#machine.clock);
    await yieldTurn(this.#machine.clock);
    if (this.#failures.length > 0) throw combineErrors(this.#failures, "the cluster failed");
  }

  readonly #recordFailure = (error: unknown): void => {
    this.#failures.push(error);
    this.#failed.release();
  };

  /**
   * Leaves a daemon running after a fatal error, until `stop` closes it. A kill would leak the
   * gateway's HTTP server or a monitor's LevelDB store, which are not part of the machine.
   */
  #withoutKillOnFailure<Started>(starter: Starter<Started>): Starter<Started> {
    return (context) => starter({ ...context, fail: this.#recordFailure });
  }

  /**
   * Waits for `starting`, but rejects with the cluster's first fatal error, because the start may
   * be waiting for the failed daemon.
   */
  #unlessFailed<T>(starting: Promise<T>): Promise<T> {
    const failed = this.#failed.released.then(() => Promise.reject(this.#failures[0]));
    return Promise.race([failed, starting]);
  }

  #whyNotClean(): string | undefined {
    const running: Osd[] = [];
    for (const { name, isRunning, started } of this.#osds.values()) {
      if (!isRunning) continue;
      if (started === undefined) return `${name} is starting`;
      running.push(started.daemon);
    }
    return whyNotClean({ running, killed: this.#listKilledOsds() });
  }

  #listKilledOsds(): OsdId[] {
    return [...this.#osds].filter(([, osd]) => !osd.isRunning).map(([id]) => id);
  }

  /** Creates the gateway's pools with few PGs, unless a gateway has already recorded its pools. */
  async #createPools(client: ZooKeeperClient): Promise<void> {
    const { keyring } = this.#storage;
    if ((await readRecordedPools(client)) !== undefined) return;
    await withControllerClient({ machine: this.#machine, client, keyring }, async (controller) => {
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
      // A refusal by the controller is a response, not an exception, and is ignored: either the
      // pool exists, or the gateway reports the problem.
      await Promise.all(creating);
    });
  }

  /**
   * Throws if the cluster has stopped. A wait on a stopped cluster would keep the process alive.
   */
  #requireRunning(): void {
    if (this.#isStopped) throw new ClusterError("INTERRUPTED", "the cluster has stopped");
  }

  #requireOsd(id: number): InProcessDaemon<StartedOsd> {
    const osd = this.#osds.get(id as OsdId);
    if (osd !== undefined) return osd;
    throw configError(`osd.${id} does not exist; OSDs: ${[...this.#osds.keys()].join(", ")}`);
  }
}

async function connect({ machine, shutdown, ...session }: RunContext): Promise<ZooKeeperClient> {
  const client = openCoordinator({ ...session, ...machine });
  shutdown.register({ name: "session", phase: "close stores", close: () => client.close() });
  await client.connected();
  return client;
}
