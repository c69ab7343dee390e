/**
 * Shell: an OSD's place in the cluster, apart from the data that it holds. It registers in the tree, follows the map, asks to
 * be shown up (C5), watches its peers and reports those that fail. Whoever holds data looks here whether it may serve: only
 * while the map shows this very process up.
 */
import { present } from "../../cluster/base/assert.ts";
import type { Clock, Timer } from "../../cluster/base/clock.ts";
import { ClusterError, isClusterError } from "../../cluster/base/error.ts";
import { type Epoch, epoch, type OsdId, peerName } from "../../cluster/base/ids.ts";
import type { Log } from "../../cluster/base/log.ts";
import { ControllerClient } from "../../cluster/coordination/controller-client.ts";
import { MapSubscription } from "../../cluster/coordination/map-subscription.ts";
import { PATHS } from "../../cluster/coordination/paths.ts";
import { probe } from "../../cluster/coordination/probe.ts";
import { registerDaemon } from "../../cluster/coordination/registration.ts";
import { MemoryStore } from "../../cluster/kv/memory-store.ts";
import type { EpochRecord } from "../../cluster/map/epoch-record.ts";
import { osdIdOfPeer } from "../../cluster/map/osd-info.ts";
import type { OsdMap } from "../../cluster/map/osd-map.ts";
import type { ControllerMessage } from "../../cluster/message/controller.ts";
import type { FailedCheck } from "../../cluster/message/osd-report.ts";
import type { StreamNetwork } from "../../cluster/net/stream.ts";
import type {
  Connectivity,
  Received,
  Transport,
  TransportHandler,
} from "../../cluster/net/transport.ts";
import { LONG_TICK_SLACK_MS } from "../../cluster/runtime/core.ts";
import { Loop } from "../../cluster/runtime/loop.ts";
import type { ZooKeeperClient } from "../../cluster/zookeeper/client/client.ts";
import { isZooKeeperError } from "../../cluster/zookeeper/protocol/zookeeper-error.ts";
import type { Registration } from "../../cluster/zookeeper/recipe/service-registry.ts";
import {
  createHeartbeats,
  type HeartbeatEffect,
  type HeartbeatEvent,
  type HeartbeatState,
  REPORT_AGAIN_MS,
  stepHeartbeats,
  unreachableFor,
} from "../heartbeat/heartbeats.ts";
import { checkPeers, findUnreachablePort, peersToCheck } from "./boot-check.ts";

const QUEUE_CAPACITY = 4_096;
/** Between two attempts to boot. */
const BOOT_PAUSE_MS = 500;
/** Each attempt repeats the connectivity check, so the pause grows with the number of peers. */
const BOOT_PAUSE_PER_PEER_MS = 100;
const REPORT_MS = 5_000;

export interface OsdMemberOptions {
  readonly osd: OsdId;
  /** Of its store. */
  readonly uuid: string;
  /** Of this process, random. */
  readonly nonce: number;
  readonly host: string;
  /** Empty if it has none. */
  readonly deviceClass: string;
  readonly bytes: number;
  readonly version: string;
  readonly address: string;
  readonly heartbeatAddress: string;
  readonly graceMs: number;
  readonly client: ZooKeeperClient;
  readonly clock: Clock;
  readonly log: Log;
  readonly network: StreamNetwork;
  readonly attach: (handler: TransportHandler<ControllerMessage>) => Transport<ControllerMessage>;
  /** Checks on the data transport, which must have a route to every OSD that is up. */
  readonly connectivity: Connectivity;
  /** Who is in a PG with this OSD, by the map that `onMap` was told last. */
  readonly sharing: () => ReadonlySet<OsdId>;
  /** What this OSD knew when it stopped. */
  readonly known?: OsdMap | undefined;
  /** Every epoch, in order; the record is undefined where epochs between are not to be had any more. */
  readonly onMap: (map: OsdMap, record: EpochRecord | undefined) => void;
  /** Must not go on. Ends the process. */
  readonly fail: (error: unknown) => void;
}

export class OsdMember {
  readonly controller: ControllerClient;
  readonly #options: OsdMemberOptions;
  readonly #transport: Transport<ControllerMessage>;
  readonly #subscription: MapSubscription;
  readonly #registration: Registration;
  readonly #heartbeats: Loop<HeartbeatState, HeartbeatEvent, HeartbeatEffect>;
  readonly #pinging = new Set<OsdId>();
  readonly #heartbeatState: HeartbeatState;
  /** The heartbeat peers when this OSD was last up. They are checked first before a boot. */
  #formerPeers: readonly OsdId[] = [];
  #isBooting = false;
  #isClosed = false;
  #bootTimer: Timer | undefined;
  #whyNotUp: string | undefined;

  constructor(options: OsdMemberOptions) {
    const { osd, uuid, nonce, host, version, client, clock, log, fail } = options;
    this.#options = options;
    this.#heartbeatState = createHeartbeats(osd, options.graceMs);
    this.#transport = options.attach({
      receive: () => {},
      answer: async (received) => ({ message: await this.#respond(received) }),
    });
    this.controller = new ControllerClient({
      client,
      transport: this.#transport,
      path: PATHS.controller,
      clock,
    });
    this.#heartbeats = new Loop<HeartbeatState, HeartbeatEvent, HeartbeatEffect>({
      state: this.#heartbeatState,
      step: stepHeartbeats,
      perform: (effect) => this.#perform(effect),
      store: new MemoryStore(),
      clock,
      fail,
      queueCapacity: QUEUE_CAPACITY,
      tickSlackMs: LONG_TICK_SLACK_MS,
    });
    this.#heartbeats.start();
    this.#registration = registerDaemon({
      client,
      kind: "osd",
      name: `${osd}`,
      daemon: { address: options.address, nonce, host, version, uuid },
      onBlocked: (by) =>
        log.warn(`another store has osd.${osd} registered; waiting for it to go`, {
          uuid: by?.uuid ?? "",
        }),
      onFailure: (error) => this.#failed(error),
    });
    this.#subscription = new MapSubscription({
      client,
      log,
      ...(options.known !== undefined && { known: options.known }),
      onMap: (map, record) => this.#mapChanged(map, record),
      onFailure: (error) => this.#failed(error),
    });
    // If the stored map is still the newest, no map change will trigger the boot.
    this.#bootTimer = clock.after(BOOT_PAUSE_MS, () => this.#maybeBoot());
  }

  get map(): OsdMap | undefined {
    return this.#subscription.map;
  }

  /** By the newest map that this process has. */
  get isUp(): boolean {
    const info = this.map?.osds.get(this.#options.osd);
    return info?.up === true && info.nonce === this.#options.nonce;
  }

  /** Takes effect at once. */
  setGrace(graceMs: number): void {
    this.#submit({ type: "graceChanged", graceMs });
  }

  /** Says that it stops, so that nobody has to notice, and is gone. */
  async close(): Promise<void> {
    if (this.#isClosed) return;
    const { osd, nonce } = this.#options;
    if (this.isUp) {
      const stopping = { type: "stopping", osd, nonce } as const;
      await this.controller.request(stopping, { timeoutMs: REPORT_MS }).catch(() => {});
    }
    this.#isClosed = true;
    this.#bootTimer?.cancel();
    this.#heartbeats.stop();
    await Promise.all([this.#registration.stop(), this.#subscription.stop()]);
  }

  async #respond({ from, message }: Received<ControllerMessage>): Promise<ControllerMessage> {
    const { nonce, clock, connectivity } = this.#options;
    switch (message.type) {
      case "probe": {
        const peer = osdIdOfPeer(from);
        const unreachableMs =
          peer === undefined
            ? undefined
            : unreachableFor(this.#heartbeatState, peer, clock.nowMs());
        return { type: "probed", nonce, records: this.#recordsSince(message.epoch), unreachableMs };
      }
      case "connectBack": {
        const failedPort = await findUnreachablePort(connectivity, from, message);
        return { type: "connectedBack", failedPort };
      }
      default:
        throw new ClusterError("REMOTE_FAILED", `unexpected ${message.type} on the heartbeat port`);
    }
  }

  /** For a peer that is behind. */
  #recordsSince(since: Epoch): Uint8Array[] {
    const { map } = this;
    return map === undefined || map.epoch <= since ? [] : this.#subscription.recordsSince(since);
  }

  #mapChanged(map: OsdMap, record: EpochRecord | undefined): void {
    if (this.#isClosed) return;
    if (map.osds.get(this.#options.osd)?.downAt === map.epoch) {
      this.#formerPeers = [...this.#heartbeatState.peers.keys()];
    }
    if (this.isUp) this.#whyNotUp = undefined;
    this.#options.onMap(map, record);
    this.#submit({ type: "mapChanged", map, sharing: this.#options.sharing() });
    this.#maybeBoot();
  }

  #maybeBoot(): void {
    if (this.#isClosed || this.isUp || this.#isBooting || this.map === undefined) return;
    this.#isBooting = true;
    this.#boot().catch((error: unknown) => this.#failed(error));
  }

  async #boot(): Promise<void> {
    // After a restart, missed epochs are applied in one batch. Only the last has current addresses.
    await Promise.resolve();
    const map = present(this.map, "the map that triggered the boot");
    const { osd, log, clock } = this.#options;
    const peers = peersToCheck(map, osd, this.#formerPeers);
    const failedChecks = await checkPeers({ ...this.#options, transport: this.#transport }, peers);
    if (this.#isClosed) return;
    const why = await this.#ask(map, failedChecks);
    this.#isBooting = false;
    if (this.#isClosed || this.isUp) return;
    // Once for each reason: it may last for hours.
    if (why !== undefined && why !== this.#whyNotUp) log.info(`osd.${osd} is not up yet: ${why}`);
    this.#whyNotUp = why;
    this.#bootTimer?.cancel();
    const pauseMs = Math.max(BOOT_PAUSE_MS, peers.size * BOOT_PAUSE_PER_PEER_MS);
    this.#bootTimer = clock.after(pauseMs, () => this.#maybeBoot());
  }

  /** Why it has to ask again, if that was said; throws what asking again does not change. */
  async #ask(map: OsdMap, failedChecks: readonly FailedCheck[]): Promise<string | undefined> {
    const options = this.#options;
    const { osd, nonce } = options;
    const info = map.osds.get(osd);
    try {
      const answer = await this.controller.request({
        type: "boot",
        osd,
        uuid: options.uuid,
        nonce,
        address: options.address,
        heartbeatAddress: options.heartbeatAddress,
        host: options.host,
        deviceClass: options.deviceClass,
        bytes: options.bytes,
        version: options.version,
        epoch: map.epoch,
        cleanFrom: epoch(0),
        cleanTo: epoch(0),
        wasWronglyDown: info?.nonce === nonce && !info.up,
        failedChecks,
      });
      if (answer.type !== "refused") return undefined;
      if (answer.code === "LATER") return answer.message;
      throw new ClusterError("CONFIG_INVALID", answer.message);
    } catch (error) {
      if (isClusterError(error, "TIMEOUT")) return error.message;
      throw error;
    }
  }

  #perform(effect: HeartbeatEffect): void {
    const reporter = this.#options.osd;
    switch (effect.type) {
      case "ping":
        void this.#ping(effect.peer, effect.sentMs);
        return;
      case "reportFailure": {
        const { osd, upFrom, kind, silentMs } = effect;
        this.#report({ type: "failure", reporter, osd, upFrom, kind, silentMs }, REPORT_AGAIN_MS);
        return;
      }
      case "reportAlive":
        this.#report(
          { type: "alive", reporter, osd: effect.osd, upFrom: effect.upFrom },
          REPORT_MS,
        );
        return;
    }
  }

  /** One at a time to each peer: a silent one takes longer than the next is due. */
  async #ping(peer: OsdId, sentMs: number): Promise<void> {
    const info = this.map?.osds.get(peer);
    if (this.map === undefined || info === undefined || this.#pinging.has(peer)) return;
    const { heartbeatAddress: address, nonce, upFrom } = info;
    if (address === "") return;
    this.#pinging.add(peer);
    const { network, clock, connectivity } = this.#options;
    const transport = this.#transport;
    const name = peerName(`osd.${peer}`);
    let unreachableMs: number | undefined;
    const outcome = await probe({
      peer: name,
      address,
      nonce,
      epoch: this.map.epoch,
      onResponse: (response) => {
        unreachableMs = response.unreachableMs;
        this.#subscription.offer(response.records);
      },
      network,
      clock,
      transport,
    });
    this.#pinging.delete(peer);
    if (outcome === "answered") {
      const dataHeardMs = connectivity.keepConnected(name);
      this.#submit({ type: "ponged", peer, upFrom, sentMs, dataHeardMs, unreachableMs });
    }
    if (outcome === "refused") this.#submit({ type: "refused", peer, upFrom });
  }

  /** Best effort: it is said again while it lasts. */
  #report(message: ControllerMessage, timeoutMs: number): void {
    if (!this.isUp) return;
    this.controller.request(message, { timeoutMs }).catch((error: unknown) => {
      if (!isClusterError(error) && !isZooKeeperError(error)) this.#failed(error);
    });
  }

  #submit(event: HeartbeatEvent): void {
    // What a full queue drops is said again with the next ping or map.
    if (!this.#isClosed) this.#heartbeats.submit(event);
  }

  #failed(error: unknown): void {
    if (!this.#isClosed) this.#options.fail(error);
  }
}
