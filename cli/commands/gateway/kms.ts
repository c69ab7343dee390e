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
import { usageError } from "../../../cluster/base/operation-error.ts";
import { subcommand } from "../../args/subcommand.ts";
import { addOsdOptions, perform } from "../../connect/controller.ts";
import { print, printLine } from "../../output/output.ts";
import { numberColumn, type TableOptions, tabulate, textColumn } from "../../output/table.ts";

export function registerKms(parent: Command): void {
  const kms = subcommand(parent, "kms", "manage the keys that encrypt S3 objects");
  addOsdOptions(subcommand(kms, "ls", "list the master keys")).action(async (flags) =>
    print(flags, await perform(flags, listMasterKeys, {}), formatKeys),
  );
  const addCommand = (verb: string, summary: string) =>
    addOsdOptions(subcommand(kms, verb, summary)).argument(
      "<key>",
      "key name, or TENANT:NAME for the buckets of a tenant",
    );
  addCommand("create", "create a key for SSE-KMS").action(async (name, flags) =>
    printLine(flags, await perform(flags, createMasterKey, { name }), `created key ${name}`),
  );
  addCommand("rotate", "add a key version for new objects; old ones stay readable").action(
    async (name, flags) =>
      printLine(flags, await perform(flags, rotateMasterKey, { name }), `rotated key ${name}`),
  );
  addCommand("set", "disable a key, or enable it again")
    .option("--disable", "block reads and writes of the objects that use the key")
    .option("--enable", "allow them again")
    .action(async (name, { enable: isEnabled = false, disable = false, ...flags }) => {
      if (isEnabled === disable) throw usageError("specify either --disable or --enable");
      const key = await perform(flags, updateMasterKey, { name, isEnabled });
      await printLine(flags, key, `${isEnabled ? "enabled" : "disabled"} key ${name}`);
    });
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
