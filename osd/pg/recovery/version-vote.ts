/**
 * Determines which version of an object is correct when one disk cannot be trusted to know
 * (invariants O10 and O11). The PG log decides if it covers the object. Otherwise the members vote.
 *
 * As in a log entry's `prior`, VERSION_ZERO means that the object does not exist.
 */

import type { OsdId } from "../../../cluster/base/ids.ts";
import type { PgMapping } from "../../../cluster/map/pg-interval.ts";
import {
  isSameVersion,
  type ObjectVersion,
  VERSION_ZERO,
} from "../../../cluster/message/object-version.ts";
import type { ObjectRef } from "../../types/log-entry.ts";
import { type PgContext, requestHeader } from "../backend/pg-context.ts";
import type { PgPeer } from "../backend/pg-peer.ts";
import { isUndecided, type MissingSet } from "../state/missing-set.ts";
import { openReadable } from "./push-builder.ts";

interface VoteContext extends PgContext {
  readonly peers: readonly PgPeer[];
}

/** A member's version of an object, or undefined if the member cannot tell. */
export type Vote = ObjectVersion | undefined;

export interface VoteResult {
  /** Undefined if neither the log nor the votes decide. */
  readonly version: ObjectVersion | undefined;
  /** The votes of the members that were asked. */
  readonly votes: ReadonlyMap<OsdId, Vote>;
}

export function isVoteFor(vote: Vote, version: ObjectVersion): boolean {
  return vote !== undefined && isSameVersion(vote, version);
}

export async function readStoredVersion(
  { host: { store }, local }: Pick<PgContext, "host" | "local">,
  { object: name, hash }: ObjectRef,
): Promise<Vote> {
  const key = { pool: local.pg.pool, hash, name };
  const object = store.openNow(key) ?? (await openReadable(store, key));
  const version = object && (object.head?.version ?? VERSION_ZERO);
  object?.close();
  return version;
}

/** Returns the version that an OSD stores. The OSD may be this one. */
export async function queryVersion(
  context: PgContext,
  osd: OsdId,
  { object, hash }: ObjectRef,
): Promise<Vote> {
  const { host, interval } = context;
  if (osd === host.self) return await readStoredVersion(context, { object, hash });
  const request = { type: "queryVersion", object, hash, ...requestHeader(context) } as const;
  return (await host.call(interval, osd, request, "storedVersion"))?.message.version;
}

/**
 * Asks just enough peers to form a majority with the primary whether they store `version`. No member
 * may be missing the object.
 */
export async function confirmVersion(
  context: VoteContext,
  object: ObjectRef,
  version: ObjectVersion,
): Promise<boolean> {
  const holders = context.peers.filter((peer) => peer.isBackfilled(object));
  const asked = holders.slice(0, Math.ceil(holders.length / 2));
  const votes = await Promise.all(asked.map(({ osd }) => queryVersion(context, osd, object)));
  return votes.every((vote) => isVoteFor(vote, version));
}

/** Returns the primary and the peers that should have the object. */
export function listHolders(
  { host, local, peers }: VoteContext,
  object: ObjectRef,
): { readonly osd: OsdId; readonly missing: MissingSet }[] {
  const self = { osd: host.self, missing: local.missing };
  return [self, ...peers.filter((peer) => peer.isBackfilled(object))];
}

/** The caller must keep the object from being written. */
export async function decideVersion(context: VoteContext, object: ObjectRef): Promise<VoteResult> {
  const { local, interval } = context;
  const holders = listHolders(context, object);
  const entries = holders.map(({ missing }) => missing.get(object.object));
  // A missing set preserves the logged version after the log has been trimmed.
  const logged =
    local.log.expectedVersionOf(object.object) ??
    entries.find((entry) => entry !== undefined && !isUndecided(entry))?.need;
  // Peers may not have received a logged write yet, so only the primary is compared with the log.
  const voters = logged === undefined ? holders : holders.slice(0, 1);
  const votes = await Promise.all(
    voters.map(({ osd }, index) => {
      const entry = entries[index];
      return entry === undefined ? queryVersion(context, osd, object) : entry.have;
    }),
  );
  interval.throwIfEnded();
  const isDisputed = entries.some(isUndecided) || votes.some((vote) => vote?.number !== 0);
  return {
    version: logged ?? (isDisputed ? countVotes(votes, interval.mapping) : VERSION_ZERO),
    votes: new Map(voters.map(({ osd }, index) => [osd, votes[index]])),
  };
}

/**
 * An existing version wins if it is unopposed, or if it is the only one and has k fragments. Absence
 * always needs a majority of the pool size.
 */
function countVotes(
  votes: readonly Vote[],
  { size: poolSize, erasure }: PgMapping,
): ObjectVersion | undefined {
  const cast = votes.filter((vote) => vote !== undefined);
  const existing = cast.filter(({ number }) => number > 0);
  const isDecodable = erasure !== undefined && existing.length >= erasure.k;
  if (isDecodable && existing.every((vote) => isVoteFor(existing[0], vote))) return existing[0];
  return cast.find((version) => {
    const count = cast.filter((vote) => isSameVersion(vote, version)).length;
    if (count === cast.length && version.number > 0) return true;
    return count * 2 > Math.max(votes.length, poolSize);
  });
}
