/**
 * Merges an unlinked shard into the bucket's chain (invariant G19).
 *
 * A shard that has reverted to before a split owns the same keys as the shards that were split from
 * it, and gateways may have written to both since. A repair detaches the unlinked shard, adds each
 * of its versions to the linked one, and retires it. No stripe is queued for deletion.
 */

import {
  retainedVersionOf,
  storedChange,
} from "../../../client/class/bucket-index/history-class.ts";
import type { indexClass } from "../../../client/class/bucket-index/index-class.ts";
import {
  noncurrentSuffix,
  objectKeyOf,
  positionOfKey,
  suffixOfEntry,
} from "../../../client/class/bucket-index/index-keys.ts";
import {
  detailsCodec,
  type IndexedVersion,
  type ObjectLock,
  type Segment,
  type StoredDetails,
} from "../../../client/class/bucket-index/index-values.ts";
import { decodeUtf8, equalBytes, readU53BE } from "../../../cluster/base/bytes.ts";
import { decode } from "../../../cluster/wire/codec.ts";
import type { MethodsOf } from "../object-class.ts";
import { removeChange } from "./changes.ts";
import { deferredCodec, entryCodec, KeyVersions, noncurrentCodec } from "./key-versions.ts";
import { KeyOmap, openForKey, readHeader, readPage, Shard } from "./shard.ts";
import { forgetUpload } from "./uploads.ts";

const PAGE_VERSIONS = 16;
const PAGE_BYTES = 1 << 20;

export const mergingMethods = {
  detach(context) {
    const shard = new Shard(context, { ...readHeader(context), state: "detached" });
    shard.endSplit();
    shard.save();
    return { header: shard.header };
  },

  async readDetached(context, { isCurrent, from }) {
    const shard = new Shard(context, readHeader(context));
    const page = await readPage(shard, isCurrent ? "e" : "v", { from, limit: PAGE_VERSIONS });
    const versions = [];
    let size = 0;
    for (const { key: entry, value } of page.entries) {
      if (size > PAGE_BYTES) return { versions, cursor: entry };
      const key = objectKeyOf(entry);
      const version = isCurrent
        ? decode(entryCodec, value).version
        : decode(noncurrentCodec, value);
      const all = await KeyVersions.read(new KeyOmap(shard, positionOfKey(key)));
      versions.push({ key, version, stored: await all.details(version) });
      size += version.detailsSize;
    }
    return { versions, cursor: page.cursor };
  },

  async mergeVersion(context, { version, stored, isCurrent, sequence, fallbackAcl, ...target }) {
    const omap = openForKey(context, target);
    const { shard } = omap;
    // The target of a split has copied the old sequence number.
    shard.endSplit();
    shard.header.sequence = Math.max(shard.header.sequence, sequence);
    const versions = await KeyVersions.read(omap);
    const copy = await findCopy(omap, versions, version);
    if (copy === undefined) await addVersion(versions, { version, stored, isCurrent });
    else if (stored !== undefined) {
      const lock = mergeLocks(version.extras?.lock, copy.extras?.lock);
      // Either shard may have revoked a grant that the other still has.
      const ownAcl = (await versions.details(copy))?.details.acl ?? fallbackAcl;
      const acl = equalBytes(ownAcl, stored.details.acl) ? ownAcl : fallbackAcl;
      // A backup notices a new ACL only by the revision (invariant P24).
      const revision = Math.max(version.revision ?? 0, copy.revision ?? 0) + Number(acl !== ownAcl);
      versions.amend(copy, {
        revision: revision || undefined,
        delivery: versions.toQueued(copy.delivery),
        stored: { ...stored, details: { ...stored.details, acl } },
        storageClass: version.summary.storageClass,
        extras: version.extras && { ...version.extras, lock },
      });
    }
    if (stored?.data.type === "striped") await protectStripes(omap, stored.data.segments);
    shard.save();
    return { needsSplit: shard.splitNeed !== "none" };
  },
} satisfies Partial<MethodsOf<typeof indexClass>>;

/** Finds the same write, to which an earlier merge may have given a higher sequence number. */
async function findCopy(omap: KeyOmap, versions: KeyVersions, version: IndexedVersion) {
  if (version.id !== undefined) return await versions.find({ type: "id", id: version.id });
  const { sequence, modifiedAtMs, summary } = version;
  const isCopy = (other: IndexedVersion | undefined) =>
    other?.modifiedAtMs === modifiedAtMs && other.summary.etag === summary.etag;
  const likely = [await versions.find({ type: "sequence", sequence }), versions.current];
  if (likely.some(isCopy)) return likely.find(isCopy);
  for await (const { value } of omap.list("v", omap.omapKey("v", noncurrentSuffix(sequence)))) {
    const other = decode(noncurrentCodec, value);
    if (isCopy(other)) return other;
  }
  return undefined;
}

/**
 * The shards have assigned sequence numbers independently, so timestamps decide which version is
 * current, and which null version remains. A version is renumbered only if necessary.
 */
async function addVersion(
  versions: KeyVersions,
  {
    version,
    stored,
    isCurrent,
  }: { version: IndexedVersion; stored: StoredDetails | undefined; isCurrent: boolean },
): Promise<void> {
  const rival = version.isNull ? await versions.find({ type: "null" }) : undefined;
  if (rival !== undefined) {
    if (rival.modifiedAtMs > version.modifiedAtMs) return;
    const locked = rival.extras?.lock && (await versions.details(rival));
    await versions.unlink(rival);
    // A locked version must not be replaced (invariant G12), so it gets a version ID.
    if (locked !== undefined) versions.insert({ ...rival, isNull: false }, locked);
  }
  const { current } = versions;
  const isTaken = await versions.isTaken(version.sequence);
  const added = isTaken ? { ...version, sequence: versions.nextSequence(0) } : version;
  versions.insert(added, stored);
  if (current === undefined) return;
  const newest = isCurrent && added.modifiedAtMs >= current.modifiedAtMs ? added : current;
  if (newest.sequence === versions.current?.sequence) return;
  const details = await versions.details(newest);
  await versions.unlink(newest);
  versions.insert({ ...newest, sequence: versions.nextSequence(0) }, details);
}

/** Either shard may have the later change, so the stricter setting applies (invariant G12). */
function mergeLocks(left: ObjectLock | undefined, right: ObjectLock | undefined) {
  if (left === undefined || right === undefined) return left ?? right;
  const longer = (right.retention?.untilMs ?? 0) > (left.retention?.untilMs ?? 0) ? right : left;
  const isCompliance = [left, right].some(({ retention }) => retention?.mode === "COMPLIANCE");
  const mode = isCompliance ? "COMPLIANCE" : "GOVERNANCE";
  return {
    retention: longer.retention && ({ ...longer.retention, mode } as const),
    hasLegalHold: right.hasLegalHold || left.hasLegalHold,
  };
}

/** Removes the intents, uploads and deferred deletes through which the stripes could be deleted. */
async function protectStripes(omap: KeyOmap, segments: readonly Segment[]): Promise<void> {
  const ids = new Set(segments.map(({ stripes }) => stripes));
  for await (const { key, value } of omap.list("i")) {
    if (ids.has(decodeUtf8(suffixOfEntry(key)))) omap.shard.removeOmapKey(key, value.byteLength);
  }
  for await (const { key, value } of omap.list("x")) {
    const { stripes } = decode(deferredCodec, value);
    if (stripes.some(({ id }) => ids.has(id))) omap.shard.removeOmapKey(key, value.byteLength);
  }
  await forgetUpload(omap, ids);
  if (omap.shard.header.history !== undefined) await keepOneOwner(omap, ids);
}

/** Either shard may have passed the stripes to a change, or to a restored version (invariant H3). */
async function keepOneOwner(omap: KeyOmap, ids: ReadonlySet<string>): Promise<void> {
  const versions = await KeyVersions.read(omap);
  const owners = new Map<number | undefined, IndexedVersion | undefined>();
  for await (const { key, value } of omap.list("d")) {
    const { data } = decode(detailsCodec, value);
    if (data.type === "inline" || !data.segments.some(({ stripes }) => ids.has(stripes))) continue;
    const sequence = readU53BE(suffixOfEntry(key), 0);
    owners.set(sequence, await versions.find({ type: "sequence", sequence }));
  }
  if (owners.size < 2) return;
  for await (const entry of omap.list("h")) {
    const change = decode(storedChange, entry.value);
    if (owners.has(retainedVersionOf(change)?.sequence)) removeChange(omap, entry, change);
  }
  const [older, newer] = [...owners.values()].filter((version) => version !== undefined);
  if (older === undefined || newer === undefined) return;
  const lock = mergeLocks(older.extras?.lock, newer.extras?.lock);
  if (lock !== undefined) versions.amend(newer, { extras: { ...newer.extras, lock } });
  await versions.unlink(older);
}
