/** Opens the backups on a remote, or in a copy of its bucket, for reading only. */
import { unescape as decodePath } from "node:querystring";
import { trimTrailing } from "../../../cluster/base/bytes.ts";
import { errorWithHint, usageError } from "../../../cluster/base/operation-error.ts";
import { Secret } from "../../../cluster/config/config-value.ts";
import { checkRemote } from "../../../gateway/remotes/remote.ts";
import type { remoteIoOf } from "../../core/remote-io.ts";
import { AsOfStore, findTampering, isMinio } from "../../repository/as-of.ts";
import { DirectoryStore } from "../../repository/directory-store.ts";
import { parseBackupKey, Repository } from "../../repository/repository.ts";
import { S3Store } from "../../repository/s3-store.ts";
import { formatInstant } from "../../view/history.ts";
import { MINIO_WARNING } from "../restore.ts";
import { type FoundBackups, findBackups, type Selection } from "./extract.ts";

export interface Source extends Pick<Selection, "target" | "atMs"> {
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
  const { from, target, atMs } = source;
  const key = parseBackupKey(source.key);
  if (!/^https?:\/\//.test(from))
    return await body(await findBackups(new Repository(new DirectoryStore(from), key, io), target));
  const store = connect(source, io);
  try {
    if (atMs === undefined) {
      const repository = new Repository(store, key, io);
      await checkUntampered(store, repository);
      return await body(await findBackups(repository, target));
    }
    if (await isMinio(store)) source.onWarning(MINIO_WARNING);
    const found = await findBackups(new Repository(new AsOfStore(store, atMs), key, io), target);
    // A remote without versioning has only the last run's inventory.
    const lacksInventory = found.lacksInventory && (await store.isVersioned());
    return await body({ ...found, lacksInventory });
  } finally {
    store.client.close();
  }
}

function connect({ from, accessKey, secretKey, region = "us-east-1", ca }: Source, io: Io) {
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

/** Applies the check of a restore (invariant P23). */
async function checkUntampered(store: S3Store, repository: Repository): Promise<void> {
  const { isTampered, suggestedMs } = await findTampering(store, repository);
  if (!isTampered) return;
  const time = suggestedMs
    ? `${formatInstant(suggestedMs)} or an earlier time`
    : "with a time before it";
  const problem = "backups were overwritten or deleted on the remote";
  throw errorWithHint("IO", problem, `After a break-in, add --at ${time}.`);
}
