/** The `kelp crush` subcommands that read or edit the CRUSH map of a running cluster. */

import type { Command } from "@commander-js/extra-typings";
import { formatBytes } from "../../../cluster/base/format.ts";
import { OperationError } from "../../../cluster/base/operation-error.ts";
import { MESSAGE_LIMITS } from "../../../cluster/net/transport.ts";
import { encodeBinary } from "../../../crush/format/binary.ts";
import { printText } from "../../../crush/format/text-printer.ts";
import { readInput, writeOutput } from "../../args/map-file.ts";
import { subcommand } from "../../args/subcommand.ts";
import {
  addChangeOptions,
  addForceOptions,
  runControllerCommand,
} from "../../connect/controller.ts";
import { addQueryOptions, withMap } from "../../connect/coordinator.ts";
import { printList, writeOut } from "../../output/output.ts";
import { listCrushRules } from "./crush-items.ts";

const PARENT = "parent bucket, e.g. host1 or host=host1";
/**
 * Maximum size of an imported map. It is sent in one control message, with 4 KiB for other fields.
 */
const MAX_MAP_SIZE = MESSAGE_LIMITS.maxControlSize - (4 << 10);

export function registerCrushMap(crush: Command): void {
  registerBuckets(crush);
  registerRules(crush);
  registerImportExport(crush);
}

function registerBuckets(crush: Command): void {
  addForceOptions(subcommand(crush, "add-bucket", "add a bucket to the CRUSH map"))
    .argument("<name>", "bucket name")
    .argument("<type>", "bucket type, e.g. host or rack")
    .argument("[parent]", PARENT, parseParent)
    .action((name, bucketType, parent, flags) =>
      runControllerCommand(flags, { type: "crushAddBucket", name, bucketType, parent }),
    );
  addForceOptions(subcommand(crush, "move", "move an item and its subtree to another bucket"))
    .argument("<item>", "bucket or device name")
    .argument("<parent>", PARENT, parseParent)
    .action((item, parent, flags) =>
      runControllerCommand(flags, { type: "crushMove", item, parent }),
    );
}

function registerRules(crush: Command): void {
  const rule = subcommand(crush, "rule", "list, create and remove CRUSH rules");
  addQueryOptions(subcommand(rule, "ls", "list rules")).action((flags) =>
    withMap(flags, async (map) => {
      const names = listCrushRules(map.crush).map(({ name }) => name);
      await printList(flags, names);
    }),
  );
  addChangeOptions(subcommand(rule, "create-replicated", "create a rule for replicated pools"))
    .argument("<name>", "name of the new rule")
    .argument("<root>", "root bucket, e.g. default")
    .argument("<type>", "failure domain type, e.g. host")
    .argument("[class]", "use only devices of this class, e.g. ssd")
    .action((name, root, failureDomain, deviceClass, flags) => {
      const settings = { name, ruleType: "replicated", root, failureDomain, deviceClass } as const;
      return runControllerCommand(flags, { type: "crushCreateRule", ...settings });
    });
  addChangeOptions(subcommand(rule, "rm", "remove a rule that no pool uses"))
    .argument("<rule>", "rule name")
    .action((name, flags) => runControllerCommand(flags, { type: "crushRemoveRule", name }));
}

function registerImportExport(crush: Command): void {
  addQueryOptions(subcommand(crush, "get-map", "export the cluster's CRUSH map"))
    .option("-o, --outfn <file>", "output file (default: standard output)")
    .option("--text", "write text instead of binary")
    .action((flags) =>
      withMap(flags, async ({ crush: map }) => {
        const isText = flags.text === true || (flags.outfn === undefined && process.stdout.isTTY);
        if (flags.outfn !== undefined) {
          writeOutput(flags.outfn, isText ? printText(map) : encodeBinary(map));
        } else if (isText) await writeOut(process.stdout, [printText(map)]);
        else process.stdout.write(encodeBinary(map));
      }),
    );
  addForceOptions(subcommand(crush, "set-map", "replace the cluster's CRUSH map"))
    .argument("<map>", "CRUSH map file, text or binary; - for standard input")
    .action((file, flags) =>
      runControllerCommand(flags, { type: "crushSetMap", map: readMapBytes(file) }),
    );
}

/** Accepts Ceph's `type=name` syntax. Bucket names are unique, so the type is ignored. */
function parseParent(text: string): string {
  return text.slice(text.indexOf("=") + 1);
}

function readMapBytes(file: string): Uint8Array {
  const bytes = readInput(file);
  if (bytes.byteLength <= MAX_MAP_SIZE) return bytes;
  const size = `${formatBytes(bytes.byteLength)}, limit ${formatBytes(MAX_MAP_SIZE)}`;
  const hint = "convert it to the smaller binary format with kelp crush convert MAP -o FILE";
  throw new OperationError("FAILED", `${file} is too large (${size}); ${hint}`);
}
