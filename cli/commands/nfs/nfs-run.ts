/** `kelp nfs run`: runs an NFS server in the foreground. */

import { isIP } from "node:net";
import { hostname } from "node:os";
import { type Command, InvalidArgumentError } from "@commander-js/extra-typings";
import { splitServerAddress } from "../../../admin/view/mount-command.ts";
import { openKeyringAt } from "../../../agent/layout/keyring.ts";
import { usageError } from "../../../cluster/base/operation-error.ts";
import { formatAddress, isLoopbackHost, parseAddress } from "../../../cluster/net/address.ts";
import { tuneGarbageCollector } from "../../../cluster/runtime/gc-tuning.ts";
import {
  type ObjectName,
  requireApiServer,
  setEndpoint,
} from "../../../cluster/runtime/kubernetes.ts";
import { DEFAULT_GROUP } from "../../../fs/catalog/record.ts";
import { runNfsServer } from "../../../fs/daemon/nfs-process.ts";
import { NFS_SESSION_TIMEOUT_MS } from "../../../fs/daemon/start-nfs-server.ts";
import { DEFAULT_NFS_PORT } from "../../../fs/nfs/port.ts";
import { addClusterOptions, resolveCluster } from "../../connect/coordinator.ts";
import { addDaemonOptions, runInForeground } from "../../connect/foreground.ts";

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
      const location = resolveCluster(flags);
      const { coordinator } = location;
      const keyring = await openKeyringAt(location);
      const daemon = { name: "nfs", label: "the NFS server", level: flags.logLevel };
      await runInForeground(daemon, async (foreground) => {
        tuneGarbageCollector();
        const server = await runNfsServer({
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
          advertise: endpointSlice && prepareEndpoint(endpointSlice, listen),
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

function parseObjectName(text: string): ObjectName {
  const [, namespace, name] = /^([a-z0-9-]{1,63})\/([a-z0-9][a-z0-9.-]{0,252})$/.exec(text) ?? [];
  if (namespace !== undefined && name !== undefined) return { namespace, name };
  throw new InvalidArgumentError("Expected NAMESPACE/NAME.");
}

function prepareEndpoint(slice: ObjectName, listen: string): () => Promise<void> {
  const { host } = parseAddress(listen);
  if (isIP(host) === 0 || isLoopbackHost(host) || host === "0.0.0.0" || host === "::")
    throw usageError(`--endpoint-slice needs the pod's IP address in --listen, got ${listen}`);
  requireApiServer();
  return () => setEndpoint(slice, host);
}
