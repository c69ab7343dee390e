/** OSDs and clients in this process, with a real controller and a toy server for the tree, over loopback. */
import { randomBytes } from "node:crypto";
import type { OsdId } from "../../../cluster/base/ids.ts";
import { type PoolId, peerName, poolId } from "../../../cluster/base/ids.ts";
import { SILENT_LOG } from "../../../cluster/base/log.ts";
import { ClusterClient } from "../../../cluster/client/cluster-client.ts";
import { loadConfig } from "../../../cluster/config/config.ts";
import { openTree } from "../../../cluster/coordination/identity.ts";
import { isInState } from "../../../cluster/map/pg-state.ts";
import { controllerRegistry } from "../../../cluster/message/controller.ts";
import { clientRegistry } from "../../../cluster/message/osd-op.ts";
import { type EarlyMessenger, earlyMessenger } from "../../../cluster/net/early-messenger.ts";
import type { Messenger } from "../../../cluster/net/messenger.ts";
import { tcpNetwork } from "../../../cluster/net/tcp.ts";
import { realClock } from "../../../cluster/runtime/real-clock.ts";
import type { Registry } from "../../../cluster/wire/registry.ts";
import type { ZooKeeperClient } from "../../../cluster/zookeeper/client/client.ts";
import { Osd, type OsdOptions } from "../../../osd/daemon/osd.ts";
import { osdConfig } from "../../../osd/daemon/osd-config.ts";
import { statOfPg } from "../../../osd/daemon/pg-statistics.ts";
import { osdRegistry } from "../../../osd/message/peer-messages.ts";
import type { ObjectStore } from "../../../osd/store/object-store.ts";
import { KelpCluster } from "../../cli/kelp-cluster.ts";
import { uuidOf } from "../../support/uuid-of.ts";
import { createMemoryObjectStore } from "../store/memory-object-store.ts";

interface Running {
  readonly osd: Osd;
  readonly messengers: readonly Pick<Messenger<never>, "close">[];
  readonly client: ZooKeeperClient;
}

const fail = (error: unknown): never => {
  throw error;
};

export class OsdWorld {
  readonly cluster: KelpCluster;
  readonly osds = new Map<OsdId, Running>();
  readonly stores = new Map<OsdId, ObjectStore>();
  readonly #closing: (() => Promise<void>)[] = [];

  private constructor(cluster: KelpCluster) {
    this.cluster = cluster;
  }

  static async start(): Promise<OsdWorld> {
    return new OsdWorld(await KelpCluster.start());
  }

  async startOsd(id: OsdId, different: Partial<OsdOptions> = {}): Promise<void> {
    const uuid = uuidOf(id);
    await this.cluster.out("osd", "new", uuid, "--id", `${id}`);
    const store = this.stores.get(id) ?? (await createMemoryObjectStore());
    this.stores.set(id, store);
    const client = this.#tree();
    const heartbeats = this.#connections(`osd.${id}`, controllerRegistry);
    const data = this.#connections(`osd.${id}`, osdRegistry);
    const osd = await Osd.start({
      osd: id,
      uuid,
      nonce: randomBytes(4).readUInt32LE() + 1,
      host: `h${id}`,
      deviceClass: "",
      version: "0.1.0",
      address: await data.messenger.listen("127.0.0.1:0"),
      heartbeatAddress: await heartbeats.messenger.listen("127.0.0.1:0"),
      store,
      client,
      clock: realClock,
      log: SILENT_LOG,
      network: tcpNetwork,
      attachHeartbeats: heartbeats.attach,
      attach: data.attach,
      settings: loadConfig(osdConfig, {}).values,
      fail,
      ...different,
    });
    this.osds.set(id, { osd, messengers: [data.messenger, heartbeats.messenger], client });
  }

  async stopOsd(id: OsdId): Promise<void> {
    const running = this.osds.get(id);
    this.osds.delete(id);
    await running?.osd.close();
    for (const messenger of running?.messengers ?? []) await messenger.close(0);
    await running?.client.close();
  }

  async createPool(name: string, pgNum: number, size = 3): Promise<PoolId> {
    const made = await this.cluster.json("pool", "create", name, `${pgNum}`, "--size", `${size}`);
    return poolId(made.found.pool);
  }

  async client(): Promise<ClusterClient> {
    const tree = this.#tree();
    const name = `client.${randomBytes(4).toString("hex")}`;
    const { messenger, attach } = this.#connections(name, clientRegistry);
    const place = { client: tree, clock: realClock, log: SILENT_LOG };
    const client = new ClusterClient({ ...place, attach, onFailure: fail });
    await client.ready();
    this.#closing.push(async () => {
      await client.close();
      await messenger.close(0);
      await tree.close();
    });
    return client;
  }

  /** Whether every PG of the pool has a leader that says that it is active and clean. */
  isClean(pool: PoolId, pgNum: number): boolean {
    let clean = 0;
    for (const { osd } of this.osds.values()) {
      for (const { copy, leader } of osd.pgs) {
        if (copy.pg.pool !== pool || leader === undefined) continue;
        const { state } = statOfPg({ copy, leader, isCreating: false });
        if (isInState(state, "active") && isInState(state, "clean")) clean += 1;
      }
    }
    return clean === pgNum;
  }

  async stop(): Promise<void> {
    for (const close of this.#closing) await close();
    for (const id of [...this.osds.keys()]) await this.stopOsd(id);
    await this.cluster.stop();
  }

  #tree(): ZooKeeperClient {
    return openTree({
      coordinator: this.cluster.kelp.address,
      key: this.cluster.key,
      clock: realClock,
      network: tcpNetwork,
    });
  }

  #connections<Message>(name: string, registry: Registry<Message>): EarlyMessenger<Message> {
    const { key: clusterKey } = this.cluster;
    return earlyMessenger({ name: peerName(name), clusterKey, registry, log: SILENT_LOG, fail });
  }
}
