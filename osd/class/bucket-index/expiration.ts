/**
 * Deletions by lifecycle rules and by expiry times. The gateway evaluates the rules; the shard
 * verifies, in the deleting transaction, that every input of that evaluation still holds
 * (invariant G6).
 */

import type {
  indexClass,
  KeyMutation,
  VersionRole,
} from "../../../client/class/bucket-index/index-class.ts";
import { keyOfRow, suffixOfRow } from "../../../client/class/bucket-index/index-keys.ts";
import { type IndexedVersion, isExpired } from "../../../client/class/bucket-index/index-rows.ts";
import { equalBytes, readU53BE } from "../../../cluster/base/bytes.ts";
import { decode } from "../../../cluster/wire/codec.ts";
import type { MethodContext, MethodsOf } from "../object-class.ts";
import { checkGatewayClock } from "./clocks.ts";
import { recordEvent } from "./events.ts";
import { deleteMarkerSummary, expiryRow, KeyVersions } from "./key-versions.ts";
import { failWith, openForMutation, openShard, readPage } from "./shard.ts";
import { uploadMethods } from "./uploads.ts";

export const expirationMethods = {
  async expireVersion(context, { role, tags, owner, ...request }) {
    const { rows, versions, version } = await openForExpiry(context, request);
    if (!(await hasRole(versions, version, role))) failWith(context, "PRECONDITION");
    if (tags !== undefined) {
      const stored = await versions.details(version);
      const hasSameTags = stored !== undefined && equalBytes(stored.details.tags, tags);
      if (!hasSameTags) failWith(context, "PRECONDITION");
    }
    if (role.type === "current" && rows.shard.header.versioning !== "off") {
      const marker = await versions.add(deleteMarkerSummary(owner), undefined, request);
      recordEvent(rows, request, marker);
    } else {
      await versions.remove(version, request);
      recordEvent(rows, request, version);
    }
    rows.shard.save();
    return {};
  },

  async dueExpirations(context, { bucket, ...range }) {
    const { rows, cursor } = await readPage(openShard(context, bucket), "t", range);
    const due = rows
      .filter(({ value }) => decode(expiryRow, value).expiresAtMs <= context.time.earliestMs)
      .map(({ key }) => ({ key: keyOfRow(key), sequence: readU53BE(suffixOfRow(key), 0) }));
    return { due, cursor };
  },

  async removeExpired(context, { owner, ...request }) {
    const { rows, versions, version } = await openForExpiry(context, request);
    const nowMs = Math.min(context.time.earliestMs, request.gatewayTimeMs);
    if (!isExpired(version, nowMs)) failWith(context, "PRECONDITION");
    const uncoversOlder = version.sequence === versions.current?.sequence && versions.hasNoncurrent;
    await versions.remove(version, request);
    if (uncoversOlder) await versions.add(deleteMarkerSummary(owner), undefined, request);
    recordEvent(rows, request, version);
    rows.shard.save();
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
  const rows = openForMutation(context, request);
  const versions = await KeyVersions.read(rows);
  const version = await versions.find({ type: "sequence", sequence });
  return { rows, versions, version: version ?? failWith(context, "NO_VERSION") };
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
