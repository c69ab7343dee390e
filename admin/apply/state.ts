/** Reads what a file can declare. Anything that cannot be read is an error, and never absent. */
import type { VolumeRecord } from "../../block/volume/record.ts";
import { withDeadline } from "../../cluster/base/clock.ts";
import { ClusterError } from "../../cluster/base/error.ts";
import { formatDuration } from "../../cluster/base/format.ts";
import { isOperationError } from "../../cluster/base/operation-error.ts";
import type { FileSystemRecord } from "../../fs/catalog/record.ts";
import type { Remote } from "../../gateway/remotes/remote.ts";
import { isServiceError } from "../../gateway/service-error.ts";
import { readBucket, type StoredBucket } from "../../gateway/store/bucket-record.ts";
import { newUser, type User } from "../../gateway/users/user.ts";
import type { Destination } from "../alerts/destination.ts";
import { readDestinations } from "../alerts/destination-store.ts";
import { OSD_TIMEOUT_MS } from "../cluster/cluster.ts";
import type { OperationContext } from "../core/context.ts";
import { defineOperation } from "../core/operation.ts";
import { openFileSystems } from "../files/file-systems.ts";
import { type Plan, readPlan } from "../repository/plan.ts";
import { createMarkerNamer, type MarkerNamer, readMarkers } from "../s3/declared-keys.ts";
import { openIndex } from "../s3/gateway.ts";
import { openRemotes } from "../s3/remotes.ts";
import { openUsers } from "../s3/users.ts";
import { requirePoolRecord } from "../security/cluster-key.ts";
import { formatBucketName, parseBucketName } from "../view/buckets.ts";
import { json, text } from "../view/json-schema.ts";
import { openVolumes } from "../volumes/volumes.ts";

/** Each map is keyed by name. */
export interface ClusterState {
  readonly users: ReadonlyMap<string, User>;
  /** Those of the requested user IDs that belonged to removed users. */
  readonly retiredIds: ReadonlySet<string>;
  /** The markers of declared keys. Undefined until the feature "release-0-4" is enabled. */
  readonly markers: ReadonlySet<string> | undefined;
  readonly nameMarker: MarkerNamer;
  /** False until the first gateway has created the pools that hold buckets and remotes. */
  readonly hasGatewayPools: boolean;
  readonly buckets: ReadonlyMap<string, StoredBucket>;
  readonly remotes: ReadonlyMap<string, Remote>;
  readonly volumes: ReadonlyMap<string, VolumeRecord>;
  readonly fileSystems: ReadonlyMap<string, FileSystemRecord>;
  readonly alerts: ReadonlyMap<string, Destination>;
  readonly backups: Plan | undefined;
}

/** The result has secrets, so never allow a role of the admin API here (invariant A4). */
export const readState = defineOperation({
  name: "declarable-state.get",
  summary: "Read everything that a file can declare",
  allow: [],
  input: { userIds: json.array(text), buckets: json.optional(json.array(text)) },
  output: "internal",
  async run(context, input): Promise<ClusterState> {
    const { session } = context;
    const hasMarkers = (await context.map()).features.has("release-0-4");
    // Read the markers first. A key that is created meanwhile must not look like a revoked one.
    const markers = hasMarkers ? await readMarkers(session) : undefined;
    const store = openUsers(context);
    const users = await store.list((error) => {
      throw error;
    });
    const retiredIds = new Set<string>();
    for (const id of input.userIds)
      if (await store.isRetired(newUser({ name: id, createdMs: 0 }))) retiredIds.add(id);
    const hasGatewayPools = await checkGatewayPools(context);
    const volumes = await waitForOsds(context, "volumes", listVolumes(context));
    const fileSystems = await waitForOsds(context, "file systems", listFileSystems(context));
    return {
      users: byName(users),
      retiredIds,
      markers,
      nameMarker: createMarkerNamer(session),
      hasGatewayPools,
      buckets: hasGatewayPools ? await readBuckets(context, input.buckets) : new Map(),
      remotes: byName(hasGatewayPools ? await (await openRemotes(context)).list() : []),
      volumes: byName(volumes),
      fileSystems: byName(fileSystems),
      alerts: byName(await readDestinations(session)),
      backups: await readPlan(session.client),
    };
  },
  audit: "read-only",
});

async function listVolumes(context: OperationContext): Promise<VolumeRecord[]> {
  return await Array.fromAsync((await openVolumes(context)).volumes.catalog.listVisible());
}

async function listFileSystems(context: OperationContext) {
  return await (await openFileSystems(context)).fileSystems.list();
}

/** The catalogs of volumes and file systems would wait indefinitely for an OSD that is down. */
async function waitForOsds<T>(
  { session, clock }: OperationContext,
  noun: string,
  read: Promise<T>,
) {
  const { timeoutMs = OSD_TIMEOUT_MS } = session;
  const result = await withDeadline(read, timeoutMs, clock);
  if (result !== undefined) return result;
  const problem = `cannot list the ${noun}: no response within ${formatDuration(timeoutMs)}`;
  throw new ClusterError("TIMEOUT", problem);
}

function byName<T extends { readonly name: string }>(items: readonly T[]): Map<string, T> {
  return new Map(items.map((item) => [item.name, item]));
}

async function checkGatewayPools(context: OperationContext): Promise<boolean> {
  try {
    await openIndex(context);
    return true;
  } catch (error) {
    if (!isOperationError(error, "NO_GATEWAY")) throw error;
    await requirePoolRecord(context);
    return false;
  }
}

/**
 * The catalog can lag behind the buckets' records, so this reads the `declared` ones directly. If
 * `declared` is undefined, it reads all of them directly.
 */
async function readBuckets(context: OperationContext, declared: readonly string[] | undefined) {
  const { buckets, index } = await openIndex(context);
  const found = new Map<string, StoredBucket>();
  for await (const bucket of buckets.listAll()) found.set(formatBucketName(bucket), bucket);
  for (const fullName of declared ?? [...found.keys()]) {
    const name = parseBucketName(fullName);
    // Unlike `readBucket`, `get` tells a lost bucket from an absent one, but it uses a cache.
    const cached = await buckets.get(name).catch((error: unknown) => {
      if (!isServiceError(error, "BUCKET_NOT_FOUND")) throw error;
    });
    const bucket = cached && (await readBucket(index, name));
    if (bucket === undefined) found.delete(fullName);
    else found.set(fullName, bucket);
  }
  return found;
}
