/** The final check of `sites-plain`. The source's receipts name the copy of each version. */
import { replicationStatus } from "../../../client/class/bucket-index/index-values.ts";
import { assertDefined } from "../../../cluster/base/assert.ts";
import { type LocalEntry, LocalSource } from "../../../gateway/replication/local-source.ts";
import { readReplication } from "../../../gateway/store/bucket-replication.ts";
import { callerTo } from "../../gateway/http/assembled-gateway.ts";
import type { S3Caller } from "../../gateway/s3/handlers/s3-caller.ts";
import { sleep } from "../engine/process.ts";
import { isDrained, POLL_MS } from "./operator.ts";
import { BUCKET, type Env, OWNER, SCRUB_INTERVAL_MS, type World } from "./world.ts";

export async function auditPlainTarget(env: Env, world: World): Promise<void> {
  const gateway = world.openGateway(env, "a");
  for (const waitMs of [POLL_MS, 3 * SCRUB_INTERVAL_MS]) {
    await sleep(env, waitMs);
    while (!(await isDrained(gateway))) await sleep(env, POLL_MS);
  }
  const [source, target] = [callerTo(gateway, OWNER), callerTo(world.openGateway(env, "b"), OWNER)];
  const bucket = await gateway.buckets.get(BUCKET);
  const { epoch, rules } = assertDefined(readReplication(bucket), "the configuration");
  const entries: LocalEntry[] = [];
  const { signal } = new AbortController();
  for await (const page of new LocalSource(gateway.objects, bucket, signal).list())
    entries.push(...page);
  for (const [index, { key, id, isDeleteMarker, receipt, indexed }] of entries.entries()) {
    const report = (problem: string) =>
      world.simulation.reportViolation(`version ${id} of ${key} ${problem}`);
    const ours = await readVersion(source, key, id);
    const isSelected = rules.some(
      ({ prefix, tags, copiesDeleteMarkers }) =>
        key.startsWith(prefix) &&
        (isDeleteMarker ? copiesDeleteMarkers : tags.every(({ value }) => value === ours.tag)),
    );
    const status = replicationStatus(indexed, String(epoch));
    if (status !== (isSelected ? "COMPLETED" : undefined)) report(`has the status ${status}`);
    world.history.count(isSelected ? "selected" : "filtered");
    if (!isSelected) continue;
    const copy = await readVersion(target, key, receipt.targetId);
    if (copy.content !== ours.content) report("is missing or corrupt at the target");
    // S3 cannot fence a delayed request, and only --verify compares tags and locks.
    if (!world.isLossy && copy.state !== ours.state) report(`has ${copy.state}, not ${ours.state}`);
    if (entries[index - 1]?.key === key) continue;
    const etag = (await target.head(`/bucket/${key}`)).etag.slice(1, -1);
    // The source cannot tell a delayed copy of a removed version from a foreign write.
    const isKnown =
      etag !== "" && entries.some((other) => other.key === key && other.etag === etag);
    const hasRemovals = world.history.versionsOf(key).some(({ deletedAt }) => deletedAt.size > 0);
    const mayBeDelayed = world.isLossy && hasRemovals && !isKnown;
    if (etag !== indexed.summary.etag && !mayBeDelayed) report("is not current at the target");
  }
}

async function readVersion(caller: S3Caller, key: string, id: string | undefined) {
  const path = `/bucket/${key}?versionId=${id}`;
  const { status, text, headers } = await caller.get(path);
  if (status !== 200) return {};
  const tag = (await caller.get(`${path}&tagging`)).one("Value");
  const isHeld = headers["x-amz-object-lock-legal-hold"] === "ON";
  return {
    tag,
    content: [text, headers["x-amz-meta-note"], headers["x-amz-server-side-encryption"]].join(),
    state: [tag, isHeld, headers["x-amz-object-lock-mode"]].join(),
  };
}
