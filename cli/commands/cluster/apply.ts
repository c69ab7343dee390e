/** `kelp apply`: sets up users and storage from a file, or prints the cluster as such a file. */
import { type Command, Option } from "@commander-js/extra-typings";
import { stringify } from "yaml";
import { type ApplyResult, applyDeclaration, type ChangeView } from "../../../admin/apply/apply.ts";
import { loadDeclaration } from "../../../admin/apply/file.ts";
import { describeCluster } from "../../../admin/apply/print.ts";
import { formatQuantity } from "../../../cluster/base/format.ts";
import { usageError } from "../../../cluster/base/operation-error.ts";
import { clearStartupProblem } from "../../../cluster/coordination/startup-file.ts";
import { type FlagsOf, subcommand } from "../../args/subcommand.ts";
import { addOsdOptions, withContext } from "../../connect/controller.ts";
import { print, printJson, writeOut } from "../../output/output.ts";
import { wrapLine } from "../../output/text.ts";
import { applyAtStart } from "./apply-at-start.ts";

const MAX_LISTED_UNDECLARED = 20;

const HELP = `
The file declares users, keys, buckets, volumes, file systems, backups and
alerts. Nothing is removed or shrunk, and an omitted field is left alone.

Example:
  users:
    app:
      keys:
        - { accessKey: app, secretKey: { env: APP_SECRET } }
  buckets:
    uploads: { owner: app, versioning: true, quota: 100G }`;

export function registerApply(program: Command): void {
  declareApply(program).action(async (flags) => {
    if (flags.print) await printCluster(flags);
    else if (flags.file === undefined)
      throw usageError("name a file with -f, or print the cluster as one with --print");
    else if (flags.atStart) await applyAtStart(flags, flags.file);
    else await applyFile(flags.file, flags);
  });
}

function declareApply(program: Command) {
  return addOsdOptions(subcommand(program, "apply", "set up users and storage from a file"))
    .option("-f, --file <file>", "the YAML file; - for standard input")
    .option("--dry-run", "show the differences, without changing anything")
    .option("--allow-less-protection", "allow new expiry, shorter history and the like")
    .addOption(
      new Option(
        "--at-start",
        "before gateways start: skip an unchanged file, and fail only on a new cluster",
      ).conflicts(["dryRun", "json", "print"]),
    )
    .addOption(
      new Option("--print", "print the cluster as such a file, without secrets").conflicts([
        "file",
        "dryRun",
        "allowLessProtection",
      ]),
    )
    .addHelpText("after", HELP);
}

type ApplyFlags = FlagsOf<typeof declareApply>;

async function printCluster(flags: ApplyFlags): Promise<void> {
  const description = await withContext(flags, describeCluster);
  if (flags.json) await printJson(description);
  else await writeOut(process.stdout, [stringify(description, { aliasDuplicateObjects: false })]);
}

async function applyFile(path: string, flags: ApplyFlags): Promise<void> {
  const file = loadDeclaration(path, process.env);
  const onChange = (change: ChangeView) => {
    if (!flags.json) process.stdout.write(formatChange(change));
  };
  const options = { isDryRun: flags.dryRun, allowsLessProtection: flags.allowLessProtection };
  const result = await withContext(flags, async (context) => {
    const applied = await applyDeclaration(context, file, { ...options, onChange });
    if (!flags.dryRun) await clearStartupProblem(context.session.client);
    return applied;
  });
  await print(flags, result, () => [
    ...(flags.dryRun ? result.changes.map(formatChange) : []),
    ...result.skipped.map(wrapLine),
    ...formatUndeclared(result.undeclared),
    wrapLine(summarize(result, flags)),
  ]);
}

function formatChange({ subject, action, lowersProtection }: ChangeView): string {
  return wrapLine(`${subject}: ${action}${lowersProtection ? " (lowers protection)" : ""}`);
}

function formatUndeclared(undeclared: readonly string[]): string[] {
  if (undeclared.length === 0) return [];
  const rest = undeclared.length - MAX_LISTED_UNDECLARED;
  const more = rest > 0 ? `, and ${rest} more that --json lists` : "";
  const listed = undeclared.slice(0, MAX_LISTED_UNDECLARED).join(", ");
  return [wrapLine(`Not declared, and left alone: ${listed}${more}`)];
}

function summarize({ changes }: ApplyResult, { dryRun, allowLessProtection }: ApplyFlags): string {
  if (changes.length === 0) return "No changes.";
  const count = formatQuantity(changes.length, "change");
  if (!dryRun) return `Made ${count}.`;
  const needsFlag = !allowLessProtection && changes.some((change) => change.lowersProtection);
  return `Would make ${count}${needsFlag ? ", but only with --allow-less-protection" : ""}.`;
}
