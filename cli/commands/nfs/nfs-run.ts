/** `kelp nfs run`: runs an NFS server in the foreground. */

import { isIP } from "node:net";
import { hostname } from "node:os";
import { type Command, InvalidArgumentError } from "@commander-js/extra-typings";
import { splitServerAddress } from "../../../admin/view/mount-command.ts";
import { openKeyring } from "../../../agent/layout/keyring.ts";
import { usageError } from "../../../cluster/base/operation-error.ts";
import { Poller } from "../../../cluster/base/poller.ts";
import { formatAddress, isLoopbackHost, parseAddress } from "../../../cluster/net/tcp.ts";
import { tuneGarbageCollector } from "../../../cluster/runtime/gc-tuning.ts";
import { realClock } from "../../../cluster/runtime/real-clock.ts";
import { DEFAULT_GROUP } from "../../../fs/catalog/record.ts";
import {
  NFS_SESSION_TIMEOUT_MS,
  type RunningNfsServer,
  runNfsServer,
} from "../../../fs/daemon/nfs-process.ts";
import { DEFAULT_NFS_PORT } from "../../../fs/nfs/port.ts";
import { addClusterOptions, resolveCluster } from "../../connect/coordinator.ts";
import { addDaemonOptions, type Foreground, runInForeground } from "../../connect/foreground.ts";
import { type ObjectName, requireApiServer, setEndpoint } from "../../connect/kubernetes.ts";

export function registerRun(nfs: Command, version: string): void {
  addDaemonOptions(addClusterOptions(nfs.command("run")), NFS_SESSION_TIMEOUT_MS)
    .summary("run an NFS server")
    .description(
      "Run an NFS server in the foreground. One server of each group is active, and exports " +
        "the group's file systems as /NAME. The others are standbys, which listen only once " +
        "they take over. Prints one line when ready and logs to standard error.",
    )
    .option(
      "--listen <address>",
      "address for NFS and MOUNT; port 0 picks a free port",
      `127.0.0.1:${DEFAULT_NFS_PORT}`,
    )
    .option("--group <name>", "server group to join", DEFAULT_GROUP)
    .option("--http <address>", "serve /metrics, /healthz and /readyz on this address")
    .option("--public-host <name>", "host name or address that clients mount", parseHost)
    .option("--floating-address", "also listen on the endpoint's floating address, and follow it")
    .option("--rpcbind", "register with this host's rpcbind while active, for NFSv3")
    .option(
      "--endpoint-slice <name>",
      "NAMESPACE/NAME of a Kubernetes EndpointSlice to point at this server while it is active",
      parseObjectName,
    )
    .action(async (flags) => {
      const { listen, group, http, publicHost, rpcbind, endpointSlice } = flags;
      parseAddress(listen); // Reject a bad address before waiting for the cluster.
      const { coordinator, keyFile } = resolveCluster(flags);
      const keyring = await openKeyring(keyFile);
      const daemon = { name: "nfs", label: "the NFS server", level: flags.logLevel };
      await runInForeground(daemon, async (foreground) => {
        tuneGarbageCollector();
        let server: RunningNfsServer | undefined;
        // A server that is cut off from the cluster stays active, but must not reclaim the Service.
        const isServing = () => server?.isReady() === true;
        server = await runNfsServer({
          ...foreground,
          coordinator,
          keyring,
          listen,
          floatingAddress: flags.floatingAddress,
          group,
          publicHost,
          rpcbind,
          http,
          host: hostname().split(".")[0] ?? "",
          sessionTimeoutMs: flags.sessionTimeout,
          version,
          onActiveChange:
            endpointSlice && maintainEndpoint(endpointSlice, listen, isServing, foreground),
        });
        const { name, url, metrics, httpAddress } = server;
        if (http !== undefined) metrics.addProcessMetrics();
        const metricsUrl = httpAddress === undefined ? "" : `, metrics at http://${httpAddress}`;
        const state = server.isActive() ? "listening on" : "standing by for";
        process.stdout.write(`nfs.${name}: ${state} ${url}${metricsUrl}\n`);
      });
    });
}

function parseHost(text: string): string {
  if (splitServerAddress(formatAddress(text, DEFAULT_NFS_PORT)) !== undefined) return text;
  throw usageError(`--public-host must be a host name or an IP address, got "${text}"`);
}

/** Repeating the update repairs a failed request, and a deposed server's late one. */
const UPDATE_INTERVAL_MS = 2_000;

function parseObjectName(text: string): ObjectName {
  const [, namespace, name] = /^([a-z0-9-]{1,63})\/([a-z0-9][a-z0-9.-]{0,252})$/.exec(text) ?? [];
  if (namespace !== undefined && name !== undefined) return { namespace, name };
  throw new InvalidArgumentError("Expected NAMESPACE/NAME.");
}

/**
 * Starts the updates, which are sent only while `isServing` returns true. Returns a function that
 * triggers one immediately.
 */
function maintainEndpoint(
  slice: ObjectName,
  listen: string,
  isServing: () => boolean,
  { log, shutdown, fail }: Foreground,
): () => void {
  const { host } = parseAddress(listen);
  if (isIP(host) === 0 || isLoopbackHost(host) || host === "0.0.0.0" || host === "::")
    throw usageError(`--endpoint-slice needs the pod's IP address in --listen, got ${listen}`);
  requireApiServer();
  const poller = new Poller(realClock, {
    intervalMs: UPDATE_INTERVAL_MS,
    poll: async () => {
      if (!isServing()) return;
      await setEndpoint(slice, host).catch((error: unknown) =>
        log.warn(`cannot update EndpointSlice ${slice.name}`, { error }),
      );
    },
    onFailure: fail,
  });
  shutdown.register({
    name: "endpoint",
    phase: "stop accepting",
    close: async () => poller.stop(),
  });
  return poller.wake;
}
