/**
 * Records the buckets that the catalog lacks: those of an earlier build, and those whose gateway
 * crashed while creating or changing them (invariant G18).
 */
import { isServiceError } from "../service-error.ts";
import { BucketCatalog } from "../store/bucket-catalog.ts";
import type { JobAlerts } from "../store/job-alerts.ts";
import { listObjectNames, type PoolListing } from "../store/operation.ts";
import { initializeRoots, type RootedPool } from "../store/roots.ts";

export const CATALOG_UPDATE_INTERVAL_MS = 3_600_000;

export async function updateCatalog(
  options: RootedPool & PoolListing & { readonly newId: () => string; readonly alerts: JobAlerts },
  signal: AbortSignal,
): Promise<void> {
  await initializeRoots(options);
  const catalog = new BucketCatalog(options);
  for await (const object of listObjectNames(options)) {
    if (signal.aborted) return;
    await options.alerts.isolate("CATALOG_UPDATE_FAILED", object, () =>
      catalog.adopt(object, options.newId).catch((error: unknown) => {
        // A lost catalog has raised its own health check.
        if (!isServiceError(error, "DATA_DAMAGED")) throw error;
      }),
    );
  }
}
