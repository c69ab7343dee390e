/** The queries and the form helper that the bucket pages share. */

import type { BucketView } from "../../../admin/view/bucket-schemas.ts";
import type { BucketOptions } from "../../../admin/view/schemas.ts";
import { request } from "../../client/api.ts";
import { refreshListings, useListing } from "../../client/use-listing.ts";
import type { Query } from "../../client/use-query.ts";
import { showToast, useSubmit } from "../../ui/overlays.tsx";
import type { Bucket } from "./s3.ts";

/** Like useSubmit, but also shows `message` and reloads the listings after a success. */
export function useSave(message: string, save: () => Promise<void>) {
  return useSubmit(async () => {
    await save();
    showToast(message);
    refreshListings();
  });
}

/** Returns the bucket's name in the admin API, TENANT:NAME. */
export function fullNameOf({ name, owner }: Bucket): string {
  return name.includes(":") ? name : `${owner.tenant}:${name}`;
}

const NO_OPTIONS: BucketOptions = { storageClasses: [], kmsKeys: [], webhooks: [] };

export function useBucketOptions(bucket: Bucket): Query<BucketOptions> {
  const name = fullNameOf(bucket);
  return useListing(name, async () =>
    bucket.granted ? NO_OPTIONS : await request("GET /buckets/:bucket/options", { bucket: name }),
  );
}

export function readBucket(bucket: Bucket): Promise<BucketView> {
  return request("GET /buckets/:bucket", { bucket: fullNameOf(bucket) });
}
