/** `kelp webhook`: manages the destinations of bucket notifications. */
import { randomBytes, randomUUID } from "node:crypto";
import type { Command } from "@commander-js/extra-typings";
import { withClusterClient } from "../../../client/service-connection.ts";
import { deriveGatewaySecret } from "../../../cluster/auth/secrets.ts";
import { formatCount, formatDuration, sanitize } from "../../../cluster/base/format.ts";
import {
  errorWithHint,
  OperationError,
  usageError,
} from "../../../cluster/base/operation-error.ts";
import { Secret } from "../../../cluster/config/config-value.ts";
import { realClock } from "../../../cluster/runtime/real-clock.ts";
import { withRequestTimeout } from "../../../gateway/store/operation.ts";
import { createRootMarker, readRecordedPools } from "../../../gateway/store/pools.ts";
import {
  summarizeWebhook,
  validateWebhook,
  type WebhookSettings,
  type WebhookSummary,
} from "../../../gateway/webhooks/webhook.ts";
import { WebhookClient } from "../../../gateway/webhooks/webhook-client.ts";
import { WebhookStore } from "../../../gateway/webhooks/webhook-store.ts";
import { formatUnknownName } from "../../args/did-you-mean.ts";
import { readInput } from "../../args/map-file.ts";
import {
  addConfirmOption,
  type ConfirmFlags,
  requireConfirmation,
  subcommand,
} from "../../args/subcommand.ts";
import { withCluster } from "../../connect/coordinator.ts";
import { addQueryOptions, type MapFlags } from "../../connect/latest-map.ts";
import { print } from "../../output/output.ts";
import {
  type Cell,
  type Column,
  formatTable,
  RIGHT,
  type TableOptions,
} from "../../output/table.ts";

interface AddFlags extends MapFlags {
  readonly allow: readonly string[];
  readonly tokenFile?: string;
  readonly secretFile?: string;
  readonly caFile?: string;
  readonly replace?: true;
}

export function registerWebhook(program: Command): void {
  const webhook = program
    .command("webhook")
    .summary("manage the destinations of bucket notifications")
    .description("Manage webhooks, the destinations of bucket notifications.");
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
    .action(addWebhook);
  addCommand("ls", "list webhooks and their undelivered events").action((flags) =>
    withWebhooks(flags, async (store) => {
      const states = (await store.list()) ?? [];
      const summaries = states.map(({ webhook, backlog }) => summarizeWebhook(webhook, backlog));
      await print(flags, summaries, formatWebhooks);
    }),
  );
  addCommand("test", "post a test event to a webhook from this host")
    .argument("<name>", "webhook name")
    .action(testWebhook);
  addConfirmOption(addCommand("rm", "remove a webhook and discard its undelivered events"))
    .argument("<name>", "webhook name")
    .action(removeWebhook);
}

async function addWebhook(name: string, url: string, flags: AddFlags): Promise<void> {
  const readText = (file: string) => readInput(file).toString().trim();
  const readSecret = (file?: string) => (file === undefined ? file : new Secret(readText(file)));
  const settings: WebhookSettings = {
    name,
    url,
    owners: flags.allow,
    token: readSecret(flags.tokenFile),
    signingSecret: readSecret(flags.secretFile),
    ca: flags.caFile === undefined ? undefined : readText(flags.caFile),
  };
  const problem = validateWebhook(settings);
  if (problem !== undefined) throw usageError(problem);
  await withWebhooks(flags, async (store) => {
    const added = flags.replace ? await store.replace(settings) : await store.add(settings);
    if (added === undefined) {
      if (flags.replace) throw await unknownWebhook(store, name);
      const hint = "Pass --replace to change its settings.";
      throw errorWithHint("REJECTED", `webhook ${name} already exists`, hint);
    }
    const summary = summarizeWebhook(added, (await store.get(name))?.backlog);
    await print(flags, summary, ({ arn }) => [`${arn}\n`]);
  });
}

function testWebhook(name: string, flags: MapFlags): Promise<void> {
  return withWebhooks(flags, async (store) => {
    const found = await store.get(name);
    if (found === undefined) throw await unknownWebhook(store, name);
    const event = { Service: "Amazon S3", Event: "s3:TestEvent", Time: new Date().toISOString() };
    const client = new WebhookClient(realClock);
    await client
      .post(found.webhook, { id: randomUUID(), body: JSON.stringify(event) })
      .catch((cause: Error) => {
        const message = `webhook ${name} did not accept the test event: ${sanitize(cause.message)}`;
        throw new OperationError("FAILED", message, { cause });
      })
      .finally(() => client.close());
    await print(flags, { name }, () => [`webhook ${name} accepted the test event\n`]);
  });
}

async function removeWebhook(name: string, flags: MapFlags & ConfirmFlags): Promise<void> {
  requireConfirmation(flags, `removing webhook ${name} discards its undelivered events`);
  await withWebhooks(flags, async (store) => {
    if (!(await store.remove(name))) throw await unknownWebhook(store, name);
    await print(flags, { name, removed: true }, () => []);
  });
}

const COLUMNS: readonly Column[] = [
  { title: "NAME" },
  { title: "PENDING", ...RIGHT },
  { title: "OLDEST", ...RIGHT },
  { title: "SERVER" },
  { title: "ALLOWED OWNERS" },
];

function formatWebhooks(summaries: readonly WebhookSummary[], options: TableOptions): string[] {
  const rows = summaries.map(({ name, origin, owners, pendingEvents, oldestEventMs, isFull }) => {
    const text = formatCount(pendingEvents);
    const pending: Cell = isFull ? { text: `${text} (full)`, style: "warning" } : text;
    const ageMs = oldestEventMs === undefined ? undefined : Math.max(0, Date.now() - oldestEventMs);
    const age = ageMs === undefined ? "-" : formatDuration(ageMs);
    return [name, pending, age, origin, owners.join(" ")];
  });
  const errors = summaries.flatMap(({ name, lastError }) =>
    lastError === undefined ? [] : [`${name}: ${sanitize(lastError)}\n`],
  );
  return [...formatTable(COLUMNS, rows, options), ...errors];
}

async function unknownWebhook(store: WebhookStore, name: string): Promise<OperationError> {
  const names = ((await store.list()) ?? []).map(({ webhook }) => webhook.name);
  return new OperationError("REJECTED", formatUnknownName({ kind: "webhook" }, name, names));
}

function withWebhooks(flags: MapFlags, body: (store: WebhookStore) => Promise<void>) {
  return withCluster(flags, async (session) => {
    const secret = deriveGatewaySecret(session.keyring, "webhooks");
    const pools = await readRecordedPools(session.client);
    if (pools === undefined) {
      const message = "this cluster has no gateway pools; start a gateway with kelp gateway run";
      throw new OperationError("REJECTED", message);
    }
    await withClusterClient(session, (client) => {
      const marker = createRootMarker(session.client, pools.index);
      const indexPool = { client: withRequestTimeout(client), pool: pools.index, marker };
      return body(new WebhookStore(indexPool, secret, randomBytes));
    });
  });
}
