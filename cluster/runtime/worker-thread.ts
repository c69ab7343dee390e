/** Entry point of a WorkerPool thread. Runs tasks one at a time. */
import { parentPort, workerData } from "node:worker_threads";
import { assertDefined } from "../base/assert.ts";
import type { ThreadData, ThreadResponse } from "./worker-pool.ts";

const port = assertDefined(parentPort ?? undefined, "parentPort");
const { module }: ThreadData = workerData;
const { work }: { work(task: unknown): unknown } = await import(module);

port.on("message", (task: unknown) => {
  port.postMessage(runTask(task));
});

function runTask(task: unknown): ThreadResponse<unknown> {
  try {
    return { ok: true, result: work(task) };
  } catch (error) {
    return { ok: false, error };
  }
}
