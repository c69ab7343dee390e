/** Fixture for `kelp object`: a controller and fake OSDs that listen on real sockets. */
import { randomBytes } from "node:crypto";
import { assertDefined } from "../../../../cluster/base/assert.ts";
import { osdId, peerName } from "../../../../cluster/base/ids.ts";
import { SILENT_LOG } from "../../../../cluster/base/log.ts";
import { createPrng } from "../../../../cluster/base/prng.ts";
import { readClusterKey } from "../../../../cluster/coordination/key-file.ts";
import { MapSubscription } from "../../../../cluster/coordination/map-subscription.ts";
import { registerDaemon } from "../../../../cluster/coordination/registration.ts";
import { type ClientMessage, clientRegistry } from "../../../../cluster/message/osd-op.ts";
import { Messenger } from "../../../../cluster/net/messenger.ts";
import { tcpNetwork } from "../../../../cluster/net/tcp.ts";
import { realClock } from "../../../../cluster/runtime/real-clock.ts";
import { SUPPORTED_PROTOCOL } from "../../../../cluster/wire/handshake.ts";
import type { Registration } from "../../../../cluster/zookeeper/recipe/service-registry.ts";
import { FakeCluster, handlerOf } from "../../../cluster/client/fake-osds.ts";
import { uuidOf } from "../../../support/uuid-of.ts";
import { KelpCluster } from "../../kelp-cluster.ts";

const GIB = 2 ** 30;

function fail(error: unknown): never {
  throw error;
}

export class ObjectCluster {
  readonly kelp: KelpCluster;
  readonly osds: FakeCluster;
  readonly #subscription: MapSubscription;
  readonly #messengers: Messenger<ClientMessage>[] = [];
  readonly #registrations: Registration[] = [];

  private constructor(kelp: KelpCluster) {
    this.kelp = kelp;
    this.osds = new FakeCluster(kelp.map);
    this.#subscription = new MapSubscription({
      client: kelp.client,
      log: SILENT_LOG,
      known: kelp.map,
      onMap: (map) => {
        this.osds.add(map);
        for (const osd of this.osds.osds.values()) osd.advanceTo(map.epoch);
      },
      onFailure: fail,
    });
  }

  static async start(osdCount: number): Promise<ObjectCluster> {
    const kelp = await KelpCluster.start();
    for (let osd = 0; osd < osdCount; osd++) {
      await kelp.out("osd", "new", uuidOf(osd), "--id", String(osd));
    }
    const cluster = new ObjectCluster(kelp);
    for (let osd = 0; osd < osdCount; osd++) await cluster.#boot(osd);
    return cluster;
  }

  async stop(): Promise<void> {
    await this.#subscription.stop();
    for (const registration of this.#registrations) await registration.stop();
    for (const messenger of this.#messengers) await messenger.close(0);
    await this.kelp.stop();
  }

  async #boot(id: number): Promise<void> {
    const { kelp, osds } = this;
    const osd = osdId(id);
    const fakeOsd = assertDefined(osds.osds.get(osd), `the fake osd.${id}`);
    const messenger = new Messenger<ClientMessage>({
      identity: {
        name: peerName(`osd.${id}`),
        clusterKey: await readClusterKey(kelp.keyFile),
        ...SUPPORTED_PROTOCOL,
      },
      registry: clientRegistry,
      network: tcpNetwork,
      clock: realClock,
      log: SILENT_LOG,
      prng: createPrng(1),
      randomBytes,
      handler: handlerOf(fakeOsd),
      fail,
    });
    this.#messengers.push(messenger);
    const address = await messenger.listen("127.0.0.1:0");
    const uuid = uuidOf(id);
    const daemon = { address, nonce: 100 + id, host: `h${id}`, version: "0.1.0", uuid };
    await new Promise<void>((onRegistered) => {
      const options = { client: kelp.client, kind: "osd", name: String(id), daemon } as const;
      this.#registrations.push(registerDaemon({ ...options, onRegistered, onFailure: fail }));
    });
    const { epoch } = kelp.map;
    await kelp.sendAs(osd, {
      type: "boot",
      osd,
      ...daemon,
      heartbeatAddress: address,
      deviceClass: "hdd",
      bytes: 10 * GIB,
      epoch,
      cleanFrom: epoch,
      cleanTo: epoch,
      failedChecks: [],
      wasWronglyDown: false,
    });
  }
}
