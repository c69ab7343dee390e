/** Fixture for CLI commands: an in-process controller, stub OSDs and a fake ZooKeeper server. */

import { randomBytes } from "node:crypto";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { vi } from "vitest";
import { changeMap } from "../../admin/cluster/cluster.ts";
import type { Shape } from "../../admin/view/json-schema.ts";
import { perform } from "../../cli/connect/controller.ts";
import { createKeyFile } from "../../cluster/auth/key-file.ts";
import { Keyring } from "../../cluster/auth/keyring.ts";
import { assertDefined } from "../../cluster/base/assert.ts";
import { type OsdId, osdId, peerName } from "../../cluster/base/ids.ts";
import { SILENT_LOG } from "../../cluster/base/log.ts";
import { loadConfig } from "../../cluster/config/config.ts";
import { initCluster } from "../../cluster/coordination/cluster-node.ts";
import { ControllerClient } from "../../cluster/coordination/controller-client.ts";
import { openCoordinator } from "../../cluster/coordination/identity.ts";
import { PATHS } from "../../cluster/coordination/paths.ts";
import { registerDaemon } from "../../cluster/coordination/registration.ts";
import { RELEASE } from "../../cluster/map/build.ts";
import type { OsdMap } from "../../cluster/map/osd-map.ts";
import { type ControllerMessage, controllerRegistry } from "../../cluster/message/controller.ts";
import type { OsdStat } from "../../cluster/message/osd-report.ts";
import { withTls } from "../../cluster/net/stream.ts";
import { tcpNetwork } from "../../cluster/net/tcp.ts";
import { createDeferredMessenger } from "../../cluster/runtime/deferred-messenger.ts";
import { realClock } from "../../cluster/runtime/real-clock.ts";
import { REAL_MACHINE } from "../../cluster/runtime/real-machine.ts";
import type { Registry } from "../../cluster/wire/registry.ts";
import type { ZooKeeperClient } from "../../cluster/zookeeper/client/client.ts";
import { buildBalanceTask, work } from "../../controller/daemon/balancer-worker.ts";
import { Controller } from "../../controller/daemon/controller.ts";
import { controllerConfig } from "../../controller/daemon/controller-config.ts";
import { ClientPortTlsPolicy } from "../../monitor/daemon/client-tls.ts";
import { fullReports, osdStat, report } from "../controller/stats/stats-fixture.ts";
import { freePorts } from "../harness/free-ports.ts";
import type { BeforeHook } from "../harness/temporary-directory.ts";
import { uuidOf } from "../harness/uuid-of.ts";
import { FakeCoordinator, type Outcome, runInProcess } from "./kelp-command.ts";

export const CLUSTER_ID = "6b1d1a0e-93a5-4f0c-8f0e-2d9c3c1b7a55";
const GIB = 2 ** 30;

interface KelpClusterOptions {
  readonly withController?: boolean;
  /** Number of stub OSDs to boot. Each has 10 GiB and its own host. */
  readonly osds?: number;
}

function fail(error: unknown): never {
  throw error;
}

export class KelpCluster {
  readonly machine = REAL_MACHINE;
  readonly coordinator = new FakeCoordinator();
  keyFile!: string;
  keyring!: Keyring;
  client!: ZooKeeperClient;
  readonly #osdClients = new Map<OsdId, ControllerClient>();
  /** Run in reverse order by `stop`. */
  readonly #cleanups: (() => Promise<unknown>)[] = [];
  #controller: Controller | undefined;

  static async start(options?: KelpClusterOptions): Promise<KelpCluster> {
    const cluster = new KelpCluster();
    await cluster.#start(options);
    return cluster;
  }

  /** Returns a cluster that `before` starts from scratch. It is stopped after the `after` hooks. */
  static use(before: BeforeHook, options?: KelpClusterOptions): KelpCluster {
    const cluster = new KelpCluster();
    before(async () => {
      await cluster.#start(options);
      return () => cluster.stop();
    }, 30_000);
    return cluster;
  }

  async #start({ withController = true, osds = 0 }: KelpClusterOptions = {}): Promise<void> {
    const directory = await mkdtemp(join(tmpdir(), "kelp-cli-"));
    this.#cleanups.push(
      () => rm(directory, { recursive: true }),
      () => this.coordinator.stop(),
    );
    this.keyFile = join(directory, "key");
    this.keyring = new Keyring(await createKeyFile(this.keyFile));
    // Like a monitor, the fake accepts both plaintext and TLS.
    const policy = new ClientPortTlsPolicy(this.keyring, () => true);
    await this.coordinator.start(withTls(tcpNetwork, policy));
    const { address } = this.coordinator;
    this.client = openCoordinator({
      coordinator: address,
      keyring: this.keyring,
      ...REAL_MACHINE,
    });
    this.#cleanups.push(() => this.client.close());
    await initCluster(this.client, { id: CLUSTER_ID, wallMs: 1 });
    if (withController) await this.#startController();
    vi.stubEnv("KELP_COORDINATOR", address);
    vi.stubEnv("KELP_KEY_FILE", this.keyFile);
    for (let id = 0; id < osds; id++) {
      await this.allocateOsd(id);
      await this.bootOsd(osdId(id));
    }
  }

  async #startController(): Promise<void> {
    const settings = { ...loadConfig(controllerConfig, {}).values, poolDeleteAllowed: true };
    const { messenger, attach } = this.createMessenger("controller.a", controllerRegistry);
    const [port] = await freePorts(1);
    this.#controller = new Controller({
      name: peerName("controller.a"),
      id: randomBytes(8).toString("hex"),
      clusterId: CLUSTER_ID,
      client: this.client,
      ...REAL_MACHINE,
      log: SILENT_LOG,
      address: await messenger.listen(`127.0.0.1:${port}`),
      attach,
      settings: { ...settings, balancer: "off" },
      balance: async (map, request) => work(buildBalanceTask(map, request)),
      fail,
    });
  }

  async stop(): Promise<void> {
    vi.unstubAllEnvs();
    // Close the controller first, so that it does not react to the OSDs' departure.
    await this.#controller?.close();
    for (const cleanup of this.#cleanups.splice(0).reverse()) await cleanup();
  }

  /** Registers a cleanup that runs while the coordinator is still up. */
  onStop(cleanup: () => Promise<unknown>): void {
    this.#cleanups.push(cleanup);
  }

  run(...args: string[]): Promise<Outcome> {
    return runInProcess(args);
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

  /** Adds an OSD to the map, as a daemon does before its first boot. */
  async allocateOsd(id: number, uuid = uuidOf(id)): Promise<void> {
    await this.changeMap({ type: "osdNew", uuid, osd: osdId(id) });
  }

  /** Sends a controller command that only daemons and the admin API send. */
  async changeMap(command: Shape<typeof changeMap.input>["command"]): Promise<void> {
    await perform({}, changeMap, { command });
  }

  get map(): OsdMap {
    const map = this.#controller?.state.leader?.pipeline.published;
    if (map === undefined) throw new Error("no controller is active");
    return map;
  }

  /** Registers and boots an existing OSD. Clients reach it at `clientAddress`, if one is given. */
  async bootOsd(osd: OsdId, clientAddress?: string, host = `h${osd}`): Promise<void> {
    const transport = this.createMessenger(`osd.${osd}`, controllerRegistry).attach({
      receive: () => {},
      handleRequest: async () => ({
        message: { type: "probed", nonce: 100 + osd, wallMs: 0, records: [] },
      }),
    });
    const { client } = this;
    const path = PATHS.controller;
    this.#osdClients.set(osd, new ControllerClient({ client, path, clock: realClock, transport }));
    const address = clientAddress ?? (await transport.listen("127.0.0.1:0"));
    const identity = {
      address,
      nonce: 100 + osd,
      host,
      version: RELEASE,
      uuid: this.map.osds.get(osd)?.uuid || uuidOf(osd),
    };
    const options = { client, kind: "osd", name: String(osd), daemon: identity } as const;
    await new Promise<void>((onRegistered) => {
      const registration = registerDaemon({ ...options, onRegistered, onFailure: fail });
      this.#cleanups.push(() => registration.stop());
    });
    await this.#sendAs(osd, {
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
  async reportStats(overrides: Record<number, Partial<OsdStat>> = {}): Promise<void> {
    const { map } = this;
    const healthy = { totalBytes: 10 * GIB, usedBytes: GIB, wallMs: Date.now() };
    const reports = fullReports(map, () => ({ objects: 1, bytes: 2 ** 20, lastClean: map.epoch }));
    for (const [osd, { up }] of map.osds) {
      const pgs = reports.find((osdReport) => osdReport.osd === osd)?.pgs ?? [];
      const stat = osdStat({ ...healthy, ...overrides[osd] });
      if (up) await this.#sendAs(osd, { type: "stats", ...report(map, osd, { pgs, stat }) });
    }
  }

  /** Creates a messenger that is closed with the cluster. */
  createMessenger<Message>(name: string, registry: Registry<Message>) {
    const options = { keyring: this.keyring, registry, log: SILENT_LOG, fail };
    const deferred = createDeferredMessenger({
      machine: REAL_MACHINE,
      name: peerName(name),
      ...options,
    });
    this.#cleanups.push(() => deferred.messenger.close(0));
    return deferred;
  }

  /** Sends a request to the controller as the given OSD. */
  async #sendAs(osd: OsdId, message: ControllerMessage): Promise<void> {
    const response = await assertDefined(this.#osdClients.get(osd), `osd.${osd}`).request(message);
    if (response.type === "rejected") throw new Error(`${message.type}: ${response.message}`);
  }
}
