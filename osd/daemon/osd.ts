/**
 * Shell: an OSD. It ties together its place in the cluster (member.ts), its store, and its PGs, and gives each what it needs of
 * the others. It decides nothing.
 */

import type { Clock, Timer } from "../../cluster/base/clock.ts";
import { isClusterError } from "../../cluster/base/error.ts";
import { type Epoch, epoch, type OsdId } from "../../cluster/base/ids.ts";
import type { Log } from "../../cluster/base/log.ts";
import type { EpochRecord } from "../../cluster/map/epoch-record.ts";
import type { OsdMap } from "../../cluster/map/osd-map.ts";
import { EMPTY_MAP } from "../../cluster/map/osd-map-delta.ts";
import { membersOf } from "../../cluster/map/pg-interval.ts";
import { pgEntry } from "../../cluster/map/pg-table.ts";
import type { ControllerMessage } from "../../cluster/message/controller.ts";
import type { PgStat } from "../../cluster/message/osd-report.ts";
import type { StreamNetwork } from "../../cluster/net/stream.ts";
import type { Connectivity, Transport, TransportHandler } from "../../cluster/net/transport.ts";
import { LONG_TICK_SLACK_MS } from "../../cluster/runtime/core.ts";
import type { ZooKeeperClient } from "../../cluster/zookeeper/client/client.ts";
import { OBJECT_CLASSES } from "../class/classes.ts";
import type { OsdMessage } from "../message/peer-messages.ts";
import { createPlanner } from "../op/plan.ts";
import type { PgHost } from "../pg/backend/pg-host.ts";
import type { Leader } from "../pg/primary.ts";
import { loadCopies, type PgCopy } from "../pg/state/local-pg.ts";
import { PG_ROWS } from "../pg/state/pg-rows.ts";
import { takePlaces } from "../scheduler/acquire-reservations.ts";
import { OPERATION_WORK_BYTES } from "../scheduler/background.ts";
import { Reservations } from "../scheduler/reservations.ts";
import type { ObjectStore, StoreSpace } from "../store/object-store.ts";
import { ControllerRequests } from "./controller-requests.ts";
import { DiskWatch } from "./disk-watch.ts";
import { Dispatch } from "./dispatch.ts";
import { LEASE_MS, LeaseBook } from "./leases.ts";
import { loadMap, type MapStore } from "./map-store.ts";
import { OsdMember } from "./member.ts";
import type { OsdSettings } from "./osd-config.ts";
import { OsdWork } from "./osd-work.ts";
import { Maps, PeerCalls } from "./peer-calls.ts";
import { statOfPg } from "./pg-statistics.ts";
import { Pgs } from "./pgs.ts";
import { SpaceReclaimer } from "./space-reclaimer.ts";

const TICK_MS = 250;
const RENEW_MS = LEASE_MS / 2;
/** Leases that nobody has used for so long are not renewed: who reads next asks for one. */
const UNUSED_MS = 15_000;
const REPORT_MS = 1_000;
/** All PGs are reported again after so many reports, for a controller that is new. */
const FULL_REPORT_EVERY = 10;
/** Minimum client writes between two reports that are sent early because the disk is filling up. */
const MIN_EARLY_REPORT_BYTES = 4 << 20;

export interface OsdOptions {
  readonly osd: OsdId;
  /** Of its store. */
  readonly uuid: string;
  /** Of this process, random. */
  readonly nonce: number;
  readonly host: string;
  /** Empty if it has none. */
  readonly deviceClass: string;
  readonly version: string;
  /** Where peers and clients reach it. */
  readonly address: string;
  /** Where heartbeats go, and the controller's questions. */
  readonly heartbeatAddress: string;
  readonly store: ObjectStore;
  readonly client: ZooKeeperClient;
  readonly clock: Clock;
  readonly log: Log;
  readonly network: StreamNetwork;
  /** Serves the heartbeat address. Called once. */
  readonly attachHeartbeats: (
    handler: TransportHandler<ControllerMessage>,
  ) => Transport<ControllerMessage>;
  /** Serves the address. Called once. */
  readonly attach: (handler: TransportHandler<OsdMessage>) => Transport<OsdMessage> & Connectivity;
  readonly settings: OsdSettings;
  /** Must not go on. Ends the process. */
  readonly fail: (error: unknown) => void;
}

interface Known {
  readonly map: OsdMap | undefined;
  readonly mapStore: MapStore;
  readonly copies: readonly PgCopy[];
  readonly space: StoreSpace;
}

export class Osd {
  readonly pgs: Pgs;
  readonly member: OsdMember;
  readonly work: OsdWork;
  readonly #options: OsdOptions;
  readonly #maps: Maps;
  readonly #peers: PeerCalls;
  readonly #leases = new LeaseBook();
  readonly #requests: ControllerRequests;
  readonly #disk: DiskWatch;
  readonly #reclaimer: SpaceReclaimer;
  /** Places that PGs of this OSD have here, and those that PGs of others have. */
  readonly #own: Record<"backfill" | "scrub", Reservations>;
  readonly #renewing = new Set<OsdId>();
  readonly #reported = new Map<string, string>();
  #settings: OsdSettings;
  #timer: Timer | undefined;
  #isClosed = false;
  #tickedMs: number;
  #renewMs = 0;
  /** When a lease was last of use. */
  #leasedMs = 0;
  #reportMs = 0;
  #reportCount = 0;
  /** Bytes left until an early usage report, which keeps fast writers from using up the reserve. */
  #bytesUntilReport = Number.POSITIVE_INFINITY;
  #sequence = 0;

  /** Reads what the store knows; then it joins the cluster and serves by itself. */
  static async start(options: OsdOptions): Promise<Osd> {
    const { store, clock } = options;
    const { map, mapStore } = await loadMap(store);
    const copies = await loadCopies(store.scanRows(PG_ROWS), clock.nowMs());
    return new Osd(options, { map, mapStore, copies, space: await store.space() });
  }

  private constructor(options: OsdOptions, { map, mapStore, copies, space }: Known) {
    const { osd, nonce, clock, log, fail, settings } = options;
    this.#options = options;
    this.#settings = settings;
    this.#maps = new Maps(map ?? EMPTY_MAP, clock);
    this.work = new OsdWork({ clock, settings });
    const places = (): Record<"backfill" | "scrub", Reservations> => ({
      backfill: new Reservations(() => this.#settings.backfillsMax, clock),
      scrub: new Reservations(() => 1, clock),
    });
    this.#own = places();
    const host = this.#hostOfPgs();
    this.pgs = new Pgs({
      host,
      clock,
      mapStore,
      copies,
      map: this.#maps.map,
      isUpIn: (newer) => this.#isUpIn(newer),
    });
    let dispatch: Dispatch | undefined;
    const transport = options.attach({
      receive: (received) => dispatch?.receive(received),
      answer: async (received, context) => await (dispatch as Dispatch).answer(received, context),
    });
    const maps = this.#maps;
    this.#peers = new PeerCalls({ self: osd, nonce, clock, log, transport, maps });
    const parts = { host, maps, peers: this.#peers, pgs: this.pgs, leases: this.#leases };
    dispatch = new Dispatch({ ...parts, work: this.work, reservations: places() });
    this.member = new OsdMember({
      ...options,
      bytes: space.totalBytes,
      graceMs: settings.heartbeatGrace,
      attach: options.attachHeartbeats,
      connectivity: transport,
      known: map,
      sharing: () => this.#sharing(),
      onMap: (newer, record) => this.#mapChanged(newer, record),
    });
    this.#requests = new ControllerRequests({
      osd,
      nonce,
      controller: this.member.controller,
      fail,
    });
    this.#disk = new DiskWatch(options.store, host.fail);
    const { scheduler } = this.work;
    this.#reclaimer = new SpaceReclaimer({ store: options.store, scheduler, log, fail: host.fail });
    this.#tickedMs = options.clock.nowMs();
    this.#tick();
  }

  /** By the newest map: whether it has a part in anything. */
  get isUp(): boolean {
    return this.#isUpIn(this.#maps.map);
  }

  get map(): OsdMap {
    return this.#maps.map;
  }

  /** Takes effect at once. */
  setSettings(settings: OsdSettings): void {
    this.#settings = settings;
    this.work.setSettings(settings);
    this.member.setGrace(settings.heartbeatGrace);
  }

  /** Says that it stops, finishes what it has begun, and is gone. The store stays the caller's to close. */
  async close(): Promise<void> {
    if (this.#isClosed) return;
    this.#isClosed = true;
    this.#timer?.cancel();
    await this.member.close();
    for (const pg of this.pgs) pg.rest();
    this.work.scheduler.close();
    await this.pgs.saved();
  }

  #isUpIn({ osds }: OsdMap): boolean {
    const { osd, nonce } = this.#options;
    const info = osds.get(osd);
    return info?.up === true && info.nonce === nonce;
  }

  #mapChanged(map: OsdMap, record: EpochRecord | undefined): void {
    if (this.#isClosed) return;
    // Members say with them how much of the map they have on their disks.
    this.#leasedMs = this.#options.clock.nowMs();
    this.#peers.follow(map);
    // PGs first: whoever waits for a map finds them as it has them.
    this.#maps.advance(map, () => this.pgs.follow(map, record));
  }

  /** Who is in a PG with this OSD. */
  #sharing(): ReadonlySet<OsdId> {
    const sharing = new Set<OsdId>();
    for (const { situation } of this.pgs) {
      if (situation === undefined) continue;
      for (const osd of membersOf(situation.acting)) sharing.add(osd);
      for (const osd of membersOf(situation.up)) sharing.add(osd);
    }
    sharing.delete(this.#options.osd);
    return sharing;
  }

  #tick(): void {
    const { clock } = this.#options;
    const nowMs = clock.nowMs();
    const passedMs = Math.min(nowMs - this.#tickedMs, TICK_MS + LONG_TICK_SLACK_MS);
    const { commits } = this.work.counts;
    this.#disk.tick(passedMs, commits);
    const { fullness = "ok" } = this.map.osds.get(this.#options.osd) ?? {};
    this.#reclaimer.tick(passedMs, { commits, isUrgent: fullness !== "ok" });
    this.#tickedMs = nowMs;
    for (const pg of this.pgs) pg.tick(nowMs);
    if (nowMs >= this.#renewMs) {
      this.#renewMs = nowMs + RENEW_MS;
      if (nowMs - this.#leasedMs < UNUSED_MS) this.#renewAll();
    }
    if (nowMs >= this.#reportMs && this.isUp) this.#startReport();
    this.#timer = clock.after(TICK_MS, () => this.#tick(), LONG_TICK_SLACK_MS);
  }

  #startReport(): void {
    this.#reportMs = this.#options.clock.nowMs() + REPORT_MS;
    this.#bytesUntilReport = Number.POSITIVE_INFINITY;
    // An unreachable controller is tolerated. A failure to read the disk usage is fatal.
    this.#report().catch((error: unknown) => {
      if (!this.#isClosed) this.#options.fail(error);
    });
  }

  #renewAll(): void {
    const members = new Set<OsdId>();
    for (const { leader } of this.pgs) {
      if (leader?.phase !== "active") continue;
      for (const osd of membersOf(leader.interval.situation.acting)) members.add(osd);
    }
    members.delete(this.#options.osd);
    this.#renew([...members]);
  }

  #renew(members: readonly OsdId[]): void {
    for (const osd of members) {
      if (this.#renewing.has(osd)) continue;
      this.#renewing.add(osd);
      this.#ask(osd).catch((error: unknown) => this.#failed(error));
    }
  }

  async #ask(osd: OsdId): Promise<void> {
    const askedMs = this.#options.clock.nowMs();
    const question = { type: "lease", sender: this.#peers.sender } as const;
    const answer = await this.#peers.question(osd, question, "leased", LEASE_MS / 2);
    this.#renewing.delete(osd);
    if (answer !== undefined) this.#leases.took(osd, askedMs, answer);
  }

  async #report(): Promise<void> {
    const { osd, nonce, store, clock } = this.#options;
    const { map } = this.#maps;
    const isFull = this.#reportCount % FULL_REPORT_EVERY === 0;
    this.#reportCount += 1;
    const space = await store.space();
    const untilFullBytes = space.totalBytes * map.ratios.full - space.usedBytes;
    if (untilFullBytes > 0)
      this.#bytesUntilReport = Math.max(MIN_EARLY_REPORT_BYTES, untilFullBytes / 2);
    const stat = { ...this.work.report(), ...space, wallMs: clock.wallMs() };
    const pgs = this.#pgStats(isFull);
    try {
      await this.member.controller.request(
        { type: "stats", osd, nonce, epoch: map.epoch, stat, pgs },
        { timeoutMs: REPORT_MS },
      );
    } catch (error) {
      this.#reported.clear();
      this.#failed(error);
    }
  }

  /** Of those that changed since they were reported, or of all. */
  #pgStats(isFull: boolean): PgStat[] {
    const stats: PgStat[] = [];
    for (const { copy, leader } of this.pgs) {
      if (leader === undefined) continue;
      const isCreating = pgEntry(this.#maps.map.creating, copy.pg) !== undefined;
      const stat = statOfPg({ copy, leader, isCreating });
      const shown = JSON.stringify(stat);
      if (!isFull && this.#reported.get(copy.name) === shown) continue;
      this.#reported.set(copy.name, shown);
      this.#sequence += 1;
      const lastClean = this.#neededSince(leader, stat);
      stats.push({ ...stat, lastClean, sequence: this.#sequence });
    }
    return stats;
  }

  /**
   * A PG that is clean needs of the map's history only what its members do not have on their disks. It moves on with every epoch,
   * which alone is no reason to report the PG.
   */
  #neededSince({ isClean, interval }: Leader, { lastClean }: Pick<PgStat, "lastClean">): Epoch {
    if (!isClean) return lastClean;
    const { osd } = this.#options;
    const others = membersOf(interval.situation.acting).filter((member) => member !== osd);
    const saved = Math.min(this.pgs.savedEpoch, this.#leases.savedBy(others));
    return epoch(Math.max(lastClean, saved));
  }

  /** What passes is tried again; the rest ends the process. */
  #failed(error: unknown): void {
    if (!this.#isClosed && !isClusterError(error)) this.#options.fail(error);
  }

  #hostOfPgs(): PgHost {
    const { osd: self, clock, log, store, fail } = this.#options;
    const osd = this;
    return {
      self,
      clock,
      log,
      store,
      planner: createPlanner(store, OBJECT_CLASSES, clock, log),
      get settings() {
        return osd.#settings;
      },
      get map() {
        return osd.#maps.map;
      },
      get sender() {
        return osd.#peers.sender;
      },
      nextMap: (withinMs) => this.#maps.nextWithin(withinMs),
      ask: (interval, peer, question, type, payload) =>
        this.#peers.ask(interval, peer, question, type, payload),
      send: (peer, message, payload) => this.#peers.send(peer, message, payload),
      askUpThru: (since) => this.#requests.upThru(since),
      askPgTemp: (pg, osds) => this.#requests.pgTemp(pg, osds),
      tellCreated: (pg) => this.#requests.created(pg),
      leaseUntilMs: (members, since) => {
        this.#leasedMs = clock.nowMs();
        return this.#leases.untilMs(members, { since, mapEpoch: this.#maps.map.epoch });
      },
      grantedUntilMs: (peer) => this.#leases.grantedUntilMs(peer),
      renewLeases: (members) => this.#renew(members),
      admit: (kind, bytes, signal) => this.work.scheduler.admit(kind, bytes, signal),
      spent: (kind, bytes) => this.work.scheduler.spent(kind, bytes),
      recovered: (objects, bytes) => this.work.recovered(objects, bytes),
      committed: (bytes, latencyMs) => {
        this.work.committed(bytes, latencyMs);
        // `bytes` does not include omap rows, which hold small S3 objects.
        this.#bytesUntilReport -= bytes + OPERATION_WORK_BYTES;
        if (this.#bytesUntilReport <= 0) this.#startReport();
      },
      reserve: (interval, pg, wanted) => {
        const peers = this.#peers;
        const failed = (error: unknown): void => this.#failed(error);
        const own = this.#own[wanted.kind];
        return takePlaces({ own, peers, failed }, interval, { pg, ...wanted });
      },
      forget: (pg) => this.pgs.forget(pg),
      fail: (error) => {
        if (!this.#isClosed) fail(error);
      },
    };
  }
}
