/**
 * Finds other copies of damaged S3 objects, from which `kelp check --repair` can fetch their data.
 * It tries the remote that the operator has named, the bucket's replica on another site, and the
 * off-site backup, in that order.
 */
import { S3ClientError } from "../../client/s3/client-error.ts";
import { messageOf } from "../../cluster/base/error.ts";
import { sanitize } from "../../cluster/base/format.ts";
import { Semaphore } from "../../cluster/base/waiters.ts";
import { type Repair, remoteSource, repairVersion } from "../../gateway/check/data-repair.ts";
import type { ObjectCopies } from "../../gateway/check/scan.ts";
import { parseRemotePath } from "../../gateway/remotes/remote.ts";
import type { StoredBucket } from "../../gateway/store/bucket-record.ts";
import { readReplication } from "../../gateway/store/bucket-replication.ts";
import { withRepository, withStore } from "../backup/access.ts";
import { listBackupCopies } from "../backup/buckets/reader.ts";
import type { OperationContext } from "../core/context.ts";
import { readPlan } from "../repository/plan.ts";
import { Series } from "../repository/series.ts";
import { openObjects } from "../s3/objects.ts";
import { formatBucketName } from "../view/buckets.ts";

const MAX_CONCURRENT_REPAIRS = 4;

/** The `name` of a remote source is REMOTE or REMOTE/BUCKET. */
type CopySource = { readonly type: "remote" | "backup"; readonly name: string };

/** `from` is REMOTE/BUCKET, or a remote whose buckets have the same names as the damaged ones. */
export async function openCopies(context: OperationContext, from?: string): Promise<ObjectCopies> {
  // Go on without the backup plan if it is unreadable. A server's credential may not read it, and a
  // damaged plan must not prevent a check.
  let warning: string | undefined;
  const plan = await readPlan(context.session.client).catch((error: unknown) => {
    warning = `Cannot tell whether a backup has the damaged data: ${messageOf(error)}`;
  });
  const slots = new Semaphore(MAX_CONCURRENT_REPAIRS);
  // A source that has not responded once is skipped for all later objects.
  const unreachable = new Set<string>();
  const listSources = (bucket: StoredBucket): CopySource[] => {
    // The warning is printed once, when the sources are first needed.
    if (warning) context.caller.progress?.printLine(sanitize(warning));
    warning = undefined;
    const sources: CopySource[] = [];
    if (from) sources.push({ type: "remote", name: from });
    const replication = readReplication(bucket);
    if (replication)
      sources.push({ type: "remote", name: `${replication.remote.name}/${replication.bucket}` });
    // A plan without `coversAll` backs up no buckets.
    if (plan?.coversAll) sources.push({ type: "backup", name: "the backup" });
    return sources;
  };
  return {
    listNames: (bucket) => listSources(bucket).map(({ name }) => name),
    // This only prints a source's failure. It also resolves if no source could repair the object.
    async repair(bucket, damaged, signal) {
      const { storage: gateway, buckets } = await openObjects(context);
      const repair = { gateway, bucket: await buckets.get(bucket), signal, ...damaged };
      const reachable = listSources(bucket).filter(({ name }) => !unreachable.has(name));
      for (const source of reachable) {
        try {
          return await slots.run(() => repairFrom(context, source, repair));
        } catch (error) {
          signal.throwIfAborted();
          const hasNoResponse = error instanceof S3ClientError && error.status === undefined;
          if (hasNoResponse) unreachable.add(source.name);
          const problem = `Cannot repair ${damaged.key} from ${source.name}: ${messageOf(error)}`;
          context.caller.progress?.printLine(sanitize(problem));
        }
      }
    },
  };
}

function repairFrom(
  context: OperationContext,
  { type, name }: CopySource,
  repair: Repair,
): Promise<void> {
  if (type === "backup") {
    return withRepository(context, {}, (repository) => {
      const series = Series.named(repository, `s3://${formatBucketName(repair.bucket)}`);
      return repairVersion({ isBackup: true, ...repair }, (segments) =>
        listBackupCopies(series, repair.key, segments),
      );
    });
  }
  const bucket = parseRemotePath(name).bucket || repair.bucket.name;
  return withStore(context, name, ({ client }) =>
    repairVersion(repair, remoteSource(client, bucket)),
  );
}
