/** In-process OSDs and clients over loopback TCP, with a real controller and a fake coordinator. */

import { randomBytes } from "node:crypto";
import { ClusterClient } from "../../../client/cluster-client.ts";
import type { OsdId } from "../../../cluster/base/ids.ts";
import { type PoolId, peerName, poolId } from "../../../cluster/base/ids.ts";
import { SILENT_LOG } from "../../../cluster/base/log.ts";
import { loadConfig } from "../../../cluster/config/config.ts";
import { openCoordinator } from "../../../cluster/coordination/identity.ts";
import { isInState } from "../../../cluster/map/pg-state.ts";
import { controllerRegistry } from "../../../cluster/message/controller.ts";
import { clientRegistry } from "../../../cluster/message/osd-op.ts";
import type { Messenger } from "../../../cluster/net/messenger.ts";
import { tcpNetwork } from "../../../cluster/net/tcp.ts";
import {
  createDeferredMessenger,
  type DeferredMessenger,
} from "../../../cluster/runtime/deferred-messenger.ts";
import { realClock } from "../../../cluster/runtime/real-clock.ts";
import { REAL_MACHINE } from "../../../cluster/runtime/real-machine.ts";
import type { Registry } from "../../../cluster/wire/registry.ts";
import type { ZooKeeperClient } from "../../../cluster/zookeeper/client/client.ts";
import { osdConfig } from "../../../osd/config/osd-config.ts";
import { OBJECT_CLASSES } from "../../../osd/daemon/object-classes.ts";
import { Osd, type OsdOptions } from "../../../osd/daemon/osd.ts";
import { buildPgStat } from "../../../osd/daemon/pg-status.ts";
import { osdRegistry } from "../../../osd/pg/message/peer-messages.ts";
import type { ObjectStore } from "../../../osd/store/object-store.ts";
import { KelpCluster } from "../../cli/kelp-cluster.ts";
import { uuidOf } from "../../harness/uuid-of.ts";
import { createMemoryObjectStore } from "../store/memory-object-store.ts";

interface RunningOsd {
  readonly osd: Osd;
  readonly messengers: readonly Pick<Messenger<never>, "close">[];
  readonly client: ZooKeeperClient;
}

const fail = (error: unknown): never => {
  throw error;
};

export class OsdFixture {
  readonly cluster: KelpCluster;
  readonly osds = new Map<OsdId, RunningOsd>();
  readonly stores = new Map<OsdId, ObjectStore>();
  readonly #closing: (() => Promise<void>)[] = [];

  private constructor(cluster: KelpCluster) {
    this.cluster = cluster;
  }

  static async start(): Promise<OsdFixture> {
    return new OsdFixture(await KelpCluster.start());
  }

  async startOsd(id: OsdId, overrides: Partial<OsdOptions> = {}): Promise<void> {
    const uuid = uuidOf(id);
    await this.cluster.allocateOsd(id, uuid);
    const store = this.stores.get(id) ?? (await createMemoryObjectStore());
    this.stores.set(id, store);
    const client = this.#openCoordinator();
    const heartbeats = this.#createMessenger(`osd.${id}`, controllerRegistry);
    const data = this.#createMessenger(`osd.${id}`, osdRegistry);
    const osd = await Osd.start({
      classes: OBJECT_CLASSES,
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
      ...overrides,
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
    const flags = ["--size", `${size}`];
    const created = await this.cluster.json("pool", "create", name, `${pgNum}`, ...flags);
    return poolId(created.found.pool);
  }

  async client(): Promise<ClusterClient> {
    const coordinator = this.#openCoordinator();
    const name = `client.${randomBytes(4).toString("hex")}`;
    const { messenger, attach } = this.#createMessenger(name, clientRegistry);
    const common = { client: coordinator, clock: realClock, log: SILENT_LOG };
    const client = new ClusterClient({ ...common, attach, onFailure: fail });
    await client.ready();
    this.#closing.push(async () => {
      await client.close();
      await messenger.close(0);
      await coordinator.close();
    });
    return client;
  }

  /** Whether the primary of every PG in the pool reports active+clean. */
  isClean(pool: PoolId, pgNum: number): boolean {
    let clean = 0;
    for (const { osd } of this.osds.values()) {
      for (const { local, primary } of osd.pgs) {
        if (local.pg.pool !== pool || primary === undefined) continue;
        const { state } = buildPgStat({ local, primary, isCreating: false });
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

  #openCoordinator(): ZooKeeperClient {
    return openCoordinator({
      randomBytes: REAL_MACHINE.randomBytes,
      coordinator: this.cluster.coordinator.address,
      keyring: this.cluster.keyring,
      clock: realClock,
      network: tcpNetwork,
    });
  }

  #createMessenger<Message>(name: string, registry: Registry<Message>): DeferredMessenger<Message> {
    const { keyring } = this.cluster;
    return createDeferredMessenger({
      machine: REAL_MACHINE,
      name: peerName(name),
      keyring,
      registry,
      log: SILENT_LOG,
      fail,
    });
  }
}
