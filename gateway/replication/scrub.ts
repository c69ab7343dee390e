/**
 * Finds the copies that a target has lost, and queues them again (invariant X38).
 *
 * A daily pass compares the listings of both sides a page at a time, and reads one byte of a few
 * copies per page. Unlike verify.ts, it sends no request per version, and does not restore what
 * the target's lifecycle rules may have expired.
 */
import { positionAfterKey } from "../../client/class/bucket-index/index-keys.ts";
import { replicationStatus } from "../../client/class/bucket-index/index-values.ts";
import { ignoreStatus } from "../../client/s3/client-error.ts";
import { listVersions } from "../../client/s3/listing.ts";
import { childrenNamed } from "../../client/s3/protocol/xml-reader.ts";
import { type S3Client, textOf } from "../../client/s3/s3-client.ts";
import { type Clock, MAX_CLOCK_SKEW_MS } from "../../cluster/base/clock.ts";
import type { Log } from "../../cluster/base/log.ts";
import { pause, type Semaphore } from "../../cluster/base/waiters.ts";
import type { Replication } from "../store/bucket-replication.ts";
import type { Bucket } from "../store/buckets.ts";
import { settlePending } from "../store/pending-versions.ts";
import type { ScrubState } from "../store/replication-status.ts";
import { isBefore } from "./copy.ts";
import type { Copy } from "./current-version.ts";
import type { LocalEntry, LocalSource } from "./local-source.ts";
import { describeError } from "./sender.ts";
import { isUnreachable } from "./unlisted.ts";
import { findHidden } from "./verify.ts";

const PAGE_VERSIONS = 1_000;
/** Limits a page on each side. The older versions of a key that has more are not compared. */
const MAX_LISTINGS = 5;
const READS_PER_PAGE = 8;
const PAGE_INTERVAL_MS = 5_000;
const RETRY_INTERVAL_MS = 20_000;

export interface ScrubOptions {
  readonly bucket: Bucket;
  readonly replication: Replication;
  readonly source: LocalSource;
  readonly client: S3Client;
  /** The buckets of a remote take turns, so that only one page is in memory. */
  readonly turn: Semaphore;
  readonly clock: Clock;
  readonly log: Log;
  readonly dayMs: number;
  readonly signal: AbortSignal;
}

/** Runs until the signal aborts. A page that fails is retried, so its error stays in the status. */
export async function keepScrubbing(
  options: ScrubOptions,
  saved: ScrubState | undefined,
  onProgress: (state: ScrubState, lostCount: number) => void,
) {
  const { clock, dayMs, signal, turn } = options;
  const timeIn = (delayMs: number) => Math.ceil(clock.wallMs() + delayMs);
  let state = saved ?? { dueAtMs: timeIn(dayMs / 24) };
  onProgress(state, 0);
  for (;;) {
    await pause(clock, state.error ? RETRY_INTERVAL_MS : PAGE_INTERVAL_MS, signal);
    if (signal.aborted) return;
    // A date further ahead comes from a wrong clock.
    if (state.dueAtMs > timeIn(0) && state.dueAtMs <= timeIn(dayMs)) continue;
    try {
      const { after, lostCount } = await turn.run(() => scrubPage(options, state));
      const dueAtMs = after === undefined ? timeIn(dayMs) : state.dueAtMs;
      state = { dueAtMs, after, lostAtMs: lostCount > 0 ? timeIn(0) : state.lostAtMs };
      if (!signal.aborted) onProgress(state, lostCount);
    } catch (error) {
      state = { ...state, error: `cannot scrub the copy: ${describeError(error)}` };
      if (!signal.aborted) onProgress(state, 0);
    }
  }
}

async function scrubPage(options: ScrubOptions, { after, dueAtMs }: ScrubState) {
  const { bucket, replication, client, log, signal } = options;
  const isCompleted = ({ indexed }: LocalEntry) =>
    replicationStatus(indexed, String(replication.epoch)) === "COMPLETED";
  const { keys, lastKey, isEnd } = await listSource(options, after);
  let next = isEnd ? undefined : lastKey;
  if (![...keys.values()].flat().some(isCompleted)) return { after: next, lostCount: 0 };
  const { copies, cutAt } = await listTarget(options, after, lastKey);
  const expiryMs = await readExpiryTime(options);
  if (expiryMs === Infinity && after === undefined) {
    const target = `${replication.remote.name}/${replication.bucket}`;
    log.warn(`not scrubbing noncurrent versions in ${target}; allow s3:GetLifecycleConfiguration`);
  }
  const lost = [];
  const present: LocalEntry[] = [];
  for (const [key, source] of keys) {
    const target = copies.get(key) ?? [];
    const ids = new Set(target.map(({ id }) => id));
    const completed = source.filter(isCompleted);
    const hidden = findHidden(source, target, replication.targetId !== undefined);
    if (hidden && isCompleted(hidden) && !(await options.source.findNewerCopy(hidden)))
      lost.push({ ...hidden, receipt: replication.targetId ? undefined : "" });
    for (const [index, entry] of completed.entries()) {
      signal.throwIfAborted();
      const versionId = entry.receipt.targetId ?? entry.id;
      if (ids.has(versionId)) present.push(entry);
      const mayHaveExpired = (completed[index + 1]?.modifiedAtMs ?? Infinity) < expiryMs;
      // Lifecycle rules also remove a delete marker that hides nothing.
      const isLoneMarker = entry.isDeleteMarker && (ids.size === 0 || versionId === "null");
      if (ids.has(versionId) || mayHaveExpired || isLoneMarker) continue;
      ids.add(versionId);
      if (await isUnreachable(client, replication.bucket, entry))
        lost.push({ ...entry, receipt: undefined });
    }
    if (cutAt === undefined || isBefore(key, cutAt)) continue;
    next = key;
    break;
  }
  await settlePending(
    bucket,
    lost.map((entry) => ({ ...entry, state: "pending" })),
  );
  await readSample(options, present, dueAtMs);
  return { after: next, lostCount: lost.length };
}

/** Returns the versions of the next keys, oldest first. */
async function listSource({ source }: ScrubOptions, after: string | undefined) {
  const keys = new Map<string, LocalEntry[]>();
  let [count, lastKey] = [0, ""];
  for await (const page of source.list(after === undefined ? undefined : positionAfterKey(after))) {
    for (const entry of page) {
      const limit = entry.key === lastKey ? MAX_LISTINGS * PAGE_VERSIONS : PAGE_VERSIONS;
      if (count++ >= limit) return { keys, lastKey, isEnd: false };
      lastKey = entry.key;
      prepend(keys, lastKey, entry);
    }
  }
  return { keys, lastKey, isEnd: true };
}

/** If the target has too many versions up to `lastKey`, the listing ends in the key `cutAt`. */
async function listTarget(options: ScrubOptions, after: string | undefined, lastKey: string) {
  const copies = new Map<string, Copy[]>();
  let count = 0;
  for await (const page of listVersions(options.client, options.replication.bucket, after)) {
    for (const { key, versionId, etag, isDeleteMarker } of page)
      prepend(copies, key, { id: versionId, etag, isDeleteMarker });
    const cutAt = page.at(-1)?.key ?? "";
    if (isBefore(lastKey, cutAt)) break;
    if (++count === MAX_LISTINGS) return { copies, cutAt };
  }
  return { copies };
}

function prepend<T>(lists: Map<string, T[]>, key: string, item: T): void {
  if (!lists.get(key)?.unshift(item)) lists.set(key, [item]);
}

/**
 * The target may have expired the versions that became noncurrent before the returned time.
 * Returns Infinity if the target withholds its lifecycle rules. Any other error fails the page.
 */
async function readExpiryTime({ client, replication: { bucket }, clock, dayMs }: ScrubOptions) {
  const request = { method: "GET", bucket, query: { lifecycle: "" } } as const;
  const reading = client.sendForXml(request, "LifecycleConfiguration", (root) =>
    childrenNamed(root, "Rule")
      .filter((rule) => textOf(rule, "Status") === "Enabled")
      .flatMap((rule) => childrenNamed(rule, "NoncurrentVersionExpiration"))
      .reduce((min, each) => Math.min(min, Number(textOf(each, "NoncurrentDays")) || 0), Infinity),
  );
  const readingDays = ignoreStatus(reading, 404).then((days) => days ?? Infinity);
  const days = await ignoreStatus(readingDays, 403, 405, 501);
  return days === undefined ? Infinity : clock.wallMs() + MAX_CLOCK_SKEW_MS - days * dayMs;
}

/** A server can list a version whose data it has lost. `seed` selects other copies in each pass. */
async function readSample(options: ScrubOptions, present: readonly LocalEntry[], seed: number) {
  const { client, replication, log } = options;
  const striped = present.filter(({ indexed }) => indexed.isStriped);
  const stride = Math.ceil(striped.length / READS_PER_PAGE);
  for (const { key, id, size, receipt } of striped.filter((_, at) => (at + seed) % stride === 0)) {
    const query = { versionId: receipt.targetId ?? id };
    const headers = { range: `bytes=${seed % (size || 1)}-${seed % (size || 1)}` };
    const read = client.send({ method: "GET", bucket: replication.bucket, key, query, headers });
    // The copy may be archived, just expired or empty.
    await ignoreStatus(read, 403, 404, 416).catch((error: unknown) => {
      // The status must not name a key, because read-only operators see it.
      log.warn(`cannot read a copy in ${replication.remote.name}/${replication.bucket}`, {
        key,
        ...query,
      });
      throw error;
    });
  }
}
