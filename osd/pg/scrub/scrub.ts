/**
 * Scrub: compares a PG's objects across its members, one chunk at a time, with client writes to
 * that chunk blocked.
 *
 * Copies that are provably wrong are repaired automatically; other differences are reported as
 * inconsistent. A shallow scrub compares versions, sizes, attributes and omap. A deep scrub also
 * compares data.
 */
import { assert } from "../../../cluster/base/assert.ts";
import type { OsdId } from "../../../cluster/base/ids.ts";
import { MAX_SCAN_OBJECTS, type ScrubbedObject } from "../../message/peer-messages.ts";
import type { ListedObject, Position } from "../../store/object-store.ts";
import { type PositionRange, positionsOfPg } from "../../store/position.ts";
import type { ObjectRef } from "../../types/log-entry.ts";
import type { WriteBlocker } from "../backend/chunk.ts";
import { findChunkEnd, MAX_CHUNK_BYTES } from "../backend/chunk.ts";
import type { Interval } from "../backend/interval.ts";
import type { PgHost } from "../backend/pg-host.ts";
import type { PgPeer } from "../backend/pg-peer.ts";
import type { Recovery } from "../recovery/recovery.ts";
import type { LocalPg } from "../state/local-pg.ts";
import { compareCopies, type ObjectCopies, scrubObject } from "./scrub-map.ts";

/** Maximum inconsistent objects listed per PG. Further ones are only counted. */
const MAX_LISTED_INCONSISTENT = 1_000;
/** Maximum total size of the names in a scrub map, so that the map fits in one message. */
const MAX_NAME_BYTES = 2 << 20;

export interface ScrubContext {
  readonly host: PgHost;
  readonly local: LocalPg;
  readonly interval: Interval;
  readonly peers: readonly PgPeer[];
  readonly recovery: Recovery;
  readonly gate: WriteBlocker;
}

export interface InconsistentObject {
  readonly object: string;
  readonly copies: ObjectCopies;
}

export interface ScrubResult {
  readonly objects: number;
  readonly repaired: number;
  readonly inconsistent: readonly InconsistentObject[];
  readonly inconsistentCount: number;
}

export class Scrub {
  readonly #context: ScrubContext;

  constructor(context: ScrubContext) {
    this.#context = context;
  }

  /** Returns undefined if a member goes down during the scrub. */
  async run(options: {
    readonly isDeep: boolean;
    readonly trustPrimary: boolean;
  }): Promise<ScrubResult | undefined> {
    const { host, local, interval, peers } = this.#context;
    assert(
      peers.every((peer) => peer.isComplete),
      "backfill must finish before a PG is scrubbed",
    );
    const all = positionsOfPg(local.pg, interval.mapping.pgNum);
    const result = { objects: 0, repaired: 0, inconsistentCount: 0 };
    const inconsistent: InconsistentObject[] = [];
    let from: Position = all.from;
    for (;;) {
      const range = { pool: local.pg.pool, from, until: all.until };
      const maxBytes = options.isDeep ? MAX_CHUNK_BYTES : Number.POSITIVE_INFINITY;
      const next = await findChunkEnd(host.store, range, maxBytes);
      const chunk = { from, until: next ?? all.until };
      const found = await this.#scrubChunk(chunk, options);
      if (found === undefined) return undefined;
      result.objects += found.objects;
      result.repaired += found.repaired;
      result.inconsistentCount += found.inconsistent.length;
      inconsistent.push(
        ...found.inconsistent.slice(0, MAX_LISTED_INCONSISTENT - inconsistent.length),
      );
      if (next === undefined) return { ...result, inconsistent };
      from = next;
    }
  }

  async #scrubChunk(
    chunk: PositionRange,
    { isDeep, trustPrimary }: { readonly isDeep: boolean; readonly trustPrimary: boolean },
  ): Promise<Omit<ScrubResult, "inconsistentCount"> | undefined> {
    const { host, interval, gate } = this.#context;
    await host.admit("scrub", 0, interval.signal);
    interval.throwIfEnded();
    return await gate.withWritesBlocked(chunk, async () => {
      const maps = await this.#collectMaps(chunk, isDeep);
      if (maps === undefined) return undefined;
      // Charge only the bytes actually read: small PGs hold far less than a full chunk.
      if (isDeep) host.charge("scrub", totalSize(maps.get(host.self)));
      const names = new Map([...maps.values()].flatMap((map) => [...map]));
      const inconsistent: InconsistentObject[] = [];
      let repaired = 0;
      for (const [name, { hash }] of names) {
        const copies = new Map(Array.from(maps, ([osd, map]) => [osd, map.get(name)] as const));
        const verdict = compareCopies(copies);
        if (verdict.type === "consistent") continue;
        const authoritative =
          verdict.type === "repairable" ? verdict.authoritative : trustPrimary ? [host.self] : [];
        const isRepaired = await this.#repair({ object: name, hash }, copies, authoritative);
        if (isRepaired) repaired += 1;
        else inconsistent.push({ object: name, copies });
      }
      return { objects: names.size, repaired, inconsistent };
    });
  }

  /** Collects each member's scrub map. Returns undefined if a member is down. */
  async #collectMaps(
    { from, until }: PositionRange,
    isDeep: boolean,
  ): Promise<Map<OsdId, Map<string, ScrubbedObject>> | undefined> {
    const { host, local, interval, peers, gate } = this.#context;
    assert(gate.isBlocking, "writes must be blocked while a chunk is scrubbed");
    const header = { sender: host.sender, pg: local.pg, since: interval.since };
    const request = { type: "scrub", ...header, from, until, isDeep } as const;
    const own = buildScrubMap(host, local, { from, until }, isDeep);
    const others = peers.map(async ({ osd }) => {
      const response = await host.call(interval, osd, request, "scrubbed");
      return [osd, response?.message.objects] as const;
    });
    // Await both together, so that neither rejection goes unhandled.
    const [ownObjects, responses] = await Promise.all([interval.waitFor(own), Promise.all(others)]);
    const maps = new Map([[host.self, byName(ownObjects)]]);
    for (const [osd, objects] of responses) {
      if (objects === undefined) return undefined;
      maps.set(osd, byName(objects));
    }
    return maps;
  }

  /** Marks the object missing on the OSDs with a wrong copy, then recovers it. */
  async #repair(
    object: ObjectRef,
    copies: ObjectCopies,
    authoritative: readonly OsdId[],
  ): Promise<boolean> {
    const { host, local, peers, recovery, interval } = this.#context;
    const [source] = authoritative;
    const good = source === undefined ? undefined : copies.get(source);
    if (source === undefined || good?.isCorrupt === true) return false;
    host.log.warn(`PG ${local.name}: repairing ${object.object} from osd.${source}`);
    if (good === undefined) return await recovery.removeEverywhere(object);
    const need = good.version;
    for (const peer of peers) {
      if (authoritative.includes(peer.osd)) continue;
      peer.missing.set({ ...object, need, have: undefined, rows: [] });
    }
    if (!authoritative.includes(host.self)) await recovery.markCorrupt(object, need);
    interval.throwIfEnded();
    // A repair replaces existing data, so it runs even on a full OSD.
    return (await recovery.recover(object, "scrub")) === "recovered";
  }
}

/** Builds the local scrub map of a chunk. Objects beyond one page are left for the next scrub. */
export async function buildScrubMap(
  { store }: Pick<PgHost, "store">,
  { pg: { pool } }: LocalPg,
  { from, until }: PositionRange,
  isDeep: boolean,
): Promise<ScrubbedObject[]> {
  const listed: readonly ListedObject[] = await store.list({
    pool,
    from,
    until,
    limit: MAX_SCAN_OBJECTS,
  });
  const objects: ScrubbedObject[] = [];
  let bytes = 0;
  for (const each of listed) {
    bytes += each.position.byteLength;
    if (bytes > MAX_NAME_BYTES) break;
    objects.push(await scrubObject(store, each, isDeep));
  }
  return objects;
}

function byName(objects: readonly ScrubbedObject[]): Map<string, ScrubbedObject> {
  return new Map(objects.map((object) => [object.name, object]));
}

function totalSize(objects: ReadonlyMap<string, ScrubbedObject> | undefined): number {
  let size = 0;
  for (const object of objects?.values() ?? []) size += object.size;
  return size;
}
