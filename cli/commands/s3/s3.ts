/** `kelp s3`: works with buckets and objects through an S3 gateway, like `aws s3`. */
import type { Command } from "@commander-js/extra-typings";
import { subcommand } from "../../args/subcommand.ts";
import { registerBucketRules } from "./bucket-rules.ts";
import { registerBucketSettings } from "./bucket-settings.ts";
import { registerCopy } from "./copy.ts";
import { registerCreateAndDelete } from "./create-delete.ts";
import { registerInfo } from "./info.ts";
import { registerListings } from "./list.ts";
import { registerLocate } from "./locate.ts";
import { registerLocks } from "./lock.ts";
import { registerSharing } from "./share.ts";

const EXAMPLES = `
Examples:
  kelp s3 mb s3://photos
  kelp s3 cp -r ~/Pictures s3://photos/2026/
  kelp s3 ls s3://photos/2026/
  kelp s3 share s3://photos/2026/cat.jpg --expires 1d`;

export function registerS3(program: Command): void {
  const s3 = subcommand(program, "s3", "list, copy, share and delete S3 objects and buckets")
    .description(
      "List, copy, share and delete S3 objects and buckets. A local cluster needs no keys. For " +
        "another server, use --endpoint or set AWS_ENDPOINT_URL, and set AWS_ACCESS_KEY_ID and " +
        "AWS_SECRET_ACCESS_KEY.",
    )
    .addHelpText("after", EXAMPLES);
  registerListings(s3);
  registerInfo(s3);
  registerCopy(s3);
  registerCreateAndDelete(s3);
  registerSharing(s3);
  registerLocks(s3);
  registerBucketSettings(s3);
  registerBucketRules(s3);
  registerLocate(s3);
}
