/**
 * The omap of the object `replication` in the index pool, through which the replicating gateway
 * communicates with the other processes.
 *
 *   b<bucket ID>   the bucket's status
 *   s              the ID of the replicator that may send (invariant X39)
 *   w<bucket ID>*  a wakeup: the bucket has new work
 *
 * The index shards record the work itself, so the replicator rebuilds this object if it is lost.
 */
import { indexClass } from "../../client/class/bucket-index/index-class.ts";
import { call } from "../../client/class/class-method.ts";
import { decodeUtf8, equalBytes, utf8 } from "../../cluster/base/bytes.ts";
import { type Clock, sleep } from "../../cluster/base/clock.ts";
import {
  bool,
  encode,
  list,
  optional,
  record,
  str,
  type TypeOf,
  tryDecode,
  u32,
  u53,
} from "../../cluster/wire/codec.ts";
import { extendedRecord } from "../../cluster/wire/versioned.ts";
import { type BucketName, bucketObjectName } from "./bucket-record.ts";
import {
  attributesOf,
  type IndexPool,
  listOmapEntries,
  omapEntriesOf,
  operateIfExists,
  operateIfMatches,
  operateOrThrow,
} from "./operation.ts";

export const REPLICATION_OBJECT = "replication";
export const MAX_LISTED_FAILURES = 10;
/** The replicator rewrites each status every minute. An older one means that none is running. */
export const STALE_STATUS_MS = 180_000;
/** A bucket with a larger lag counts as delayed. */
export const MAX_LAG_MS = 15 * 60_000;
/** A gateway writes at most one wakeup per bucket in this time, and the replicator polls as often. */
export const WAKEUP_INTERVAL_MS = 250;
const MAX_WAKEUPS_PER_POLL = 500;
/** A gateway reuses this many rows per bucket, which bounds them while no replicator runs. */
const MAX_WAKEUP_ROWS = 16;
/** If the keys of a wakeup have more characters, it omits them all. */
const MAX_WAKEUP_LENGTH = 32 << 10;
const CHECKPOINT_XATTR = "replica-checkpoint";
const SENDER_KEY = utf8("s");

/** The object name of a bucket, and the keys that were written. Without keys, any may have changed. */
const wakeup = record({ object: str, keys: optional(list(str, { max: MAX_WAKEUP_LENGTH })) });

const scrubState = record({
  /** When the current pass was due, or the next one is. */
  dueAtMs: u53,
  /** The last key that the current pass has compared. */
  after: optional(str),
  /** When lost copies were last queued again. */
  lostAtMs: optional(u53),
  error: optional(str),
});
export type ScrubState = TypeOf<typeof scrubState>;

export const replicationReport = extendedRecord(
  {
    /** The epoch of the configuration that the status describes. */
    epoch: u32,
    checkedAtMs: u53,
    /** The versions that the target lacks, including failed ones, and their size. */
    versions: u53,
    bytes: u53,
    failed: u53,
    /** Existing versions are still being queued, so the counts are lower bounds. */
    isBackfilling: bool,
    /** When the backfill was first seen to be finished. */
    backfilledAtMs: optional(u53),
    /** When the oldest unsent change was queued. The lag is its age. */
    oldestMs: optional(u53),
    failures: list(record({ key: str, reason: str }), { max: MAX_LISTED_FAILURES }),
    /** The error that stops the whole bucket. */
    problem: optional(record({ message: str, sinceMs: u53 })),
    /** A recent copy on a plain S3 target. If it disappears, the bucket may have been replaced. */
    sentinel: optional(record({ epoch: u32, key: str, versionId: str })),
  },
  { scrub: optional(scrubState) },
  /** The last checkpoint of a Kelp target. */
  { checkpoint: optional(record({ epoch: u32, count: u53 })) },
);
export type ReplicationReport = TypeOf<typeof replicationReport>;

type BucketRef = BucketName & { readonly id: string };

export class ReplicationBoard {
  readonly #client: IndexPool["client"];
  readonly #address: { readonly pool: IndexPool["pool"]; readonly object: string };

  constructor({ client, pool }: IndexPool) {
    this.#client = client;
    this.#address = { pool, object: REPLICATION_OBJECT };
  }

  /** Returns undefined if the status is unknown, which does not mean that nothing is pending. */
  async read(bucketId: string, epoch: number): Promise<ReplicationReport | undefined> {
    const step = { type: "getOmapValues", keys: [utf8(`b${bucketId}`)] } as const;
    const [entry] = omapEntriesOf(
      (await operateIfExists(this.#client, this.#address, [step]))?.[0],
    );
    const report = entry && tryDecode(replicationReport, entry.value);
    return report?.epoch === epoch ? report : undefined;
  }

  /** Returns the reports by bucket ID. The caller must compare their epochs. */
  async readAll(): Promise<Map<string, ReplicationReport>> {
    const reports = new Map<string, ReplicationReport>();
    const entries = listOmapEntries(this.#client, this.#address, { until: SENDER_KEY });
    for await (const { key, value } of entries) {
      const report = tryDecode(replicationReport, value);
      if (report !== undefined) reports.set(decodeUtf8(key).slice(1), report);
    }
    return reports;
  }

  write(bucketId: string, report: ReplicationReport | undefined): Promise<void> {
    const key = utf8(`b${bucketId}`);
    return report ? this.#set(key, encode(replicationReport, report)) : this.#remove([key]);
  }

  wake(bucket: BucketRef, keys?: readonly string[], row = ""): Promise<void> {
    const value = encode(wakeup, { object: bucketObjectName(bucket), keys });
    return this.#set(utf8(`w${bucket.id} ${row}`), value);
  }

  claim(senderId: string): Promise<void> {
    return this.#set(SENDER_KEY, utf8(senderId));
  }

  /** Returns the sender and the wakeups. A poll by the sender consumes them. */
  async poll(ownId?: string) {
    let senderId: string | undefined;
    const wakeups = [];
    for await (const entry of listOmapEntries(this.#client, this.#address, { from: SENDER_KEY })) {
      if (equalBytes(entry.key, SENDER_KEY)) senderId = decodeUtf8(entry.value);
      else wakeups.push(entry);
      if (wakeups.length === MAX_WAKEUPS_PER_POLL) break;
    }
    if (ownId && senderId === ownId && wakeups.length > 0)
      await this.#remove(wakeups.map(({ key }) => key));
    return { senderId, woken: wakeups.flatMap(({ value }) => tryDecode(wakeup, value) ?? []) };
  }

  /** A full cluster must keep replicating, because lifecycle rules wait for it. */
  async #set(key: Uint8Array, value: Uint8Array): Promise<void> {
    const step = call(indexClass.setRowEvenIfFull, { key, value });
    await operateOrThrow(this.#client, this.#address, [step]);
  }

  async #remove(keys: readonly Uint8Array[]): Promise<void> {
    await operateIfExists(this.#client, this.#address, [{ type: "removeOmapKeys", keys }]);
  }
}

/** Returns a function that wakes the replicator in the background. Calls are coalesced. */
export function createWaker(index: IndexPool, clock: Clock, gatewayName: string) {
  const board = new ReplicationBoard(index);
  /** The keys of each bucket's next wakeup, and their total length. */
  const batches = new Map<string, { keys: string[]; length: number }>();
  return async (bucket: BucketRef, key?: string): Promise<void> => {
    const batch = batches.get(bucket.id) ?? { keys: [], length: 0 };
    batch.length += key?.length ?? Infinity;
    if (key && batch.length <= MAX_WAKEUP_LENGTH) batch.keys.push(key);
    if (batches.has(bucket.id)) return;
    batches.set(bucket.id, batch);
    while (batch.length > 0) {
      const keys = batch.length <= MAX_WAKEUP_LENGTH ? batch.keys : undefined;
      Object.assign(batch, { keys: [], length: 0 });
      const row = Math.floor(clock.nowMs() / WAKEUP_INTERVAL_MS) % MAX_WAKEUP_ROWS;
      // The next scan makes up for a lost wakeup.
      await board.wake(bucket, keys, `${gatewayName} ${row}`).catch(() => {});
      await sleep(clock, WAKEUP_INTERVAL_MS);
    }
    batches.delete(bucket.id);
  };
}

/**
 * Returns a replica's checkpoint, after incrementing it if it has reached `from`. A checkpoint that has
 * gone back therefore stays low until the source has noticed (invariant X45).
 */
export async function advanceCheckpoint(
  { client, pool }: IndexPool,
  bucket: BucketName,
  from: number,
) {
  const address = { pool, object: bucketObjectName(bucket) };
  const results = await operateIfExists(client, address, [{ type: "getAttributes" }]);
  const value = attributesOf(results?.[0]).get(CHECKPOINT_XATTR);
  const count = (value && tryDecode(u53, value)) ?? 0;
  if (count < from) return count;
  // If the comparison fails, a concurrent handshake has incremented it.
  await operateIfMatches(client, address, [
    value ? { type: "compareAttribute", name: CHECKPOINT_XATTR, value } : { type: "assertExists" },
    { type: "setAttributes", attributes: new Map([[CHECKPOINT_XATTR, encode(u53, count + 1)]]) },
  ]);
  return count + 1;
}
