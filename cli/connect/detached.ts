/** `--detach`: runs a command in a new session and waits until it reports that it is ready. */
import { spawn } from "node:child_process";
import { closeSync, fstatSync, readFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import { findServicePid, kelpProgram, SERVICE_STOP_TIMEOUT_MS } from "../../agent/host/service.ts";
import { findHostOwner, withDirectoryErrors } from "../../agent/layout/data-directory.ts";
import type { ConnectionInfo } from "../../agent/local/local-cluster.ts";
import { openLog } from "../../agent/supervisor/supervisor.ts";
import { OperationError } from "../../cluster/base/operation-error.ts";
import { createDirectory } from "../../cluster/kv/durable-directory.ts";
import { becomeUser } from "../../cluster/kv/path-owner.ts";
import { errorCodeOfExit } from "../args/errors.ts";

/** How long to wait for the cluster to stop. Longer than every shutdown deadline. */
export const STOP_TIMEOUT_MS = SERVICE_STOP_TIMEOUT_MS + 5_000;
const POLL_INTERVAL_MS = 20;

/** IPC messages from the detached process to its parent. */
export type ChildMessage<Ready extends object = object> =
  | { readonly type: "notice"; readonly text: string }
  | { readonly type: "ready"; readonly ready: Ready };

export interface DetachedOptions {
  /** The executable and its arguments, without --detach. */
  readonly command: readonly [string, ...string[]];
  /** File that receives the detached process's stderr. */
  readonly log: string;
  readonly notify: (text: string) => void;
}

/** Resolves when the cluster is ready. Rejects with the child's error output if it exits first. */
export async function startDetached<Ready extends object = ConnectionInfo>({
  command,
  log: path,
  notify,
}: DetachedOptions): Promise<Ready> {
  const directory = dirname(path);
  const log = await withDirectoryErrors(directory, async () => {
    await createDirectory(directory);
    // Append, because another detached process may already be writing to this log.
    return openLog(path);
  });
  const from = fstatSync(log).size;
  const [program, ...args] = command;
  const child = spawn(program, args, { detached: true, stdio: ["ignore", "ignore", log, "ipc"] });
  closeSync(log);
  const relayed = new Set<string>();
  const outcome = await new Promise<Ready | number | null>((resolve, reject) => {
    child.on("message", (message: ChildMessage<Ready>) => {
      if (message.type === "ready") resolve(message.ready);
      else {
        relayed.add(message.text);
        notify(message.text);
      }
    });
    child.once("close", resolve);
    child.once("error", reject);
  });
  // Let this process exit while the child keeps running.
  if (child.connected) child.disconnect();
  child.unref();
  if (typeof outcome === "object" && outcome !== null) return outcome;
  const output = readFileSync(path).subarray(from).toString();
  const unrelayed = output
    .replaceAll(/^kelp: /gm, "")
    .split("\n")
    .filter((line) => !relayed.has(line));
  // Exit code 0, for example after `kelp down`, is still a failure to start.
  const code = errorCodeOfExit(outcome);
  throw new OperationError(
    code,
    unrelayed.join("\n").trim() || "the cluster exited before it was ready",
  );
}

export function sendToParent(message: ChildMessage): void {
  // Ignore send errors: the parent may have exited.
  if (process.connected) process.send?.(message, undefined, undefined, () => {});
}

export async function startService(directory: string): Promise<void> {
  becomeUser(findHostOwner(directory));
  const command = [...kelpProgram(), "agent", "--dir", directory] as const;
  await startDetached<object>({
    command,
    log: join(directory, "log", "service.log"),
    notify: () => {},
  });
}

export async function stopService(directory: string): Promise<void> {
  becomeUser(findHostOwner(directory)); // The PID file could name any process.
  const pid = await findServicePid(directory);
  if (pid !== undefined) {
    await withDirectoryErrors(`process ${pid}`, () => process.kill(pid, "SIGTERM"));
    await waitForExit(pid);
  }
}

export async function waitForExit(pid: number): Promise<void> {
  for (let leftMs = STOP_TIMEOUT_MS; isAlive(pid); leftMs -= POLL_INTERVAL_MS) {
    if (leftMs <= 0)
      throw new OperationError("FAILED", `timed out waiting for process ${pid} to exit`);
    await delay(POLL_INTERVAL_MS);
  }
}

function isAlive(pid: number): boolean {
  try {
    return process.kill(pid, 0);
  } catch {
    return false;
  }
}
