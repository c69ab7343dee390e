/**
 * Runs restores for as long as their callers poll. Each poll repeats the whole request, so the next
 * server needs no stored state to continue.
 */
import { type Clock, sleep, type Timer } from "../../cluster/base/clock.ts";
import { ClusterError } from "../../cluster/base/error.ts";
import type { FileSystem } from "../core/file-system.ts";
import { escapePath } from "../snapshots/files.ts";
import { restorePath } from "../snapshots/restore.ts";
import type { CopyOptions } from "../snapshots/tree-copier.ts";
import { MAX_LISTED_ITEMS, type RestoreProgress, type RestoreRequest } from "./admin-requests.ts";

const POLL_MS = 1_000;
const ABANDON_MS = 10_000;
const MAX_REPORTED_PATH_SIZE = 1_024;

type Request = RestoreRequest & Pick<CopyOptions, "checksData">;

interface Task {
  readonly request: RestoreRequest;
  readonly controller: AbortController;
  readonly progress: RestoreProgress;
  readonly done: Promise<void>;
  timer?: Timer;
}

export class RestoreTasks {
  readonly #clock: Clock;
  readonly #tasks = new Map<string, Task>();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  isReading(fileSystem: string, snapshotId: number): boolean {
    return [...this.#tasks.values()].some(
      ({ request: { origin }, progress }) =>
        !progress.isDone && origin.id === fileSystem && origin.snapshotId === snapshotId,
    );
  }

  async poll(files: FileSystem, request: Request): Promise<RestoreProgress> {
    const task = this.#tasks.get(request.id) ?? this.#start(files, request);
    const forget = (): void => {
      task.controller.abort(new ClusterError("INTERRUPTED", "the restore was abandoned"));
      if (this.#tasks.get(request.id) === task) this.#tasks.delete(request.id);
    };
    this.#tasks.set(request.id, task);
    task.timer?.cancel();
    task.timer = this.#clock.after(ABANDON_MS, forget);
    await Promise.race([task.done, sleep(this.#clock, POLL_MS)]).catch((error: unknown) => {
      forget();
      throw error;
    });
    return task.progress;
  }

  #start(files: FileSystem, request: Request): Task {
    const controller = new AbortController();
    const items: RestoreProgress["items"][number][] = [];
    const counts = { restored: 0, unchanged: 0, deleted: 0, failed: 0, bytes: 0 };
    const progress = { isDone: false, counts, items };
    const onItem: CopyOptions["onItem"] = (name, outcome, bytes, error) => {
      counts.bytes += bytes;
      if (++counts[outcome] > MAX_LISTED_ITEMS || outcome === "unchanged") return;
      const path = escapePath(name.slice(1).slice(-MAX_REPORTED_PATH_SIZE));
      const problem = error?.code === "DQUOT" ? "the quota is exceeded" : error?.message;
      items.push({ path, outcome, bytes, problem });
    };
    const done = files.snapshots.restores.run(async () => {
      controller.signal.throwIfAborted();
      await restorePath(files, { controller, onItem, ...request });
      progress.isDone = true;
    });
    return { request, controller, progress, done };
  }
}
