/** Opens the backups on a remote, or in a copy of its bucket, for reading only. */
import { unescape as decodePath } from "node:querystring";
import { DEFAULT_REGION } from "../../../client/s3/protocol/signing.ts";
import { trimTrailing } from "../../../cluster/base/bytes.ts";
import { usageError } from "../../../cluster/base/operation-error.ts";
import { Secret } from "../../../cluster/config/config-value.ts";
import { checkRemote } from "../../../gateway/remotes/remote.ts";
import type { remoteIoOf } from "../../core/remote-io.ts";
import { AsOfStore, isMinio } from "../../repository/as-of.ts";
import { DirectoryStore } from "../../repository/directory-store.ts";
import { parseBackupKey, Repository } from "../../repository/repository.ts";
import { S3Store } from "../../repository/s3-store.ts";
import { checkUntampered, MINIO_WARNING } from "../restore.ts";
import { type FoundBackups, findBackups, type Selection } from "./extract.ts";

export interface Source extends Selection {
  /** A directory, or URL/BUCKET[/PREFIX]. */
  readonly from: string;
  readonly key: string;
  readonly accessKey?: string | undefined;
  readonly secretKey?: string | undefined;
  readonly region?: string | undefined;
  readonly ca?: string | undefined;
  onWarning(warning: string): void;
}

type Io = ReturnType<typeof remoteIoOf>;

export async function withBackups<T>(
  source: Source,
  io: Io,
  body: (found: FoundBackups) => Promise<T>,
): Promise<T> {
  const { from, atMs } = source;
  const key = parseBackupKey(source.key);
  if (!/^https?:\/\//.test(from)) {
    const copy = new DirectoryStore(from, source.onWarning);
    return await body(await findBackups(new Repository(copy, key, io), source));
  }
  const store = connect(source, io);
  try {
    if (atMs === undefined) {
      const repository = new Repository(store, key, io);
      await checkUntampered(store, repository);
      return await body(await findBackups(repository, source));
    }
    if (await isMinio(store)) source.onWarning(MINIO_WARNING);
    const found = await findBackups(new Repository(new AsOfStore(store, atMs), key, io), source);
    // A remote without versioning has only the last run's inventory.
    const lacksInventory = found.lacksInventory && (await store.isVersioned());
    return await body({ ...found, lacksInventory });
  } finally {
    store.client.close();
  }
}

function connect({ from, accessKey, secretKey, region = DEFAULT_REGION, ca }: Source, io: Io) {
  const url = URL.parse(from);
  const path = trimTrailing(url?.pathname ?? "", "/");
  if (url === null || path === "" || url.href !== url.origin + url.pathname)
    throw usageError("give the remote as https://HOST/BUCKET, optionally followed by /PREFIX");
  if (!accessKey || !secretKey)
    throw usageError(
      "set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or add --access-key and --secret-key",
    );
  const keys = { accessKey, secretKey: new Secret(secretKey) };
  const remote = { id: "", name: "remote", url: url.origin, region, ca, grants: [], ...keys };
  checkRemote(remote);
  return new S3Store(remote, remote.name + decodePath(path), { ...io, isReadOnly: true });
}
