/**
 * The process that serves the admin API and the dashboard. admin-port.ts starts it, and passes it
 * each connection over IPC, so the HTTP server here never listens on a port.
 */
import { EventEmitter, once } from "node:events";
import type { Socket } from "node:net";
import { openCertificate } from "../../cluster/auth/https-certificate.ts";
import { Keyring } from "../../cluster/auth/keyring.ts";
import { EXIT_FAILED } from "../../cluster/base/error.ts";
import { adjustNodeDefaults } from "../../cluster/runtime/node-defaults.ts";
import { createLog } from "../../cluster/runtime/pino-log.ts";
import { type AdminContext, openContext } from "../api/context.ts";
import { createAdminApp } from "../api/server.ts";
import { type AdminSettings, CHILD_DRAIN_MS, type FromChild, type ToChild } from "./admin-port.ts";

/** Emits each message from the parent process under its `type`. */
const messages = new EventEmitter().setMaxListeners(0);
let context: AdminContext | undefined;

function send(message: FromChild): void {
  if (process.connected) process.send?.(message);
}

async function serve(settings: AdminSettings): Promise<void> {
  const log = createLog({ name: `${settings.name}.admin`, level: settings.logLevel });
  const keyring = Keyring.parse("the cluster key", settings.clusterKeys, settings.tls);
  // Only the Helm chart sets KELP_DASHBOARD_HOST. The port then serves HTTPS even if it is set up
  // for plain HTTP: an Ingress may use HTTP, but the CSI controller uses HTTPS.
  const https = settings.https ?? ("KELP_DASHBOARD_HOST" in process.env ? "cluster" : undefined);
  context = await openContext({
    ...settings,
    keyring,
    certificate: https && (await openCertificate(https, keyring, log)),
    allowsPlain: settings.https === undefined,
    log,
    async readMetrics() {
      send({ type: "readMetrics" });
      const [{ page }] = await once(messages, "metrics");
      return page;
    },
    fail(error) {
      log.error("fatal error in the admin API; exiting", { error });
      process.exit(EXIT_FAILED);
    },
  });
  const { server } = await createAdminApp(context);
  // Emit the event by hand: Node enforces the header and request timeouts only after it.
  server.emit("listening");
  messages.on("connection", (_message: ToChild, socket: Socket | undefined) => {
    send({ type: "accepted" });
    if (socket === undefined) return; // The client has disconnected already.
    server.emit("connection", socket);
  });
  log.info("serving the admin API");
  send({ type: "ready" });
}

/** Exits once the volume locks are released, or after CHILD_DRAIN_MS at the latest. */
function drainAndExit(): void {
  setTimeout(() => process.exit(), CHILD_DRAIN_MS);
  void Promise.resolve(context?.volumes.drain()).finally(() => process.exit());
}

adjustNodeDefaults();
process.on("message", (message: ToChild, socket) => messages.emit(message.type, message, socket));
process.on("disconnect", drainAndExit);
process.on("SIGTERM", drainAndExit);
if (!process.connected) process.exit();
const [{ settings }] = await once(messages, "start");
await serve(settings);
