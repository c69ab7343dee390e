/**
 * Frees the space that deleted and outdated objects take on an OSD that is too full to be brought
 * up to date (invariant O25).
 *
 * Recovery and backfill remove such objects as they go, but need free space to run. This only
 * removes, and so works on a disk of any fullness. The missing set, the log or a listing suggests
 * the objects, and other copies then confirm each one.
 */
import { assert } from "../../../cluster/base/assert.ts";
import { EMPTY_BYTES } from "../../../cluster/base/bytes.ts";
import type { OsdId } from "../../../cluster/base/ids.ts";
import { isSameVersion, VERSION_ZERO } from "../../../cluster/message/object-version.ts";
import type { OpenObject, Position } from "../../store/object-store.ts";
import {
  compareEnds,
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
import { MAX_DISCARDED_OBJECTS, type RecoveryCursor } from "../message/peer-messages.ts";
import { isUndecided, type MissingObject } from "../state/missing-set.ts";
import { type CopiesContext, listCurrentCopies, mayNeedOldData } from "./copies.ts";
import { readRecoveryChunk } from "./push-builder.ts";
import { isVoteFor, queryVersion } from "./version-vote.ts";

/** After a comparison of listings, the next one waits for this multiple of its duration. */
const COMPARISON_PAUSE_FACTOR = 20;

/** An object that may be stale. `need` is its current version, or VERSION_ZERO if it is deleted. */
type Candidate = Pick<MissingObject, "object" | "hash" | "need">;

interface TargetProgress {
  /** The log position up to which the target's stale objects are gone. */
  readonly logPosition: number;
  /** The target has no object left beyond `lastBackfill`. */
  readonly isEmpty: boolean;
  readonly nextComparisonAtMs: number;
}

export class StaleObjects {
  readonly #context: CopiesContext;
  readonly #unfound: ReadonlySet<string>;
  readonly #targets = new Map<OsdId, TargetProgress>();
  #sequence = 0;

  constructor(context: CopiesContext, unfound: ReadonlySet<string>) {
    this.#context = context;
    this.#unfound = unfound;
  }

  /**
   * Discards the stale objects of a backfill target. The first call compares listings. The target
   * does not apply later writes and deletes either, so further calls take their objects from the log.
   */
  async discardOnTarget(target: PgPeer): Promise<void> {
    const { host, local, replication } = this.#context;
    const progress = this.#targets.get(target.osd);
    const logPosition = local.log.head.number;
    if (progress?.isEmpty || progress?.logPosition === logPosition) return;
    if (this.#chooseSources().length === 0) return;
    if (progress !== undefined && progress.logPosition >= local.log.tail.number) {
      const written = this.#listWrittenAfter(progress.logPosition, target);
      await replication.untilAllCommitted();
      const discarded = await this.discard(target.osd, written);
      if (discarded !== undefined) this.#targets.set(target.osd, { ...progress, logPosition });
      return;
    }
    const startMs = host.clock.nowMs();
    if (startMs < (progress?.nextComparisonAtMs ?? 0)) return;
    await replication.untilAllCommitted();
    const keptCount = await this.#compareListings(target);
    if (keptCount === undefined) return;
    const endMs = host.clock.nowMs();
    const nextComparisonAtMs = endMs + (endMs - startMs) * COMPARISON_PAUSE_FACTOR;
    this.#targets.set(target.osd, { logPosition, isEmpty: keptCount === 0, nextComparisonAtMs });
  }

  /**
   * Discards those candidates that are confirmed as stale on `osd`, and returns them. Returns
   * undefined if the OSD is down, or if nothing may be discarded at present.
   */
  async discard(osd: OsdId, candidates: readonly Candidate[]): Promise<Candidate[] | undefined> {
    const discarded: Candidate[] = [];
    for (const batch of toBatches(candidates)) {
      const stale = await runInTurn(this.#context, "recovery", () =>
        this.#discardBatch(osd, batch),
      );
      if (stale === undefined) return undefined;
      discarded.push(...stale);
    }
    return discarded;
  }

  async #discardBatch(osd: OsdId, batch: readonly Candidate[]): Promise<Candidate[] | undefined> {
    const { host, interval } = this.#context;
    const sources = this.#chooseSources();
    if (sources.length === 0) return undefined;
    const verdicts = await Promise.all(batch.map((each) => this.#isStale(osd, each, sources)));
    const objects: Candidate[] = [];
    for (const candidate of batch.filter((_, index) => verdicts[index])) {
      // A vote reads only the head, which says little if there is no second copy of the data.
      const [source, second] = sources as [OsdId, OsdId?];
      const needsRead = second === undefined && candidate.need.number > 0;
      if (!needsRead || (await this.#isReadableOn(source, candidate))) objects.push(candidate);
    }
    interval.throwIfEnded();
    if (objects.length === 0) return objects;
    if (osd === host.self) {
      await removeStaleObjects(this.#context, objects);
      return objects;
    }
    this.#sequence += 1;
    const header = { ...requestHeader(this.#context), sequence: this.#sequence };
    const response = await host.call(
      interval,
      osd,
      { type: "discard", ...header, objects },
      "done",
    );
    return response && objects;
  }

  /** Returns the copies that must confirm a stale object, or none if nothing may be discarded. */
  #chooseSources(): readonly OsdId[] {
    const { host, interval } = this.#context;
    if (!host.map.features.has("release-0-4")) return [];
    if (mayNeedOldData(this.#context, this.#unfound)) return [];
    const { erasure } = interval.mapping;
    const { intact, suspect } = listCurrentCopies(this.#context);
    const wantedCount = Math.max(2, erasure?.k ?? 1);
    // Suspect copies have to count, because only a clean PG is scrubbed.
    const sources = [...intact, ...suspect].slice(0, wantedCount);
    if (sources.length === wantedCount) return sources;
    return erasure === undefined ? intact : [];
  }

  /** Whether `osd` stores another version than the one on which the log and the sources agree (O11). */
  async #isStale(osd: OsdId, candidate: Candidate, sources: readonly OsdId[]): Promise<boolean> {
    const { object, need } = candidate;
    const stored = await queryVersion(this.#context, osd, candidate);
    if (isVoteFor(stored, VERSION_ZERO) || isVoteFor(stored, need)) return false;
    const votes = await Promise.all(
      sources.map((source) => queryVersion(this.#context, source, candidate)),
    );
    const logged = this.#context.local.log.expectedVersionOf(object) ?? need;
    return [logged, ...votes].every((vote) => isVoteFor(vote, need));
  }

  async #isReadableOn(osd: OsdId, { object, hash, need }: Candidate): Promise<boolean> {
    const { host, local, writer, interval } = this.#context;
    const header = requestHeader(this.#context);
    let cursor: RecoveryCursor | undefined;
    do {
      const pull = { type: "pull", ...header, object, hash, need, omapKeys: [], cursor } as const;
      const pulled =
        osd === host.self
          ? await readRecoveryChunk({ store: host.store, local, writer }, pull)
          : (await host.call(interval, osd, pull, "pulled"))?.message;
      if (pulled?.chunk === undefined) return false;
      cursor = pulled.chunk.next;
    } while (cursor !== undefined);
    return true;
  }

  #listWrittenAfter(logPosition: number, target: PgPeer): Candidate[] {
    const { local } = this.#context;
    const written = new Map<string, Candidate>();
    for (const entry of local.log.after({ number: logPosition })) {
      const { object, hash, version, isRemoval } = entry;
      if (!local.owns(entry) || target.isBackfilled(entry)) continue;
      written.set(object, { object, hash, need: isRemoval ? VERSION_ZERO : version });
    }
    return [...written.values()];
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
      if (page === undefined) return undefined;
      const discarded = await this.discard(target.osd, page.differing);
      if (discarded === undefined) return undefined;
      keptCount += page.storedCount - discarded.length;
      from = page.until;
    }
    return keptCount;
  }

  /** Compares the first page of the range. Returns undefined if a listing is unavailable. */
  async #comparePage(target: PgPeer, range: PositionRange) {
    const [source] = this.#chooseSources();
    const stored = await this.#scan(target.osd, range);
    if (source === undefined || stored === undefined) return undefined;
    const [first] = stored.objects;
    if (first === undefined) return { differing: [], storedCount: 0, until: stored.until };
    const from = positionOf(first);
    const current = await this.#scan(source, { from, until: stored.until });
    if (current === undefined) return undefined;
    const { until } = current;
    const versions = new Map(current.objects.map(({ name, version }) => [name, version]));
    const compared = stored.objects.filter((each) => isWithin(positionOf(each), { from, until }));
    const differing: Candidate[] = [];
    for (const { name, hash, version } of compared) {
      const need = versions.get(name) ?? VERSION_ZERO;
      // A listing gives version zero for a corrupt head, and for a fragment of another position.
      if (version.number === 0 || !isSameVersion(version, need))
        differing.push({ object: name, hash, need });
    }
    return { differing, storedCount: compared.length, until };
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
}

export function* toBatches<T>(items: readonly T[]): Generator<readonly T[]> {
  for (let start = 0; start < items.length; start += MAX_DISCARDED_OBJECTS)
    yield items.slice(start, start + MAX_DISCARDED_OBJECTS);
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
