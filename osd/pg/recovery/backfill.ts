/**
 * Backfill: brings up to date a peer that cannot recover from the log (invariant O6).
 *
 * The PG is compared one chunk at a time, in position order, with client writes to the chunk
 * blocked. Objects that differ are pushed, objects that only the target has are removed, and
 * `lastBackfill` moves past the chunk. The target receives writes below `lastBackfill` like a
 * replica; for other writes it receives only the log entry.
 *
 * After a restart, most of the target's objects are usually current. They do not count towards the
 * size of a chunk, so chunks grow while there is little to push.
 *
 * The primary first compares its listing with the log and with a complete replica. Otherwise an
 * object that its disk has lost would be absent from the target too, and so from a majority
 * (invariant O11).
 *
 * Backfill passes over unfound objects. Both OSDs keep whatever version they have, and the target
 * adds the object to its missing set. At `unfound-max`, backfill pauses: skipping an object without
 * recording it would make it read as absent from the target.
 */
import { assert } from "../../../cluster/base/assert.ts";
import type { OsdId } from "../../../cluster/base/ids.ts";
import {
  isSameVersion,
  type ObjectVersion,
  VERSION_ZERO,
} from "../../../cluster/message/object-version.ts";
import type { OsdMessageOf, ScannedObject } from "../../message/peer-messages.ts";
import type { ListedObject, Position } from "../../store/object-store.ts";
import {
  compareEnds,
  isWithin,
  type PositionRange,
  positionOf,
  positionsOfPg,
} from "../../store/position.ts";
import type { ObjectRef } from "../../types/log-entry.ts";
import {
  countChunkObjects,
  MAX_CHUNK_BYTES,
  MAX_CHUNK_OBJECTS,
  positionAfter,
  scan,
} from "../backend/chunk.ts";
import { requestHeader } from "../backend/pg-context.ts";
import type { PgHost } from "../backend/pg-host.ts";
import type { PgPeer } from "../backend/pg-peer.ts";
import type { MissingObject } from "../state/missing-set.ts";
import type { ActiveContext } from "./recovery.ts";

/** Maximum missing objects per chunk. They fit in one message, even with the longest names. */
const MAX_MISSING_PER_CHUNK = 256;
const MAX_LISTED_OBJECTS = 512;
/** The scheduler's cost of listing one object. */
const LISTING_COST_BYTES = 256;

interface ChunkListing {
  readonly own: readonly ScannedObject[];
  readonly remote: readonly ScannedObject[];
  readonly missing: readonly MissingObject[];
}

export class Backfill {
  readonly #context: ActiveContext;
  /** How many objects to list for the next chunk. */
  #listLimit = MAX_CHUNK_OBJECTS;

  constructor(context: ActiveContext) {
    this.#context = context;
  }

  /**
   * Returns false if backfill must be retried later: the target is down or too full, or a local
   * object was corrupt.
   */
  async run(peer: PgPeer): Promise<boolean> {
    const { host, local, interval, recovery } = this.#context;
    let { epoch } = host.map;
    while (peer.lastBackfill !== undefined) {
      if (!hasBackfillSpace(host, peer.osd)) return false;
      // An OSD that came back may hold the unfound objects, so try recovery first.
      if (local.missing.size > 0 && host.map.epoch > epoch) await recovery.run();
      ({ epoch } = host.map);
      if (recovery.isAtUnfoundLimit) {
        host.log.error(`PG ${local.name}: too many unfound objects to backfill; raise unfound-max`);
        return false;
      }
      const unfoundBefore = recovery.unfound.size;
      const isDone = await this.#backfillChunk(peer, peer.lastBackfill);
      // After a loss, every chunk may reveal unfound objects. An immediate retry skips them.
      if (!isDone && recovery.unfound.size <= unfoundBefore) return false;
      interval.throwIfEnded();
    }
    return true;
  }

  async #backfillChunk(peer: PgPeer, lastBackfill: Position): Promise<boolean> {
    const { host, local, interval, peers, writeBlocker } = this.#context;
    const pgNum = interval.mapping.pgNum;
    const all = positionsOfPg(local.pg, pgNum);
    const from = Buffer.compare(lastBackfill, all.from) > 0 ? lastBackfill : all.from;
    const { pool } = local.pg;
    const listed = await host.store.list({ pool, from, until: all.until, limit: this.#listLimit });
    const localEnd = positionAfter(listed, this.#listLimit) ?? all.until;
    const until = limitByMissing(local.missing.within({ from, until: localEnd })) ?? localEnd;
    const header = requestHeader(this.#context);
    const request = { type: "scan", ...header, from, until } as const;
    const replica = peers.find(({ isComplete }) => isComplete);
    const reference =
      replica && (await host.call(interval, replica.osd, request, "scanned"))?.message;
    const limited = { ...request, until: reference?.until ?? until };
    const response = await host.call(interval, peer.osd, limited, "scanned");
    if (response === undefined) return false;
    await host.admit("backfill", listed.length * LISTING_COST_BYTES, interval.signal);
    interval.throwIfEnded();
    const chunkEnd = this.#chooseChunkEnd(listed, response.message);
    const chunk = { from, until: chunkEnd };
    const remote = response.message.objects.filter((each) => isWithin(positionOf(each), chunk));
    return await writeBlocker.withWritesBlocked(chunk, async () => {
      let listing = await this.#listChunk(chunk, remote);
      if (await this.#repairSource(chunk, listing, reference?.objects)) {
        listing = await this.#listChunk(chunk, remote);
      }
      const { missing } = listing;
      const removed = await this.#reconcile(peer, listing);
      if (removed === undefined) return false;
      const isLast = compareEnds(chunkEnd, all.until) === 0;
      const to = isLast ? undefined : chunkEnd;
      const progress = { type: "backfillProgress", ...header, to, removed, missing } as const;
      if ((await host.call(interval, peer.osd, progress, "done")) === undefined) return false;
      for (const object of missing) peer.missing.set({ ...object, have: undefined, omapKeys: [] });
      assert(peer.lastBackfill === lastBackfill, "a target must be backfilled one chunk at a time");
      peer.lastBackfill = to;
      return true;
    });
  }

  /** Shortens the range that the target has scanned if it has too much to push. */
  #chooseChunkEnd(
    listed: readonly ListedObject[],
    remote: OsdMessageOf<"scanned">,
  ): Position | undefined {
    const { log } = this.#context.local;
    const remoteByName = byName(remote.objects);
    // The log has the writes that followed the listing.
    const differs = ({ key: { name }, version }: ListedObject): boolean =>
      !isSameVersion(
        log.expectedVersionOf(name) ?? version,
        remoteByName.get(name)?.version ?? VERSION_ZERO,
      );
    // Rebuilding a fragment reads k others.
    const maxBytes = MAX_CHUNK_BYTES / (this.#context.interval.mapping.erasure?.k ?? 1);
    const count = countChunkObjects(listed, differs, maxBytes) ?? this.#listLimit;
    this.#listLimit = Math.min(2 * count, MAX_LISTED_OBJECTS);
    const end = positionAfter(listed, count);
    return compareEnds(end, remote.until) < 0 ? end : remote.until;
  }

  async #listChunk(chunk: PositionRange, remote: readonly ScannedObject[]): Promise<ChunkListing> {
    const { host, local } = this.#context;
    const missing = local.missing.within(chunk);
    return { remote, missing, own: await scanAll({ store: host.store, local }, chunk) };
  }

  /**
   * Repairs the objects for which the log or a replica's listing contradicts the primary's. Returns
   * whether there were any.
   */
  async #repairSource(
    chunk: PositionRange,
    { own, remote, missing }: ChunkListing,
    reference: readonly ScannedObject[] | undefined,
  ): Promise<boolean> {
    const { local, recovery } = this.#context;
    const [ownByName, referenceByName] = [byName(own), byName(reference ?? own)];
    let isOutdated = false;
    for (const { name, hash } of byName([...own, ...remote, ...(reference ?? [])]).values()) {
      if (!isWithin(positionOf({ hash, name }), chunk)) continue;
      if (missing.some(({ object }) => object === name)) continue;
      const object = { object: name, hash };
      const stored = ownByName.get(name)?.version;
      const expected = local.log.expectedVersionOf(name) ?? referenceByName.get(name)?.version;
      if (stored?.number === 0) await recovery.markCorrupt(object);
      else if (isSameVersion(stored ?? VERSION_ZERO, expected ?? VERSION_ZERO)) continue;
      else await recovery.resolveVersion(object);
      await recovery.recover(object, "recovery");
      isOutdated = true;
    }
    return isOutdated;
  }

  /**
   * Pushes the objects that differ and returns those to remove. Returns undefined if a push failed.
   */
  async #reconcile(
    peer: PgPeer,
    { own, remote, missing }: ChunkListing,
  ): Promise<readonly ObjectRef[] | undefined> {
    const { local, interval, writeBlocker } = this.#context;
    assert(writeBlocker.isBlocking, "writes must be blocked while a chunk is backfilled");
    const unfound = new Set(missing.map(({ object }) => object));
    const localObjects = own.filter(({ name }) => !unfound.has(name));
    interval.throwIfEnded();
    assert(local.info.lastBackfill === undefined, "the source of a backfill must be complete");
    const remoteVersions = new Map(remote.map((object) => [object.name, object.version]));
    const differing = localObjects.filter(({ name, version }) => {
      const remoteVersion = remoteVersions.get(name);
      return remoteVersion === undefined || !isSameVersion(remoteVersion, version);
    });
    // Push concurrently to share syncs, because client writes are blocked until the last one ends.
    const pushed = await Promise.all(
      differing.map(({ name, hash, version }) =>
        this.#pushObject(peer, { object: name, hash }, version),
      ),
    );
    if (!pushed.every((isPushed) => isPushed)) return undefined;
    const names = new Set(localObjects.map(({ name }) => name));
    return remote
      .filter(({ name }) => !names.has(name) && !unfound.has(name))
      .map(({ name, hash }) => ({ object: name, hash }));
  }

  /** Returns false if the local object had to be repaired first or the target is down. */
  async #pushObject(peer: PgPeer, object: ObjectRef, version: ObjectVersion): Promise<boolean> {
    const { backend, recovery } = this.#context;
    if (await backend.backfill(peer, object, version)) return true;
    await recovery.recover(object, "backfill");
    return false;
  }
}

/** Whether an OSD is below backfillfull. A full disk would block writes and then fail the OSD. */
export function hasBackfillSpace(host: PgHost, osd: OsdId): boolean {
  const fullness = host.map.osds.get(osd)?.fullness;
  return fullness !== "backfillfull" && fullness !== "full" && !host.isFailsafeFull(osd);
}

/** Returns an earlier chunk end if the chunk has too many missing objects, otherwise undefined. */
function limitByMissing(missing: readonly MissingObject[]): Position | undefined {
  if (missing.length <= MAX_MISSING_PER_CHUNK) return undefined;
  const positions = missing.map(({ object: name, hash }) => positionOf({ hash, name }));
  return positions.sort(Buffer.compare)[MAX_MISSING_PER_CHUNK];
}

function byName(objects: readonly ScannedObject[]): Map<string, ScannedObject> {
  return new Map(objects.map((object) => [object.name, object]));
}

async function scanAll(
  context: Parameters<typeof scan>[0],
  { from, until }: PositionRange,
): Promise<ScannedObject[]> {
  const objects: ScannedObject[] = [];
  let next: Position | undefined = from;
  for (;;) {
    const page = await scan(context, { from: next, until });
    objects.push(...page.objects);
    if (compareEnds(page.until, until) === 0) return objects;
    next = page.until;
  }
}
