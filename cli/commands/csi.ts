/** `kelp csi`: runs the CSI drivers. They are loaded on demand, because gRPC is slow to load. */
import { readFile } from "node:fs/promises";
import { type Command, InvalidArgumentError } from "@commander-js/extra-typings";
import { LOG_LEVELS } from "../../cluster/base/log.ts";
import { usageError } from "../../cluster/base/operation-error.ts";
import type { DriverOptions } from "../../csi/drivers.ts";
import { parseLogLevel } from "../args/parsers.ts";
import { type FlagsOf, optionGroup, subcommand } from "../args/subcommand.ts";
import { runInForeground } from "../connect/foreground.ts";

const addDriverOptions = optionGroup((command) =>
  command
    .requiredOption("--socket-dir <dir>", "serve each driver on DRIVER.sock in this directory")
    .option(
      "--domain <name>",
      "the drivers are block.NAME and shared.NAME",
      parseDomain,
      "csi.kelp",
    )
    .option("--log-level <level>", `log level: ${LOG_LEVELS.join(", ")}`, parseLogLevel, "info"),
);

export function registerCsi(program: Command): void {
  const csi = subcommand(program, "csi", "run the CSI drivers for Kubernetes");
  const run = (
    flags: FlagsOf<typeof addDriverOptions>,
    start: (options: DriverOptions) => Promise<string[]>,
  ) =>
    runInForeground(
      { name: "csi", label: "the CSI drivers", level: flags.logLevel },
      async (foreground, announce) => {
        const { socketDir: directory, domain } = flags;
        const paths = await start({
          ...foreground,
          directory,
          domain,
          version: program.version() ?? "",
        });
        announce(`csi: listening on ${paths.join(" and ")}\n`);
      },
    );

  addDriverOptions(subcommand(csi, "controller", "create, attach and snapshot volumes for claims"))
    .requiredOption("--url <urls>", "URLs of the admin API, separated by commas", parseUrls)
    .requiredOption("--api-key-file <file>", "file with ACCESS_KEY:SECRET_KEY of a provisioner")
    .option("--ca-file <file>", "CA certificate of the admin API")
    .action(async (flags) => {
      const read = () => readCredentials(flags.apiKeyFile, flags.caFile);
      await read();
      const { startControllers } = await import("../../csi/drivers.ts");
      await run(flags, (options) => startControllers(options, flags.url, read));
    });

  addDriverOptions(subcommand(csi, "node", "mount volumes for the pods of this node"))
    .requiredOption("--node-name <name>", "name of the Kubernetes Node")
    .option("--enter-host", "in a container, run programs in the namespaces of process 1")
    .action(async (flags) => {
      const { startNodes } = await import("../../csi/drivers.ts");
      await run(flags, (options) => startNodes(options, flags.nodeName, flags.enterHost ?? false));
    });
}

async function readCredentials(keyFile: string, caFile: string | undefined) {
  const apiKey = (await readFile(keyFile, "utf8")).trim();
  if (!apiKey.includes(":")) throw usageError(`${keyFile} must contain ACCESS_KEY:SECRET_KEY`);
  return { apiKey, ca: caFile && (await readFile(caFile, "utf8")) };
}

function parseUrls(text: string): URL[] {
  return text.split(",").map((url) => {
    if (/^https?:\/\//.test(url) && URL.canParse(url)) return new URL(url);
    throw new InvalidArgumentError("Expected URLs such as https://host:9080.");
  });
}

function parseDomain(text: string): string {
  if (/^[a-z0-9][a-z0-9.-]{0,54}[a-z0-9]$/.test(text)) return text;
  throw new InvalidArgumentError("Expected a lowercase domain name of up to 56 characters.");
}
