/** A bucket with several index shards, for the tests of routing and merging. */
import { positionOfKey } from "../../../client/class/bucket-index/index-keys.ts";
import type { Clock } from "../../../cluster/base/clock.ts";
import { JobAlerts } from "../../../cluster/jobs/job-alerts.ts";
import { continueAudit } from "../../../gateway/jobs/index-audit.ts";
import { UsageReporter } from "../../../gateway/jobs/usage-reporter.ts";
import {
  directoryName,
  type IndexAddress,
  ShardDirectory,
} from "../../../gateway/store/shard-directory.ts";
import { ShardLocator } from "../../../gateway/store/shard-locator.ts";
import { mergeIfEmpty } from "../../../gateway/store/shard-merger.ts";
import { isAuditComplete } from "../../../gateway/store/usage-ledger.ts";
import { startShardedBucket, type TestGateway } from "../s3/handlers/gateway-fixture.ts";
import { INDEX_POOL } from "./fake-cluster.ts";

export const NAME = { tenant: "", name: "bucket" };

export function ascendingKeys(count: number): string[] {
  return Array.from({ length: count }, (_, index) => `k${1_000 + index}`);
}

/** The bucket is empty, is split at `boundaries`, and has no shard directory yet. */
export async function startShards(...boundaries: readonly string[]) {
  const fixture = await startShardedBucket(...boundaries);
  const { client, buckets, clock } = fixture.gateway;
  const { id: bucket } = await buckets.get(NAME);
  return {
    fixture,
    client,
    bucket,
    alice: fixture.caller(),
    directory: new ShardDirectory({ client, clock, pool: INDEX_POOL, bucket }),
    directoryAddress: { pool: INDEX_POOL, object: directoryName(bucket) },
    shard: (number: number) => ({ pool: INDEX_POOL, object: `index.${bucket}.${number}` }),
    countShards: () =>
      fixture.cluster.namesIn(INDEX_POOL).filter((name) => name.startsWith("index.")).length,
    merge: (key: string, gateway = fixture.startGateway()) =>
      mergeShardOf({ ...gateway, pool: INDEX_POOL, bucket }, key),
    async audit() {
      const index = { ...fixture.gateway, pool: INDEX_POOL, marker: fixture.cluster.marker };
      const options = { ...index, alerts: new JobAlerts(), reporter: new UsageReporter(index) };
      while (!(await isAuditComplete(index))) await continueAudit(options);
    },
    /** Sends a GET, by default to a new gateway, and counts its OSD operations. */
    async measure(path: string, gateway = fixture.startGateway()) {
      const { methods } = recordOperations(gateway);
      const response = await fixture.caller("alice", gateway).get(path);
      return { response, status: response.status, operations: methods.length };
    },
  };
}

/** Merges the shard that owns `key`, if it is empty, as the collector would. */
export async function mergeShardOf(options: IndexAddress & { readonly clock: Clock }, key: string) {
  const locator = ShardLocator.withDirectory(options);
  return await mergeIfEmpty({ ...options, locator }, await locator.locate(positionOfKey(key)));
}

/** Records the class method, or else the first step, of each operation. */
export function recordOperations({ client }: TestGateway) {
  const record = { methods: [] as string[], maxInFlight: 0 };
  const operate = client.operate.bind(client);
  let inFlight = 0;
  client.operate = async (address, steps, options) => {
    const [step] = steps;
    record.methods.push(step?.type === "call" ? step.method : `${step?.type}`);
    record.maxInFlight = Math.max(record.maxInFlight, ++inFlight);
    await new Promise(setImmediate);
    return await operate(address, steps, options).finally(() => inFlight--);
  };
  return record;
}
