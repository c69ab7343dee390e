/** `kelp config`: reads and changes the central configuration. */
import type { Command } from "@commander-js/extra-typings";
import {
  removeSetting,
  requireTable,
  setSetting,
  unknownSettingError,
} from "../../../admin/s3/config.ts";
import {
  CONFIG_TABLES,
  describeSettings,
  parseSettingName,
  resolveSettings,
  type SettingHelp,
} from "../../../admin/view/settings.ts";
import { listCentralConfig } from "../../../cluster/coordination/central-config.ts";
import {
  type CentralEntry,
  type EffectiveSetting,
  GLOBAL,
} from "../../../cluster/coordination/config-scopes.ts";
import { subcommand } from "../../args/subcommand.ts";
import { perform } from "../../connect/controller.ts";
import { addQueryOptions, withCluster } from "../../connect/coordinator.ts";
import { print, printLine } from "../../output/output.ts";
import { type Cell, formatFields, formatTable, type TableOptions } from "../../output/table.ts";
import { wrapText } from "../../output/text.ts";

const HELP_WIDTH = 76;

export function formatEntries(
  entries: readonly CentralEntry[],
  options: TableOptions = {},
): string[] {
  const rows = entries.map(({ who, name, text }) => [who, name, text]);
  return formatTable([{ title: "WHO" }, { title: "NAME" }, { title: "VALUE" }], rows, options);
}

export function formatEffectiveSettings(
  settings: readonly EffectiveSetting[],
  options: TableOptions = {},
): string[] {
  const rows = settings.map(({ name, value, source }): Cell[] => [
    name,
    value === "" ? "-" : value,
    { text: source, style: source === "default" ? "faint" : "strong" },
  ]);
  return formatTable([{ title: "NAME" }, { title: "VALUE" }, { title: "SOURCE" }], rows, options);
}

export function formatSettingHelp(help: SettingHelp): string[] {
  return formatFields([
    ["name", help.name],
    ["daemon", help.kind],
    ["description", help.about],
    ["expects", help.expects],
    ["default", help.default === "" ? "-" : help.default],
    ["takes effect", help.isRuntime ? "immediately" : "after a restart"],
  ]);
}

/** Formats each setting as a heading with its default, followed by its description and type. */
export function formatSettingList(helps: readonly SettingHelp[]): string[] {
  return helps.flatMap(({ kind, name, default: defaultValue, about, expects }) => [
    `${kind}  ${name}  (${defaultValue === "" ? "unset" : `default ${defaultValue}`})\n`,
    ...wrapText(about, HELP_WIDTH).map((line) => `    ${line}\n`),
    ...wrapText(`expects ${expects}`, HELP_WIDTH).map((line) => `    ${line}\n`),
  ]);
}

const SCOPE_HELP =
  "global, a daemon type (controller, osd, gateway, monitor, nfs) or a daemon (osd.3)";
const NAME_HELP = "setting name, e.g. down-out-interval (see kelp config ls)";

export function registerConfig(program: Command): void {
  const config = subcommand(program, "config", "show or change daemon settings").description(
    "Show or change the central configuration. Most settings apply without a restart.",
  );
  registerChanges(config);
  registerViews(config);
}

function registerChanges(config: Command): void {
  addQueryOptions(subcommand(config, "set", "set a setting"))
    .argument("<who>", SCOPE_HELP)
    .argument("<name>", NAME_HELP, parseSettingName)
    .argument("<value>", "new value")
    .action(async (who, name, text, flags) =>
      print(flags, await perform(flags, setSetting, { who, name, text }), ({ covered }) => [
        `${who}: set ${name} to ${text}${isRuntime(name) ? "" : " (takes effect after a restart)"}\n`,
        ...covered.map((entry) => `note: ${entry.who} overrides it with ${entry.text}\n`),
      ]),
    );
  addQueryOptions(subcommand(config, "rm", "remove a setting, restoring the inherited value"))
    .argument("<who>", SCOPE_HELP)
    .argument("<name>", NAME_HELP, parseSettingName)
    .action(async (who, name, flags) => {
      const result = await perform(flags, removeSetting, { who, name });
      const outcome = result.isRemoved ? "removed" : "was not set";
      const note = result.source ? `; effective value: ${result.value} (${result.source})` : "";
      await printLine(flags, result, `${who}: ${name} ${outcome}${note}`);
    });
}

function registerViews(config: Command): void {
  addQueryOptions(
    subcommand(config, "get", "show all stored settings, or a daemon's effective settings"),
  )
    .argument("[who]", SCOPE_HELP)
    .argument("[name]", "print only the effective value of this setting", parseSettingName)
    .action((who, name, flags) =>
      withCluster(flags, async ({ client }) => {
        const entries = await listCentralConfig(client);
        if (who !== undefined && name !== undefined) {
          const settings = resolveSettings(requireTable(who), entries, who);
          const setting = settings.find((entry) => entry.name === name);
          if (setting === undefined) throw unknownSettingError(name);
          return await printLine(flags, { who, ...setting }, setting.value);
        }
        if (who === undefined || who === GLOBAL) {
          const selected = entries.filter((entry) => who === undefined || entry.who === who);
          await print(flags, selected, formatEntries);
          return;
        }
        const settings = resolveSettings(requireTable(who), entries, who);
        await print(flags, settings, formatEffectiveSettings);
      }),
    );
  subcommand(config, "ls", "describe all available settings, or one")
    .argument("[name]", NAME_HELP, parseSettingName)
    .option("--json", "print the result as JSON")
    .action(async (name, flags) => {
      const helps = describeSettings(CONFIG_TABLES);
      const selected = helps.filter((help) => name === undefined || help.name === name);
      if (selected.length === 0) throw unknownSettingError(name ?? "");
      await print(flags, selected, () =>
        name === undefined ? formatSettingList(selected) : selected.flatMap(formatSettingHelp),
      );
    });
}

function isRuntime(name: string): boolean {
  return describeSettings(CONFIG_TABLES).every((help) => help.name !== name || help.isRuntime);
}
