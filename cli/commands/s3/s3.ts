/** `kelp s3`: works with objects through an S3 gateway, like `aws s3`. */
import type { Command } from "@commander-js/extra-typings";
import { subcommand } from "../../args/subcommand.ts";
import { registerCopy } from "./copy.ts";
import { registerObjectRemove } from "./create-delete.ts";
import { registerInfo } from "./info.ts";
import { registerLs } from "./list.ts";
import { registerLocate } from "./locate.ts";
import { registerLocks } from "./lock.ts";
import { registerShare } from "./share.ts";

const EXAMPLES = `
Examples:
  kelp bucket create photos
  kelp s3 cp -r ~/Pictures s3://photos/2026/
  kelp s3 ls s3://photos/2026/
  kelp s3 share s3://photos/2026/cat.jpg --expires 1d

To create, configure or delete a bucket, see kelp bucket --help.`;

export function registerS3(program: Command): void {
  const s3 = subcommand(program, "s3", "list, copy, share and delete S3 objects")
    .description(
      "List, copy, share and delete S3 objects. A local cluster needs no keys. For " +
        "another server, use --endpoint or set AWS_ENDPOINT_URL, and set AWS_ACCESS_KEY_ID and " +
        "AWS_SECRET_ACCESS_KEY.",
    )
    .addHelpText("after", EXAMPLES);
  registerLs(s3);
  registerInfo(s3);
  registerCopy(s3);
  registerObjectRemove(s3);
  registerShare(s3);
  registerLocks(s3);
  registerLocate(s3);
}
