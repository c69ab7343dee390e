/** The process of one scheduled run of the off-site backups. backup-process.ts starts it. */
import { once } from "node:events";
import { hostname } from "node:os";
import { Keyring } from "../../cluster/auth/keyring.ts";
import { EXIT_FAILED } from "../../cluster/base/error.ts";
import { OperationError } from "../../cluster/base/operation-error.ts";
import { startCredentialRenewal } from "../../cluster/coordination/credential-renewal.ts";
import { openCoordinator } from "../../cluster/coordination/identity.ts";
import { adjustNodeDefaults } from "../../cluster/runtime/node-defaults.ts";
import { createLog } from "../../cluster/runtime/pino-log.ts";
import { REAL_MACHINE } from "../../cluster/runtime/real-machine.ts";
import { Shutdown } from "../../cluster/runtime/shutdown.ts";
import { runBackups } from "../backup/run.ts";
import { OperationContext } from "../core/context.ts";
import { runOperation } from "../core/operation.ts";
import { CHILD_DRAIN_MS } from "./admin-port.ts";
import type { RunnerSettings } from "./backup-process.ts";

const SESSION_TIMEOUT_MS = 10_000;

async function run(settings: RunnerSettings, signal: AbortSignal): Promise<void> {
  const { coordinator } = settings;
  const log = createLog({ name: `${settings.name}.backup`, level: "info" });
  const keyring = Keyring.parse("the cluster key", settings.clusterKeys, settings.tls);
  const fail = (error: unknown): void => {
    log.warn("the backup run ended early", { error });
    process.exit(EXIT_FAILED);
  };
  const client = openCoordinator({
    ...REAL_MACHINE,
    coordinator,
    keyring,
    log,
    sessionTimeoutMs: SESSION_TIMEOUT_MS,
  });
  client.followEnsemble();
  const label = `backup on ${hostname()}`;
  const machine = REAL_MACHINE;
  const session = { coordinator, client, keyring, machine, label, log, fail, onClose: () => {} };
  const context = new OperationContext(session, { role: "monitor", author: settings.name, signal });
  try {
    await startCredentialRenewal(client, { ...session, shutdown: new Shutdown(log) });
    const { problems } = await runOperation(context, runBackups, { onlyIfDue: true });
    for (const problem of problems) log.warn("a backup failed", { problem });
    await client.close();
  } catch (error) {
    fail(error);
  }
}

adjustNodeDefaults();
const stop = new AbortController();
for (const event of ["disconnect", "SIGTERM", "SIGINT"]) {
  process.on(event, () => {
    // The run gets some time to remove its snapshot and release its locks.
    setTimeout(() => process.exit(), CHILD_DRAIN_MS);
    stop.abort(new OperationError("INTERRUPTED", "the controller has stopped the backup"));
  });
}
if (process.connected) {
  const [settings] = await once(process, "message");
  await run(settings, stop.signal);
}
process.exit();
