/**
 * The agent's client of the keeper, the process that runs keepalived (see keeper.ts). The keeper
 * may be of another build, so requests must stay compatible.
 */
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
/** The name of the socket in the keeper's directory. It is used only without systemd. */
export const SOCKET_FILE = "socket";
/** Input for `ip -batch` that removes the addresses. */
export const CLEANUP_FILE = "cleanup";
/** The longest time for which one renewal keeps keepalived running. It covers an agent restart. */
export const LEASE_MS = 15_000;
export const OK = "ok";
const REQUEST_TIMEOUT_MS = 8_000;
const RETRY_MS = 100;

/**
 * Each connection carries one request as JSON. The response is OK or an error message.
 *
 * "check" tests whether the host could use an address. "renew" starts or reconfigures keepalived,
 * and extends the lease. "release" stops keepalived, which gives up all addresses.
 */
export type KeeperRequest =
  | ({ readonly type: "check" } & VrrpSettings)
  | ({ readonly type: "renew"; readonly leaseMs: number } & VrrpSettings)
  | { readonly type: "release" };

/**
 * Sends the request, and resends it until there is a response or the time is up. Without systemd,
 * it also starts the keeper if necessary. Returns undefined on success, or else the reason for the
 * failure.
 */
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
      // A new keeper exits with 0 if its predecessor still has the lock. Start another in that
      // case.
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
