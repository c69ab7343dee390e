/** Generates the CLI and configuration references. `npm run docs` writes them to docs/reference. */

import type { CommandUnknownOpts } from "@commander-js/extra-typings";
import { describeSettings } from "../../admin/view/settings.ts";
import { EXIT_CODE_HELP } from "../../cli/args/errors.ts";
import { VERB_ALIASES } from "../../cli/args/subcommand.ts";
import { createProgram } from "../../cli/program.ts";
import { assertDefined } from "../../cluster/base/assert.ts";
import type { ConfigTable } from "../../cluster/config/config-value.ts";
import { controllerConfig } from "../../controller/daemon/controller-config.ts";
import { nfsConfig } from "../../fs/daemon/nfs-config.ts";
import { gatewayConfig } from "../../gateway/daemon/gateway-config.ts";
import { osdConfig } from "../../osd/config/osd-config.ts";

export const NOTICE = "<!-- Generated from the code by `npm run docs`. Do not edit. -->";

/** The options of this command are shared by many others, so the reference lists them only once. */
const COMMON_OPTIONS_SOURCE = "status";

const CONVENTIONS = `## Conventions

- The usual verbs are \`ls\`, \`info\`, \`create\`, \`set\` and \`rm\`. Their aliases are \`list\`, \`show\` or
  \`stat\`, \`add\`, \`modify\`, and \`remove\` or \`delete\`.
- A command that destroys data, other than a single named object, says what would be lost and
  asks. Without a terminal, it fails unless you pass \`--yes\` (or Ceph's \`--yes-i-really-mean-it\`).
- \`--force\` overrides a safety check. It never implies \`--yes\`.
- The sizes \`10G\` and \`10GiB\` are powers of 1,024, and \`10GB\` is a power of 1,000. A duration needs a
  unit: \`250ms\`, \`4s\`, \`10m\`, \`1.5h\` or \`7d\`.`;

export async function renderCliReference(): Promise<string> {
  const program = await createProgram("0.0.0");
  const commands = listSubcommands(program);
  const source = commands.find((command) => command.name() === COMMON_OPTIONS_SOURCE);
  const common = listParameters(assertDefined(source, "the status command")).filter(
    (item) => !item.includes("--progress"),
  );
  const blocks = [
    "# Command reference",
    NOTICE,
    commands.map((command) => `[${command.name()}](#kelp-${command.name()})`).join(" · "),
    `\`\`\`text\n${EXIT_CODE_HELP}\n\`\`\``,
    CONVENTIONS,
    "## Common options",
    "`--help` shows which of these a command accepts.",
    common.join("\n"),
    ...commands.flatMap((command) => renderCommand(command, ["kelp"], common)),
  ];
  return `${blocks.filter((block) => block !== "").join("\n\n")}\n`;
}

function listSubcommands(command: CommandUnknownOpts): CommandUnknownOpts[] {
  const visible = command.createHelp().visibleCommands(command);
  return visible.filter((child) => child.name() !== "help");
}

/** Returns one list item per documented argument and option. */
function listParameters(command: CommandUnknownOpts): string[] {
  const help = command.createHelp();
  const options = help.visibleOptions(command).filter(({ long }) => long !== "--help");
  return [
    ...help.visibleArguments(command).map((each) => [each.name(), help.argumentDescription(each)]),
    ...options.map((each) => [each.flags, help.optionDescription(each)]),
  ].map(([term, description = ""]) => `- \`${term}\`: ${escapeMarkdown(description)}`);
}

function renderCommand(command: CommandUnknownOpts, parents: string[], common: string[]): string[] {
  const path = [...parents, command.name()];
  const usage = `\`${path.join(" ")} ${command.usage()}\``;
  const aliases = command
    .aliases()
    .filter((alias) => !VERB_ALIASES[command.name()]?.includes(alias));
  const also = aliases.map((alias) => ` Alias: \`${alias}\`.`).join("");
  return [
    `${parents.length > 1 ? "###" : "##"} ${path.join(" ")}`,
    `${usage}: ${escapeMarkdown(command.description())}${also}`,
    listParameters(command)
      .filter((item) => !common.includes(item))
      .join("\n"),
    ...listSubcommands(command).flatMap((child) => renderCommand(child, path, common)),
  ];
}

function escapeMarkdown(text: string): string {
  return text.replaceAll(/[<*]/g, "\\$&");
}

export function renderConfigReference(): string {
  return `# Configuration reference

${NOTICE}

\`\`\`sh
kelp config set osd backfills-max 3      # all OSDs
kelp config set osd.3 backfills-max 4    # one OSD
kelp config rm osd.3 backfills-max
kelp config get osd.3                    # effective values and their sources
kelp config ls
\`\`\`

A setting applies to all daemons (\`global\`), one type or one daemon, and the most specific value wins.
Settings are stored in the cluster, and running daemons pick up changes without a restart
unless noted. Monitors are configured in [zoo.cfg](monitors.md), and gateways mostly with
[command-line options](cli.md#kelp-gateway-run).

## Controller settings

${renderSettings(controllerConfig)}

## OSD settings

${renderSettings(osdConfig)}

## Gateway settings

${renderSettings(gatewayConfig)}

## NFS server settings

${renderSettings(nfsConfig)}
`;
}

function renderSettings(table: ConfigTable): string {
  const rows = describeSettings({ table }).map(
    ({ name, default: value, expects, about, isRuntime }) => {
      const description = isRuntime ? about : `${about} Requires a restart.`;
      return `| \`${name}\` | ${value} | ${expects} | ${description} |`;
    },
  );
  return ["| Setting | Default | Values | Description |", "|---|---|---|---|", ...rows].join("\n");
}
