/** `kelp pool`: creates, configures and deletes pools. */
import type { Command } from "@commander-js/extra-typings";
import { formatUnknownName } from "../../../admin/view/did-you-mean.ts";
import { describeErasure } from "../../../admin/view/impact.ts";
import { listPools, type PoolEntry } from "../../../admin/view/pools.ts";
import { guardClones } from "../../../admin/volumes/volumes.ts";
import { usageError } from "../../../cluster/base/operation-error.ts";
import { formatProfile } from "../../../cluster/erasure/profile.ts";
import type { CommandOf } from "../../../cluster/message/command.ts";
import {
  parseBoolean,
  parseCount,
  parseErasure,
  parsePositive,
  parseSize,
} from "../../args/parsers.ts";
import { addConfirmOption, subcommand } from "../../args/subcommand.ts";
import {
  addChangeOptions,
  addForceOptions,
  executeOrPreview,
  runControllerCommand,
  withContext,
} from "../../connect/controller.ts";
import { addQueryOptions, withMap } from "../../connect/coordinator.ts";
import { formatImpactLines } from "../../output/impact.ts";
import { print, printList, terminalOptions } from "../../output/output.ts";
import { formatFields } from "../../output/table.ts";
import { formatPools, requirePool } from "./pool-list.ts";

type Fields<Name extends "poolSet" | "poolScale"> = Omit<
  CommandOf<Name>,
  "type" | "name" | "confirm"
>;

interface PoolSetting {
  readonly description: string;
  readonly isErasureOnly?: true;
  /** How to change a read-only setting. */
  readonly advice?: string;
  /** Undefined for a read-only setting. */
  parse?(
    text: string,
  ): Fields<"poolSet"> | { readonly scaling: Fields<"poolScale"> } | { readonly newName: string };
  read(pool: PoolEntry): string | number | boolean | undefined;
}

/** The settings of `kelp pool info` and `set`, under their Ceph names. */
export const POOL_SETTINGS: Readonly<Record<string, PoolSetting>> = {
  name: {
    description: "name of the pool",
    parse: (text) => ({ newName: text }),
    read: ({ name }) => name,
  },
  size: {
    description: "number of replicas, or auto to follow the hardware",
    parse: (text) => (text === "auto" ? { rule: text } : { size: parseCount(text) }),
    read: ({ size }) => size,
  },
  min_size: {
    description: "minimum number of replicas required to serve I/O",
    parse: (text) => (text === "auto" ? { rule: text } : { minSize: parseCount(text) }),
    read: ({ minSize }) => minSize,
  },
  redundancy: {
    description: "auto if size, min_size and crush_rule follow the hardware",
    read: ({ isAutomatic }) => (isAutomatic ? "auto" : "fixed"),
    advice: "set size to a number or to auto",
  },
  erasure: {
    description: "data and parity fragments",
    advice: "use kelp plan to convert the data to another profile",
    isErasureOnly: true,
    read: ({ erasure }) => erasure && formatProfile(erasure),
  },
  failure_domain: {
    description: "CRUSH type that separates fragments, e.g. host or osd",
    isErasureOnly: true,
    parse: (text) => ({ failureDomain: text }),
    read: ({ failureDomain }) => failureDomain,
  },
  fragments_per_domain: {
    description: "maximum fragments of an object per failure domain",
    isErasureOnly: true,
    parse: (text) => ({ fragmentsPerDomain: parseCount(text) }),
    read: ({ fragmentsPerDomain }) => fragmentsPerDomain,
  },
  crush_rule: {
    description: "name of the CRUSH rule, or auto",
    parse: (text) => ({ rule: text }),
    read: ({ rule }) => rule,
  },
  application: {
    description: "application that uses the pool, e.g. s3",
    parse: (text) => ({ application: text }),
    read: ({ application }) => application,
  },
  nodelete: {
    description: "true to protect the pool from deletion",
    parse: (text) => ({ nodelete: parseBoolean(text) }),
    read: ({ nodelete }) => nodelete,
  },
  quota_bytes: {
    description: "maximum size, e.g. 10GiB; 0 for no limit",
    parse: (text) => ({ quotaBytes: parseSize(text) }),
    read: ({ quotaBytes }) => quotaBytes,
  },
  quota_objects: {
    description: "maximum number of objects; 0 for no limit",
    parse: (text) => ({ quotaObjects: parseCount(text) }),
    read: ({ quotaObjects }) => quotaObjects,
  },
  pg_num: {
    description: "number of PGs; can only be increased",
    parse: (text) => ({ scaling: { pgNum: parseCount(text) } }),
    read: ({ pgNum }) => pgNum,
  },
  pg_num_target: {
    description: "number of PGs once splitting has finished",
    read: ({ pgNumTarget }) => pgNumTarget,
  },
  pgp_num: {
    description: "number of PGs that have their own placement",
    read: ({ pgpNum }) => pgpNum,
  },
  pg_autoscale_mode: {
    description: "on to let the autoscaler increase pg_num, or off",
    parse: (text) => ({ scaling: { autoscale: parseBoolean(text) } }),
    read: ({ autoscale }) => (autoscale ? "on" : "off"),
  },
};

export const SETTABLE = Object.keys(POOL_SETTINGS).filter((name) => POOL_SETTINGS[name]?.parse);

/** Alternative spellings, matching the field names in the cluster map. */
const ALIASES: Readonly<Record<string, string>> = { rule: "crush_rule", minsize: "min_size" };

/** Throws a usage error with a suggestion if the setting does not exist. */
export function requirePoolSetting(text: string): PoolSetting {
  const plain = text.replaceAll("-", "_").toLowerCase();
  const name = ALIASES[plain] ?? plain;
  const setting = Object.hasOwn(POOL_SETTINGS, name) ? POOL_SETTINGS[name] : undefined;
  if (setting !== undefined) return setting;
  const known = Object.keys(POOL_SETTINGS);
  throw usageError(formatUnknownName({ kind: "setting" }, text, known));
}

export function formatSettingsHelp(): string {
  const width = Math.max(...SETTABLE.map((name) => name.length));
  const lines = SETTABLE.map(
    (name) => `  ${name.padEnd(width)}  ${POOL_SETTINGS[name]?.description}`,
  );
  return `\nSettings:\n${lines.join("\n")}`;
}

/** Returns all settings of a pool, or only the named one. */
export function poolFields(
  pool: PoolEntry,
  name: string | undefined,
): (readonly [name: string, value: string])[] {
  const applies = (each: string) => pool.erasure || !POOL_SETTINGS[each]?.isErasureOnly;
  const names = name === undefined ? Object.keys(POOL_SETTINGS).filter(applies) : [name];
  return names.map((each) => [each, String(requirePoolSetting(each).read(pool) ?? "none")]);
}

const POOL = "pool name";

export function registerPool(program: Command): void {
  const pool = subcommand(program, "pool", "create, configure and delete pools");
  registerListings(pool);
  registerCreate(pool);
  registerDelete(pool);
  registerSettings(pool);
}

function registerListings(pool: Command): void {
  addQueryOptions(subcommand(pool, "ls", "list pools"))
    .option("--detail", "include pool settings")
    .action((flags) =>
      withMap(flags, async (map) => {
        const pools = listPools(map);
        const names = pools.map(({ name }) => name);
        if (flags.detail === true) {
          await print(flags, pools, formatPools);
        } else {
          await printList(flags, names);
        }
      }),
    );
  addQueryOptions(subcommand(pool, "info", "show all settings of a pool, or one"))
    .alias("get")
    .argument("<pool>", POOL)
    .argument("[setting]", "setting name, e.g. size")
    .action((name, setting, flags) =>
      withMap(flags, async (map) => {
        const found = requirePool(map, name);
        const fields = poolFields(found, setting);
        await print(
          flags,
          setting === undefined
            ? found
            : { [setting]: requirePoolSetting(setting).read(found) ?? null },
          () => formatFields(fields, terminalOptions()),
        );
      }),
    );
}

function registerCreate(pool: Command): void {
  addConfirmOption(addChangeOptions(subcommand(pool, "create", "create a pool")))
    .argument("<name>", "pool name: letters, digits, -, _ and .")
    .argument(
      "[pg-num]",
      "initial number of PGs, ideally a power of two (default: 32)",
      parsePositive,
    )
    .option("--size <n>", "number of replicas (default: follows the hardware)", parsePositive)
    .option("--min-size <n>", "minimum number of replicas required to serve I/O", parsePositive)
    .option(
      "--erasure <k+m>",
      "store K data and M parity fragments instead of replicas, e.g. 4+2",
      parseErasure,
    )
    .option(
      "--failure-domain <type>",
      "CRUSH type that separates fragments, e.g. osd (default: that of the default rule, initially host)",
    )
    .option(
      "--fragments-per-domain <n>",
      "maximum fragments of an object per failure domain (default: as few as possible)",
      parsePositive,
    )
    .option("--rule <name>", "CRUSH rule (default: the first matching rule)")
    .option("--application <name>", "application that uses the pool, e.g. s3")
    .action(async (name, pgNum, flags) => {
      const { size, minSize, rule, application = "", yes: confirm = false } = flags;
      const settings = { name, pgNum, size, minSize, rule, application, confirm };
      const { erasure, failureDomain, fragmentsPerDomain } = flags;
      const command = {
        type: "poolCreate",
        ...settings,
        erasure,
        failureDomain,
        fragmentsPerDomain,
      } as const;
      if (erasure === undefined || flags.dryRun || flags.json)
        return await runControllerCommand(flags, command);
      const impact = await withContext(flags, (context) =>
        context.preview({ commands: [command] }),
      );
      await runControllerCommand(flags, command);
      if (impact.erasure) await print(flags, describeErasure(impact.erasure), formatImpactLines);
    });
}

function registerDelete(pool: Command): void {
  addConfirmOption(addForceOptions(subcommand(pool, "rm", "delete a pool and all its objects")))
    .argument("<pool>", POOL)
    .argument("[again]", "pool name again, as in Ceph")
    .action((name, nameAgain = name, flags) => {
      const confirm = flags.yes === true;
      return withContext(flags, async (context) => {
        if (flags.force) await guardClones(context, name);
        await executeOrPreview(context, flags, { type: "poolDelete", name, nameAgain, confirm });
      });
    });
}

function registerSettings(pool: Command): void {
  addConfirmOption(addForceOptions(subcommand(pool, "set", "change a pool setting")))
    .argument("<pool>", POOL)
    .argument("<setting>", "setting name (see below)")
    .argument("<value>", "new value")
    .addHelpText("after", formatSettingsHelp)
    .action((name, setting, text, flags) => {
      const change = requirePoolSetting(setting).parse?.(text);
      if (change === undefined) {
        const { advice = "it follows pg_num" } = requirePoolSetting(setting);
        throw usageError(`${setting} is read-only; ${advice}`);
      }
      if ("newName" in change)
        return runControllerCommand(flags, { type: "poolRename", from: name, to: change.newName });
      if ("scaling" in change) {
        return runControllerCommand(flags, { type: "poolScale", ...change.scaling, name });
      }
      const confirm = flags.yes === true;
      return runControllerCommand(flags, { type: "poolSet", ...change, name, confirm });
    });
}
