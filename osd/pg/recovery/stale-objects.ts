/**
 * Frees the space that deleted and outdated objects take on an OSD that is too full to be brought
 * up to date (invariant O25).
 *
 * Recovery and backfill remove such objects as they go, but need free space to run. This only
 * removes, and so works on a disk of any fullness.
 */
import { assert } from "../../../cluster/base/assert.ts";
import { EMPTY_BYTES } from "../../../cluster/base/bytes.ts";
import type { OsdId } from "../../../cluster/base/ids.ts";
import { pgEntry } from "../../../cluster/map/pg-table.ts";
import { isSameVersion, VERSION_ZERO } from "../../../cluster/message/object-version.ts";
import type { OpenObject, Position } from "../../store/object-store.ts";
import {
  compareEnds,
  earlierEnd,
  isWithin,
  type PositionRange,
  positionOf,
  positionsOfPg,
} from "../../store/position.ts";
import type { ObjectRef } from "../../types/log-entry.ts";
import { type ScannedRange, scan } from "../backend/chunk.ts";
import { type PgContext, requestHeader, runInTurn } from "../backend/pg-context.ts";
import type { PgPeer } from "../backend/pg-peer.ts";
import { IGNORE_CORRUPTION, removalChange } from "../backend/pg-writer.ts";
import type { Replication } from "../backend/replication.ts";
import { MAX_DISCARDED_OBJECTS, type ScannedObject } from "../message/peer-messages.ts";
import { isUndecided, type MissingObject } from "../state/missing-set.ts";
import { isSuspect } from "../state/pg-damage.ts";
import { isVoteFor, queryVersion } from "./version-vote.ts";

interface DiscardContext extends PgContext {
  readonly peers: readonly PgPeer[];
  readonly replication: Replication;
}

/** Lists the complete copies that have neither missing objects nor known damage. */
export function listIntactCopies({ host, local, peers }: DiscardContext): OsdId[] {
  const own = { osd: host.self, missing: local.missing, damage: local.damage };
  return [own, ...peers.filter(({ isComplete }) => isComplete)]
    .filter(({ missing, damage }) => missing.size === 0 && !isSuspect(damage))
    .map(({ osd }) => osd);
}

/** Whether an operator has given up data of the PG, and `kelp check` has yet to account for it. */
export function hasUncheckedLoss({ host, local }: PgContext): boolean {
  return pgEntry(host.map.lostPgs, local.pg) !== undefined;
}

export class StaleObjects {
  readonly #context: DiscardContext;
  readonly #unfound: ReadonlySet<string>;
  /**
   * For each backfill target, the log position up to which its stale objects are gone. It is
   * infinite if the target has no object left beyond `lastBackfill`.
   */
  readonly #discardedUpTo = new Map<OsdId, number>();
  #sequence = 0;

  constructor(context: DiscardContext, unfound: ReadonlySet<string>) {
    this.#context = context;
    this.#unfound = unfound;
  }

  /** Discards a member's old versions of missing objects. Returns those that it no longer has. */
  async discardOldVersions(osd: OsdId, objects: readonly MissingObject[]): Promise<ObjectRef[]> {
    const sources = this.#chooseSources();
    if (sources === undefined) return [];
    const isConfirmed = await Promise.all(
      objects.map(async (object) => {
        const votes = sources.map((source) => queryVersion(this.#context, source, object));
        return (await Promise.all(votes)).every((vote) => isVoteFor(vote, object.need));
      }),
    );
    const confirmed = objects.filter((object, index) => isConfirmed[index] && !isUndecided(object));
    return (await this.#discard(osd, confirmed)) ? confirmed : [];
  }

  /**
   * Discards the stale objects of a backfill target. The first call compares listings. The target
   * does not apply later writes and deletes either, so further calls take their objects from the log.
   */
  async discardOnTarget(target: PgPeer): Promise<void> {
    const { local, interval, replication } = this.#context;
    const { log } = local;
    const from = this.#discardedUpTo.get(target.osd) ?? -1;
    const upTo = log.head.number;
    if (from >= upTo || this.#chooseSources() === undefined) return;
    const written = from < log.tail.number ? undefined : log.after({ number: from });
    await replication.untilAllCommitted();
    interval.throwIfEnded();
    if (written === undefined) {
      const keptCount = await this.#compareListings(target);
      if (keptCount !== undefined)
        this.#discardedUpTo.set(target.osd, keptCount === 0 ? Infinity : upTo);
      return;
    }
    const stale = written.filter((entry) => local.owns(entry) && !target.isBackfilled(entry));
    const distinct = [...new Map(stale.map((entry) => [entry.object, entry])).values()];
    if (await this.#discard(target.osd, distinct)) this.#discardedUpTo.set(target.osd, upTo);
  }

  /**
   * Returns the copies that must agree that an object is stale. Returns undefined while an old
   * version may be the best that is left.
   */
  #chooseSources(): OsdId[] | undefined {
    const { host, interval } = this.#context;
    if (!host.map.features.has("release-0-4")) return undefined;
    if (this.#unfound.size > 0 || hasUncheckedLoss(this.#context)) return undefined;
    const intact = listIntactCopies(this.#context);
    const neededCount = interval.mapping.erasure?.k ?? 1;
    return intact.length < neededCount ? undefined : intact.slice(0, Math.max(neededCount, 2));
  }

  /** Returns how many objects the target keeps, or undefined if the comparison must be repeated. */
  async #compareListings(target: PgPeer): Promise<number | undefined> {
    const { local, interval } = this.#context;
    const { lastBackfill } = target;
    assert(lastBackfill !== undefined, "only a backfill target may be compared for stale objects");
    const all = positionsOfPg(local.pg, interval.mapping.pgNum);
    let from: Position | undefined =
      Buffer.compare(lastBackfill, all.from) > 0 ? lastBackfill : all.from;
    let keptCount = 0;
    while (from !== undefined && compareEnds(from, all.until) < 0) {
      const range: PositionRange = { from, until: all.until };
      const page = await runInTurn(this.#context, "recovery", () =>
        this.#comparePage(target, range),
      );
      if (page === undefined || !(await this.#discard(target.osd, page.stale))) return undefined;
      keptCount += page.keptCount;
      from = page.until;
    }
    return keptCount;
  }

  /** Compares the first page of the range. Returns undefined if a listing is unavailable. */
  async #comparePage(target: PgPeer, range: PositionRange) {
    const sources = this.#chooseSources();
    const stored = await this.#scan(target.osd, range);
    if (sources === undefined || stored === undefined) return undefined;
    const [first] = stored.objects;
    if (first === undefined) return { stale: [], keptCount: 0, until: stored.until };
    const compared = { from: positionOf(first), until: stored.until };
    const listings = await Promise.all(sources.map((source) => this.#scan(source, compared)));
    if (!listings.every((listing) => listing !== undefined)) return undefined;
    const until = listings.map((listing) => listing.until).reduce(earlierEnd);
    const objects = stored.objects.filter((object) =>
      isWithin(positionOf(object), { from: compared.from, until }),
    );
    const stale = findStaleObjects(objects, listings);
    return { stale, keptCount: objects.length - stale.length, until };
  }

  /** Returns undefined if the OSD is down. */
  async #scan(osd: OsdId, range: PositionRange): Promise<ScannedRange | undefined> {
    const { host, local, writer, interval } = this.#context;
    if (osd !== host.self) {
      const request = { type: "scan", ...requestHeader(this.#context), ...range } as const;
      return (await host.call(interval, osd, request, "scanned"))?.message;
    }
    await writer.flush();
    return await scan({ store: host.store, local }, range);
  }

  /** Returns false if the OSD is down, or if discarding has become unsafe. */
  async #discard(osd: OsdId, stale: readonly ObjectRef[]): Promise<boolean> {
    for (let start = 0; start < stale.length; start += MAX_DISCARDED_OBJECTS) {
      const objects = stale.slice(start, start + MAX_DISCARDED_OBJECTS);
      const isDone = await runInTurn(this.#context, "recovery", () =>
        this.#discardBatch(osd, objects),
      );
      if (!isDone) return false;
    }
    return true;
  }

  async #discardBatch(osd: OsdId, objects: readonly ObjectRef[]): Promise<boolean> {
    const { host, interval } = this.#context;
    // An object may have become unfound while the batch waited for its turn.
    if (this.#chooseSources() === undefined) return false;
    if (osd === host.self) {
      await removeStaleObjects(this.#context, objects);
      return true;
    }
    this.#sequence += 1;
    const header = { ...requestHeader(this.#context), sequence: this.#sequence };
    const request = { type: "discard", ...header, objects } as const;
    return (await host.call(interval, osd, request, "done")) !== undefined;
  }
}

/**
 * Returns the objects of which all sources have the same other version, or none (invariant O11). A
 * listing gives version zero for a corrupt head, and for a fragment of another position.
 */
export function findStaleObjects(
  objects: readonly ScannedObject[],
  sources: readonly Pick<ScannedRange, "objects">[],
): ObjectRef[] {
  assert(sources.length > 0, "an object cannot be stale without a source");
  const listings = sources.map(
    (source) => new Map(source.objects.map(({ name, version }) => [name, version])),
  );
  const isStale = ({ name, version }: ScannedObject): boolean => {
    const versions = listings.map((listing) => listing.get(name));
    const [current] = versions;
    if (current === undefined) return versions.every((other) => other === undefined);
    if (current.number === 0 || version.number === 0) return false;
    return !isSameVersion(current, version) && versions.every((other) => isVoteFor(other, current));
  };
  return objects.filter(isStale).map(({ name, hash }) => ({ object: name, hash }));
}

/**
 * Removes objects from this OSD's copy. An object that has become current since the primary chose
 * it is kept.
 */
export function removeStaleObjects(
  { local, writer }: PgContext,
  objects: readonly ObjectRef[],
): Promise<void> {
  const isStale = ({ key: { name, hash }, head }: OpenObject): boolean => {
    if (head === undefined || !local.owns({ hash })) return false;
    if (!local.isBackfilled({ object: name, hash })) return true;
    const missing = local.missing.get(name);
    return missing !== undefined && !isUndecided(missing) && !isVoteFor(head.version, missing.need);
  };
  const removal = { change: removalChange(VERSION_ZERO), payload: EMPTY_BYTES };
  return writer.apply(
    objects.map(({ object, hash }) => ({ pool: local.pg.pool, hash, name: object })),
    (opened) => {
      const stale = opened.filter(isStale);
      // The old version can no longer be the base of a partial push (invariant O7).
      const missing = stale.flatMap(({ key }) => local.missing.get(key.name) ?? []);
      return {
        changes: stale.map((object) => ({ object, ...removal })),
        records: missing.map((object) => local.markMissing(object, object.need)),
      };
    },
    IGNORE_CORRUPTION,
  );
}
