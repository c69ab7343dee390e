/**
 * A large cluster in one process, in simulated time. The controller, one monitor, the ZooKeeper
 * clients and the map subscriptions are production code. The OSDs are modelled (osd-model.ts).
 */
import { assertDefined } from "../../cluster/base/assert.ts";
import { type OsdId, osdId, peerName, poolId } from "../../cluster/base/ids.ts";
import { SILENT_LOG } from "../../cluster/base/log.ts";
import { createPrng } from "../../cluster/base/prng.ts";
import { loadConfig } from "../../cluster/config/config.ts";
import { initCluster } from "../../cluster/coordination/cluster-node.ts";
import { openCoordinator } from "../../cluster/coordination/identity.ts";
import { MapPublisher } from "../../cluster/coordination/map-publisher.ts";
import { readNewestMap } from "../../cluster/coordination/map-reader.ts";
import {
  MapSubscription,
  type MapSubscriptionOptions,
} from "../../cluster/coordination/map-subscription.ts";
import { PATHS } from "../../cluster/coordination/paths.ts";
import { registerDaemon } from "../../cluster/coordination/registration.ts";
import { MemoryStore } from "../../cluster/kv/memory-store.ts";
import { nodeVfs } from "../../cluster/kv/vfs.ts";
import { epochRecord } from "../../cluster/map/epoch-record.ts";
import { EMPTY_MAP } from "../../cluster/map/incremental.ts";
import type { OsdMap } from "../../cluster/map/osd-map.ts";
import type { StreamNetwork } from "../../cluster/net/stream.ts";
import { REAL_MACHINE } from "../../cluster/runtime/real-machine.ts";
import { encode } from "../../cluster/wire/codec.ts";
import type { ZooKeeperClient } from "../../cluster/zookeeper/client/client.ts";
import { ANY_VERSION } from "../../cluster/zookeeper/protocol/records.ts";
import type { ControllerSettings, LeaderState } from "../../controller/core/controller-state.ts";
import { buildBalanceTask, work } from "../../controller/daemon/balancer-worker.ts";
import { Controller } from "../../controller/daemon/controller.ts";
import { controllerConfig } from "../../controller/daemon/controller-config.ts";
import { monitorName } from "../../monitor/daemon/monitor.ts";
import { monitorRegistry } from "../../monitor/message/registry.ts";
import {
  ACL,
  KEYRING,
  publicationOf,
  toggleNoout,
} from "../../test/cluster/coordination/map-fixture.ts";
import { buildOsdMap } from "../../test/cluster/map/osd-map-fixture.ts";
import { RULES, type Tree } from "../../test/cluster/map/placement-fixture.ts";
import { NO_NETWORK_FAULTS } from "../../test/sim/engine/channel.ts";
import { SimNetwork } from "../../test/sim/engine/network.ts";
import { Scheduler } from "../../test/sim/engine/scheduler.ts";
import { NO_STREAM_FAULTS, SimStreamNetwork } from "../../test/sim/engine/stream-network.ts";
import { AppliedLog } from "../../test/sim/monitor/applied-log.ts";
import { bootMember, clientAddressOf } from "../../test/sim/monitor/member.ts";
import { ControllerPort, POWERED_OFF_NETWORK } from "./controller-port.ts";
import { CpuMeter, type Owner } from "./cpu-meter.ts";
import { OsdModel } from "./osd-model.ts";
import { POOL_SIZE } from "./pg-model.ts";
import { SampleOsd } from "./sample-osd.ts";

const MONITOR = 1;
const POOL = poolId(1);
const NO_TRACE = { record: () => {} };
/** Simulated time after which a wait fails. */
const MAX_WAIT_MS = 600_000;
/** The first rack's OSDs have their own session. All other OSDs share one. */
const FIRST_RACK = "client.rack0";

export class Site {
  readonly scheduler = new Scheduler();
  readonly meter = new CpuMeter(this.scheduler);
  readonly port = new ControllerPort(this.meter.clockFor("controller"));
  /** The size of all incrementals, and the bytes that one OSD received from the monitor. */
  readonly traffic = { publishedBytes: 0, subscriberBytes: 0 };
  /** The OSDs of the rack that `powerOffRack` stops. */
  readonly rack: readonly OsdId[];
  balancerRounds = 0;
  readonly #streams = new SimStreamNetwork({
    scheduler: this.scheduler,
    prng: createPrng(3),
    trace: NO_TRACE,
    faults: NO_STREAM_FAULTS,
  });
  #settings: ControllerSettings = {
    ...loadConfig(controllerConfig, {}).values,
    balancer: "off",
    autoscaler: "off",
  };
  #controller: Controller | undefined;
  #osds: OsdModel | undefined;
  #failure: { readonly error: unknown } | undefined;
  readonly #fail = (error: unknown): void => {
    this.#failure ??= { error };
  };

  private constructor({ hosts, osds }: Tree) {
    this.rack = Array.from({ length: hosts * osds }, (_, id) => osdId(id));
  }

  /** Starts everything but the controller. All OSDs are up and all PGs are clean. */
  static async open(tree: Tree, pgNum: number): Promise<Site> {
    const site = new Site(tree);
    const pools = [{ pgNum, size: POOL_SIZE, application: "bench" }];
    await site.#settle(site.#start(buildOsdMap(tree, { steps: RULES.rack, pools })));
    return site;
  }

  get osds(): OsdModel {
    return assertDefined(this.#osds, "the OSD model");
  }

  get leader(): LeaderState {
    return assertDefined(this.#controller?.state.leader, "the active controller");
  }

  /** Resolves when the controller has been elected. The OSDs then start to report. */
  async startController(): Promise<void> {
    const name = peerName("controller.a");
    const controller = new Controller({
      name,
      id: name,
      clusterId: "scale",
      client: this.#connect("client.controller", "controller"),
      clock: this.meter.clockFor("controller"),
      log: SILENT_LOG,
      network: POWERED_OFF_NETWORK,
      randomBytes: REAL_MACHINE.randomBytes,
      address: "controller:6800",
      attach: (handler) => this.port.attach(name, handler),
      settings: this.#settings,
      // In production, `work` runs on a worker thread.
      balance: async (map, request) => {
        const task = structuredClone(buildBalanceTask(map, request));
        this.meter.switchTo("balancer");
        const changes = work(task);
        this.meter.switchTo("controller");
        this.balancerRounds += 1;
        return changes;
      },
      fail: this.#fail,
    });
    this.#controller = controller;
    await this.runUntil("an election", () => controller.isLeading);
    this.osds.start();
  }

  configure(settings: Partial<ControllerSettings>): void {
    this.#settings = { ...this.#settings, ...settings };
    this.#controller?.submit({ type: "settingsChanged", settings: this.#settings });
  }

  powerOffRack(): void {
    this.#streams.crash(peerName(FIRST_RACK), "silence");
    this.osds.powerOff(this.rack);
  }

  /** `isDone` runs before every event, so it must be cheap. */
  async runUntil(what: string, isDone: () => boolean): Promise<void> {
    const outcome = await this.scheduler.run(() => {
      this.meter.switchTo("model");
      return this.#failure !== undefined || isDone();
    }, this.scheduler.nowMs + MAX_WAIT_MS);
    if (this.#failure !== undefined) throw this.#failure.error;
    if (outcome !== "done") throw new Error(`waited ${MAX_WAIT_MS} simulated ms for ${what}`);
  }

  async #settle(promise: Promise<void>): Promise<void> {
    let isDone = false;
    promise.then(() => {
      isDone = true;
    }, this.#fail);
    await this.runUntil("the cluster to start", () => isDone);
  }

  async #start(built: OsdMap): Promise<void> {
    await this.#startMonitor();
    const client = this.#connect("client.osds", "model");
    await initCluster(client, { id: "scale", wallMs: 1 });
    const map = await publishFirstEpochs(client, built);
    await this.#register(map, client);
    const osds = new OsdModel(map, this.meter.clockFor("model"), this.port);
    this.#osds = osds;
    this.#subscribe(client, map, (next, record) => {
      if (record !== undefined) this.traffic.publishedBytes += encode(epochRecord, record).length;
      osds.advanceMap(next);
    });
    // The sample OSD decodes its own map, so that it shares no cached placement with the model.
    const sampleClient = this.#connect("client.sample", "osd");
    const { map: ownMap } = await readNewestMap(sampleClient);
    const self = osdId(map.osds.size - 1);
    const pgs = Array.from(osds.pgs.findSeedsOn(new Set([self])), (seed) => ({ pool: POOL, seed }));
    const sample = new SampleOsd(self, pgs, ownMap, this.meter.clockFor("osd"));
    this.#subscribe(sampleClient, ownMap, (next, record) => sample.advanceMap(next, record));
  }

  async #startMonitor(): Promise<void> {
    const name = monitorName(MONITOR);
    const clock = this.meter.clockFor("model");
    const prng = createPrng(4);
    const network = new SimNetwork({
      scheduler: this.scheduler,
      prng,
      registry: monitorRegistry,
      trace: NO_TRACE,
      faults: NO_NETWORK_FAULTS,
    });
    const appliedLog = new AppliedLog((reason) => this.#fail(new Error(reason)), {
      hasTokens: false,
    });
    await bootMember(
      {
        name,
        clock,
        store: new MemoryStore(),
        prng,
        log: SILENT_LOG,
        streams: this.#streams.host(name),
        attach: (handler) => network.attach(name, handler, clock),
        mountFiles: () => nodeVfs,
        exit: this.#fail,
      },
      { self: MONITOR, members: [MONITOR], appliedLog },
    );
  }

  async #register(map: OsdMap, sharedClient: ZooKeeperClient): Promise<void> {
    const rackClient = this.#connect(FIRST_RACK, "model");
    for (const [osd, { address, nonce, host, version, uuid }] of map.osds) {
      await new Promise<void>((onRegistered) => {
        registerDaemon({
          client: osd < this.rack.length ? rackClient : sharedClient,
          kind: "osd",
          name: `${osd}`,
          daemon: { address, nonce, host, version, uuid },
          onRegistered,
          onFailure: this.#fail,
        });
      });
    }
  }

  #subscribe(client: ZooKeeperClient, map: OsdMap, onMap: MapSubscriptionOptions["onMap"]): void {
    new MapSubscription({ client, log: SILENT_LOG, initialMap: map, onMap, onFailure: this.#fail });
  }

  #connect(name: string, owner: Owner): ZooKeeperClient {
    const network = this.#streams.host(peerName(name), this.meter.runnerFor(owner));
    const count = (bytes: number): void => {
      this.traffic.subscriberBytes += bytes;
    };
    return openCoordinator({
      randomBytes: REAL_MACHINE.randomBytes,
      coordinator: clientAddressOf(MONITOR),
      keyring: KEYRING,
      clock: this.meter.clockFor(owner),
      network: owner === "osd" ? countReceivedBytes(network, count) : network,
      seed: 1,
    });
  }
}

/** Publishes the map and its checkpoint. Only a later epoch can refer to the checkpoint. */
async function publishFirstEpochs(client: ZooKeeperClient, built: OsdMap): Promise<OsdMap> {
  const publisher = new MapPublisher({
    client,
    check: { type: "check", path: PATHS.root, version: ANY_VERSION },
    newest: await readNewestMap(client),
    acl: ACL,
    log: SILENT_LOG,
    randomBytes: REAL_MACHINE.randomBytes,
  });
  const first = publicationOf(EMPTY_MAP, { ...built, epoch: EMPTY_MAP.epoch }, "created");
  const second = toggleNoout(first.map);
  const third = toggleNoout(second.map);
  for (const publication of [first, second, third]) {
    await publisher.publish(publication);
    await publisher.idle();
  }
  return third.map;
}

function countReceivedBytes(network: StreamNetwork, count: (bytes: number) => void): StreamNetwork {
  return {
    listen: network.listen,
    async connect(address, signal) {
      const stream = await network.connect(address, signal);
      const start = stream.start.bind(stream);
      stream.start = (handler) =>
        start({
          data: (chunk) => {
            count(chunk.byteLength);
            handler.data(chunk);
          },
          drain: () => handler.drain(),
          close: (reason) => handler.close(reason),
        });
      return stream;
    },
  };
}
