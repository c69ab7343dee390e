/** `kelp alert`: manages the destinations that are told about incidents. */
import type { Command } from "@commander-js/extra-typings";
import * as alerts from "../../../admin/alerts/operations.ts";
import { readInput, readSecret } from "../../args/map-file.ts";
import { subcommand } from "../../args/subcommand.ts";
import { perform } from "../../connect/controller.ts";
import { addQueryOptions } from "../../connect/coordinator.ts";
import { print, printLine } from "../../output/output.ts";
import { type TableOptions, tabulate, textColumn } from "../../output/table.ts";

const URL_HELP = `
URLs:
  smtp://USER@SERVER?to=ADDRESS  mail; use smtps:// for port 465
  slack+https://...              Slack-compatible chat
  ntfy+https://SERVER/TOPIC      push notifications
  heartbeat+https://...          a request every minute while Kelp runs
  https://...                    a webhook that receives JSON`;

export function registerAlert(program: Command): void {
  const group = subcommand(program, "alert", "get a message when the cluster needs help");
  const addCommand = (name: string, summary: string) =>
    addQueryOptions(subcommand(group, name, summary));
  addCommand("create", "send a test message to a destination, and add it")
    .argument("<name>", "destination name: letters, digits, - and _")
    .argument("<url>", "where to send alerts; - reads it from standard input")
    .option("--password <password>", "password or token; - reads it from standard input")
    .option("--ca-file <file>", "trust only the CA certificates in this PEM file")
    .option("--replace", "replace a destination of the same name, and tell it so")
    .addHelpText("after", URL_HELP)
    .action(async (name, text, { replace, ...flags }) => {
      const url = readSecret(text, "URL");
      const password = flags.password && readSecret(flags.password, "Password");
      const ca = flags.caFile && readInput(flags.caFile).toString();
      const result = await perform(flags, alerts.createAlert, { name, url, password, ca, replace });
      const line = `created ${result.kind} destination ${name}; it accepted a test message`;
      await printLine(flags, result, result.warning ? `${line}, but ${result.warning}` : line);
    });
  addCommand("ls", "list destinations and their delivery errors").action(async (flags) =>
    print(flags, await perform(flags, alerts.listAlerts, {}), formatAlerts),
  );
  addCommand("test", "send a test message from this host")
    .argument("<name>", "destination name")
    .action(async (name, flags) => {
      const result = await perform(flags, alerts.testAlert, { name });
      await printLine(flags, result, `sent a test message to ${result.target}`);
    });
  addCommand("rm", "remove a destination, and tell it so")
    .argument("<name>", "destination name")
    .action(async (name, flags) => {
      const result = await perform(flags, alerts.removeAlert, { name });
      await print(flags, result, ({ warning }) => (warning ? [`removed, but ${warning}\n`] : []));
    });
}

function formatAlerts(views: readonly alerts.AlertView[], options: TableOptions): string[] {
  const table = tabulate(views, options, [
    textColumn("NAME", ({ name }) => name),
    textColumn("KIND", ({ kind }) => kind),
    textColumn("STATE", ({ lastError }) => (lastError ? "failing" : "ok")),
    textColumn("TARGET", ({ target }) => target),
  ]);
  const failing = views.filter(({ lastError }) => lastError !== undefined);
  return [...table, ...failing.map(({ name, lastError }) => `${name}: ${lastError}\n`)];
}
