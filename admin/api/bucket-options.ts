/** Lists the storage classes, KMS keys and webhooks that a bucket can use. S3 cannot list them. */
import { listCentralConfig } from "../../cluster/coordination/central-config.ts";
import { gatewayConfig } from "../../gateway/daemon/gateway-config.ts";
import { formatWebsiteUrl } from "../../gateway/s3/protocol/website.ts";
import { STANDARD } from "../../gateway/service/storage-classes.ts";
import type { Bucket } from "../../gateway/store/buckets.ts";
import { allowsOwner } from "../../gateway/webhooks/webhook.ts";
import type { BucketOptions } from "../view/schemas.ts";
import type { AdminContext } from "./context.ts";
import { listUrls } from "./session-routes.ts";

export async function listBucketOptions(
  context: AdminContext,
  bucket: Bucket,
): Promise<BucketOptions> {
  const storage = await context.openStorage();
  const [entries, keys, webhooks = []] = await Promise.all([
    listCentralConfig(context.zookeeper),
    storage.keys.list(),
    storage.webhooks.list(),
  ]);
  const [gateway] = listUrls(context.gateways);
  const readSetting = (name: string) =>
    [`gateway.${gateway?.name}`, "gateway", "global"]
      .map((who) => entries.find((entry) => entry.who === who && entry.name === name))
      .find((entry) => entry !== undefined)?.text;
  const classes = gatewayConfig.storageClasses.parse(readSetting("storage-classes") ?? "");
  const domain = readSetting("website-domain") ?? gatewayConfig.websiteDomain.default;
  const prefix = bucket.tenant && `${bucket.tenant}:`;
  return {
    storageClasses: [...new Set([STANDARD, ...(classes?.keys() ?? [])])],
    kmsKeys: keys
      .filter(({ name, isEnabled }) => isEnabled && name.slice(0, name.indexOf(":") + 1) === prefix)
      .map(({ name }) => name.slice(prefix.length)),
    webhooks: webhooks
      .filter(({ webhook }) => allowsOwner(webhook, bucket.owner))
      .map(({ webhook }) => webhook.name),
    websiteUrl: gateway && formatWebsiteUrl(gateway.url, bucket, domain),
  };
}
