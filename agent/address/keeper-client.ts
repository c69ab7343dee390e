/** The agent's side of keeper.ts. The keeper may be of another build, so requests must stay compatible. */
import { type ChildProcess, spawn } from "node:child_process";
import { closeSync, existsSync } from "node:fs";
import { connect } from "node:net";
import { join } from "node:path";
import { text } from "node:stream/consumers";
import { setTimeout as delay } from "node:timers/promises";
import { messageOf } from "../../cluster/base/error.ts";
import { createDirectory } from "../../cluster/kv/durable-directory.ts";
import { openLog } from "../supervisor/supervisor.ts";
import type { VrrpSettings } from "./keepalived-config.ts";

/** Names the keeper's user, units and runtime directory under systemd. */
export const KEEPER_NAME = "kelp-address";
export const KEEPER_SOCKET = `/run/${KEEPER_NAME}.sock`;
/** The socket in the keeper's directory, without systemd. */
export const SOCKET_FILE = "socket";
/** Input for `ip -batch` that removes the addresses. */
export const CLEANUP_FILE = "cleanup";
/** Covers a restart of the agent. */
export const LEASE_MS = 15_000;
export const OK = "ok";
const REQUEST_TIMEOUT_MS = 8_000;
const RETRY_MS = 100;

/** Each connection carries one request as JSON. The response is OK or an error message. */
export type KeeperRequest =
  | ({ readonly type: "check" } & VrrpSettings)
  | ({ readonly type: "renew"; readonly leaseMs: number } & VrrpSettings)
  | { readonly type: "release" };

/** Starts the keeper if necessary. Returns the reason that the request failed, or undefined. */
export async function requestKeeper(
  program: readonly [string, string],
  hostDirectory: string,
  request: KeeperRequest,
): Promise<string | undefined> {
  const directory = join(hostDirectory, "address");
  const hasUnit = existsSync(KEEPER_SOCKET);
  const path = hasUnit ? KEEPER_SOCKET : join(directory, SOCKET_FILE);
  const deadlineMs = performance.now() + REQUEST_TIMEOUT_MS;
  try {
    let keeper: ChildProcess | undefined;
    while (performance.now() < deadlineMs) {
      const socket = connect(path).end(JSON.stringify(request));
      socket.setTimeout(REQUEST_TIMEOUT_MS, () => socket.destroy());
      const response = await text(socket).catch(() => "");
      if (response !== "") return response === OK ? undefined : response;
      // A keeper exits with 0 if its predecessor still has the lock.
      if (!hasUnit && (keeper === undefined || keeper.exitCode === 0))
        keeper = await spawnKeeper(program, directory, join(hostDirectory, "log", "address.log"));
      await delay(RETRY_MS);
    }
    return `no response on ${path}`;
  } catch (error) {
    return messageOf(error);
  }
}

async function spawnKeeper(
  [command, script]: readonly [string, string],
  directory: string,
  logPath: string,
) {
  await createDirectory(directory);
  const log = openLog(logPath);
  const args = [script, "agent", "--address-keeper", directory];
  const child = spawn(command, args, { detached: true, stdio: ["ignore", "ignore", log] });
  child.on("error", () => {}).unref();
  closeSync(log);
  return child;
}
