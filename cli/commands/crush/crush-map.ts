/** The `kelp crush` subcommands that read or edit the CRUSH map of a running cluster. */

import type { Command } from "@commander-js/extra-typings";
import { formatBytes } from "../../../cluster/base/format.ts";
import { OperationError } from "../../../cluster/base/operation-error.ts";
import { encodeCephOsdMap } from "../../../cluster/map/ceph/ceph-osdmap.ts";
import { MESSAGE_LIMITS } from "../../../cluster/net/transport.ts";
import { encodeBinary } from "../../../crush/format/binary.ts";
import { printText } from "../../../crush/format/text-printer.ts";
import { TUNABLES_PROFILES } from "../../../crush/map/tunables.ts";
import { readInput, writeOutput } from "../../args/map-file.ts";
import { parseNumber, parseOsd, parseOsdList } from "../../args/parsers.ts";
import { subcommand } from "../../args/subcommand.ts";
import {
  addChangeOptions,
  addForceOptions,
  runControllerCommand,
} from "../../connect/controller.ts";
import { addQueryOptions, withMap } from "../../connect/coordinator.ts";
import { print, printLine, printList, writeOut } from "../../output/output.ts";
import { formatFields } from "../../output/table.ts";
import {
  formatItems,
  formatRules,
  listCrushItems,
  listCrushRules,
  matchingProfiles,
} from "./crush-items.ts";

const ITEM = "bucket or device name";
const PARENT = "parent bucket, e.g. host1 or host=host1";
/**
 * Maximum size of an imported map. It is sent in one control message, with 4 KiB for other fields.
 */
const MAX_MAP_SIZE = MESSAGE_LIMITS.maxControlSize - (4 << 10);

export function registerCrushMap(crush: Command): void {
  registerListing(crush);
  registerBuckets(crush);
  registerItems(crush);
  registerClasses(crush);
  registerRules(crush);
  registerTunables(crush);
  registerImportExport(crush);
}

function registerListing(crush: Command): void {
  addQueryOptions(subcommand(crush, "ls", "list all buckets, or the items in one bucket"))
    .argument("[bucket]", "bucket name")
    .action((name, flags) =>
      withMap(flags, (map) => print(flags, listCrushItems(map.crush, name), formatItems)),
    );
}

function registerBuckets(crush: Command): void {
  addForceOptions(subcommand(crush, "add-bucket", "add a bucket to the CRUSH map"))
    .argument("<name>", "bucket name")
    .argument("<type>", "bucket type, e.g. host or rack")
    .argument("[parent]", PARENT, parseParent)
    .action((name, bucketType, parent, flags) =>
      runControllerCommand(flags, { type: "crushAddBucket", name, bucketType, parent }),
    );
  addForceOptions(subcommand(crush, "rename", "rename a bucket"))
    .argument("<bucket>", "current name")
    .argument("<name>", "new name")
    .action((from, to, flags) => runControllerCommand(flags, { type: "crushRename", from, to }));
  addForceOptions(subcommand(crush, "swap", "swap the positions of two buckets"))
    .argument("<first>", "bucket name")
    .argument("<second>", "bucket name")
    .action((first, second, flags) =>
      runControllerCommand(flags, { type: "crushSwap", first, second }),
    );
}

function registerItems(crush: Command): void {
  addForceOptions(subcommand(crush, "add", "add an OSD to the CRUSH map"))
    .argument("<osd>", "OSD ID, e.g. 3 or osd.3", parseOsd)
    .argument("<weight>", "CRUSH weight, usually the size in TiB", parseNumber)
    .argument("<parent>", PARENT, parseParent)
    .option("--class <name>", "device class, e.g. ssd")
    .action((osd, weight, parent, flags) =>
      runControllerCommand(flags, {
        type: "crushAdd",
        osd,
        weight,
        parent,
        deviceClass: flags.class,
      }),
    );
  for (const [name, type, summary] of [
    ["move", "crushMove", "move an item and its subtree to another bucket"],
    ["link", "crushLink", "link an item into an additional bucket"],
    ["unlink", "crushUnlink", "unlink an item from a bucket"],
  ] as const) {
    addForceOptions(subcommand(crush, name, summary))
      .argument("<item>", ITEM)
      .argument("<parent>", PARENT, parseParent)
      .action((item, parent, flags) => runControllerCommand(flags, { type, item, parent }));
  }
  addForceOptions(subcommand(crush, "rm", "remove an item from the CRUSH map"))

    .argument("<item>", ITEM)
    .action((item, flags) => runControllerCommand(flags, { type: "crushRemove", item }));
  addForceOptions(
    subcommand(crush, "reweight", "set the weight of a device or of all devices in a bucket"),
  )
    .argument("<item>", ITEM)
    .argument("<weight>", "new weight of each device", parseNumber)
    .action((item, weight, flags) =>
      runControllerCommand(flags, { type: "crushReweight", item, weight }),
    );
}

function registerClasses(crush: Command): void {
  addForceOptions(subcommand(crush, "set-device-class", "set the device class of OSDs"))
    .argument("<class>", "device class, e.g. ssd")
    .argument("<osds...>", "OSD IDs, e.g. 3 or osd.3", parseOsdList)
    .action((deviceClass, osds, flags) =>
      runControllerCommand(flags, { type: "crushSetDeviceClass", osds, deviceClass }),
    );
  addForceOptions(subcommand(crush, "rm-device-class", "clear the device class of OSDs"))
    .argument("<osds...>", "OSD IDs, e.g. 3 or osd.3", parseOsdList)
    .action((osds, flags) => runControllerCommand(flags, { type: "crushRemoveDeviceClass", osds }));
}

function registerRules(crush: Command): void {
  const rule = subcommand(crush, "rule", "list, create and remove CRUSH rules");
  addQueryOptions(subcommand(rule, "ls", "list rules")).action((flags) =>
    withMap(flags, async (map) => {
      const names = listCrushRules(map.crush).map(({ name }) => name);
      await printList(flags, names);
    }),
  );
  addQueryOptions(subcommand(rule, "info", "print the steps of all rules, or of one"))
    .alias("dump")
    .argument("[rule]", "rule name")
    .action((name, flags) =>
      withMap(flags, (map) => print(flags, listCrushRules(map.crush, name), formatRules)),
    );
  for (const ruleType of ["replicated", "erasure"] as const) {
    const poolKind = ruleType === "erasure" ? "erasure-coded" : "replicated";
    addChangeOptions(subcommand(rule, `create-${ruleType}`, `create a rule for ${poolKind} pools`))
      .argument("<name>", "name of the new rule")
      .argument("<root>", "root bucket, e.g. default")
      .argument("<type>", "failure domain type, e.g. host")
      .argument("[class]", "use only devices of this class, e.g. ssd")
      .action((name, root, failureDomain, deviceClass, flags) => {
        const settings = { name, ruleType, root, failureDomain, deviceClass };
        return runControllerCommand(flags, { type: "crushCreateRule", ...settings });
      });
  }
  addChangeOptions(subcommand(rule, "rm", "remove a rule that no pool uses"))
    .argument("<rule>", "rule name")
    .action((name, flags) => runControllerCommand(flags, { type: "crushRemoveRule", name }));
}

function registerTunables(crush: Command): void {
  addForceOptions(subcommand(crush, "tunables", "show or set the CRUSH tunables"))
    .argument("[profile]", `profile to apply: ${[...TUNABLES_PROFILES.keys()].join(", ")}`)
    .action((profile, flags) => {
      if (profile !== undefined)
        return runControllerCommand(flags, { type: "crushTunables", profile });
      return withMap(flags, async ({ crush: { tunables } }) => {
        const profiles = matchingProfiles(tunables);
        const fields = Object.entries(tunables).map(([name, value]) => [name, `${value}`] as const);
        const lines = (): string[] =>
          formatFields([["profile", profiles.join(", ") || "none"], ...fields]);
        await print(flags, { profiles, ...tunables }, lines);
      });
    });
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
  addQueryOptions(subcommand(crush, "export", "export the cluster map in Ceph's OSDMap format"))
    .requiredOption("--osdmap <file>", "output file, readable by osdmaptool from Ceph 16")
    .action((flags) =>
      withMap(flags, async (map, { cluster }) => {
        const bytes = encodeCephOsdMap(map, { fsid: cluster.id });
        writeOutput(flags.osdmap, bytes);
        const { osdmap: file } = flags;
        const { epoch } = map;
        await printLine(
          flags,
          { epoch, file, bytes: bytes.byteLength },
          `epoch ${epoch}: wrote ${bytes.byteLength} bytes to ${file}`,
        );
      }),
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
  const hint = "convert it to the smaller binary format with kelp crush compile";
  throw new OperationError("FAILED", `${file} is too large (${size}); ${hint}`);
}
