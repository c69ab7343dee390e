/** `kelp nbd run`: runs a block server in the foreground. */
import { hostname } from "node:os";
import { type Command, Option } from "@commander-js/extra-typings";
import { openKeyringAt } from "../../../agent/layout/keyring.ts";
import { runBlockServer } from "../../../block/daemon/block-process.ts";
import { BLOCK_SESSION_TIMEOUT_MS } from "../../../block/daemon/start-block-server.ts";
import { DEFAULT_NBD_PORT } from "../../../block/nbd/protocol.ts";
import { toCertificateHosts } from "../../../cluster/auth/https-certificate.ts";
import { parseAddress } from "../../../cluster/net/address.ts";
import { tuneGarbageCollector } from "../../../cluster/runtime/gc-tuning.ts";
import { addClusterOptions, resolveCluster } from "../../connect/coordinator.ts";
import { addDaemonOptions, runInForeground } from "../../connect/foreground.ts";

export function registerRun(nbd: Command, version: string): void {
  addDaemonOptions(addClusterOptions(nbd.command("run")), BLOCK_SESSION_TIMEOUT_MS)
    .summary("run a block server")
    .description(
      "Run a block server in the foreground. It exports each volume as NAME and each snapshot " +
        "as NAME@SNAPSHOT. A cluster can have any number of block servers. Prints one line when " +
        "ready and logs to standard error.",
    )
    .option(
      "--listen <address>",
      "address to listen on; port 0 picks a free port",
      `127.0.0.1:${DEFAULT_NBD_PORT}`,
    )
    .option("--iscsi <address>", "also serve iSCSI on this address, e.g. 10.0.0.1:3260")
    .option(
      "--iscsi-portal <address>",
      "stable address by which initiators reach this server (default: --iscsi)",
    )
    .option("--http <address>", "serve /metrics, /healthz and /readyz on this address")
    .option("--tls", "require client certificates and grants; needed beyond loopback")
    .addOption(
      new Option(
        "--public-host <names...>",
        "host names or addresses by which clients reach the server",
      ).default([], "none"),
    )
    .action(async (flags) => {
      const { listen, http, publicHost } = flags;
      const host = hostname().split(".")[0] ?? "";
      const location = resolveCluster(flags);
      const { coordinator } = location;
      const hosts = toCertificateHosts([host, parseAddress(listen).host, ...publicHost]);
      const keyring = await openKeyringAt(location, hosts);
      const daemon = { name: "nbd", label: "the block server", level: flags.logLevel };
      await runInForeground(daemon, async (foreground) => {
        tuneGarbageCollector();
        const { name, url, metrics, httpAddress } = await runBlockServer({
          ...foreground,
          coordinator,
          keyring,
          listen,
          tls: flags.tls === true,
          publicHost: publicHost[0],
          iscsi: flags.iscsi,
          iscsiPortal: flags.iscsiPortal,
          http,
          host,
          sessionTimeoutMs: flags.sessionTimeout,
          version,
        });
        if (http !== undefined) metrics.addProcessMetrics();
        const metricsUrl = httpAddress === undefined ? "" : `, metrics at http://${httpAddress}`;
        process.stdout.write(`nbd.${name}: listening on ${url}${metricsUrl}\n`);
      });
    });
}
