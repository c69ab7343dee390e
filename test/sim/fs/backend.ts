/** Connects simulated NFS servers to the clusters of the volume scenarios. */
import { epoch } from "../../../cluster/base/ids.ts";
import { randomBytes, randomChance } from "../../../cluster/base/prng.ts";
import { type FileSystemEnvironment, FS_SERVICE } from "../../../fs/catalog/environment.ts";
import { FileSystemConnection } from "../../../fs/connect/connect.ts";
import { CatalogExports } from "../../../fs/server/export-table.ts";
import { GroupMember } from "../../../fs/server/group-member.ts";
import type { ServerContext } from "../../../fs/server/tenure.ts";
import { DATA_POOL } from "../../gateway/store/fake-cluster.ts";
import { FULL_RATIO } from "../cluster/osd-nemesis.ts";
import { type SimEnv, type SimNode, sleep } from "../engine/process.ts";
import type { Simulation } from "../engine/simulation.ts";
import type { SimStreamNetwork } from "../engine/stream-network.ts";
import {
  type Backend,
  type ClusterOptions,
  FullCluster,
  waitForCatalog,
} from "../volumes/backend.ts";
import { MemoryBackend } from "../volumes/memory-backend.ts";

const HEARTBEAT_MS = 200;
/** Much shorter than a lease, so that a successor starts while its predecessor still serves. */
const SESSION_TIMEOUT_MS = 500;
const FALSE_EXPIRY_MS_MEAN = 40_000;

export type Member = Pick<GroupMember, "exports" | "stop">;

export interface Connection {
  readonly environment: FileSystemEnvironment;
  /** Starts a server, which becomes active if it wins its group's election. */
  join(context: Omit<ServerContext, "confirmLeadership">): Member;
}

export interface FileBackend extends Omit<Backend, "open"> {
  connect(env: SimEnv<never>, newId: () => string): Promise<Connection>;
  /** Leaves no room for data, until the next `heal`. */
  fill(): void;
}

/** Runs the production connection and election. */
export class FullFileCluster extends FullCluster implements FileBackend {
  constructor(simulation: Simulation, streams: SimStreamNetwork, options?: ClusterOptions) {
    super(simulation, streams, { ...options, service: FS_SERVICE });
  }

  async connect(env: SimEnv<never>, newId: () => string): Promise<Connection> {
    const options = this.prepareConnection(env, { log: env.log, newId });
    const { client, environment } = new FileSystemConnection(options);
    await waitForCatalog(client, FS_SERVICE);
    const listen = async () => ({ close: async () => {} });
    return {
      environment,
      join: (context) => new GroupMember({ ...options, ...context, endpoint: env.name, listen }),
    };
  }

  fill(): void {
    for (const osd of this.osds.keys()) osd.usedRatio = FULL_RATIO;
  }
}

/** This backend's election never notifies a deposed leader, so that only tenures provide safety. */
export class MemoryFileCluster extends MemoryBackend implements FileBackend {
  /** The process that leads, and the time of its last heartbeat. */
  leader: { readonly name: string; readonly seenAtMs: number } | undefined;
  readonly #simulation: Simulation;

  constructor(simulation: Simulation) {
    super(simulation);
    this.#simulation = simulation;
  }

  async connect(env: SimEnv<never>, newId: () => string): Promise<Connection> {
    const environment: FileSystemEnvironment = {
      ...this.openFencing(env, { log: env.log, newId }),
      randomBytes: (size) => randomBytes(env.prng, size),
      listDisconnectedOsds: () => [],
      canConnect: async () => true,
      canReachCluster: async () => true,
      syncMap: async () => epoch(0),
      ensurePools: async () => DATA_POOL,
      listPools: () => [DATA_POOL],
      isErasureCoded: () => false,
      describePool: () => ({ rawFactor: 3, nearlyFullOsds: [] }),
      isRecovering: async () => false,
      isPoolDeleted: () => false,
      inodeGeneration: 7,
      isPoolFull: () => this.isOmapFull,
      readFreeBytes: async () => undefined,
    };
    return { environment, join: (context) => this.#join(env, context) };
  }

  fill(): void {
    this.setFull({ data: true, omap: randomChance(this.#simulation.prng, 0.5) });
  }

  override startFaults(servers: readonly SimNode[]): void {
    super.startFaults(servers);
    this.#simulation.repeatFault(FALSE_EXPIRY_MS_MEAN, () => {
      this.leader = undefined;
    });
  }

  #join(env: SimEnv<never>, context: Omit<ServerContext, "confirmLeadership">): Member {
    const { name, clock } = env;
    const heartbeat = (): void => {
      const { nowMs } = this.#simulation.scheduler;
      const isVacant =
        this.leader === undefined || nowMs > this.leader.seenAtMs + SESSION_TIMEOUT_MS;
      if (isVacant || this.leader?.name === name) this.leader = { name, seenAtMs: nowMs };
      timer = clock.after(HEARTBEAT_MS, heartbeat);
    };
    let timer = clock.after(0, heartbeat);
    const confirmLeadership = async (signal: AbortSignal): Promise<void> => {
      while (this.leader?.name !== name && !signal.aborted) await sleep(env, HEARTBEAT_MS);
    };
    const exports = new CatalogExports({ ...context, confirmLeadership });
    exports.start(env.exit);
    return { exports, stop: () => exports.release().then(() => timer.cancel()) };
  }
}
