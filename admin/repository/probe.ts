/**
 * Finds out what an intruder who has the cluster's S3 key for the remote could do to the backups.
 * The probe uploads an empty object, and tries to backdate, unlock and delete it.
 */
import { ignoreStatus } from "../../client/s3/client-error.ts";
import { BYPASS_HEADERS } from "../../client/s3/deletion.ts";
import { encodeXml, type XmlNode } from "../../client/s3/protocol/xml-writer.ts";
import { EMPTY_BYTES } from "../../cluster/base/bytes.ts";
import { type RandomSource, randomUuid } from "../../cluster/runtime/machine.ts";
import { lockHeaders, REFUSALS, type S3Store } from "./s3-store.ts";

const DIRECTORY = "kelp-probe/";
const LOCK_MS = 600_000;
const PAST = "2001-01-01T00:00:00Z";
const MAX_REMOVED_PROBES = 1_000;

interface RemoteSafety {
  /**
   * What happens when the key deletes a version. "locked": object lock prevents it. "denied": only
   * permissions prevent it, so a lifecycle rule may still delete the version. "allowed": it
   * succeeds.
   */
  readonly deletion: "locked" | "denied" | "allowed";
  /**
   * Whether the key can choose the date of an upload. Such a server also lets it replace locked
   * versions (invariant P23).
   */
  readonly canBackdate: boolean;
}

/**
 * Creates the bucket if necessary, and turns on object lock if the remote has it. Returns whether
 * locks are enforced. `confirm` is called before an existing bucket is changed, and throws to
 * refuse.
 */
export async function prepareLocks(
  store: S3Store,
  random: RandomSource,
  confirm: () => void,
): Promise<boolean> {
  await ignoreStatus(store.ensureBucket({ hasObjectLock: true }), ...REFUSALS);
  // If the remote has refused a bucket with object lock, create a plain one.
  await store.ensureBucket();
  const setting = await readLockSetting(store);
  if (setting === "refused") return false;
  confirm();
  const configure = (name: string, document: XmlNode) =>
    ignoreStatus(
      store.send({ method: "PUT", query: { [name]: "" } }, encodeXml(document)),
      ...REFUSALS,
    );
  if (setting === "disabled") {
    await configure("versioning", ["VersioningConfiguration", [["Status", "Enabled"]]]);
    await configure("object-lock", ["ObjectLockConfiguration", [["ObjectLockEnabled", "Enabled"]]]);
  }
  return (await probeRemote(store, random, true)).deletion === "locked";
}

async function readLockSetting(store: S3Store): Promise<"enabled" | "disabled" | "refused"> {
  const read = async () => {
    const request = store.send({ method: "GET", query: { "object-lock": "" } });
    const response = await ignoreStatus(request, 404);
    return response?.body.includes(">Enabled<") ? "enabled" : "disabled";
  };
  return (await ignoreStatus(read(), ...REFUSALS)) ?? "refused";
}

/**
 * Runs the probe, and deletes the objects of earlier probes. `isLocked` tests object lock too.
 * Throws if the key cannot write, read or delete objects.
 */
export async function probeRemote(
  store: S3Store,
  random: RandomSource,
  isLocked: boolean,
): Promise<RemoteSafety> {
  const key = DIRECTORY + randomUuid(random);
  const tryUpload = (name: string, headers = {}) =>
    ignoreStatus(store.putVersion(name, EMPTY_BYTES, headers), ...REFUSALS);
  // MinIO takes an upload's date from this header. The listing below shows whether it did.
  await tryUpload(`${key}-dated`, { "x-minio-source-mtime": PAST });
  const untilMs = isLocked ? (await store.readClock()) + LOCK_MS : 0;
  const locked = isLocked ? await tryUpload(key, lockHeaders(untilMs)) : undefined;
  const { versionId } = locked ?? (await store.putVersion(key, EMPTY_BYTES));
  await store.get(key);
  const deletion = await probeDeletion(store, key, versionId, locked ? untilMs : undefined);
  const names = new Set([key]);
  let canBackdate = false;
  for await (const { name, modifiedMs } of store.scan(DIRECTORY)) {
    canBackdate ||= modifiedMs === Date.parse(PAST);
    if (names.size < MAX_REMOVED_PROBES) names.add(DIRECTORY + name);
  }
  await store.remove([...names]);
  return { deletion, canBackdate };
}

/** Tries to shorten the lock of a version, if it has one, and to delete the version. */
async function probeDeletion(
  store: S3Store,
  key: string,
  versionId: string | undefined,
  lockedUntilMs: number | undefined,
): Promise<RemoteSafety["deletion"]> {
  // Without versioning, nothing protects an object from being replaced.
  if (versionId === undefined || versionId === "null") return "allowed";
  if (lockedUntilMs !== undefined)
    await ignoreStatus(store.putLock(key, lockedUntilMs - LOCK_MS / 2, versionId), ...REFUSALS);
  const query = { versionId };
  const request = store.send({ method: "DELETE", key, query, headers: BYPASS_HEADERS });
  const response = await ignoreStatus(request, ...REFUSALS);
  if (response) return "allowed";
  if (lockedUntilMs === undefined) return "denied";
  // The attempt above would have removed half of the lock. A quarter allows for rounding.
  const isLockIntact = (await store.readLock(key, versionId)) > lockedUntilMs - LOCK_MS / 4;
  if (!isLockIntact) return "denied";
  return (await store.isVersioned()) ? "locked" : "denied";
}
