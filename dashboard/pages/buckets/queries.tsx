/** The queries and the form helper that the bucket pages share. */

import type { BucketView } from "../../../admin/view/bucket-schemas.ts";
import type { BucketOptions } from "../../../admin/view/schemas.ts";
import { path, request } from "../../client/api.ts";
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

/** Returns the bucket's path in the admin API. */
export function bucketPath({ name, owner }: Bucket): string {
  return path`/buckets/${name.includes(":") ? name : `${owner.tenant}:${name}`}`;
}

const NO_OPTIONS: BucketOptions = { storageClasses: [], kmsKeys: [], webhooks: [] };

export function useBucketOptions(bucket: Bucket): Query<BucketOptions> {
  const url = `${bucketPath(bucket)}/options`;
  return useListing(url, async () =>
    bucket.granted ? NO_OPTIONS : await request<BucketOptions>("GET", url),
  );
}

export function readBucket(bucket: Bucket): Promise<BucketView> {
  return request("GET", bucketPath(bucket));
}
