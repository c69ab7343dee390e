/**
 * Runs a scheduled backup in a child process (backup-main.ts), so that it can neither delay Paxos
 * nor crash the monitor.
 */
import { fork } from "node:child_process";
import type { TlsSettings } from "../../cluster/auth/keyring.ts";
import { locateEntryPoint } from "../../cluster/runtime/installation.ts";
import type { LeaderJobContext } from "../../controller/daemon/start-controller.ts";
import type { BackupRun } from "../backup/scheduler.ts";

const CHILD_MODULE = locateEntryPoint("admin/daemon/backup-main.js");

export interface RunnerSettings {
  readonly name: string;
  readonly coordinator: string;
  /** The contents of a key file. */
  readonly clusterKeys: string;
  readonly tls: TlsSettings;
}

export function forkBackup({ name, coordinator, keyring, log }: LeaderJobContext): BackupRun {
  const child = fork(CHILD_MODULE, {
    detached: true, // Gets its own share of the CPU, like the admin API.
    execArgv: [],
    serialization: "advanced",
    stdio: ["ignore", "ignore", "inherit", "ipc"],
  });
  child.on("error", (error) => log.error("cannot start the backup process", { error }));
  child.on("exit", (_, signal) => {
    if (signal) log.warn("the backup process was killed", { signal });
  });
  // A daemon with a credential always uses TLS. The child gets the cluster key instead of the
  // credential, so it needs the mode "always" to do the same.
  const tls: TlsSettings = { ...keyring.tls, ...(keyring.credential && { mode: "always" }) };
  child.send({
    name,
    coordinator,
    clusterKeys: keyring.exportClusterKeys(),
    tls,
  } satisfies RunnerSettings);
  return { isRunning: () => child.connected, stop: () => child.kill() };
}
