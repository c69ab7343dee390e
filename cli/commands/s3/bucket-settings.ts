/** `kelp bucket encrypt`, `website` and `notify`. Each enables a bucket feature; --off disables it. */
import { type Command, InvalidArgumentError, Option } from "@commander-js/extra-typings";
import { ignoreStatus } from "../../../client/s3/client-error.ts";
import { formatS3Url, type S3Url } from "../../../client/s3/protocol/uri.ts";
import {
  requiredChild,
  requiredText,
  type XmlElement,
} from "../../../client/s3/protocol/xml-reader.ts";
import type { S3Client } from "../../../client/s3/s3-client.ts";
import { formatQuantity } from "../../../cluster/base/format.ts";
import {
  errorWithHint,
  OperationError,
  usageError,
} from "../../../cluster/base/operation-error.ts";
import { isLoopbackHost } from "../../../cluster/net/address.ts";
import { gatewayConfig } from "../../../gateway/daemon/gateway-config.ts";
import type { RequestedRule } from "../../../gateway/s3/protocol/notification-xml.ts";
import { formatWebsiteUrl } from "../../../gateway/s3/protocol/website.ts";
import { coversEventType, EVENT_TYPES } from "../../../gateway/store/notification-rules.ts";
import { formatWebhookArn } from "../../../gateway/webhooks/webhook.ts";
import type { FlagsOf } from "../../args/subcommand.ts";
import { print, printLine } from "../../output/output.ts";
import { JSON_OPTION, s3Subcommand, withS3 } from "./connect.ts";
import { describeEncryption, describeRule, formatEncryption } from "./info.ts";
import { parseBucketUrl } from "./s3-url.ts";
import { bucketEncryption, bucketNotification, bucketWebsite } from "./subresources.ts";

const DEFAULT_EVENTS = ["ObjectCreated:*", "ObjectRemoved:*"];

const WEBSITE_HELP = `
The site is served on the gateway's port at BUCKET.DOMAIN, or at
TENANT_BUCKET.DOMAIN. DOMAIN is the gateways' website-domain setting, by default
${gatewayConfig.websiteDomain.default}. Only public objects are served; see kelp bucket public.
Routing rules are kept.`;

const NOTIFY_HELP = `
A rule replaces one that has the same webhook, prefix and suffix. With --off,
the webhook, --prefix and --suffix are optional, and select the rules to remove.

Example:
  kelp bucket notify photos thumbnails --events 'ObjectCreated:*' --suffix .jpg`;

/** Keeps a block of SSE-C, which is part of the same setting. */
async function setDefaultEncryption(client: S3Client, url: S3Url, keyId: string | undefined) {
  const blockedType = (await bucketEncryption.get(client, url))?.blockedType;
  await bucketEncryption.put(client, url, { keyId, hasBucketKey: false, blockedType });
}

export function registerBucketSettings(group: Command): void {
  s3Subcommand(group, "encrypt", "encrypt a bucket's new objects by default")
    .argument("<bucket>", "bucket name", parseBucketUrl)
    .option("--kms-key <name>", "use SSE-KMS with this key instead of SSE-S3")
    .addOption(new Option("--off", "stop encrypting by default").conflicts("kmsKey"))
    .option(...JSON_OPTION)
    .addHelpText("after", "\nExisting objects are not changed.")
    .action((url, flags) =>
      withS3(flags, async (client) => {
        const { off, kmsKey: keyId } = flags;
        if (off) await bucketEncryption.remove(client, url);
        else await setDefaultEncryption(client, url, keyId);
        const encryption = off ? undefined : describeEncryption(keyId);
        await printLine(
          flags,
          { bucket: url.bucket, encryption },
          `${formatS3Url(url)}: default encryption is ${formatEncryption(encryption)}`,
        );
      }),
    );
  registerWebsite(group);
  declareNotify(group).action((url, webhook, flags) => {
    if (webhook === undefined && !flags.off) throw usageError("specify a webhook, or --off");
    return withS3(flags, (client) => setNotifications(client, url, webhook, flags));
  });
}

function registerWebsite(group: Command): void {
  s3Subcommand(group, "website", "serve a bucket as a static website")
    .argument("<bucket>", "bucket name", parseBucketUrl)
    .option("--index <name>", "index document (default: unchanged, or index.html)")
    .option("--error <key>", 'error document, or "" for none (default: unchanged)')
    .addOption(
      new Option("--off", "remove the website and its rules").conflicts(["index", "error"]),
    )
    .option(...JSON_OPTION)
    .addHelpText("after", WEBSITE_HELP)
    .action((url, flags) =>
      withS3(flags, async (client) => {
        const [name, { bucket }] = [formatS3Url(url), url];
        if (flags.off) {
          await bucketWebsite.remove(client, url);
          return await printLine(flags, { bucket }, `${name} is not a website`);
        }
        const current = await bucketWebsite.get(client, url);
        if (current?.redirectAll !== undefined) {
          const problem = `${name} redirects all requests to ${current.redirectAll.host}`;
          throw errorWithHint("REJECTED", problem, "Remove the redirect with --off first.");
        }
        const website = {
          indexSuffix: flags.index ?? current?.indexSuffix ?? "index.html",
          errorKey: (flags.error ?? current?.errorKey) || undefined,
          rules: current?.rules ?? [],
        };
        await bucketWebsite.put(client, url, website);
        const defaultUrl = await findDefaultUrl(client, url);
        await print(flags, { bucket, website, defaultUrl }, () => [
          `${name} is a website that serves its public objects\n`,
          defaultUrl ? `Unless website-domain is set, its address is:\n  ${defaultUrl}\n` : "",
        ]);
      }),
    );
}

type NotifyFlags = FlagsOf<typeof declareNotify>;

function declareNotify(group: Command) {
  return s3Subcommand(group, "notify", "send a bucket's events to a webhook")
    .argument("<bucket>", "bucket name", parseBucketUrl)
    .argument("[webhook]", "a name from kelp bucket webhook ls")
    .option("--events <list>", `event types (default: ${DEFAULT_EVENTS.join()})`, parseEvents)
    .option("--prefix <text>", "only keys that start with this text")
    .option("--suffix <text>", "only keys that end with this text")
    .addOption(new Option("--off", "remove rules instead of adding one").conflicts("events"))
    .option(...JSON_OPTION)
    .addHelpText("after", NOTIFY_HELP);
}

/** The S3 API does not disclose the website domain. The default one works only on loopback. */
async function findDefaultUrl(client: S3Client, url: S3Url): Promise<string | undefined> {
  if (!isLoopbackHost(client.url.hostname)) return undefined;
  const readOwner = (root: XmlElement) => requiredText(requiredChild(root, "Owner"), "ID");
  const request = { method: "GET", ...url, query: { acl: "" } } as const;
  const owner = await ignoreStatus(
    client.sendForXml(request, "AccessControlPolicy", readOwner),
    403,
  );
  if (owner === undefined) return undefined;
  const tenant = owner.slice(0, Math.max(0, owner.indexOf("$")));
  const name = url.bucket.slice(url.bucket.indexOf(":") + 1);
  return formatWebsiteUrl(client.url.origin, { tenant, name }, gatewayConfig.websiteDomain.default);
}

function parseEvents(text: string): string[] {
  const patterns = text.split(",").map((event) => event.replace(/^s3:/, ""));
  const isKnown = (pattern: string) => EVENT_TYPES.some((type) => coversEventType(pattern, type));
  if (patterns.every(isKnown)) return patterns;
  const types = EVENT_TYPES.join(", ");
  throw new InvalidArgumentError(`Expected groups such as ObjectCreated:*, or any of ${types}.`);
}

async function setNotifications(
  client: S3Client,
  url: S3Url,
  webhook: string | undefined,
  flags: NotifyFlags,
): Promise<void> {
  const name = formatS3Url(url);
  const current = (await bucketNotification.get(client, url)) ?? [];
  const added = webhook === undefined || flags.off ? undefined : createRule(webhook, flags);
  const selector = added ? describeRule(added) : { ...flags, webhook };
  const isSelected = (rule: RequestedRule) =>
    (["webhook", "prefix", "suffix"] as const).every(
      (field) => selector[field] === undefined || selector[field] === describeRule(rule)[field],
    );
  const rules = current.filter((rule) => !isSelected(rule));
  const removedCount = current.length - rules.length;
  if (added !== undefined) rules.push({ ...added, id: current.find(isSelected)?.id ?? "" });
  else if (removedCount === 0) {
    throw new OperationError("REJECTED", `${name} has no matching notification rule`);
  }
  await bucketNotification.put(client, url, rules);
  await print(flags, { bucket: url.bucket, notifications: rules.map(describeRule) }, () => [
    added === undefined
      ? `${name}: removed ${formatQuantity(removedCount, "notification rule")}\n`
      : `${name}: ${removedCount === 0 ? "added a" : "replaced the"} rule for webhook ${webhook}\n`,
  ]);
}

function createRule(webhookName: string, flags: NotifyFlags): RequestedRule {
  const toFilter = (text = "") =>
    text === "" ? undefined : { text, written: encodeURIComponent(text).replaceAll("%2F", "/") };
  return {
    // The server assigns an ID.
    id: "",
    arn: formatWebhookArn(webhookName),
    webhookName,
    events: flags.events ?? DEFAULT_EVENTS,
    prefix: toFilter(flags.prefix),
    suffix: toFilter(flags.suffix),
  };
}
