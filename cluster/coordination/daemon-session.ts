/** The first step of every daemon except the monitor: its session with the coordinator. */
import type { Keyring } from "../auth/keyring.ts";
import type { Log } from "../base/log.ts";
import type { Machine } from "../runtime/machine.ts";
import type { Shutdown } from "../runtime/shutdown.ts";
import { waitForCluster } from "./cluster-node.ts";
import { startCredentialRenewal } from "./credential-renewal.ts";
import { openCoordinator } from "./identity.ts";

export interface DaemonOptions {
  readonly machine: Machine;
  readonly coordinator: string;
  readonly keyring: Keyring;
  readonly sessionTimeoutMs: number;
  readonly log: Log;
  readonly shutdown: Shutdown;
  /** Reports a fatal error, and must end the process. */
  readonly fail: (error: unknown) => void;
}

/** Resolves once the cluster exists and the keyring has the revocation list. */
export async function openDaemonSession(options: DaemonOptions) {
  const { machine, coordinator, keyring, sessionTimeoutMs, log, shutdown } = options;
  const client = openCoordinator({
    ...machine,
    coordinator,
    keyring,
    sessionTimeoutMs,
    log,
    onStatus: ({ status, reason }) => log.info(`session: ${status}`, { reason }),
  });
  client.followEnsemble();
  shutdown.register({ name: "session", phase: "close stores", close: () => client.close() });
  const cluster = await waitForCluster(client, { log, shutdown, clock: machine.clock });
  await startCredentialRenewal(client, options);
  return { client, cluster };
}
