/** `kelp gateway kms`: manages the master keys of server-side encryption. */
import type { Command } from "@commander-js/extra-typings";
import {
  createMasterKey,
  listMasterKeys,
  rotateMasterKey,
  updateMasterKey,
} from "../../../admin/s3/gateway.ts";
import type { MasterKeyView } from "../../../admin/view/schemas.ts";
import { formatTime } from "../../../cluster/base/format.ts";
import { subcommand } from "../../args/subcommand.ts";
import { addOsdOptions, perform } from "../../connect/controller.ts";
import { print, printLine } from "../../output/output.ts";
import { numberColumn, type TableOptions, tabulate, textColumn } from "../../output/table.ts";

export function registerKms(parent: Command): void {
  const kms = subcommand(parent, "kms", "manage the keys that encrypt S3 objects");
  addOsdOptions(subcommand(kms, "ls", "list the master keys")).action(async (flags) =>
    print(flags, await perform(flags, listMasterKeys, {}), formatKeys),
  );
  for (const [verb, summary] of [
    ["create", "create a key for SSE-KMS"],
    ["rotate", "add a key version for new objects; old ones stay readable"],
    ["disable", "block reads and writes of the objects that use a key"],
    ["enable", "enable a key again"],
  ] as const) {
    addOsdOptions(subcommand(kms, verb, summary))
      .argument("<key>", "key name, or TENANT:NAME for the buckets of a tenant")
      .action(async (name, flags) => {
        const key =
          verb === "enable" || verb === "disable"
            ? await perform(flags, updateMasterKey, { name, isEnabled: verb === "enable" })
            : await perform(flags, verb === "create" ? createMasterKey : rotateMasterKey, { name });
        await printLine(flags, key, `${verb}d key ${name}`);
      });
  }
}

function formatKeys(keys: readonly MasterKeyView[], options: TableOptions): string[] {
  if (keys.length === 0) return ["no keys; create one with kelp gateway kms create\n"];
  return tabulate(keys, options, [
    textColumn("NAME", (key) => key.name),
    textColumn("STATE", (key) =>
      key.isEnabled
        ? "enabled"
        : { text: key.versionCount === 0 ? "damaged" : "disabled", style: "warning" },
    ),
    numberColumn("VERSIONS", (key) => key.versionCount),
    textColumn("NEWEST VERSION", (key) =>
      key.versionCount === 0 ? "-" : formatTime(key.rotatedMs),
    ),
  ]);
}
