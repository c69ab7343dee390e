/**
 * An OSD's cluster membership, independent of the data that it stores.
 *
 * Registers with the coordinator, subscribes to the map, sends boot requests, exchanges heartbeats
 * and reports failed peers. The OSD may serve only while the map shows this incarnation up
 * (invariant C5).
 */

import { assertDefined } from "../../cluster/base/assert.ts";
import type { Clock, Timer } from "../../cluster/base/clock.ts";
import { ClusterError, configError, isClusterError } from "../../cluster/base/error.ts";
import { findKeys } from "../../cluster/base/find-keys.ts";
import { type Epoch, epoch, type OsdId, type PeerName, peerName } from "../../cluster/base/ids.ts";
import type { Log } from "../../cluster/base/log.ts";
import { ControllerClient } from "../../cluster/coordination/controller-client.ts";
import { MapSubscription } from "../../cluster/coordination/map-subscription.ts";
import { PATHS } from "../../cluster/coordination/paths.ts";
import { PROBE_TIMEOUT_MS, probe } from "../../cluster/coordination/probe.ts";
import { registerDaemon } from "../../cluster/coordination/registration.ts";
import { MemoryStore } from "../../cluster/kv/memory-store.ts";
import { advertiseBuild } from "../../cluster/map/build.ts";
import type { EpochRecord } from "../../cluster/map/epoch-record.ts";
import { type OsdInfo, osdIdOfPeer } from "../../cluster/map/osd-info.ts";
import type { OsdMap } from "../../cluster/map/osd-map.ts";
import type { ControllerMessage } from "../../cluster/message/controller.ts";
import { type FailedCheck, MAX_CHECKED_PEERS } from "../../cluster/message/osd-report.ts";
import type { StreamNetwork } from "../../cluster/net/stream.ts";
import type {
  Connectivity,
  InboundMessage,
  Transport,
  TransportHandler,
} from "../../cluster/net/transport.ts";
import { LONG_TICK_SLACK_MS } from "../../cluster/runtime/core.ts";
import { Loop } from "../../cluster/runtime/loop.ts";
import type { ZooKeeperClient } from "../../cluster/zookeeper/client/client.ts";
import { isZooKeeperError } from "../../cluster/zookeeper/protocol/errors.ts";
import type { Registration } from "../../cluster/zookeeper/recipe/service-registry.ts";
import {
  createHeartbeats,
  type HeartbeatEffect,
  type HeartbeatEvent,
  type HeartbeatState,
  idleUntilMs,
  REPORT_REPEAT_MS,
  stepHeartbeats,
  unreachableDurationMs,
} from "../heartbeat/heartbeats.ts";

const QUEUE_CAPACITY = 4_096;
/** Minimum delay between boot attempts. */
const BOOT_PAUSE_MS = 500;
/** Delay between boot attempts per checked peer, because each attempt repeats the checks. */
const BOOT_PAUSE_PER_PEER_MS = 100;
const REPORT_TIMEOUT_MS = 5_000;

/** The identity of an OSD process and the services that it runs on. */
export interface OsdProcessOptions {
  readonly osd: OsdId;
  /** UUID of the OSD's store. */
  readonly uuid: string;
  /** Random number that identifies this incarnation. */
  readonly nonce: number;
  readonly host: string;
  /** Empty if the OSD has no device class. */
  readonly deviceClass: string;
  readonly version: string;
  /** Address of the data port, used by clients and peers. */
  readonly address: string;
  /** Address for heartbeats and the controller's probes. */
  readonly heartbeatAddress: string;
  readonly client: ZooKeeperClient;
  readonly clock: Clock;
  readonly log: Log;
  readonly network: StreamNetwork;
  /** Reports a fatal error and terminates the process. */
  readonly fail: (error: unknown) => void;
}

export interface OsdMembershipOptions extends OsdProcessOptions {
  /** Capacity of the OSD's disk. */
  readonly bytes: number;
  readonly graceMs: number;
  readonly attach: (handler: TransportHandler<ControllerMessage>) => Transport<ControllerMessage>;
  /** Connectivity checks on the data transport, which must have a route to every up OSD. */
  readonly connectivity: Connectivity;
  /** Returns the OSDs that share a PG with this one in the map last passed to `onMap`. */
  readonly pgPeers: () => ReadonlySet<OsdId>;
  /** Called with the peer's wall clock for each heartbeat response. */
  readonly onPeerClock?: (peer: OsdId, wallMs: number) => void;
  /** Called for each heartbeat response from another host. */
  readonly onRemotePing?: (roundTripMs: number) => void;
  /** The map that the OSD persisted before it stopped. */
  readonly storedMap?: OsdMap | undefined;
  /**
   * Called for each epoch in order. `record` is the incremental, or undefined if the preceding
   * epochs have been trimmed.
   */
  readonly onMap: (map: OsdMap, record: EpochRecord | undefined) => void;
}

export class OsdMembership {
  readonly controller: ControllerClient;
  readonly #options: OsdMembershipOptions;
  readonly #transport: Transport<ControllerMessage>;
  readonly #subscription: MapSubscription;
  readonly #registration: Registration;
  readonly #heartbeats: Loop<HeartbeatState, HeartbeatEvent, HeartbeatEffect>;
  readonly #pingsInFlight = new Set<OsdId>();
  readonly #heartbeatState: HeartbeatState;
  /** The heartbeat peers when this OSD was last up. They are checked first before a boot. */
  #formerPeers: readonly OsdId[] = [];
  #isBooting = false;
  /** Set before the OSD asks to be marked down, so that the resulting map does not trigger a boot. */
  #isStopping = false;
  #isClosed = false;
  #bootTimer: Timer | undefined;
  #notUpReason: string | undefined;

  constructor(options: OsdMembershipOptions) {
    const { osd, uuid, nonce, host, version, client, clock, log, fail } = options;
    this.#options = options;
    this.#heartbeatState = createHeartbeats(osd, options.graceMs);
    this.#transport = options.attach({
      receive: () => {},
      handleRequest: async (received) => ({ message: await this.#respond(received) }),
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
      idleUntilMs,
    });
    this.#heartbeats.start();
    this.#registration = registerDaemon({
      client,
      kind: "osd",
      name: `${osd}`,
      daemon: { address: options.address, nonce, host, version, uuid },
      onBlocked: (by) =>
        log.warn(
          `osd.${osd} is registered with a different store UUID; waiting for that registration to end`,
          { uuid: by?.uuid ?? "" },
        ),
      onFailure: (error) => this.#fail(error),
    });
    this.#subscription = new MapSubscription({
      client,
      log,
      ...(options.storedMap !== undefined && { initialMap: options.storedMap }),
      // A reload looks like trimmed history, after which the OSD discards its PGs (invariant C11).
      isStrict: true,
      onMap: (map, record) => this.#mapChanged(map, record),
      // If the stored map is still the newest, no map change will trigger the boot.
      onCaughtUp: () => this.#maybeBoot(),
      onFailure: (error) => this.#fail(error),
    });
  }

  get map(): OsdMap | undefined {
    return this.#subscription.map;
  }

  /** Whether the newest map shows this incarnation up. */
  get isUp(): boolean {
    const info = this.map?.osds.get(this.#options.osd);
    return info?.up === true && info.nonce === this.#options.nonce;
  }

  setGrace(graceMs: number): void {
    this.#submit({ type: "graceChanged", graceMs });
  }

  /**
   * Asks the controller to mark the OSD down, which avoids the failure detection delay, then stops.
   */
  async close(): Promise<void> {
    if (this.#isClosed) return;
    this.#isStopping = true;
    const { osd, nonce } = this.#options;
    if (this.isUp) {
      const stopping = { type: "stopping", osd, nonce } as const;
      await this.controller.request(stopping, { timeoutMs: REPORT_TIMEOUT_MS }).catch(() => {});
    }
    this.#isClosed = true;
    this.#bootTimer?.cancel();
    this.#heartbeats.stop();
    await Promise.all([this.#registration.stop(), this.#subscription.stop()]);
  }

  async #respond({ from, message }: InboundMessage<ControllerMessage>): Promise<ControllerMessage> {
    const { nonce, clock, connectivity } = this.#options;
    switch (message.type) {
      case "probe": {
        const peer = osdIdOfPeer(from);
        const unreachableMs =
          peer === undefined
            ? undefined
            : unreachableDurationMs(this.#heartbeatState, peer, clock.nowMs());
        const records = this.#recordsSince(message.epoch);
        const wallMs = Math.floor(clock.wallMs());
        return { type: "probed", nonce, records, unreachableMs, wallMs };
      }
      case "connectBack": {
        const failedPort = await findUnreachablePort(connectivity, from, message);
        return { type: "connectedBack", failedPort };
      }
      default:
        throw new ClusterError("REMOTE_FAILED", `unexpected ${message.type} on the heartbeat port`);
    }
  }

  /** Returns the incremental maps that a peer at epoch `since` is missing. */
  #recordsSince(since: Epoch): Uint8Array[] {
    const { map } = this;
    return map === undefined || map.epoch <= since ? [] : this.#subscription.recordsSince(since);
  }

  #mapChanged(map: OsdMap, record: EpochRecord | undefined): void {
    if (this.#isClosed) return;
    if (map.osds.get(this.#options.osd)?.downAt === map.epoch) {
      this.#formerPeers = [...this.#heartbeatState.peers.keys()];
    }
    if (this.isUp) this.#notUpReason = undefined;
    this.#options.onMap(map, record);
    this.#submit({ type: "mapChanged", map, pgPeers: this.#options.pgPeers() });
    this.#maybeBoot();
  }

  #maybeBoot(): void {
    if (this.#isStopping || this.isUp || this.#isBooting || this.map === undefined) return;
    this.#isBooting = true;
    this.#boot().catch((error: unknown) => this.#fail(error));
  }

  async #boot(): Promise<void> {
    // After a restart, missed epochs are applied in one batch. Only the last has current addresses.
    await Promise.resolve();
    const map = assertDefined(this.map, "the map that triggered the boot");
    const { osd, log, clock } = this.#options;
    const peers = peersToCheck(map, osd, this.#formerPeers);
    const failedChecks = await checkPeers({ ...this.#options, transport: this.#transport }, peers);
    if (this.#isStopping) return;
    const reason = await this.#requestBoot(map, failedChecks);
    this.#isBooting = false;
    if (this.#isClosed || this.isUp) return;
    // Log each reason only once, because it may persist for hours.
    if (reason !== undefined && reason !== this.#notUpReason)
      log.info(`osd.${osd} is not up yet: ${reason}`);
    this.#notUpReason = reason;
    this.#bootTimer?.cancel();
    const pauseMs = Math.max(BOOT_PAUSE_MS, peers.size * BOOT_PAUSE_PER_PEER_MS);
    this.#bootTimer = clock.after(pauseMs, () => this.#maybeBoot());
  }

  /**
   * Sends a boot request. Returns the reason to retry, if there is one, and throws on permanent
   * errors.
   */
  async #requestBoot(
    map: OsdMap,
    failedChecks: readonly FailedCheck[],
  ): Promise<string | undefined> {
    const options = this.#options;
    const { osd, nonce } = options;
    const info = map.osds.get(osd);
    try {
      const response = await this.controller.request({
        type: "boot",
        osd,
        uuid: options.uuid,
        nonce,
        address: options.address,
        heartbeatAddress: options.heartbeatAddress,
        host: options.host,
        deviceClass: options.deviceClass,
        bytes: options.bytes,
        version: advertiseBuild(options.version),
        epoch: map.epoch,
        cleanFrom: epoch(0),
        cleanTo: epoch(0),
        wasWronglyDown: info?.nonce === nonce && !info.up,
        failedChecks,
      });
      if (response.type !== "rejected") return undefined;
      if (response.code === "LATER") return response.message;
      throw configError(response.message);
    } catch (error) {
      if (isClusterError(error, "TIMEOUT")) return error.message;
      throw error;
    }
  }

  #perform(effect: HeartbeatEffect): void {
    const reporter = this.#options.osd;
    switch (effect.type) {
      case "ping":
        void this.#ping(effect.peer, effect.sentAtMs);
        return;
      case "reportFailure": {
        const { osd, upFrom, kind, silentMs } = effect;
        this.#report({ type: "failure", reporter, osd, upFrom, kind, silentMs }, REPORT_REPEAT_MS);
        return;
      }
      case "reportAlive":
        this.#report(
          { type: "alive", reporter, osd: effect.osd, upFrom: effect.upFrom },
          REPORT_TIMEOUT_MS,
        );
        return;
    }
  }

  /**
   * Keeps at most one ping in flight per peer, because the ping timeout exceeds the ping period.
   */
  async #ping(peer: OsdId, sentAtMs: number): Promise<void> {
    const info = this.map?.osds.get(peer);
    if (this.map === undefined || info === undefined || this.#pingsInFlight.has(peer)) return;
    const { heartbeatAddress: address, nonce, upFrom } = info;
    if (address === "") return;
    this.#pingsInFlight.add(peer);
    const { network, clock, connectivity } = this.#options;
    const transport = this.#transport;
    const name = peerName(`osd.${peer}`);
    let unreachableMs: number | undefined;
    const outcome = await probe({
      peer: name,
      address,
      nonce,
      epoch: this.map.epoch,
      onResponse: (response, principal) => {
        unreachableMs = response.unreachableMs;
        if (response.nonce === nonce) this.#options.onPeerClock?.(peer, response.wallMs);
        // Incrementals are not signed, and a forged one could delete a pool (invariant S2).
        if (principal?.role !== "osd") this.#subscription.offer(response.records);
      },
      network,
      clock,
      transport,
    });
    this.#pingsInFlight.delete(peer);
    if (outcome === "ok") {
      if (info.host !== this.#options.host) this.#options.onRemotePing?.(clock.nowMs() - sentAtMs);
      const lastDataReceivedAtMs = connectivity.keepConnected(name);
      this.#submit({ type: "pong", peer, upFrom, sentAtMs, lastDataReceivedAtMs, unreachableMs });
    }
    if (outcome === "refused") this.#submit({ type: "refused", peer, upFrom });
  }

  /** Best effort: a failure report is repeated for as long as the failure lasts. */
  #report(message: ControllerMessage, timeoutMs: number): void {
    if (!this.isUp) return;
    this.controller.request(message, { timeoutMs }).catch((error: unknown) => {
      if (!isClusterError(error) && !isZooKeeperError(error)) this.#fail(error);
    });
  }

  #submit(event: HeartbeatEvent): void {
    // If the queue is full the event is dropped; the next ping or map replaces it.
    if (!this.#isClosed) this.#heartbeats.submit(event);
  }

  #fail(error: unknown): void {
    if (!this.#isClosed) this.#options.fail(error);
  }
}

// Connectivity check before an OSD boots: a handshake with both ports of each peer, and from each
// peer back to both ports of this OSD. The controller keeps the OSD down while a check fails.

type Addresses = Pick<OsdInfo, "address" | "heartbeatAddress">;

interface BootCheckOptions extends Addresses {
  readonly transport: Transport<ControllerMessage>;
  readonly connectivity: Connectivity;
}

/**
 * The other OSDs that are up. If there are too many, those in `preferred` come first, followed by an
 * evenly spaced sample. The sample depends on `self`, so that a mass boot spreads its checks.
 */
export function peersToCheck(
  { osds }: OsdMap,
  self: OsdId,
  preferred: readonly OsdId[],
): Map<OsdId, Addresses> {
  const peers = new Map<OsdId, Addresses>();
  const others = findKeys(osds, ({ up }, osd) => up && osd !== self);
  const stride = Math.max(1, Math.floor(others.length / MAX_CHECKED_PEERS));
  const sample = others.filter((_, index) => index % stride === self % stride);
  for (const osd of [...preferred, ...sample]) {
    const info = osds.get(osd);
    if (osd !== self && info?.up === true) peers.set(osd, info);
    if (peers.size === MAX_CHECKED_PEERS) break;
  }
  return peers;
}

/** Returns at most one failure per peer. */
export async function checkPeers(
  options: BootCheckOptions,
  peers: ReadonlyMap<OsdId, Addresses>,
): Promise<FailedCheck[]> {
  const checks = [...peers].map(([peer, addresses]) => checkPeer(options, peer, addresses));
  return (await Promise.all(checks)).filter((failed) => failed !== undefined);
}

async function findUnreachablePort(
  connectivity: Connectivity,
  peer: PeerName,
  { address, heartbeatAddress }: Addresses,
): Promise<FailedCheck["port"] | undefined> {
  const [hasData, hasHeartbeat] = await Promise.all([
    connectivity.canConnect(peer, address, PROBE_TIMEOUT_MS),
    connectivity.canConnect(peer, heartbeatAddress, PROBE_TIMEOUT_MS),
  ]);
  if (!hasData) return "data";
  return hasHeartbeat ? undefined : "heartbeat";
}

async function checkPeer(
  { transport, connectivity, address, heartbeatAddress }: BootCheckOptions,
  peer: OsdId,
  addresses: Addresses,
): Promise<FailedCheck | undefined> {
  const name = peerName(`osd.${peer}`);
  const port = await findUnreachablePort(connectivity, name, addresses);
  if (port !== undefined) return { peer, direction: "outbound", port };
  transport.route(name, addresses.heartbeatAddress);
  try {
    const request = { message: { type: "connectBack", address, heartbeatAddress } } as const;
    const { message } = await transport.request(name, request, { timeoutMs: 2 * PROBE_TIMEOUT_MS });
    if (message.type === "connectedBack") {
      return message.failedPort && { peer, direction: "inbound", port: message.failedPort };
    }
  } catch (error) {
    if (!isClusterError(error)) throw error;
  }
  return { peer, direction: "outbound", port: "heartbeat" };
}
