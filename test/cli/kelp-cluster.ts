/** Fixture for CLI commands: an in-process controller, stub OSDs and a fake ZooKeeper server. */
import { randomBytes } from "node:crypto";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { vi } from "vitest";
import { balanceUpmaps } from "../../cluster/balancer/upmap.ts";
import { type OsdId, osdId, peerName } from "../../cluster/base/ids.ts";
import { SILENT_LOG } from "../../cluster/base/log.ts";
import { createPrng } from "../../cluster/base/prng.ts";
import { loadConfig } from "../../cluster/config/config.ts";
import { initCluster } from "../../cluster/coordination/cluster-node.ts";
import { ControllerClient } from "../../cluster/coordination/controller-client.ts";
import { deriveCoordinatorIdentity, openCoordinator } from "../../cluster/coordination/identity.ts";
import { createKeyFile } from "../../cluster/coordination/key-file.ts";
import { PATHS } from "../../cluster/coordination/paths.ts";
import { registerDaemon } from "../../cluster/coordination/registration.ts";
import type { OsdMap } from "../../cluster/map/osd-map.ts";
import { placementMapOf } from "../../cluster/map/osd-map-placement.ts";
import { type ControllerMessage, controllerRegistry } from "../../cluster/message/controller.ts";
import { Messenger } from "../../cluster/net/messenger.ts";
import { tcpNetwork } from "../../cluster/net/tcp.ts";
import type { TransportHandler } from "../../cluster/net/transport.ts";
import { realClock } from "../../cluster/runtime/real-clock.ts";
import { SUPPORTED_PROTOCOL } from "../../cluster/wire/handshake.ts";
import type { ZooKeeperClient } from "../../cluster/zookeeper/client/client.ts";
import type { Registration } from "../../cluster/zookeeper/recipe/service-registry.ts";
import { Controller } from "../../monitor/controller/daemon/controller.ts";
import { controllerConfig } from "../../monitor/controller/daemon/controller-config.ts";
import { fullReports, osdStat, report } from "../monitor/controller/stats/stats-fixture.ts";
import { freePorts } from "../support/free-ports.ts";
import { uuidOf } from "../support/uuid-of.ts";
import { KelpCommand, type Outcome } from "./kelp-command.ts";

export const CLUSTER_ID = "6b1d1a0e-93a5-4f0c-8f0e-2d9c3c1b7a55";
const GIB = 2 ** 30;

interface Osd {
  readonly messenger: Messenger<ControllerMessage>;
  readonly controller: ControllerClient;
}

export class KelpCluster {
  readonly kelp: KelpCommand;
  readonly keyFile: string;
  readonly client: ZooKeeperClient;
  readonly #directory: string;
  readonly key: Uint8Array;
  readonly #osds = new Map<OsdId, Osd>();
  readonly #registrations: Registration[] = [];
  #controller: { controller: Controller; messenger: Messenger<ControllerMessage> } | undefined;

  private constructor(kelp: KelpCommand, directory: string, keyFile: string, key: Uint8Array) {
    this.kelp = kelp;
    this.keyFile = keyFile;
    this.#directory = directory;
    this.key = key;
    const options = { coordinator: kelp.address, key, clock: realClock, network: tcpNetwork };
    this.client = openCoordinator(options);
  }

  static async start({ withController = true } = {}): Promise<KelpCluster> {
    const kelp = await KelpCommand.start();
    const directory = await mkdtemp(join(tmpdir(), "kelp-cli-"));
    const keyFile = join(directory, "key");
    const key = await createKeyFile(keyFile);
    const cluster = new KelpCluster(kelp, directory, keyFile, key);
    await initCluster(cluster.client, {
      id: CLUSTER_ID,
      wallMs: 1,
      acl: deriveCoordinatorIdentity(key).acl,
    });
    if (withController) await cluster.startController();
    vi.stubEnv("KELP_COORDINATOR", kelp.address);
    vi.stubEnv("KELP_KEY_FILE", keyFile);
    return cluster;
  }

  async startController(): Promise<void> {
    const settings = { ...loadConfig(controllerConfig, {}).values, poolDeleteAllowed: true };
    const messengers: Messenger<ControllerMessage>[] = [];
    const [port] = await freePorts(1);
    const address = `127.0.0.1:${port}`;
    const controller = new Controller({
      name: peerName("controller.a"),
      id: randomBytes(8).toString("hex"),
      clusterId: CLUSTER_ID,
      client: this.client,
      acl: deriveCoordinatorIdentity(this.key).acl,
      clock: realClock,
      log: SILENT_LOG,
      network: tcpNetwork,
      address,
      attach: (handler) => {
        const messenger = this.#messenger("controller.a", handler);
        messengers.push(messenger);
        return messenger;
      },
      settings: { ...settings, balancer: "off" },
      balance: async (map, options) => balanceUpmaps(placementMapOf(map), options).changes,
      fail: (error) => {
        throw error;
      },
    });
    const [messenger] = messengers;
    if (messenger === undefined) throw new Error("the controller attached no messenger");
    await messenger.listen(address);
    this.#controller = { controller, messenger };
  }

  async stop(): Promise<void> {
    vi.unstubAllEnvs();
    await this.#controller?.controller.close();
    await this.#controller?.messenger.close(0);
    for (const registration of this.#registrations) await registration.stop();
    for (const { messenger } of this.#osds.values()) await messenger.close(0);
    await this.client.close();
    await this.kelp.stop();
    await rm(this.#directory, { recursive: true });
  }

  run(...args: string[]): Promise<Outcome> {
    return this.kelp.run(...args);
  }

  /** Returns stdout, or throws if the command fails. */
  async out(...args: string[]): Promise<string> {
    const { out, err, exitCode } = await this.run(...args);
    if (exitCode !== 0) throw new Error(`kelp ${args.join(" ")}: ${exitCode}: ${err}`);
    return out;
  }

  /** biome-ignore lint/suspicious/noExplicitAny: tests inspect arbitrary JSON output. */
  async json(...args: string[]): Promise<any> {
    return JSON.parse(await this.out(...args, "--json"));
  }

  get map(): OsdMap {
    const map = this.#controller?.controller.state.leader?.pipeline.published;
    if (map === undefined) throw new Error("no controller is active");
    return map;
  }

  /** Boots `count` stub OSDs of 10 GiB, one per host. */
  async bootOsds(count: number): Promise<void> {
    for (let id = 0; id < count; id++) await this.#bootOsd(osdId(id));
  }

  async #bootOsd(osd: OsdId): Promise<void> {
    const uuid = uuidOf(osd);
    await this.out("osd", "new", uuid, "--id", String(osd));
    const { messenger } = this.#osd(osd);
    const address = await messenger.listen("127.0.0.1:0");
    const identity = { address, nonce: 100 + osd, host: `h${osd}`, version: "0.1.0", uuid };
    const onFailure = (error: unknown): never => {
      throw error;
    };
    const options = { client: this.client, kind: "osd", name: String(osd) } as const;
    await new Promise<void>((onRegistered) => {
      this.#registrations.push(
        registerDaemon({ ...options, daemon: identity, onRegistered, onFailure }),
      );
    });
    await this.sendAs(osd, {
      type: "boot",
      osd,
      ...identity,
      heartbeatAddress: address,
      deviceClass: osd % 2 === 0 ? "hdd" : "ssd",
      bytes: 10 * GIB,
      epoch: this.map.epoch,
      cleanFrom: this.map.epoch,
      cleanTo: this.map.epoch,
      failedChecks: [],
      wasWronglyDown: false,
    });
  }

  /** Sends healthy statistics from every up OSD: each PG is clean and holds one 1 MiB object. */
  async reportStats(): Promise<void> {
    const { map } = this;
    const stat = osdStat({ totalBytes: 10 * GIB, usedBytes: GIB, wallMs: Date.now() });
    const pgs = new Map(
      fullReports(map, () => ({ objects: 1, bytes: 2 ** 20, lastClean: map.epoch })).map((one) => [
        one.osd,
        one.pgs,
      ]),
    );
    for (const [osd, { up }] of map.osds) {
      if (!up) continue;
      await this.sendAs(osd, {
        type: "stats",
        ...report(map, osd, { pgs: pgs.get(osd) ?? [], stat }),
      });
    }
  }

  /** Sends a request to the controller as the given OSD. */
  async sendAs(osd: OsdId, message: ControllerMessage): Promise<ControllerMessage> {
    const { controller: client } = this.#osds.get(osd) ?? this.#osd(osd);
    const response = await client.request(message);
    if (response.type === "refused") throw new Error(`${message.type}: ${response.message}`);
    return response;
  }

  #osd(id: OsdId): Osd {
    const messenger = this.#messenger(`osd.${id}`, {
      receive: () => {},
      handleRequest: async () => ({ message: { type: "probed", nonce: 100 + id, records: [] } }),
    });
    const options = { client: this.client, path: PATHS.controller, clock: realClock };
    const osd = {
      messenger,
      controller: new ControllerClient({ ...options, transport: messenger }),
    };
    this.#osds.set(id, osd);
    return osd;
  }

  #messenger(
    name: string,
    handler: TransportHandler<ControllerMessage>,
  ): Messenger<ControllerMessage> {
    return new Messenger({
      identity: {
        name: peerName(name),
        clusterKey: this.key,
        ...SUPPORTED_PROTOCOL,
      },
      registry: controllerRegistry,
      network: tcpNetwork,
      clock: realClock,
      log: SILENT_LOG,
      prng: createPrng(1),
      randomBytes,
      handler,
      fail: (error) => {
        throw error;
      },
    });
  }
}
