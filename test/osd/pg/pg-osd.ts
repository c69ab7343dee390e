/** A process of a PgWorld: what an OSD is apart from its place in the cluster. */
import { ClusterError } from "../../../cluster/base/error.ts";
import { type Epoch, type OsdId, type PeerName, peerName } from "../../../cluster/base/ids.ts";
import { SILENT_LOG } from "../../../cluster/base/log.ts";
import { loadConfig } from "../../../cluster/config/config.ts";
import { MemoryStore } from "../../../cluster/kv/memory-store.ts";
import type { Write } from "../../../cluster/kv/store.ts";
import type { EpochRecord } from "../../../cluster/map/epoch-record.ts";
import type { OsdMap } from "../../../cluster/map/osd-map.ts";
import { EMPTY_MAP } from "../../../cluster/map/osd-map-delta.ts";
import type { PgId } from "../../../cluster/map/pg-id.ts";
import { membersOf } from "../../../cluster/map/pg-interval.ts";
import { messageSize } from "../../../cluster/net/outgoing.ts";
import type {
  Outgoing,
  Received,
  RequestContext,
  Transport,
} from "../../../cluster/net/transport.ts";
import { OBJECT_CLASSES } from "../../../osd/class/classes.ts";
import { Dispatch } from "../../../osd/daemon/dispatch.ts";
import { LEASE_MS, LeaseBook } from "../../../osd/daemon/leases.ts";
import { loadMap } from "../../../osd/daemon/map-store.ts";
import { osdConfig } from "../../../osd/daemon/osd-config.ts";
import { OsdWork } from "../../../osd/daemon/osd-work.ts";
import { Maps, PeerCalls } from "../../../osd/daemon/peer-calls.ts";
import { Pgs } from "../../../osd/daemon/pgs.ts";
import { type OsdMessage, osdRegistry } from "../../../osd/message/peer-messages.ts";
import { isMutation, plan } from "../../../osd/op/plan.ts";
import type { PgHost } from "../../../osd/pg/backend/pg-host.ts";
import { loadCopies } from "../../../osd/pg/state/local-pg.ts";
import { PG_ROWS } from "../../../osd/pg/state/pg-rows.ts";
import { Reservations } from "../../../osd/scheduler/reservations.ts";
import { type KvObjectStore, openObjectStore } from "../../../osd/store/kv-object-store.ts";
import { Incarnation } from "../../sim/incarnation.ts";
import type { Scheduler } from "../../sim/scheduler.ts";
import { rethrow } from "../op/fake-object.ts";
import { storedJournalFile } from "../store/stored-journal-file.ts";

const TICK_MS = 100;
const SYNC_MS = 1;

export interface Request {
  readonly message: OsdMessage;
  readonly payload: Uint8Array;
}

/** What is on the disk of an OSD. Batches take their time, and go with the process that wrote them. */
export class StoredRows {
  readonly meta: SlowStore;
  readonly extents: SlowStore;
  readonly journal: SlowStore;

  constructor(scheduler: Scheduler) {
    this.meta = new SlowStore(scheduler);
    this.extents = new SlowStore(scheduler);
    this.journal = new SlowStore(scheduler);
  }

  drop(): void {
    this.meta.drop();
    this.extents.drop();
    this.journal.drop();
  }
}

class SlowStore extends MemoryStore {
  readonly #scheduler: Scheduler;
  #process = 0;

  constructor(scheduler: Scheduler) {
    super();
    this.#scheduler = scheduler;
  }

  override batch(writes: readonly Write[]): Promise<void> {
    const process = this.#process;
    return new Promise((resolve) => {
      this.#scheduler.after(SYNC_MS, () => {
        if (process === this.#process) void super.batch(writes).then(resolve);
      });
    });
  }

  drop(): void {
    this.#process += 1;
  }
}

/** What the process has around it. */
export interface Surroundings {
  readonly scheduler: Scheduler;
  readonly options: {
    readonly logEntries?: number;
  };
  /** Resolves when background work may go on. */
  admit(): Promise<void>;
  send(from: PeerName, to: OsdId, request: Request): void;
  /** Undefined if there is no answer in time, or a way is lost. */
  request(
    from: PeerName,
    to: OsdId,
    request: Request,
    timeoutMs: number,
  ): Promise<Request | undefined>;
  askUpThru(osd: OsdId, since: Epoch): void;
  askPgTemp(pg: PgId, osds: readonly OsdId[]): void;
  tellCreated(pg: PgId): void;
  fail(error: unknown): void;
}

interface PgOsdOptions {
  readonly world: Surroundings;
  readonly id: OsdId;
  readonly nonce: number;
  readonly disk: StoredRows;
}

export class PgOsd {
  readonly id: OsdId;
  readonly pgs: Pgs;
  readonly store: KvObjectStore;
  readonly dispatch: Dispatch;
  readonly peers: PeerCalls;
  /** Its clock, and what stops and ends it. */
  readonly life: Incarnation;
  readonly leases = new LeaseBook();
  readonly work: OsdWork;
  readonly #options: PgOsdOptions;
  readonly #maps: Maps;
  readonly #name: PeerName;

  static async start(options: PgOsdOptions): Promise<PgOsd> {
    const { world, disk } = options;
    const { meta, extents } = disk;
    const space = async () => ({ totalBytes: 1 << 30, usedBytes: 0 });
    const journal = storedJournalFile(disk.journal);
    const store = await openObjectStore({ meta, extents, journal, space });
    const { map, mapStore } = await loadMap(store);
    const { nowMs } = world.scheduler;
    const copies = await loadCopies(store.scanRows(PG_ROWS), nowMs);
    return new PgOsd(options, store, { map: map ?? EMPTY_MAP, mapStore, copies });
  }

  private constructor(
    options: PgOsdOptions,
    store: KvObjectStore,
    known: Pick<ConstructorParameters<typeof Pgs>[0], "map" | "mapStore" | "copies">,
  ) {
    const { world, id: self, nonce } = options;
    const clock = new Incarnation({
      scheduler: world.scheduler,
      skew: { startMs: 0, driftPpm: 0, wallOffsetMs: 0 },
      bug: (error) => world.fail(error),
    });
    this.life = clock;
    this.#options = options;
    this.id = self;
    this.store = store;
    this.#name = peerName(`osd.${self}`);
    const maps = new Maps(known.map, clock);
    this.#maps = maps;
    const transport = this.#transport();
    const peers = new PeerCalls({ self, nonce, clock, log: SILENT_LOG, transport, maps });
    this.peers = peers;
    const host = this.#host();
    this.pgs = new Pgs({
      host,
      clock,
      ...known,
      isUpIn: (map) => map.osds.get(self)?.nonce === nonce && map.osds.get(self)?.up === true,
    });
    const reservations = {
      backfill: new Reservations(() => 1, clock),
      scrub: new Reservations(() => 1, clock),
    };
    this.work = new OsdWork({ clock, settings: host.settings });
    const { pgs, leases, work } = this;
    const parts = { host, maps, peers, pgs, leases, work, reservations };
    this.dispatch = new Dispatch(parts);
    this.#tick();
  }

  get isAlive(): boolean {
    return this.life.isAlive;
  }

  get map(): OsdMap {
    return this.#maps.map;
  }

  follow(map: OsdMap, record: EpochRecord | undefined): void {
    this.peers.follow(map);
    this.#maps.advance(map, () => this.pgs.follow(map, record));
  }

  kill(): void {
    this.life.die();
    this.#options.disk.drop();
    for (const pg of this.pgs) pg.rest();
  }

  receive(received: Received<OsdMessage>): void {
    this.life.run(() => void this.dispatch.receive(received));
  }

  async answer(received: Received<OsdMessage>, context: RequestContext): Promise<Request> {
    return whole(await this.life.call(() => this.dispatch.answer(received, context)));
  }

  #tick(): void {
    const { life: clock } = this;
    for (const pg of this.pgs) {
      pg.tick(clock.nowMs());
      if (pg.leader?.phase === "active")
        this.#renew(membersOf(pg.leader.interval.situation.acting));
    }
    clock.after(TICK_MS, () => this.#tick());
  }

  #renew(members: readonly OsdId[]): void {
    const askedMs = this.life.nowMs();
    const question = { type: "lease", sender: this.peers.sender } as const;
    for (const osd of members) {
      if (osd === this.id) continue;
      void this.peers.question(osd, question, "leased", LEASE_MS / 2).then((answer) => {
        if (answer !== undefined) this.leases.took(osd, askedMs, answer);
      });
    }
  }

  #transport(): Transport<OsdMessage> {
    const { world } = this.#options;
    const self = this.#name;
    const numberOf = (peer: PeerName): OsdId => Number(peer.slice("osd.".length)) as OsdId;
    return {
      self,
      route: () => {},
      send: (peer, outgoing) => {
        if (this.isAlive) world.send(self, numberOf(peer), whole(outgoing));
        return true;
      },
      request: async (peer, outgoing, { timeoutMs = 30_000, signal } = {}) => {
        const answering = world.request(self, numberOf(peer), whole(outgoing), timeoutMs);
        const aborted = new Promise<undefined>((resolve) => {
          signal?.addEventListener("abort", () => resolve(undefined), { once: true });
        });
        const answer = await this.life.pass(Promise.race([answering, aborted]));
        if (answer === undefined) throw new ClusterError("TIMEOUT", "no answer in time");
        return { from: peer, ...answer };
      },
      close: async () => {},
    };
  }

  #host(): PgHost {
    const { id: self } = this;
    const { world } = this.#options;
    const [maps, peers, store] = [this.#maps, this.peers, this.store];
    const classes = OBJECT_CLASSES;
    const { logEntries = 1_000 } = world.options;
    const settings = {
      ...loadConfig(osdConfig, {}).values,
      pgLogEntries: logEntries,
      scrubInterval: 0,
      deepScrubInterval: 0,
    };
    return {
      self,
      clock: this.life,
      log: SILENT_LOG,
      store,
      settings,
      planner: {
        plan: (object, steps, payload, client) =>
          plan(object, steps, payload, {
            store,
            classes,
            client,
            wallMs: 0,
            onMethodError: rethrow,
          }),
        isMutation: (steps) => isMutation(steps, classes),
      },
      get map() {
        return maps.map;
      },
      get sender() {
        return peers.sender;
      },
      nextMap: (withinMs) => maps.nextWithin(withinMs),
      ask: (interval, osd, question, type, payload) =>
        peers.ask(interval, osd, question, type, payload),
      send: (osd, message, payload) => peers.send(osd, message, payload),
      askUpThru: (since) => world.askUpThru(self, since),
      askPgTemp: (pg, osds) => world.askPgTemp(pg, osds),
      tellCreated: (pg) => world.tellCreated(pg),
      leaseUntilMs: (members, since) =>
        this.leases.untilMs(members, { since, mapEpoch: maps.map.epoch }),
      grantedUntilMs: (osd) => this.leases.grantedUntilMs(osd),
      renewLeases: (members) => this.#renew(members),
      admit: () => world.admit(),
      committed: () => {},
      spent: () => {},
      recovered: () => {},
      reserve: async () => () => {},
      forget: (pg) => this.pgs.forget(pg),
      fail: (error) => {
        if (this.isAlive) world.fail(error);
      },
    };
  }
}

/** As it arrives: what does not fit into a message fails here as it would there. */
function whole(outgoing: Outgoing<OsdMessage>): Request {
  messageSize(osdRegistry, outgoing);
  const { message, payload = new Uint8Array(0) } = outgoing;
  return { message, payload: payload instanceof Uint8Array ? payload : Buffer.concat(payload) };
}
