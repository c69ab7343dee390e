/**
 * The routes for history, which is the earlier states of buckets, volumes and file systems, and for
 * restoring from it.
 *
 * A restore runs in the process that received it, and outlasts its request. The client polls `GET
 * /restores/:id` for the result, which exists only in that process's memory. Listing and cancelling
 * work on any monitor (see core/running-restores.ts).
 */
import { randomUUID } from "node:crypto";
import { setTimeout as delay } from "node:timers/promises";
import { assertDefined } from "../../cluster/base/assert.ts";
import { OperationError } from "../../cluster/base/operation-error.ts";
import { listKeptBackups } from "../backup/kept-backups.ts";
import { runOperation } from "../core/operation.ts";
import { type RunningRestore, withRunningRestore } from "../core/running-restores.ts";
import { cancelRestore, listRestores } from "../restore/cancellation.ts";
import {
  browseHistory,
  getTimeline,
  listHistory,
  restore,
  setHistory,
  sumHistoryUsage,
} from "../restore/operations.ts";
import { formatTarget, parseTarget, type RestoreView, restoreView } from "../view/history.ts";
import { json, type Shape, text } from "../view/json-schema.ts";
import { type Caller, identify } from "./access.ts";
import type { AdminContext } from "./context.ts";
import { defineRoute, describeOperation, limitOperations, serve, serveEmpty } from "./routing.ts";

const MAX_BACKUP_LISTINGS = 8;
const MAX_TIMELINE_SCANS = 8;
const MAX_RESTORES = 8;
const MAX_FINISHED_RESTORES = 256;
/** How long a request waits for a restore to finish before it returns the progress. */
const WAIT_MS = 1_000;

/** These routes can reveal the names of objects and files, so the role read-only is refused. */
const config = { audience: "user", allowsReadOnly: false } as const;
const output = json.object({
  id: text,
  fraction: json.number(),
  report: json.optional(restoreView),
});

interface RestoreJob {
  /**
   * The result of `identify` for the caller that started the restore. Only that caller may poll it.
   * It includes the role, so that an admin's S3 key cannot see the admin's restores.
   */
  readonly starter: string;
  readonly fraction: number;
  readonly done: Promise<RestoreView>;
}

export function createHistoryRoutes({ volumes }: AdminContext) {
  const respond = limitOperations();
  // Admins have their own slots, because rate limits can make a user's restore last for days.
  const limitUsers = limitOperations(MAX_RESTORES);
  const limitAdmins = limitOperations(MAX_RESTORES);
  const jobs = new Map<string, RestoreJob>();
  /** The IDs of the finished jobs, oldest first. */
  const finished: string[] = [];
  const poll = async (id: string, starter: string) => {
    const job = jobs.get(id);
    if (job?.starter !== starter)
      throw new OperationError("NOT_FOUND", "This restore is unknown here. Repeat it to resume.");
    // Throws if the restore has failed. `report` is undefined while it is running.
    const report = await Promise.race([job.done, delay(WAIT_MS, undefined)]);
    return { id, fraction: report ? 1 : job.fraction, report };
  };
  return {
    "GET /backups/kept": serve(listKeptBackups, { respond: limitOperations(MAX_BACKUP_LISTINGS) }),
    "GET /history": serve(listHistory, { respond }),
    "GET /history/usage": serve(sumHistoryUsage),
    "PUT /history": serveEmpty(setHistory, {
      respond: (run, userId) => respond(() => volumes.admit(run), userId),
    }),
    "GET /history/entries": defineRoute({ ...serve(browseHistory, { respond }), config }),
    "GET /history/timeline": defineRoute({
      ...serve(getTimeline, { respond: limitOperations(MAX_TIMELINE_SCANS), isCancellable: true }),
      config,
    }),
    "GET /restores": serve(listRestores, { respond }),
    "POST /restores": defineRoute({
      ...describeOperation(restore),
      output,
      status: 202,
      async handle(input, { request, access, contextOf }) {
        const id = randomUUID();
        const caller = access.callerOf(request);
        const job = { starter: identify(caller), fraction: 0 };
        const running = describeRestore(id, caller, input);
        const run = () =>
          withRunningRestore(contextOf(request).withProgress(job), running, (context) =>
            volumes.admit(() => runOperation(context, restore, input)),
          );
        const limit = running.isPrivileged ? limitAdmins : limitUsers;
        const done = limit(run, job.starter).finally(() => {
          finished.push(id);
          if (finished.length <= MAX_FINISHED_RESTORES) return;
          const oldest = assertDefined(finished.shift(), "the oldest finished restore");
          jobs.delete(oldest);
        });
        // The restore writes its progress to `job`, so the map must hold that object, not a copy.
        jobs.set(id, Object.assign(job, { done }));
        return await poll(id, job.starter);
      },
    }),
    "GET /restores/:id": defineRoute({
      summary: "Wait a second for your restore, and get its progress, report or error",
      config,
      input: { id: text },
      output,
      handle: ({ id }, { access, request }) => poll(id, identify(access.callerOf(request))),
    }),
    "DELETE /restores/:id": serveEmpty(cancelRestore),
  };
}

function describeRestore(
  id: string,
  { user, role, method, source }: Caller,
  { target, to = target, deletesNewer = false, isDryRun = false }: Shape<typeof restore.input>,
): RunningRestore {
  const omitPath = (text: string) => formatTarget({ ...parseTarget(text), path: "" });
  return {
    id,
    userId: user.id,
    method,
    source,
    isPrivileged: role === "admin",
    target: omitPath(target),
    destination: omitPath(to),
    deletesNewer,
    isDryRun,
    startedMs: Date.now(),
  };
}
