/**
 * Updates the catalog entries of changed buckets, in case their gateway crashed before it could
 * (invariant G18).
 */

import type { JobAlerts } from "../../cluster/jobs/job-alerts.ts";
import { isServiceError } from "../service-error.ts";
import { BucketCatalog } from "../store/bucket-catalog.ts";
import {
  annotateBucket,
  parseBucketObjectName,
  readBucket,
  settingMarkSteps,
} from "../store/bucket-record.ts";
import { listMarked, type MarkListing, markStep } from "../store/marks.ts";
import type { RootedPool } from "../store/roots.ts";

export type CatalogOptions = RootedPool &
  MarkListing & { readonly newId: () => string; readonly alerts: JobAlerts };

export async function updateCatalog(options: CatalogOptions, signal: AbortSignal): Promise<void> {
  // A record that reverts while it is being read must not replace its copy (invariant L15).
  const operate: RootedPool["client"]["operate"] = (...request) =>
    signal.aborted ? Promise.reject(signal.reason) : options.client.operate(...request);
  const client = { operate, list: options.client.list.bind(options.client) };
  for await (const object of listMarked(options, "catalog")) {
    if (signal.aborted) return;
    await options.alerts.isolate("CATALOG_UPDATE_FAILED", object, () =>
      adoptObject({ ...options, client }, object),
    );
  }
}

/** Records a bucket or an owner's list in the catalog, and brings a bucket's marks up to date. */
export async function adoptObject(options: CatalogOptions, object: string): Promise<void> {
  const name = parseBucketObjectName(object);
  const bucket = name && (await readBucket(options, name));
  await new BucketCatalog(options).adopt(object, options.newId).catch((error: unknown) => {
    // A lost catalog has raised its own health check, and its repair reads every bucket.
    if (!isServiceError(error, "DATA_DAMAGED")) throw error;
  });
  if (bucket === undefined) return;
  await annotateBucket(options, bucket, ...settingMarkSteps(bucket), markStep("catalog", false));
}
