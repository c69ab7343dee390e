/** Runs a Node.js daemon and reports its exit and its event-loop stalls. */

import { spawn } from "node:child_process";
import { once } from "node:events";
import { createInterface } from "node:readline";
import { pathToFileURL } from "node:url";
import { assertDefined } from "../../../cluster/base/assert.ts";
import { compiledPath } from "../../harness/kelp-script.ts";
import type { ProbeMessage } from "./stall-probe.ts";

const PROBE = pathToFileURL(compiledPath("test/campaigns/fuzz/stall-probe.js")).href;
const PROBE_TIMEOUT_MS = 30_000;

export interface WatchOptions {
  readonly env?: NodeJS.ProcessEnv;
  readonly onFailure: (reason: string) => void;
  readonly onLog: (line: string) => void;
}

/** Resolves when the daemon has printed its first line. */
export async function startWatched(args: readonly string[], options: WatchOptions) {
  const { env, onFailure, onLog } = options;
  const child = spawn(process.execPath, ["--import", PROBE, ...args], {
    env,
    stdio: ["ignore", "pipe", "pipe", "ipc"],
  });
  const exited = once(child, "close").then(([code, signal]) => {
    if (!child.killed) onFailure(`the process exited with ${signal ?? `code ${code}`}`);
  });
  child.on("message", (message: ProbeMessage) => {
    if (message === "ack") child.emit("ack");
    else onFailure(`the event loop stalled for ${message.stallMs} ms of CPU time`);
  });
  createInterface(assertDefined(child.stderr ?? undefined, "stderr")).on("line", onLog);
  const stdout = createInterface(assertDefined(child.stdout ?? undefined, "stdout"));
  const [firstLine] = (await Promise.race([once(stdout, "line"), exited])) ?? [];
  if (firstLine === undefined) throw new Error(`${args.join(" ")} exited during startup`);

  const pingProbe = async () => {
    // A failed send means that the process has exited, which is reported above.
    child.send("ping", () => {});
    const ack = once(child, "ack", { signal: AbortSignal.timeout(PROBE_TIMEOUT_MS) });
    await Promise.race([ack, exited]).catch(() => onFailure("the event loop is blocked"));
  };
  await pingProbe();
  return {
    firstLine: String(firstLine),
    async stop(): Promise<void> {
      await pingProbe();
      child.kill("SIGKILL");
      await exited;
    },
  };
}
