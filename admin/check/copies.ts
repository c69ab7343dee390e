/** Finds the replicas and backups from which `kelp check --repair` can fetch object data. */
import { S3ClientError } from "../../client/s3/client-error.ts";
import { messageOf } from "../../cluster/base/error.ts";
import { sanitize } from "../../cluster/base/format.ts";
import { Semaphore } from "../../cluster/base/waiters.ts";
import { type Repair, remoteSource, repairVersion } from "../../gateway/check/data-repair.ts";
import type { ObjectCopies } from "../../gateway/check/scan.ts";
import { parseRemotePath } from "../../gateway/remotes/remote.ts";
import { readReplication } from "../../gateway/store/bucket-replication.ts";
import { withRepository, withStore } from "../backup/access.ts";
import { listBackupCopies } from "../backup/buckets/reader.ts";
import type { OperationContext } from "../core/context.ts";
import { readPlan } from "../repository/plan.ts";
import { Series } from "../repository/series.ts";
import { openObjects } from "../s3/objects.ts";
import { formatBucketName } from "../view/buckets.ts";

const MAX_CONCURRENT_REPAIRS = 4;
const BACKUP = "the backup";

/** `from` is REMOTE/BUCKET, or a remote whose buckets have the same names as the damaged ones. */
export async function openCopies(context: OperationContext, from?: string): Promise<ObjectCopies> {
  // A server's credential may not read the plan, and a damaged plan must not prevent a check.
  let warning: string | undefined;
  const plan = await readPlan(context.session.client).catch((error: unknown) => {
    warning = `Cannot tell whether a backup has the damaged data: ${messageOf(error)}`;
  });
  const slots = new Semaphore(MAX_CONCURRENT_REPAIRS);
  const unreachable = new Set<string>();
  const copies: ObjectCopies = {
    listNames(bucket) {
      if (warning) context.caller.progress?.printLine(sanitize(warning));
      warning = undefined;
      const replication = readReplication(bucket);
      const target = replication && `${replication.remote.name}/${replication.bucket}`;
      return [from, target, plan?.coversAll && BACKUP].flatMap((name) => name || []);
    },
    async repair(bucket, damaged, signal) {
      const { storage: gateway, buckets } = await openObjects(context);
      const repair = { gateway, bucket: await buckets.get(bucket), signal, ...damaged };
      for (const name of copies.listNames(bucket).filter((each) => !unreachable.has(each))) {
        try {
          return await slots.run(() => repairFrom(context, name, repair));
        } catch (error) {
          signal.throwIfAborted();
          if (error instanceof S3ClientError && error.status === undefined) unreachable.add(name);
          const problem = `Cannot repair ${damaged.key} from ${name}: ${messageOf(error)}`;
          context.caller.progress?.printLine(sanitize(problem));
        }
      }
    },
  };
  return copies;
}

function repairFrom(context: OperationContext, name: string, repair: Repair): Promise<void> {
  if (name === BACKUP) {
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
