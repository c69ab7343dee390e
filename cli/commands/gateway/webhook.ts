/** `kelp bucket webhook`: manages the destinations of bucket notifications. */
import type { Command } from "@commander-js/extra-typings";
import { listWebhooks, putWebhook, removeWebhook, testWebhook } from "../../../admin/s3/gateway.ts";
import type { WebhookView } from "../../../admin/view/schemas.ts";
import { formatCount, formatDuration, sanitize } from "../../../cluster/base/format.ts";
import { readInput } from "../../args/map-file.ts";
import { addConfirmOption, subcommand } from "../../args/subcommand.ts";
import { perform } from "../../connect/controller.ts";
import { addQueryOptions } from "../../connect/coordinator.ts";
import { print, printLine } from "../../output/output.ts";
import { numberColumn, type TableOptions, tabulate, textColumn } from "../../output/table.ts";

export function registerWebhook(parent: Command): void {
  const webhook = subcommand(parent, "webhook", "manage the destinations of bucket notifications");
  const addCommand = (name: string, summary: string) =>
    addQueryOptions(subcommand(webhook, name, summary));
  addCommand("create", "add a webhook and print its ARN")
    .argument("<name>", "webhook name: letters, digits, - and _")
    .argument("<url>", "HTTP or HTTPS URL to post events to")
    .requiredOption("--allow <owner...>", "bucket owners that may use it: ID, TENANT$* or *")
    .option("--token-file <file>", "send the token in this file as a bearer token")
    .option("--secret-file <file>", "sign requests with the whsec_ secret in this file")
    .option("--ca-file <file>", "trust only the CA certificates in this PEM file")
    .option("--replace", "replace all settings of an existing webhook, keeping its events")
    .action(async (name, url, { allow: owners, replace, ...flags }) => {
      const [token, signingSecret, ca] = [flags.tokenFile, flags.secretFile, flags.caFile].map(
        (file) => (file === undefined ? undefined : readInput(file).toString().trim()),
      );
      const input = { name, url, owners, token, signingSecret, ca, replace };
      await print(flags, await perform(flags, putWebhook, input), ({ arn }) => [`${arn}\n`]);
    });
  addCommand("ls", "list webhooks and their undelivered events").action(async (flags) =>
    print(flags, await perform(flags, listWebhooks, {}), formatWebhooks),
  );
  addCommand("test", "post a test event to a webhook from this host")
    .argument("<name>", "webhook name")
    .action(async (name, flags) => {
      const result = await perform(flags, testWebhook, { name });
      await printLine(flags, result, `webhook ${name} accepted the test event`);
    });
  addConfirmOption(addCommand("rm", "remove a webhook and discard its undelivered events"))
    .argument("<name>", "webhook name")
    .action(async (name, flags) =>
      print(flags, await perform(flags, removeWebhook, { name }), () => []),
    );
}

function formatWebhooks(summaries: readonly WebhookView[], options: TableOptions): string[] {
  const table = tabulate(summaries, options, [
    textColumn("NAME", (webhook) => webhook.name),
    numberColumn("PENDING", ({ pendingEvents, isFull }) => {
      const text = formatCount(pendingEvents);
      return isFull ? { text: `${text} (full)`, style: "warning" } : text;
    }),
    numberColumn("OLDEST", ({ oldestEventMs }) =>
      oldestEventMs === undefined ? "-" : formatDuration(Math.max(0, Date.now() - oldestEventMs)),
    ),
    textColumn("SERVER", (webhook) => webhook.origin),
    textColumn("ALLOWED OWNERS", (webhook) => webhook.owners.join(" ")),
  ]);
  const errors = summaries.flatMap(({ name, lastError }) =>
    lastError === undefined ? [] : [`${name}: ${sanitize(lastError)}\n`],
  );
  return [...table, ...errors];
}
