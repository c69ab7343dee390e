/** Runs real controllers and storeless OSDs against a fake coordinator, in virtual time. */
import { type OsdId, osdId, type PeerName, peerName } from "../../../cluster/base/ids.ts";
import { createPrng, randomBytes } from "../../../cluster/base/prng.ts";
import { initCluster } from "../../../cluster/coordination/cluster-node.ts";
import { ControllerClient } from "../../../cluster/coordination/controller-client.ts";
import { PATHS } from "../../../cluster/coordination/paths.ts";
import type { Command } from "../../../cluster/message/command.ts";
import {
  type ControllerMessage,
  controllerAddress,
  controllerRegistry,
} from "../../../cluster/message/controller.ts";
import { Messenger } from "../../../cluster/net/messenger.ts";
import type { StreamNetwork } from "../../../cluster/net/stream.ts";
import type { InboundMessage, TransportHandler } from "../../../cluster/net/transport.ts";
import { REAL_MACHINE } from "../../../cluster/runtime/real-machine.ts";
import { encode } from "../../../cluster/wire/codec.ts";
import { SUPPORTED_PROTOCOL } from "../../../cluster/wire/handshake.ts";
import type { ZooKeeperClient } from "../../../cluster/zookeeper/client/client.ts";
import { LeaderElection } from "../../../cluster/zookeeper/recipe/leader-election.ts";
import { Controller, type ControllerOptions } from "../../../controller/daemon/controller.ts";
import { OsdMembership, type OsdMembershipOptions } from "../../../osd/daemon/membership.ts";
import { KEYRING, MapFixture } from "../../cluster/coordination/map-fixture.ts";
import { ADDRESSES } from "../../cluster/zookeeper/client/client-fixture.ts";
import { lazyConnectivity } from "../../harness/lazy-connectivity.ts";
import { uuidOf } from "../../harness/uuid-of.ts";
import { SETTINGS } from "../core/controller-harness.ts";

export interface RunningController {
  readonly controller: Controller;
  readonly client: ZooKeeperClient;
  readonly failures: unknown[];
}

export interface RunningOsd {
  readonly member: OsdMembership;
  readonly client: ZooKeeperClient;
  readonly messenger: Messenger<ControllerMessage>;
  readonly failures: unknown[];
}

export function addressOf(name: PeerName): string {
  return `${name}:6800`;
}

export class ControllerFixture extends MapFixture {
  readonly #prng = createPrng(11);
  readonly #networks = new Map<PeerName, StreamNetwork>();
  #requestCount = 0;

  static async open(): Promise<ControllerFixture> {
    const fixture = new ControllerFixture(1, 10_000);
    await fixture.start(...ADDRESSES);
    const client = fixture.connect();
    await fixture.until(initCluster(client, { id: "1", wallMs: 5 }));
    await fixture.until(client.close());
    return fixture;
  }

  host(name: PeerName): StreamNetwork {
    const network = this.#networks.get(name) ?? this.network.host(name);
    this.#networks.set(name, network);
    return network;
  }

  messenger(
    name: PeerName,
    handler: Partial<TransportHandler<ControllerMessage>> = {},
  ): Messenger<ControllerMessage> {
    return new Messenger({
      identity: { name, clusterKey: KEYRING.clusterKey, ...SUPPORTED_PROTOCOL },
      registry: controllerRegistry,
      network: this.host(name),
      clock: this.clock,
      log: this.log,
      prng: this.#prng,
      randomBytes: (size) => randomBytes(this.#prng, size),
      handler: { receive: () => {}, handleRequest: () => Promise.reject(), ...handler },
      fail: (error) => this.logLines.push(`bug: ${String(error)}`),
    });
  }

  /** A fake controller that joins the election and responds with `respond`. */
  async candidate(
    name: PeerName,
    respond: (received: InboundMessage<ControllerMessage>) => Promise<ControllerMessage>,
  ): Promise<{ election: LeaderElection; messenger: Messenger<ControllerMessage> }> {
    const messenger = this.messenger(name, {
      handleRequest: async (received) => ({ message: await respond(received) }),
    });
    await this.until(messenger.listen(addressOf(name)));
    const election = new LeaderElection({
      client: this.connect(),
      path: PATHS.controller,
      id: name,
      address: encode(controllerAddress, { name, address: addressOf(name) }),
      onRole: () => {},
    });
    await this.untilTrue(() => election.ownPath !== undefined);
    return { election, messenger };
  }

  createClient(name: PeerName = peerName("client.test")): ControllerClient {
    const transport = this.messenger(name);
    const { clock } = this;
    return new ControllerClient({
      client: this.connect(),
      transport,
      path: PATHS.controller,
      clock,
    });
  }

  async sendCommand(operator: ControllerClient, command: Command): Promise<ControllerMessage> {
    this.#requestCount += 1;
    const requestId = `r${this.#requestCount}`;
    const message = { type: "command", requestId, author: "ops", command } as const;
    return await this.until(operator.request(message));
  }

  async run(name: PeerName, options: Partial<ControllerOptions> = {}): Promise<RunningController> {
    const failures: unknown[] = [];
    const client = this.connect();
    const messengers: Messenger<ControllerMessage>[] = [];
    const controller = new Controller({
      name,
      id: name,
      clusterId: "c1",
      client,
      clock: this.clock,
      log: this.log,
      network: this.host(name),
      randomBytes: REAL_MACHINE.randomBytes,
      address: addressOf(name),
      attach: (handler) => {
        const messenger = this.messenger(name, handler);
        messengers.push(messenger);
        return messenger;
      },
      settings: SETTINGS,
      balance: async () => ({ set: [], remove: [], removeFull: [] }),
      fail: (error) => failures.push(error),
      ...options,
    });
    for (const messenger of messengers) await this.until(messenger.listen(addressOf(name)));
    return { controller, client, failures };
  }

  /** Starts a controller and waits until it leads. */
  async leader(options: Partial<ControllerOptions> = {}): Promise<RunningController> {
    const running = await this.run(peerName("mon.1"), options);
    await this.untilTrue(() => running.controller.isLeading);
    return running;
  }

  /** Starts an OSD that already exists in the map. */
  async osd(id: number, options: Partial<OsdMembershipOptions> = {}): Promise<RunningOsd> {
    const osd: OsdId = osdId(id);
    const name = peerName(`osd.${id}`);
    const failures: unknown[] = [];
    const client = this.connect();
    const messengers: Messenger<ControllerMessage>[] = [];
    const member = new OsdMembership({
      osd,
      uuid: uuidOf(id),
      nonce: 100 + id,
      host: `host${id}`,
      deviceClass: "",
      bytes: 2 ** 40,
      version: "0.1.0",
      address: addressOf(name),
      heartbeatAddress: addressOf(name),
      graceMs: 5_000,
      client,
      clock: this.clock,
      log: this.log,
      network: this.host(name),
      attach: (handler) => {
        const messenger = this.messenger(name, handler);
        messengers.push(messenger);
        return messenger;
      },
      connectivity: lazyConnectivity(() => messengers[0]),
      pgPeers: () => new Set(),
      onMap: () => {},
      fail: (error) => failures.push(error),
      ...options,
    });
    for (const messenger of messengers) await this.until(messenger.listen(addressOf(name)));
    const [messenger] = messengers as [Messenger<ControllerMessage>];
    return { member, client, messenger, failures };
  }

  /** Creates OSD IDs in the map. */
  async createOsds(operator: ControllerClient, ...ids: number[]): Promise<void> {
    for (const id of ids) {
      await this.sendCommand(operator, { type: "osdNew", uuid: uuidOf(id), osd: osdId(id) });
    }
  }
}
