/**
 * Deletions by lifecycle rules and by expiry times. The gateway evaluates the rules; the shard
 * verifies, in the deleting transaction, that every input of that evaluation still holds
 * (invariants G6 and G9).
 */

import type {
  indexClass,
  KeyMutation,
  VersionRole,
} from "../../../client/class/bucket-index/index-class.ts";
import { objectKeyOf, suffixOfEntry } from "../../../client/class/bucket-index/index-keys.ts";
import {
  type IndexedVersion,
  isExpired,
  replicationStatus,
} from "../../../client/class/bucket-index/index-values.ts";
import { sequenceAtTime, termOfSequence } from "../../../client/class/bucket-index/version-id.ts";
import { equalBytes, readU53BE } from "../../../cluster/base/bytes.ts";
import { decode } from "../../../cluster/wire/codec.ts";
import type { MethodContext, MethodsOf } from "../object-class.ts";
import { recordEvent } from "./events.ts";
import { deleteMarkerSummary, expiryCodec, KeyVersions } from "./key-versions.ts";
import {
  checkGatewayClock,
  failWith,
  openForMutation,
  openShard,
  readPage,
  type Shard,
} from "./shard.ts";
import { uploadMethods } from "./uploads.ts";

export const expirationMethods = {
  async expireVersion(context, { role, tags, owner, ...request }) {
    const { omap, versions, version } = await openForExpiry(context, request);
    if (!(await hasRole(versions, version, role))) failWith(context, "PRECONDITION");
    // The target does not have this version yet (invariant X35).
    const status = replicationStatus(version, omap.shard.header.replication?.epoch);
    if (status === "PENDING" || status === "FAILED") failWith(context, "PRECONDITION");
    if (role.type === "noncurrent") {
      const successor = await versions.find({ type: "sequence", sequence: role.successor });
      if (successor && mayBeRestored(omap.shard, version, successor))
        failWith(context, "PRECONDITION");
    }
    if (tags !== undefined) {
      const stored = await versions.details(version);
      const hasSameTags = stored !== undefined && equalBytes(stored.details.tags, tags);
      if (!hasSameTags) failWith(context, "PRECONDITION");
    }
    if (role.type === "current" && omap.shard.header.versioning !== "off") {
      const marker = await versions.add(deleteMarkerSummary(owner), undefined, request);
      recordEvent(omap, request, marker);
    } else {
      await versions.remove(version, request);
      recordEvent(omap, request, version);
    }
    omap.shard.save();
    return {};
  },

  async dueExpirations(context, { bucket, ...range }) {
    const { entries, cursor } = await readPage(openShard(context, bucket), "t", range);
    const due = entries
      .filter(({ value }) => decode(expiryCodec, value).expiresAtMs <= context.time.earliestMs)
      .map(({ key }) => ({ key: objectKeyOf(key), sequence: readU53BE(suffixOfEntry(key), 0) }));
    return { due, cursor };
  },

  async removeExpired(context, { owner, ...request }) {
    const { omap, versions, version } = await openForExpiry(context, request);
    const nowMs = Math.min(context.time.earliestMs, request.gatewayTimeMs);
    if (!isExpired(version, nowMs)) failWith(context, "PRECONDITION");
    if (omap.shard.header.versioning === "off") {
      await versions.remove(version, request);
      recordEvent(omap, request, version);
    } else {
      const stored = await versions.details(version);
      if (stored !== undefined) versions.retainDetails(version, stored.details);
      // Like a DELETE without a version ID, expiry only hides the current version.
      versions.revise(version, {
        extras: { ...version.extras, expiresAtMs: undefined },
        // A revision later than the marker would make a replica keep the version.
        atMs: omap.shard.timestampOf(request),
      });
      if (version.sequence === versions.current?.sequence) {
        const marker = await versions.add(deleteMarkerSummary(owner), undefined, request);
        recordEvent(omap, request, marker);
      }
    }
    omap.shard.save();
    return {};
  },

  expireUpload(context, input) {
    checkGatewayClock(context, input.gatewayTimeMs);
    return uploadMethods.abortUpload(context, input);
  },
} satisfies Partial<MethodsOf<typeof indexClass>>;

async function openForExpiry(
  context: MethodContext,
  { sequence, ...request }: KeyMutation & { readonly sequence: number },
) {
  checkGatewayClock(context, request.gatewayTimeMs);
  const omap = openForMutation(context, request);
  const versions = await KeyVersions.read(omap);
  const version = await versions.find({ type: "sequence", sequence });
  return { omap, versions, version: version ?? failWith(context, "NO_VERSION") };
}

/**
 * Whether the version was revised after its successor was written. A site that ran a release
 * before 0.3.0 may have deleted the successor, which makes this version current (invariant X35).
 */
function mayBeRestored(shard: Shard, version: IndexedVersion, successor: IndexedVersion): boolean {
  const { revision = 0, receivedAtMs = successor.receivedAtMs } = version;
  const predatesFailover = receivedAtMs !== undefined && termOfSequence(revision) < shard.term;
  if (!shard.header.replication?.isReplica && !predatesFailover) return false;
  return revision > sequenceAtTime(termOfSequence(successor.sequence), successor.modifiedAtMs);
}

async function hasRole(
  versions: KeyVersions,
  version: IndexedVersion,
  role: VersionRole,
): Promise<boolean> {
  switch (role.type) {
    case "current":
      return version.sequence === versions.current?.sequence;
    case "loneMarker":
      return !versions.hasNoncurrent;
    case "noncurrent": {
      // Sequence numbers are never reused, so if the successor still exists, the version has been
      // noncurrent without interruption since the successor was written.
      const successor = await versions.find({ type: "sequence", sequence: role.successor });
      if (successor === undefined) return false;
      return await versions.hasNewerNoncurrent(version, role.newerCount);
    }
  }
}
