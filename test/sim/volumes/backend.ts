/** The cluster under simulated volume servers and operators. */
import { BlockConnection } from "../../../block/connect/connect.ts";
import { BLOCK_SERVICE } from "../../../block/volume/environment.ts";
import type { Volumes } from "../../../block/volume/volumes.ts";
import type { ClusterClient } from "../../../client/cluster-client.ts";
import type { Service } from "../../../client/service.ts";
import {
  ServiceConnection,
  type ConnectionOptions as ServiceOptions,
} from "../../../client/service-connection.ts";
import { findPool } from "../../../client/service-pools.ts";
import { type PeerName, type PoolId, peerName } from "../../../cluster/base/ids.ts";
import type { Log } from "../../../cluster/base/log.ts";
import { controllerRegistry } from "../../../cluster/message/controller.ts";
import { monitorName } from "../../../monitor/daemon/monitor.ts";
import {
  CONTROLLER,
  type OsdNode,
  SINGLE_MONITOR,
  startSingleMonitorCluster,
} from "../cluster/daemons.ts";
import { createPools } from "../cluster/operator.ts";
import { type OsdFault, OsdNemesis } from "../cluster/osd-nemesis.ts";
import { connectZooKeeper, createMessenger, poolCreateCommand } from "../controller/daemons.ts";
import { machineOf, type SimEnv, type SimNode, sleep } from "../engine/process.ts";
import type { Simulation } from "../engine/simulation.ts";
import type { SimStreamNetwork } from "../engine/stream-network.ts";

const OSD_FAULTS: readonly OsdFault[] = ["osdPartition", "outage", "staggeredCrash", "isolation"];
const PG_COUNT = 8;
const RETRY_MS = 300;

export type ClusterOptions = NonNullable<Parameters<typeof startSingleMonitorCluster>[2]>;

export interface Connection {
  readonly volumes: Volumes;
  readonly client: Pick<ClusterClient, "operate" | "list" | "waitForEpoch">;
  readonly pool: PoolId;
}

export interface ConnectionOptions {
  readonly log: Log;
  readonly newId: () => string;
}

export interface Backend {
  /** Connects one incarnation of a process to the cluster. */
  open(env: SimEnv<never>, options: ConnectionOptions): Promise<Connection>;
  /** Starts injecting the faults that are specific to this backend. */
  startFaults(clients: readonly SimNode[]): void;
  /** Ends the faults that the generic nemesis does not know of. */
  heal(): void;
}

export async function waitForCatalog(client: ClusterClient, service: Service): Promise<void> {
  while (findPool(service, client.map) === undefined) await client.nextMap();
}

/** A monitor, a controller and OSDs, reached through the production `BlockConnection`. */
export class FullCluster implements Backend {
  readonly osds: ReadonlyMap<OsdNode, SimNode>;
  readonly controller: SimNode;
  readonly streams: SimStreamNetwork;
  /** Runs before a process sends its request to blocklist a lock holder. */
  beforeBlocklist: (() => Promise<void>) | undefined;
  readonly #simulation: Simulation;

  constructor(
    simulation: Simulation,
    streams: SimStreamNetwork,
    options: ClusterOptions & { readonly service?: Service } = {},
  ) {
    this.#simulation = simulation;
    this.streams = streams;
    const { osds, controller } = startSingleMonitorCluster(simulation, streams, options);
    this.osds = osds;
    this.controller = controller;
    const { service = BLOCK_SERVICE } = options;
    let idCount = 0;
    const newId = () => `setup${idCount++}`;
    const boot = async (env: SimEnv<never>): Promise<void> => {
      const pool = { ...poolCreateCommand(service.poolName, PG_COUNT), application: "" };
      await createPools(env, SINGLE_MONITOR, [pool]);
      const connection = new ServiceConnection(
        service,
        this.prepareConnection(env, { log: env.log, newId }),
      );
      // The creation of the catalog fails while faults keep the OSDs full or unreachable.
      while (!(await connection.ensurePools(env.name).catch(() => undefined)))
        await sleep(env, RETRY_MS);
      await connection.close();
    };
    simulation.process<never>({ name: peerName("client.setup"), streams, boot });
  }

  async open(env: SimEnv<never>, options: ConnectionOptions): Promise<Connection> {
    const { volumes, client } = new BlockConnection(this.prepareConnection(env, options));
    await waitForCatalog(client, BLOCK_SERVICE);
    return { volumes, client, pool: volumes.catalog.requirePool() };
  }

  prepareConnection(env: SimEnv<never>, { log, newId }: ConnectionOptions): ServiceOptions {
    return {
      zookeeper: connectZooKeeper(env, SINGLE_MONITOR),
      log,
      label: env.name,
      fail: env.exit,
      io: {
        clock: env.clock,
        newId,
        randomBytes: machineOf(env).randomBytes,
        createTransport: (name, { registry, handler }) => {
          const messenger = createMessenger(env, { registry, handler, name });
          if ((registry as unknown) !== controllerRegistry) return messenger;
          const request = messenger.request.bind(messenger);
          messenger.request = async (...parameters) => {
            await this.beforeBlocklist?.();
            return await request(...parameters);
          };
          return messenger;
        },
      },
    };
  }

  startFaults(clients: readonly SimNode[]): void {
    const simulation = this.#simulation;
    const kinds = OSD_FAULTS.filter((kind) => simulation.choose(kind, 0, 1) === 1);
    new OsdNemesis({
      simulation,
      streams: this.streams,
      kinds: simulation.hasFault("full-disk") ? [...kinds, "full"] : kinds,
      processes: this.osds,
      clients: clients.map(({ name }): PeerName => name),
      coordinators: [monitorName(1), CONTROLLER],
    }).start();
  }

  heal(): void {
    for (const osdNode of this.osds.keys()) osdNode.usedRatio = 0;
  }
}
