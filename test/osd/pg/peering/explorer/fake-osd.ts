/** A real `Pg` for one interval, on a host whose clock stands still and whose store commits at once. */
import { type Epoch, type OsdId, poolId } from "../../../../../cluster/base/ids.ts";
import { SILENT_LOG } from "../../../../../cluster/base/log.ts";
import { loadConfig } from "../../../../../cluster/config/config.ts";
import type { OsdMap } from "../../../../../cluster/map/osd-map.ts";
import type { PgMapping } from "../../../../../cluster/map/pg-interval.ts";
import { encode } from "../../../../../cluster/wire/codec.ts";
import { osdConfig } from "../../../../../osd/config/osd-config.ts";
import type { PgHost } from "../../../../../osd/pg/backend/pg-host.ts";
import type { OsdMessage } from "../../../../../osd/pg/message/peer-messages.ts";
import { Pg } from "../../../../../osd/pg/pg.ts";
import { DuplicateTable } from "../../../../../osd/pg/state/duplicates.ts";
import { LocalPg } from "../../../../../osd/pg/state/local-pg.ts";
import { MissingSet } from "../../../../../osd/pg/state/missing-set.ts";
import { NO_DAMAGE } from "../../../../../osd/pg/state/pg-damage.ts";
import {
  EMPTY_PG_INFO,
  NOTHING_BACKFILLED,
  type PgInfo,
  pgInfo,
} from "../../../../../osd/pg/state/pg-info.ts";
import { PgKeys } from "../../../../../osd/pg/state/pg-keys.ts";
import { loadLocalPgs } from "../../../../../osd/pg/state/pg-loader.ts";
import { PgLog, storedLogEntry } from "../../../../../osd/pg/state/pg-log.ts";
import type { ObjectKey, Transaction } from "../../../../../osd/store/object-store.ts";
import { entry } from "../../entries.ts";
import type { Copy } from "./state.ts";

export const PG = { pool: poolId(1), seed: 0 };
const SETTINGS = loadConfig(osdConfig, {}).values;
const CLOCK = { nowMs: () => 0, wallMs: () => 1, after: () => ({ cancel() {} }) };
/** Keeps the primary from recounting and scrubbing the PG. */
const NO_BACKGROUND_WORK = { counts: EMPTY_PG_INFO.counts, lastScrub: { shallowMs: 1, deepMs: 1 } };

export type Response = { readonly message: OsdMessage } | undefined;

/** The network, the controller and the disks. */
export interface Environment {
  waitForMap(): Promise<void>;
  requestUpThru(): void;
  requestPgTemp(osds: readonly OsdId[]): void;
  fail(error: unknown): void;
  readMap(): OsdMap;
  call(from: OsdId, to: OsdId, request: OsdMessage): Promise<Response>;
  save(osd: OsdId, copy: Copy): void;
}

/** Implements the part of `PgHost` that peering and activation use. */
export class FakeOsd {
  readonly self: OsdId;
  readonly pg: Pg;
  objects: Set<string>;
  readonly clock = CLOCK;
  readonly log = SILENT_LOG;
  readonly settings = SETTINGS;
  readonly store = {
    openNow: (key: ObjectKey) => ({ key, close() {} }),
    commit: async ({ changes = [], records = [] }: Transaction) => {
      // Peering changes objects only by removing them.
      for (const { object } of changes) this.objects.delete(object.key.name);
      if (records.length > 0) this.save();
    },
  };
  readonly #environment: Environment;

  constructor(environment: Environment, self: OsdId, copy: Copy, mapping: PgMapping) {
    this.#environment = environment;
    this.self = self;
    this.objects = new Set(copy.objects);
    const local = new LocalPg(PG, {
      info: { ...copy.info, ...NO_BACKGROUND_WORK, sameIntervalSince: this.map.epoch },
      log: new PgLog(copy.info.logTail, copy.entries),
      missing: new MissingSet(),
      duplicates: new DuplicateTable(),
      damage: { lostLog: copy.lostLog, ...NO_DAMAGE },
    });
    for (const object of copy.missing) local.missing.set(object);
    this.pg = new Pg(this as unknown as PgHost, local, { mapping, leaseExpiresAtMs: 0 });
  }

  get map(): OsdMap {
    return this.#environment.readMap();
  }

  readonly call = (_: unknown, to: OsdId, request: OsdMessage) =>
    this.#environment.call(this.self, to, request);
  readonly waitForMap = () => this.#environment.waitForMap();
  readonly requestUpThru = () => this.#environment.requestUpThru();
  readonly requestPgTemp = (_: unknown, osds: OsdId[]) => this.#environment.requestPgTemp(osds);
  readonly fail = (error: unknown) => this.#environment.fail(error);
  readonly isFailsafeFull = () => false;
  reportClean(): void {}

  /** A backfill target gets only the log entry. */
  write(object: string): void {
    const { log, info } = this.pg.local;
    log.append(entry(`${this.map.epoch}'${log.head.number + 1}`, { object }));
    if (info.lastBackfill === undefined) this.objects.add(object);
    this.save();
  }

  /** Replaces the log's entries with one that stands for many writes to other objects. */
  trimLog(): void {
    const { log } = this.pg.local;
    const { number } = log.head;
    log.append(entry(`${this.map.epoch}'${number + 1}`, { object: "other", isRemoval: true }));
    log.trimTo(number);
    this.save();
  }

  /** Has the effect of recovery, or of a backfill from `primary`. */
  recover(primary: FakeOsd): void {
    const { local } = this.pg;
    for (const { object } of [...local.missing]) {
      this.objects.add(object);
      local.clearMissing(object);
    }
    if (local.info.lastBackfill !== undefined) this.objects = new Set(primary.objects);
    local.updateInfo({ lastBackfill: undefined });
    this.save();
  }

  /** Makes the PG's in-memory state durable. */
  save(): void {
    this.#environment.save(this.self, toCopy(this.pg.local, [...this.objects].sort()));
  }
}

function toCopy({ info, log, missing, damage }: LocalPg, objects: readonly string[]): Copy {
  return {
    info,
    entries: log.after(log.tail),
    missing: [...missing],
    lostLog: damage.lostLog,
    objects,
  };
}

/** The copy that `PgRegistry.createFromPeer` creates. */
export function createFromPeer({ history, pastIntervals }: PgInfo): Copy {
  const info = { ...EMPTY_PG_INFO, history, pastIntervals, lastBackfill: NOTHING_BACKFILLED };
  return { info, entries: [], missing: [], lostLog: undefined, objects: [] };
}

/** Returns what the real loader salvages from a copy with a corrupt record. */
export async function corrupt(copy: Copy, record: "info" | "log", epoch: Epoch): Promise<Copy> {
  const keys = new PgKeys(PG);
  async function* scanRecords() {
    yield [keys.info, record === "info" ? undefined : encode(pgInfo, copy.info)] as const;
    if (record === "log") yield [keys.entry(0), undefined] as const;
    for (const entry of copy.entries)
      yield [keys.entry(entry.version.number), encode(storedLogEntry, entry)] as const;
  }
  const { damagedPgs } = await loadLocalPgs({ scanRecords, commit: async () => {} }, epoch, 0);
  return toCopy(damagedPgs[0] as LocalPg, copy.objects);
}
