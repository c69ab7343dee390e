/** `kelp gateway gc`: runs garbage collection in the CLI, concurrently with the gateways. */
import { randomUUID } from "node:crypto";
import { formatBytes, sanitize } from "../../../cluster/base/format.ts";
import { errorWithHint, OperationError } from "../../../cluster/base/operation-error.ts";
import { realClock } from "../../../cluster/runtime/real-clock.ts";
import { surveyReads } from "../../../gateway/jobs/read-survey.ts";
import {
  type CollectorOptions,
  collectGarbage,
  collectUnpinned,
  measureUsage,
} from "../../../gateway/store/collector.ts";
import { JobAlerts } from "../../../gateway/store/job-alerts.ts";
import { readRecordedPools } from "../../../gateway/store/pools.ts";
import type { OsdAccess } from "../../connect/osd-access.ts";
import { type OutputFlags, print } from "../../output/output.ts";
import { Progress } from "../../output/progress.ts";

export interface GcFlags extends OutputFlags {
  readonly now?: true;
}

/** Returns undefined if the cluster has no gateway pools. */
export async function openCollector(access: OsdAccess): Promise<CollectorOptions | undefined> {
  const { zookeeper, map, timeoutMs } = access;
  const pools = await readRecordedPools(zookeeper);
  if (pools === undefined || !map.pools.has(pools.index)) return undefined;
  const client: CollectorOptions["client"] = {
    operate: (at, steps) => access.client.operate(at, steps, { timeoutMs }),
    mayHaveReverted: (pool) => access.client.mayHaveReverted(pool),
    list: (pool, options) => access.client.list(pool, { timeoutMs, ...options }),
  };
  return { client, clock: realClock, pool: pools.index, stripes: { client, pool: pools.data } };
}

export async function runGc(access: OsdAccess, flags: GcFlags): Promise<void> {
  const collector = await openCollector(access);
  if (collector === undefined) {
    const message = "this cluster has no gateway pools; start a gateway with kelp gateway run";
    throw new OperationError("REJECTED", message);
  }
  const { errors, ...result } = await collectWithProgress(access, collector, flags);
  const { collectedBytes, pendingBytes, silentGateways } = result;
  const isImmediate = flags.now === true && silentGateways.length === 0;
  const reason = isImmediate ? "being read, or deleted during this run" : "in the grace period";
  await print(flags, result, () => [
    `collected ${formatBytes(collectedBytes)}\n`,
    pendingBytes > 0 && errors.length === 0 ? `kept ${formatBytes(pendingBytes)}: ${reason}\n` : "",
    collectedBytes > 0 ? "The OSDs now free the disk space; kelp df shows what is left.\n" : "",
  ]);
  if (errors.length > 0) {
    const lines = ["garbage collection failed on some shards:", ...errors.map(sanitize)];
    throw new OperationError("FAILED", lines.join("\n  "));
  }
  if (silentGateways.length > 0) {
    const names = silentGateways.map((name) => `gateway.${sanitize(name)}`).join(", ");
    const hint = "A gateway that crashed is forgotten after 10 minutes.";
    const message = `did not skip the grace period: no response from ${names}\n  ${hint}`;
    throw new OperationError("TIMEOUT", message);
  }
}

async function collectWithProgress(
  { zookeeper, client }: OsdAccess,
  collector: CollectorOptions,
  flags: GcFlags,
) {
  await client.ready();
  if (client.mayHaveReverted(collector.pool)) {
    const problem =
      "garbage collection is paused, because a PG of the index pool was declared lost";
    throw errorWithHint("REJECTED", problem, "Run kelp check.");
  }
  const alerts = new JobAlerts();
  const measure = async () => (await measureUsage({ ...collector, alerts })).garbageBytes;
  const progress = new Progress("collecting", process.stderr);
  let collectedBytes = 0;
  let silentGateways: readonly string[] = [];
  const findPinned = async () => {
    if (silentGateways.length > 0) return undefined;
    const { pinned, unresponsive } = await surveyReads(zookeeper, collector, randomUUID());
    silentGateways = unresponsive;
    return unresponsive.length === 0 ? pinned : undefined;
  };
  try {
    progress.show({ done: 0, total: 1, label: "scanning bucket indexes" });
    const garbageBytes = await measure();
    const onDeleted = (bytes: number): void => {
      collectedBytes += bytes;
      const total = Math.max(garbageBytes, collectedBytes);
      const label = `${formatBytes(collectedBytes)} of ${formatBytes(total)}`;
      progress.show({ done: collectedBytes, total, label });
    };
    const options = { ...collector, alerts, onDeleted };
    // The regular pass comes first: it turns the uploads of deleted buckets into deferred deletes.
    await collectGarbage(options, new AbortController().signal);
    if (flags.now === true) await collectUnpinned(options, findPinned);
    const pendingBytes = await measure();
    const errors = [...new Set(alerts.all.flatMap(({ details }) => details))];
    return { collectedBytes, pendingBytes, silentGateways, errors };
  } finally {
    progress.clear();
  }
}
