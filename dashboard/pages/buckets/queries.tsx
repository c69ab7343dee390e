/** The queries and the form helper that the bucket pages share. */
import type { BucketOptions, BucketView } from "../../../admin/view/schemas.ts";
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

export function useBucketOptions({ name, owner }: Bucket): Query<BucketOptions> {
  const url = path`/buckets/${name}/options?tenant=${owner.tenant}`;
  return useListing(url, () => request<BucketOptions>("GET", url));
}

export function readBucket({ name, owner }: Bucket): Promise<BucketView> {
  return request("GET", path`/buckets/${name}?tenant=${owner.tenant}`);
}
