/**
 * Copies the counters of changed shards, and the owners of new buckets, to the usage ledger
 * (invariant G27). An object loses its mark only after the ledger has its report.
 */
import { indexClass } from "../../client/class/bucket-index/index-class.ts";
import {
  historyUsageOf,
  ledgerClass,
  MAX_REPORTS,
} from "../../client/class/bucket-index/usage-ledger.ts";
import { compareBytes } from "../../cluster/base/bytes.ts";
import { forEachConcurrently } from "../../cluster/base/concurrency.ts";
import { Semaphore } from "../../cluster/base/waiters.ts";
import type { JobAlerts } from "../../cluster/jobs/job-alerts.ts";
import { ServiceError } from "../service-error.ts";
import { parseDeletedObjectName } from "../store/bucket-history.ts";
import {
  annotateBucket,
  bucketObjectName,
  parseBucketObjectName,
  readBucket,
  type StoredBucket,
} from "../store/bucket-record.ts";
import { listMarked, type MarkListing, markStep, parseIndexObject } from "../store/marks.ts";
import { callIndex, type IndexPool } from "../store/operation.ts";
import { firstShardName } from "../store/shard-directory.ts";
import { ignoreMissingShard, isInService, readHeader, type Shard } from "../store/shard-locator.ts";
import { LEDGER_OBJECT } from "../store/usage-ledger.ts";

const CONCURRENCY = 16;
/** Maximum times that a batch is read again because another gateway has changed the ledger. */
const MAX_CONFLICTS = 10;

export class UsageReporter {
  readonly #index: IndexPool & MarkListing;
  /** Concurrent batches would invalidate each other's revision. */
  readonly #lock = new Semaphore(1);

  constructor(index: IndexPool & MarkListing) {
    this.#index = index;
  }

  /** Reports all objects with this mark. Between batches, stops unless `proceed` returns true. */
  async reportMarked(
    mark: "usage" | "drift",
    alerts: JobAlerts,
    proceed: () => Promise<boolean>,
  ): Promise<void> {
    const batch: string[] = [];
    for await (const object of listMarked(this.#index, mark)) {
      if (batch.push(object) < MAX_REPORTS) continue;
      await this.report(batch.splice(0), alerts);
      if (!(await proceed())) return;
    }
    await this.report(batch, alerts);
  }

  /** Reports up to MAX_REPORTS objects, ignoring those that are neither shards nor buckets. */
  async report(objects: readonly string[], alerts: JobAlerts): Promise<void> {
    await this.#lock.acquire();
    try {
      for (let [pending, conflicts] = [objects, 0]; pending.length > 0;) {
        const remaining = await this.#tryReport(pending, alerts);
        if (remaining === undefined && ++conflicts > MAX_CONFLICTS)
          throw new ServiceError("CONFLICT", "Other gateways keep changing the usage ledger.");
        pending = remaining ?? pending;
      }
    } finally {
      this.#lock.release();
    }
  }

  /** Returns the shards that need another report, or undefined after a conflict. */
  async #tryReport(objects: readonly string[], alerts: JobAlerts) {
    const { client, pool } = this.#index;
    const ledger = { pool, object: LEDGER_OBJECT };
    const { revision } = await callIndex(client, ledger, ledgerClass.revision, {});
    const { buckets, shards } = await this.#read(objects, alerts);
    const serving = shards.filter(({ header }) => isInService(header));
    const selected = selectDisjoint(serving);
    const histories = selected.map(({ header }) => historyUsageOf(header));
    const { appliedCount } = await callIndex(client, ledger, ledgerClass.report, {
      revision,
      histories: histories.some(({ historyBytes }) => historyBytes) ? histories : undefined,
      owners: buckets.map((bucket) => ({
        bucket: bucket.id,
        owner: bucket.owner,
        object: bucketObjectName(bucket),
      })),
      reports: selected.map(({ header: { bucket, from, to, state, counts } }) => ({
        bucket,
        from,
        to,
        usage: state === "open" ? counts : undefined,
      })),
    });
    if (appliedCount === undefined) return undefined;
    const applied = selected.slice(0, appliedCount);
    const remaining = serving.filter((shard) => !applied.includes(shard));
    const done = shards.filter((shard) => !remaining.includes(shard));
    const slots = new Semaphore(CONCURRENCY);
    await forEachConcurrently(done, slots, ({ object, header }) =>
      callIndex(client, { pool, object }, indexClass.confirmUsage, {
        ...header,
        ...historyUsageOf(header),
      }).catch(ignoreMissingShard),
    );
    await forEachConcurrently(buckets, slots, (bucket) =>
      annotateBucket(this.#index, bucket, markStep("usage", false)),
    );
    return remaining.map(({ object }) => object);
  }

  /** A bucket is read together with its first shard. Its settings, which can be large, are omitted. */
  async #read(objects: readonly string[], alerts: JobAlerts) {
    const buckets: (StoredBucket & { readonly object: string })[] = [];
    const shards = new Map<string, Shard>();
    await forEachConcurrently(objects, new Semaphore(CONCURRENCY), (listed) =>
      alerts.isolate("USAGE_UPDATE_FAILED", listed, async () => {
        const name = parseBucketObjectName(listed) ?? parseDeletedObjectName(listed);
        const bucket = name && (await readBucket(this.#index, name, listed));
        if (bucket !== undefined) buckets.push({ ...bucket, object: listed, settings: new Map() });
        else if (!parseIndexObject(listed)?.isShard) return;
        const object = bucket === undefined ? listed : firstShardName(bucket.id);
        const header = await readHeader(this.#index, object).catch(ignoreMissingShard);
        if (header !== undefined) shards.set(object, { object, header });
      }),
    );
    return { buckets, shards: [...shards.values()] };
  }
}

/** Headers that were read before and after a split or merge overlap. Keeps the one that starts first. */
function selectDisjoint(shards: readonly Shard[]): Shard[] {
  const previous = new Map<string, Shard["header"]>();
  return shards
    .toSorted((left, right) => compareBytes(left.header.from, right.header.from))
    .filter(({ header }) => {
      const { to } = previous.get(header.bucket) ?? { to: header.from };
      if (to === undefined || compareBytes(to, header.from) > 0) return false;
      previous.set(header.bucket, header);
      return true;
    });
}
