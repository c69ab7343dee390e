import { indexClass } from "../../../cluster/client/class/bucket-index/index-class.ts";
import { implement } from "../object-class.ts";
import { collectionMethods } from "./collection.ts";
import { expirationMethods } from "./expiration.ts";
import { listingMethods } from "./listings.ts";
import { objectMethods } from "./objects.ts";
import { shardMethods } from "./shards.ts";
import { splittingMethods } from "./splitting.ts";
import { uploadMethods } from "./uploads.ts";

export const bucketIndexMethods = implement(indexClass, {
  ...shardMethods,
  ...objectMethods,
  ...expirationMethods,
  ...listingMethods,
  ...uploadMethods,
  ...collectionMethods,
  ...splittingMethods,
});
