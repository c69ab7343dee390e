/**
 * Runs a module's pure `work` function on worker threads, for CPU-bound tasks. Tasks and results
 * must be structured-cloneable. Threads start on demand and do not keep the process alive while
 * idle.
 */
import { Worker } from "node:worker_threads";
import { assert, assertDefined } from "../base/assert.ts";
import { BoundedQueue } from "../base/bounded-queue.ts";
import { ClusterError } from "../base/error.ts";

/** The `workerData` of a pool thread. */
export interface ThreadData {
  readonly module: string;
}

/** A thread's response to a task. */
export type ThreadResponse<Result> =
  | { readonly ok: true; readonly result: Result }
  | { readonly ok: false; readonly error: unknown };

export interface WorkerPoolOptions {
  /** The compiled module that exports `work`. */
  readonly module: URL;
  readonly threadCount: number;
  /** Maximum queued tasks. Further tasks are rejected. */
  readonly maxQueuedTasks: number;
  /** The compiled form of worker-thread.ts, if it is not beside this file. */
  readonly entry?: URL;
}

interface Job<Task, Result> {
  readonly task: Task;
  resolve(result: Result): void;
  reject(error: ClusterError): void;
}

interface Thread<Task, Result> {
  readonly worker: Worker;
  job: Job<Task, Result> | undefined;
}

const ENTRY = new URL("./worker-thread.js", import.meta.url);

export class WorkerPool<Task, Result> {
  readonly #options: WorkerPoolOptions;
  readonly #queue: BoundedQueue<Job<Task, Result>>;
  readonly #threads = new Set<Thread<Task, Result>>();
  #closing: Promise<void> | undefined;
  #notifyIdle: () => void = () => {};

  constructor(options: WorkerPoolOptions) {
    assert(options.threadCount > 0, `threadCount must be at least 1, got ${options.threadCount}`);
    this.#options = options;
    this.#queue = new BoundedQueue(options.maxQueuedTasks);
  }

  /**
   * Rejects with OVERLOADED if the queue is full, INTERRUPTED if the pool closes before the task
   * starts, or REMOTE_FAILED if `work` throws or its thread dies.
   */
  run(task: Task): Promise<Result> {
    return new Promise((resolve, reject) => {
      if (this.#closing !== undefined) return reject(closedError());
      if (!this.#queue.push({ task, resolve, reject })) {
        const { maxQueuedTasks } = this.#options;
        return reject(
          new ClusterError("OVERLOADED", `worker queue is full (${maxQueuedTasks} tasks)`),
        );
      }
      this.#dispatch();
    });
  }

  /** Rejects queued tasks and waits for running ones. */
  close(): Promise<void> {
    this.#closing ??= this.#close();
    return this.#closing;
  }

  async #close(): Promise<void> {
    for (let job = this.#queue.shift(); job !== undefined; job = this.#queue.shift()) {
      job.reject(closedError());
    }
    await new Promise<void>((resolve) => {
      this.#notifyIdle = resolve;
      this.#notifyIfIdle();
    });
    await Promise.all([...this.#threads].map(({ worker }) => worker.terminate()));
  }

  #notifyIfIdle(): void {
    if ([...this.#threads].every(({ job }) => job === undefined)) this.#notifyIdle();
  }

  #dispatch(): void {
    while (this.#queue.size > 0) {
      const thread = this.#findOrStartThread();
      if (thread === undefined) return;
      const job = assertDefined(this.#queue.shift(), "the next queued task");
      thread.job = job;
      thread.worker.ref();
      try {
        thread.worker.postMessage(job.task);
      } catch (error) {
        this.#settle(thread, () => job.reject(taskError("the task cannot be cloned", error)));
      }
    }
  }

  #findOrStartThread(): Thread<Task, Result> | undefined {
    for (const thread of this.#threads) if (thread.job === undefined) return thread;
    return this.#threads.size < this.#options.threadCount ? this.#start() : undefined;
  }

  #start(): Thread<Task, Result> {
    const { module, entry = ENTRY } = this.#options;
    const workerData: ThreadData = { module: module.href };
    const worker = new Worker(entry, { workerData });
    const thread: Thread<Task, Result> = { worker, job: undefined };
    let cause: unknown;
    worker.on("message", (response: ThreadResponse<Result>) => this.#onResponse(thread, response));
    worker.on("messageerror", (error) => this.#onResponse(thread, { ok: false, error }));
    worker.on("error", (error) => {
      cause = error;
    });
    worker.on("exit", (code) => {
      this.#threads.delete(thread);
      const error = taskError(`worker thread exited with code ${code}`, cause);
      this.#settle(thread, (job) => job.reject(error));
    });
    this.#threads.add(thread);
    return thread;
  }

  #onResponse(thread: Thread<Task, Result>, response: ThreadResponse<Result>): void {
    this.#settle(thread, (job) => {
      if (response.ok) job.resolve(response.result);
      else job.reject(taskError("the task failed", response.error));
    });
  }

  /** Settles the thread's current job, if any, and dispatches the next one. */
  #settle(thread: Thread<Task, Result>, settle: (job: Job<Task, Result>) => void): void {
    const { job } = thread;
    thread.job = undefined;
    thread.worker.unref();
    if (job !== undefined) settle(job);
    this.#dispatch();
    this.#notifyIfIdle();
  }
}

function closedError(): ClusterError {
  return new ClusterError("INTERRUPTED", "the worker pool is closed");
}

function taskError(what: string, cause: unknown): ClusterError {
  const reason = cause instanceof Error ? `: ${cause.message}` : "";
  return new ClusterError("REMOTE_FAILED", `${what}${reason}`, { cause });
}
