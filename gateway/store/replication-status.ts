/**
 * The omap of the object `replication` in the index pool, through which the replicating gateway
 * communicates with the other processes.
 *
 *   b<bucket ID>   the bucket's status
 *   s              the ID of the replicator that may send (invariant G39)
 *   w<bucket ID>   a wakeup: the bucket has new work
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
  type IndexPool,
  listOmapEntries,
  omapEntriesOf,
  operateIfExists,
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
const SENDER_KEY = utf8("s");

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
    witness: optional(record({ epoch: u32, key: str, versionId: str })),
  },
  { scrub: optional(scrubState) },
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

  wake(bucket: BucketRef): Promise<void> {
    return this.#set(utf8(`w${bucket.id}`), utf8(bucketObjectName(bucket)));
  }

  claim(senderId: string): Promise<void> {
    return this.#set(SENDER_KEY, utf8(senderId));
  }

  /** Returns the sender and the object names of the woken buckets. The sender consumes the wakeups. */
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
    return { senderId, woken: wakeups.map(({ value }) => decodeUtf8(value)) };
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
export function createWaker(index: IndexPool, clock: Clock): (bucket: BucketRef) => void {
  const board = new ReplicationBoard(index);
  const isDue = new Map<string, boolean>();
  const run = async (bucket: BucketRef): Promise<void> => {
    do {
      isDue.set(bucket.id, false);
      // The next sweep makes up for a lost wakeup.
      await board.wake(bucket).catch(() => {});
      await sleep(clock, WAKEUP_INTERVAL_MS);
    } while (isDue.get(bucket.id));
    isDue.delete(bucket.id);
  };
  return (bucket) => void (isDue.has(bucket.id) ? isDue.set(bucket.id, true) : run(bucket));
}
