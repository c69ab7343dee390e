/**
 * One OSD of a PgCluster: real PGs, dispatcher and object store, without membership or heartbeats.
 */
import { ClusterError } from "../../../cluster/base/error.ts";
import { type Epoch, type OsdId, type PeerName, peerName } from "../../../cluster/base/ids.ts";
import { type Log, SILENT_LOG } from "../../../cluster/base/log.ts";
import { loadConfig } from "../../../cluster/config/config.ts";
import { MemoryStore } from "../../../cluster/kv/memory-store.ts";
import type { Write } from "../../../cluster/kv/store.ts";
import type { EpochRecord } from "../../../cluster/map/epoch-record.ts";
import { EMPTY_MAP } from "../../../cluster/map/incremental.ts";
import type { OsdMap } from "../../../cluster/map/osd-map.ts";
import type { PgId } from "../../../cluster/map/pg-id.ts";
import { membersOf } from "../../../cluster/map/pg-interval.ts";
import type {
  InboundMessage,
  OutboundMessage,
  RequestContext,
  Transport,
} from "../../../cluster/net/transport.ts";
import { messageSize } from "../../../cluster/net/transport.ts";
import { KvBlobStore } from "../../../osd/blob/kv-blob-store.ts";
import { type OsdSettings, osdConfig } from "../../../osd/config/osd-config.ts";
import { BackfillSpace } from "../../../osd/daemon/backfill-space.ts";
import { DiskVerifier } from "../../../osd/daemon/disk-verifier.ts";
import { Dispatcher } from "../../../osd/daemon/dispatcher.ts";
import { Failsafe } from "../../../osd/daemon/failsafe.ts";
import { LEASE_MS, LeaseTable } from "../../../osd/daemon/leases.ts";
import { MapQueue } from "../../../osd/daemon/map-queue.ts";
import { OBJECT_CLASSES } from "../../../osd/daemon/object-classes.ts";
import { OsdActivity } from "../../../osd/daemon/osd-activity.ts";
import { MapTracker, PeerClient } from "../../../osd/daemon/peer-client.ts";
import { PgRegistry } from "../../../osd/daemon/pg-registry.ts";
import { Reservations } from "../../../osd/daemon/reservations.ts";
import { loadStoredState, type StoredState } from "../../../osd/daemon/stored-state.ts";
import { isMutation, plan } from "../../../osd/op/plan.ts";
import type { PgHost } from "../../../osd/pg/backend/pg-host.ts";
import { type OsdMessage, osdRegistry } from "../../../osd/pg/message/peer-messages.ts";
import { type KvObjectStore, openObjectStore } from "../../../osd/store/kv-object-store.ts";
import { virtualClock } from "../../harness/virtual-clock.ts";
import { Incarnation } from "../../sim/engine/incarnation.ts";
import type { Scheduler } from "../../sim/engine/scheduler.ts";
import { exactTime, rethrow } from "../op/fake-object.ts";
import { storedJournalFile } from "../store/stored-journal-file.ts";

const TICK_MS = 100;
const SYNC_MS = 1;

export interface WireMessage {
  readonly message: OsdMessage;
  readonly payload: Uint8Array;
}

/**
 * An OSD's disk. Batches take virtual time, and those in flight are lost when the OSD is killed.
 */
export class FakeDisk {
  readonly meta: SlowStore;
  readonly guards: SlowStore;
  readonly extents: SlowStore;
  readonly journal: SlowStore;
  fileRepairCount = 0;

  constructor(scheduler: Scheduler) {
    this.meta = new SlowStore(scheduler);
    this.guards = new SlowStore(scheduler);
    this.extents = new SlowStore(scheduler);
    this.journal = new SlowStore(scheduler);
  }

  dropInFlight(): void {
    this.meta.dropInFlight();
    this.guards.dropInFlight();
    this.extents.dropInFlight();
    this.journal.dropInFlight();
  }
}

class SlowStore extends MemoryStore {
  readonly #scheduler: Scheduler;
  #generation = 0;

  constructor(scheduler: Scheduler) {
    super();
    this.#scheduler = scheduler;
  }

  override batch(writes: readonly Write[]): Promise<void> {
    const generation = this.#generation;
    return new Promise((resolve) => {
      this.#scheduler.after(SYNC_MS, () => {
        if (generation === this.#generation) void super.batch(writes).then(resolve);
      });
    });
  }

  /** Changes a record at once, as damage to the disk would. */
  damage(write: Write): Promise<void> {
    return super.batch([write]);
  }

  dropInFlight(): void {
    this.#generation += 1;
  }
}

/** The network and controller, as seen by a PgOsd. */
export interface OsdEnvironment {
  readonly scheduler: Scheduler;
  readonly options: { readonly logEntries?: number; readonly settings?: Partial<OsdSettings> };
  /** Resolves when the scheduler admits background work (recovery, backfill or scrub). */
  admit(kind: string): Promise<void>;
  createLog(osd: OsdId): Log;
  send(from: PeerName, to: OsdId, request: WireMessage): void;
  /** Resolves to undefined on a timeout, including when a message is dropped. */
  request(
    from: PeerName,
    to: OsdId,
    request: WireMessage,
    timeoutMs: number,
  ): Promise<WireMessage | undefined>;
  requestUpThru(osd: OsdId, since: Epoch): void;
  requestPgTemp(pg: PgId, osds: readonly OsdId[]): void;
  reportCreated(pg: PgId): void;
  fail(error: unknown): void;
}

interface PgOsdOptions {
  readonly cluster: OsdEnvironment;
  readonly id: OsdId;
  readonly nonce: number;
  readonly disk: FakeDisk;
}

const DISK_BYTES = 2 ** 40;

export class PgOsd {
  readonly id: OsdId;
  readonly pgs: PgRegistry;
  readonly store: KvObjectStore;
  readonly dispatcher: Dispatcher;
  readonly peers: PeerClient;
  /** The simulated process: its clock, and controls to pause and kill it. */
  readonly incarnation: Incarnation;
  readonly failsafeFullOsds = new Set<OsdId>();
  readonly leases = new LeaseTable();
  readonly settings: PgHost["settings"];
  readonly activity: OsdActivity;
  readonly repairs: StoredState["repairs"];
  /** Background work that PGs have reported to the scheduler. */
  chargedBytes = 0;
  /** What the scheduler tells background work. */
  hasClients = true;
  /** The newest epoch passed to `advanceMap`. A split can delay its application. */
  receivedEpoch: Epoch;
  /** Only recovery uses up this space. */
  #freeBytes = DISK_BYTES;
  readonly #failsafe: Failsafe;
  readonly #mapQueue: MapQueue;
  readonly #verifier: DiskVerifier;
  readonly #options: PgOsdOptions;
  readonly #maps: MapTracker;
  readonly #name: PeerName;

  static async start(options: PgOsdOptions): Promise<PgOsd> {
    const { cluster, disk } = options;
    const { meta, guards, extents } = disk;
    const space = async () => ({ totalBytes: 1 << 30, usedBytes: 0 });
    const journal = storedJournalFile(disk.journal);
    const store = await openObjectStore({
      meta,
      guards,
      blobs: new KvBlobStore(extents),
      journal,
      space,
      fileRepairCount: disk.fileRepairCount,
    });
    const stored = await loadStoredState(store, virtualClock(cluster.scheduler), SILENT_LOG);
    return new PgOsd(options, store, { ...stored, map: stored.map ?? EMPTY_MAP });
  }

  private constructor(
    options: PgOsdOptions,
    store: KvObjectStore,
    stored: StoredState & { readonly map: OsdMap },
  ) {
    const { cluster, id: self, nonce } = options;
    const clock = new Incarnation({
      scheduler: cluster.scheduler,
      skew: { startMs: 0, driftPpm: 0, wallOffsetMs: 0 },
      onError: (error) => cluster.fail(error),
    });
    this.incarnation = clock;
    this.#options = options;
    this.id = self;
    this.store = store;
    this.repairs = stored.repairs;
    this.#name = peerName(`osd.${self}`);
    const maps = new MapTracker(stored.map, clock);
    this.#maps = maps;
    const transport = this.#transport();
    const peers = new PeerClient({ self, nonce, clock, log: SILENT_LOG, transport, maps });
    this.peers = peers;
    const host = this.#host();
    this.pgs = new PgRegistry({
      host,
      clock,
      ...stored,
      isUpIn: (map) => map.osds.get(self)?.nonce === nonce && map.osds.get(self)?.up === true,
    });
    this.#verifier = new DiskVerifier(host, this.pgs, stored.verification);
    this.receivedEpoch = stored.map.epoch;
    this.#mapQueue = new MapQueue({
      pgs: this.pgs,
      apply: (map, record) => {
        peers.updateRoutes(map);
        maps.advance(map, () => this.pgs.advanceMap(map, record));
      },
      fail: host.fail,
    });
    const reservations = {
      backfill: new Reservations(() => 1, clock),
      scrub: new Reservations(() => 1, clock),
    };
    this.settings = host.settings;
    this.activity = new OsdActivity({ clock, settings: host.settings });
    const { pgs, leases, activity } = this;
    const services = { host, maps, peers, pgs, leases, activity, reservations };
    const space = () => ({ totalBytes: DISK_BYTES, usedBytes: DISK_BYTES - this.#freeBytes });
    const disk = { store: { space: async () => space() }, fullRatio: () => 1, notifyPeers() {} };
    const common = { self, clock, fail: host.fail, mayRefuseRecovery: () => true };
    const failsafe = new Failsafe({ ...common, ...disk }, space());
    this.#failsafe = failsafe;
    const backfillSpace = new BackfillSpace(host, failsafe, pgs);
    this.dispatcher = new Dispatcher({ failsafe, backfillSpace, ...services });
    this.#tick();
  }

  get isAlive(): boolean {
    return this.incarnation.isAlive;
  }

  get map(): OsdMap {
    return this.#maps.map;
  }

  advanceMap(map: OsdMap, record: EpochRecord | undefined): void {
    this.receivedEpoch = map.epoch;
    this.#mapQueue.push(map, record);
  }

  /** A negative number puts the OSD above its capacity. */
  async setFreeBytes(bytes: number): Promise<void> {
    this.#freeBytes = bytes;
    await this.#failsafe.measure();
  }

  kill(): void {
    this.incarnation.kill();
    this.#options.disk.dropInFlight();
    for (const pg of this.pgs) pg.endInterval();
  }

  receive(received: InboundMessage<OsdMessage>): void {
    this.incarnation.run(() => void this.dispatcher.receive(received));
  }

  async handleRequest(
    received: InboundMessage<OsdMessage>,
    context: RequestContext,
  ): Promise<WireMessage> {
    return toWireMessage(
      await this.incarnation.call(() => this.dispatcher.handleRequest(received, context)),
    );
  }

  #tick(): void {
    const { incarnation: clock } = this;
    for (const pg of this.pgs) {
      pg.tick(clock.nowMs());
      if (pg.primary?.phase === "active")
        void this.#renewLeases(membersOf(pg.primary.interval.mapping.acting));
    }
    this.#verifier.tick();
    clock.after(TICK_MS, () => this.#tick());
  }

  async #renewLeases(members: readonly OsdId[]): Promise<void> {
    const requestedAtMs = this.incarnation.nowMs();
    const request = { type: "lease", sender: this.peers.sender } as const;
    const renew = async (osd: OsdId): Promise<void> => {
      const response = await this.peers.callOnce(osd, request, "leased", LEASE_MS / 2);
      if (response !== undefined) this.leases.recordLease(osd, requestedAtMs, response);
    };
    await Promise.all(members.filter((osd) => osd !== this.id).map(renew));
  }

  #transport(): Transport<OsdMessage> {
    const { cluster } = this.#options;
    const self = this.#name;
    const osdIdOf = (peer: PeerName): OsdId => Number(peer.slice("osd.".length)) as OsdId;
    return {
      self,
      route: () => {},
      send: (peer, outgoing) => {
        if (this.isAlive) cluster.send(self, osdIdOf(peer), toWireMessage(outgoing));
        return true;
      },
      request: async (peer, outgoing, { timeoutMs = 30_000, signal } = {}) => {
        const pending = cluster.request(self, osdIdOf(peer), toWireMessage(outgoing), timeoutMs);
        const aborted = new Promise<undefined>((resolve) => {
          signal?.addEventListener("abort", () => resolve(undefined), { once: true });
        });
        const response = await this.incarnation.bindPromise(Promise.race([pending, aborted]));
        if (response === undefined) throw new ClusterError("TIMEOUT", "request timed out");
        return { from: peer, ...response };
      },
      close: async () => {},
    };
  }

  #host(): PgHost {
    const { id: self } = this;
    const { cluster } = this.#options;
    const [maps, peers, store] = [this.#maps, this.peers, this.store];
    const classes = OBJECT_CLASSES;
    const planContext = {
      store,
      classes,
      time: exactTime(0),
      onMethodError: rethrow,
    };
    const { logEntries = 1_000 } = cluster.options;
    const settings = {
      ...loadConfig(osdConfig, {}).values,
      pgLogEntries: logEntries,
      pgLogExtraEntries: 0,
      scrubInterval: 0,
      deepScrubInterval: 0,
      ...cluster.options.settings,
    };
    return {
      self,
      clock: this.incarnation,
      log: cluster.createLog(self),
      store,
      settings,
      planner: {
        plan: (object, steps, payload, client, source) =>
          plan(object, steps, payload, { ...planContext, client, ...source }),
        isMutation: (steps) => isMutation(steps, classes),
      },
      get unblockedEpoch() {
        return maps.unblockedEpoch;
      },
      get map() {
        return maps.map;
      },
      get sender() {
        return peers.sender;
      },
      waitForMap: (withinMs) => maps.waitForNextMap(withinMs),
      call: (interval, osd, request, type, payload) =>
        peers.call(interval, osd, request, type, payload),
      send: (osd, message, payload) => peers.send(osd, message, payload),
      requestUpThru: (since) => {
        if (since <= this.pgs.persistedEpoch) cluster.requestUpThru(self, since);
      },
      requestPgTemp: (pg, osds) => cluster.requestPgTemp(pg, osds),
      reportCreated: (pg) => cluster.reportCreated(pg),
      reportClean: () => {},
      leaseUntilMs: (members, since) =>
        this.leases.untilMs(members, { since, mapEpoch: maps.map.epoch }),
      grantedUntilMs: (osd) => this.leases.grantedUntilMs(osd),
      renewLeases: (members) => this.#renewLeases(members),
      admit: (kind) =>
        cluster.admit(kind).then(() => ({ hasClients: this.hasClients, end: () => {} })),
      recordCommit: () => {},
      recordScrub: (bytes) => {
        this.chargedBytes += bytes;
      },
      canExtendLogs: () => this.pgs.canExtendLogs(),
      isFailsafeFull: (osd) => this.failsafeFullOsds.has(osd),
      admitRecovery: (bytes, store) =>
        this.#failsafe.admitRecovery(bytes, () =>
          store().finally(() => {
            this.#freeBytes -= bytes;
          }),
        ),
      recordRecovery: () => {},
      findVerifiedEnd: (maxAgeMs) => this.#verifier.findVerifiedEnd(maxAgeMs),
      requestVerification: (maxAgeMs) => this.#verifier.requestPass(maxAgeMs),
      recordRepair: () => void this.repairs.add(1),
      reserve: async () => () => {},
      unregisterPg: (pg) => this.pgs.unregister(pg),
      fail: (error) => {
        if (this.isAlive) cluster.fail(error);
      },
    };
  }
}

/** Flattens the payload, and throws if the message would be too large for the real transport. */
function toWireMessage(outgoing: OutboundMessage<OsdMessage>): WireMessage {
  messageSize(osdRegistry, outgoing);
  const { message, payload = new Uint8Array(0) } = outgoing;
  return { message, payload: payload instanceof Uint8Array ? payload : Buffer.concat(payload) };
}
