/** What an intruder with the backup key and the remote's key can do to a repository. */
import {
  backupInventory,
  type ObjectStore,
  Repository,
} from "../../../admin/repository/repository.ts";
import { directoryOf, lockHeaders, REFUSALS, S3Store } from "../../../admin/repository/s3-store.ts";
import { backupManifest } from "../../../admin/repository/series.ts";
import { ignoreStatus } from "../../../client/s3/client-error.ts";
import { BYPASS_HEADERS } from "../../../client/s3/deletion.ts";
import type { S3ClientOptions } from "../../../client/s3/s3-client.ts";
import { utf8 } from "../../../cluster/base/bytes.ts";
import { DAY_MS } from "../../../cluster/base/units.ts";
import { Secret } from "../../../cluster/config/config-value.ts";
import { encode } from "../../../cluster/wire/codec.ts";
import { REAL_IO } from "./real-io.ts";

type Access = Readonly<Record<"url" | "accessKey" | "secretKey", string>>;

const SUSPEND = "<VersioningConfiguration><Status>Suspended</Status></VersioningConfiguration>";

export function openStore(
  access: Access,
  target: string,
  options?: Partial<S3ClientOptions>,
): S3Store {
  const secretKey = new Secret(access.secretKey);
  return new S3Store(
    { id: "", name: "", region: "us-east-1", grants: [], ...access, secretKey },
    target,
    { ...REAL_IO, ...options },
  );
}

export async function listAllVersions(store: S3Store, directory: string) {
  const versions: { key: string; versionId: string; modifiedMs: number }[] = [];
  for await (const { name, versionId = "null", modifiedMs } of store.scan(directory)) {
    if (name.endsWith("/")) versions.push(...(await listAllVersions(store, directory + name)));
    else versions.push({ key: directory + name, versionId, modifiedMs });
  }
  return versions;
}

/** Only MinIO honors the date. */
export const dateHeaders = (timeMs: number) => ({
  "x-minio-source-mtime": new Date(timeMs).toISOString(),
});

export function openBackdated(store: S3Store, backupKey: Uint8Array, timeMs: number): Repository {
  const backdating: ObjectStore = {
    put: async (name, data) => (await store.putVersion(name, data, dateHeaders(timeMs))).etag,
    get: (name) => store.get(name),
    list: (directory) => store.list(directory),
    remove: (names) => store.remove(names),
  };
  return new Repository(backdating, backupKey, REAL_IO);
}

/**
 * Forges every object, adds backups that claim the times of the real ones, deletes every original
 * version that it can, and hides the rest. On MinIO, it also backdates chunks and indexes. It leaves
 * out the attacks that no backup on MinIO survives (see invariant P23).
 */
export async function attackRepository(
  access: Access,
  target: string,
  backupKey: Uint8Array,
  options?: Partial<S3ClientOptions>,
): Promise<void> {
  const store = openStore(access, target, options);
  const repository = new Repository(store, backupKey, REAL_IO);
  const attempt = (request: Promise<unknown>) => ignoreStatus(request, 404, ...REFUSALS);
  try {
    const versions = await listAllVersions(store, repository.directory);
    const keys = [...new Set(versions.map(({ key }) => key))];
    await attempt(store.send({ method: "PUT", query: { versioning: "" } }, utf8(SUSPEND)));
    for (const [at, { key, modifiedMs }] of versions.entries()) {
      if (!/-chunk-|-index-/.test(key)) continue;
      await openBackdated(store, backupKey, modifiedMs + 1).write(key, utf8("forged"));
      if (at % 2) await store.send({ method: "DELETE", key, headers: dateHeaders(modifiedMs + 2) });
    }
    for (const key of keys) {
      const real = key.includes("/manifest/") && (await repository.readRecord(key, backupManifest));
      if (!real) continue;
      for (const id of [real.backup.id, real.backup.id + 1_000]) {
        const forged = { ...real, backup: { ...real.backup, id }, earlier: [], pages: new Map() };
        await repository.write(directoryOf(key) + id, encode(backupManifest, forged));
      }
    }
    await repository.write(repository.inventoryPath, encode(backupInventory, new Map()));
    for (const { key, versionId } of versions) {
      await attempt(store.putLock(key, (await store.readClock()) + 2_000, versionId));
      await attempt(
        store.send({ method: "DELETE", key, query: { versionId }, headers: BYPASS_HEADERS }),
      );
    }
    for (const key of keys) await store.send({ method: "DELETE", key });
    const parentsOf = (key: string) =>
      [...key.matchAll(/\//g)].map(({ index }) => key.slice(0, index));
    const lock = lockHeaders((await store.readClock()) + DAY_MS);
    for (const key of new Set(keys.flatMap(parentsOf)))
      await attempt(store.putVersion(key, utf8("hides its children"), lock));
  } finally {
    store.client.close();
  }
}
