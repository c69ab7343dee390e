/**
 * Starts, stops and reverses a bucket's replication. The gateways copy the data.
 *
 * The *target* is a bucket on a *remote*, which is another S3 server. A target that Kelp does not
 * serve is *plain*. Between two Kelp clusters, each bucket has a *role*, source or replica, which
 * is stored in its *site* record. A *failover* makes a replica writable, and starts a new *term*.
 *
 * A *failback* moves the source role to the target. It copies until the *backlog* of queued
 * versions is small, takes the read-only role "retiring", copies the rest, and *hands over*: the
 * target becomes the source. See docs/internals/gateway.md.
 */
import {
  type IndexPosition,
  positionOfPrefix,
} from "../../client/class/bucket-index/index-keys.ts";
import { MAX_PAGE_ITEMS } from "../../client/class/bucket-index/index-values.ts";
import { ignoreStatus } from "../../client/s3/client-error.ts";
import { createBucket } from "../../client/s3/create-bucket.ts";
import { listEntries } from "../../client/s3/listing.ts";
import { encodeXml } from "../../client/s3/protocol/xml-writer.ts";
import { type S3Client, textOf } from "../../client/s3/s3-client.ts";
import { sleep } from "../../cluster/base/clock.ts";
import { formatBytes, formatQuantity } from "../../cluster/base/format.ts";
import { errorWithHint, usageError } from "../../cluster/base/operation-error.ts";
import { encode } from "../../cluster/wire/codec.ts";
import {
  connectRemote,
  findForeignGrant,
  parseRemotePath,
  type Remote,
} from "../../gateway/remotes/remote.ts";
import { CUSTOMER_KEY_ERROR } from "../../gateway/replication/versions.ts";
import { versioningXml } from "../../gateway/s3/protocol/bucket-xml.ts";
import {
  getLifecycleRules,
  MAX_LIFECYCLE_RULES,
  storedLifecycle,
} from "../../gateway/s3/protocol/lifecycle.ts";
import { encodeReplicationXml } from "../../gateway/s3/protocol/replication-xml.ts";
import { hasObjectLock } from "../../gateway/service/object-lock.ts";
import { REPLICA_HEADER, sendHandshake } from "../../gateway/service/replica-protocol.ts";
import {
  configureReplication,
  ensureSource,
  handOver,
  removeReplication,
  roleOf,
  type SiteOptions,
  startTerm,
} from "../../gateway/service/sites.ts";
import { readGrants } from "../../gateway/store/bucket-grants.ts";
import {
  checkWritable,
  type ReplicationRule,
  readReplication,
  readSite,
} from "../../gateway/store/bucket-replication.ts";
import { type Bucket, CACHE_TTL_MS } from "../../gateway/store/buckets.ts";
import { listPending, readBacklog } from "../../gateway/store/pending-versions.ts";
import { ReplicationBoard, STALE_STATUS_MS } from "../../gateway/store/replication-status.ts";
import type { OperationContext } from "../core/context.ts";
import { defineOperation } from "../core/operation.ts";
import { remoteIoOf } from "../core/remote-io.ts";
import { formatBucketName } from "../view/buckets.ts";
import { json } from "../view/json-schema.ts";
import { type ReplicationView, replicationView } from "../view/replication-schemas.ts";
import { fullBucketName } from "../view/schemas.ts";
import { editBucket, openManagedBucket } from "./bucket-settings.ts";
import { checkUnreserved, openRemotes, requireRemote } from "./remotes.ts";
import { checkPrefix } from "./users.ts";

const POLL_INTERVAL_MS = 500;
/** A failback gives up if only failing versions have been left for this long. */
const FAILURE_TIMEOUT_MS = 30_000;
/** A failback stops writes once the backlog is this small, which keeps the outage short. */
const HANDOVER_BACKLOG = { versions: 1_000, bytes: 64 << 20 };
const EXPIRY = { id: "expire-old-versions", noncurrentDays: 30, removesDeleteMarkers: true };
const ALL_OBJECTS = { isEnabled: true, filter: { prefix: "", tags: [] }, hasLegacyPrefix: false };

type Backlog = Pick<ReplicationView, "pendingVersions" | "pendingBytes" | "failedVersions">;
type BacklogLimit = typeof HANDOVER_BACKLOG;

const target = json.string({ maxLength: 400, description: "REMOTE/BUCKET" });
const common = {
  allow: ["apiAdmin"],
  input: { bucket: fullBucketName },
  output: replicationView,
} as const;

export const getReplication = defineOperation({
  ...common,
  name: "bucket.replication.get",
  summary: "Get a bucket's role, target and backlog",
  run: (context, { bucket }) => describeReplication(context, bucket),
  audit: "read-only",
});

export const startReplication = defineOperation({
  ...common,
  name: "bucket.replication.start",
  summary: "Prepare a bucket on a remote, and replicate to it",
  input: {
    bucket: fullBucketName,
    target,
    ...json.partial({ prefix: json.string(), copiesDeleteMarkers: json.boolean() }),
  },
  async run(context, { bucket, target, prefix, copiesDeleteMarkers = true }) {
    const rule = { prefix: checkPrefix(prefix), tags: [], copiesDeleteMarkers };
    await withTarget(context, target, (opened) => replicateTo(context, bucket, opened, rule));
    return await describeReplication(context, bucket);
  },
  // Announce this, because another target or prefix ends any earlier replication.
  announce: () => "protection",
  audit: (_, { bucket, target }) => `started replicating bucket ${bucket} to ${target}`,
});

export const stopReplication = defineOperation({
  ...common,
  name: "bucket.replication.stop",
  summary: "Stop replicating a bucket, and keep its copy",
  async run(context, { bucket }) {
    await editSite(context, bucket, removeReplication);
    return await describeReplication(context, bucket);
  },
  announce: () => "protection",
  audit: (_, { bucket }) => `stopped replicating bucket ${bucket}`,
});

export const verifyReplication = defineOperation({
  name: "bucket.replication.verify",
  summary: "Compare a bucket with its copy, and queue the versions that differ",
  allow: [],
  input: common.input,
  output: "internal",
  async run(context, { bucket: name }) {
    const { verifyReplica } = await import("../../gateway/replication/verify.ts");
    const { openObjects } = await import("./objects.ts");
    const { index, buckets, bucket } = await openManagedBucket(context, name);
    const { objects } = await openObjects(context);
    const connect = (remote: Remote) => connectRemote(remote, remoteIoOf(context.session));
    const remotes = await openRemotes(context);
    const options = { index, objects, remotes, clock: index.clock, connect };
    const { objects: total } = await buckets.usage(bucket);
    const { signal, progress } = context.caller;
    return await verifyReplica(options, bucket, {
      signal,
      onProgress: ({ checked }) =>
        progress?.showFraction(
          "Comparing",
          checked / Math.max(total, checked, 1),
          formatQuantity(checked, "version"),
        ),
    });
  },
  audit: ({ bucket }, { missing, different }) =>
    `verified the copy of bucket ${bucket}: ${missing} missing, ${different} different`,
});

export const failOver = defineOperation({
  ...common,
  name: "bucket.failover",
  summary: "Make a replica writable, and refuse further changes from its source",
  async run(context, { bucket: name }) {
    await editSite(context, name, (options, bucket) => startTerm(options, bucket, "source"));
    const { bucket } = await openManagedBucket(context, name);
    for (const grant of readGrants(bucket)) {
      if (grant.access !== "replicate") continue;
      const warning = `The ${grant.type} ${grant.name} can still read ${name}. After a break-in, run kelp bucket revoke.`;
      context.caller.progress?.printLine(warning);
    }
    // Wait for the gateways' cached bucket records to expire. Until then, they still refuse writes.
    await sleep(context.clock, CACHE_TTL_MS);
    return await describeReplication(context, name);
  },
  announce: () => "protection",
  audit: (_, { bucket, term }) => `failed over bucket ${bucket}, which is now in term ${term}`,
});

/**
 * Can be repeated after an interruption. It stores no progress: the bucket's role and configuration
 * determine the next step.
 */
export const failBack = defineOperation({
  name: "bucket.failback",
  summary: "Copy a bucket to another Kelp cluster, and make that cluster its source",
  allow: [],
  input: { bucket: fullBucketName, target },
  output: "internal",
  async run(context, { bucket: name, target }) {
    const { role, target: oldTarget = target } = await describeReplication(context, name);
    if (role === "replica") {
      const hint = "Any failback from here has finished. Start a new one on the bucket's source.";
      throw errorWithHint("REJECTED", `bucket ${name} is already a replica`, hint);
    }
    if (oldTarget !== target) {
      const hint = "Name that target, or first run kelp bucket replicate --stop.";
      throw errorWithHint("REJECTED", `bucket ${name} replicates to ${oldTarget}`, hint);
    }
    await withTarget(context, target, async (opened) => {
      if (role !== "retiring") {
        const rule = { prefix: "", tags: [], copiesDeleteMarkers: true };
        await replicateTo(context, name, { ...opened, isFailback: true }, rule);
        await context.audit(`started failing back bucket ${name} to ${target}`);
        await waitForHandover(context, name);
      }
      await editSite(context, name, (options, bucket) => startTerm(options, bucket, "retiring"));
      context.caller.progress?.printLine(
        `Bucket ${name} is now read-only here. If this command fails, repeat it, or undo it with kelp bucket failover.`,
      );
      const drain = () => waitForBacklog(context, name, { versions: 0, bytes: 0 });
      await editSite(context, name, (options, bucket) =>
        handOver(options, bucket, opened.client, drain),
      );
    });
    // Wait until the gateways' caches have the new role.
    await sleep(context.clock, CACHE_TTL_MS);
    return await describeReplication(context, name);
  },
  audit: ({ target }, { bucket }) => `failed back bucket ${bucket} to ${target}`,
});

/**
 * Waits until writes can be stopped: the backlog is within HANDOVER_BACKLOG, and each version that
 * was queued at that point has been tried. Failures therefore show while the bucket is still
 * writable.
 */
async function waitForHandover(context: OperationContext, name: string): Promise<void> {
  await waitForBacklog(context, name, HANDOVER_BACKLOG);
  // Versions that are queued after this listing are not waited for.
  let untried = await listUntried(context, name);
  while (untried.size > 0) {
    await sleep(context.clock, POLL_INTERVAL_MS);
    await waitForBacklog(context, name, HANDOVER_BACKLOG);
    untried = await listUntried(context, name, untried);
  }
  await waitForBacklog(context, name, HANDOVER_BACKLOG);
}

/** Returns the IDs of the queued versions that have not failed, optionally only those in `among`. */
async function listUntried(context: OperationContext, name: string, among?: ReadonlySet<string>) {
  const untried = new Set<string>();
  for await (const { key, sequence, error } of iteratePending(context, name)) {
    if (error !== undefined) continue;
    const id = `${sequence} ${key}`;
    if (among === undefined || among.has(id)) untried.add(id);
  }
  return untried;
}

/**
 * Waits until the backlog is within `max` and none of its versions is failing, or until the target
 * has taken over. Throws if replication is stopped, or is stuck for FAILURE_TIMEOUT_MS.
 */
async function waitForBacklog(context: OperationContext, name: string, max: BacklogLimit) {
  const { clock, caller } = context;
  const showProgress = createBacklogProgress(context);
  let stuckSinceMs = clock.nowMs();
  for (;;) {
    caller.signal?.throwIfAborted();
    const polledAtMs = clock.nowMs();
    const view = await describeReplication(context, name);
    if (hasHandedOver(view)) return;

    // Failed SSE-C versions do not block a failback, so the queue is counted again without them.
    const copyable = isStuck(view, max) ? await confirmAndCountCopyable(context, name) : undefined;
    const backlog = copyable ?? view;
    if (!isStuck(backlog, max)) stuckSinceMs = polledAtMs;
    const hasStopped = view.target === undefined;
    if (hasStopped || polledAtMs - stuckSinceMs > FAILURE_TIMEOUT_MS) {
      const hint = `See kelp bucket replicate ${name}, and then repeat this command.`;
      throw errorWithHint("FAILED", `some versions of bucket ${name} were not copied`, hint);
    }
    if (isDrained(view, backlog, max)) return;

    showProgress(backlog, view.problem);
    // Each poll reads every shard, so a large bucket is polled less often.
    await sleep(clock, POLL_INTERVAL_MS + 4 * (clock.nowMs() - polledAtMs));
  }
}

/** Whether the target has already become the source, which ends this bucket's replication to it. */
function hasHandedOver({ target, role }: ReplicationView): boolean {
  return target === undefined && (role === "retiring" || role === "replica");
}

/** Whether some versions have failed, and the others are within the limit. */
function isStuck({ pendingVersions, failedVersions }: Backlog, max: BacklogLimit): boolean {
  return failedVersions > 0 && pendingVersions - failedVersions <= max.versions;
}

/** Whether the backlog is known, within `max`, and not held up by a failure. */
function isDrained({ isCounting, problem }: ReplicationView, backlog: Backlog, max: BacklogLimit) {
  // The shards are still queuing the existing versions, so the counts are too low.
  if (isCounting) return false;
  if (backlog.failedVersions > 0) return false;
  if (problem && backlog.pendingVersions > 0) return false;
  return backlog.pendingVersions <= max.versions && backlog.pendingBytes <= max.bytes;
}

/** Returns a function that shows the backlog as a share of its peak, and prints each new problem. */
function createBacklogProgress({ caller: { progress } }: OperationContext) {
  let peakBytes = 1;
  let lastProblem: string | undefined;
  return ({ pendingVersions, pendingBytes }: Backlog, problem: string | undefined): void => {
    if (problem && problem !== lastProblem) progress?.printLine(`Waiting: ${problem}`);
    lastProblem = problem;
    peakBytes = Math.max(peakBytes, pendingBytes);
    const label = `${formatQuantity(pendingVersions, "version")}, ${formatBytes(pendingBytes)} left`;
    progress?.showFraction("Copying", 1 - pendingBytes / peakBytes, label);
  };
}

async function* iteratePending(context: OperationContext, name: string) {
  const { bucket } = await openManagedBucket(context, name);
  for (let from: IndexPosition | undefined = positionOfPrefix(""); from !== undefined;) {
    const { items, end, to } = await listPending(bucket, { from, limit: MAX_PAGE_ITEMS });
    yield* items;
    // `end` resumes within the current index shard, and `to` is the start of the next shard.
    from = end ?? to;
  }
}

/**
 * Counts the backlog without its SSE-C versions, which cannot be copied. Throws unless the operator
 * agrees to leave those behind. Returns undefined if any other version has failed.
 */
async function confirmAndCountCopyable(
  context: OperationContext,
  name: string,
): Promise<Backlog | undefined> {
  const counts = { pendingVersions: 0, pendingBytes: 0, failedVersions: 0 };
  for await (const { key, size, error } of iteratePending(context, name)) {
    if (error === CUSTOMER_KEY_ERROR) {
      context.caller.confirm?.(
        `SSE-C versions, such as that of ${JSON.stringify(key)}, stay only on this cluster, and the other one may serve older versions of their keys`,
      );
      continue;
    }
    // Any other failure blocks the failback, so the rest of the queue does not matter.
    if (error !== undefined) return undefined;
    counts.pendingVersions += 1;
    counts.pendingBytes += size;
  }
  return counts;
}

interface Target {
  readonly remote: Remote;
  readonly client: S3Client;
  readonly bucket: string;
  readonly isFailback?: boolean;
}

async function withTarget(
  context: OperationContext,
  path: string,
  use: (target: Target) => Promise<void>,
) {
  const { remote: name, bucket, prefix } = parseRemotePath(path);
  if (bucket === "" || prefix !== "") throw usageError(`the target ${path} must be REMOTE/BUCKET`);
  const remote = await requireRemote(context, name);
  const client = connectRemote(remote, remoteIoOf(context.session));
  await use({ remote, client, bucket }).finally(() => client.close());
}

/** Prepares the target, enables versioning, and replaces the bucket's replication configuration. */
async function replicateTo(
  context: OperationContext,
  name: string,
  target: Target,
  rule: ReplicationRule,
) {
  const { remote, client, bucket: targetName } = target;
  checkUnreserved(remote);
  // The ID of the target bucket. It stays undefined for a plain target.
  let targetId: string | undefined;
  await editSite(context, name, async (options, bucket) => {
    checkWritable(bucket);
    const { isKelp } = await prepareTarget(target, bucket);
    if (!isKelp) return;
    const site = await ensureSource(options, bucket);
    const response = await sendHandshake(client, targetName, { senderId: bucket.id, site });
    targetId = response.targetId;
    if (target.isFailback && !response.allowsHandover) {
      const hint = `Give the remote a key of that bucket's owner with kelp remote set ${remote.name}.`;
      throw errorWithHint("REJECTED", `a grant cannot make ${targetName} a source`, hint);
    }
  });
  await enableVersioning(context, name);
  // Check again: the backups may have reserved the remote while the target was prepared.
  checkUnreserved(await requireRemote(context, remote.name));
  const document = encodeReplicationXml({ remote: remote.name, bucket: targetName }, rule);
  const replication = { remote, bucket: targetName, targetId, rules: [rule], document };
  await editSite(context, name, (options, bucket) =>
    configureReplication(options, bucket, { isByOperator: true, ...replication }),
  );
}

/**
 * Enables versioning, and adds a lifecycle rule that expires noncurrent versions. Only a bucket
 * that has never had versioning gets the rule, so it cannot expire versions that were kept before.
 */
async function enableVersioning(context: OperationContext, name: string): Promise<void> {
  const say = (text: string) => context.caller.progress?.printLine(text);
  const { id, noncurrentDays: days } = EXPIRY;
  // Add the rule first. If the command were interrupted after enabling versioning, a repeat would
  // take the bucket for one that already had versioning, and add no rule.
  await editBucket(context, name, async (buckets, bucket) => {
    const rules = getLifecycleRules(bucket);
    if (rules.some((rule) => rule.noncurrentDays !== undefined || rule.id === id)) return;
    if (bucket.versioning !== "off" || rules.length >= MAX_LIFECYCLE_RULES)
      return say(`To expire old versions: kelp bucket lifecycle ${name} --version-days ${days}`);
    // All lifecycle rules of a bucket must have the same `minimumSize`.
    const added = { ...EXPIRY, ...ALL_OBJECTS, minimumSize: rules[0]?.minimumSize };
    await buckets.set(bucket, "lifecycle", encode(storedLifecycle, [...rules, added]));
    say(`Old versions in ${name} expire after ${days} days; see kelp bucket lifecycle ${name}.`);
  });
  await editBucket(context, name, async (buckets, bucket) => {
    if (bucket.versioning === "enabled") return;
    await buckets.setVersioning(bucket, "enabled");
    say(`Enabled versioning on ${name}. The target needs its own rule to expire old versions.`);
  });
}

/** Throws if a plain target is used for a failback, or if another user's grant covers it. */
function checkPlainTarget({ remote, bucket, isFailback }: Target, { owner }: Bucket): void {
  if (isFailback) {
    const hint = "Copy to it with kelp bucket replicate.";
    throw errorWithHint("REJECTED", `${remote.name}/${bucket} is not on a Kelp cluster`, hint);
  }
  // Unlike a Kelp replica, a plain S3 target accepts versions from every user of the remote.
  const grant = findForeignGrant(remote, owner, bucket);
  if (grant === undefined) return;
  const problem = `${grant.type} ${grant.name} may write to ${remote.name}/${bucket}`;
  const hint = "Choose another bucket, or change the grant with kelp remote set.";
  throw errorWithHint("REJECTED", problem, hint);
}

/** Creates the target and enables its versioning if necessary. Reports whether Kelp serves it. */
async function prepareTarget(target: Target, source: Bucket): Promise<{ isKelp: boolean }> {
  const needsLock = hasObjectLock(source);
  const { remote, client, bucket } = target;
  const refuse = (problem: string, hint: string) =>
    errorWithHint("REJECTED", `${remote.name}/${bucket} ${problem}`, hint);
  const get = (setting: string) => ({ method: "GET", bucket, query: { [setting]: "" } }) as const;
  const versioning = get("versioning");
  const existing = await ignoreStatus(client.send(versioning), 404);
  // If the bucket does not exist, a listing of buckets shows whether the server is Kelp.
  let probe = existing;
  if (probe === undefined) probe = await ignoreStatus(client.send({ method: "GET" }), 403);
  const isKnownAsKelp = probe !== undefined && REPLICA_HEADER in probe.headers;
  if (!isKnownAsKelp) checkPlainTarget(target, source);
  if (existing === undefined)
    await createBucket(client, bucket, { hasObjectLock: needsLock, declinesHistory: true });
  const { headers } = await client.send(versioning);
  const isKelp = REPLICA_HEADER in headers;
  if (needsLock) {
    const lock = await ignoreStatus(client.send(get("object-lock")), 404);
    if (lock === undefined)
      throw refuse(
        "cannot store locked objects",
        "Enable its object lock, or choose a new bucket.",
      );
  }
  const status = await client.sendForXml(versioning, "VersioningConfiguration", (root) =>
    textOf(root, "Status"),
  );
  if (status === "Enabled") return { isKelp };
  if (isKelp && status === "") {
    // Refuse a bucket with objects now. The handshake would refuse it too, but only after
    // versioning was enabled, which cannot be undone.
    const firstPage = await listEntries(client, { bucket, key: "" }).next();
    if (firstPage.value?.[0]) throw refuse("is not empty", "Choose a new bucket.");
  }
  const request = {
    ...versioning,
    method: "PUT",
    body: [encodeXml(versioningXml("Enabled"))],
  } as const;
  const enabled = await ignoreStatus(client.send(request), 403);
  if (enabled === undefined)
    throw refuse("needs versioning", "Enable it there; the remote's credential may not.");
  return { isKelp };
}

/** Changes the bucket's role or replication, and then wakes the gateway that replicates. */
async function editSite(
  context: OperationContext,
  name: string,
  edit: (options: SiteOptions, bucket: Bucket) => Promise<void>,
): Promise<void> {
  const { randomBytes } = context.session.machine;
  await editBucket(context, name, (buckets, bucket) => edit({ buckets, randomBytes }, bucket));
  const { index, bucket } = await openManagedBucket(context, name);
  await new ReplicationBoard(index).wake(bucket);
}

/** The counts come from the shards, so they include every write that has been acknowledged. */
async function describeReplication(
  context: OperationContext,
  name: string,
): Promise<ReplicationView> {
  const { index, bucket } = await openManagedBucket(context, name);
  const replication = readReplication(bucket);
  const backlog = replication && (await readBacklog(bucket));
  const report =
    replication && (await new ReplicationBoard(index).read(bucket.id, replication.epoch));
  const nowMs = context.clock.wallMs();
  const isStale = report !== undefined && nowMs - report.checkedAtMs > STALE_STATUS_MS;
  const { rules = [] } = replication ?? {};
  // The role read-only may not see the names of objects (invariant A4).
  const failures = context.caller.role === "apiReadOnly" ? [] : (report?.failures ?? []);
  return {
    bucket: formatBucketName(bucket),
    role: roleOf(bucket),
    term: readSite(bucket)?.term ?? 0,
    target: replication && `${replication.remote.name}/${replication.bucket}`,
    rules: rules.map(describeRule),
    copiesDeleteMarkers: rules.some((rule) => rule.copiesDeleteMarkers),
    pendingVersions: backlog?.versions ?? 0,
    pendingBytes: backlog?.bytes ?? 0,
    failedVersions: backlog?.failed ?? 0,
    isCounting: backlog?.isBackfilling ?? false,
    // 0 if the backlog is empty. Undefined if it is unknown, or if the bucket is not replicated.
    lagMs: backlog?.versions && report?.oldestMs && Math.max(0, nowMs - report.oldestMs),
    problem: isStale ? "no gateway is replicating; see kelp health" : report?.problem?.message,
    failures: failures.map(({ key, reason }) => ({ key, error: reason })),
  };
}

function describeRule({ prefix, tags, copiesDeleteMarkers }: ReplicationRule): string {
  return [
    prefix === "" ? "all objects" : `objects under ${prefix}`,
    ...tags.map(({ key, value }) => `tagged ${key}=${value}`),
    `${copiesDeleteMarkers ? "with" : "without"} delete markers`,
  ].join(", ");
}
