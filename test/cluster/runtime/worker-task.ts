/** The `work` function for the worker pool tests. */
import { threadId } from "node:worker_threads";

export type Task =
  | { readonly type: "double"; readonly value: number }
  | { readonly type: "throw" }
  | { readonly type: "exit" }
  /** Waits until the shared integer is not 0. */
  | { readonly type: "wait"; readonly flag: Int32Array };

export interface TaskResult {
  readonly value: number;
  readonly threadId: number;
}

export function work(task: Task): TaskResult {
  switch (task.type) {
    case "double":
      return { value: 2 * task.value, threadId };
    case "throw":
      throw new RangeError("this task always fails");
    case "exit":
      return process.exit(3);
    case "wait":
      Atomics.wait(task.flag, 0, 0);
      return { value: Atomics.load(task.flag, 0), threadId };
  }
}
