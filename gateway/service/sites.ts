/**
 * Changes a bucket's replication configuration and role (invariants X36 and X37).
 *
 *   no role, empty --handshake--> replica --failover--> source --failback--> retiring --> replica
 *
 * Each term has a secret token, which a bucket reveals only to its replication target. A bucket
 * obeys only a sender that knows its current token. A failover creates a new token, and so shuts out
 * the old source until the new one replicates to it.
 *
 * The functions that write throw CONFLICT if `bucket` is out of date.
 */
import { isDeepStrictEqual } from "node:util";
import { MAX_TERM } from "../../client/class/bucket-index/version-id.ts";
import type { S3Client } from "../../client/s3/s3-client.ts";
import { isSameSecret } from "../../cluster/auth/secrets.ts";
import { toHex } from "../../cluster/base/bytes.ts";
import { encode } from "../../cluster/wire/codec.ts";
import { ServiceError } from "../service-error.ts";
import {
  MAX_TERM_TOKENS,
  type Replication,
  readReplication,
  readSite,
  type Site,
  storedReplication,
  storedSite,
} from "../store/bucket-replication.ts";
import type { Bucket, Buckets } from "../store/buckets.ts";
import {
  REPLICA_HEADER,
  type ReplicaHandshake,
  sendHandshake,
  streamHeaders,
} from "./replica-protocol.ts";

const TOKEN_BYTES = 16;
/** Higher terms are reserved, so that a sender cannot make a failover impossible. */
const MAX_REMOTE_TERM = MAX_TERM - 16;
/** A sender that may only replicate must also leave enough terms for failbacks. */
const MAX_GRANTEE_TERM = MAX_TERM >> 1;

export interface SiteOptions {
  readonly buckets: Buckets;
  readonly randomBytes: (size: number) => Uint8Array;
}

async function writeSite({ buckets }: SiteOptions, bucket: Bucket, site: Site): Promise<void> {
  await buckets.set(bucket, "site", encode(storedSite, site));
  const current = await buckets.refresh(bucket);
  const replication = readReplication(current);
  if (site.role !== "source" || replication === undefined) return;
  // The versions that the bucket received as a replica were not queued for its own target.
  const epoch = current.generation + 1;
  await buckets.set(current, "replication", encode(storedReplication, { ...replication, epoch }));
}

/** Returns the record of a source. A bucket without a role becomes the first of a new lineage. */
export async function ensureSource(options: SiteOptions, bucket: Bucket): Promise<Site> {
  const site = readSite(bucket);
  if (site?.role === "source") return site;
  if (site !== undefined)
    throw invalidState(bucket, "is a replica, which cannot be replicated. Fail it over first.");
  const tokens = [toHex(options.randomBytes(TOKEN_BYTES))];
  const created = { lineage: bucket.id, term: 0, role: "source", tokens } as const;
  await writeSite(options, bucket, created);
  return created;
}

/** Every version becomes pending, unless the target and the rules stay the same. */
export async function configureReplication(
  options: SiteOptions,
  bucket: Bucket,
  requested: Omit<Replication, "epoch">,
): Promise<void> {
  checkVersioned(bucket);
  await ensureSource(options, bucket);
  // The new role has changed the bucket, so the caller must authorize the request again.
  if (readSite(bucket) === undefined) throw new ServiceError("CONFLICT", "The role was created.");
  const old = readReplication(bucket);
  const isSameTarget = old?.remote.id === requested.remote.id && old.bucket === requested.bucket;
  const targetId = requested.targetId ?? (isSameTarget ? old.targetId : undefined);
  const isSame =
    isSameTarget && old.targetId === targetId && isDeepStrictEqual(old.rules, requested.rules);
  const replication = { ...requested, targetId, epoch: isSame ? old.epoch : bucket.generation + 1 };
  await options.buckets.set(bucket, "replication", encode(storedReplication, replication));
}

/** The bucket keeps its role, so that it can resume with the same target. */
export async function removeReplication({ buckets }: SiteOptions, bucket: Bucket): Promise<void> {
  if (readSite(bucket)?.role === "retiring")
    throw invalidState(bucket, "is failing back. Repeat kelp bucket failback to finish that.");
  await buckets.set(bucket, "replication", undefined);
}

/** Starts a term in the given role. An interrupted call can be repeated. */
export async function startTerm(
  options: SiteOptions,
  bucket: Bucket,
  role: "source" | "retiring",
): Promise<void> {
  const site = readSite(bucket);
  if (site === undefined || (site.role === role && site.term === 0))
    throw invalidState(bucket, "is not a replica. Run this on the cluster that has the copy.");
  const hasTarget = bucket.settings.has("replication");
  // A source without a target may have got its token from a handover, so it needs a new one too.
  if (site.role === role && (hasTarget || role === "retiring"))
    return await writeSite(options, bucket, site);
  if (role === "retiring" && site.role === "replica") throw invalidState(bucket, "is a replica.");
  if (site.term >= (role === "source" ? MAX_TERM : MAX_REMOTE_TERM))
    throw invalidState(
      bucket,
      `has changed sites ${site.term} times. Copy it with kelp bucket import.`,
    );
  if (site.role === "replica" && hasTarget) {
    // This demoted source would otherwise send the new token to the site that it must shut out.
    await removeReplication(options, bucket);
    return await startTerm(options, await options.buckets.refresh(bucket), role);
  }
  const token = toHex(options.randomBytes(TOKEN_BYTES));
  const tokens = [token, ...site.tokens].slice(0, MAX_TERM_TOKENS);
  await writeSite(options, bucket, { ...site, term: site.term + 1, role, tokens });
}

/**
 * Ends a failback: the target of a retiring bucket becomes its source. `drain` must wait until no
 * version is pending. An interrupted call can be repeated.
 */
export async function handOver(
  options: SiteOptions,
  bucket: Bucket,
  client: Pick<S3Client, "send">,
  drain: () => Promise<void>,
): Promise<void> {
  const [site, replication] = [readSite(bucket), readReplication(bucket)];
  // The successor's first handshake may already have finished the handover.
  if (site?.role === "replica" && replication === undefined) return;
  if (site?.role !== "retiring") throw invalidState(bucket, "is no longer failing back.");
  if (replication === undefined) return await finishHandover(options, bucket, site);
  await drain();
  // This write fails if the role or the target has changed during the wait.
  await writeSite(options, bucket, site);
  const successorId = replication.targetId ?? "";
  await sendHandshake(client, replication.bucket, { senderId: bucket.id, site, successorId });
  await finishHandover(options, bucket, site);
}

async function finishHandover(options: SiteOptions, bucket: Bucket, site: Site): Promise<void> {
  await options.buckets.set(bucket, "replication", undefined);
  const current = await options.buckets.refresh(bucket);
  if (readSite(current)?.term !== site.term) throw new ServiceError("CONFLICT", "The term ended.");
  await writeSite(options, current, { ...site, role: "replica" });
}

/** Without `mayConfigure`, a sender can only reverse the bucket's own replication (invariant X48). */
export function mayChangeRole(bucket: Bucket, mayConfigure: boolean): boolean {
  return mayConfigure || bucket.settings.has("replication");
}

export async function acceptHandshake(
  options: SiteOptions,
  bucket: Bucket,
  { senderId, site: sender, successorId }: ReplicaHandshake,
  mayConfigure = false,
): Promise<void> {
  checkVersioned(bucket);
  if (senderId === bucket.id) throw refused(bucket, "is the source itself.");
  if (sender.term > MAX_REMOTE_TERM || !sender.tokens[0])
    throw refused(bucket, `cannot enter term ${sender.term}.`);
  const isRetiring = sender.role === "retiring" && sender.term > 0;
  if (successorId !== undefined && (successorId !== bucket.id || !isRetiring))
    throw refused(bucket, "is not the bucket that the failback has filled.");
  const role = successorId === undefined ? "replica" : "source";
  const site = readSite(bucket);
  if (site?.lineage !== sender.lineage) {
    await checkClaimable(bucket, sender);
  } else if (!matchesSecret(sender.tokens[sender.term - site.term], site.tokens[0])) {
    throw refused(bucket, FAILED_OVER);
  } else if (sender.term === site.term) {
    if (sender.role === "source" && site.role === "source") throw refused(bucket, FAILED_OVER);
    // The failback may have been interrupted after the sender became the source.
    if (sender.role === "source" && site.role === "retiring")
      return await finishHandover(options, bucket, site);
    if (role === "replica") return;
  }
  const old = site?.lineage === sender.lineage ? site : { role: "replica", term: sender.term };
  if (role !== old.role && !mayChangeRole(bucket, mayConfigure))
    throw refused(bucket, `needs its owner's key to become a ${role}. See kelp remote set.`);
  if (!mayConfigure && sender.term > Math.max(old.term, MAX_GRANTEE_TERM))
    throw refused(bucket, `needs its owner's key to enter term ${sender.term}.`);
  await writeSite(options, bucket, { ...sender, role });
}

const FAILED_OVER = "has been failed over. Run kelp bucket failback on its cluster.";

/** Returns "none" also for a source that has neither a target nor a past failover. */
export function roleOf(bucket: Pick<Bucket, "settings">): Site["role"] | "none" {
  const { role = "source", term = 0 } = readSite(bucket) ?? {};
  return role === "source" && term === 0 && !bucket.settings.has("replication") ? "none" : role;
}

async function checkClaimable(bucket: Bucket, sender: Site): Promise<void> {
  if (sender.role === "replica") throw refused(bucket, "is not the source of this replica.");
  if (roleOf(bucket) !== "none")
    throw refused(bucket, "takes part in another bucket's replication. Choose a new bucket.");
  await bucket.index.forEachShard(({ header }) => {
    if (header.counts.keys > 0) throw refused(bucket, "is not empty. Choose a new bucket.");
  });
}

/** Throws unless the value of REPLICA_HEADER names this bucket and its current term. */
export function checkStream(bucket: Bucket, header: string | undefined): Site {
  const site = readSite(bucket);
  if (!site?.tokens[0] || !matchesSecret(header, streamHeaders(bucket.id, site)[REPLICA_HEADER])) {
    const message = `Bucket ${bucket.name} was failed over or replaced after the handshake.`;
    throw new ServiceError("STALE_REPLICA_STREAM", message);
  }
  checkVersioned(bucket);
  return site;
}

function matchesSecret(given = "", expected = ""): boolean {
  return given !== "" && isSameSecret(given, expected);
}

function checkVersioned(bucket: Bucket): void {
  if (bucket.versioning !== "enabled")
    throw invalidState(bucket, "needs versioning for replication. Enable it.");
}

function invalidState({ name }: Bucket, problem: string): ServiceError {
  return new ServiceError("INVALID_REPLICATION_STATE", `Bucket ${name} ${problem}`);
}

function refused({ name }: Bucket, problem: string): ServiceError {
  return new ServiceError("REPLICATION_REFUSED", `The target bucket ${name} ${problem}`);
}
