/** Bucket names, the CORS preset and status text that `kelp bucket` and the dashboard share. */

import { formatBytes, formatQuantity } from "../../cluster/base/format.ts";
import type { BucketEntry, ConversionView, CorsRuleView } from "./bucket-schemas.ts";

type BucketName = Pick<BucketEntry, "tenant" | "name">;

/**
 * Parses `[TENANT:]NAME`. Without a colon, the tenant is empty. The name is not validated, because
 * it can be that of any Swift container.
 */
export function parseBucketName(text: string): BucketName {
  const colon = text.indexOf(":");
  return { tenant: text.slice(0, Math.max(0, colon)), name: text.slice(colon + 1) };
}

/** Omits the tenant if it is `ownTenant`, unless a colon in the name would be taken for one. */
export function formatBucketName({ tenant, name }: BucketName, ownTenant = ""): string {
  return tenant === ownTenant && !name.includes(":") ? name : `${tenant}:${name}`;
}

/** Lets pages from `origins` send any request. Multipart uploads must be able to read the ETag. */
export function createCorsRule(origins: readonly string[]): CorsRuleView {
  const methods = ["GET", "HEAD", "PUT", "POST", "DELETE"] as const;
  return {
    // Remove the trailing slash of a copied URL, because a browser sends its origin without one.
    origins: origins.map((origin) => origin.trim().replace(/\/$/, "")),
    methods,
    headers: ["*"],
    exposedHeaders: ["ETag"],
  };
}

export function formatConversion({ state, scanned, failures, problem }: ConversionView): string {
  const amount = `${formatBytes(scanned.bytes)} in ${formatQuantity(scanned.objects, "object")}`;
  if (state === "done") return "done";
  if (state === "waiting") return `waiting after ${amount}: ${problem}`;
  const progress = state === "running" ? `running, ${amount} so far` : "incomplete";
  return failures === 0
    ? progress
    : `${progress}; ${formatQuantity(failures, "object")} to retry, first ${problem}`;
}
