/**
 * Loads the PGs of an OSD at startup.
 *
 * A PG with a corrupt or missing metadata record loses its log and becomes incomplete, so that it is
 * backfilled from its peers. Its objects stay in place (invariant O12).
 */
import type { Epoch } from "../../../cluster/base/ids.ts";
import type { LenientRecord } from "../../../cluster/kv/checksummed-store.ts";
import type { Write } from "../../../cluster/kv/store.ts";
import type { PgId } from "../../../cluster/map/pg-id.ts";
import { compareVersions } from "../../../cluster/message/object-version.ts";
import { decode } from "../../../cluster/wire/codec.ts";
import type { ObjectStore } from "../../store/object-store.ts";
import type { LogEntry } from "../../types/log-entry.ts";
import { type Duplicate, DuplicateTable } from "./duplicates.ts";
import { addToCounts, duplicateCodec, LocalPg } from "./local-pg.ts";
import { MissingSet, missingObject } from "./missing-set.ts";
import { NO_DAMAGE, pgDamage } from "./pg-damage.ts";
import { EMPTY_PG_INFO, NOTHING_BACKFILLED, type PgInfo, pgInfo } from "./pg-info.ts";
import { ALL_PG_KEYS, PG_KEY_KINDS, parsePgKey } from "./pg-keys.ts";
import { PgLog, storedLogEntry } from "./pg-log.ts";

export interface LoadedPgs {
  readonly localPgs: readonly LocalPg[];
  /** The PGs among `localPgs` whose logs have just been discarded. */
  readonly damagedPgs: readonly LocalPg[];
}

/** `mapEpoch` is the epoch of the OSD's stored map. */
export async function loadLocalPgs(
  store: Pick<ObjectStore, "scanRecords" | "commit">,
  mapEpoch: Epoch,
  nowMs: number,
): Promise<LoadedPgs> {
  const localPgs: LocalPg[] = [];
  const damagedPgs: LocalPg[] = [];
  for await (const loader of groupByPg(store.scanRecords(ALL_PG_KEYS))) {
    let local = loader.finish(nowMs);
    if (local === undefined) {
      local = new LocalPg(loader.pg);
      await store.commit({ sequencer: local.name, records: loader.salvageInto(local, mapEpoch) });
      damagedPgs.push(local);
    }
    localPgs.push(local);
  }
  return { localPgs, damagedPgs };
}

async function* groupByPg(records: AsyncIterable<LenientRecord>): AsyncGenerator<PgLoader> {
  let loader: PgLoader | undefined;
  for await (const record of records) {
    const { pg, kind } = parsePgKey(record[0]);
    if (loader === undefined || loader.pg.pool !== pg.pool || loader.pg.seed !== pg.seed) {
      if (loader !== undefined) yield loader;
      loader = new PgLoader(pg);
    }
    loader.add(kind, record);
  }
  if (loader !== undefined) yield loader;
}

class PgLoader {
  readonly pg: PgId;
  #info: PgInfo | undefined;
  #damage = NO_DAMAGE;
  #hasCorruptRecord = false;
  readonly #keys: Uint8Array[] = [];
  readonly #entries: LogEntry[] = [];
  readonly #missing = new MissingSet();
  readonly #duplicates: Duplicate[] = [];

  constructor(pg: PgId) {
    this.pg = pg;
  }

  add(kind: number, [key, value]: LenientRecord): void {
    if (kind !== PG_KEY_KINDS.info && kind !== PG_KEY_KINDS.damage) this.#keys.push(key);
    // Copy the value: it may be a view of a larger buffer, and log entries are long-lived.
    const bytes = value && Uint8Array.from(value);
    if (bytes === undefined) this.#hasCorruptRecord = true;
    else if (kind === PG_KEY_KINDS.info) this.#info = decode(pgInfo, bytes);
    else if (kind === PG_KEY_KINDS.entry) this.#entries.push(decode(storedLogEntry, bytes));
    else if (kind === PG_KEY_KINDS.missing) this.#missing.set(decode(missingObject, bytes));
    else if (kind === PG_KEY_KINDS.duplicate) this.#duplicates.push(decode(duplicateCodec, bytes));
    else if (kind === PG_KEY_KINDS.damage) this.#damage = decode(pgDamage, bytes);
  }

  /** Returns undefined if the metadata is damaged. */
  finish(nowMs: number): LocalPg | undefined {
    const info = this.#info;
    if (info === undefined || this.#hasCorruptRecord || !this.#hasWholeLog(info)) return undefined;
    const log = new PgLog(info.logTail, this.#entries);
    for (const missing of [...this.#missing]) {
      const { need, object } = missing;
      // A corrupt object is marked as needing its newest write. If a crash has lost that write,
      // fall back to the newest version still in the log.
      if (need.number <= log.tail.number || log.contains(need)) continue;
      this.#missing.set({ ...missing, need: log.latestVersionOf(object) ?? need });
    }
    const duplicates = new DuplicateTable(this.#duplicates, nowMs);
    let { counts } = info;
    for (const entry of this.#entries) {
      if (entry.request !== undefined) duplicates.noteRequest(entry.request, nowMs);
      // The info is not rewritten on every append, so add the deltas of newer entries.
      if (compareVersions(entry.version, info.lastUpdate) > 0) counts = addToCounts(counts, entry);
    }
    const contents = { log, missing: this.#missing, duplicates, damage: this.#damage };
    return new LocalPg(this.pg, { info: { ...info, counts }, ...contents });
  }

  /** Gives an empty PG the history that is still readable. Returns the writes that persist it. */
  salvageInto(local: LocalPg, mapEpoch: Epoch): Write[] {
    const info = this.#info ?? EMPTY_PG_INFO;
    // If every complete copy is lost, this version ranks the stored objects above an empty copy.
    const number = Math.max(1, info.lastUpdate.number, this.#entries.at(-1)?.version.number ?? 0);
    local.log.reset({ epoch: mapEpoch, number });
    const counts = { ...info.counts, isEstimate: true };
    return [
      ...this.#keys.map((key) => ({ type: "delete", key }) as const),
      local.updateInfo({ ...info, counts, lastBackfill: NOTHING_BACKFILLED }),
      local.updateDamage({
        ...this.#damage,
        lostLog: { epoch: mapEpoch, isAccepted: false },
        faults: this.#damage.faults + 1,
      }),
    ];
  }

  #hasWholeLog({ logTail, lastUpdate }: PgInfo): boolean {
    let head = logTail;
    for (const { version } of this.#entries) {
      if (version.number !== head.number + 1 || version.epoch < head.epoch) return false;
      head = version;
    }
    return head.number >= lastUpdate.number;
  }
}
