/** Cluster clients and fake OSDs on a simulated network, with a map published through ZooKeeper. */
import { osdId, type PoolId, peerName, poolId } from "../../../cluster/base/ids.ts";
import { createPrng } from "../../../cluster/base/prng.ts";
import { ClusterClient } from "../../../cluster/client/cluster-client.ts";
import type { OsdMap } from "../../../cluster/map/osd-map.ts";
import { type ClientMessage, clientRegistry } from "../../../cluster/message/osd-op.ts";
import { NO_NETWORK_FAULTS } from "../../sim/engine/channel.ts";
import { SimNetwork } from "../../sim/engine/network.ts";
import { type Controller, MapFixture, publicationOf } from "../coordination/map-fixture.ts";
import { buildOsdMap } from "../map/osd-map-fixture.ts";
import { FakeCluster, handlerOf, withOsdUp } from "./fake-osds.ts";

export const POOL: PoolId = poolId(1);
const OSD_COUNT = 3;
const FIRST = buildOsdMap(
  { racks: 1, hosts: OSD_COUNT, osds: 1 },
  { pools: [{ pgNum: 8 }, { pgNum: 8 }] },
);

export class ClientFixture {
  readonly tree: MapFixture;
  readonly network: SimNetwork<ClientMessage>;
  readonly failures: unknown[] = [];
  readonly #controller: Controller;
  #osds: FakeCluster | undefined;
  #clientCount = 0;

  private constructor(tree: MapFixture, controller: Controller) {
    this.tree = tree;
    this.#controller = controller;
    this.network = new SimNetwork({
      scheduler: tree.scheduler,
      prng: createPrng(3),
      registry: clientRegistry,
      trace: { record: () => {} },
      faults: NO_NETWORK_FAULTS,
    });
  }

  static async start({ withMap = true } = {}): Promise<ClientFixture> {
    const tree = await MapFixture.start();
    const fixture = new ClientFixture(tree, await tree.controller());
    if (withMap) await fixture.publishFirst();
    return fixture;
  }

  get osds(): FakeCluster {
    if (this.#osds === undefined) throw new Error("no map has been published");
    return this.#osds;
  }

  get map(): OsdMap {
    return this.#controller.map;
  }

  client(): ClusterClient {
    this.#clientCount += 1;
    const name = peerName(`client.${this.#clientCount}`);
    return new ClusterClient({
      client: this.tree.connect(),
      clock: this.tree.clock,
      log: this.tree.log,
      attach: (handler) => this.network.attach(name, handler, this.tree.clock),
      onFailure: (error) => this.failures.push(error),
    });
  }

  async publishFirst(): Promise<void> {
    await this.publish(({ epoch, digest }) => ({ ...FIRST, epoch, digest }));
  }

  /** Publishes a map. OSDs get it immediately, and clients through their watch. */
  async publish(edit: (map: OsdMap) => OsdMap): Promise<void> {
    const publication = publicationOf(this.map, edit(this.map), "a test");
    await this.tree.until(this.#controller.publisher.publish(publication));
    this.#controller.map = publication.map;
    if (this.#osds === undefined) {
      this.#osds = new FakeCluster(publication.map);
      for (const { osd } of this.#osds.osds.values()) this.startOsd(osd);
    }
    this.#osds.add(publication.map);
    for (const osd of this.#osds.osds.values()) osd.advanceTo(publication.map.epoch);
  }

  startOsd(id: number): void {
    const osd = this.osds.osds.get(osdId(id));
    if (osd === undefined) throw new Error(`osd.${id} does not exist`);
    this.network.attach(peerName(`osd.${id}`), handlerOf(osd), this.tree.clock);
  }

  /** Kills an OSD and marks it down a second later. */
  async kill(id: number): Promise<void> {
    this.network.detach(peerName(`osd.${id}`));
    await this.tree.advanceClock(1_000);
    await this.publish((map) => withOsdUp(map, id, false));
  }

  until<T>(promise: Promise<T>, limitMs?: number): Promise<T> {
    return this.tree.until(promise, limitMs);
  }
}
