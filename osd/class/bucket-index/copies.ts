/**
 * Stores the versions that replication and import copy from another server (invariant X33). Copies
 * may arrive late, repeatedly and in any order, and their sender is not trusted to destroy anything.
 */

import { createHash } from "node:crypto";
import type { CopiedVersion, indexClass } from "../../../client/class/bucket-index/index-class.ts";
import { sequenceSuffix } from "../../../client/class/bucket-index/index-keys.ts";
import {
  type DetailsEntry,
  type IndexedVersion,
  MAX_TIME_MS,
  mergeRetention,
  type NewEvent,
  type VersionSummary,
} from "../../../client/class/bucket-index/index-values.ts";
import {
  isValidVersionId,
  sequenceFloorAt,
  termOfSequence,
} from "../../../client/class/bucket-index/version-id.ts";
import { equalBytes } from "../../../cluster/base/bytes.ts";
import { decode } from "../../../cluster/wire/codec.ts";
import type { MethodsOf } from "../object-class.ts";
import { recordEvent } from "./events.ts";
import {
  deferSegments,
  IMPORT_GAP,
  KeyVersions,
  noncurrentCodec,
  pendingCodec,
  replacePending,
  type VersionMutation,
} from "./key-versions.ts";
import { findBindingRetention } from "./object-lock.ts";
import { firstStripeId } from "./reservations.ts";
import { checkGatewayClock, failWith, type KeyOmap, openForMutation, type Shard } from "./shard.ts";

/** Above the largest multipart object, and far below an overflow of the shard's counters. */
const MAX_COPY_BYTES = 2 ** 46;

interface Write extends VersionMutation {
  readonly copy?: CopiedVersion | undefined;
  readonly event?: NewEvent | undefined;
}

interface Content {
  readonly summary: VersionSummary;
  /** Undefined for a delete marker. */
  readonly stored?: DetailsEntry;
}

/** Commits a client's write or a copy. A copy that is not needed returns the existing version. */
export async function commitVersion(
  omap: KeyOmap,
  versions: KeyVersions,
  content: Content,
  write: Write,
) {
  const { copy } = write;
  const { version, isExisting } =
    copy === undefined
      ? { version: await versions.add(content.summary, content.stored, write), isExisting: false }
      : await addCopy(omap, versions, content, { ...write, copy });
  if (!isExisting) recordEvent(omap, write, version);
  else if (content.stored?.data.type === "striped") {
    const { data } = content.stored;
    const kept = await versions.details(version);
    // A replayed commit of a reserved stripe names the data of the existing version.
    if (firstStripeId(data) !== (kept && firstStripeId(kept.data)))
      deferSegments(omap, data.segments);
  }
  const { shard } = omap;
  shard.save();
  return { version, isExisting, modifiedAtMs: version.modifiedAtMs, splitNeed: shard.splitNeed };
}

async function addCopy(
  omap: KeyOmap,
  versions: KeyVersions,
  { summary, stored }: Content,
  write: Write & { readonly copy: CopiedVersion },
) {
  const { shard } = omap;
  const { copy, extras } = write;
  const { modifiedAtMs, revision } = copy;
  checkCopy(shard, copy, write);
  if (summary.size > MAX_COPY_BYTES) reject(shard, `its size ${summary.size} is out of range`);
  const hasSameData = (other: IndexedVersion) =>
    other.isDeleteMarker === (stored === undefined) &&
    other.summary.etag === summary.etag &&
    other.summary.size === summary.size;
  let id: string | undefined = copy.id === "null" ? deriveId(copy, summary) : copy.id;
  const existing = await versions.find({ type: "id", id });
  if (existing !== undefined) {
    if (!hasSameData(existing)) reject(shard, `version ${id} exists with other content`);
    return { version: existing, isExisting: true };
  }
  const rival = copy.id === "null" ? await versions.find({ type: "null" }) : undefined;
  if (rival?.modifiedAtMs === modifiedAtMs && hasSameData(rival))
    return { version: rival, isExisting: true };
  if (rival !== undefined && shard.header.versioning !== "enabled") {
    if (!rival.isImported) return { version: rival, isExisting: true };
    await versions.remove(rival, write);
    id = undefined;
  } else if (copy.id === "null" && rival === undefined) id = undefined;
  const fields = {
    summary,
    sequence: await skipRetained(shard, versions, await chooseSequence(omap, versions, copy)),
    modifiedAtMs,
    isNull: id === undefined,
    extras,
    id,
    revision,
    // A version from a backup has a revision, and no import may replace it.
    isImported: (copy.sequence ?? revision) === undefined || undefined,
    receivedAtMs: copy.sequence === undefined ? undefined : shard.timestampOf(write),
  };
  await releaseSequence(omap, fields.sequence);
  return { version: versions.create(fields, stored), isExisting: false };
}

/** Drops a queued marker with this number. The other site can send it back before it is settled. */
async function releaseSequence(omap: KeyOmap, sequence: number): Promise<void> {
  const suffix = sequenceSuffix(sequence);
  const marker = omap.shard.header.backlog && (await omap.read(pendingCodec, "r", suffix));
  if (marker) replacePending(omap.shard, omap.omapKey("r", suffix), marker);
}

function reject({ context }: Shard, reason: string): never {
  return failWith(context, "BAD_COPY", reason);
}

function checkCopy(shard: Shard, copy: CopiedVersion, write: Write): void {
  const { id, sequence, revision, modifiedAtMs } = copy;
  const { versioning } = shard.header;
  if (id !== "null" && !isValidVersionId(id)) reject(shard, "its version ID is invalid");
  if (sequence === undefined ? id !== "null" && versioning === "off" : versioning !== "enabled")
    reject(shard, "versioning is not enabled on the bucket");
  checkTerm(shard, Math.max(sequence ?? 0, revision ?? 0));
  checkDate(shard, Math.max(modifiedAtMs, write.extras?.lock?.retention?.untilMs ?? 0));
  if (write.hasDefaultRetention) checkGatewayClock(shard.context, write.gatewayTimeMs);
}

/** A number from a later term would outrank the writes that follow the next failover. */
function checkTerm(shard: Shard, sequence = 0): void {
  const term = termOfSequence(sequence);
  if (term > shard.term) reject(shard, `its term ${term} is after the bucket's term ${shard.term}`);
}

function checkDate(shard: Shard, timeMs = 0): void {
  if (timeMs > MAX_TIME_MS) reject(shard, `the timestamp ${timeMs} is out of range`);
}

/** The ID of a copied null version whose key already has another one, which must be kept. */
function deriveId({ modifiedAtMs }: CopiedVersion, { etag, size }: VersionSummary): string {
  const digest = createHash("sha256").update(`${modifiedAtMs} ${size} ${etag}`).digest("hex");
  return `null-${digest.slice(0, 27)}`;
}

/** Keeps the original sequence number if possible, and otherwise orders the copy by time. */
async function chooseSequence(
  omap: KeyOmap,
  versions: KeyVersions,
  { sequence, modifiedAtMs, orderTimeMs = modifiedAtMs }: CopiedVersion,
): Promise<number> {
  if (sequence !== undefined && !(await versions.find({ type: "sequence", sequence })))
    return sequence;
  const isNewer = (other: IndexedVersion) =>
    other.modifiedAtMs > orderTimeMs ||
    termOfSequence(other.sequence) > termOfSequence(sequence ?? Infinity);
  let above = versions.current;
  if (above === undefined || !isNewer(above)) {
    if (above !== undefined && sequence !== undefined) return above.sequence + 1;
    const next = versions.nextSequence(IMPORT_GAP);
    omap.shard.header.sequence += IMPORT_GAP;
    return next;
  }
  for await (const { value } of omap.list("v")) {
    const below = decode(noncurrentCodec, value);
    if (!isNewer(below) && below.sequence + 1 < above.sequence) return below.sequence + 1;
    above = below;
  }
  if (above.sequence <= 1) reject(omap.shard, "it cannot be ordered before the newer versions");
  return Math.max(1, above.sequence - IMPORT_GAP);
}

/** The details entry of a retained version must not be overwritten (invariant H3). */
async function skipRetained(shard: Shard, versions: KeyVersions, from: number): Promise<number> {
  let sequence = from;
  for (; shard.header.retained !== undefined && (await versions.isTaken(sequence)); sequence++) {
    if (await versions.find({ type: "sequence", sequence }))
      reject(shard, "a version in the history has its sequence number");
  }
  return sequence;
}

export const copyMethods = {
  async raiseVersion(context, { sequence, to, isCopy, ...request }) {
    const omap = openForMutation(context, request);
    const { shard } = omap;
    checkTerm(shard, to);
    const versions = await KeyVersions.read(omap);
    const version = await versions.find({ type: "sequence", sequence });
    if (version === undefined || to <= sequence) return failWith(context, "CONFLICT");
    if (!isCopy) {
      // The target chose this number, which must leave room for the term's writes.
      if (to > sequenceFloorAt(shard.term, Infinity)) reject(shard, `${to} is out of range`);
      if (version === versions.current) await versions.raiseCurrent({ ...version, sequence: to });
    } else if (!(await versions.isTaken(to))) {
      await releaseSequence(omap, to);
      // The noncurrent days of the version that it replaces start now (invariant X35).
      await versions.move(version, { sequence: to, receivedAtMs: shard.timestampOf(request) });
    }
    shard.save();
    return {};
  },

  async updateCopy(context, { sequence, revision, tags, lock, clearsExpiry, ...request }) {
    const omap = openForMutation(context, request);
    const { shard } = omap;
    checkTerm(shard, revision);
    checkDate(shard, lock?.retention?.untilMs);
    const versions = await KeyVersions.read(omap);
    const version = await versions.find({ type: "sequence", sequence });
    const stored = version && (await versions.details(version));
    if (version === undefined || stored === undefined) return failWith(context, "CONFLICT");
    const { extras, revision: oldRevision = 0 } = version;
    // An import has no revision, and must not undo a change that a client has made here.
    const isStale = revision === undefined ? !version.isImported : revision < oldRevision;
    const old = extras?.lock;
    const binding = findBindingRetention(context, old, request);
    const retention = mergeRetention(isStale ? old?.retention : binding, lock?.retention);
    const [newer, older] = isStale ? [old, lock] : [lock, old];
    const hasLegalHold = newer?.hasLegalHold ?? older?.hasLegalHold;
    const details = { ...stored.details, tags: isStale ? stored.details.tags : tags };
    const hasNewLock =
      hasLegalHold !== old?.hasLegalHold ||
      retention?.mode !== old?.retention?.mode ||
      retention?.untilMs !== old?.retention?.untilMs;
    const isNewer = (revision ?? 0) > oldRevision;
    if (!isNewer && !hasNewLock && equalBytes(details.tags, stored.details.tags)) return {};
    const expiresAtMs = clearsExpiry && isNewer ? undefined : extras?.expiresAtMs;
    const changes = {
      stored: { ...stored, details },
      extras: { ...extras, expiresAtMs, lock: hasNewLock ? { retention, hasLegalHold } : old },
    };
    if (!equalBytes(details.tags, stored.details.tags))
      versions.retainDetails(version, stored.details);
    // Only a source assigns revisions. It needs one to pass a merged state on to its own target.
    if (shard.header.replication?.isReplica)
      versions.amend(version, { ...changes, revision: Math.max(revision ?? 0, oldRevision) });
    else
      versions.revise(version, {
        ...changes,
        revision: isNewer ? revision : undefined,
        isImport: revision === undefined,
      });
    shard.save();
    return {};
  },
} satisfies Partial<MethodsOf<typeof indexClass>>;
